//! Converts a monotonic time to the time that the wall clock showed then.
//!
//! The wall clock steps forward when it is corrected, and when a suspended machine resumes. Earlier evidence must not
//! move with it, because it would claim the changes that the database has committed in between.

use std::collections::VecDeque;

/// A smaller step is the rounding of the two clocks.
const TOLERANCE_MS: i64 = 10;
/// The steps that are kept apart (invariant 9).
const MAX_STEPS: usize = 64;

/// A step forward.
#[derive(Clone, Debug)]
struct Step {
    /// The monotonic time of the first reading after it.
    seen_at_ms: i64,
    earlier_offset_ms: i64,
}

/// The history of the wall clock's offset from the monotonic clock. In doubt, it returns the earlier time.
#[derive(Clone, Debug)]
pub struct WallClock {
    offset_ms: i64,
    steps: VecDeque<Step>,
}

impl WallClock {
    /// A clock that shows `origin_ms` at the monotonic time 0.
    pub fn new(origin_ms: i64) -> Self {
        Self { offset_ms: origin_ms, steps: VecDeque::new() }
    }

    /// Takes a reading of both clocks. Read the monotonic one first.
    pub fn observe(&mut self, now_ms: i64, wall_ms: i64) {
        let offset_ms = wall_ms.saturating_sub(now_ms);
        if offset_ms.saturating_sub(self.offset_ms) <= TOLERANCE_MS {
            self.offset_ms = self.offset_ms.min(offset_ms);
            return;
        }

        self.steps.push_back(Step { seen_at_ms: now_ms, earlier_offset_ms: self.offset_ms });
        self.offset_ms = offset_ms;

        if self.steps.len() > MAX_STEPS
            && let Some(oldest) = self.steps.pop_front()
            && let Some(next) = self.steps.front_mut()
        {
            next.earlier_offset_ms = next.earlier_offset_ms.min(oldest.earlier_offset_ms);
        }
    }

    /// The wall-clock time of a monotonic time.
    pub fn time_at(&self, at_ms: i64) -> i64 {
        let later_steps = self.steps.iter().filter(|step| step.seen_at_ms >= at_ms);
        let offset_ms = later_steps.map(|step| step.earlier_offset_ms).fold(self.offset_ms, i64::min);

        at_ms.saturating_add(offset_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_forward_moves_only_later_times() {
        let mut clock = WallClock::new(1000);
        clock.observe(20, 9020);

        assert_eq!([10, 30].map(|at| clock.time_at(at)), [1010, 9030]);
    }

    #[test]
    fn a_step_back_leaves_no_time_in_the_future() {
        let mut clock = WallClock::new(1000);
        clock.observe(20, 9020);
        clock.observe(40, 540);

        assert_eq!([10, 30].map(|at| clock.time_at(at)), [510, 530]);
    }

    #[test]
    fn many_steps_are_bounded_and_never_overstate() {
        let mut clock = WallClock::new(0);
        (1..1000).for_each(|now| clock.observe(now, now * 100));

        assert_eq!(clock.steps.len(), MAX_STEPS);
        assert!((0..1000).all(|at| clock.time_at(at) <= at * 100));
    }
}
