//! The pure decision whether a task may process its next record while some of its partitions have no fetched records.
//!
//! Records of several partitions are processed in timestamp order. So a task waits for a partition that still has
//! records at the broker. For a partition without any, it waits up to `max.task.idle.ms`.

use crate::task::Input;

/// Tracks the empty partitions of one task.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// Since when each partition has had no records, neither buffered nor at the broker. Wall-clock time in ms.
    empty_since: Vec<Option<i64>>,
}

impl Readiness {
    /// Whether the task may proceed. `idle` is `max.task.idle.ms`, where `None` never waits. `lag` returns the number
    /// of a partition's records that the task has yet to receive, or `None` before the first fetch. `now` is wall-clock
    /// time in ms.
    pub(super) fn check(
        &mut self,
        inputs: &[Input],
        idle: Option<i64>,
        now: i64,
        lag: impl Fn(&Input) -> Option<i64>,
    ) -> bool {
        let Some(idle) = idle else { return true };
        self.empty_since.resize(inputs.len(), None);
        let mut is_ready = true;
        for (input, since) in inputs.iter().zip(&mut self.empty_since) {
            if !input.queue.is_empty() {
                *since = None;
            } else if lag(input).is_some_and(|lag| lag <= 0) {
                is_ready &= now - *since.get_or_insert(now) >= idle;
            } else {
                *since = None;
                is_ready = false;
            }
        }
        is_ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::Waiting;

    fn inputs(waiting: [usize; 2]) -> Vec<Input> {
        let input = |(partition, records): (usize, &usize)| {
            let mut input = Input::new("t".into(), partition as i32, 0);
            for offset in 0..*records as i64 {
                input.queue.push_back(Waiting { offset, ..Waiting::default() });
            }
            input
        };
        waiting.iter().enumerate().map(input).collect()
    }

    #[test]
    fn a_task_waits_for_records_that_are_at_the_broker() {
        let mut readiness = Readiness::default();
        let mut check = |waiting, lag, idle| readiness.check(&inputs(waiting), idle, 0, |_| lag);
        assert!(check([1, 1], None, Some(0)), "both have records");
        assert!(!check([1, 0], None, Some(0)), "nothing is known of the second");
        assert!(!check([1, 0], Some(5), Some(0)), "the second has records at the broker");
        assert!(check([1, 0], Some(0), Some(0)), "the second has none");
        assert!(check([1, 0], Some(5), None), "the task never waits");
    }

    #[test]
    fn an_empty_partition_is_waited_for_as_long_as_the_setting_says() {
        let mut readiness = Readiness::default();
        let mut check = |waiting, now| readiness.check(&inputs(waiting), Some(100), now, |_| Some(0));
        assert_eq!([check([1, 0], 10), check([1, 0], 109), check([1, 0], 110)], [false, false, true]);
        assert_eq!([check([1, 1], 120), check([0, 1], 130), check([0, 1], 230)], [true, false, true]);
    }
}
