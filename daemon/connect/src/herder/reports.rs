//! Writes task reports to the status store immediately, and queues them for the herder.
//!
//! Task threads call this and must not block. Only the latest report of each task is queued, so the backlog is bounded
//! by the number of tasks (invariant 9).

use super::events::EventLog;
use crate::{
    cut_coverage::{CutCoverage, Feeder},
    gaps::Gaps,
    old_values::OldValues,
    row_claims::RowClaims,
    store::{ConfigState, OffsetStore, State, StatusKey, StatusStore, TargetState, TopicClaims},
    task::{SignalHistory, TableKnowledge, TaskId, TaskStatus, TaskStatusListener},
    topic_claims::Writer,
    unwritten_topics::UnwrittenTopics,
};
use levada_bus::{BoxFuture, LostRecords};
use levada_connector_api::{Diagnostic, DiagnosticKind, Preset, TaskSignal};
use levada_env::{Clock, RealClock};
use levada_status::repairs::StoppedCopy;
use levada_table_format::records::Descriptions;
use levada_table_sync::{
    FormerTables, ReportUnfilled, Review,
    consistency::{
        OtherMoments,
        config::{cut_topic_of_source, topic_namespace},
    },
};
use levada_telemetry::secrets;
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::Notify;

/// The status listener and the `TableKnowledge` of all task runners.
pub struct TaskReports {
    statuses: Arc<StatusStore>,
    /// The herder fills it.
    pub(super) configs: Arc<RwLock<ConfigState>>,
    pub(super) row_claims: Arc<RowClaims>,
    pub(super) topic_claims: Arc<TopicClaims>,
    pub(super) unwritten_topics: Arc<UnwrittenTopics>,
    pub(super) events: Arc<EventLog>,
    topic_tracking: bool,
    versions: Mutex<BTreeMap<TaskId, String>>,
    waiting: Mutex<BTreeMap<TaskId, TaskStatus>>,
    /// The time of the last moment of each sink task on this worker.
    moments_ms: Mutex<BTreeMap<TaskId, i64>>,
    arrived: Notify,
    has_older_workers: AtomicBool,
}

impl TaskReports {
    /// Writes reports to `statuses`. Topics are recorded only with `topic_tracking`.
    pub fn new(
        statuses: Arc<StatusStore>,
        offsets: Arc<OffsetStore>,
        clock: Arc<dyn Clock>,
        topic_tracking: bool,
    ) -> Arc<Self> {
        let (versions, waiting) = (Mutex::default(), Mutex::default());
        let configs = Arc::default();
        Arc::new(Self {
            row_claims: Arc::new(RowClaims::new(Arc::clone(&statuses.status_records), Arc::clone(&configs))),
            topic_claims: Arc::new(TopicClaims::new(Arc::clone(&statuses), Arc::clone(&configs))),
            unwritten_topics: Arc::new(UnwrittenTopics {
                statuses: Arc::clone(&statuses),
                configs: Arc::clone(&configs),
                offsets,
            }),
            statuses,
            configs,
            events: Arc::new(EventLog::new(clock)),
            topic_tracking,
            versions,
            waiting,
            moments_ms: Mutex::default(),
            arrived: Notify::new(),
            has_older_workers: AtomicBool::new(false),
        })
    }

    pub(super) fn set_has_older_workers(&self, has_older_workers: bool) {
        self.has_older_workers.store(has_older_workers, Ordering::Relaxed);
    }

    /// Whether a source has a topic. A table that has been idle since an upgrade has no claim, only an active topic.
    fn is_writer(&self, source: &str, topic: &str) -> bool {
        if let Some(claim) = self.topic_claims.get(source, topic) {
            return claim.state.has_topic();
        }

        let key = StatusKey::Topic { connector: source.to_owned(), topic: topic.to_owned() };
        self.statuses.read(|all| all.get(&key).is_some())
    }

    /// A topic of the same name on another cluster has another table.
    fn shares_cluster(&self, source: &str, sink: &TaskId) -> bool {
        let servers = |name: &str, key: &str| self.configs.read().config(name)?.get(key).cloned();
        servers(source, "producer.override.bootstrap.servers")
            == servers(&sink.connector, "consumer.override.bootstrap.servers")
    }

    /// Sets the version that a task's statuses carry.
    pub(crate) fn set_version(&self, task: &TaskId, version: String) {
        self.versions.lock().insert(task.clone(), version);
    }

    /// Removes the state of a deleted task.
    pub fn forget(&self, task: &TaskId) {
        self.versions.lock().remove(task);
        self.waiting.lock().remove(task);
        self.moments_ms.lock().remove(task);
    }

