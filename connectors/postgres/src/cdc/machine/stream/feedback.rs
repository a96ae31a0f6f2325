//! Schedules the status updates that report the received and the stored position to the server. Also detects a silent
//! server.

use crate::{
    config::StreamingConfig,
    error::{Error, Result},
};
use std::{io, time::Duration};

/// The maximum interval between status updates, even while the reader is blocked.
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// After the server has been silent for this long, each status update requests a reply.
const REQUEST_REPLY_AFTER: Duration = Duration::from_secs(15);
/// After the server has been silent for this long, the connection counts as broken.
const BROKEN_AFTER: Duration = Duration::from_secs(90);

/// A status update for the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledgement {
    /// End of what was received.
    pub received: u64,
    /// The server may discard the WAL before this position.
    pub stored: u64,
    /// Whether the server has to reply.
    pub request_reply: bool,
}

/// The liveness of the replication session in both directions. Times are those of `Now::elapsed`.
#[derive(Debug)]
pub(crate) struct Feedback {
    /// Whether the stored position is confirmed to the server. Otherwise the user advances the slot.
    acknowledges: bool,
    interval: Duration,
    received: u64,
    acknowledged: u64,
    sent_at: Duration,
    last_received_at: Duration,
}

impl Feedback {
    /// For a stream that begins now at `from`. The server ends a session that is silent for `server_timeout`, unless that is zero.
    pub(crate) fn new(config: &StreamingConfig, server_timeout: Duration, from: u64, now: Duration) -> Self {
        let longest = if server_timeout.is_zero() { MAX_INTERVAL } else { MAX_INTERVAL.min(server_timeout / 3) };
        Self {
            acknowledges: config.confirms(),
            interval: config.status_interval.min(longest).max(Duration::from_millis(100)),
            received: from,
            acknowledged: 0,
            sent_at: now,
            last_received_at: now,
        }
    }

    /// Records the position of a received frame.
    pub(crate) fn received(&mut self, lsn: u64) {
        self.received = self.received.max(lsn);
    }

    /// Records that the server has sent data.
    pub(crate) fn bytes_received(&mut self, now: Duration) {
        self.last_received_at = now;
    }

    /// Discounts time in which the reader was not reading, which is not silence of the server.
    pub(crate) fn was_busy(&mut self, time: Duration) {
        self.last_received_at += time;
    }

    /// When the next status update is due.
    pub(crate) fn deadline(&self) -> Duration {
        self.sent_at + self.interval
    }

    /// Whether `stored` is ahead of the last update, or the deadline has passed.
    pub(crate) fn is_due(&self, stored: u64, now: Duration) -> bool {
        (self.acknowledges && stored > self.acknowledged) || now >= self.deadline()
    }

    /// Whether an earlier update has confirmed `lsn`.
    pub(crate) fn has_confirmed(&self, lsn: u64) -> bool {
        lsn <= self.acknowledged
    }

    /// The status to send now. Only a stored position is ever acknowledged (invariant 7).
    pub(crate) fn acknowledge(&mut self, stored: u64, now: Duration) -> Acknowledgement {
        let stored = if self.acknowledges { stored } else { 0 };
        (self.acknowledged, self.sent_at) = (self.acknowledged.max(stored), now);
        Acknowledgement {
            received: self.received,
            stored,
            request_reply: now > self.last_received_at + REQUEST_REPLY_AFTER,
        }
    }

    /// Fails when the server has been silent for too long.
    pub(crate) fn check_silence(&self, now: Duration) -> Result<()> {
        if now > self.last_received_at + BROKEN_AFTER {
            return Err(Error::Broken(io::Error::new(io::ErrorKind::TimedOut, "the server has stopped responding")));
        }
        Ok(())
    }
}
