//! The repairs of the change logs of this worker's sources, as far as the view shows them.

use levada_reconciler::LogRepairs;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The state of this worker.
#[derive(Default)]
pub(super) struct ChangeLogs {
    /// By source. The status topic has a copy, whose replay can be behind this one.
    pub repairs: Mutex<BTreeMap<String, LogRepairs>>,
}

impl ChangeLogs {
    pub(super) fn of(&self, source: &str) -> LogRepairs {
        self.repairs.lock().get(source).cloned().unwrap_or_default()
    }
}
