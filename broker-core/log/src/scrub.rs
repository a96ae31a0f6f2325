//! Finds damage in records that nobody reads, and says which records of a log are known to be lost.

use levada_env::IoClass;

use super::partition_log::Inner;
use super::{LogError, PartitionLog};

impl PartitionLog {
    /// The first range of missing or damaged records that ends after `offset`.
    pub fn first_hole_after(&self, offset: i64) -> Option<std::ops::Range<i64>> {
        let offset = offset.max(self.log_start_offset());
        let losses = self.inner.dir.losses().lasting(self.topic_partition());
        losses.into_iter().map(|loss| loss.from..loss.to).find(|hole| hole.end > offset)
    }

    /// Has the next read at `offset` check its batches, even if an earlier one found them intact.
    pub fn distrust(&self, offset: i64) {
        if let Some(segment) = self.inner.segments().iter().rfind(|segment| segment.base_offset <= offset) {
            segment.forget_verified();
        }
    }

    /// Checks about `max_bytes` of batches from `offset` on against their checksums, and reports damage as a read does. Returns where
    /// to continue and the bytes checked; `None` at the end of the log.
    pub async fn scrub(&self, offset: i64, max_bytes: u64) -> Result<Option<(i64, u64)>, LogError> {
        self.run(IoClass::Read, move |inner| inner.scrub(offset, max_bytes)).await?
    }
}

impl Inner {
    fn scrub(&self, offset: i64, max_bytes: u64) -> Result<Option<(i64, u64)>, LogError> {
        self.check_usable()?;
        let (segments, offset) = (self.segments(), offset.max(self.log_start()));
        let holder = segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        for segment in segments.iter().skip(holder).filter(|segment| segment.size() > 0) {
            let checked = segment.around_damage(|| segment.scrub(offset.max(segment.base_offset), max_bytes));
            if let Some(checked) = checked.map_err(|error| Self::read_failed(segment, error))? {
                return Ok(Some(checked));
            }
        }
        Ok(None)
    }
}
