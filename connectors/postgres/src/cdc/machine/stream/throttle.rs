//! Pauses between reads while a local server sends a backlog. That makes catching up about a tenth faster.
//!
//! A server with a backlog sends each change in a separate system call. On the loopback interface, that call also
//! delivers the change if the reader's socket buffer has space, which costs the server as much as decoding the change.
//! While the buffer is full, the call is cheap and the changes are delivered together later. So the reader drains the
//! socket and then pauses. A reader that is slower than the server never drains the socket, and so never pauses.

use super::grouping::Grouping;
use std::time::Duration;

/// The delay between commit and send, in microseconds, above which the server has a backlog.
const FAR_BEHIND: i64 = 1_000_000;
/// Longest pause.
const PAUSE: Duration = Duration::from_millis(20);
/// Bytes that fill the socket's buffers about half. After a larger burst, the pause is shorter in proportion.
const LARGE_BURST: usize = 512 << 10;
/// The minimum burst that makes a pause worthwhile. Bursts are smaller if the server only appears to lag because of
/// clock skew.
const MIN_BURST: usize = 32 << 10;
/// How long pauses are disabled after a burst that was too small.
const OFF_FOR: Duration = Duration::from_secs(1);

/// Decides when the stream is read next. Times are those of `Now::elapsed`.
#[derive(Debug)]
pub(crate) struct ReadThrottle {
    /// The pauses while there is no backlog.
    pub grouping: Grouping,
    /// Whether the server is on this machine.
    is_local: bool,
    on: bool,
    /// When the server sent the last message, in microseconds by its clock.
    sent: i64,
    /// Whether there was a pause since the throttle came on.
    paused: bool,
    next: Duration,
    /// Until when there are no pauses.
    off_until: Duration,
}

impl ReadThrottle {
    /// A throttle that is off, and stays off unless the server `is_local`.
    pub(crate) fn new(is_local: bool) -> Self {
        Self {
            grouping: Grouping::default(),
            is_local,
            on: false,
            sent: 0,
            paused: false,
            next: Duration::ZERO,
            off_until: Duration::ZERO,
        }
    }

    /// Records the send time of a message, in microseconds on the server's clock.
    pub(crate) fn sent(&mut self, micros: i64) {
        self.sent = micros;
    }

    /// That time of the last message.
    pub(crate) fn last_sent(&self) -> i64 {
        self.sent
    }

    /// Records the commit time of the transaction that the message began, on the same clock.
    pub(crate) fn began(&mut self, committed: i64, now: Duration) {
        let on = self.is_local && self.sent.saturating_sub(committed) > FAR_BEHIND && self.off_until <= now;
        self.paused &= on;
        self.on = on;
    }

    /// The server has sent all it had.
    pub(crate) fn caught_up(&mut self) {
        (self.on, self.paused) = (false, false);
    }

    /// Records that the socket was drained, and the size of that burst.
    pub(crate) fn read(&mut self, bytes: usize, now: Duration) {
        if self.paused && bytes < MIN_BURST {
            self.off_until = now + OFF_FOR;
            self.caught_up();
        } else {
            let share = LARGE_BURST as f64 / bytes.max(LARGE_BURST) as f64;
            (self.paused, self.next) = (true, now + PAUSE.mul_f64(share));
        }
    }

    /// The end of the pause, while the throttle is on. The socket has to be drained then.
    pub(crate) fn paused_until(&self) -> Option<Duration> {
        self.on.then_some(self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(7);

    /// The throttle after a transaction that was sent two seconds after its commit.
    fn behind(mut throttle: ReadThrottle) -> ReadThrottle {
        throttle.sent(5_000_000);
        throttle.began(3_000_000, NOW);
        throttle
    }

    #[test]
    fn throttles_only_while_the_server_has_a_backlog() {
        let mut throttle = ReadThrottle::new(true);
        for (sent, committed, on) in
            [(5_000_000, 4_900_000, false), (5_000_000, 3_000_000, true), (6_000_000, 5_999_000, false)]
        {
            throttle.sent(sent);
            throttle.began(committed, NOW);
            assert_eq!(throttle.on, on);
        }
        assert!(!behind(ReadThrottle::new(false)).on, "elsewhere");
    }

    #[test]
    fn throttling_ends_when_the_server_has_caught_up() {
        let mut throttle = behind(ReadThrottle::new(true));
        throttle.caught_up();
        assert!(!throttle.on);
    }

    #[test]
    fn stops_pausing_after_a_small_burst() {
        let mut throttle = behind(ReadThrottle::new(true));
        throttle.read(10, NOW);
        assert!(throttle.paused_until() > Some(NOW), "nothing came of a pause yet");
        throttle.read(MIN_BURST, NOW);
        assert!(behind(throttle).on);
        let mut throttle = behind(ReadThrottle::new(true));
        throttle.read(10, NOW);
        throttle.read(10, NOW);
        assert!(!throttle.on);
        assert!(!behind(throttle).on, "and not tried again at once");
    }

    #[test]
    fn large_bursts_shorten_the_pause() {
        let mut throttle = behind(ReadThrottle::new(true));
        throttle.read(10 * LARGE_BURST, NOW);
        assert!(throttle.paused_until().is_some_and(|end| end <= NOW + PAUSE / 10));
    }
}
