//! The time as an input of the machine. The shell reads the clocks, and tests supply their own values.

use std::time::Duration;

/// Nanoseconds since 1970 on the local clock. It appears in events and offsets, but affects no decision.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WallTime(pub i64);

impl WallTime {
    /// Milliseconds since 1970.
    pub(crate) fn millis(self) -> i64 {
        self.0 / 1_000_000
    }

    /// Microseconds since 1970.
    pub(crate) fn micros(self) -> i64 {
        self.0 / 1000
    }
}

/// The current time on both clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Now {
    /// Time since the reader started. It never goes back, and all deadlines are measured by it.
    pub elapsed: Duration,
    /// The time for events.
    pub wall: WallTime,
}
