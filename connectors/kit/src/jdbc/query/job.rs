//! A target of a task, with its current position.

use super::{Instant, Position, Settings, Target};

/// A target and its current position.
pub struct Job {
    /// The table or query.
    pub target: Target,
    /// The position of the last row read.
    pub position: Position,
    /// Whether the position comes from a stored offset or from rows that were read.
    pub begun: bool,
}

impl Job {
    /// Moves a job without a stored offset to the configured start. Returns true if that is the database's current time, which
    /// the caller must then set.
    pub fn begin(&mut self, settings: &Settings) -> bool {
        if std::mem::replace(&mut self.begun, true) {
            return false;
        }
        let initial = settings.initial;
        if settings.mode.uses_incrementing() {
            self.position.incrementing = initial.incrementing;
        }
        let Some(millis) = initial.timestamp.filter(|_| settings.mode.uses_timestamp()) else { return false };
        if millis == -1 && initial.now {
            return true;
        }
        self.position.timestamp = Some(Instant::of_parts(millis, None));
        false
    }
}
