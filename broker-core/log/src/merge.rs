//! Removes the segments that compaction has emptied and merges small ones, so that the files of a compacted log grow with
//! its keys and not with its age.
//!
//! Batches are copied verbatim, so producer state and leader epochs are unaffected. A merge writes `.log.cleaned` and
//! `.txnindex.swap`, and commits by renaming the former to `.log.swap`. After a crash, `leftovers` discards the files
//! before that step and completes the merge after it.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::aborted::AbortedIndex;
use crate::clean_segment::{Output, cannot_clean};
use crate::config::LogConfig;
use crate::error::LogError;
use crate::leftovers::swap_in;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::segment::{
    CLEANED_SUFFIX, LOG_SUFFIX, SNAPSHOT_SUFFIX, SWAP_SUFFIX, Segment, TXN_INDEX_SUFFIX, ignore_missing, read_batch,
};
use crate::segment_list::SegmentList;
use crate::writer::Writer;

/// The maximum number of segments in one merge. Their files stay open during it, and appends wait for their removal.
const MAX_MERGED: usize = 32;

/// A larger segment is rewritten only to absorb at least its own size, which bounds how often a record is copied.
const SMALL: u64 = 1 << 20;

/// Segments merge only within one of this many periods of `retention.ms`, because a segment expires with its newest record.
const RETENTION_PERIODS: i64 = 10;

/// A compacted segment, as the choice of merges sees it.
#[derive(Debug, Clone)]
struct Candidate {
    /// From its base offset to that of the next segment.
    offsets: Range<i64>,
    size: u64,
    /// Only segments of the same period merge. `None` if the segment must stay as it is.
    period: Option<i64>,
}

/// The runs of `candidates` to merge, each into at most `max_bytes`.
fn choose_merges(candidates: &[Candidate], max_bytes: u64) -> Vec<Range<usize>> {
    let (mut merges, mut start) = (Vec::new(), 0);
    while let Some([first, rest @ ..]) = candidates.get(start..) {
        let (mut count, mut absorbed) = (1, 0);
        for next in rest.iter().take(MAX_MERGED - 1) {
            // Indexes store offsets relative to the base offset, in 31 bits.
            let fits = first.size + absorbed + next.size <= max_bytes
                && next.offsets.end - first.offsets.start <= i64::from(i32::MAX);
            if !fits || first.period.is_none() || next.period != first.period {
                break;
            }
            (count, absorbed) = (count + 1, absorbed + next.size);
        }
        if absorbed > 0 && first.size <= absorbed.max(SMALL) {
            merges.push(start..start + count);
            start += count;
        } else {
            start += 1;
        }
    }
    merges
}

/// Reduces the number of segments in the compacted part of one log.
#[derive(Debug)]
pub(super) struct SegmentMerger {
    context: Arc<PartitionContext>,
    segments: Arc<SegmentList>,
    offsets: Arc<LogOffsets>,
    writer: Arc<Writer>,
}

