//! Finds damage in records that nobody reads, and reports which records of a log are known to be lost.

use std::sync::Arc;

use crate::error::LogError;
use crate::log_offsets::LogOffsets;
use crate::partition_context::PartitionContext;
use crate::segment::read_failed;
use crate::segment_list::SegmentList;

/// Checks the records of one log for damage.
#[derive(Debug)]
pub(super) struct Scrubber {
    context: Arc<PartitionContext>,
    segments: Arc<SegmentList>,
    offsets: Arc<LogOffsets>,
}

impl Scrubber {
    pub(super) fn new(context: &Arc<PartitionContext>, segments: &Arc<SegmentList>, offsets: &Arc<LogOffsets>) -> Self {
        Self { context: Arc::clone(context), segments: Arc::clone(segments), offsets: Arc::clone(offsets) }
    }

    pub(super) fn first_hole_after(&self, offset: i64) -> Option<std::ops::Range<i64>> {
        self.context.dir.losses().first_hole_after(self.context.name(), offset.max(self.offsets.start()))
    }

    pub(super) fn distrust(&self, offset: i64) {
        if let Some(segment) = self.segments.all().iter().rfind(|segment| segment.base_offset <= offset) {
            segment.forget_verified();
        }
    }

    pub(super) fn scrub(&self, offset: i64, max_bytes: u64) -> Result<Option<(i64, u64)>, LogError> {
        self.context.check_usable()?;
        let (segments, offset) = (self.segments.all(), offset.max(self.offsets.start()));
        let holder = segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        for segment in segments.iter().skip(holder).filter(|segment| segment.size() > 0) {
            let checked = segment.rescan_corrupt_ranges(|| segment.scrub(offset.max(segment.base_offset), max_bytes));
            if let Some(checked) = checked.map_err(|error| read_failed(segment, error))? {
                return Ok(Some(checked));
            }
        }
        Ok(None)
    }
}
