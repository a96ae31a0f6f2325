//! The coordinator's interface to its internal topic.
//!
//! The layer that owns topics and partitions implements [`CoordinatorLog`] over them; nothing else connects a coordinator to storage.

use bytes::Bytes;
use levada_client::BoxFuture;
use thiserror::Error;

/// Access to the partitions of one compacted topic, for example `__consumer_offsets`.
///
/// Notes for implementers:
/// - The topic is created on first use: [`CoordinatorLog::create`] is called before the first append. Ids are hashed by
///   the partition count, so it must not change afterwards. Clients may neither create nor write the topic
///   (`is_internal` in Metadata).
/// - The coordinator never has two calls of [`CoordinatorLog::append`] in flight for one partition, so implementations
///   need not order them.
/// - An append runs to completion even if its future is dropped.
pub trait CoordinatorLog: Send + Sync + 'static {
    /// The partition count, or `None` while the topic does not exist. Called often; must not block.
    fn partition_count(&self) -> Option<i32>;

    /// Whether this broker coordinates a partition, according to the newest metadata. It does if it leads the
    /// partition, or if the topic does not exist yet and no other broker could become the leader. Called for each
    /// request; must not block.
    fn leads(&self, partition: i32) -> bool {
        self.led_epoch(partition).is_some()
    }

    /// The leader epoch in which this broker [leads](Self::leads) a partition; 0 while the topic doesn't exist. Must not wait.
    fn led_epoch(&self, partition: i32) -> Option<i32>;

    /// Whether this broker's state is certainly current. False while it is cut off from the other brokers, which may
    /// have chosen another coordinator. Must not block.
    fn is_current(&self) -> bool {
        true
    }

    /// Whether the cluster has no other broker, which could become the coordinator. Must not block.
    fn is_only_broker(&self) -> bool {
        false
    }

    /// Creates the topic unless it exists, and returns its partition count.
    fn create(&self) -> BoxFuture<'_, Result<i32, LogFault>>;

    /// Appends one whole record batch (base offset and leader epoch are still to be set) as `acks=all` does: resolves with the base
    /// offset once the batch is durable and below the high watermark (invariant 1).
    fn append(&self, partition: i32, batch: Bytes) -> BoxFuture<'_, Result<i64, LogFault>>;

    /// The log end offset of the partition, including records above the high watermark. On a new leader, some of those
    /// may already have been acknowledged.
    fn end(&self, partition: i32) -> BoxFuture<'_, Result<i64, LogFault>>;

    /// Reads whole batches up to the high watermark, beginning with the one that contains `offset`. If that batch was
    /// compacted or deleted, begins with the next. The implementation chooses the size. The result is empty only if
    /// `offset` is at the high watermark.
    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'_, Result<LogChunk, LogFault>>;
}

/// The result of one read from a partition.
#[derive(Debug, Clone, Default)]
pub struct LogChunk {
    /// Consecutive batches. A buffer may end after a batch's header, as in the log's own reads.
    pub batches: Vec<Bytes>,
    /// The offset of the next read.
    pub next_offset: i64,
    /// The high watermark (exclusive) at the time of the read.
    pub end_offset: i64,
}

/// Why the topic could not be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogFault {
    /// A transient failure: offline, no leader, too few replicas, no space, or shutting down. The client retries.
    #[error("the coordinator's topic is not available: {0}")]
    Unavailable(String),
    /// The batch is larger than the topic allows.
    #[error("the batch is too large for the coordinator's topic")]
    TooLarge,
    /// The topic has an unexpected partition count.
    #[error("the coordinator's topic has {actual} partitions instead of {expected}; restart to use it")]
    WrongPartitionCount {
        /// The count that the coordinator uses.
        expected: i32,
        /// The topic's count.
        actual: i32,
    },
    /// Another broker leads the partition now.
    #[error("another broker leads the partition")]
    NotLeader,
}
