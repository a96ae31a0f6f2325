//! The herder's handle to a running task.

use super::{FailedRecords, FailingCall, KnownState, SignalError, TaskId, TaskMetrics, supervisor::SharedTaskState};
use levada_bus::BoxFuture;
use levada_connector_api::{Diagnostic, Progress, TaskSignal, TopicPartition};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// Whether a started task runs or is paused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TargetState {
    /// It processes records.
    #[default]
    Started,
    /// It keeps its resources but processes no records.
    Paused,
}

/// Why a task could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Too many threads hang in connector code (invariant 10).
    #[error("{count} task threads hang in connector calls (limit {limit}); restart the worker to free them")]
    TooManyAbandoned {
        /// The number of abandoned threads.
        count: usize,
        /// The configured limit.
        limit: usize,
    },
    /// The operating system could not start a thread.
    #[error("could not start a thread for task {task}: {cause}")]
    Thread {
        /// The task's id.
        task: TaskId,
        /// The operating system's error.
        cause: std::io::Error,
    },
}

/// How a stop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopOutcome {
    /// The task stopped within the timeout, or had already ended.
    Stopped,
    /// The task did not stop in time. Its handles are revoked and its thread is abandoned.
    Abandoned,
}

/// The delivery guarantee of a source task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// A crash can duplicate the last records.
    AtLeastOnce,
    /// Readers of committed records get each one once.
    ExactlyOnce,
}

impl Guarantee {
    /// The name in REST responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::AtLeastOnce => "at_least_once",
            Self::ExactlyOnce => "exactly_once",
        }
    }
}

/// Derived health, for `/v1` and metrics. Never a reason to change Connect's own states (invariant 11).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskHealth {
    /// Time since records last moved, or since the start.
    pub since_progress: Duration,
    /// The connector call that is running, and for how long.
    pub call: Option<(&'static str, Duration)>,
    /// Source: bytes not yet acknowledged.
    pub in_flight_bytes: u64,
    /// Source: the current guarantee. `None` until the task has its producer.
    pub guarantee: Option<Guarantee>,
    /// Sink: the number of records between the consumer's position and the end of its partitions. Records that were
    /// already read are not counted, although they may stay uncommitted for a long time.
    pub unread: Option<u64>,
    /// Sink: the partitions that it has, or had when it failed.
    pub partitions: Vec<TopicPartition>,
    /// Whether it has yet to report a status, so that the stored one is that of an earlier run.
    pub is_starting: bool,
    /// Whether it has ended. The other fields then describe its last state.
    pub ended: bool,
    /// Whether the task's thread was abandoned.
    pub abandoned: bool,
    /// Calls that fail and are tried again.
    pub failing: Vec<FailingCall>,
    /// Records that failed and were skipped.
    pub failed_records: Option<FailedRecords>,
    /// The problems that the task reports.
    pub problems: Vec<Diagnostic>,
}

/// A running task. Clones share it; dropping all of them does not stop it.
#[derive(Clone)]
pub struct TaskHandle {
    pub(super) shared: Arc<SharedTaskState>,
}

impl TaskHandle {
    /// Adds the findings of the task's converters to its problems.
    pub(crate) fn reporting(self, converters: [std::sync::Weak<dyn levada_converters::Converter>; 2]) -> Self {
        self.shared.converters.get_or_init(|| converters);
        self
    }

    /// The task's id.
    pub fn id(&self) -> &TaskId {
        &self.shared.id
    }

    /// Resumes a paused task.
    pub fn resume(&self) {
        self.shared.set_target(TargetState::Started);
    }

    /// Pauses the task, which keeps its resources and group membership.
    pub fn pause(&self) {
        self.shared.set_target(TargetState::Paused);
    }

    /// Whether the task was asked to stop.
    pub(crate) fn is_stopping(&self) -> bool {
        self.shared.stopping()
    }

    /// Asks the task to stop without waiting, so that many tasks can stop concurrently.
    pub(crate) fn request_stop(&self) {
        self.shared.request_stop();
    }

    /// Stops the task: flushes, commits and calls its `stop`. After the `graceful` timeout, its handles are revoked and
    /// its thread is abandoned. Once this returns, this run of the task can no longer write.
    pub fn stop(&self, graceful: Duration) -> BoxFuture<'_, StopOutcome> {
        Box::pin(self.shared.stop(graceful))
    }

    /// The last poll of a stopping source may take the whole graceful timeout. This is the time to write and commit it.
    pub(crate) fn stop_extension(&self) -> Duration {
        let writes_last_poll = self.shared.writes_last_poll.load(Ordering::Relaxed);
        if writes_last_poll { Duration::from_secs(3) } else { Duration::ZERO }
    }

    /// Counters under Connect's names.
    pub fn metrics(&self) -> &Arc<TaskMetrics> {
        &self.shared.metrics
    }

    /// The progress that the task last reported, and the time of that report in milliseconds since the epoch.
    pub fn progress(&self) -> Option<(i64, Progress)> {
        self.shared.progress()
    }

    /// The task's last state.
    pub(crate) fn state(&self) -> KnownState {
        self.shared.state()
    }

    /// Asks the task to commit at its next opportunity, because a verification waits for that.
    pub(crate) fn demand_commit(&self) {
        self.shared.is_commit_demanded.store(true, Ordering::Relaxed);
        self.shared.wake_bus();
    }

    /// Queues a signal, which the task handles asynchronously.
    pub fn signal(&self, signal: TaskSignal) -> Result<(), SignalError> {
        self.shared.signal_task(signal)
    }

    /// Queues a signal of the type `kind`, and reports it if the task ends before its next commit.
    pub(crate) fn signal_once(&self, signal: TaskSignal, kind: &str) -> Result<(), SignalError> {
        let id = signal.id.clone();
        self.signal(signal).map(|()| self.shared.inbox.watch(id, kind, &self.shared.id, &*self.shared.runtime.listener))
    }

    /// Whether `report` is about such a signal, and the task can still store it.
    pub(crate) fn has_signal(&self, report: &Diagnostic) -> bool {
        !self.shared.is_ended() && self.shared.inbox.awaits_commit(report)
    }

    /// Derived health.
    pub fn health(&self) -> TaskHealth {
        self.shared.health()
    }
}
