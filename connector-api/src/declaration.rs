//! What a configured connector writes or expects. The worker compares the declarations of a source and its sinks.

use serde::{Deserialize, Serialize};

/// A key and a value for it.
pub type Setting = (String, String);

/// What a connector does with one configuration. The default declares nothing, so it causes no finding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Declaration {
    /// The topics that a source writes, before transforms.
    pub topics: Vec<String>,
    /// The prefixes of further topics that a source may write, such as one topic for each table.
    pub topic_prefixes: Vec<String>,
    /// Whether a source's records can have a key.
    pub writes_keys: bool,
    /// Whether a source writes records with a null value.
    pub writes_tombstones: bool,
    /// Whether a source's records can have a null in a field whose schema has a default.
    pub writes_nulls_with_defaults: bool,
    /// If a record with a null value fails a sink, the setting that prevents this.
    pub fails_on_tombstones: Option<Setting>,
    /// If a sink holds records until more arrive, the setting that adds a timer.
    pub waits_without_timer: Option<Setting>,
    /// Whether a sink rejects values without a schema.
    pub needs_schemas: bool,
    /// The keys that keep data out of the connector's output. A misspelling of one makes the connector DEGRADED.
    pub hiding_keys: Vec<String>,
}