    /// Waits until a report is queued.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// The latest report of each task that `is_due`. The others stay for a later call.
    pub(super) fn take(&self, mut is_due: impl FnMut(&TaskId) -> bool) -> BTreeMap<TaskId, TaskStatus> {
        self.waiting.lock().extract_if(.., |task, _| is_due(task)).collect()
    }
}

fn status_key(task: &TaskId) -> StatusKey {
    StatusKey::Task(task.connector.to_string(), task.task)
}

impl TaskStatusListener for TaskReports {
    fn run_started(&self, task: &TaskId, run_id: u64) {
        self.statuses.set_run(status_key(task), Some(run_id));
    }

    fn task_status(&self, task: &TaskId, status: TaskStatus) {
        let key = status_key(task);
        let version = self.versions.lock().get(task).cloned();
        let status = match status {
            // Messages of connectors and drivers may quote secrets from their configuration (invariant 12).
            TaskStatus::Failed { trace } => TaskStatus::Failed { trace: secrets::masked(&trace).into_owned() },
            other => other,
        };
        match &status {
            TaskStatus::Running => self.statuses.put(key, State::Running, None, version),
            TaskStatus::Paused => self.statuses.put(key, State::Paused, None, version),
            TaskStatus::Failed { trace } => self.statuses.put_safe(key, State::Failed, Some(trace.clone()), version),
            TaskStatus::Unassigned => self.statuses.ended(key, version),
        }
        if matches!(status, TaskStatus::Failed { .. } | TaskStatus::Unassigned) {
            self.statuses.set_run(status_key(task), None);
        }

        self.waiting.lock().insert(task.clone(), status);
        self.arrived.notify_one();
    }

    fn topic_active(&self, task: &TaskId, topic: &str) {
        if self.topic_tracking {
            self.statuses.put_topic(&task.connector, task.task, topic, self.events.clock.wall_ms());
        }
    }

    fn event(&self, task: &TaskId, report: &Diagnostic) {
        self.events.add(&task.connector, "notice", Some(task.task), report.to_string());
    }
}

