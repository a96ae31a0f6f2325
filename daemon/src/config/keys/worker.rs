//! The keys of `[worker]`.

use super::MILLIS;
use crate::config::{
    key::{Kind, Table},
    typed_key::{List, Prefix, Text, keys},
};
use levada_connect::plugin::MIN_MEMORY_BYTES;
use std::time::Duration;

const PARTITIONS: Kind = Kind::Integer(1, i32::MAX as i64);
const REPLICATION: Kind = Kind::Integer(-1, i16::MAX as i64);

keys! {
    Table::Worker;

    /// Address of the REST API, as http://HOST:PORT or https://HOST:PORT.
    LISTENERS: List = "listeners", Kind::NonEmpty, default "http://127.0.0.1:8083";

    /// Host name advertised in worker ids and URLs; the listener's when unset.
    REST_ADVERTISED_HOST_NAME: Option<Text> = "rest.advertised.host.name", Kind::Text;

    /// Port advertised in worker ids and URLs; the listener's when unset.
    REST_ADVERTISED_PORT: Option<i64> = "rest.advertised.port", Kind::Integer(1, 65535);

    /// Protocol advertised in URLs.
    REST_ADVERTISED_LISTENER: Option<Text> = "rest.advertised.listener", Kind::OneOf(&["http", "https"]);

    /// File with the users of the REST API, written by `levada users add NAME --rest ROLE`; without one there is no
    /// authentication.
    REST_USERS_FILE: Option<Text> = "rest.users.file", Kind::Text;

    /// REST extension class; only Connect's basic authentication extension is supported. Its users are configured
    /// through java.security.auth.login.config.
    REST_EXTENSION_CLASSES: Option<Text> = "rest.extension.classes", Kind::Text;

    /// The JAAS file of Connect's basic authentication extension, with a section KafkaConnect.
    JAVA_SECURITY_AUTH_LOGIN_CONFIG: Option<Text> = "java.security.auth.login.config", Kind::Text;

    /// TLS settings of an https listener, such as listeners.https.ssl.keystore.location.
    LISTENERS_HTTPS_PREFIX: Prefix = "listeners.https.", Kind::Prefix;

    /// TLS settings for connections to the external cluster. An https listener also uses them unless
    /// listeners.https.ssl.* is set.
    SSL_PREFIX: Prefix = "ssl.", Kind::Prefix;

    /// Separate listener for the schema registry, as HOST:PORT; without it the registry is served under
    /// /registry of the REST API. It uses TLS if the REST listener does, unless it begins with http://.
    SCHEMA_REGISTRY_LISTEN: Option<Text> = "schema.registry.listen", Kind::Text;

    /// Whether the built-in schema registry runs. If unset, it runs only when the worker uses the broker of this
    /// process. A worker that shares a node's connectors defaults to that node's value.
    SCHEMA_REGISTRY_ENABLE: Option<bool> = "schema.registry.enable", Kind::Boolean;

    /// Timeout of a REST request, after which the response has status 500. A change of offsets suspends it.
    REST_REQUEST_TIMEOUT_MS: Duration = "rest.request.timeout.ms", Kind::Integer(1, i64::MAX), default "90000";

    /// Maximum size of a REST request body.
    REST_MAX_REQUEST_BYTES: i64 = "rest.max.request.bytes", Kind::Integer(1024, 16 << 20), default "1048576";

    /// Maximum number of REST connections; further ones wait.
    REST_MAX_CONNECTIONS: i64 = "rest.max.connections", Kind::Integer(1, 1_000_000), default "1024";

    /// Headers added to REST responses, as `set NAME: VALUE, add NAME: VALUE`.
    RESPONSE_HTTP_HEADERS_CONFIG: List = "response.http.headers.config", Kind::Text;

    /// Origin that browsers may call the REST API from; empty for none.
    ACCESS_CONTROL_ALLOW_ORIGIN: Option<Text> = "access.control.allow.origin", Kind::Text;

    /// HTTP methods that browsers may use in cross-origin requests to the REST API.
    ACCESS_CONTROL_ALLOW_METHODS: Option<Text> = "access.control.allow.methods", Kind::Text;

    /// Brokers of an external Kafka cluster, as HOST:PORT,...; the node then runs no broker. Unset: the broker of this
    /// process.
    BOOTSTRAP_SERVERS: Option<Text> = "bootstrap.servers", Kind::Text;

    /// Protocol of the external cluster: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
    SECURITY_PROTOCOL: Option<Text> = "security.protocol", Kind::Text;

    /// SASL mechanism for the external cluster: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM.
    SASL_MECHANISM: Option<Text> = "sasl.mechanism", Kind::Text;

    /// AWS's IAMOAuthBearerLoginCallbackHandler selects the tokens of Amazon MSK for OAUTHBEARER. No class is loaded.
    SASL_LOGIN_CALLBACK_HANDLER_CLASS: Option<Text> = "sasl.login.callback.handler.class", Kind::Text;

    /// Read like sasl.login.callback.handler.class.
    SASL_CLIENT_CALLBACK_HANDLER_CLASS: Option<Text> = "sasl.client.callback.handler.class", Kind::Text;

    /// Where OAUTHBEARER gets its tokens: an https, http or file URL.
    SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL: Option<Text> = "sasl.oauthbearer.token.endpoint.url", Kind::Text;

    /// The client id at the token endpoint.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID: Option<Text> =
        "sasl.oauthbearer.client.credentials.client.id", Kind::Text;

    /// The client's secret at the token endpoint.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET: Option<Text> =
        "sasl.oauthbearer.client.credentials.client.secret", Kind::Text;

    /// The scope that the client asks the token endpoint for.
    SASL_OAUTHBEARER_SCOPE: Option<Text> = "sasl.oauthbearer.scope", Kind::Text;

    /// With true, the client id and secret are URL-encoded for the token endpoint.
    SASL_OAUTHBEARER_HEADER_URLENCODE: Option<Text> = "sasl.oauthbearer.header.urlencode", Kind::Text;

    // Declared as a prefix, so that `sasl.jaas.config` without a table name still resolves to the broker's key.
    /// worker.sasl.jaas.config has the user and password for the external cluster.
    SASL_JAAS_PREFIX: Prefix = "sasl.jaas.", Kind::Prefix;

    /// Name of the worker group.
    GROUP_ID: Text = "group.id", Kind::NonEmpty, default "levada-connect";

    /// Converter of record keys for connectors that set none.
    KEY_CONVERTER: Text = "key.converter", Kind::NonEmpty, default "org.apache.kafka.connect.json.JsonConverter";

    /// Converter of record values for connectors that set none.
    VALUE_CONVERTER: Text = "value.converter", Kind::NonEmpty, default "org.apache.kafka.connect.json.JsonConverter";

    /// Converter of record headers for connectors that set none.
    HEADER_CONVERTER: Text =
        "header.converter", Kind::NonEmpty, default "org.apache.kafka.connect.storage.SimpleHeaderConverter";

    /// Settings of the key converter.
    KEY_CONVERTER_PREFIX: Prefix = "key.converter.", Kind::Prefix;

    /// Settings of the value converter.
    VALUE_CONVERTER_PREFIX: Prefix = "value.converter.", Kind::Prefix;

    /// Settings of the header converter.
    HEADER_CONVERTER_PREFIX: Prefix = "header.converter.", Kind::Prefix;

    /// Topic of connector and task configurations; one partition, compacted.
    CONFIG_STORAGE_TOPIC: Text = "config.storage.topic", Kind::NonEmpty, default "connect-configs";

    /// Replication factor of a new config topic; unset: up to 3.
    CONFIG_STORAGE_REPLICATION_FACTOR: Option<i64> = "config.storage.replication.factor", REPLICATION;

    /// Topic of source offsets; compacted.
    OFFSET_STORAGE_TOPIC: Text = "offset.storage.topic", Kind::NonEmpty, default "connect-offsets";

    /// Partitions of a new offsets topic.
    OFFSET_STORAGE_PARTITIONS: i64 = "offset.storage.partitions", PARTITIONS, default "25";

    /// Replication factor of a new offsets topic; unset: up to 3.
    OFFSET_STORAGE_REPLICATION_FACTOR: Option<i64> = "offset.storage.replication.factor", REPLICATION;

    /// Topic of connector and task statuses; compacted.
    STATUS_STORAGE_TOPIC: Text = "status.storage.topic", Kind::NonEmpty, default "connect-status";

    /// Partitions of a new status topic.
    STATUS_STORAGE_PARTITIONS: i64 = "status.storage.partitions", PARTITIONS, default "5";

    /// Replication factor of a new status topic; unset: up to 3.
    STATUS_STORAGE_REPLICATION_FACTOR: Option<i64> = "status.storage.replication.factor", REPLICATION;

    /// Time between commits of source and sink offsets.
    OFFSET_FLUSH_INTERVAL_MS: Duration = "offset.flush.interval.ms", Kind::Integer(1, i64::MAX), default "60000";

    /// How long an offset commit waits for a source's records to be acknowledged.
    OFFSET_FLUSH_TIMEOUT_MS: Duration = "offset.flush.timeout.ms", Kind::Integer(1, i64::MAX), default "5000";

    /// Time for all tasks to shut down gracefully.
    TASK_SHUTDOWN_GRACEFUL_TIMEOUT_MS: Duration = "task.shutdown.graceful.timeout.ms", MILLIS, default "5000";

    /// Directories with plugins: libraries, programs and jars. The default is `plugins` in the data directory.
    PLUGIN_PATH: List = "plugin.path", Kind::List;

    /// Where the libraries of plugin.path run: in a child process for each connector, or inside the daemon (`dylib`). With
    /// `static`, nothing of plugin.path runs.
    PLUGIN_PLACEMENT: Text = "plugin.placement", Kind::OneOf(&["process", "static", "dylib"]), default "process";

    /// Resident memory at which a plugin process or JVM is killed, unless its connector sets this key.
    PLUGIN_PROCESS_MEMORY_BYTES: i64 =
        "plugin.process.memory.bytes", Kind::Integer(MIN_MEMORY_BYTES as i64, i64::MAX), default "1073741824";

    /// The JVM for Java plugins; by default that of `JAVA_HOME`, or `java` in `PATH`.
    PLUGIN_JAVA_COMMAND: Option<Text> = "plugin.java.command", Kind::Text;

    /// Directory of levada-java-host.jar; by default `java-host`, `../share/levada/java-host` or `../java-host` from the binary.
    PLUGIN_JAVA_HOST: Option<Text> = "plugin.java.host", Kind::Text;

    /// Further options for every JVM, separated by spaces.
    PLUGIN_JAVA_OPTIONS: Option<Text> = "plugin.java.options", Kind::Text;

    /// Timeout for scanning one Java plugin of plugin.path.
    PLUGIN_JAVA_SCAN_TIMEOUT_MS: Duration = "plugin.java.scan.timeout.ms", Kind::Integer(1, i64::MAX), default "60000";

    /// Whether clients that have no other credentials fetch those of the machine from its cloud's
    /// metadata service: the IAM role on AWS, the service account on Google Cloud, or the managed identity on Azure.
    CLOUD_INSTANCE_METADATA: bool = "cloud.instance.metadata", Kind::Boolean, default "false";

    /// The databases, catalogs and custom endpoints of object stores to which connectors may send the node's Google or Entra
    /// token, each as HOST or *.DOMAIN.
    CLOUD_IDENTITY_ALLOWED_HOSTS: List = "cloud.identity.allowed.hosts", Kind::List;

    /// Another name of cloud.instance.metadata. Either key allows the metadata service.
    AWS_INSTANCE_METADATA: bool = "aws.instance.metadata", Kind::Boolean, default "false";

    /// Timeout for scanning one library of plugin.path.
    PLUGIN_SCAN_TIMEOUT_MS: Duration = "plugin.scan.timeout.ms", Kind::Integer(1, i64::MAX), default "10000";

    /// Libraries in plugin.path that are skipped because they hung. When a library hangs, the daemon adds it to this
    /// list and restarts.
    PLUGIN_PATH_HANGS: List = "plugin.path.hangs", Kind::List;

    /// Accepted for compatibility; jars are always scanned for classes.
    PLUGIN_DISCOVERY: Text =
        "plugin.discovery",
        Kind::OneOf(&["only_scan", "service_load", "hybrid_warn", "hybrid_fail"]),
        default "hybrid_warn";

    /// Timeout of a call into a connector.
    PLUGIN_CALL_TIMEOUT_MS: Duration = "plugin.call.timeout.ms", Kind::Integer(1, i64::MAX), default "30000";

    /// Number of threads stuck in plugin calls at which new tasks are rejected.
    PLUGIN_ABANDONED_THREADS_MAX: i64 = "plugin.abandoned.threads.max", Kind::Integer(0, 100_000), default "64";

    /// Timeout of one call into a task that reports no progress, after which the task fails and its thread is abandoned.
    TASK_CALL_TIMEOUT_MS: Duration = "task.call.timeout.ms", Kind::Integer(1, i64::MAX), default "300000";

    /// Whether source connectors may set how their topics are created.
    TOPIC_CREATION_ENABLE: bool = "topic.creation.enable", Kind::Boolean, default "true";

    /// Whether the topics that connectors use are recorded.
    TOPIC_TRACKING_ENABLE: bool = "topic.tracking.enable", Kind::Boolean, default "true";

    /// Whether a connector's recorded topics may be reset.
    TOPIC_TRACKING_ALLOW_RESET: bool = "topic.tracking.allow.reset", Kind::Boolean, default "true";

    /// Which client settings connectors may override.
    CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY: Text =
        "connector.client.config.override.policy", Kind::OneOf(&["All", "None", "Principal"]), default "All";

    /// Whether source connectors write records and offsets in one transaction. If unset, they do when the worker uses
    /// the broker of this process and the connector supports it.
    /// A worker that shares a node's connectors defaults to that node's value.
    EXACTLY_ONCE_SOURCE_SUPPORT: Option<Text> =
        "exactly.once.source.support", Kind::OneOf(&["disabled", "preparing", "enabled"]);

    /// Accepted for compatibility; a lost worker's tasks move when its session ends.
    SCHEDULED_REBALANCE_MAX_DELAY_MS: Duration = "scheduled.rebalance.max.delay.ms", MILLIS, default "0";

    /// Time without a heartbeat after which other workers take over a worker's tasks.
    SESSION_TIMEOUT_MS: Duration = "session.timeout.ms", MILLIS, default "6000";

    /// Time between heartbeats of a worker; at most a third of session.timeout.ms.
    HEARTBEAT_INTERVAL_MS: Duration = "heartbeat.interval.ms", MILLIS, default "500";

    /// Timeout for all workers to join a rebalance.
    REBALANCE_TIMEOUT_MS: Duration = "rebalance.timeout.ms", MILLIS, default "60000";

    /// Whether tasks that failed with a transient error restart automatically.
    RESTART_POLICY: Text = "restart.policy", Kind::OneOf(&["retry", "none"]), default "retry";

    /// Delay before the first automatic restart; it doubles with each further one.
    RESTART_BACKOFF_INITIAL_MS: Duration = "restart.backoff.initial.ms", Kind::Integer(1, i64::MAX), default "5000";

    /// Maximum delay before an automatic restart.
    RESTART_BACKOFF_MAX_MS: Duration = "restart.backoff.max.ms", Kind::Integer(1, i64::MAX), default "300000";

    /// The webhook that gets each problem that `levada why` lists. It is a secret, and may be a config provider's placeholder.
    ALERTS_URL: Option<Text> = "alerts.url", Kind::Text;

    /// The form of an alert. When unset, it follows from the webhook's host, and is json for an unknown one.
    ALERTS_FORMAT: Option<Text> = "alerts.format", Kind::OneOf(&["json", "slack", "teams", "pagerduty"]);

    /// How long a problem must last before it is sent. An alert is resolved after five times as long without its problem.
    ALERTS_DELAY_MS: Duration = "alerts.delay.ms", MILLIS, default "60000";

    /// Gets a GET request each minute while the node works, so that another service can notice a dead node.
    ALERTS_HEARTBEAT_URL: Option<Text> = "alerts.heartbeat.url", Kind::Text;

    /// Names of the providers that placeholders in connector configurations may use.
    CONFIG_PROVIDERS: List = "config.providers", Kind::List;

    /// Settings of a config provider, as config.providers.NAME.class and config.providers.NAME.param.*.
    CONFIG_PROVIDERS_PREFIX: Prefix = "config.providers.", Kind::Prefix;

    /// Defaults of the connectors' producers.
    PRODUCER_PREFIX: Prefix = "producer.", Kind::Prefix;

    /// Defaults of the connectors' consumers.
    CONSUMER_PREFIX: Prefix = "consumer.", Kind::Prefix;

    /// Defaults of the connectors' admin clients.
    ADMIN_PREFIX: Prefix = "admin.", Kind::Prefix;
    /// Host names that REST requests may use besides localhost, IP addresses and the listener's own; * allows all.
    /// Unset: only a loopback listener without authentication checks names.
    REST_ALLOWED_HOSTS: List = "rest.allowed.hosts", Kind::List;
    /// The only files and directories that built-in connectors may use. If unset, they may use any path except the
    /// node's own files.
    FILE_ALLOWED_PATHS: List = "file.allowed.paths", Kind::List;
    /// Connector classes that may not run, by any name that connector.class accepts.
    CONNECTOR_CLASSES_DISABLED: List = "connector.classes.disabled", Kind::List;
    /// With false, the node has only the connectors of plugin.path, and no mirrors.
    CONNECTOR_BUILTIN_ENABLE: bool = "connector.builtin.enable", Kind::Boolean, default "true";
    /// Maximum tasks.max of a connector.
    TASKS_MAX_LIMIT: i64 = "tasks.max.limit", Kind::Integer(1, 100_000), default "1000";
}
