//! Punctuation: periodic calls to a processor, in stream time or wall-clock time.

use crate::ids::NodeId;

/// Which clock a timer follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunctuationType {
    /// The largest timestamp that the task has seen, or its watermark downstream of a repartition topic. It does not
    /// advance without new records.
    StreamTime,
    /// The system time.
    WallClockTime,
}

/// A timer of one node.
#[derive(Clone, Copy, Debug)]
struct Timer {
    node: NodeId,
    id: usize,
    clock: PunctuationType,
    interval: i64,
    next: i64,
}

/// All timers of a task.
#[derive(Debug, Default)]
pub(super) struct Timers {
    timers: Vec<Timer>,
    next_id: usize,
}

impl Timers {
    /// Starts a timer; `now` is wall-clock time in ms. A stream time timer fires with the first record, and then at
    /// multiples of its interval.
    pub(super) fn start(&mut self, node: NodeId, clock: PunctuationType, interval: i64, now: i64) -> usize {
        self.next_id += 1;
        let interval = interval.max(1);
        let next = if clock == PunctuationType::StreamTime { 0 } else { now.saturating_add(interval) };
        self.timers.push(Timer { node, id: self.next_id, clock, interval, next });
        self.next_id
    }

    pub(super) fn stop(&mut self, id: usize) {
        self.timers.retain(|timer| timer.id != id);
    }

    /// A timer that is due at the time of its node. Ticks that were missed count as one.
    pub(super) fn due(&mut self, clock: PunctuationType, time: impl Fn(NodeId) -> i64) -> Option<(NodeId, usize)> {
        let due = self.timers.iter_mut().filter(|timer| timer.clock == clock && timer.next <= time(timer.node));
        let timer = due.min_by_key(|timer| timer.next)?;
        let missed = (time(timer.node) - timer.next) / timer.interval;
        timer.next = timer.next.saturating_add((missed + 1).saturating_mul(timer.interval));
        Some((timer.node, timer.id))
    }

    /// When the next wall clock timer is due, in ms.
    pub(super) fn next_wall_clock(&self) -> Option<i64> {
        let timers = self.timers.iter().filter(|timer| timer.clock == PunctuationType::WallClockTime);
        timers.map(|timer| timer.next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_ticks_are_one_call() {
        let mut timers = Timers::default();
        let id = timers.start(3, PunctuationType::StreamTime, 10, 1_000);
        let mut due = |time| timers.due(PunctuationType::StreamTime, |_| time);
        assert_eq!(
            [due(5), due(9), due(35), due(36), due(40)],
            [Some((3, id)), None, Some((3, id)), None, Some((3, id))]
        );
    }
}