impl TableKnowledge for TaskReports {
    fn records_lost(&self, task: &TaskId, lost: &[LostRecords]) -> BoxFuture<'_, ()> {
        for lost in lost {
            self.statuses.put_lost(&task.connector, lost);
        }
        Box::pin(self.statuses.flush())
    }

    fn review(&self, task: &TaskId, name: &str) -> Review {
        self.statuses.status_records.reviews.get(&task.connector, &task.connector, name)
    }

    fn stopped_copies(&self, task: &TaskId) -> BTreeMap<String, (String, StoppedCopy)> {
        let mut stopped = BTreeMap::new();
        for (source, mut by_sink) in self.statuses.status_records.stopped_copies.all() {
            let own = by_sink.remove(&*task.connector).unwrap_or_default();
            stopped.extend(own.into_iter().map(|(topic, copy)| (topic, (source.clone(), copy))));
        }
        stopped
    }

    fn stopped_copies_version(&self) -> u64 {
        self.statuses.status_records.stopped_copies.version()
    }

    fn has_older_workers(&self) -> bool {
        self.has_older_workers.load(Ordering::Relaxed)
    }

    fn other_moments(&self, task: &TaskId) -> OtherMoments {
        let status_records = &self.statuses.status_records;
        let served = status_records.moments.get(&task.connector);
        let served_ms = served.as_ref().map(|served| served.last.snapshot_time_ms);

        // The catalog serves no moment of a deleted source.
        let served = served.filter(|served| self.configs.read().connector(&served.source).is_some());
        let now_ms = RealClock.wall_ms();
        let kept_ms = served.as_ref().map(|served| served.kept_ms(now_ms));
        let whole_times = served.map(|served| served.whole_times(now_ms)).unwrap_or_default();

        let count = self.configs.read().connector(&task.connector).map_or(0, |entry| entry.tasks.len());
        let reported_ms = |number: usize| {
            let id = TaskId { connector: Arc::clone(&task.connector), task: number };
            let shared =
                status_records.tasks.get(&id.to_string()).and_then(|status_record| status_record.run.moment?.ok());
            shared.map(|moment| moment.snapshot_time_ms).max(self.moments_ms.lock().get(&id).copied())
        };
        let latest_of_tasks_ms = (count > 1).then(|| (0..count).filter_map(reported_ms).max().unwrap_or(0));

        OtherMoments { served_ms, kept_ms, whole_times, latest_of_tasks_ms }
    }

    fn moment_reported(&self, task: &TaskId, time_ms: i64) {
        self.moments_ms.lock().insert(task.clone(), time_ms);
    }

    fn cut_coverage(&self, task: &TaskId) -> CutCoverage {
        let configs = self.configs.read();
        let describe = |name: &str| {
            let config = configs.config(name).filter(|config| Writer::is_source(config))?;
            let feeder = Feeder {
                namespace: topic_namespace(config),
                cuts: cut_topic_of_source(config).filter(|_| Preset::Changes.is_selected(config)),
                is_stopped: configs.connector(name)?.target == TargetState::Stopped,
            };
            Some((name.to_owned(), feeder))
        };
        let mut sources: BTreeMap<_, _> = configs.names().filter_map(describe).collect();
        drop(configs);

        sources.retain(|name, _| self.shares_cluster(name, task));
        CutCoverage::of(&sources.into_values().collect::<Vec<_>>())
    }

    fn settled_ms(&self, task: &TaskId, topic: &str) -> Option<i64> {
        let status_records = &self.statuses.status_records;
        let writers = status_records.complete_times.all().into_keys().filter(|source| self.is_writer(source, topic));
        writers.filter_map(|source| status_records.periods(&source).settled_ms(&task.connector, topic)).min()
    }

    fn unfilled_found(&self, task: &TaskId, report: ReportUnfilled) {
        self.statuses.status_records.unfilled.put(&task.connector, report);
    }

    fn descriptions_stored(&self, task: &TaskId, topic: &str, descriptions: Descriptions) {
        // The task of a deleted sink may still commit.
        let configs = self.configs.read();
        if configs.connector(&task.connector).is_some() {
            self.statuses.status_records.put_descriptions(&task.connector, topic, descriptions);
        }
    }

    fn open_gaps(&self, task: &TaskId) -> Vec<String> {
        let gaps = self.statuses.read(|all| Gaps::of(all, &task.connector));
        gaps.topics(&self.statuses.status_records.dismissals.get(&task.connector).unwrap_or_default())
    }

    fn old_values(&self, task: &TaskId, topic: &str) -> Option<OldValues> {
        self.statuses.status_records.old_values.get(topic).filter(|old| self.shares_cluster(&old.source, task))
    }

    fn gap_found(&self, task: &TaskId, gap: &Diagnostic) {
        self.statuses.put_gap(&task.connector, gap);
    }

    fn reports_stored(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.statuses.flush())
    }

    fn gap_closed(&self, task: &TaskId, gap: &Diagnostic) {
        self.statuses.remove(StatusKey::of_gap(&task.connector, gap));
    }

    fn series_ended(&self, task: &TaskId, kind: &DiagnosticKind, series: &str) -> bool {
        let key = StatusKey::of_series(&task.connector, kind, series);
        let is_stored = self.statuses.read(|all| all.get(&key).is_some());
        if is_stored {
            self.statuses.remove(key);
        }
        is_stored
    }

    fn had_tables(&self, task: &TaskId, prefix: &str) -> bool {
        let tables = self.statuses.status_records.former_tables.get(&task.connector).unwrap_or_default();
        tables.keys().any(|topic| topic.starts_with(prefix))
    }

    fn former_tables(&self, task: &TaskId, prefix: &str) -> FormerTables {
        let tables = self.statuses.status_records.former_tables.get(&task.connector).unwrap_or_default();
        let own = tables.into_iter().filter(|(topic, _)| topic.starts_with(prefix));
        FormerTables(own.filter_map(|(topic, table)| Some((topic, table.name?))).collect())
    }

    fn row_claims(&self) -> Option<&RowClaims> {
        Some(&self.row_claims)
    }

    fn topic_claims(&self) -> Option<Arc<TopicClaims>> {
        Some(Arc::clone(&self.topic_claims))
    }

    fn unwritten_topics<'a>(&'a self, task: &'a TaskId, topics: BTreeSet<String>) -> BoxFuture<'a, BTreeSet<String>> {
        Box::pin(async move { self.unwritten_topics.among(&task.connector, topics).await.unwrap_or_default() })
    }

    fn kept_signals(&self, task: &TaskId) -> Vec<TaskSignal> {
        self.statuses.read(|all| all.signals(&task.connector)).into_values().collect()
    }

    fn keep_signal(&self, task: &TaskId, signal: &TaskSignal) {
        self.statuses.put_signal(&task.connector, &signal.id, &signal.text);
    }

    fn forget_signal(&self, task: &TaskId, id: &str) {
        self.statuses.remove(StatusKey::Signal { connector: task.connector.to_string(), id: id.to_owned() });
    }

    fn signal_history(&self, task: &TaskId) -> SignalHistory {
        let status_records = &self.statuses.status_records;
        SignalHistory {
            topic_id: status_records.signal_topics.get(&task.connector),
            seen_until_ms: status_records.signal_times.get(&task.connector),
        }
    }

    fn set_signal_history<'a>(&'a self, task: &'a TaskId, history: SignalHistory) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let status_records = &self.statuses.status_records;
            status_records.share(&status_records.signal_topics, &task.connector, history.topic_id).await;
            status_records.share(&status_records.signal_times, &task.connector, history.seen_until_ms).await;
        })
    }
}
