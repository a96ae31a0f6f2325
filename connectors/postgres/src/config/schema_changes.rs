//! Keys for schema changes of captured tables.

use super::enums::SchemaPolicy;
use levada_connector_api::ConnectorConfig;

/// Schema changes of captured tables.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct SchemaChangesConfig {
    /// Publish each table's schema to the schema change topic: when it is first seen, and when it has changed, before
    /// the first row with the new schema. Debezium's PostgreSQL connector has no such topic.
    #[config(key = "include.schema.changes", default = "false", group = "Schema changes")]
    pub include: bool,
    /// Topic to which schema changes are published. By default, the value of `topic.prefix`.
    #[config(key = "schema.changes.topic", importance = "low", check = check_topic, group = "Schema changes")]
    pub topic: Option<String>,
    /// What to do when a captured table changes: `evolve` continues with the new schema; `fail` fails the task and
    /// `pause` stops emitting records, both before the first row with the new schema and until the change is accepted.
    #[config(key = "schema.change.policy", default = "evolve", group = "Schema changes")]
    pub policy: SchemaPolicy,
    /// Whether `schema.change.policy` applies only to breaking changes. These changes are then always allowed: an added
    /// column, a changed default, a column that becomes NOT NULL, and a changed replica identity.
    #[config(key = "schema.change.policy.breaking.only", default = "false", group = "Schema changes")]
    pub breaking_only: bool,
    /// Schema changes to accept despite `schema.change.policy`, each given by the 16-character id that the task reports
    /// for it.
    #[config(key = "schema.change.accepted", group = "Schema changes")]
    pub accepted: Option<Vec<String>>,
}

impl SchemaChangesConfig {
    /// Whether table schemas are stored at all.
    pub(crate) fn keeps_schemas(&self) -> bool {
        self.include || self.policy != SchemaPolicy::Evolve
    }
}

fn check_topic(topic: &str) -> Result<(), String> {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if topic.is_empty() || (topic.len() <= 249 && topic.chars().all(fine) && !matches!(topic, "." | "..")) {
        return Ok(());
    }
    Err("it must be at most 249 letters, digits, '.', '_' and '-'".to_owned())
}