impl SegmentMerger {
    pub(super) fn new(
        context: &Arc<PartitionContext>,
        segments: &Arc<SegmentList>,
        offsets: &Arc<LogOffsets>,
        writer: &Arc<Writer>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            segments: Arc::clone(segments),
            offsets: Arc::clone(offsets),
            writer: Arc::clone(writer),
        }
    }

    /// The offsets of the segment at `index`, if it may be removed or merged. It must be compacted and covered by the
    /// recovery point. A segment with a hole stays as it is, so that its file can be restored from a backup.
    fn changeable(&self, segments: &[Arc<Segment>], index: usize, cleaned_to: i64) -> Option<Range<i64>> {
        let offsets = segments.get(index)?.base_offset..segments.get(index + 1)?.base_offset;
        let losses = self.context.dir.losses().lasting(self.context.name());
        // Damaged bytes after the last batch are a hole without a loss.
        let has_hole = segments.get(index)?.hole_after(0).is_some()
            || losses.iter().any(|loss| loss.kind.is_hole() && loss.from < offsets.end && offsets.start < loss.to);
        (offsets.end <= cleaned_to.min(self.offsets.checkpointed()) && !has_hole).then_some(offsets)
    }

    /// Removes the empty segments below `cleaned_to`, except the first, which defines the log start.
    pub(super) fn remove_empty(&self, cleaned_to: i64) -> Result<(), LogError> {
        let is_empty = |segments: &[Arc<Segment>], i: usize| {
            i > 0
                && segments.get(i).is_some_and(|segment| segment.size() == 0)
                && self.changeable(segments, i, cleaned_to).is_some()
        };
        let before = self.segments.all();
        if !(0..before.len()).any(|i| is_empty(&before, i)) {
            return Ok(());
        }
        let writer = self.writer.lock();
        self.context.check_usable()?;
        let segments = self.segments.all();
        let (mut kept, mut gone) = (Vec::with_capacity(segments.len()), Vec::new());
        for (i, segment) in segments.iter().enumerate() {
            let list = if is_empty(&segments, i) { &mut gone } else { &mut kept };
            list.push(Arc::clone(segment));
        }
        self.segments.replace(kept);
        drop(writer);
        for segment in gone {
            self.segments
                .discard(&segment)
                .map_err(|error| self.context.write_failed("removing an empty segment", &error))?;
        }
        Ok(())
    }

    /// Merges the small segments below `cleaned_to`. Returns true if it merged any, since the results may merge again.
    pub(super) fn merge_small(&self, cleaned_to: i64) -> Result<bool, LogError> {
        let truncations = self.offsets.truncations();
        let (config, segments) = (self.context.shared_config(), self.segments.all());
        let mut candidates = Vec::with_capacity(segments.len());
        for (index, segment) in segments.iter().enumerate() {
            let offsets = self.changeable(&segments, index, cleaned_to);
            let period = match offsets {
                Some(_) => period_of(segment, &config).map_err(|error| cannot_clean(segment, error))?,
                None => None,
            };
            candidates.push(Candidate { offsets: offsets.unwrap_or_default(), size: segment.size(), period });
        }
        let mut has_merged = false;
        for run in choose_merges(&candidates, config.segment_bytes.min(i32::MAX as u64)) {
            has_merged |= self.merge(segments.get(run).unwrap_or_default(), truncations)?;
        }
        Ok(has_merged)
    }

    /// Replaces adjacent segments with one. Returns false if the log has changed meanwhile.
    fn merge(&self, run: &[Arc<Segment>], truncations: u64) -> Result<bool, LogError> {
        let Some(first) = run.first() else { return Ok(false) };
        self.context.check_usable()?;
        let size = run.iter().map(|segment| segment.size()).sum();
        self.context.log_dir.admit_rewrite(size, self.context.config().internal)?;
        let merged = self.write_merged(first, run).and_then(|size| self.commit(first, run, size, truncations));
        if !matches!(merged, Ok(true)) && self.context.check_usable().is_ok() {
            // If a removal fails, the next start removes the file.
            let _ = self.context.env.disk.remove_file(&first.path(&format!("{LOG_SUFFIX}{CLEANED_SUFFIX}")));
            let _ = self.context.env.disk.remove_file(&first.path(&format!("{TXN_INDEX_SUFFIX}{SWAP_SUFFIX}")));
        }
        self.context.log_dir.space_changed();
        merged
    }

    /// Durably writes the batches and the aborted transactions of `run` to temporary files. Returns the size of the batches.
    fn write_merged(&self, first: &Segment, run: &[Arc<Segment>]) -> Result<u64, LogError> {
        let disk = &*self.context.env.disk;
        let write_failed = |error: io::Error| self.context.write_failed("merging segments", &error);
        let path = first.path(&format!("{LOG_SUFFIX}{CLEANED_SUFFIX}"));
        let (mut output, mut aborted) = (Output::create(disk, &path).map_err(write_failed)?, Vec::new());
        for segment in run {
            let read_failed = |error| cannot_clean(segment, error);
            // Damage must be found while the segment's bounds still show which offsets it covers.
            let mut position = 0;
            for found in segment.scan(0, segment.size()).map_err(read_failed)? {
                self.context.log_dir.cleaning.check()?;
                let found = found.map_err(read_failed)?;
                output.push(&read_batch(segment, &found).map_err(read_failed)?.to_bytes()).map_err(write_failed)?;
                position += found.header.size() as u64;
            }
            if position != segment.size() {
                return Err(LogError::corrupt(segment.path(LOG_SUFFIX), "a damaged segment is not merged".to_owned()));
            }
            self.segments.load_aborted(segment).map_err(read_failed)?;
            aborted.extend(segment.with_aborted(|index| AbortedIndex::to_bytes(index)).map_err(read_failed)?);
        }
        let size = output.finish().map_err(write_failed)?;
        let index = first.path(&format!("{TXN_INDEX_SUFFIX}{SWAP_SUFFIX}"));
        let written = if aborted.is_empty() {
            ignore_missing(disk.remove_file(&index))
        } else {
            disk.write_file_atomic(&index, &aborted)
        };
        written.and_then(|()| disk.sync_dir(&self.context.dir)).map_err(write_failed)?;
        Ok(size)
    }

    /// Swaps the merged file of `size` bytes in, unless a segment was removed or the log was truncated meanwhile.
    fn commit(&self, first: &Segment, run: &[Arc<Segment>], size: u64, truncations: u64) -> Result<bool, LogError> {
        let _writer = self.writer.lock();
        let is_current = self.offsets.truncations() == truncations && run.iter().all(|old| self.segments.contains(old));
        if self.context.is_closed() || !is_current {
            return Ok(false);
        }
        let (disk, dir, base_offset) = (&self.context.env.disk, &self.context.dir, first.base_offset);
        let mut segments = self.segments.all().to_vec();
        segments.retain(|kept| !run.iter().skip(1).any(|old| Arc::ptr_eq(old, kept)));
        // Recovery reports a listed segment whose file is gone as a loss.
        self.segments.list_ahead(&segments);
        // Readers of the old segments must not open files by name from now on.
        let committed = run.iter().try_for_each(|old| old.detach()).and_then(|()| {
            let path = |suffix| first.path(&format!("{LOG_SUFFIX}{suffix}"));
            disk.rename(&path(CLEANED_SUFFIX), &path(SWAP_SUFFIX))
        });
        if let Err(error) = committed {
            for old in run {
                old.reattach();
            }
            self.segments.list_ahead(&self.segments.all());
            return Err(self.context.write_failed("merging segments", &error));
        }
        if let Some(place) = segments.iter_mut().find(|segment| segment.base_offset == base_offset) {
            *place = Arc::new(Segment::found(disk, dir, base_offset, size, first.created_ms));
        }
        // After any failure, only the next start can complete the merge, so the directory goes offline.
        disk.sync_dir(dir)
            .and_then(|()| swap_in(&**disk, dir, base_offset, run.iter().map(|old| old.base_offset)))
            .map_err(|error| self.context.log_dir.fail(&format!("merging segments of {}", dir.name()), &error))?;
        self.segments.replace(segments);
        for old in run.iter().skip(1) {
            // The next start removes a producer snapshot without a segment.
            let _ = disk.remove_file(&old.path(SNAPSHOT_SUFFIX));
        }
        Ok(true)
    }
}

