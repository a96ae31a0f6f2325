//! Orders the metadata changes of one node, so that they do not invalidate each other's decisions.
//!
//! The order is only for progress. A change is still committed only on the image that it was decided on.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_env::time::{Duration, timeout};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::record::MetadataRecord;

/// A change stops waiting for its turn if the queue has not moved for this long, plus the time for slow commits. The
/// change before it may wait for a controller, or its caller may not be polled.
const STALLED: Duration = Duration::from_secs(2);

/// Which changes are committed first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Priority {
    /// Elections, ISR changes, reassignments and broker states. Writes to partitions wait for them.
    Urgent,
    /// Everything else, such as topics, configurations and ACLs.
    Normal,
}

impl Priority {
    /// The priority of a change with these records.
    pub(crate) fn of(records: &[MetadataRecord]) -> Self {
        use MetadataRecord::{BrokerState, PartitionState, RegisterBroker};
        let is_urgent =
            |record| matches!(record, &(PartitionState { .. } | BrokerState { .. } | RegisterBroker { .. }));
        if records.iter().any(is_urgent) { Self::Urgent } else { Self::Normal }
    }
}

/// One value for each [`Priority`].
#[derive(Debug, Default)]
pub(crate) struct ByPriority<T> {
    urgent: T,
    normal: T,
}

impl<T> ByPriority<T> {
    pub(crate) fn get(&self, priority: Priority) -> &T {
        match priority {
            Priority::Urgent => &self.urgent,
            Priority::Normal => &self.normal,
        }
    }
}

/// While it is held, this node's other changes of the same priority wait.
#[derive(Default)]
pub struct Turn {
    _guard: Option<OwnedMutexGuard<()>>,
    on_end: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl Turn {
    /// Calls `on_end` before the next change gets its turn.
    pub(crate) fn ending_with(mut self, on_end: impl FnOnce() + Send + Sync + 'static) -> Self {
        self.on_end = Some(Box::new(on_end));
        self
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(on_end) = self.on_end.take() {
            on_end();
        }
    }
}

#[derive(Debug, Default)]
struct Line {
    lock: Arc<Mutex<()>>,
    turns: AtomicU64,
}

/// A first-in, first-out queue of changes for each priority.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueue(ByPriority<Line>);

impl ChangeQueue {
    /// Waits for the earlier changes of this priority. `commit_time` is how long one of them may take.
    pub(crate) async fn turn(&self, priority: Priority, commit_time: Duration) -> Turn {
        let line = self.0.get(priority);
        let mut locked = std::pin::pin!(line.lock.clone().lock_owned());
        loop {
            let turns = line.turns.load(Ordering::Relaxed);
            if let Ok(guard) = timeout(STALLED + commit_time, &mut locked).await {
                line.turns.fetch_add(1, Ordering::Relaxed);
                return Turn { _guard: Some(guard), on_end: None };
            }
            if line.turns.load(Ordering::Relaxed) == turns {
                return Turn::default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stalled_change_delays_only_its_own_priority_and_not_forever() {
        let queue = ChangeQueue::default();
        let turn = |priority| queue.turn(priority, Duration::ZERO);
        let _stalled = turn(Priority::Normal).await;
        assert!(timeout(STALLED / 2, turn(Priority::Urgent)).await.is_ok());
        assert!(timeout(STALLED / 2, turn(Priority::Normal)).await.is_err());
        assert!(timeout(2 * STALLED, turn(Priority::Normal)).await.is_ok());
    }
}
