//! Keeps files in order: one writer thread completes them, and stops at the first that fails.
//!
//! Nothing is stored for this. After a crash, the next task writes all files from the committed offset in the same order.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// Files that appear in the order of their ids: all files of a change log's partition, or else a single file.
#[derive(Debug)]
pub(super) struct Sequence {
    /// Selects the writer thread.
    pub route: u64,
    /// The lowest id of a file whose write has failed.
    first_failed: AtomicU64,
}

impl Sequence {
    /// Sequences with the same key share a thread, so a partition that is assigned again follows its files in flight.
    pub(super) fn new(key: &str) -> Arc<Self> {
        Arc::new(Self { route: route(key), first_failed: AtomicU64::new(u64::MAX) })
    }

    /// Records that a file will never be complete.
    pub(super) fn fail(&self, id: u64) {
        self.first_failed.fetch_min(id, Ordering::Relaxed);
    }

    /// Whether this file or an earlier one has failed. A streamed file can fail before earlier ones are written.
    pub(super) fn is_broken_at(&self, id: u64) -> bool {
        self.first_failed.load(Ordering::Relaxed) <= id
    }
}

/// The number that selects the writer thread for a key.
pub(super) fn route(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
