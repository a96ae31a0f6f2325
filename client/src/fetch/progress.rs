//! What a fetch reports about each partition besides its records.

use std::sync::Arc;

/// Topic name and partition.
pub type TopicPartition = (Arc<str>, i32);

/// Records that were gone before they were read: deleted by retention or by request, or lost by the broker's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// The offset of the first lost record.
    pub from: i64,
    /// The offset after the last lost record, where reading continues.
    pub to: i64,
}

/// The records that were taken from one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taken {
    /// Topic.
    pub topic: Arc<str>,
    /// Partition.
    pub partition: i32,
    /// Position after them.
    pub next_offset: i64,
}
