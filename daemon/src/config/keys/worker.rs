//! The keys of `[worker]`.

use super::MILLIS;
use crate::config::{
    key::{Kind, Table},
    typed_key::{List, Prefix, Text, keys},
};
use std::time::Duration;

const PARTITIONS: Kind = Kind::Integer(1, i32::MAX as i64);
const REPLICATION: Kind = Kind::Integer(-1, i16::MAX as i64);

keys! {
    Table::Worker;

    /// Address of the REST API, as http://HOST:PORT or https://HOST:PORT.
    LISTENERS: List = "listeners", Kind::NonEmpty, default "http://127.0.0.1:8083";

    /// Host name given out in worker ids and URLs; the listener's when unset.
    REST_ADVERTISED_HOST_NAME: Option<Text> = "rest.advertised.host.name", Kind::Text;

    /// Port given out in worker ids and URLs; the listener's when unset.
    REST_ADVERTISED_PORT: Option<i64> = "rest.advertised.port", Kind::Integer(1, 65535);

    /// Protocol given out in URLs.
    REST_ADVERTISED_LISTENER: Option<Text> = "rest.advertised.listener", Kind::OneOf(&["http", "https"]);

    /// File with the users of the REST API, written by `levada users add NAME --rest ROLE`; without one everybody may
    /// do everything.
    REST_USERS_FILE: Option<Text> = "rest.users.file", Kind::Text;

    /// Connect's login extension: its users stand in the file that java.security.auth.login.config leads to.
    REST_EXTENSION_CLASSES: Option<Text> = "rest.extension.classes", Kind::Text;

    /// The JAAS file of Connect's login extension, with a section KafkaConnect.
    JAVA_SECURITY_AUTH_LOGIN_CONFIG: Option<Text> = "java.security.auth.login.config", Kind::Text;

    /// Certificates of an https listener, as listeners.https.ssl.keystore.location.
    LISTENERS_HTTPS_PREFIX: Prefix = "listeners.https.", Kind::Prefix;

    /// Certificates for the external cluster, and of an https listener without listeners.https.ssl.*.
    SSL_PREFIX: Prefix = "ssl.", Kind::Prefix;

    /// Address of a listener of the schema registry alone, as HOST:PORT; without it the registry answers below
    /// /registry of the REST API. It uses TLS if the REST listener does, unless it begins with http://.
    SCHEMA_REGISTRY_LISTEN: Option<Text> = "schema.registry.listen", Kind::Text;

    /// Whether the built-in schema registry runs. Unset: only with the broker of this process.
    SCHEMA_REGISTRY_ENABLE: Option<bool> = "schema.registry.enable", Kind::Boolean;

    /// Longest REST operation; after it the answer is 500.
    REST_REQUEST_TIMEOUT_MS: Duration = "rest.request.timeout.ms", Kind::Integer(1, i64::MAX), default "90000";

    /// Largest REST request body.
    REST_MAX_REQUEST_BYTES: i64 = "rest.max.request.bytes", Kind::Integer(1024, 16 << 20), default "1048576";

    /// Most REST connections at a time; further ones wait.
    REST_MAX_CONNECTIONS: i64 = "rest.max.connections", Kind::Integer(1, 1_000_000), default "1024";

    /// Headers added to REST answers, as `set NAME: VALUE, add NAME: VALUE`.
    RESPONSE_HTTP_HEADERS_CONFIG: List = "response.http.headers.config", Kind::Text;

    /// Origin that browsers may call the REST API from; empty for none.
    ACCESS_CONTROL_ALLOW_ORIGIN: Option<Text> = "access.control.allow.origin", Kind::Text;

    /// Methods that such browsers may use.
    ACCESS_CONTROL_ALLOW_METHODS: Option<Text> = "access.control.allow.methods", Kind::Text;

    /// Brokers of an external Kafka cluster, as HOST:PORT,...; the node then runs no broker. Unset: the broker of this
    /// process.
    BOOTSTRAP_SERVERS: Option<Text> = "bootstrap.servers", Kind::Text;

    /// Protocol of the external cluster: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
    SECURITY_PROTOCOL: Option<Text> = "security.protocol", Kind::Text;

    /// Login at the external cluster: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER.
    SASL_MECHANISM: Option<Text> = "sasl.mechanism", Kind::Text;

    /// Where OAUTHBEARER gets its tokens: an https, http or file URL.
    SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL: Option<Text> = "sasl.oauthbearer.token.endpoint.url", Kind::Text;

    /// The client's name at the token endpoint.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID: Option<Text> =
        "sasl.oauthbearer.client.credentials.client.id", Kind::Text;

    /// The client's secret at the token endpoint.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET: Option<Text> =
        "sasl.oauthbearer.client.credentials.client.secret", Kind::Text;

    /// The scope that the client asks the token endpoint for.
    SASL_OAUTHBEARER_SCOPE: Option<Text> = "sasl.oauthbearer.scope", Kind::Text;

    /// With true, the client's name and secret are URL-encoded for the token endpoint.
    SASL_OAUTHBEARER_HEADER_URLENCODE: Option<Text> = "sasl.oauthbearer.header.urlencode", Kind::Text;

    // A prefix, so that `sasl.jaas.config` without a table stays the broker's key.
    /// worker.sasl.jaas.config has the user and password for the external cluster.
    SASL_JAAS_PREFIX: Prefix = "sasl.jaas.", Kind::Prefix;

    /// Name of the worker group.
    GROUP_ID: Text = "group.id", Kind::NonEmpty, default "levada-connect";

    /// Converter of record keys where a connector names none.
    KEY_CONVERTER: Text = "key.converter", Kind::NonEmpty, default "org.apache.kafka.connect.json.JsonConverter";

    /// Converter of record values where a connector names none.
    VALUE_CONVERTER: Text = "value.converter", Kind::NonEmpty, default "org.apache.kafka.connect.json.JsonConverter";

    /// Converter of record headers where a connector names none.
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

    /// Replicas of the config topic when it is made; unset: up to 3.
    CONFIG_STORAGE_REPLICATION_FACTOR: Option<i64> = "config.storage.replication.factor", REPLICATION;

    /// Topic of source offsets; compacted.
    OFFSET_STORAGE_TOPIC: Text = "offset.storage.topic", Kind::NonEmpty, default "connect-offsets";

    /// Partitions of the offsets topic when it is made.
    OFFSET_STORAGE_PARTITIONS: i64 = "offset.storage.partitions", PARTITIONS, default "25";

    /// Replicas of the offsets topic when it is made; unset: up to 3.
    OFFSET_STORAGE_REPLICATION_FACTOR: Option<i64> = "offset.storage.replication.factor", REPLICATION;

    /// Topic of connector and task statuses; compacted.
    STATUS_STORAGE_TOPIC: Text = "status.storage.topic", Kind::NonEmpty, default "connect-status";

    /// Partitions of the status topic when it is made.
    STATUS_STORAGE_PARTITIONS: i64 = "status.storage.partitions", PARTITIONS, default "5";

    /// Replicas of the status topic when it is made; unset: up to 3.
    STATUS_STORAGE_REPLICATION_FACTOR: Option<i64> = "status.storage.replication.factor", REPLICATION;

    /// Time between commits of source and sink offsets.
    OFFSET_FLUSH_INTERVAL_MS: Duration = "offset.flush.interval.ms", Kind::Integer(1, i64::MAX), default "60000";

    /// Longest wait for a source's records before an offset commit is given up.
    OFFSET_FLUSH_TIMEOUT_MS: Duration = "offset.flush.timeout.ms", Kind::Integer(1, i64::MAX), default "5000";

    /// Time all tasks together have to stop.
    TASK_SHUTDOWN_GRACEFUL_TIMEOUT_MS: Duration = "task.shutdown.graceful.timeout.ms", MILLIS, default "5000";

    /// Directories with connector libraries.
    PLUGIN_PATH: List = "plugin.path", Kind::List;

    /// Where connectors of plugin.path run.
    PLUGIN_PLACEMENT: Text = "plugin.placement", Kind::OneOf(&["static", "dylib"]), default "static";

    /// Whether S3 connectors without other credentials ask the machine's metadata service for those of its role.
    AWS_INSTANCE_METADATA: bool = "aws.instance.metadata", Kind::Boolean, default "false";

    /// Longest look at one library of plugin.path at start.
    PLUGIN_SCAN_TIMEOUT_MS: Duration = "plugin.scan.timeout.ms", Kind::Integer(1, i64::MAX), default "10000";

    /// Libraries of plugin.path that are not loaded since they hung; the daemon adds one itself and starts anew.
    PLUGIN_PATH_HANGS: List = "plugin.path.hangs", Kind::List;

    /// Accepted for compatibility; JVM plugins are not loaded.
    PLUGIN_DISCOVERY: Text =
        "plugin.discovery",
        Kind::OneOf(&["only_scan", "service_load", "hybrid_warn", "hybrid_fail"]),
        default "hybrid_warn";

    /// Longest call into a connector before it is given up.
    PLUGIN_CALL_TIMEOUT_MS: Duration = "plugin.call.timeout.ms", Kind::Integer(1, i64::MAX), default "30000";

    /// Threads lost in hanging plugin calls before new tasks are refused.
    PLUGIN_ABANDONED_THREADS_MAX: i64 = "plugin.abandoned.threads.max", Kind::Integer(0, 100_000), default "64";

    /// Longest single call into a task before the task is failed and its thread left behind.
    TASK_CALL_TIMEOUT_MS: Duration = "task.call.timeout.ms", Kind::Integer(1, i64::MAX), default "300000";

    /// Whether source connectors may set how their topics are made.
    TOPIC_CREATION_ENABLE: bool = "topic.creation.enable", Kind::Boolean, default "true";

    /// Whether the topics that connectors use are recorded.
    TOPIC_TRACKING_ENABLE: bool = "topic.tracking.enable", Kind::Boolean, default "true";

    /// Whether that record may be reset.
    TOPIC_TRACKING_ALLOW_RESET: bool = "topic.tracking.allow.reset", Kind::Boolean, default "true";

    /// Which client settings connectors may override.
    CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY: Text =
        "connector.client.config.override.policy", Kind::OneOf(&["All", "None", "Principal"]), default "All";

    /// Whether sources write records and offsets in one transaction. Unset: with the broker of this process, where a
    /// source can.
    EXACTLY_ONCE_SOURCE_SUPPORT: Option<Text> =
        "exactly.once.source.support", Kind::OneOf(&["disabled", "preparing", "enabled"]);

    /// Accepted for compatibility; a lost worker's tasks move when its session ends.
    SCHEDULED_REBALANCE_MAX_DELAY_MS: Duration = "scheduled.rebalance.max.delay.ms", MILLIS, default "0";

    /// Silence of a worker after which other workers take its tasks.
    SESSION_TIMEOUT_MS: Duration = "session.timeout.ms", MILLIS, default "6000";

    /// Time between heartbeats of a worker; at most a third of the session.
    HEARTBEAT_INTERVAL_MS: Duration = "heartbeat.interval.ms", MILLIS, default "500";

    /// Longest wait for all workers to join a rebalance.
    REBALANCE_TIMEOUT_MS: Duration = "rebalance.timeout.ms", MILLIS, default "60000";

    /// Whether tasks that failed for a passing cause are restarted by themselves.
    RESTART_POLICY: Text = "restart.policy", Kind::OneOf(&["retry", "none"]), default "retry";

    /// Wait before the first such restart; doubles with each further one.
    RESTART_BACKOFF_INITIAL_MS: Duration = "restart.backoff.initial.ms", Kind::Integer(1, i64::MAX), default "5000";

    /// Longest wait before such a restart.
    RESTART_BACKOFF_MAX_MS: Duration = "restart.backoff.max.ms", Kind::Integer(1, i64::MAX), default "300000";

    /// Names of the providers that placeholders in connector configurations may use.
    CONFIG_PROVIDERS: List = "config.providers", Kind::List;

    /// A provider's class and param.* keys, below its name.
    CONFIG_PROVIDERS_PREFIX: Prefix = "config.providers.", Kind::Prefix;

    /// Defaults of the connectors' producers.
    PRODUCER_PREFIX: Prefix = "producer.", Kind::Prefix;

    /// Defaults of the connectors' consumers.
    CONSUMER_PREFIX: Prefix = "consumer.", Kind::Prefix;

    /// Defaults of the connectors' admin clients.
    ADMIN_PREFIX: Prefix = "admin.", Kind::Prefix;
}
