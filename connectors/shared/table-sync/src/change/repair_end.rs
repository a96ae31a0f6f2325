//! The signal with which the worker tells a source that a table's repair has ended, or was dismissed.
//!
//! The source has told its sinks to keep the previous table (invariant 23), and only the worker knows when they all have
//! the right rows. The source then writes the end marker.

use crate::table::revision::Revision;
use serde_json::{Value, json};

/// The end of one table's repair. The worker repeats the signal until the table's history shows the effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairEnd {
    /// The table's qualified name.
    pub table: String,
    /// The revision up to which no change of the table is open. The source ignores the signal after a later change.
    pub revision: Revision,
}

impl RepairEnd {
    /// The `type` of the signal.
    pub const SIGNAL_TYPE: &str = "levada-end-repair";

    /// The signal as JSON.
    pub fn signal_text(&self) -> String {
        let data = json!({ "table": self.table, "revision": self.revision });
        json!({ "type": Self::SIGNAL_TYPE, "data": data }).to_string()
    }

    /// Reads the `data` of the signal.
    pub fn of(data: &Value) -> Option<Self> {
        Some(Self { table: data["table"].as_str()?.to_owned(), revision: data["revision"].as_i64()? })
    }
}
