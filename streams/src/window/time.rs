//! Tumbling and hopping windows: fixed size, aligned to 1970.

use super::{millis, positive};
use crate::error::TopologyError;
use std::time::Duration;

/// Windows of a fixed size. A record at `t` is in each window with `start <= t < start + size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeWindows {
    pub(crate) size: i64,
    pub(crate) advance: i64,
    pub(crate) grace: i64,
}

impl TimeWindows {
    /// Tumbling windows that take late records until `grace` after their end.
    pub fn of_size_and_grace(size: Duration, grace: Duration) -> Self {
        Self { size: millis(size), advance: millis(size), grace: millis(grace) }
    }

    /// Tumbling windows without a grace period.
    pub fn of_size_with_no_grace(size: Duration) -> Self {
        Self::of_size_and_grace(size, Duration::ZERO)
    }

    /// Hopping windows: a new one starts every `advance`, which is at most the size.
    pub fn advance_by(self, advance: Duration) -> Self {
        Self { advance: millis(advance), ..self }
    }

    pub(crate) fn check(&self) -> Result<(), TopologyError> {
        positive("the window size", self.size)?;
        positive("the window's advance", self.advance)?;
        if self.advance > self.size {
            let fix = "use at most the window size, or records between two windows would be lost";
            return Err(TopologyError::InvalidWindow { what: "the window's advance", value: self.advance, mend: fix });
        }
        Ok(())
    }

    /// Starts of the windows that `timestamp` is in, the earliest first.
    pub(crate) fn starts(&self, timestamp: i64) -> impl Iterator<Item = i64> + use<> {
        let earliest = (timestamp - self.size + self.advance).max(0) / self.advance * self.advance;
        let advance = self.advance;
        std::iter::successors(Some(earliest), move |start| start.checked_add(advance))
            .take_while(move |start| *start <= timestamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn a_record_is_in_every_window_that_covers_it() {
        let hopping = TimeWindows::of_size_with_no_grace(MS(12)).advance_by(MS(5));
        assert_eq!(hopping.starts(21).collect::<Vec<_>>(), [10, 15, 20]);
        assert_eq!(hopping.starts(3).collect::<Vec<_>>(), [0]);
        let tumbling = TimeWindows::of_size_with_no_grace(MS(10));
        assert_eq!(tumbling.starts(9).chain(tumbling.starts(10)).collect::<Vec<_>>(), [0, 10]);
    }

    #[test]
    fn rejects_windows_without_size_or_with_gaps() {
        assert!(TimeWindows::of_size_with_no_grace(MS(0)).check().is_err());
        assert!(TimeWindows::of_size_with_no_grace(MS(5)).advance_by(MS(6)).check().is_err());
    }
}
