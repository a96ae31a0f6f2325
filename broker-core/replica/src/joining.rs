//! The followers that a leader has told to continue after the uploaded records.
//!
//! For a while each keeps its offset, and the leader keeps its segments from there on. Otherwise every upload would overtake
//! the follower, and make it begin again.

use std::collections::BTreeMap;

use levada_broker_tier::UploadedEnd;
use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;

/// How long a follower may delay the leader's local retention.
const HOLD: Duration = Duration::from_secs(20);

/// By leader epoch and follower, where it continues and when that ends.
#[derive(Debug, Default)]
pub(super) struct JoiningFollowers(Mutex<BTreeMap<(i32, i32), (UploadedEnd, Instant)>>);

impl JoiningFollowers {
    /// Where a follower continues: at the offset that it was given before if that is at least `lowest`, or else at `newest`.
    pub(super) fn assign(&self, follower: (i32, i32), newest: UploadedEnd, lowest: i64, now: Instant) -> UploadedEnd {
        let mut joining = self.0.lock();
        let given = joining.get(&follower).copied().filter(|(end, until)| end.offset >= lowest && now < *until);
        let (end, until) = given.unwrap_or((newest, now + HOLD));
        joining.insert(follower, (end, until));
        UploadedEnd { log_start_offset: newest.log_start_offset, ..end }
    }

    /// Ends the hold of a follower that has caught up.
    pub(super) fn release(&self, follower: (i32, i32)) {
        self.0.lock().remove(&follower);
    }

    /// The offset from which the leader of `epoch` keeps its segments.
    pub(super) fn held_from(&self, epoch: i32, now: Instant) -> i64 {
        let mut joining = self.0.lock();
        joining.retain(|(of, _), (_, until)| *of == epoch && now < *until);
        joining.values().map(|(end, _)| end.offset).min().unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_keeps_its_offset_through_later_uploads_for_a_limited_time() {
        let (joining, now) = (JoiningFollowers::default(), Instant::now());
        let assign = |offset, lowest| {
            joining.assign((1, 3), UploadedEnd { log_start_offset: 0, offset, last_epoch: 1 }, lowest, now).offset
        };
        assert_eq!([assign(10, 5), assign(20, 10), joining.held_from(1, now)], [10, 10, 10]);
        assert_eq!([assign(30, 11), joining.held_from(1, now + HOLD)], [30, i64::MAX]);
    }
}
