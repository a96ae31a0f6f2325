//! Decides what a follower does with the records that its leader lacks.
//!
//! These are normally an uncommitted tail, which is truncated (invariant 3). Acknowledged records are never just deleted (invariant 1).

/// A follower's log and its leader's disagree from `offset` on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Divergence {
    pub(super) offset: i64,
    /// The follower's high watermark.
    pub(super) high_watermark: i64,
    /// The end offset of the records that the follower may have acknowledged with `acks=1` while it was the leader.
    pub(super) acknowledged_end_offset: i64,
    /// An upper bound of the committed records in the leader's log.
    pub(super) leader_high_watermark: i64,
    /// The end offset of the follower's epochs in the leader's log. If it is at or above the follower's high watermark,
    /// the divergence may only mean that compaction removed an epoch on the leader.
    pub(super) leader_epoch_end_offset: i64,
    /// The leader was elected uncleanly, so the loss was accepted.
    pub(super) is_unclean: bool,
}

/// What a follower does with its diverging records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resolution {
    /// None of the records was acknowledged.
    Truncate,
    /// The leader's log prevails. The records are copied to another directory first.
    SetAside,
    /// The leader has lost committed records and committed nothing in their place: the follower takes over.
    Reclaim,
}

impl Divergence {
    pub(super) fn resolve(self) -> Resolution {
        let has_lost_records = self.offset.max(self.leader_epoch_end_offset) < self.high_watermark;
        if self.offset >= self.high_watermark.max(self.acknowledged_end_offset) {
            Resolution::Truncate
        } else if has_lost_records && !self.is_unclean && self.leader_high_watermark <= self.offset {
            Resolution::Reclaim
        } else {
            Resolution::SetAside
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unacknowledged_records_are_deleted() {
        let tail = Divergence {
            offset: 10,
            high_watermark: 10,
            acknowledged_end_offset: 0,
            leader_high_watermark: 10,
            leader_epoch_end_offset: 10,
            is_unclean: false,
        };
        assert_eq!(tail.resolve(), Resolution::Truncate);
        assert_eq!(Divergence { acknowledged_end_offset: 11, ..tail }.resolve(), Resolution::SetAside);
        let committed = Divergence { high_watermark: 11, ..tail };
        assert_eq!(committed.resolve(), Resolution::Reclaim);
        assert_eq!(Divergence { leader_epoch_end_offset: 11, ..committed }.resolve(), Resolution::SetAside);
        assert_eq!(Divergence { is_unclean: true, ..committed }.resolve(), Resolution::SetAside);
        assert_eq!(Divergence { leader_high_watermark: 11, ..committed }.resolve(), Resolution::SetAside);
    }
}
