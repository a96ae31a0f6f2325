//! Making the image from the metadata log. What of the log is damaged or gone comes from its copy.

use std::ops::Range;

use bytes::Bytes;
use levada_wire::records::{Batch, BatchIter, RecordBatchBuilder};

use super::QuorumOpenError;
use super::image::MetadataImage;
use super::metadata_copy::MetadataCopy;
use super::record::MetadataRecord;
use levada_broker_log::{PartitionLog, ReadLimits};

/// Bytes read at a time.
const READ_BYTES: usize = 1 << 20;
/// Most bytes a batch may unpack to.
const UNPACKED_BYTES: usize = 64 << 20;

/// What the metadata log gave.
pub(super) struct Replayed {
    /// All changes.
    pub(super) image: MetadataImage,
    /// Offsets of records that neither the log nor its copy has.
    pub(super) lost: Vec<Range<i64>>,
    /// Up to date with the log.
    pub(super) copy: MetadataCopy,
}

/// The image of all records, each of which `seen` is shown. Every batch is held against its checksum: what the log reads from its files it
/// verifies, and damaged batches are gaps in what it gives.
pub(super) async fn replay(log: &PartitionLog, seen: impl FnMut(&MetadataRecord)) -> Result<Replayed, QuorumOpenError> {
    // What survived the last crash may still be in the page cache only; it counts once it is on disk.
    let end = log.log_end_offset();
    log.wait_durable(end).await?;
    let mut copy = MetadataCopy::of(log);
    let copied = copy.read().await;
    let mut replay = Replay {
        seen,
        image: MetadataImage::default(),
        content: Vec::new(),
        copied: MetadataCopy::whole(&copied),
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
            // One without records stands in the place of some that are missing.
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
    /// All batches, for the copy.
    content: Vec<u8>,
    /// The copy, up to the first damage.
    copied: Bytes,
    lost: Vec<Range<i64>>,
}

impl<F: FnMut(&MetadataRecord)> Replay<F> {
    fn apply(&mut self, batch: &Batch) -> Result<(), QuorumOpenError> {
        for record in batch.records(UNPACKED_BYTES).map_err(|error| damaged(batch.header.base_offset, &error))? {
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

    /// Takes what the log lacks in front of `to` from the copy.
    fn fill(&mut self, to: i64) -> Result<(), QuorumOpenError> {
        let from = self.image.offset;
        if from >= to {
            return Ok(());
        }
        let common = self.copied.len().min(self.content.len());
        if self.copied.get(..common) != self.content.get(..common) {
            // Someone put another metadata log in the place of the one that was copied.
            tracing::warn!(from, to, "the metadata log differs from the one that was here before; using it as it is");
            self.image.offset = to;
            return Ok(());
        }
        let mut lost = Vec::new();
        for batch in BatchIter::new(self.copied.clone()).map_while(Result::ok) {
            if batch.header.base_offset < self.image.offset || batch.header.next_offset() > to {
                continue;
            }
            lost.extend(self.pass_over(batch.header.base_offset));
            self.apply(&batch)?;
        }
        lost.extend(self.pass_over(to));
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

    /// Goes on at `to`. The copy gets a batch without records for the gap, so that the next start knows of it.
    fn pass_over(&mut self, to: i64) -> Option<Range<i64>> {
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
