//! Counts threads that hang in connector code.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of threads abandoned in calls that never returned, and its limit. At the limit no new task starts, so
/// that a hanging connector cannot exhaust the process (invariant 10).
#[derive(Debug)]
pub struct AbandonedThreads {
    count: AtomicUsize,
    limit: usize,
}

impl AbandonedThreads {
    /// A count of zero, with the given limit.
    pub fn new(limit: usize) -> Self {
        Self { count: AtomicUsize::new(0), limit }
    }

    /// The number of abandoned threads.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// The count at which new tasks are rejected.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Whether new tasks are rejected.
    pub(crate) fn exhausted(&self) -> bool {
        self.count() >= self.limit
    }

    pub(crate) fn add(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn remove(&self) {
        self.count.fetch_sub(1, Ordering::AcqRel);
    }
}
