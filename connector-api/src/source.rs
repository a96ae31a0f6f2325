//! Sources: from the outside world into topics.

use crate::{
    Config, ConnectorContext, ConnectorError, ConnectorInfo, ExactlyOnceSupport, OffsetChange, PreviewLimits, Problem,
    Progress, Result, SourceOffset, SourcePartition, SourceRecord,
};
use std::{sync::Arc, time::Duration};

/// A source connector: checks configurations and divides the work.
///
/// One value serves one configured connector. No call may block for long; the runtime gives each a
/// deadline and fails the connector when it passes.
pub trait SourceConnector: Send + Sync {
    /// What it is.
    fn info(&self) -> ConnectorInfo;

    /// Starts with a configuration that its [`crate::ConfigDef`] has accepted.
    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()>;

    /// Task configurations, at most `max_tasks`.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>>;

    /// A new, not yet started task.
    fn task(&self) -> Box<dyn SourceTask>;

    /// Whether exactly-once works with this configuration.
    fn exactly_once_support(&self, _config: &Config) -> ExactlyOnceSupport {
        ExactlyOnceSupport::Unsupported
    }

    /// Whether `transaction.boundary=connector` works with this configuration. Transactions then end at each checkpoint, unless
    /// the task calls [`SourceTaskContext::define_transactions`].
    fn can_define_transaction_boundaries(&self, _config: &Config) -> bool {
        true
    }

    /// Checks a change of stored offsets; `Ok(true)` when the connector vouches for it, `Ok(false)`
    /// when it has no opinion, an error when it refuses.
    fn alter_offsets(&self, _config: &Config, _changes: &[OffsetChange]) -> Result<bool> {
        Ok(false)
    }

    /// Reads the first records that a new connector with this configuration would produce; `None` if the connector cannot
    /// preview. Called without `start`. It must have no side effects: nothing is created, moved or acknowledged.
    fn preview(&self, _config: &Config, _limits: &PreviewLimits) -> Result<Option<Vec<SourceRecord>>> {
        Ok(None)
    }

    /// Releases what `start` took.
    fn stop(&mut self) {}
}

/// A poll's records and the offsets that become true once they are acknowledged.
///
/// Invariant 7: the offset of a [`Checkpoint`] is committed only after the records before it, in this
/// batch and in all earlier ones, have been acknowledged by the log: all of them, or those of its own
/// source partition, as its [`Reach`] says.
#[derive(Debug, Default)]
pub struct SourceBatch {
    /// Records in order.
    pub records: Vec<SourceRecord>,
    /// Offsets, ordered by `after`.
    pub checkpoints: Vec<Checkpoint>,
}

/// "The first `after` records of this batch bring `partition` to `offset`".
#[derive(Clone, Debug)]
pub struct Checkpoint {
    /// How many records of the batch stand before it; may be 0 or all of them.
    pub after: usize,
    /// Source partition.
    pub partition: Arc<SourcePartition>,
    /// Source offset.
    pub offset: SourceOffset,
    /// Which records before it the offset stands for.
    pub reach: Reach,
}

impl Checkpoint {
    /// One that waits for all records before it.
    pub fn new(after: usize, partition: Arc<SourcePartition>, offset: SourceOffset) -> Self {
        Self { after, partition, offset, reach: Reach::All }
    }

    /// The same, but it waits for records of its own partition only: see what [`Reach::Partition`] asks of the task.
    #[must_use]
    pub fn of_its_partition(self) -> Self {
        Self { reach: Reach::Partition, ..self }
    }
}

/// Which records a [`Checkpoint`]'s offset waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// All that were handed over before it. Always right.
    #[default]
    All,
    /// Only records of its own source partition, so that a topic partition which is stuck holds back no other
    /// source partition. The task vouches that all records between the checkpoint before this one, of whatever
    /// partition, and this one belong to this one's partition, and that the offset says nothing of other partitions'
    /// records.
    Partition,
}

/// Where a record was written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordMetadata {
    /// The topic, after transforms.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The offset; -1 if the broker did not return one, which happens for a resent duplicate.
    pub offset: i64,
    /// The record's timestamp, in milliseconds since the epoch.
    pub timestamp: i64,
}

impl RecordMetadata {
    /// The metadata of one record.
    pub fn new(topic: Arc<str>, partition: i32, offset: i64, timestamp: i64) -> Self {
        Self { topic, partition, offset, timestamp }
    }
}

