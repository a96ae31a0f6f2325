//! What one pass knows about the worker. All jobs of that pass share it.
//!
//! It is taken from memory, and costs nothing for each table. The expensive parts are derived when a job first reads them.

use super::state::{Memo, Monitor};
use crate::{facts::ConnectorFacts, pipeline::Profile};
use levada_connect::herder::Workload;
use levada_env::{Instant, time::Duration};
use std::sync::Arc;

/// The worker at the start of a pass.
pub(crate) struct WorkerObservation {
    pub monitor: Arc<Monitor>,
    /// Grows when a configuration or the workload changes. The other fields are at least as new.
    pub changes: u64,
    pub workload: Workload,
    /// The names of all connectors, sorted.
    pub names: Vec<String>,
    /// What they have last declared. A new connector is missing until it has been profiled.
    pub profiles: Vec<Arc<Profile>>,
    /// The sources whose tables this worker knows. Only a source's owner does.
    pub own_sources: Vec<String>,
    facts: Memo<(), ConnectorFacts>,
    /// Halfway to the next pass.
    due_until: Instant,
}

impl WorkerObservation {
    /// Observes the worker for a pass whose successor follows after `tick`.
    pub(crate) fn take(monitor: &Arc<Monitor>, changes: u64, tick: Duration) -> Self {
        let names = monitor.view().names();
        let tables = &monitor.herder.offset_store.tables;

        Self {
            monitor: Arc::clone(monitor),
            changes,
            workload: monitor.view().workload(),
            profiles: names.iter().filter_map(|name| monitor.profiles.get(name)).collect(),
            own_sources: names.iter().filter(|name| tables.is_loaded(name)).cloned().collect(),
            names,
            facts: Memo::default(),
            due_until: Instant::now() + tick / 2,
        }
    }

    /// Whether work for this time belongs to this pass, and not to a later one.
    pub(crate) fn is_due(&self, at: Instant) -> bool {
        at <= self.due_until
    }

    /// Whether a connector exists.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.names.binary_search_by(|known| known.as_str().cmp(name)).is_ok()
    }

    /// A connector's facts, as the first job of this pass has read them.
    pub(crate) fn facts(&self, name: &str) -> Arc<ConnectorFacts> {
        self.facts.get(name, (), || self.monitor.facts(name))
    }
}
