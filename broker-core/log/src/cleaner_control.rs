//! The compaction state that the partitions of a log directory share.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::error::LogError;
use crate::key_map::keys_in;

/// Serializes and stops compaction in one log directory.
#[derive(Debug)]
pub(super) struct CleanerControl {
    /// Held by the one log being compacted.
    pub(super) busy: Mutex<()>,
    /// Set at shutdown, which abandons a running pass.
    stopped: AtomicBool,
    /// The maximum number of keys in one pass.
    pub(super) keys: usize,
}

impl CleanerControl {
    /// Compaction with `bytes` of memory for keys.
    pub(super) fn new(bytes: usize) -> Self {
        Self { busy: Mutex::default(), stopped: AtomicBool::new(false), keys: keys_in(bytes) }
    }

    /// Ends the running pass and prevents further ones.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Fails after [`Self::stop`].
    pub(super) fn check(&self) -> Result<(), LogError> {
        if self.stopped.load(Ordering::Acquire) { Err(LogError::Closed) } else { Ok(()) }
    }
}
