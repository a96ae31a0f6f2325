//! When a task commits its tables. Pure state.

use levada_backoff::Backoff;
use std::time::{Duration, Instant};

/// The retry backoff while records wait for another task's commit. It is capped at the commit interval.
const WHILE_WAITING: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(3600));

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// When the interval began; `None` if nothing is buffered.
    since: Option<Instant>,
    /// A wait that is shorter than the interval.
    sooner: Option<Duration>,
    /// Commits in a row that left records waiting.
    incomplete_commits: u32,
    /// How long the last round of commits took.
    round: Duration,
}

impl Schedule {
    pub(crate) fn buffered(&mut self, now: impl FnOnce() -> Instant) {
        self.since.get_or_insert_with(now);
    }

    pub(crate) fn has_records(&self) -> bool {
        self.since.is_some()
    }

    /// Makes the next commit due immediately, because the task may be about to end.
    pub(crate) fn hurry(&mut self) {
        self.sooner = Some(Duration::ZERO);
    }

    pub(crate) fn is_due(&self, now: Instant, interval: Duration, is_stopping: bool) -> bool {
        // The round lies within the interval. A slow one still leaves half of it for reading.
        let reading = interval.saturating_sub(self.round).max(interval / 2);
        let wait = self.sooner.map_or(reading, |sooner| sooner.min(reading));
        self.since.is_some_and(|since| is_stopping || now.saturating_duration_since(since) >= wait)
    }

    pub(crate) fn succeeded(&mut self, now: Instant, round: Duration, is_complete: bool) {
        let before = std::mem::replace(self, Self { round, ..Self::default() }).incomplete_commits;
        if !is_complete {
            (self.since, self.sooner) = (Some(now), Some(WHILE_WAITING.delay(before)));
            self.incomplete_commits = before.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_due_after_the_interval_and_sooner_while_records_are_left() {
        let (start, mut schedule) = (Instant::now(), Schedule::default());
        let first_due_ms = |schedule: &Schedule| {
            let is_due = |ms: &u64| schedule.is_due(start + Duration::from_millis(*ms), Duration::from_secs(2), false);
            (0..5000).step_by(250).find(is_due)
        };
        assert_eq!(first_due_ms(&schedule), None);
        schedule.buffered(|| start);
        schedule.buffered(|| start + Duration::from_secs(1));
        assert_eq!(first_due_ms(&schedule), Some(2000));
        for expected in [250, 500] {
            schedule.succeeded(start, Duration::ZERO, false);
            assert_eq!(first_due_ms(&schedule), Some(expected));
        }
        for (round_ms, expected) in [(500, 1500), (9000, 1000)] {
            schedule.succeeded(start, Duration::from_millis(round_ms), true);
            schedule.buffered(|| start);
            assert_eq!(first_due_ms(&schedule), Some(expected));
        }
        schedule.succeeded(start, Duration::ZERO, true);
        assert!(first_due_ms(&schedule).is_none() && !schedule.is_due(start, Duration::ZERO, true));
    }
}
