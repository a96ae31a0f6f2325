//! One partition of a coordinator's topic in memory, with the writes on their way to it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Service;
use super::writer::Write;

/// How much of a partition is in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoadState {
    /// Nothing: it is another broker's, or nobody has needed it yet.
    Unloaded,
    Loading,
    /// Still being loaded, but the last try failed.
    Failing,
    Loaded,
}

/// See the module.
pub struct Shard<S: Service> {
    /// Number of the partition.
    pub index: i32,
    /// What the service has in memory of it.
    pub state: S::State,
    pub(super) load: watch::Sender<LoadState>,
    /// Counts how often this broker has let go of the partition. Held while what was decided or read before could still be applied, so that
    /// nothing of an earlier term gets into a later one.
    pub(super) term: Mutex<u64>,
    /// Changes under the lock of `term`, while nothing of the partition is in memory.
    pub(super) leader_epoch: AtomicI32,
    pub(super) queue: Mutex<Queue<S>>,
    /// True while no task is at work on the queue.
    pub(super) idle: watch::Sender<bool>,
}

/// Writes in the order in which they were decided.
pub(super) struct Queue<S: Service> {
    pub writes: VecDeque<Box<dyn Write<S>>>,
    /// A task is at work on the queue; it ends when the queue is empty.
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

    /// Writes that wait for their turn.
    #[cfg(test)]
    pub(crate) fn queued(&self) -> usize {
        self.queue.lock().writes.len()
    }
}
