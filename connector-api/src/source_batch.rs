//! What a source task returns from a poll: records, and checkpoints between them.

use crate::{SourceOffset, SourcePartition, SourceRecord};
use std::sync::Arc;

/// A poll's records, and the offsets to commit once they are acknowledged.
///
/// Invariant 7: the offset of a [`Checkpoint`] is committed only after the log has acknowledged the records before it,
/// in this batch and in all earlier ones. Its [`Reach`] selects all of them, or only those of its own source partition.
#[derive(Debug, Default)]
pub struct SourceBatch {
    /// Records in order.
    pub records: Vec<SourceRecord>,
    /// Offsets, ordered by `after`.
    pub checkpoints: Vec<Checkpoint>,
}

/// The offset that a source partition has reached after the first `after` records of a batch.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    /// How many records of the batch precede it; may be 0 or all of them.
    pub after: usize,
    /// Source partition.
    pub partition: Arc<SourcePartition>,
    /// Source offset.
    pub offset: SourceOffset,
    /// Which of the preceding records the offset covers.
    pub reach: Reach,
}

impl Checkpoint {
    /// A checkpoint that waits for all preceding records.
    pub fn new(after: usize, partition: Arc<SourcePartition>, offset: SourceOffset) -> Self {
        Self { after, partition, offset, reach: Reach::All }
    }

    /// Makes it wait only for the records of its own partition. See [`Reach::Partition`] for what the task must
    /// guarantee.
    #[must_use]
    pub fn of_its_partition(self) -> Self {
        Self { reach: Reach::Partition, ..self }
    }
}

/// Which records a [`Checkpoint`]'s offset waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// All preceding records. This is always correct.
    #[default]
    All,
    /// Only the records of the checkpoint's own source partition, so that a stuck topic partition holds back no other
    /// source partition. The task must guarantee two things. All records since the previous checkpoint, of any source
    /// partition, belong to this checkpoint's partition. And the offset implies nothing about the records of other
    /// partitions.
    Partition,
}
