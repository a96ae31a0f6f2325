//! Finds the tables to which a name such as `${source.table}` sends the keyed rows of several topics.

use super::naming::TableName;
use crate::kinds::SHARED_TABLE;
use levada_connector_api::Diagnostic;
use levada_connector_support::problems::Problems;
use std::collections::HashMap;

/// The maximum number of remembered tables (invariant 9).
const MAX_TABLES: usize = 4096;

/// The first topic of each table since the task started.
#[derive(Default)]
pub(super) struct SharedTables {
    topics: HashMap<TableName, String>,
}

impl SharedTables {
    /// Notes that rows of `topic` replace those with the same key in `table`. `key` is the configuration key that names tables.
    pub(super) fn note(&mut self, table: &TableName, topic: &str, key: &str, problems: &Problems) {
        if self.topics.len() < MAX_TABLES {
            self.topics.entry(table.clone()).or_insert_with(|| topic.to_owned());
        }
        if let Some(first) = self.topics.get(table).filter(|first| *first != topic) {
            // Shards with distinct keys are merged like this on purpose, so it does not lower the health.
            let text = format!(
                "table {table} receives the topics {first} and {topic}, whose rows overwrite each other if their keys are equal; \
                 add ${{source.schema}} or ${{source.db}} to {key}, unless their keys are distinct"
            );
            problems.raise(Diagnostic::note(text).with_kind(SHARED_TABLE).with_key(key).with_table(table.to_string()));
        }
    }
}
