//! Keys of what is captured, and of the topics it goes to.

use super::enums::{GuardrailAction, NameAdjustment};
use crate::pattern::check_patterns;
use levada_connector_api::{ConnectorConfig, config::KeyFamily};
use levada_java::regex::PatternList;

/// Which tables and columns, and in what topics.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct CaptureConfig {
    /// Name of this database in topics, schemas and offsets. Changing it discards the stored position.
    #[config(key = "topic.prefix", importance = "high", required, check = check_prefix, group = "Topics")]
    pub topic_prefix: String,
    /// How topics are named; only Debezium's default and its table strategy are known.
    #[config(
        key = "topic.naming.strategy",
        default = "io.debezium.schema.SchemaTopicNamingStrategy",
        class,
        importance = "low",
        group = "Topics"
    )]
    pub naming_strategy: String,
    /// Separator between the parts of a topic's name.
    #[config(key = "topic.delimiter", default = ".", importance = "low", check = check_delimiter, group = "Topics")]
    pub topic_delimiter: String,
    /// Last part of the name of the topic of transactions.
    #[config(key = "topic.transaction", default = "transaction", importance = "low", group = "Topics")]
    pub topic_transaction: String,
    /// First part of the name of the heartbeat topic.
    #[config(key = "topic.heartbeat.prefix", default = "__debezium-heartbeat", importance = "low", group = "Topics")]
    pub topic_heartbeat_prefix: String,
    /// Full name of the heartbeat topic, instead of `topic.heartbeat.prefix` and `topic.prefix`.
    #[config(key = "topic.heartbeat.name", importance = "low", group = "Topics")]
    pub topic_heartbeat_name: Option<String>,
    /// Only `true`: system tables are never captured.
    #[config(key = "table.ignore.builtin", importance = "low", group = "Tables")]
    pub ignore_builtin: Option<String>,
    /// Schemas to capture: regular expressions that match the whole name, any case.
    #[config(key = "schema.include.list", check = check_patterns, group = "Tables")]
    pub schema_include: Option<PatternList>,
    /// Schemas to exclude.
    #[config(key = "schema.exclude.list", check = check_patterns, group = "Tables")]
    pub schema_exclude: Option<PatternList>,
    /// Tables to capture: regular expressions that match all of `schema.table`.
    #[config(key = "table.include.list", check = check_patterns, importance = "high", group = "Tables")]
    pub table_include: Option<PatternList>,
    /// Tables to exclude.
    #[config(key = "table.exclude.list", check = check_patterns, group = "Tables")]
    pub table_exclude: Option<PatternList>,
    /// Columns to capture: regular expressions that match all of `schema.table.column`. Key columns stay in the key.
    #[config(key = "column.include.list", check = check_patterns, group = "Tables")]
    pub column_include: Option<PatternList>,
    /// Columns to exclude.
    #[config(key = "column.exclude.list", check = check_patterns, group = "Tables")]
    pub column_exclude: Option<PatternList>,
    /// Columns whose values are masked with this many asterisks.
    #[config(key = "column.mask.with.(d+).chars", group = "Tables")]
    pub masked: KeyFamily,
    /// Columns whose values are truncated to this many characters.
    #[config(key = "column.truncate.to.(d+).chars", group = "Tables")]
    pub truncated: KeyFamily,
    /// Columns whose values are replaced with their hash: SHA-1, SHA-256, SHA-384 or SHA-512 of the salt and the text.
    #[config(key = "column.mask.hash.v2.([^.]+).with.salt.(.+)", group = "Tables")]
    pub hashed_plainly: KeyFamily,
    /// Columns whose values are replaced with their hash: SHA-1, SHA-256, SHA-384 or SHA-512 of the salt and the text
    /// as Java serializes it.
    #[config(key = "column.mask.hash.([^.]+).with.salt.(.+)", group = "Tables")]
    pub hashed: KeyFamily,
    /// Keys of tables instead of their primary keys: `schema.table:column,column;...`, the table a regular expression.
    #[config(key = "message.key.columns", group = "Tables")]
    pub message_key_columns: Option<String>,
    /// Columns whose database type goes into the parameters of their schema.
    #[config(key = "column.propagate.source.type", check = check_patterns, importance = "low", group = "Tables")]
    pub column_propagate: Option<PatternList>,
    /// Types, as `schema.table.TYPE` patterns, whose columns' database type goes into the parameters of their schema.
    #[config(key = "datatype.propagate.source.type", check = check_patterns, importance = "low", group = "Tables")]
    pub datatype_propagate: Option<PatternList>,
    /// How names of schemas are adjusted for a format.
    #[config(key = "schema.name.adjustment.mode", default = "none", importance = "low", group = "Topics")]
    pub schema_names: NameAdjustment,
    /// How names of fields are adjusted for a format.
    #[config(key = "field.name.adjustment.mode", default = "none", importance = "low", group = "Topics")]
    pub field_names: NameAdjustment,
    /// Maximum number of tables to capture; 0 for no limit.
    #[config(key = "guardrail.collections.max", default = "0", min = 0, importance = "low", group = "Tables")]
    pub max_tables: i32,
    /// What to do about more tables than `guardrail.collections.max`: `warn` captures them and logs a warning, `fail`
    /// fails the task.
    #[config(key = "guardrail.collections.limit.action", default = "warn", importance = "low", group = "Tables")]
    pub max_tables_action: GuardrailAction,
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if !prefix.is_empty() && prefix.chars().all(fine) {
        return Ok(());
    }
    Err("it must be letters, digits, '.', '_' and '-', and not empty".to_owned())
}

fn check_delimiter(delimiter: &str) -> Result<(), String> {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if delimiter.chars().all(fine) {
        return Ok(());
    }
    Err("it must consist of letters, digits, '.', '_' and '-'".to_owned())
}
