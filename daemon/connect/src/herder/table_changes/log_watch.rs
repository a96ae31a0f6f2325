//! Collects what decides on the repairs of change logs: who else reads a topic, and which tables reach a sink with no
//! record at all.

use super::{
    consumers::{Consumers, is_working},
    refills,
};
use crate::{
    herder::{
        change_logs::ReaderListing,
        gaps::{Gaps, INCOMPLETE_FILES, lost_history},
        handle::HerderHandle,
        view::View,
    },
    sink_task::SinkTaskOptions,
    store::StatusKey,
};
use levada_bus::BoxFuture;
use levada_connector_api::{Config, Diagnostic};
use levada_connector_mirror::reconciler::{ChangeLog, TableRecord};
use levada_env::{
    Instant,
    time::{self, Duration},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How long a listing of consumer groups may take, and how long it keeps a table from its repair.
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);
const LISTING_LIFETIME: Duration = Duration::from_secs(15);
/// How long a source's configuration must be unchanged, so that a request does not reach the task of an earlier one.
const RECONFIGURATION_TIME: Duration = Duration::from_secs(3);
/// The time between two searches for missing topics. One counts if two searches find it.
const SEARCH_INTERVAL: Duration = Duration::from_secs(4);
/// The groups of deleted sinks are forgotten beyond this number (invariant 9).
const MAX_GROUPS: usize = 1000;

/// Lists the consumers of the worker's cluster.
pub trait TopicReaders: Send + Sync {
    /// The consumer groups that have committed an offset, by topic. `None` unless all are known.
    fn list(&self) -> BoxFuture<'_, Option<BTreeMap<String, BTreeSet<String>>>>;
}

/// Why a sink gets no record of a table that has had some.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Absence {
    TopicDeleted,
    /// All records had expired before the sink began, up to this offset.
    Expired(i64),
}

#[derive(Default)]
struct SourceState {
    /// The configurations of the connector and its tasks, and since when it has had them.
    configured: Option<(Vec<Config>, Instant)>,
    /// See [`refills::advance`].
    sent_at: BTreeMap<String, Instant>,
    searched_at: Option<Instant>,
    /// What the last search has found, with the sink and the topic, and when it was first found.
    absences: BTreeMap<(String, String, Absence), Instant>,
}

/// The part of the watch loop that serves change logs.
pub(super) struct LogWatch {
    herder: HerderHandle,
    readers: Arc<dyn TopicReaders>,
    listed_at: Option<Instant>,
    sources: BTreeMap<String, SourceState>,
}

impl LogWatch {
    pub(super) fn new(herder: HerderHandle, readers: Arc<dyn TopicReaders>) -> Self {
        Self { herder, readers, listed_at: None, sources: BTreeMap::new() }
    }

    /// Forgets a source that this worker no longer owns.
    pub(super) fn forget(&mut self, source: &str) {
        self.sources.remove(source);
        self.herder.view.change_logs.repairs.lock().remove(source);
    }

    /// Brings the facts about a source's change logs up to date. Returns whether a repair of one may begin.
    pub(super) async fn tick(&mut self, source: &str) -> bool {
        let herder = self.herder.clone();
        let view = &*herder.view;
        let has_logs = view.names().iter().any(|name| view.is_change_log(name));
        if view.is_mirror(source) || (!has_logs && view.statuses.notes.log_repairs.get(source).is_none()) {
            return false;
        }

        self.follow_sinks(source).await;
        if self.listed_at.is_some_and(|at| at.elapsed() >= LISTING_LIFETIME) && self.waits_for_user(source) {
            self.list_readers().await;
        }

        let state = self.sources.entry(source.to_owned()).or_default();
        let is_reading = refills::follow_interrupted(&herder, source).await;
        refills::advance(view, source, &mut state.sent_at).await;
        if state.searched_at.is_none_or(|at| at.elapsed() >= SEARCH_INTERVAL) {
            state.searched_at = Some(Instant::now());
            state.search(&herder, source).await;
        }

        let mut configs = view.task_configs(source).unwrap_or_default();
        configs.extend(view.config_of(source).ok());
        state.configured.take_if(|(known, _)| *known != configs || view.operation(source).is_some());
        let (_, since) = state.configured.get_or_insert_with(|| (configs, Instant::now()));

        !is_reading && since.elapsed() >= RECONFIGURATION_TIME
    }

    fn waits_for_user(&self, source: &str) -> bool {
        let by_sink = self.herder.view.statuses.notes.log_reports.get(source).unwrap_or_default();
        by_sink.values().flatten().any(|report| report.kind == ChangeLog::NEEDS_RESYNC)
    }

    /// Lists the consumer groups of all topics.
    pub(super) async fn list_readers(&mut self) {
        let found = time::timeout(LISTING_TIMEOUT, self.readers.list()).await.ok().flatten();

        *self.herder.view.change_logs.readers.lock() = found.map_or(ReaderListing::Failed, ReaderListing::Found);
        self.listed_at = Some(Instant::now());
    }

    /// Notes which groups belong to sinks that allow repairs, and drops the refills of deleted sinks.
    async fn follow_sinks(&self, source: &str) {
        let view = &*self.herder.view;
        let names = view.names();
        let profiles: Vec<_> = names.iter().filter_map(|name| view.profile(name)).collect();

        refills::update(view, source, |repairs| {
            repairs.refills.retain(|refill| names.contains(&refill.sink));
            if repairs.groups.len() > MAX_GROUPS {
                repairs.groups.clear();
            }

            for sink in profiles {
                let group = SinkTaskOptions::group(&sink.name, &sink.stored);
                if sink.is_change_log(None) && sink.allows_resync {
                    repairs.groups.insert(group);
                } else {
                    repairs.groups.remove(&group);
                }
            }
        })
        .await;
    }
}

