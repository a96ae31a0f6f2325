//! Removing old segments by age, size and log start offset, as Kafka does; runs on maintenance threads.

use std::io;
use std::sync::Arc;

use crate::epoch_cache::EpochCache;
use crate::error::LogError;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::segment::{LOG_SUFFIX, Segment};
use crate::segment_list::SegmentList;
use crate::writer::Writer;

/// Deletes the oldest records of one log.
#[derive(Debug)]
pub(super) struct Retention {
    context: Arc<PartitionContext>,
    segments: Arc<SegmentList>,
    offsets: Arc<LogOffsets>,
    epochs: Arc<EpochCache>,
    writer: Arc<Writer>,
}

impl Retention {
    pub(super) fn new(
        context: &Arc<PartitionContext>,
        segments: &Arc<SegmentList>,
        offsets: &Arc<LogOffsets>,
        epochs: &Arc<EpochCache>,
        writer: &Arc<Writer>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            segments: Arc::clone(segments),
            offsets: Arc::clone(offsets),
            epochs: Arc::clone(epochs),
            writer: Arc::clone(writer),
        }
    }

    /// Advances the log start offset for DeleteRecords. An `offset` of -1 means the high watermark.
    pub(super) fn advance_start(&self, offset: i64) -> Result<(), LogError> {
        self.context.check_usable()?;
        let high_watermark = self.offsets.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset < 0 || offset > high_watermark {
            let (log_start_offset, log_end_offset) = (self.offsets.start(), high_watermark);
            return Err(LogError::OffsetOutOfRange { offset, log_start_offset, log_end_offset });
        }
        self.offsets.advance_start(offset);
        self.epochs.truncate_from_start(offset);
        Ok(())
    }

    /// Deletes the segments below the log start offset and makes that offset durable.
    pub(super) fn delete_below_start(&self) -> Result<(), LogError> {
        self.delete_old_segments()?;
        // A log start offset inside a segment is stored only in the checkpoint, so write that now.
        if self.segments.all().first().is_some_and(|first| first.base_offset < self.offsets.start()) {
            self.context.log_dir.checkpoint_now();
        }
        self.context.check_usable()
    }

    pub(super) fn delete_old_segments(&self) -> Result<usize, LogError> {
        self.context.check_usable()?;
        let mut writer = self.writer.lock();
        let segments = self.segments.all();
        let mut count = self.deletable(&segments).map_err(LogError::io("retention"))?;
        let ends = |i: usize| segments.get(i + 1).map_or_else(|| self.offsets.end(), |next| next.base_offset);
        let covered = |count: usize| count == 0 || ends(count - 1) <= self.offsets.checkpointed();
        if !covered(count) {
            // Recovery treats a log that starts past the recovery point as having lost its first segments.
            self.context.log_dir.checkpoint_now();
        }
        while !covered(count) {
            count -= 1;
        }
        if count == 0 {
            return Ok(0);
        }
        if count == segments.len() {
            // Roll first, so that the log end offset survives the deletion of the last record. Offsets are never reused
            // (invariant 4).
            self.writer.roll(&mut writer, self.offsets.end())?;
            self.context
                .env
                .disk
                .sync_dir(&self.context.dir)
                .map_err(|error| self.context.write_failed("fsync of the partition directory", &error))?;
        }
        let segments = self.segments.all();
        let (gone, kept) = segments.split_at(count);
        self.segments.replace(kept.to_vec());
        let new_start = kept.first().map_or(0, |segment| segment.base_offset);
        self.offsets.advance_start(new_start);
        self.epochs.truncate_from_start(self.offsets.start());
        drop(writer);
        // Stop at the first failure, so that the next start finds no hole.
        for segment in gone {
            self.segments.discard(segment).map_err(|error| self.context.write_failed("deleting a segment", &error))?;
        }
        tracing::info!(partition = %self.context.name(), segments = count, log_start_offset = new_start, "deleted old segments");
        Ok(count)
    }

    /// How many of the oldest segments may be deleted. Only segments below the high watermark qualify.
    fn deletable(&self, segments: &[Arc<Segment>]) -> io::Result<usize> {
        let config = self.context.config();
        let high_watermark = self.offsets.high_watermark();
        let log_start = self.offsets.start();
        let now_ms = self.context.env.clock.wall_ms();
        let mut excess = if config.delete && config.retention_bytes >= 0 {
            segments.iter().map(|segment| segment.size() as i64).sum::<i64>() - config.retention_bytes
        } else {
            -1
        };
        for (i, segment) in segments.iter().enumerate() {
            let next = segments.get(i + 1).map(|next| next.base_offset);
            if next.unwrap_or(self.offsets.end()) > high_watermark || (next.is_none() && segment.size() == 0) {
                return Ok(i);
            }
            let below_start = next.is_some_and(|next| next <= log_start);
            // `retention.bytes` never deletes the active segment, which holds the newest records.
            let too_much = next.is_some() && excess >= segment.size() as i64;
            let too_old = config.delete && config.retention_ms >= 0 && {
                let newest = match segment.max_timestamp()? {
                    -1 => self.context.env.disk.metadata(&segment.path(LOG_SUFFIX))?.modified_ms,
                    newest => newest,
                };
                now_ms.saturating_sub(newest) > config.retention_ms
            };
            if !(below_start || too_much || too_old) {
                return Ok(i);
            }
            excess -= segment.size() as i64;
        }
        Ok(segments.len())
    }
}
