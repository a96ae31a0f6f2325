//! The in-memory state and the write queue of one partition of a coordinator's topic.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Service;
use super::write::Write;

/// Whether a partition is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoadState {
    /// Another broker leads it, or it has not been needed yet.
    Unloaded,
    Loading,
    /// Still loading, and the last attempt failed.
    Failing,
    Loaded,
}

pub(crate) struct Shard<S: Service> {
    /// Number of the partition.
    pub index: i32,
    /// The service's state for this partition.
    pub state: S::State,
    pub(super) load: watch::Sender<LoadState>,
    /// Counts how often this broker has resigned from the partition. The lock is held while a write or a load is
    /// applied, so that nothing from an earlier term is applied in a later one.
    pub(super) term: Mutex<u64>,
    /// The leader epoch of the current load. It changes only under the `term` lock, while the partition is unloaded.
    pub(super) leader_epoch: AtomicI32,
    pub(super) queue: Mutex<Queue<S>>,
    /// True while no task drains the queue.
    pub(super) idle: watch::Sender<bool>,
}

/// Writes in the order in which they were decided.
pub(super) struct Queue<S: Service> {
    pub writes: VecDeque<Box<dyn Write<S>>>,
    /// Whether a task is draining the queue. It ends when the queue is empty.
    pub running: bool,
}

pub(super) fn shards<S: Service>(count: i32) -> Vec<Arc<Shard<S>>> {
    (0..count.max(1)).map(|index| Arc::new(Shard::new(index))).collect()
}

impl<S: Service> Shard<S> {
    fn new(index: i32) -> Self {
        Self {
            index,
            state: S::State::default(),
            load: watch::Sender::new(LoadState::Unloaded),
            term: Mutex::new(0),
            leader_epoch: AtomicI32::new(0),
            queue: Mutex::new(Queue { writes: VecDeque::new(), running: false }),
            idle: watch::Sender::new(true),
        }
    }

    /// Whether all of the partition is in memory.
    pub(crate) fn is_loaded(&self) -> bool {
        *self.load.borrow() == LoadState::Loaded
    }

    /// The leader epoch in which the partition was loaded. The metadata may already name a successor.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader_epoch.load(Ordering::Acquire)
    }

    /// The number of queued writes.
    #[cfg(test)]
    pub(crate) fn queued(&self) -> usize {
        self.queue.lock().writes.len()
    }
}
