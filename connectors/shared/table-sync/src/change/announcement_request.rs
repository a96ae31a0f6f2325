//! The signal with which the worker has a source announce an empty table again.
//!
//! A sink creates such a table from its announcement alone, and only the worker sees that retention has deleted that.

use serde_json::{Value, json};

/// The request for one table. The worker repeats it until the table's history shows a later announcement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnouncementRequest {
    /// The table's qualified name.
    pub table: String,
    /// The version of its last announcement, or 0. The source ignores the signal once it has written another.
    pub version: u64,
}

impl AnnouncementRequest {
    /// The `type` of the signal.
    pub const SIGNAL_TYPE: &str = "levada-announce";

    /// The signal as JSON.
    pub fn signal_text(&self) -> String {
        let data = json!({ "table": self.table, "version": self.version });
        json!({ "type": Self::SIGNAL_TYPE, "data": data }).to_string()
    }

    /// Reads the `data` of the signal.
    pub fn of(data: &Value) -> Option<Self> {
        Some(Self { table: data["table"].as_str()?.to_owned(), version: data["version"].as_u64()? })
    }
}