/// The period of `retention.ms` in which the segment expires, or `None` if it has no timestamp to expire by.
fn period_of(segment: &Segment, config: &LogConfig) -> io::Result<Option<i64>> {
    if !config.delete || config.retention_ms < 0 {
        return Ok(Some(0));
    }
    let newest = segment.max_timestamp()?;
    Ok((newest >= 0).then(|| newest / (config.retention_ms / RETENTION_PERIODS).max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The merges of adjacent segments of these sizes and periods, as pairs of first and last index.
    fn merges(segments: &[(u64, Option<i64>)], offsets_each: i64, max_bytes: u64) -> Vec<(usize, usize)> {
        let candidate = |(&(size, period), i): (&(u64, Option<i64>), i64)| Candidate {
            offsets: i * offsets_each..(i + 1) * offsets_each,
            size,
            period,
        };
        let candidates: Vec<_> = segments.iter().zip(0..).map(candidate).collect();
        choose_merges(&candidates, max_bytes).into_iter().map(|run| (run.start, run.end - 1)).collect()
    }

    #[test]
    fn merges_stay_within_the_limits_of_a_segment() {
        let small = (10, Some(0));
        assert_eq!(merges(&[small; 5], 1, 20), [(0, 1), (2, 3)]);
        assert_eq!(merges(&[small; 4], 1_000_000_000, 100), [(0, 1), (2, 3)]);
        assert_eq!(merges(&[small; 40], 1, 1000), [(0, 31), (32, 39)]);
        assert_eq!(merges(&[small, (10, None), (10, None), small, (10, Some(1)), (10, Some(1))], 1, 100), [(4, 5)]);
    }

    #[test]
    fn a_large_segment_is_not_rewritten_for_a_small_one() {
        let (large, small) = ((2 * SMALL, Some(0)), (10, Some(0)));
        assert_eq!(merges(&[large, small, small], 1, u64::MAX), [(1, 2)]);
        assert_eq!(merges(&[large, small, large], 1, u64::MAX), [(0, 2)]);
    }
}
