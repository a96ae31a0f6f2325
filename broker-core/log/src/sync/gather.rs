//! Delays a sync briefly so that it covers more appends.
//!
//! A producer with several batches in flight sends as many new batches as were just acknowledged. If a sync starts at
//! the first of them, the rest need another sync. That doubles the number of syncs and the latency of most batches. So
//! a sync waits until as many batches are written as were pending when the previous sync ended. It waits at most half
//! the duration of a sync, counted from that end, because a later append is not a reaction to the acknowledgements.
//! With one batch in flight, there is no wait.

use levada_env::disk::Gate;
use levada_env::time::Duration;
use levada_env::{Env, Instant};
use parking_lot::Mutex;

/// The maximum delay of a sync.
pub(super) const LONGEST: Duration = Duration::from_millis(1);

/// The maximum number of syncs that skip the delay after useless waits.
const MAX_SKIPPED: u32 = 63;

/// Counts the batches that wait for a sync, for one partition or one log directory.
#[derive(Debug, Default)]
pub(super) struct Gather {
    state: Mutex<State>,
    gate: Gate,
}

#[derive(Debug, Default)]
struct State {
    /// Batches written that no sync has covered.
    pending: u64,
    /// The value of `pending` when the last sync ended, including what that sync covered.
    window: u64,
    /// The deadline for delaying the next sync.
    until: Option<Instant>,
    /// The average duration of a sync.
    takes: Duration,
    waiting: bool,
    /// The number of syncs that skip the delay, because the last wait was useless.
    skip: u32,
    /// The last value given to `skip`. It doubles with each useless wait.
    penalty: u32,
}

impl State {
    /// Ends a wait. If the expected batches did not arrive, backs off exponentially.
    fn waited(&mut self) {
        let was_useless = std::mem::take(&mut self.waiting);
        self.penalty = if was_useless { (self.penalty * 2 + 1).min(MAX_SKIPPED) } else { 0 };
        self.skip = self.penalty;
    }
}

impl Gather {
    /// Counts written batches that need a sync.
    pub(super) fn written(&self, batches: u64) {
        let mut state = self.state.lock();
        state.pending += batches;
        if state.waiting && state.pending >= state.window {
            state.waiting = false;
            self.gate.open();
        }
    }

    /// Waits for the expected batches. Called on a disk thread before a sync.
    pub(super) fn wait(&self, env: &Env) {
        let limit = {
            let mut state = self.state.lock();
            let Some(until) = state.until.filter(|_| state.pending < state.window) else { return };
            let limit = until.saturating_duration_since(env.clock.now());
            if limit.is_zero() {
                return;
            }
            if state.skip > 0 {
                state.skip -= 1;
                return;
            }
            state.waiting = true;
            self.gate.close();
            limit
        };
        env.disk.wait_at(&self.gate, limit);
        self.state.lock().waited();
    }

    /// The number of batches that a sync starting now would cover, for [`Gather::ended`].
    pub(super) fn pending(&self) -> u64 {
        self.state.lock().pending
    }

    /// Records a finished sync that covered `covered` batches. Call it before sending acknowledgements, which trigger
    /// new appends.
    pub(super) fn ended(&self, covered: u64, began: Instant, now: Instant) {
        let mut state = self.state.lock();
        state.window = state.pending;
        state.pending = state.pending.saturating_sub(covered);
        state.takes = (state.takes * 7 + now.duration_since(began)) / 8;
        state.until = Some(now + (state.takes / 2).min(LONGEST));
    }

    /// Subtracts batches that another kind of sync covered.
    pub(super) fn covered_elsewhere(&self, batches: u64) {
        let mut state = self.state.lock();
        state.pending = state.pending.saturating_sub(batches);
    }
}

#[cfg(test)]
mod tests {
    use levada_env::RealDisk;
    use levada_env::{RealClock, SystemRng};
    use std::sync::Arc;

    use super::*;

    fn env() -> Env {
        Env { clock: Arc::new(RealClock), rng: Arc::new(SystemRng), disk: Arc::new(RealDisk::new()) }
    }

    /// A sync that took an hour has just ended.
    fn after_a_sync(covered: u64, written_meanwhile: u64) -> Gather {
        let gather = Gather::default();
        gather.written(covered);
        let pending = gather.pending();
        gather.written(written_meanwhile);
        let now = Instant::now() + Duration::from_secs(7200);
        gather.ended(pending, now - Duration::from_secs(3600), now);
        gather
    }

    fn would_wait(gather: &Gather) -> bool {
        let state = gather.state.lock();
        state.pending < state.window
    }

    #[test]
    fn waits_for_as_many_batches_as_were_in_flight() {
        let gather = after_a_sync(1, 4);
        assert!(would_wait(&gather), "4 of 5 are there");
        gather.written(1);
        assert!(!would_wait(&gather));
    }

    #[test]
    fn one_batch_at_a_time_is_never_held_back() {
        let gather = after_a_sync(1, 0);
        gather.written(1);
        assert!(!would_wait(&gather));
        gather.wait(&env());
    }

    #[test]
    fn a_late_append_is_not_delayed() {
        let gather = after_a_sync(5, 0);
        gather.written(1);
        let mut state = gather.state.lock();
        assert!(state.pending < state.window);
        state.until = Some(Instant::now());
        drop(state);
        gather.wait(&env());
    }

    #[test]
    fn the_batch_that_completes_the_window_ends_the_wait() {
        let gather = Arc::new(after_a_sync(2, 0));
        let other = Arc::clone(&gather);
        let writer = levada_env::thread::spawn("writer", move || {
            other.written(1);
            other.written(1);
        });
        // This would take two hours if the writer did not end the wait.
        gather.wait(&env());
        writer.unwrap().join().unwrap();
        assert_eq!(gather.pending(), 2);
    }
}
