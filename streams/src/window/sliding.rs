//! Sliding windows: one for each set of records that lie within a time difference.

use super::millis;
use crate::error::TopologyError;
use std::time::Duration;

/// Windows `[end - difference, end]`, inclusive at both ends. A window exists only for each distinct set of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlidingWindows {
    pub(crate) difference: i64,
    pub(crate) grace: i64,
}

impl SlidingWindows {
    /// Records at most `difference` apart share a window, which takes late records until `grace` after its end.
    pub fn of_time_difference_and_grace(difference: Duration, grace: Duration) -> Self {
        Self { difference: millis(difference), grace: millis(grace) }
    }

    /// Records at most `difference` apart share a window, which has no grace period.
    pub fn of_time_difference_with_no_grace(difference: Duration) -> Self {
        Self::of_time_difference_and_grace(difference, Duration::ZERO)
    }

    pub(crate) fn check(&self) -> Result<(), TopologyError> {
        super::positive("the time difference", self.difference.saturating_add(1))
    }
}
