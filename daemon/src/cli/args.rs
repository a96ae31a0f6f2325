//! Flags and commands.

use super::{
    connectors::ConnectorsArgs,
    dlq::DlqArgs,
    groups::GroupsArgs,
    logs::LogsArgs,
    offsets::OffsetsArgs,
    plugins::PluginsArgs,
    records::{ConsumeArgs, ProduceArgs},
    remote::{Access, ContextArgs},
    schemas::SchemasArgs,
    tasks::TasksArgs,
    top::TopArgs,
    topics::TopicsArgs,
    why::WhyArgs,
};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use std::path::PathBuf;

/// One process: a durable log that Kafka clients talk to, and a Connect worker on it.
#[derive(Debug, Parser)]
#[command(name = "levada", version, arg_required_else_help = true, disable_help_subcommand = true)]
#[command(after_help = "Examples:
  levada serve
  levada serve --data-dir /var/lib/levada --kafka-listen 0.0.0.0:9092 --rest-listen 0.0.0.0:8083
  levada serve --data-dir ./d2 --kafka-listen 127.0.0.1:9093 --rest-listen 127.0.0.1:8084 --join 127.0.0.1:9092
  levada serve --set group.initial.rebalance.delay.ms=0 --set worker.offset.flush.interval.ms=10000
  levada config --output json | less
  levada connectors apply orders.json --wait
  levada why orders

Exit codes: 0 fine, 1 failure while running, 2 wrong configuration, 3 environment (address taken, directory not writable, no answer from a node).")]
pub(super) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Commands.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run the node until SIGTERM or SIGINT
    Serve(ServeArgs),
    /// List, create, change and steer connectors
    #[command(alias = "connector")]
    Connectors(ConnectorsArgs),
    /// List tasks and restart single ones
    #[command(alias = "task")]
    Tasks(TasksArgs),
    /// Show, set and reset the offsets of connectors
    #[command(alias = "offset")]
    Offsets(OffsetsArgs),
    /// List the connector classes of a node, and their configuration keys
    #[command(alias = "plugin")]
    Plugins(PluginsArgs),
    /// List, create and change topics
    #[command(alias = "topic")]
    Topics(TopicsArgs),
    /// Show consumer groups with their lag, and reset their offsets
    #[command(alias = "group")]
    Groups(GroupsArgs),
    /// List the subjects of the schema registry, and show their schemas
    #[command(alias = "schema")]
    Schemas(SchemasArgs),
    /// Write records to a topic
    Produce(ProduceArgs),
    /// Read records of topics
    Consume(ConsumeArgs),
    /// Show dead letters by error, and send them again
    Dlq(DlqArgs),
    /// Show what a node has logged about a connector
    Logs(LogsArgs),
    /// Tell what is wrong with a connector, and what to do
    Why(WhyArgs),
    /// Watch all connectors live, the ill ones first
    Top(TopArgs),
    /// Keep addresses and logins of nodes under names
    Context(ContextArgs),
    /// Show the nodes of the cluster and what it lacks; drain and remove nodes
    Cluster(Box<ClusterArgs>),
    /// Show every configuration key with its effective value and where it comes from
    Config(ConfigArgs),
    /// Check a connector's configuration and what it needs outside, and tell all that is wrong or may be unintended
    Doctor(DoctorArgs),
    /// Say who may log in: add, list and remove users
    Users(UsersArgs),
    /// Write the completions of a shell to stdout
    Completions(CompletionsArgs),
    /// Load one connector library and say what it is; started by the node itself
    #[command(hide = true)]
    PluginScan(PluginScanArgs),
}

/// `levada completions`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada completions bash >/usr/share/bash-completion/completions/levada
  levada completions zsh >/usr/share/zsh/vendor-completions/_levada
  levada completions fish >~/.config/fish/completions/levada.fish")]
pub(super) struct CompletionsArgs {
    /// Shell
    #[arg(value_enum)]
    pub shell: Shell,
}

/// `levada users`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada users add alice
  echo secret | levada users add bob --password-file -
  levada users add carol --rest operate --set worker.rest.users.file=/etc/levada/rest-users
  LEVADA_PASSWORD=... levada users list --server kafka.example:9093 --login admin --trust ca.pem
  levada users rights --context prod

