//! Paces the scans of the catalog, so that a large one is scanned less often (invariant 14).

use std::time::Duration;

/// The pause grows only after this many slow scans in a row.
const WINDOW: usize = 3;
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The durations of the last scans. A large catalog slows every scan, whereas a lock, a cold cache or a busy machine
/// slows only some. So the fastest one is the best estimate of what a scan costs the server.
#[derive(Debug, Default)]
pub(crate) struct ScanPacer {
    durations: [Duration; WINDOW],
}

impl ScanPacer {
    /// Records the `duration` of a scan, and returns the pause after it: `factor` times the estimated cost.
    pub(crate) fn pause_after(&mut self, duration: Duration, factor: u32) -> Duration {
        self.durations.rotate_right(1);
        self.durations[0] = duration;

        let fastest = self.durations.into_iter().fold(duration, Duration::min);
        (fastest * factor).min(MAX_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_slow_scans_lengthen_the_pause() {
        let mut pacer = ScanPacer::default();
        let pauses = [900, 10, 10, 2000, 5000, 5000, 5000, 10]
            .map(|duration_ms| pacer.pause_after(Duration::from_millis(duration_ms), 20).as_millis());

        assert_eq!(pauses, [0, 0, 200, 200, 200, 40_000, 60_000, 200]);
    }
}
