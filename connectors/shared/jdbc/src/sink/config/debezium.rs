//! Keys of Debezium's JDBC sink.

use super::{OwnConfig, rules};
use crate::url;
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{KeyError, Secret},
};
use std::time::Duration;

fn check(config: &Config) -> Vec<KeyError> {
    rules::debezium(config, &DebeziumConfig::config_def())
}

/// Keys of `io.debezium.connector.jdbc.JdbcSinkConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[config(rule = check)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct DebeziumConfig {
    /// JDBC URL of the database: `jdbc:postgresql://host:port/database?parameters`, the same form with `jdbc:mysql:` or
    /// `jdbc:mariadb:`, or `jdbc:sqlite:FILE`. If it lists several hosts, they are tried in order.
    #[config(key = "connection.url", importance = "high", secret, required, check = url::check, group = "Connection")]
    #[config(display = "Database URL")]
    pub url: String,
    /// Name of the database user.
    #[config(key = "connection.username", importance = "high", group = "Connection", display = "User")]
    pub user: Option<String>,
    /// Password of the database user.
    #[config(key = "connection.password", importance = "high", group = "Connection", display = "Password")]
    pub password: Option<Secret>,
    /// Has no effect: each task uses a single connection.
    #[config(key = "connection.pool.min_size", default = "5", min = 0, importance = "low", group = "Connection")]
    pub pool_min: i32,
    /// Has no effect: each task uses a single connection.
    #[config(key = "connection.pool.max_size", default = "32", min = 1, importance = "low", group = "Connection")]
    pub pool_max: i32,
    /// Has no effect: each task uses a single connection.
    #[config(
        key = "connection.pool.acquire_increment",
        default = "32",
        min = 0,
        importance = "low",
        group = "Connection"
    )]
    pub pool_increment: i32,
    /// Has no effect: each task uses a single connection.
    #[config(key = "connection.pool.timeout", default = "1800", min = 0, importance = "low", group = "Connection")]
    pub pool_timeout: i64,
    /// Has no effect: a lost connection is always reopened.
    #[config(key = "connection.restart.on.errors", default = "false", importance = "low", group = "Connection")]
    pub restart_on_errors: bool,
    /// How rows are written: `insert`, `upsert`, `update`.
    #[config(
        key = "insert.mode",
        default = "insert",
        one_of("insert", "upsert", "update", "INSERT", "UPSERT", "UPDATE"),
        importance = "high",
        group = "Writes"
    )]
    pub insert_mode: String,
    /// Whether a tombstone or a delete event deletes the row. Requires `primary.key.mode=record_key`.
    #[config(key = "delete.enabled", default = "false", group = "Writes")]
    pub delete: bool,
    /// Whether a truncate event empties the table.
    #[config(key = "truncate.enabled", default = "false", importance = "low", group = "Writes")]
    pub truncate: bool,
    /// Source of the primary key columns: `none`, `kafka`, `record_key`, `record_value` or `record_header`.
    #[config(
        key = "primary.key.mode",
        default = "none",
        one_of("none", "kafka", "record_key", "record_value", "record_header"),
        importance = "high",
        group = "Data"
    )]
    pub pk_mode: String,
    /// Fields that form the primary key. If unset, all fields of the record's key, value or headers are used, depending
    /// on `primary.key.mode`.
    #[config(key = "primary.key.fields", group = "Data")]
    pub pk_fields: Option<Vec<String>>,
    /// Whether the sink changes the database schema: `basic` creates missing tables and columns, and `none` rejects
    /// records that need them.
    #[config(key = "schema.evolution", default = "none", one_of("none", "basic"), group = "Data")]
    pub schema_evolution: String,
    /// Format of the destination table name. It may contain `${topic}` (in which dots become `_`), `${source.db}`,
    /// `${source.schema}` and `${source.table}`.
    #[config(key = "collection.name.format", default = "${topic}", non_empty, group = "Data")]
    pub table_format: String,
    /// The older name of `collection.name.format`.
    #[config(key = "table.name.format", importance = "low", group = "Data")]
    pub table_format_before: Option<String>,
    /// Whether table and column names keep their case. If `false`, they are folded to lower case, as the database does
    /// with unquoted identifiers.
    #[config(key = "quote.identifiers", default = "false", group = "Data")]
    pub quote: bool,
    /// Fields of the record value to write, as `field` or `topic:field`. Primary key columns are always written.
    #[config(key = "field.include.list", group = "Data")]
    pub fields_include: Option<Vec<String>>,
    /// Fields of the value to leave out, as `field` or `topic:field`.
    #[config(key = "field.exclude.list", group = "Data")]
    pub fields_exclude: Option<Vec<String>>,
    /// Time zone to which timestamps with a time zone are converted when they are written to columns without one.
    #[config(key = "use.time.zone", default = "UTC", non_empty, group = "Data")]
    pub zone: String,
    /// The older name of `use.time.zone`.
    #[config(key = "database.time_zone", importance = "low", group = "Data")]
    pub zone_before: Option<String>,
    /// Java class that derives column names. Only the default is supported.
    #[config(
        key = "column.naming.strategy",
        default = "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy",
        importance = "low",
        group = "Data"
    )]
    pub column_naming: String,
    /// Java class that derives table names. Only the default is supported.
    #[config(
        key = "collection.naming.strategy",
        default = "io.debezium.connector.jdbc.naming.DefaultCollectionNamingStrategy",
        importance = "low",
        group = "Data"
    )]
    pub collection_naming: String,
    /// Has no effect: each batch that the task receives is written in full.
    #[config(key = "batch.size", default = "500", min = 1, importance = "low", group = "Writes")]
    pub batch_size: i32,
    /// Has no effect: several changes to the same key in a batch are always reduced to their final result.
    #[config(key = "use.reduction.buffer", default = "false", importance = "low", group = "Writes")]
    pub reduction: bool,
    /// Maximum number of consecutive retries of a failed batch before the task fails.
    #[config(key = "flush.max.retries", default = "5", min = 0, group = "Writes")]
    pub max_retries: i32,
    /// Delay between retries of a failed batch.
    #[config(key = "flush.retry.delay.ms", default = "1000", group = "Writes")]
    pub retry_backoff: Duration,
    /// Has no effect: PostGIS types are found in any schema.
    #[config(key = "dialect.postgres.postgis.schema", default = "public", importance = "low", group = "Writes")]
    pub postgis_schema: String,
    /// Has no effect: the sink always chooses the faster of UNNEST and COPY.
    #[config(key = "dialect.postgres.unnest.insert.enabled", default = "false", importance = "low", group = "Writes")]
    pub unnest: bool,
    /// How several changes to the same key in a batch are written. Only `deduplication` is supported, which writes the
    /// last state.
    #[config(key = "keyed.message.batch.mode", default = "deduplication", importance = "low", group = "Writes")]
    pub keyed_batch_mode: String,
    /// Only the default is supported: CloudEvents records are rejected.
    #[config(key = "cloud.events.schema.name.pattern", importance = "low", group = "Data")]
    pub cloud_events_pattern: Option<String>,
    /// Has no effect: each task uses a single connection.
    #[config(key = "connection.provider", importance = "low", group = "Connection")]
    pub connection_provider: Option<String>,
    /// Keys of Levada's own.
    #[config(flatten)]
    pub own: OwnConfig,
    /// The cloud identity.
    #[config(flatten)]
    pub authentication: url::AuthenticationKeys,
}