/// The end of a transaction that the task defines; see [`SourceTaskContext::define_transactions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionEnd {
    /// How many records of the batch precede it; may be 0 or all of them. It follows the checkpoints with the same `after`.
    pub after: usize,
    /// Whether the transaction's records are discarded. Its offsets are committed even then, as in Kafka Connect.
    pub is_abort: bool,
}

impl TransactionEnd {
    /// Commits after so many records of the batch.
    pub fn commit(after: usize) -> Self {
        Self { after, is_abort: false }
    }

    /// Aborts after so many records of the batch.
    pub fn abort(after: usize) -> Self {
        Self { after, is_abort: true }
    }
}

/// What the runtime offers a source task. Cheap to clone.
pub trait SourceTaskContext: Send + Sync {
    /// The connector's name.
    fn connector(&self) -> &str;

    /// The task's number.
    fn task(&self) -> usize;

    /// The committed offset of each partition, in order; `None` where there is none.
    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>>;

    /// True once the task shall stop; a `poll` that waits checks it at least each 100 ms, or waits on
    /// [`SourceTaskContext::wait`].
    fn cancelled(&self) -> bool;

    /// Sleeps up to `timeout` and returns early when the task shall stop, and then with `true`. It may return early for
    /// other reasons.
    fn wait(&self, timeout: Duration) -> bool;

    /// Ends a running [`SourceTaskContext::wait`], or the next one, early: for a task that waits for something outside of
    /// the process, which can so sleep for as long as a poll may. Where there is none a task wakes by itself.
    fn waker(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        None
    }

    /// Asks for calls of [`SourceTask::acknowledged`]. False where the runtime makes none: [`SourceTask::committed`] is then
    /// the first word of a record that is in the log.
    fn tell_acknowledged(&self) -> bool {
        false
    }

    /// Asks for calls of [`SourceTask::records_committed`] and [`SourceTask::offsets_flushed`]. Call it in `start`. False if the
    /// runtime makes none.
    fn request_record_metadata(&self) -> bool {
        false
    }

    /// Asks that transactions end only where [`SourceTask::take_transaction_ends`] says, instead of at each checkpoint. Call it
    /// in `start`. False, and without effect, unless the task runs with `transaction.boundary=connector`.
    fn define_transactions(&self) -> bool {
        false
    }

    /// Tells people something that they should see but that fails nothing. Never a secret (invariant 12).
    fn warn(&self, text: &str) {
        tracing::warn!(connector = self.connector(), task = self.task(), "{text}");
    }

    /// Reports a failure outside of any call, such as that of a background thread. The task stops, also while it is idle or
    /// paused, and becomes FAILED with this error; the restart policy applies.
    fn raise_error(&self, error: ConnectorError) {
        tracing::error!(connector = self.connector(), task = self.task(), %error, "the task raised an error");
    }

    /// Tells how far the task has come; the last word stands until the next. Cheap enough for once a second, not for each
    /// record.
    fn set_progress(&self, _progress: Progress) {}

    /// Reports what keeps the task from its work although none of its calls fails. The list stands in the connector's
    /// health until the next call replaces it; an empty one says that all is well.
    fn set_problems(&self, _problems: Vec<Problem>) {}

    /// Says that the task takes signals from now on, asking for them by [`SourceTaskContext::take_signals`]: those of the
    /// worker's REST interface, and those of a topic where it is given. An error where the runtime has none.
    fn accept_signals(&self, _topic: Option<&SignalTopic>) -> Result<()> {
        Err(ConnectorError::fatal("this runtime does not deliver signals"))
    }

    /// Gives the runtime a way to say at once that a signal can't be followed, to who asks for it by the REST interface. It
    /// must not block; what it lets pass may still be refused later.
    fn check_signals(&self, _check: SignalCheck) {}

    /// The signals that came since the last call, in order.
    fn take_signals(&self) -> Vec<TaskSignal> {
        Vec::new()
    }

    /// The size above which a record for `topic` is certain to fail the task; `None` if it is unknown. It asks the cluster,
    /// so do not call it for each record.
    fn max_record_bytes(&self, _topic: &str) -> Option<usize> {
        None
    }

    /// All committed offsets of the connector; empty if the runtime cannot list them.
    fn stored_offsets(&self) -> Result<Vec<(SourcePartition, SourceOffset)>> {
        Ok(Vec::new())
    }

