//! Ways out of a full disk: lowered retention counts at once, and the topics that the broker keeps its own state in are compacted as they grow,
//! before they have used up the space that is kept back for them.

use std::sync::Arc;

use levada_env::IoClass;

use super::partition_log::Inner;
use super::segment::Segment;
use super::{LogConfig, LogError};

/// An internal topic's active segment is closed for compaction when it is larger than all others and than this, ...
const GROWN: u64 = 1 << 20;
/// ... or than this on a full disk.
const GROWN_WHEN_FULL: u64 = 64 << 10;

impl Inner {
    /// After a change of settings: where the disk is full, what retention no longer keeps goes now.
    pub(super) fn make_room(self: &Arc<Self>, before: &LogConfig) {
        let now = self.config.load();
        let same = (before.retention_bytes, before.retention_ms) == (now.retention_bytes, now.retention_ms);
        if same || !self.log_dir.is_refusing() {
            return;
        }
        let inner = Arc::clone(self);
        let delete = move || {
            if let Err(error) = inner.delete_old_segments() {
                tracing::warn!(partition = %inner.topic_partition, %error, "no space could be freed on the full disk");
            }
        };
        self.env.disk.submit(IoClass::Maintenance, Box::new(delete));
    }

    /// Closes the active segment of an internal topic that has grown, so that it can be compacted, and removes segments of which compaction
    /// left nothing.
    pub(super) fn roll_grown(self: &Arc<Self>) -> Result<(), LogError> {
        if !self.config.load().internal {
            return Ok(());
        }
        self.drop_empty()?;
        let has_grown = || {
            let segments = self.segments();
            let active = segments.last().map_or(0, |segment| segment.size());
            let closed = segments.iter().map(|segment| segment.size()).sum::<u64>() - active;
            active > GROWN_WHEN_FULL
                && active > closed.max(if self.log_dir.is_refusing() { GROWN_WHEN_FULL } else { GROWN })
        };
        if !has_grown() {
            return Ok(());
        }
        self.check_usable()?;
        let mut writer = self.writer.lock();
        if has_grown() { self.roll(&mut writer, self.log_end()) } else { Ok(()) }
    }

    /// The first one stays: the log begins with it.
    fn drop_empty(&self) -> Result<(), LogError> {
        let cleaned_to = self.cleaned_to.load(std::sync::atomic::Ordering::Acquire);
        let is_empty = |segments: &[Arc<Segment>], i: usize| {
            let next = segments.get(i + 1).map_or(i64::MAX, |next| next.base_offset);
            i > 0 && next <= cleaned_to && segments.get(i).is_some_and(|segment| segment.size() == 0)
        };
        let before = self.segments();
        if !(0..before.len()).any(|i| is_empty(&before, i)) {
            return Ok(());
        }
        self.check_usable()?;
        let writer = self.writer.lock();
        let segments = self.segments();
        let (mut kept, mut gone) = (Vec::with_capacity(segments.len()), Vec::new());
        for (i, segment) in segments.iter().enumerate() {
            let list = if is_empty(&segments, i) { &mut gone } else { &mut kept };
            list.push(Arc::clone(segment));
        }
        self.set_segments(kept);
        drop(writer);
        for segment in gone {
            self.discard(&segment).map_err(|error| self.write_failed("removing an empty segment", &error))?;
        }
        Ok(())
    }
}
