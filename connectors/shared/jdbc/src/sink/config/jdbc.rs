//! The keys that Confluent's sink shares with its fork, Aiven's.

use crate::url;
use levada_connector_api::{ConnectorConfig, config::Secret};
use std::time::Duration;

/// The connection keys.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct JdbcConnection {
    /// JDBC URL of the database: `jdbc:postgresql://host:port/database?parameters`, the same form with `jdbc:mysql:` or
    /// `jdbc:mariadb:`, or `jdbc:sqlite:FILE`. If it lists several hosts, they are tried in order.
    #[config(key = "connection.url", importance = "high", secret, required, check = url::check, group = "Connection")]
    #[config(display = "Database URL")]
    pub url: String,
    /// Name of the database user.
    #[config(key = "connection.user", importance = "high", group = "Connection", display = "User")]
    pub user: Option<String>,
    /// Password of the database user.
    #[config(key = "connection.password", importance = "high", group = "Connection", display = "Password")]
    pub password: Option<Secret>,
    /// Has no effect: `connection.url` selects the database.
    #[config(
        key = "dialect.name",
        default = "",
        one_of("", "PostgreSqlDatabaseDialect", "MySqlDatabaseDialect", "SqliteDatabaseDialect"),
        importance = "low",
        group = "Connection"
    )]
    pub dialect: String,
    /// The cloud identity.
    #[config(flatten)]
    pub authentication: url::AuthenticationKeys,
}

/// The keys for tables, rows and retries.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct JdbcRows {
    /// Has no effect: each batch that the task receives is written in full.
    #[config(key = "batch.size", default = "3000", min = 0, importance = "low", group = "Writes")]
    pub batch_size: i32,
    /// Whether a tombstone (a record with a null value) deletes the row. Requires `pk.mode=record_key`.
    #[config(key = "delete.enabled", default = "false", group = "Writes")]
    pub delete: bool,
    /// Format of the destination table name. It may contain `${topic}`, and may have the form `schema.table`.
    #[config(key = "table.name.format", default = "${topic}", non_empty, group = "Data")]
    pub table_format: String,
    /// Source of the primary key columns: `none`, `kafka`, `record_key` or `record_value`.
    #[config(
        key = "pk.mode",
        default = "none",
        one_of("none", "kafka", "record_key", "record_value"),
        importance = "high",
        group = "Data"
    )]
    pub pk_mode: String,
    /// Names of the primary key columns. With `pk.mode=kafka`, three names, for the topic, partition and offset. For a
    /// record key that is not a struct, the name of its column. Otherwise, the fields of the key or value to use.
    #[config(key = "pk.fields", default = "", group = "Data")]
    pub pk_fields: Vec<String>,
    /// Fields of the record value to write. If empty, all fields are written. Primary key columns are always written.
    #[config(key = "fields.whitelist", default = "", group = "Data")]
    pub fields_whitelist: Vec<String>,
    /// Time zone in which timestamps are written to columns without a time zone.
    #[config(key = "db.timezone", default = "UTC", non_empty, group = "Data")]
    pub zone: String,
    /// Create missing tables.
    #[config(key = "auto.create", default = "false", group = "Tables")]
    pub create: bool,
    /// Add missing columns.
    #[config(key = "auto.evolve", default = "false", group = "Tables")]
    pub evolve: bool,
    /// Maximum number of consecutive retries of a failed batch before the task fails.
    #[config(key = "max.retries", default = "10", min = 0, group = "Retries")]
    pub max_retries: i32,
    /// Delay between retries of a failed batch.
    #[config(key = "retry.backoff.ms", default = "3000", group = "Retries")]
    pub retry_backoff: Duration,
}
