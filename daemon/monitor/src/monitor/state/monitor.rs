//! What the monitor's jobs have observed, readable without waiting for any of them.

use super::{
    copies::Copies,
    gone_tables::GoneTables,
    holds::Holds,
    memo::Memo,
    positions::{Positions, SinkPositions},
    profiles::Profiles,
    runs::Runs,
};
use crate::{applications::Application, pipeline::Notes};
use levada_connect::{
    herder::{HerderHandle, View},
    home::PathScan,
    validate,
};
use levada_connector_api::{Diagnostic, Gauge};
use levada_reconciler::{ChangedTable, CopyFreshness, LastEqual};
use levada_status::keys::{DEFAULT_FRESHNESS_MS, FRESHNESS_KEY};
use levada_verify::Control;
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};
use tokio::sync::{Notify, Semaphore, watch};

/// The verifications of one worker at a time, including automatic ones and those that hang (invariant 9).
pub(crate) const MAX_RUNS: usize = 4;

/// Knows how the connectors of a herder are doing.
pub struct Monitor {
    pub(crate) herder: HerderHandle,
    /// What the connectors declare, and their topology.
    pub profiles: Profiles,
    pub(crate) notes: Notes,
    pub(crate) positions: Arc<Positions>,
    pub(crate) copies: Copies,
    pub(crate) gone_tables: GoneTables,
    /// The sinks that may read each source's tables, with the versions of the topology, its topics and its tables.
    pub(crate) readers: Memo<[u64; 3], BTreeSet<String>>,
    /// The topics that each connector has used, with their version.
    used_topics: Memo<u64, BTreeSet<String>>,
    /// The stream applications at the last poll.
    pub(crate) applications: RwLock<Vec<Arc<Application>>>,
    /// The recent verifications of each sink on this worker.
    pub(crate) verifications: Mutex<Runs<Control>>,
    /// Each running verification holds one.
    pub(crate) verification_permits: Arc<Semaphore>,
    /// While this node's disk is full: why the topics of each source are not trimmed further.
    pub(crate) disk_notes: RwLock<BTreeMap<String, Diagnostic>>,
    pub(crate) holds: Holds,
    /// The gauges of the slots that this worker watches in place of their sources' tasks.
    pub(crate) slot_gauges: RwLock<BTreeMap<String, Vec<Gauge>>>,
    /// Where the scans of local paths go. A worker that is alone needs none.
    pub(crate) path_scans: OnceLock<watch::Sender<PathScan>>,
    /// Wakes the pass once that is set.
    pub(crate) joins_group: Notify,
}

impl Monitor {
    /// A monitor that knows nothing until [`crate::pass::start`] is called for it. A herder has one monitor.
    pub fn new(herder: HerderHandle) -> Self {
        let positions = Arc::default();
        Self {
            profiles: Profiles::new(herder.clone(), Arc::clone(&positions)),
            herder,
            notes: Notes::default(),
            positions,
            copies: Copies::default(),
            gone_tables: GoneTables::default(),
            readers: Memo::default(),
            used_topics: Memo::default(),
            applications: RwLock::default(),
            verifications: Mutex::default(),
            verification_permits: Arc::new(Semaphore::new(MAX_RUNS)),
            disk_notes: RwLock::default(),
            holds: Holds::default(),
            slot_gauges: RwLock::default(),
            path_scans: OnceLock::new(),
            joins_group: Notify::new(),
        }
    }

    /// The herder that it observes.
    pub fn herder(&self) -> &HerderHandle {
        &self.herder
    }

    /// That herder's state.
    pub fn view(&self) -> &View {
        self.herder.view()
    }

    /// Drops the profile of a deleted connector, and cancels its verification.
    pub(crate) fn forget(&self, name: &str) {
        self.profiles.refresh(name);
        self.readers.retain(|source| self.view().contains(source));
        self.gone_tables.forget(name);
        self.used_topics.retain(|name| self.view().contains(name));

        let latest = self.verifications.lock().remove(name);
        if let Some(run) = latest {
            run.cancel();
        }
    }

