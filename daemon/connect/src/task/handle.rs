//! The herder's hold on a running task.

use super::{FailedRecords, FailingCall, SignalError, TaskId, TaskMetrics, supervisor::Shared};
use levada_bus::{BoxFuture, LostRecords};
use levada_connector_api::{Problem, Progress, TaskSignal, TopicPartition};
use std::{sync::Arc, time::Duration};

/// Whether a started task moves records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TargetState {
    /// It does.
    #[default]
    Started,
    /// It keeps its resources and moves nothing.
    Paused,
}

/// Why a task was not even started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Too many threads hang in connector code (invariant 10).
    #[error("{count} task threads hang in connector calls (limit {limit}); restart the worker to free them")]
    TooManyAbandoned {
        /// How many hang.
        count: usize,
        /// How many may.
        limit: usize,
    },
    /// The operating system gave no thread.
    #[error("could not start a thread for task {task}: {cause}")]
    Thread {
        /// Task.
        task: TaskId,
        /// Cause.
        cause: std::io::Error,
    },
}

/// How a stop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopOutcome {
    /// The task ended by itself within the time (or had ended before).
    Stopped,
    /// It did not; its handles are revoked and its thread is left behind.
    Abandoned,
}

/// What a crash does to the records of a source task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// The last records can come again.
    AtLeastOnce,
    /// Readers of committed records get each one once.
    ExactlyOnce,
}

impl Guarantee {
    /// Name for people and machines.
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
    /// Source: what holds now; `None` until the task has its producer.
    pub guarantee: Option<Guarantee>,
    /// Sink: records between the position and the end of its partitions. What is read may be uncommitted for long.
    pub unread: Option<u64>,
    /// Sink: the partitions that it has, or had when it failed.
    pub partitions: Vec<TopicPartition>,
    /// Whether it has ended; then the rest tells how it was.
    pub ended: bool,
    /// Whether the task's thread was left behind.
    pub abandoned: bool,
    /// Calls that fail and are tried again.
    pub failing: Vec<FailingCall>,
    /// Records that failed and were passed over.
    pub failed_records: Option<FailedRecords>,
    /// Sink: records that were deleted before it read them.
    pub lost: Vec<LostRecords>,
    /// What the task reports of itself.
    pub problems: Vec<Problem>,
}

/// A running task. Clones share it; dropping all of them does not stop it.
#[derive(Clone)]
pub struct TaskHandle {
    pub(super) shared: Arc<Shared>,
}

impl TaskHandle {
    /// Which task.
    pub fn id(&self) -> &TaskId {
        &self.shared.id
    }

    /// Moves records again.
    pub fn resume(&self) {
        self.shared.set_target(TargetState::Started);
    }

    /// Stops moving records and keeps resources and group membership.
    pub fn pause(&self) {
        self.shared.set_target(TargetState::Paused);
    }

    /// Whether the task was told to stop.
    pub(crate) fn is_stopping(&self) -> bool {
        self.shared.stopping()
    }

    /// Tells the task to stop without waiting, so that many tasks can stop together.
    pub(crate) fn request_stop(&self) {
        self.shared.request_stop();
    }

    /// Stops the task: flushes, commits, calls its `stop`. After `graceful` its handles are revoked
    /// and the thread is abandoned. When this returns the incarnation writes nothing any more.
    pub fn stop(&self, graceful: Duration) -> BoxFuture<'_, StopOutcome> {
        Box::pin(self.shared.stop(graceful))
    }

    /// Counters under Connect's names.
    pub fn metrics(&self) -> &Arc<TaskMetrics> {
        &self.shared.metrics
    }

    /// How far the task said it has come, and when it said so (milliseconds since the epoch).
    pub fn progress(&self) -> Option<(i64, Progress)> {
        self.shared.progress()
    }

    /// Asks something of the task, which does it when it comes to it.
    pub fn signal(&self, signal: TaskSignal) -> Result<(), SignalError> {
        self.shared.signal_task(signal)
    }

    /// Derived health.
    pub fn health(&self) -> TaskHealth {
        self.shared.health()
    }
}
