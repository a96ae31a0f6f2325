//! The errors of partition operations.

use levada_broker_log::{LogError, ValidationError};
use levada_broker_tier::{TierError, UploadedEnd};

/// An operation on a partition failed. Mapped to Kafka codes in `api::error_map`.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaError {
    /// No topic of that name, or no such partition in it.
    #[error("unknown topic or partition")]
    UnknownPartition,
    /// No topic of that id.
    #[error("unknown topic id")]
    UnknownTopicId,
    /// Another broker leads it.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The caller's leader epoch is stale.
    #[error("leader epoch {got} is older than the current epoch {current}")]
    FencedEpoch {
        /// The caller's epoch.
        got: i32,
        /// The partition's epoch.
        current: i32,
    },
    /// The caller's leader epoch is newer than this broker's.
    #[error("leader epoch {got} is newer than the current epoch {current}")]
    UnknownEpoch {
        /// The caller's epoch.
        got: i32,
        /// The partition's epoch.
        current: i32,
    },
    /// There are fewer in-sync replicas than `min.insync.replicas`.
    #[error("{in_sync} in-sync replica(s), min.insync.replicas is {wanted}")]
    NotEnoughReplicas {
        /// The size of the ISR.
        in_sync: usize,
        /// The required size.
        wanted: usize,
    },
    /// This new leader does not know the previous leader's high watermark yet.
    #[error("the new leader does not know the partition's high watermark yet")]
    OffsetNotAvailable,
    /// The offset is not on this broker's disk, and must be read from the object store.
    #[error("the offset is in tiered storage")]
    Offloaded,
    /// A follower must continue its log after the uploaded records.
    #[error("the records below offset {} are in tiered storage", .0.offset)]
    ContinueAfter(UploadedEnd),
    /// The object store cannot serve the records at the moment.
    #[error(transparent)]
    Tier(#[from] TierError),
    /// The batches are invalid.
    #[error(transparent)]
    Invalid(#[from] ValidationError),
    /// The log rejected the operation or failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The topic's policy does not allow it.
    #[error("{0}")]
    Policy(&'static str),
}
