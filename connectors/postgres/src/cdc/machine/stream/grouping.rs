//! Leaves a light stream in the socket until the worker's next commit (`commit.interval.ms`).
//!
//! No reader sees a change before that commit. Reading each transaction on arrival would only wake two threads, and build an offset
//! that the next one replaces. Times are those of `Now::elapsed`.

use std::time::Duration;

/// A stream with more bytes between two commits could fill the socket's buffers, so it is read without pauses.
const MAX_BYTES: usize = 32 << 10;
/// The time before the commit in which the changes reach the worker.
const LEAD: Duration = Duration::from_millis(5);
/// A server that shuts down waits for the reply to its keepalive (invariant 14).
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Decides until when the socket is not read.
#[derive(Debug, Default)]
pub(crate) struct Grouping {
    pause: Duration,
    /// The size of the messages since the last commit.
    bytes: usize,
    paused_until: Option<Duration>,
}

impl Grouping {
    pub(crate) fn new(commit_interval: Option<Duration>) -> Self {
        Self { pause: commit_interval.unwrap_or_default().saturating_sub(LEAD).min(MAX_PAUSE), ..Self::default() }
    }

    pub(crate) fn received(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Notes that the worker has committed.
    pub(crate) fn committed(&mut self, now: Duration) {
        let is_light = (1..MAX_BYTES).contains(&std::mem::take(&mut self.bytes));
        self.paused_until = is_light.then_some(now + self.pause);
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
}