Without --server the data directory is used if no node runs on it, else the node's first listener.")]
pub(super) struct UsersArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: UsersCommand,
}

/// Commands of `levada users`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum UsersCommand {
    /// Add a user, or give one another password; prints the password where it chose one
    Add(UsersAdd),
    /// Take a user's login away
    Remove(UsersRemove),
    /// List the users of the Kafka listeners and how they can log in
    List(UsersList),
    /// List Kafka users, ACLs, and REST users with their roles; asks the REST API, and needs the role admin
    Rights(Access),
}

/// `levada users add`.
#[derive(Args, Clone, Debug)]
pub(super) struct UsersAdd {
    /// Name
    pub name: String,

    /// File whose first line is the password, or - for stdin [default: a random one]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// Make a user of the REST API, with this role
    #[arg(long, value_enum, value_name = "ROLE")]
    pub rest: Option<levada_rest::auth::Role>,

    /// Make a token for `Authorization: Bearer` instead of a password
    #[arg(long, requires = "rest", conflicts_with = "password_file")]
    pub token: bool,

    /// Node.
    #[command(flatten)]
    pub node: NodeAccess,
}

/// `levada users remove`.
#[derive(Args, Clone, Debug)]
pub(super) struct UsersRemove {
    /// Name
    pub name: String,

    /// A user of the REST API
    #[arg(long)]
    pub rest: bool,

    /// Node.
    #[command(flatten)]
    pub node: NodeAccess,
}

/// `levada users list`.
#[derive(Args, Clone, Debug)]
pub(super) struct UsersList {
    /// Node.
    #[command(flatten)]
    pub node: NodeAccess,
}

/// How to reach a broker's metadata.
#[derive(Args, Clone, Debug)]
pub(super) struct NodeAccess {
    /// Address of a node that runs
    #[arg(long, value_name = "HOST:PORT")]
    pub server: Option<String>,

    /// User to log in as, by SCRAM-SHA-256; the password is in the variable LEVADA_PASSWORD
    #[arg(long, value_name = "USER")]
    pub login: Option<String>,

    /// Speak TLS, and trust the certificates in this file [default: as this configuration's node does to others]
    #[arg(long, value_name = "FILE")]
    pub trust: Option<PathBuf>,

    /// Configuration.
    #[command(flatten)]
    pub inputs: Inputs,
}

/// `levada plugin-scan`.
#[derive(Args, Clone, Debug)]
pub(super) struct PluginScanArgs {
    /// Library
    pub file: PathBuf,

    /// Time after which the process ends by itself
    #[arg(long, default_value_t = 10_000)]
    pub timeout_ms: u64,
}

/// Where the configuration comes from. Flags win over LEVADA_* variables, those over the file, the file over defaults.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Inputs {
    /// Configuration file: TOML with tables [node], [broker] and [worker], or a *.properties file of Apache Kafka's broker or worker; may be given more than once, later files win [default: ./levada.toml if it exists; variable: LEVADA_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,

    /// Directory for all state of the node [default: ./levada-data]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,

    /// Address for Kafka clients [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub kafka_listen: Option<String>,

    /// Address of the REST API [default: 127.0.0.1:8083]
    #[arg(long, value_name = "HOST:PORT")]
    pub rest_listen: Option<String>,

    /// Kafka addresses or DNS names of the cluster to join, comma-separated; they may include this node
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<String>,

    /// Create the cluster once this many of the nodes at --join are empty; with it, all nodes can have the same command line
    #[arg(long, value_name = "N")]
    pub initial_nodes: Option<String>,

    /// Directory of connector files to create or update at startup
    #[arg(long, value_name = "DIR")]
    pub connectors: Option<String>,

    /// The cluster's join secret, which `levada cluster secret` prints; other users can see a flag, so prefer LEVADA_NODE_JOIN_SECRET
    #[arg(long, value_name = "SECRET", allow_hyphen_values = true)]
    pub join_secret: Option<String>,

    /// Directory with connector libraries; may be given more than once or as a comma-separated list
    #[arg(long, value_name = "DIR")]
    pub plugin_path: Vec<String>,

    /// Any key, as TABLE.KEY=VALUE or, where only one table has it, KEY=VALUE; may be given more than once
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

