//! Decides when a full disk and its recovery are logged. Pure.
//!
//! Near the limit, small records fit while large ones do not, so the disk can seem to recover many times a minute.

use levada_env::time::{Duration, Instant};

/// The interval between warnings, even if there was space in between.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// A recovery is logged only after this long without a rejected write.
const RECOVERY_AFTER: Duration = Duration::from_secs(1);

/// What was last logged about one directory's space.
#[derive(Debug, Default)]
pub(crate) struct SpaceLog {
    warned_at: Option<Instant>,
    rejected_at: Option<Instant>,
    /// Whether the last line was a warning.
    is_said_full: bool,
}

impl SpaceLog {
    /// Notes a rejected write, and returns whether to log it.
    pub(crate) fn admits_warning(&mut self, now: Instant) -> bool {
        self.rejected_at = Some(now);
        if self.warned_at.is_some_and(|at| now.duration_since(at) < WARNING_INTERVAL) {
            return false;
        }

        self.warned_at = Some(now);
        self.is_said_full = true;
        true
    }

    /// Notes that a write fits, and returns whether to log that.
    pub(crate) fn admits_recovery(&mut self, now: Instant) -> bool {
        let is_calm = self.rejected_at.is_some_and(|at| now.duration_since(at) >= RECOVERY_AFTER);
        is_calm && std::mem::take(&mut self.is_said_full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_keeps_filling_is_logged_once_a_minute() {
        let mut log = SpaceLog::default();
        let start = Instant::now();

        let mut warnings = Vec::new();
        let mut recoveries = Vec::new();
        for second in (0..130).step_by(4) {
            warnings.extend(log.admits_warning(start + Duration::from_secs(second)).then_some(second));
            recoveries.extend(log.admits_recovery(start + Duration::from_secs(second + 2)).then_some(second + 2));
        }

        assert_eq!(warnings, [0, 60, 120]);
        assert_eq!(recoveries, [2, 62, 122]);
    }
}
