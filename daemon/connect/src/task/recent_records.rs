//! The outcomes of a task's latest records when failures are tolerated. A connector that skips everything it reads is
//! not healthy (invariant 11).

use super::Stage;
use levada_env::{Clock, RealClock};
use levada_telemetry::secrets;
use parking_lot::Mutex;

/// The window size in records. It is small, so that a connector is healthy again soon after a fix.
const WINDOW: u64 = u32::BITS as u64;

/// The minimum number of failures that indicates a systematic problem.
const MIN_FAILURES: u32 = 3;

/// A summary of the records that failed and were skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRecords {
    /// How many since the task's start.
    pub total: u64,
    /// When the first of them failed, in milliseconds since the epoch.
    pub since_ms: i64,
    /// Whether most of the latest records failed.
    pub is_majority: bool,
    /// Where the last one failed.
    pub stage: Stage,
    /// The last error's message.
    pub error: String,
}

/// Outcomes of the latest records.
#[derive(Debug, Default)]
pub(super) struct RecentRecords(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// One bit for each of the latest records, set if it failed. The lowest bit is the newest record.
    failed: u32,
    /// The number of records in the window.
    seen: u64,
    /// Failures in the batch that is being handled.
    of_batch: u64,
    total: u64,
    since_ms: i64,
    last: Option<(Stage, String)>,
}

impl RecentRecords {
    /// Notes that a record failed and is skipped.
    pub(super) fn failed(&self, stage: Stage, error: &str) {
        let mut state = self.0.lock();
        if state.total == 0 {
            state.since_ms = RealClock.wall_ms();
        }

        state.of_batch += 1;
        state.total += 1;
        state.last = Some((stage, secrets::masked(error).into_owned()));
    }

    /// Notes a completed batch of this many records, including those that failed.
    pub(super) fn handled(&self, records: u64) {
        if records == 0 {
            return;
        }
        let mut state = self.0.lock();
        let failed = std::mem::take(&mut state.of_batch).min(records);
        // A batch that exceeds the window is scaled down with the same failure ratio.
        let (failed, records) =
            if records > WINDOW { ((failed * WINDOW).div_ceil(records), WINDOW) } else { (failed, records) };
        state.seen = (state.seen + records).min(WINDOW);
        let shift = |bits: u32, by: u64| if by >= WINDOW { 0 } else { bits << by };
        state.failed = shift(state.failed, records) | !shift(u32::MAX, failed);
    }

    /// The summary, or `None` if nothing has failed.
    pub(super) fn summary(&self) -> Option<FailedRecords> {
        let state = self.0.lock();
        let (stage, error) = state.last.clone()?;
        let count = state.failed.count_ones();
        let is_majority = count >= MIN_FAILURES && u64::from(count) * 2 > state.seen;
        Some(FailedRecords { total: state.total, since_ms: state.since_ms, is_majority, stage, error })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_majority(batches: &[(u64, u64)]) -> bool {
        let recent = RecentRecords::default();
        for (failed, records) in batches {
            (0..*failed).for_each(|_| recent.failed(Stage::TaskPut, "bad"));
            recent.handled(*records);
        }
        recent.summary().is_some_and(|found| found.is_majority)
    }

    #[test]
    fn flags_failures_only_when_most_records_fail() {
        assert!(is_majority(&[(600, 600)]) && is_majority(&[(1, 1), (1, 1), (1, 1)]) && is_majority(&[(301, 500)]));
        assert!(!is_majority(&[(1, 1)]) && !is_majority(&[(2, 2)]), "a bad record may come first");
        assert!(!is_majority(&[(200, 500)]) && !is_majority(&[(10, 1000), (3, 3)]));
    }

    #[test]
    fn recovers_soon_after_successful_records() {
        assert!(is_majority(&[(600, 600), (0, 15)]));
        assert!(!is_majority(&[(600, 600), (0, 16)]));
        assert!(!is_majority(&[(600, 600), (0, 5000)]));
    }
}
