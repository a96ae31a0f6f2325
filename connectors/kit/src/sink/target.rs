//! What holds the files: an object store, a directory.

use super::{NameRange, writers::Shared};
use levada_connector_api::Result;
use std::{sync::atomic::Ordering, thread, time::Duration};

/// Where the records of a file come from; kept with the file, to know it again.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// Offset of the first record.
    pub start: i64,
    /// Its timestamp in milliseconds since the epoch.
    pub start_time: i64,
}

/// What a file says of the records in it.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// Offset of the last record.
    pub last: i64,
    /// How many there are.
    pub count: u64,
}

/// What holds the files. Its errors fail the task: what may pass is tried again inside, with [`Patience`].
pub trait Target: Send + Sync {
    /// Begins a file. Nobody sees anything of it before it is finished.
    fn begin(&self, name: String, origin: Origin) -> Box<dyn Output>;

    /// Gives up what earlier tasks have left unfinished. Files with these names are surely of this task's partitions.
    fn clear(&self, names: &[NameRange]);
}

/// A file on its way.
pub trait Output: Send {
    /// Takes what is ready from the front of `bytes`. The rest comes again, with more behind it.
    fn write(&mut self, bytes: &mut Vec<u8>, patience: &Patience<'_>) -> Result<()>;

    /// Takes the last bytes and makes the file visible, whole and durable. The same file may be there already, from before a
    /// crash.
    fn finish(self: Box<Self>, last: Vec<u8>, range: Range, patience: &Patience<'_>) -> Result<()>;

    /// Gives the file up.
    fn abort(self: Box<Self>) -> Result<()>;
}

/// How long something is tried that the target refuses now and may take later: until the task stops.
pub struct Patience<'a> {
    pub(super) shared: &'a Shared,
    /// Number of the thread that waits.
    pub(super) thread: usize,
}

impl Patience<'_> {
    /// Waits before another try, with the trouble standing in the connector's health. False when the task stops.
    pub fn again(&self, trouble: String) -> bool {
        let stops = || self.shared.stop.load(Ordering::Relaxed);
        if stops() {
            return false;
        }
        tracing::warn!(trouble, "a file is written later");
        self.shared.set_trouble(self.thread, Some(trouble));
        let step = Duration::from_millis(50);
        let mut left = self.shared.settings.retry_backoff.max(step);
        while !left.is_zero() && !stops() {
            thread::sleep(left.min(step));
            left = left.saturating_sub(step);
        }
        true
    }

    /// Reports that the target has not responded for a while, without waiting. [`Patience::is_well`] withdraws the report.
    pub fn stalled(&self, cause: String) {
        self.shared.set_trouble(self.thread, Some(cause));
    }

    /// The target has answered: there is no trouble.
    pub fn is_well(&self) {
        self.shared.set_trouble(self.thread, None);
    }
}
