//! Decides when a task commits its offsets.

use super::TaskTimes;
use levada_env::Instant;
use std::time::Duration;

/// A source commits early after this many records, so that a crash of a fast source causes few duplicates.
const MANY_RECORDS: u64 = 10_000;
/// The minimum time between two early commits.
const MIN_GAP: Duration = Duration::from_millis(100);
/// The upper bound of that time when commits are slow.
const MAX_GAP: Duration = Duration::from_secs(1);
/// The pause before the next early commit is at least this many times the last commit's duration, up to [`MAX_GAP`].
const PAUSE_FACTOR: u32 = 20;

/// Decides when to commit. Pure: the caller supplies the time.
#[derive(Debug)]
pub(crate) struct CommitTimer {
    times: TaskTimes,
    last: Instant,
    /// When records last arrived.
    active: Instant,
    /// Records since the last commit that count towards an early commit.
    records: u64,
    /// The minimum time before the next early commit.
    min_gap: Duration,
}

impl CommitTimer {
    pub(crate) fn new(times: TaskTimes, now: Instant) -> Self {
        Self { times, last: now, active: now, records: 0, min_gap: MIN_GAP }
    }

    /// Notes that records have arrived.
    pub(crate) fn touch(&mut self, now: Instant) {
        self.active = now;
    }

    /// Adds records that a crash would duplicate.
    pub(crate) fn count(&mut self, records: u64) {
        self.records += records;
    }

    /// Notes a commit attempt that started at `began`.
    pub(crate) fn committed(&mut self, began: Instant, now: Instant) {
        (self.last, self.records) = (now, 0);
        self.min_gap = (now.saturating_duration_since(began) * PAUSE_FACTOR).clamp(MIN_GAP, MAX_GAP);
    }

    /// Whether a commit is due. That is the case at each flush interval, and several times a second while
    /// [`CommitTimer::count`] reports many records. It is also the case soon after the task has become idle with all
    /// records `settled`.
    pub(crate) fn is_due(&self, now: Instant, settled: bool) -> bool {
        let idle = settled && now.saturating_duration_since(self.active) >= self.times.idle_commit_delay;
        // An idle task that failed to commit tries again after a delay, not at once.
        let since = now.saturating_duration_since(self.last);
        since >= self.times.offset_flush_interval
            || (self.records >= MANY_RECORDS && since >= self.min_gap)
            || (idle && since >= self.times.idle_commit_delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_task_commits_soon_and_a_busy_one_at_the_interval() {
        let times = TaskTimes {
            offset_flush_interval: Duration::from_secs(60),
            idle_commit_delay: Duration::from_millis(100),
            ..TaskTimes::default()
        };
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut timer = CommitTimer::new(times, start);
        timer.touch(at(1000));
        assert!(!timer.is_due(at(1050), true));
        assert!(timer.is_due(at(1100), true));
        assert!(!timer.is_due(at(1100), false));
        assert!(timer.is_due(at(60_000), false));
        timer.count(9_999);
        assert!(!timer.is_due(at(5000), false));
        timer.count(1);
        assert!(timer.is_due(at(5000), false) && !timer.is_due(at(90), false), "many records, and not too often");
        timer.committed(at(60_000), at(60_000));
        assert!(!timer.is_due(at(62_000), false));
        assert!(!timer.is_due(at(60_050), true));
        timer.committed(at(60_000), at(60_100));
        timer.count(10_000);
        assert!(!timer.is_due(at(61_000), false) && timer.is_due(at(61_100), false), "a slow disk has its rest");
    }
}
