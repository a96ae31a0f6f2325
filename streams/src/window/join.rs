//! The time window of a stream-stream join.

use super::millis;
use crate::error::TopologyError;
use std::time::Duration;

/// A record of the left stream at `t` joins those of the right stream from `t - before` to `t + after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinWindows {
    pub(crate) before: i64,
    pub(crate) after: i64,
    pub(crate) grace: i64,
}

impl JoinWindows {
    /// Joins records at most `difference` apart. Left and outer joins wait another `grace` before they emit a record as
    /// unmatched.
    pub fn of_time_difference_and_grace(difference: Duration, grace: Duration) -> Self {
        Self { before: millis(difference), after: millis(difference), grace: millis(grace) }
    }

    /// Joins records at most `difference` apart, without a grace period.
    pub fn of_time_difference_with_no_grace(difference: Duration) -> Self {
        Self::of_time_difference_and_grace(difference, Duration::ZERO)
    }

    /// Changes how much earlier than the left record the right one may be.
    pub fn before(self, difference: Duration) -> Self {
        Self { before: millis(difference), ..self }
    }

    /// Changes how much later than the left record the right one may be.
    pub fn after(self, difference: Duration) -> Self {
        Self { after: millis(difference), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), TopologyError> {
        super::positive("the join window", self.size().saturating_add(1))
    }

    pub(crate) fn size(&self) -> i64 {
        self.before.saturating_add(self.after)
    }

    pub(crate) fn retention(&self) -> i64 {
        self.size().saturating_add(self.grace)
    }

    /// The same windows seen from the right stream.
    pub(crate) fn mirrored(self) -> Self {
        Self { before: self.after, after: self.before, ..self }
    }
}
