//! The signal with which the worker has a source record that its server may be a restored one (invariant 15).
//!
//! Only a source adds to its tables' histories, so the audit cannot store that change by itself.

use crate::change::{Change, ChangeSubject, Revision};
use serde::Deserialize;
use serde_json::{Value, json};

/// A table whose copy has differed after a restart of its server.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RestoreSuspicion {
    /// Its qualified name.
    pub table: String,
    /// Its revision when it differed. The worker repeats the signal until a later one has the change.
    pub revision: Revision,
}

impl RestoreSuspicion {
    /// The `type` of the signal.
    pub const SIGNAL_TYPE: &str = "levada-suspect-restore";

    /// The signal as JSON.
    pub fn signal_text(&self) -> String {
        json!({ "type": Self::SIGNAL_TYPE, "data": { "table": self.table, "revision": self.revision } }).to_string()
    }

    /// Reads the `data` of the signal.
    pub fn of(data: &Value) -> Option<Self> {
        Self::deserialize(data).ok()
    }

    /// Whether the table's `changes` have it.
    pub fn is_among(&self, changes: &[Change]) -> bool {
        changes
            .iter()
            .any(|change| change.subject == ChangeSubject::SuspectedRestore && change.revision > self.revision)
    }
}
