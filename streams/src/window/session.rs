//! Session windows: the records of a key up to a period of inactivity.

use super::{SessionWindow, millis};
use std::time::Duration;

/// Windows that grow: a record joins a session that lies at most the gap away, and may merge two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionWindows {
    pub(crate) gap: i64,
    pub(crate) grace: i64,
}

impl SessionWindows {
    /// Sessions end after `gap` without a record, and take late records for another `grace`.
    pub fn of_inactivity_gap_and_grace(gap: Duration, grace: Duration) -> Self {
        Self { gap: millis(gap), grace: millis(grace) }
    }

    /// Sessions end after `gap` without a record, and have no grace period.
    pub fn of_inactivity_gap_with_no_grace(gap: Duration) -> Self {
        Self::of_inactivity_gap_and_grace(gap, Duration::ZERO)
    }
}

impl SessionWindow {
    /// The window that covers both.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self { start: self.start.min(other.start), end: self.end.max(other.end) }
    }
}
