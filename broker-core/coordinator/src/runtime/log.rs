//! What a coordinator needs of the log: a topic of the cluster's own.
//!
//! The layer that owns topics and partitions implements [`CoordinatorLog`] over them; nothing else connects a coordinator to storage.

use bytes::Bytes;
use levada_client::BoxFuture;
use thiserror::Error;

/// Access to the partitions of one compacted topic, for example `__consumer_offsets`.
///
/// For who implements it:
/// - The topic is made on first use: [`CoordinatorLog::create`] is called before the first append. The hash of names depends on the number
///   of partitions, so it must not change afterwards. Clients may neither create nor write the topic (`is_internal` in Metadata).
/// - The coordinator calls [`CoordinatorLog::append`] for one partition again only after the call before it has ended, so order needs no care.
/// - An append goes on to its end even if the future is dropped.
pub trait CoordinatorLog: Send + Sync + 'static {
    /// Number of partitions, or `None` while the topic doesn't exist. Asked often: must not wait.
    fn partition_count(&self) -> Option<i32>;

    /// Whether this broker has the say over a partition: it leads it, or the topic doesn't exist yet and there is no other broker that could
    /// come to lead it. By the newest metadata; asked for each request: must not wait.
    fn leads(&self, partition: i32) -> bool {
        self.led_epoch(partition).is_some()
    }

    /// The leader epoch in which this broker [leads](Self::leads) a partition; 0 while the topic doesn't exist. Must not wait.
    fn led_epoch(&self, partition: i32) -> Option<i32>;

    /// Whether what this broker has in memory is the newest for certain: false while it is cut off from the others, who may have another
    /// coordinator by now. Must not wait.
    fn is_current(&self) -> bool {
        true
    }

    /// Makes the topic unless it exists; gives its number of partitions.
    fn create(&self) -> BoxFuture<'_, Result<i32, LogFault>>;

    /// Appends one whole record batch (base offset and leader epoch are still to be set) as `acks=all` does: resolves with the base
    /// offset once the batch is durable and below the high watermark (invariant 1).
    fn append(&self, partition: i32, batch: Bytes) -> BoxFuture<'_, Result<i64, LogFault>>;

    /// The end of the partition's log (exclusive), records above the high watermark included: a new leader may have some that were
    /// acknowledged to their writers already.
    fn end(&self, partition: i32) -> BoxFuture<'_, Result<i64, LogFault>>;

    /// Reads whole batches up to the high watermark, beginning with the one that contains `offset` or, if it was compacted or deleted,
    /// the first after it. Of any convenient size; empty only when `offset` is at the high watermark.
    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'_, Result<LogChunk, LogFault>>;
}

/// Some of a partition.
#[derive(Debug, Clone, Default)]
pub struct LogChunk {
    /// Batches one after another; a piece may end after a batch's header, as the log's reads do.
    pub batches: Vec<Bytes>,
    /// Where to read on.
    pub next_offset: i64,
    /// The high watermark (exclusive) at the time of the read.
    pub end_offset: i64,
}

/// Why the topic could not be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogFault {
    /// Not now: offline, no leader, too few replicas, no space, stopping. The client tries again.
    #[error("the coordinator's topic is not available: {0}")]
    Unavailable(String),
    /// The batch is larger than the topic allows.
    #[error("the batch is too large for the coordinator's topic")]
    TooLarge,
    /// The topic has not the number of partitions it was expected to have.
    #[error("the coordinator's topic has {actual} partitions instead of {expected}; restart to use it")]
    WrongPartitionCount {
        /// What the coordinator works with.
        expected: i32,
        /// What there is.
        actual: i32,
    },
    /// Another broker leads the partition now.
    #[error("another broker leads the partition")]
    NotLeader,
}
