//! Decides when a table gets a step of maintenance. Pure.
//!
//! A merge costs as many requests and bytes as a commit. So a preset's table collects the files of several commits.
//! The times are those of the wall clock, as are the ages of files and snapshots.

use levada_iceberg::DataFile;
use std::time::Duration;

/// With this many new files or bytes, a step is due at once, so that maintenance keeps up with any load.
const DUE_FILES: usize = 40;
const DUE_BYTES: u64 = 8 << 20;
/// Fewer files wait for this many commit intervals after the last step, within these limits.
const PAUSE_INTERVALS: u32 = 20;
const MIN_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// What a task has added to a table since its last step. By default, a step follows each commit.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    pause_ms: i64,
    stepped_ms: Option<i64>,
    /// From when a step has work.
    wanted_ms: Option<i64>,
    files: usize,
    bytes: u64,
}

impl Pacing {
    /// The first step follows a commit or the first pause, because an earlier task may have left work.
    pub(super) fn paced(commit_interval: Duration, now_ms: i64) -> Self {
        let pause_ms = commit_interval.saturating_mul(PAUSE_INTERVALS).clamp(MIN_PAUSE, MAX_PAUSE).as_millis() as i64;
        Self { pause_ms, wanted_ms: Some(now_ms + pause_ms), ..Self::default() }
    }

    pub(super) fn note_commit(&mut self, added: &[DataFile]) {
        self.files += added.len();
        self.bytes += added.iter().map(|file| file.size_bytes).sum::<u64>();
        self.want(i64::MIN);
    }

    /// Asks for a step at this time or after it.
    pub(super) fn want(&mut self, at_ms: i64) {
        self.wanted_ms = Some(self.wanted_ms.map_or(at_ms, |earlier_ms| earlier_ms.min(at_ms)));
    }

    pub(super) fn is_due(&self, now_ms: i64) -> bool {
        // A clock that is set back ends the pause.
        let is_paused = self.stepped_ms.is_some_and(|at_ms| (at_ms..at_ms + self.pause_ms).contains(&now_ms));
        let has_enough = self.files >= DUE_FILES || self.bytes >= DUE_BYTES;
        self.wanted_ms.is_some_and(|at_ms| at_ms <= now_ms) && (has_enough || !is_paused)
    }

    pub(super) fn note_step(&mut self, now_ms: i64) {
        *self = Self { pause_ms: self.pause_ms, stepped_ms: Some(now_ms), ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE_MS: i64 = 200_000;

    #[test]
    fn a_step_waits_for_enough_files_or_bytes_or_the_end_of_the_pause() {
        let mut pacing = Pacing::paced(Duration::from_secs(10), 0);
        let mut commit = |size_bytes| {
            pacing.note_commit(&[DataFile { size_bytes, ..DataFile::default() }]);
            pacing.is_due(0).then(|| pacing.note_step(0)).is_some()
        };

        assert_eq!((0..90).filter(|_| commit(1)).collect::<Vec<_>>(), [0, 40, 80]);
        assert!(commit(DUE_BYTES));
        assert!(!commit(1));
        assert_eq!([-1, PAUSE_MS - 1, PAUSE_MS].map(|now_ms| pacing.is_due(now_ms)), [true, false, true]);
    }

    #[test]
    fn an_idle_table_gets_a_first_step_and_then_only_those_that_it_wants() {
        let mut pacing = Pacing::paced(Duration::from_secs(10), 0);
        assert!(!pacing.is_due(PAUSE_MS - 1) && pacing.is_due(PAUSE_MS));

        pacing.note_step(PAUSE_MS);
        assert!(!pacing.is_due(i64::MAX));

        pacing.want(9 * PAUSE_MS);
        assert!(!pacing.is_due(9 * PAUSE_MS - 1) && pacing.is_due(9 * PAUSE_MS));
    }
}
