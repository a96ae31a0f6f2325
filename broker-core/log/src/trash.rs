//! Deleted files that wait for `file.delete.delay.ms` before they are removed.

use std::path::PathBuf;

use levada_env::Instant;

/// Files with the time at which to remove them.
#[derive(Debug, Default)]
pub(super) struct Trash {
    files: Vec<(Instant, PathBuf)>,
}

impl Trash {
    pub(super) fn add(&mut self, path: PathBuf, at: Instant) {
        self.files.push((at, path));
    }

    /// Whether there is nothing to remove.
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Removes and returns the paths that are due.
    pub(super) fn due(&mut self, now: Instant) -> Vec<PathBuf> {
        let (due, later) = std::mem::take(&mut self.files).into_iter().partition(|(at, _)| *at <= now);
        self.files = later;
        let due: Vec<(Instant, PathBuf)> = due;
        due.into_iter().map(|(_, path)| path).collect()
    }
}