    /// Stores an offset at once, or deletes it with `None`. For migrating [`SourceTaskContext::stored_offsets`] in `start`: the
    /// offset must not be ahead of the acknowledged records (invariant 7).
    fn store_offset(&self, _partition: &SourcePartition, _offset: Option<&SourceOffset>) -> Result<()> {
        Err(ConnectorError::fatal("this runtime cannot migrate offsets"))
    }

    /// The value of a key before config providers replaced its placeholders; `None` if it has none.
    fn unresolved_value(&self, _key: &str) -> Option<String> {
        None
    }
}

/// A topic whose records are signals for a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignalTopic {
    /// Topic.
    pub topic: String,
    /// Key that its records must have; others are for other tasks.
    pub key: String,
    /// For each partition the offset of the first record that counts. Of partitions that are not named, what comes from
    /// now on counts; a signal without a text tells where that is.
    pub from: Vec<(i32, i64)>,
}

/// Tells why a signal can't be followed.
pub type SignalCheck = Arc<dyn Fn(&TaskSignal) -> Result<()> + Send + Sync>;

/// Something that a running task is asked to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSignal {
    /// Its name, for logs.
    pub id: String,
    /// What it asks for: JSON, `{"type": ..., "data": {...}}`; empty when it only tells a position.
    pub text: String,
    /// Of a topic's record: its partition and the offset of the next one. The task keeps it with its source offset and
    /// gives it back by [`SignalTopic::from`].
    pub next: Option<(i32, i64)>,
}

/// Reads the records of one task configuration. All calls come from one thread, unless the task [is movable](SourceTask::is_movable).
pub trait SourceTask: Send {
    /// Called once, first.
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()>;

    /// The next records. Waits for some, but no longer than about `max_wait`; an empty batch says
    /// there are none yet. `max_wait` is a hint that keeps pause, stop and offset commits prompt.
    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch>;

    /// [`SourceTask::poll`] in the [batch layout](crate::abi::batch), for a host that only forwards it. No bytes are an empty batch.
    #[doc(hidden)]
    fn poll_encoded(&mut self, max_wait: Duration) -> Result<bytes::Bytes> {
        let batch = self.poll(max_wait)?;
        if batch.records.is_empty() && batch.checkpoints.is_empty() {
            return Ok(bytes::Bytes::new());
        }
        Ok(crate::abi::batch::write_source(&batch)?.into())
    }

    /// Tells up to which offsets all records are in the log, soon after they are and before the offsets are committed: for a
    /// task that answers who sent them. The same offset may come again. Called after a poll, and only where
    /// [`SourceTaskContext::tell_acknowledged`] has asked for it.
    fn acknowledged(&mut self, _offsets: &[(Arc<SourcePartition>, SourceOffset)]) {}

    /// Tells which offsets are now committed in the offsets topic.
    fn committed(&mut self, _offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        Ok(())
    }

    /// The ends of transactions in the batch that `poll` has just returned, ordered by `after`. Called directly after each
    /// successful poll, also an empty one, if [`SourceTaskContext::define_transactions`] returned true.
    fn take_transaction_ends(&mut self) -> Vec<TransactionEnd> {
        Vec::new()
    }

    /// Reports the outcome of polled records: one entry for each, in poll order, continuing where the last call ended. An entry
    /// is `None` if a transform dropped the record, its error was tolerated or the task aborted its transaction. Records of a
    /// transaction are reported after it has ended. Records that are still unacknowledged when the task ends are never
    /// reported. Called only after [`SourceTaskContext::request_record_metadata`].
    fn records_committed(&mut self, _records: &[Option<RecordMetadata>]) {}

    /// Called after each commit of offsets, following [`SourceTask::records_committed`] and [`SourceTask::committed`], and once
    /// in each `offset.flush.interval.ms` in which there was nothing to commit. An error is logged. Called only after
    /// [`SourceTaskContext::request_record_metadata`].
    fn offsets_flushed(&mut self) -> Result<()> {
        Ok(())
    }

    /// Whether calls may come from different threads, one at a time. The runtime can then poll while it converts the previous batch,
    /// and suspend the task. Return `false` if the task keeps state in thread-local storage.
    fn is_movable(&self) -> bool {
        false
    }

    /// Called on a movable task that has been idle for a while. `Some` means that it needs no poll for this long, unless it calls its
    /// [waker](SourceTaskContext::waker); the runtime releases its thread meanwhile.
    fn suspend(&mut self) -> Option<Duration> {
        None
    }

    /// Called once, last; also after a failed call.
    fn stop(&mut self) {}

    /// What it is, for statuses and logs.
    fn version(&self) -> String {
        String::new()
    }
}