    /// The open notes about a connector's configuration, including those that it causes in its sinks. Each comes with the name
    /// of the connector that reports it.
    pub fn configuration_notes(&self, name: &str) -> Vec<(String, Diagnostic)> {
        let mut open = Vec::new();
        for owner in self.profiles.with_dependents(name) {
            let dismissed = self.view().dismissals(&owner);

            let mut found = self.notes.of(&owner);
            found.retain(|one| owner == name || one.occurrence.as_deref() == Some(name));
            found.retain(|one| validate::needs_attention(one) && !dismissed.contains(&one.id()));
            open.extend(found.into_iter().map(|one| (owner.clone(), one)));
        }
        open
    }

    /// A sink's consumer group positions. `None` for a source, and before the first poll.
    pub fn positions(&self, name: &str) -> Option<Arc<SinkPositions>> {
        self.positions.read().get(name).cloned()
    }

    /// Whether a topic's `retention.ms` now waits until this sink has written the records.
    pub fn holds_records(&self, sink: &str, topic: &str) -> bool {
        self.profiles.get(sink).is_none_or(|profile| profile.cluster.is_none()) && self.holds.keeps(topic)
    }

    /// How the copies of a source's tables stood in their last samples. Only its owner knows that.
    pub(crate) fn ages(&self, source: &str) -> Vec<CopyFreshness> {
        self.copies.ages.of(source, |_, _| None, |sink| self.max_age_ms(sink))
    }

    /// The topics that a connector has used.
    pub(crate) fn used_topics(&self, name: &str) -> Arc<BTreeSet<String>> {
        let view = self.view();
        self.used_topics.get(name, view.topics_version(), || view.topics(name).into_iter().collect())
    }

    /// The sources with a preset whose tables this sink reads. A table may have no topic yet.
    pub fn sources_with_freshness(&self, sink: &str) -> Vec<String> {
        let read = self.positions(sink).map(|positions| positions.existing_topics(&[])).unwrap_or_default();

        let mut users = self.profiles.topology().users_of(&read);
        users.extend(self.profiles.known_sources(sink));
        users.into_iter().filter(|name| self.profiles.reports_freshness(name)).collect()
    }

    /// The age beyond which a sink's copies are overdue.
    pub(crate) fn max_age_ms(&self, sink: &str) -> u64 {
        let given = self.view().setting(sink, FRESHNESS_KEY).and_then(|text| text.trim().parse().ok());
        // Files may stay open for hours on purpose.
        given.unwrap_or(if self.view().is_mirror(sink) { DEFAULT_FRESHNESS_MS } else { 0 })
    }

    /// The tables that a source reports as changed without row events. Only its owner knows them.
    pub fn changed_tables(&self, source: &str) -> Vec<ChangedTable> {
        self.copies.changed_tables.read().get(source).cloned().unwrap_or_default()
    }

    /// The gauges of a source's slot, if this worker watches it in place of the source's task.
    pub(crate) fn slot_gauges(&self, source: &str) -> Option<Vec<Gauge>> {
        self.slot_gauges.read().get(source).cloned()
    }

    /// The rate limit that a sink sets for its verifications.
    pub(crate) fn verification_rate(&self, sink: &str) -> Option<u64> {
        self.view().setting(sink, "verify.rows.per.second")?.trim().parse().ok().filter(|rate| *rate > 0)
    }

    /// What the verifications of a sink have found, on any worker.
    pub(crate) fn last_verification(&self, name: &str) -> Option<levada_connect::store::LastVerification> {
        self.view().status_records.results.get(name)
    }

    /// What the audit and the verifications have proven about a sink's copies of a source's tables, on any worker.
    pub fn proofs(&self, source: &str, sink: &str) -> BTreeMap<String, LastEqual> {
        let verified = self.last_verification(sink).unwrap_or_default().equal_at_ms;
        let of_verification = |(table, at_ms)| (table, LastEqual { equal_at_ms: Some(at_ms), is_out_of_reach: false });
        let mut proofs: BTreeMap<_, _> = verified.into_iter().map(of_verification).collect();

        let audits = self.view().status_records.audits.get(source).unwrap_or_default();
        for (table, audit) in audits.tables(sink) {
            let proof = proofs.entry(table.clone()).or_default();
            proof.equal_at_ms = proof.equal_at_ms.max(audit.equal_at_ms());
            proof.is_out_of_reach = audit.is_out_of_reach();
        }
        proofs
    }

    /// A sink's run on this worker: the one with this id, or the latest.
    pub fn verification(&self, sink: &str, id: Option<&str>) -> Option<Arc<Control>> {
        self.verifications.lock().get(sink, id).cloned()
    }
}