/// `levada serve`.
#[derive(Args, Clone, Debug, Default)]
#[command(after_help = "Examples:
  levada serve
  levada serve --data-dir ./d1 --kafka-listen 127.0.0.1:19092 --rest-listen 127.0.0.1:18083
  LEVADA_BROKER_LOG_SEGMENT_BYTES=16777216 levada serve --config levada.toml
  levada serve --config server.properties --config connect-distributed.properties
  levada serve --join a:9092,b:9092,c:9092 --initial-nodes 3 --connectors ./connectors
  levada serve --print-config")]
pub(super) struct ServeArgs {
    /// Configuration.
    #[command(flatten)]
    pub inputs: Inputs,

    /// Show the effective configuration and exit
    #[arg(long)]
    pub print_config: bool,
}

/// `levada cluster`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada cluster
  levada cluster --node 10.0.0.2:9092 -o json | jq '.nodes[]'
  levada cluster --context prod -o yaml
  levada cluster drain 3
  levada cluster secret --data-dir /var/lib/levada
  levada cluster recover --data-dir /var/lib/levada

Run it on any node with the node's configuration, or name a node. drain and remove need the join secret, also with --url or a context.")]
#[command(mut_args(|flag| flag.global(true)))]
pub(super) struct ClusterArgs {
    /// What to do; without a command the cluster is shown
    #[command(subcommand)]
    pub command: Option<ClusterCommand>,

    /// Kafka address of a node [default: --url or the context, else the node of this configuration]
    #[arg(long, value_name = "HOST:PORT")]
    pub node: Option<String>,

    /// Configuration of the node.
    #[command(flatten)]
    pub inputs: Inputs,

    /// Whom to ask.
    #[command(flatten)]
    pub access: Access,
}

/// Commands of `levada cluster`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Print the join secret of this data directory's node, for nodes on other machines
    Secret,
    /// Move all partitions of a node to the others, so that it can go
    Drain(DrainArgs),
    /// Forget a node that has stopped and holds no partitions
    Remove(RemoveArgs),
    /// After the majority is permanently lost: make this data directory's stopped node the only node of its cluster
    ///
    /// It shows what may be lost, and asks first. Run it on one node only: the survivor with the newest data, or a restored backup. All
    /// other nodes are fenced, and must join again with empty data directories.
    Recover(RecoverArgs),
}

/// `levada cluster recover`.
#[derive(Args, Clone, Debug)]
pub(super) struct RecoverArgs {
    /// Do not ask
    #[arg(long)]
    pub yes: bool,
}

/// `levada cluster drain`.
#[derive(Args, Clone, Debug)]
pub(super) struct DrainArgs {
    /// Id of the node
    pub id: i32,

    /// Let it take partitions again
    #[arg(long)]
    pub undo: bool,
}

/// `levada cluster remove`.
#[derive(Args, Clone, Debug)]
pub(super) struct RemoveArgs {
    /// Id of the node
    pub id: i32,
}

/// `levada config`.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct ConfigArgs {
    /// Configuration.
    #[command(flatten)]
    pub inputs: Inputs,

    /// Only what is not at its default
    #[arg(long)]
    pub changed: bool,

    /// Form of the output
    #[arg(long, short, value_enum, default_value_t)]
    pub output: Output,
}

/// `levada doctor`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada doctor inventory.json
  levada doctor inventory.json --output json | jq '.findings[]'

It asks the server that the configuration names, and needs no running node.")]
pub(super) struct DoctorArgs {
    /// File with the configuration in JSON, as it is posted to /connectors
    pub file: PathBuf,

    /// Configuration of the node, for plugins and config providers.
    #[command(flatten)]
    pub inputs: Inputs,

    /// Form of the output
    #[arg(long, short, value_enum, default_value_t)]
    pub output: Output,
}

/// Forms of output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    /// Columns for people.
    #[default]
    Table,
    /// JSON.
    Json,
}
