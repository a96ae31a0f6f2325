//! Decides whether a repair waits for a stalled connector. Rewriting many tables can stall a slow target for a while,
//! which needs no person. Pure.

use levada_env::{Instant, time::Duration};

/// A stall that lasts longer is left to a person.
const MAX_STALL: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct StallTimeout {
    has_seen_work: bool,
    stalled_since: Option<Instant>,
}

impl StallTimeout {
    /// Notes that the repair or the worker is correcting tables. Without that, a stall has another cause.
    pub(super) fn note_work(&mut self) {
        self.has_seen_work = true;
    }

    pub(super) fn waits(&mut self, is_stalled: bool, now: Instant) -> bool {
        if !is_stalled || !self.has_seen_work {
            self.stalled_since = None;
            return false;
        }

        now < *self.stalled_since.get_or_insert(now) + MAX_STALL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_stall_after_some_work_is_awaited() {
        let start = Instant::now();
        let mut stall_timeout = StallTimeout::default();
        assert!(!stall_timeout.waits(true, start));

        stall_timeout.note_work();
        assert!(stall_timeout.waits(true, start));
        assert!(!stall_timeout.waits(true, start + MAX_STALL));

        assert!(!stall_timeout.waits(false, start + MAX_STALL));
        assert!(stall_timeout.waits(true, start + MAX_STALL));
    }
}
