//! The types in the requests to a task's handle, and in its responses.

use super::{FailedRecords, FailingCall, TaskId};
use levada_connector_api::{Diagnostic, TopicPartition};
use std::time::Duration;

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
    /// The id of this run of the task. Each start has another one.
    pub run_id: u64,
    /// Sink: whether it has yet to reach its target, and to report how its offsets compare with it.
    pub is_checking: bool,
    /// Time since records last moved, or since the start.
    pub since_progress: Duration,
    /// The connector call that is running, and for how long.
    pub call: Option<(&'static str, Duration)>,
    /// Sink: how long its present or last `put` should take, if it is known to be slow. Otherwise zero.
    pub expected_put: Duration,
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
