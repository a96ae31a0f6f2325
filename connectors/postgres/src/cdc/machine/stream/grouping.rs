//! Reads a live stream's transactions in groups, if the worker commits at an interval (`commit.interval.ms`).
//!
//! No reader sees a change before that commit. Reading each transaction on arrival would only wake two threads, and build an offset
//! that the next one replaces. So a light stream stays in the socket until the commit, and a heavier one for a short pause.
//! Times are those of `Now::elapsed`.

use std::time::Duration;

/// A stream with more bytes between two commits could fill the socket's buffers, so it gets only short pauses.
const MAX_BYTES: usize = 32 << 10;
/// A short pause. The latency of a change grows by at most this.
const SHORT_PAUSE: Duration = Duration::from_millis(20);
/// A stream with more bytes in one group could fill the buffers even then, and is read without pauses for [`BUSY_FOR`].
const MAX_GROUP_BYTES: usize = 64 << 10;
const BUSY_FOR: Duration = Duration::from_secs(1);
/// The time before the commit in which the changes reach the worker.
const LEAD: Duration = Duration::from_millis(5);
/// A server that shuts down waits for the reply to its keepalive (invariant 14).
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Decides until when the socket is not read.
#[derive(Debug, Default)]
pub(crate) struct Grouping {
    interval: Duration,
    /// The size of the messages since the last commit.
    bytes: usize,
    /// The size of those since the socket was last drained.
    group_bytes: usize,
    busy_until: Duration,
    paused_until: Option<Duration>,
}

impl Grouping {
    pub(crate) fn new(commit_interval: Option<Duration>) -> Self {
        Self { interval: commit_interval.unwrap_or_default(), ..Self::default() }
    }

    pub(crate) fn received(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.group_bytes = self.group_bytes.saturating_add(bytes);
    }

    /// Notes that all received transactions are handled, and that nothing waits for the stream.
    pub(crate) fn drained(&mut self, now: Duration) {
        let bytes = std::mem::take(&mut self.group_bytes);

        if bytes >= MAX_GROUP_BYTES {
            self.busy_until = now + BUSY_FOR;
        } else if bytes > 0 && now >= self.busy_until {
            self.paused_until = self.paused_until.max(Some(now + self.interval.min(SHORT_PAUSE)));
        }
    }

    /// Notes that the worker has committed.
    pub(crate) fn committed(&mut self, now: Duration) {
        let is_light = (1..MAX_BYTES).contains(&std::mem::take(&mut self.bytes));
        self.paused_until = is_light.then_some(now + self.interval.saturating_sub(LEAD).min(MAX_PAUSE));
    }

    /// Ends the pause, because something waits for the stream.
    pub(crate) fn resume(&mut self) {
        self.paused_until = None;
    }

    pub(crate) fn paused_until(&self) -> Option<Duration> {
        self.paused_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_light_stream_pauses_and_only_until_shortly_before_the_next_commit() {
        let pause_ms = |interval_ms: Option<u64>, bytes| {
            let mut grouping = Grouping::new(interval_ms.map(Duration::from_millis));
            grouping.received(bytes);
            grouping.committed(Duration::ZERO);
            grouping.paused_until().unwrap_or_default().as_millis()
        };
        assert_eq!([0, 1000, MAX_BYTES].map(|bytes| pause_ms(Some(100), bytes)), [0, 95, 0]);
        assert_eq!([None, Some(3), Some(5000)].map(|interval| pause_ms(interval, 1000)), [0, 0, 500]);
    }

    #[test]
    fn a_group_is_followed_by_a_short_pause_unless_the_stream_is_busy_or_each_change_is_committed() {
        let pause_ms = |interval_ms: Option<u64>, groups: &[(u64, usize)]| {
            let mut grouping = Grouping::new(interval_ms.map(Duration::from_millis));
            let mut now = Duration::ZERO;
            for (at_ms, bytes) in groups {
                now = Duration::from_millis(*at_ms);
                grouping.received(*bytes);
                grouping.drained(now);
            }
            grouping.paused_until().unwrap_or_default().saturating_sub(now).as_millis()
        };

        assert_eq!([None, Some(3), Some(1000)].map(|interval| pause_ms(interval, &[(0, 100)])), [0, 3, 20]);
        assert_eq!(pause_ms(Some(1000), &[(0, 0)]), 0);
        assert_eq!([999, 1000].map(|at_ms| pause_ms(Some(1000), &[(0, MAX_GROUP_BYTES), (at_ms, 100)])), [0, 20]);
    }
}
