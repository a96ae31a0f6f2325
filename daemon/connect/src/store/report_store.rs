//! The reports that the status topic keeps until something ends them (invariant 17), as the monitor reads and writes them.

use super::{status_state::StatusKey, status_store::StatusStore};
use levada_bus::LostRecords;
use levada_connector_api::Diagnostic;
use std::sync::Arc;

/// The stored reports of all connectors. A change takes effect at once, and is written in the background.
pub struct ReportStore(pub(crate) Arc<StatusStore>);

impl ReportStore {
    /// The stored reports of a connector, without its lost records.
    pub fn of(&self, connector: &str) -> Vec<Diagnostic> {
        self.0.read(|all| all.gaps(connector))
    }

    /// Stores a report.
    pub fn put(&self, connector: &str, report: &Diagnostic) {
        self.0.put_gap(connector, report);
    }

    /// Stores that a sink has skipped records that were gone.
    pub fn put_lost(&self, connector: &str, lost: &LostRecords) {
        self.0.put_lost(connector, lost);
    }

    /// Ends a report.
    pub fn end(&self, key: StatusKey) {
        self.0.remove(key);
    }
}