impl SourceState {
    /// Reports the tables whose loss no task can notice, and ends the gaps of those that no longer exist.
    async fn search(&mut self, herder: &HerderHandle, source: &str) {
        let view = &*herder.view;
        let consumers = Consumers::of(herder, source).await;
        let written = view.topics(source);
        let mut captured = consumers.captured();
        captured.retain(|record| written.contains(&record.topic));
        let before = std::mem::take(&mut self.absences);

        for sink in view.names().iter().filter(|name| view.is_change_log(name) && is_working(view, name)) {
            close_obsolete_gaps(herder, source, sink, &consumers);

            let gaps = view.refillable_gaps(sink);
            let Some(positions) = view.positions(sink) else { continue };
            let by_topic: BTreeMap<_, _> =
                positions.partitions.iter().map(|one| (&*one.partition.topic, one)).collect();
            let dismissals = view.dismissals(sink);
            for record in &captured {
                let position = by_topic.get(record.topic.as_str());
                if position.is_some() && !dismissals.is_empty() {
                    forget_deletion(view, sink, record, &dismissals);
                }

                let absence = match position {
                    _ if gaps.values().any(|topic| *topic == record.topic) => continue,
                    None if consumers.logs(record).contains(sink) => Absence::TopicDeleted,
                    Some(one) if one.committed.is_none() && one.start > 0 && one.start >= one.end => {
                        Absence::Expired(one.start)
                    }
                    _ => continue,
                };

                let key = (sink.clone(), record.topic.clone(), absence);
                let since = before.get(&key).copied().unwrap_or_else(Instant::now);
                self.absences.insert(key, since);
                if positions.requested_at > Some(since) {
                    report(herder, sink, record, absence).await;
                }
            }
        }
    }
}

/// Ends the gaps for which no table has rows: those of dropped tables, and skipped heartbeats or transaction markers.
fn close_obsolete_gaps(herder: &HerderHandle, source: &str, sink: &str, consumers: &Consumers<'_>) {
    let view = &*herder.view;
    let mut gaps = view.refillable_gaps(sink);
    if gaps.is_empty() || !view.profile(sink).is_some_and(|sink| sink.allows_resync) {
        return;
    }

    let tables = &herder.offset_store.tables;
    let captured = consumers.captured();
    if !tables.is_loaded(source) || captured.is_empty() || captured.iter().any(|record| consumers.is_routed(record)) {
        return;
    }

    let without_table = consumers.routed_topics();
    let gone = tables.select(source, |record| record.is_gone);
    let skipped = view.statuses.read(|all| Gaps::of(all, sink)).skipped_ids();
    gaps.retain(|id, topic| {
        without_table.contains(topic) && (skipped.contains(id) || gone.iter().any(|record| record.topic == *topic))
    });
    refills::close_gaps(view, sink, &gaps.into_keys().collect::<Vec<_>>());
}

fn gap_of(view: &View, TableRecord { table, topic, .. }: &TableRecord, absence: Absence) -> Diagnostic {
    let (cause, occurrence) = match absence {
        Absence::TopicDeleted => ("was deleted", format!("deleted at {}", view.events.clock.wall_ms())),
        Absence::Expired(offset) => ("had no records left when the sink began", offset.to_string()),
    };
    Diagnostic::degraded(format!("it may lack rows of {table}, because topic {topic} {cause}"))
        .with_kind(INCOMPLETE_FILES)
        .with_table(table)
        .with_topic(topic)
        .observed(occurrence)
}

/// The key of the stored report that a table's topic was deleted, if a user has dismissed it.
fn dismissed_deletion(view: &View, sink: &str, record: &TableRecord, dismissals: &[String]) -> Option<StatusKey> {
    let key = StatusKey::of_gap(sink, &gap_of(view, record, Absence::TopicDeleted));
    let id = view.statuses.read(|all| all.gap(&key).map(Diagnostic::id))?;
    dismissals.contains(&id).then_some(key)
}

/// Removes the dismissed report of a topic that exists again, so that its next deletion is reported (invariant 17).
fn forget_deletion(view: &View, sink: &str, record: &TableRecord, dismissals: &[String]) {
    if let Some(key) = dismissed_deletion(view, sink, record, dismissals) {
        view.statuses.remove(key);
    }
}

async fn report(herder: &HerderHandle, sink: &str, record: &TableRecord, absence: Absence) {
    let (view, topic) = (&*herder.view, &record.topic);
    let gap = gap_of(view, record, absence);
    let dismissals = view.dismissals(sink);
    if dismissals.contains(&gap.id()) {
        return;
    }

    if absence == Absence::TopicDeleted {
        if dismissed_deletion(view, sink, record, &dismissals).is_some() {
            return;
        }

        // ACLs may hide an existing topic from the sink.
        if !matches!(time::timeout(LISTING_TIMEOUT, herder.bus.describe_topic(topic, &[])).await, Ok(Ok(None))) {
            return;
        }
        view.statuses.put_gap(sink, &lost_history(topic, view.events.clock.wall_ms().to_string()));
    }
    view.statuses.put_gap(sink, &gap);
}
