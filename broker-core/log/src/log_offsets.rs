//! The offsets that bound a partition's log. They are atomics, so readers take no lock.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

/// The value of `tiered_start` in a log that is not tiered.
const NOT_TIERED: i64 = i64::MAX;

/// The published offsets of one log.
#[derive(Debug)]
pub(super) struct LogOffsets {
    /// The first offset on disk.
    start: AtomicI64,
    /// The log start offset of a tiered log. Only DeleteRecords and the total retention raise it.
    tiered_start: AtomicI64,
    end: AtomicI64,
    high_watermark: AtomicI64,
    /// The recovery point in the log directory's checkpoint file.
    checkpointed: AtomicI64,
    /// Counts truncations, so that work which began before one can detect that it is stale.
    truncations: AtomicU64,
}

impl LogOffsets {
    pub(super) fn new(start: i64, end: i64, high_watermark: i64, checkpointed: i64) -> Self {
        Self {
            start: start.into(),
            tiered_start: NOT_TIERED.into(),
            end: end.into(),
            high_watermark: high_watermark.into(),
            checkpointed: checkpointed.into(),
            truncations: AtomicU64::new(0),
        }
    }

    /// The local start offset.
    #[inline]
    pub(super) fn start(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    /// The log start offset, over both tiers.
    #[inline]
    pub(super) fn log_start(&self) -> i64 {
        self.start().min(self.tiered_start.load(Ordering::Acquire))
    }

    #[inline]
    pub(super) fn is_tiered(&self) -> bool {
        self.tiered_start.load(Ordering::Acquire) != NOT_TIERED
    }

    /// Separates the log start offset from the local one for good. Does nothing to a log that is tiered already.
    pub(super) fn begin_tiering(&self, log_start: i64) {
        let _ = self.tiered_start.compare_exchange(NOT_TIERED, log_start, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Changes the log start offset, if the log is tiered.
    fn change_tiered_start(&self, change: impl Fn(i64) -> i64) {
        let changed = |start| (start != NOT_TIERED).then(|| change(start));
        let _ = self.tiered_start.fetch_update(Ordering::AcqRel, Ordering::Acquire, changed);
    }

    /// Deletes the records below `start` in both tiers.
    pub(super) fn advance_log_start(&self, start: i64) {
        self.change_tiered_start(|before| before.max(start));
        self.advance_start(start);
    }

    #[inline]
    pub(super) fn end(&self) -> i64 {
        self.end.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn checkpointed(&self) -> i64 {
        self.checkpointed.load(Ordering::Acquire)
    }

    #[inline]
    pub(super) fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Acquire)
    }

    /// Publishes appended records. The caller holds the writer lock.
    pub(super) fn publish_end(&self, end: i64) {
        self.end.store(end, Ordering::Release);
    }

    pub(super) fn advance_start(&self, start: i64) {
        self.start.fetch_max(start, Ordering::AcqRel);
    }

    #[inline]
    pub(super) fn advance_high_watermark(&self, offset: i64) {
        self.high_watermark.fetch_max(offset, Ordering::AcqRel);
    }

    #[cfg(test)]
    pub(super) fn force_high_watermark(&self, offset: i64) {
        self.high_watermark.store(offset, Ordering::Release);
    }

    pub(super) fn set_checkpointed(&self, offset: i64) {
        self.checkpointed.store(offset, Ordering::Release);
    }

    /// Lowers every offset to at most `end`. The caller holds the writer lock.
    pub(super) fn truncate(&self, end: i64) {
        self.truncations.fetch_add(1, Ordering::AcqRel);
        self.end.store(end, Ordering::Release);
        self.change_tiered_start(|start| start.min(end));
        self.start.fetch_min(end, Ordering::AcqRel);
        self.high_watermark.fetch_min(end, Ordering::AcqRel);
        self.checkpointed.fetch_min(end, Ordering::AcqRel);
    }

    /// Resets the offsets to those of an empty log that continues at `offset`. The caller holds the writer lock.
    pub(super) fn restart_at(&self, offset: i64, log_start: i64) {
        self.change_tiered_start(|_| log_start);
        self.end.store(offset, Ordering::Release);
        self.start.store(offset, Ordering::Release);
        self.high_watermark.store(offset, Ordering::Release);
    }
}
