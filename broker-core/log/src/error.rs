//! The errors of the log. `api::error_map` maps them to Kafka codes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::process::is_out_of_descriptors;

/// An operation on a partition's log failed. Cheap to clone: one cause may fail many waiting appends.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// A read or truncation outside the log (OFFSET_OUT_OF_RANGE).
    #[error("offset {offset} is outside the log, which ranges from {log_start_offset} to {log_end_offset}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        log_start_offset: i64,
        /// The log end offset.
        log_end_offset: i64,
    },
    /// A sequence number that does not follow the last one (OUT_OF_ORDER_SEQUENCE_NUMBER, invariant 5).
    #[error("producer {producer_id} sent sequence {got}, expected {expected}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: i64,
        /// The expected sequence number.
        expected: i32,
        /// The value received.
        got: i32,
    },
    /// A batch reuses a sequence number of an aborted transaction (UNKNOWN_PRODUCER_ID, after which clients abort and bump their
    /// epoch; invariant 5).
    #[error(
        "producer {producer_id} sent sequence {got}, which belongs to an aborted transaction; abort this transaction and retry it"
    )]
    AbortedSequence {
        /// The producer.
        producer_id: i64,
        /// The sequence number received.
        got: i32,
    },
    /// One of a producer's first batches for a new leader leaves a gap (NOT_LEADER_OR_FOLLOWER, so that it retries in order).
    #[error("producer {producer_id} sent sequence {got} to a new leader that lacks the batch before it; retry")]
    GapAfterTakeover {
        /// The producer.
        producer_id: i64,
        /// The sequence number received.
        got: i32,
    },
    /// A producer that was superseded (INVALID_PRODUCER_EPOCH).
    #[error("producer {producer_id} sent epoch {got}, the current one is {current}")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: i64,
        /// The current epoch.
        current: i16,
        /// The value received.
        got: i16,
    },
    /// A transactional batch without an open transaction, or a plain batch during one (INVALID_TXN_STATE).
    #[error("producer {producer_id} writes outside of its transaction")]
    NoTransaction {
        /// The producer.
        producer_id: i64,
    },
    /// A marker of a transaction coordinator that was replaced (TRANSACTION_COORDINATOR_FENCED).
    #[error("a marker for producer {producer_id} comes from coordinator epoch {got}, the current one is {current}")]
    CoordinatorFenced {
        /// The producer whose transaction it is.
        producer_id: i64,
        /// The current epoch.
        current: i32,
        /// The value received.
        got: i32,
    },
    /// An append under a stale leader epoch (invariant 3).
    #[error("leader epoch {got} is fenced, the log has seen {current}")]
    FencedLeaderEpoch {
        /// The newest epoch of the log.
        current: i32,
        /// The epoch of the append.
        got: i32,
    },
    /// A follower's append whose offsets are below the log end offset.
    #[error("batch at offset {got} does not continue the log, which ends at {expected}")]
    NotContiguous {
        /// The log end offset.
        expected: i64,
        /// The base offset received.
        got: i64,
    },
    /// More than fits into one segment (RECORD_LIST_TOO_LARGE).
    #[error("{size} bytes of batches do not fit a segment of {segment_bytes} bytes")]
    RecordListTooLarge {
        /// Bytes to append.
        size: usize,
        /// `segment.bytes`.
        segment_bytes: u64,
    },
    /// The disk is full, or only the reserve is left. Reads and deletions continue, and appends resume once there is
    /// space.
    #[error("no space left in log directory {}", dir.display())]
    StorageFull {
        /// The log directory.
        dir: Arc<PathBuf>,
    },
    /// An I/O error took the log directory offline until restart (KAFKA_STORAGE_ERROR).
    #[error("log directory is offline: {cause}")]
    LogDirOffline {
        /// The first error.
        cause: Arc<str>,
    },
    /// The partition was deleted or the broker is stopping.
    #[error("the partition's log is closed")]
    Closed,
    /// Damage found while reading.
    #[error("corrupt log {}: {reason}", path.display())]
    Corrupt {
        /// The file.
        path: Arc<PathBuf>,
        /// What is wrong with it.
        reason: Arc<str>,
    },
    /// Reading failed.
    #[error("{operation} failed: {error}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The operating system's error.
        error: Arc<io::Error>,
    },
}

impl LogError {
    /// Whether the same append may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::FencedLeaderEpoch { .. } | Self::GapAfterTakeover { .. } | Self::StorageFull { .. } | Self::Io { .. }
        )
    }

    pub(super) fn io(operation: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { operation, error: Arc::new(error) }
    }

    /// Whether the disk is full. Unlike other write failures, this is transient.
    pub(super) fn is_full(error: &io::Error) -> bool {
        matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Whether the process ran out of file descriptors. This is transient, and no fault of the disk.
    pub(crate) fn is_shortage(&self) -> bool {
        matches!(self, Self::Io { error, .. } if is_out_of_descriptors(error))
    }

    pub(super) fn corrupt(path: impl Into<PathBuf>, reason: impl Into<Arc<str>>) -> Self {
        Self::Corrupt { path: Arc::new(path.into()), reason: reason.into() }
    }
}

impl OpenError {
    pub(super) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |error| Self::Io { operation, path, error }
    }
}

/// Opening the log directories failed. The text is for the operator; the daemon exits with code 3 (or 2 for a mismatch of identity).
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has locked the directory.
    #[error("log directory {} is in use by another process; each needs a data directory of its own (--data-dir)", .0.display())]
    Locked(PathBuf),
    /// The directory is empty although `node.require.data` is set.
    #[error(
        "there is no data in {}, and node.require.data=true forbids creating a new cluster; check that the volume is mounted, or unset it for the first start", .0.display()
    )]
    NoData(PathBuf),
    /// A file operation failed.
    #[error("cannot {operation} {}: {error}", path.display())]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The path of the operation.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// `meta.properties` belongs to another node or cluster, or is of a newer version.
    #[error("{}: {reason}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The mismatch, and how to fix it.
        reason: String,
    },
}
