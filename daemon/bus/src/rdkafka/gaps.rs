//! The offsets of one partition for which librdkafka delivered no record, until their cause is known. Pure.

use levada_kafka_wire::records::BatchHeader;
use std::{collections::VecDeque, ops::Range};

/// The gaps of one poll. Compaction and transactions leave gaps too, so only a loss marker shows lost records.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// In the order of their offsets.
    unchecked: VecDeque<Range<i64>>,
    /// An earlier check has read ahead to this offset without finding a loss marker.
    intact_end_offset: i64,
    has_failed: bool,
}

impl Gaps {
    /// Adds the offsets between two records. The range is usually empty.
    pub(super) fn add(&mut self, offsets: Range<i64>) {
        let unknown = offsets.start.max(self.intact_end_offset)..offsets.end;
        if !unknown.is_empty() {
            self.unchecked.push_back(unknown);
        }
    }

    pub(super) fn first_unchecked(&self) -> Option<i64> {
        self.unchecked.front().map(|gap| gap.start)
    }

    /// Checks the gaps against the `batches` that a fetch of [`Self::first_unchecked`] returned. Returns the lost offsets.
    pub(super) fn check(&mut self, batches: &[BatchHeader]) -> Vec<Range<i64>> {
        let Some(end_offset) = batches.last().map(BatchHeader::next_offset) else { return Vec::new() };
        let markers = || batches.iter().filter(|batch| batch.is_loss_marker());

        let mut lost = Vec::new();
        for marker in markers() {
            let overlap = |gap: &Range<i64>| gap.start.max(marker.base_offset)..gap.end.min(marker.next_offset());
            lost.extend(self.unchecked.iter().map(overlap).filter(|offsets| !offsets.is_empty()));
        }

        if self.first_unchecked().is_some_and(|first| first < end_offset) {
            self.has_failed = false;
        }
        self.intact_end_offset = markers().next().map_or(end_offset, |marker| marker.base_offset);
        self.unchecked.retain_mut(|gap| {
            gap.start = gap.start.max(end_offset);
            gap.start < gap.end
        });
        lost
    }

    pub(super) fn clear(&mut self) {
        self.unchecked.clear();
    }

    /// Drops the gaps after a failed check, and returns whether the consumer should read them again. It does so only
    /// once, so that a check that always fails cannot stall a sink.
    pub(super) fn fail(&mut self) -> bool {
        self.clear();
        !std::mem::replace(&mut self.has_failed, true)
    }

    /// Forgets what was read ahead, because the position may have moved back.
    pub(super) fn forget_read_ahead(&mut self) {
        self.intact_end_offset = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker(offsets: Range<i64>) -> BatchHeader {
        BatchHeader::loss_marker(offsets, 0)
    }

    /// A batch that compaction has emptied.
    fn compacted(offsets: Range<i64>) -> BatchHeader {
        BatchHeader { base_timestamp: -1, ..marker(offsets) }
    }

    #[test]
    fn only_the_marked_part_of_a_gap_is_lost() {
        let mut gaps = Gaps::default();
        gaps.add(2..20);

        assert_eq!(gaps.check(&[marker(0..4), compacted(4..6), marker(8..9)]), [2..4, 8..9]);
        assert_eq!(gaps.first_unchecked(), Some(9));
        assert!(gaps.check(&[compacted(25..30)]).is_empty());
        assert_eq!(gaps.first_unchecked(), None);
    }

    #[test]
    fn one_check_covers_later_gaps_up_to_the_next_marker() {
        let mut gaps = Gaps::default();
        gaps.add(2..3);
        assert!(gaps.check(&[compacted(2..10), marker(10..12), compacted(12..20)]).is_empty());

        gaps.add(5..6);
        gaps.add(9..12);
        assert_eq!(gaps.first_unchecked(), Some(10));
    }

    #[test]
    fn a_failed_check_is_repeated_once() {
        let mut gaps = Gaps::default();
        assert!(gaps.fail());
        assert!(!gaps.fail());

        gaps.add(2..3);
        gaps.check(&[compacted(2..3)]);
        assert!(gaps.fail());
    }
}
