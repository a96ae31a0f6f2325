//! Snapshots in a single node's metadata log.
//!
//! A snapshot is one batch of the log, so it is atomic, has a checksum, and is in the log's backup. Its first record is
//! a marker that discards the state so far. The others recreate the image; each key is the offset at which to apply the
//! record. The records before a snapshot are deleted.

use std::collections::VecDeque;

use bytes::Bytes;
use uuid::Uuid;

use super::image::MetadataImage;
use super::record::MetadataRecord;

/// A record of type 100, version 0. Releases without snapshots reject it, so they cannot start from a part of the log.
pub(super) const MARKER: &[u8] = &[0, 100, 0, 0];

/// The least growth of the log between two snapshots.
const MIN_GROWTH_BYTES: u64 = 1 << 20;

/// How many topic deletions a snapshot repeats. After a crash their directories may remain, and the next start removes
/// only those that it knows to be deleted.
const KEPT_DELETIONS: usize = 1000;

/// The key and the value of a record in the log.
pub(super) type KeyValue = (Option<[u8; 8]>, Bytes);

/// Follows the log, and decides when to write a snapshot and what it holds.
#[derive(Debug, Default)]
pub(super) struct SnapshotPlan {
    snapshot_bytes: u64,
    growth_bytes: u64,
    deleted_topics: VecDeque<Uuid>,
}

impl SnapshotPlan {
    pub(super) fn note_record(&mut self, record: &MetadataRecord) {
        if let MetadataRecord::RemoveTopic { id } = record {
            if self.deleted_topics.len() == KEPT_DELETIONS {
                self.deleted_topics.pop_front();
            }
            self.deleted_topics.push_back(*id);
        }
    }

    pub(super) fn note_batch(&mut self, bytes: usize) {
        self.growth_bytes += bytes as u64;
    }

    pub(super) fn note_snapshot(&mut self, bytes: usize) {
        (self.snapshot_bytes, self.growth_bytes) = (bytes as u64, 0);
    }

    /// Waits for twice the growth before the next attempt.
    pub(super) fn postpone(&mut self) {
        self.snapshot_bytes = 2 * self.growth_bytes;
    }

    /// Whether the log has grown by the size of the last snapshot. Snapshots therefore add a constant share to the cost
    /// of a change.
    pub(super) fn is_due(&self) -> bool {
        self.growth_bytes >= self.snapshot_bytes.max(MIN_GROWTH_BYTES)
    }

    /// The records of a snapshot of `image`.
    pub(super) fn records(&self, image: &MetadataImage) -> Vec<KeyValue> {
        let deletions = self.deleted_topics.iter().map(|id| (image.offset, MetadataRecord::RemoveTopic { id: *id }));
        let records = deletions.chain(image.records()).map(|(at, record)| (Some(at.to_be_bytes()), record.encode()));
        std::iter::once((None, Bytes::from_static(MARKER))).chain(records).collect()
    }
}
