//! The signal with which the worker has a source forget its dropped tables, once it has deleted their topics.

use serde::Deserialize as _;
use serde_json::{Value, json};

/// The worker repeats the signal until the source's offsets no longer have these tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForgetTables {
    /// Their topics before transforms. The source ignores a table unless it
    /// [can be forgotten](crate::TableRecord::can_be_forgotten).
    pub topics: Vec<String>,
}

impl ForgetTables {
    /// The `type` of the signal.
    pub const SIGNAL_TYPE: &str = "levada-forget-tables";

    /// The signal as JSON.
    pub fn signal_text(&self) -> String {
        json!({ "type": Self::SIGNAL_TYPE, "data": { "topics": self.topics } }).to_string()
    }

    /// Reads the `data` of the signal.
    pub fn of(data: &Value) -> Option<Self> {
        Some(Self { topics: Vec::deserialize(data.get("topics")?).ok()? })
    }
}
