//! `levada connectors`: see and steer connectors.

mod apply;
mod diff;
mod file;
mod lifecycle;
mod overview;
mod show;
mod wait;

pub(super) use file::parse as parse_file;
#[cfg(test)]
pub(super) use overview::Task;
pub(super) use overview::{Overview, overview, overview_of};
pub(super) use wait::{Waiting, Wanted, wait};

use super::{
    CliError, complete,
    remote::{Access, Rest, block_on},
};
use clap::{Args, Subcommand};
use clap_complete::ArgValueCandidates;

/// `levada connectors`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada connectors
  levada connectors list --health failed -o name
  levada connectors apply orders.json --wait
  levada connectors config orders --set tasks.max=4
  levada connectors restart orders --failed

A configuration is JSON as it is posted to /connectors, or a *.properties file of Connect's standalone worker.")]
pub(super) struct ConnectorsArgs {
    /// What to do; without a command the connectors are listed
    #[command(subcommand)]
    pub command: Option<ConnectorsCommand>,

    /// Whom to ask.
    #[command(flatten)]
    pub access: Access,
}

/// Commands of `levada connectors`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum ConnectorsCommand {
    /// List connectors with their health
    List(ListArgs),
    /// Show all about one connector
    #[command(alias = "describe")]
    Get {
        /// Name
        #[arg(add = ArgValueCandidates::new(complete::connectors))]
        name: String,
    },
    /// Create connectors; it is an error if one exists
    Create(CreateArgs),
    /// Create connectors, or change those that exist
    Apply(ApplyArgs),
    /// Show a connector's configuration, or change keys of it
    Config(ConfigArgs),
    /// Delete connectors; their offsets stay
    Delete {
        /// Which connectors.
        #[command(flatten)]
        names: Names,
        /// Accepted for scripts; this command never asks for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Stop moving data and keep the tasks
    Pause(Names),
    /// Run again after pause or stop
    Resume(Names),
    /// End the tasks; offsets can then be changed
    Stop(Names),
    /// Restart connectors with their tasks
    Restart(RestartArgs),
}

/// `levada connectors list`.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct ListArgs {
    /// Only those in this health, for example failed; may be given more than once or with commas
    #[arg(long, value_name = "HEALTH", value_delimiter = ',')]
    pub health: Vec<String>,
}

/// Where configurations come from.
#[derive(Args, Clone, Debug)]
pub(super) struct Files {
    /// Files with configurations; `-` is standard input
    #[arg(required = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub files: Vec<std::path::PathBuf>,

    /// Accepted because kcctl and kubectl want it before the file
    #[arg(short = 'f', hide = true)]
    pub file: bool,
}

/// `levada connectors create`.
#[derive(Args, Clone, Debug)]
pub(super) struct CreateArgs {
    /// Files.
    #[command(flatten)]
    pub from: Files,

    /// State to begin in: running, paused or stopped
    #[arg(long, value_name = "STATE")]
    pub state: Option<String>,

    /// Whether to wait.
    #[command(flatten)]
    pub waiting: Waiting,
}

/// `levada connectors apply`.
#[derive(Args, Clone, Debug)]
pub(super) struct ApplyArgs {
    /// Files.
    #[command(flatten)]
    pub from: Files,

    /// How to save.
    #[command(flatten)]
    pub saving: Saving,

    /// Whether to wait.
    #[command(flatten)]
    pub waiting: Waiting,
}

/// How a changed configuration is saved.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Saving {
    /// Show the difference and what a check finds, and save nothing
    #[arg(long)]
    pub dry_run: bool,

    /// Save without a question; only people at a terminal are asked
    #[arg(long, short)]
    pub yes: bool,
}

/// `levada connectors config`.
#[derive(Args, Clone, Debug)]
pub(super) struct ConfigArgs {
    /// Name
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub name: String,

    /// Set a key; may be given more than once
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,

    /// Remove a key; may be given more than once
    #[arg(long, value_name = "KEY")]
    pub remove: Vec<String>,

    /// How to save.
    #[command(flatten)]
    pub saving: Saving,

    /// Whether to wait.
    #[command(flatten)]
    pub waiting: Waiting,
}

/// Connectors by name.
#[derive(Args, Clone, Debug)]
pub(super) struct Names {
    /// Names
    #[arg(required = true, value_name = "NAME", add = ArgValueCandidates::new(complete::connectors))]
    pub names: Vec<String>,

    /// Whether to wait.
    #[command(flatten)]
    pub waiting: Waiting,
}

/// `levada connectors restart`.
#[derive(Args, Clone, Debug)]
pub(super) struct RestartArgs {
    /// Which.
    #[command(flatten)]
    pub names: Names,

    /// Only what has failed
    #[arg(long)]
    pub failed: bool,
}

/// Runs `levada connectors`.
pub(super) fn run(arguments: &ConnectorsArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let format = arguments.access.output;
    let list = ConnectorsCommand::List(ListArgs::default());
    block_on(async {
        match arguments.command.as_ref().unwrap_or(&list) {
            ConnectorsCommand::List(list) => show::list(&rest, &list.health, format).await,
            ConnectorsCommand::Get { name } => show::get(&rest, name, format).await,
            ConnectorsCommand::Create(create) => apply::create(&rest, create, format).await,
            ConnectorsCommand::Apply(apply) => apply::apply(&rest, apply, format).await,
            ConnectorsCommand::Config(config) => apply::config(&rest, config, format).await,
            ConnectorsCommand::Delete { names, .. } => lifecycle::steer(&rest, lifecycle::Step::Delete, names).await,
            ConnectorsCommand::Pause(names) => lifecycle::steer(&rest, lifecycle::Step::Pause, names).await,
            ConnectorsCommand::Resume(names) => lifecycle::steer(&rest, lifecycle::Step::Resume, names).await,
            ConnectorsCommand::Stop(names) => lifecycle::steer(&rest, lifecycle::Step::Stop, names).await,
            ConnectorsCommand::Restart(restart) => {
                lifecycle::steer(&rest, lifecycle::Step::Restart { failed: restart.failed }, &restart.names).await
            }
        }
    })
}
