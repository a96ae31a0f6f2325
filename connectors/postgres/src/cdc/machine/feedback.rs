//! What the server is told, and when: how far the log was received and stored. Also notices a server that has fallen silent.

use crate::{
    config::{FlushMode, StreamingConfig},
    error::{Error, Result},
};
use std::{io, time::Duration};

/// Longest silence towards the server, whatever the reader waits for.
const LONGEST_INTERVAL: Duration = Duration::from_secs(10);
/// Liveness of the server after which each acknowledgement asks it for a sign of life.
const ASK_AFTER: Duration = Duration::from_secs(15);
/// Liveness of the server after which the connection counts as broken.
const BROKEN_AFTER: Duration = Duration::from_secs(90);

/// The command to send a status to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledgement {
    /// End of what was received.
    pub received: u64,
    /// The server may forget the log before this position.
    pub stored: u64,
    /// Whether the server has to answer.
    pub ask: bool,
}

/// The two directions of the replication session's signs of life. Times are those of `Now::elapsed`.
#[derive(Debug)]
pub(crate) struct Feedback {
    /// Whether the server is told what is stored. Otherwise the user moves the slot.
    acknowledges: bool,
    interval: Duration,
    received: u64,
    acknowledged: u64,
    sent_at: Duration,
    heard_at: Duration,
}

impl Feedback {
    /// For a stream that begins now at `from`. The server ends a session that is silent for `server_timeout`, unless that is zero.
    pub(crate) fn new(config: &StreamingConfig, server_timeout: Duration, from: u64, now: Duration) -> Self {
        let longest =
            if server_timeout.is_zero() { LONGEST_INTERVAL } else { LONGEST_INTERVAL.min(server_timeout / 3) };
        Self {
            acknowledges: config.flush_mode != FlushMode::Manual && config.flush_lsn_source,
            interval: config.status_interval.min(longest).max(Duration::from_millis(100)),
            received: from,
            acknowledged: 0,
            sent_at: now,
            heard_at: now,
        }
    }

    /// A frame with this position came.
    pub(crate) fn received(&mut self, lsn: u64) {
        self.received = self.received.max(lsn);
    }

    /// Bytes came from the server.
    pub(crate) fn heard(&mut self, now: Duration) {
        self.heard_at = now;
    }

    /// The reader did not listen for this long, so that time is not the server's silence.
    pub(crate) fn was_busy(&mut self, time: Duration) {
        self.heard_at += time;
    }

    /// When the server has to hear of the reader at the latest.
    pub(crate) fn deadline(&self) -> Duration {
        self.sent_at + self.interval
    }

    /// Whether more is `stored` than the server knows, or the deadline has come.
    pub(crate) fn is_due(&self, stored: u64, now: Duration) -> bool {
        (self.acknowledges && stored > self.acknowledged) || now >= self.deadline()
    }

    /// The status to send now. Only a stored position is ever acknowledged (invariant 7).
    pub(crate) fn acknowledge(&mut self, stored: u64, now: Duration) -> Acknowledgement {
        let stored = if self.acknowledges { stored } else { 0 };
        (self.acknowledged, self.sent_at) = (self.acknowledged.max(stored), now);
        Acknowledgement { received: self.received, stored, ask: now > self.heard_at + ASK_AFTER }
    }

    /// Fails when the server has been silent for too long.
    pub(crate) fn check_silence(&self, now: Duration) -> Result<()> {
        if now > self.heard_at + BROKEN_AFTER {
            return Err(Error::Broken(io::Error::new(io::ErrorKind::TimedOut, "the server has stopped responding")));
        }
        Ok(())
    }
}
