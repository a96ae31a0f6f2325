//! The timers of the stream's periodic jobs.

use super::now::Now;
use crate::config::SourceConfig;
use std::time::Duration;

/// Shortest time between two offsets of an idle stream.
const IDLE_CHECKPOINT: Duration = Duration::from_secs(1);

/// A job that is due when an interval has passed since its last run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    interval: Duration,
    due: Duration,
}

impl Timer {
    /// A job that is first due one interval from now.
    pub(super) fn after(interval: Duration, now: Now) -> Self {
        Self { interval, due: now.elapsed.saturating_add(interval) }
    }

    /// When the job is due.
    pub(super) fn due(&self) -> Duration {
        self.due
    }

    /// Restarts the interval.
    pub(super) fn restart(&mut self, now: Now) {
        self.due = now.elapsed.saturating_add(self.interval);
    }

    /// Returns whether the job is due, and if so restarts the interval.
    pub(crate) fn fire(&mut self, now: Now) -> bool {
        let is_due = self.due <= now.elapsed;
        if is_due {
            self.restart(now);
        }
        is_due
    }
}

/// The timers of a stream.
#[derive(Debug)]
pub(super) struct Timers {
    /// Fetches signals from the worker and the file.
    pub signals: Timer,
    /// Delivers an offset when the position has moved without records.
    pub checkpoint: Timer,
    /// Sends a heartbeat, if `heartbeat.interval.ms` is set.
    pub heartbeat: Option<Timer>,
    /// Reads the slot's xmin when a transaction begins, if `xmin.fetch.interval.ms` is set.
    pub xmin: Option<Timer>,
}

impl Timers {
    /// For a stream that begins now.
    pub(super) fn new(config: &SourceConfig, now: Now) -> Self {
        let at_once = |interval| Timer { interval, due: now.elapsed };
        let later = |interval| Timer::after(interval, now);
        let if_set = |interval: Duration| Some(interval).filter(|interval| !interval.is_zero());
        Self {
            // Poll at least once a second, whatever is configured, so that signals from the REST API are handled
            // promptly.
            signals: at_once(config.snapshot.signal_poll.clamp(Duration::from_millis(50), Duration::from_secs(1))),
            checkpoint: later(IDLE_CHECKPOINT),
            heartbeat: if_set(config.events.heartbeat_interval).map(later),
            xmin: if_set(config.streaming.xmin_interval).map(at_once),
        }
    }
}
