//! Builds the image from the metadata log. Corrupt or missing parts of the log are read from its backup.

use std::ops::Range;

use bytes::Bytes;
use levada_wire::records::{Batch, BatchIter, RecordBatchBuilder};

use super::QuorumError;
use super::image::{METADATA_FEATURE, MetadataImage};
use super::metadata_copy::MetadataBackup;
use super::record::MetadataRecord;
use levada_broker_log::{LogError, PartitionLog, ReadLimits};

/// The level this build writes and the highest it reads.
pub(super) const METADATA_LEVEL: i16 = 1;

/// Why the metadata log cannot be opened. The message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum QuorumOpenError {
    /// Reading or writing failed.
    #[error("metadata log: {0}")]
    Log(#[from] LogError),
    /// A record cannot be read.
    #[error("metadata log, offset {offset}: {reason}")]
    Record {
        /// The record's offset.
        offset: i64,
        /// The cause.
        reason: String,
    },
    /// The log belongs to another cluster.
    #[error("metadata log belongs to cluster {found}, the log directory to cluster {expected}")]
    Cluster {
        /// In the metadata log.
        found: String,
        /// In `meta.properties`.
        expected: String,
    },
    /// The log was written by a newer release.
    #[error(
        "metadata log has {METADATA_FEATURE} level {0}, this release knows levels up to {METADATA_LEVEL}; run a newer release"
    )]
    Newer(i16),
    /// The registration was rejected.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
}

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// The maximum decompressed size of a batch.
const MAX_DECOMPRESSED_BYTES: usize = 64 << 20;

/// The result of replaying the metadata log.
pub(super) struct Replayed {
    /// The image with all records applied.
    pub(super) image: MetadataImage,
    /// The offsets of records that are in neither the log nor its backup.
    pub(super) lost: Vec<Range<i64>>,
    /// The backup, updated to match the log.
    pub(super) copy: MetadataBackup,
}

/// Builds the image from all records, and calls `seen` with each. The log verifies the checksum of every batch that it
/// reads from its files, and returns corrupt batches as gaps.
pub(super) async fn replay(log: &PartitionLog, seen: impl FnMut(&MetadataRecord)) -> Result<Replayed, QuorumOpenError> {
    // Records that survived the last crash may still be only in the page cache. Wait until they are durable before
    // applying them.
    let end = log.log_end_offset();
    log.wait_durable(end).await?;
    let mut copy = MetadataBackup::of(log);
    let copied = copy.read().await;
    let mut replay = Replay {
        seen,
        image: MetadataImage::default(),
        content: Vec::new(),
        copied: MetadataBackup::whole(&copied),
        lost: Vec::new(),
    };
    let mut at = log.log_start_offset();
    while at < end {
        let before = at;
        let limits = ReadLimits { max_bytes: READ_BYTES, end_offset: end, at_least_one: true };
        let read = log.read(at, limits).await?;
        for batch in BatchIter::of_chunks(log.materialise(read.data).await?) {
            let batch = batch.map_err(|error| damaged(before, &error))?;
            at = batch.header.next_offset();
            // An empty batch is a placeholder for lost records.
            if batch.header.records_count > 0 {
                replay.fill(batch.header.base_offset)?;
                replay.apply(&batch)?;
            }
        }
        if at == before {
            break;
        }
    }
    replay.fill(end)?;
    let Replay { image, content, lost, .. } = replay;
    copy.replace(&copied, content).await;
    Ok(Replayed { image, lost, copy })
}

fn damaged(offset: i64, error: &dyn std::fmt::Display) -> QuorumOpenError {
    QuorumOpenError::Record { offset, reason: error.to_string() }
}

struct Replay<F> {
    seen: F,
    image: MetadataImage,
    /// All replayed batches, which become the new content of the backup.
    content: Vec<u8>,
    /// The content of the backup, up to its first damaged batch.
    copied: Bytes,
    lost: Vec<Range<i64>>,
}

impl<F: FnMut(&MetadataRecord)> Replay<F> {
    fn apply(&mut self, batch: &Batch) -> Result<(), QuorumOpenError> {
        for record in
            batch.records(MAX_DECOMPRESSED_BYTES).map_err(|error| damaged(batch.header.base_offset, &error))?
        {
            let record = record.map_err(|error| damaged(self.image.offset, &error))?;
            self.image.offset = record.offset;
            let value = record.value.unwrap_or_default();
            let record = MetadataRecord::decode(value).map_err(|error| damaged(self.image.offset, &error))?;
            (self.seen)(&record);
            self.image.apply_one(&record);
        }
        self.image.offset = batch.header.next_offset();
        self.content.extend_from_slice(&batch.to_bytes());
        Ok(())
    }

    /// Reads the records that the log lacks before `to` from the backup.
    fn fill(&mut self, to: i64) -> Result<(), QuorumOpenError> {
        let from = self.image.offset;
        if from >= to {
            return Ok(());
        }
        let common = self.copied.len().min(self.content.len());
        if self.copied.get(..common) != self.content.get(..common) {
            // The metadata log was replaced since the backup was written.
            tracing::warn!(from, to, "the metadata log differs from the one that was here before; using it as it is");
            self.image.offset = to;
            return Ok(());
        }
        let mut lost = Vec::new();
        for batch in BatchIter::new(self.copied.clone()).map_while(Result::ok) {
            if batch.header.base_offset < self.image.offset || batch.header.next_offset() > to {
                continue;
            }
            lost.extend(self.skip_to(batch.header.base_offset));
            self.apply(&batch)?;
        }
        lost.extend(self.skip_to(to));
        if lost.is_empty() {
            tracing::error!(
                from,
                to,
                "records of the metadata log are damaged or gone; they were restored from its copy"
            );
        } else {
            tracing::error!(
                from,
                to,
                "records of the metadata log are damaged or gone, and its copy does not have them: topics, or \
                 settings of topics, may be missing. Until the next start retention deletes nothing. Check the \
                 topics and their settings, or restore the data directory from a backup, before you start again"
            );
        }
        self.lost.extend(lost);
        Ok(())
    }

    /// Skips to `to`. The backup gets an empty batch for the gap, so that the next start knows about it.
    fn skip_to(&mut self, to: i64) -> Option<Range<i64>> {
        let from = self.image.offset;
        if from >= to {
            return None;
        }
        let mut at = from;
        while at < to {
            let next = to.min(at.saturating_add(i64::from(i32::MAX)));
            let mut builder = RecordBatchBuilder::new(Vec::new());
            builder.set_position(at, 0);
            builder.set_last_offset_delta((next - at - 1) as i32);
            self.content.extend_from_slice(&builder.finish());
            at = next;
        }
        self.image.offset = to;
        Some(from..to)
    }
}
