//! Standby replicas: copies of stores of tasks that run elsewhere. They follow the changelogs, so that a task whose instance is lost continues here
//! with little to restore.

use super::{StreamsError, assign::TaskId, instance::Shared, replica::Replica};
use levada_env::Instant;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// How long to wait when no changelog had anything new.
const PAUSE: Duration = Duration::from_millis(100);
/// Changes of one replica that are kept in memory at most.
pub(super) const MOST_UNCOMMITTED: usize = 4 << 20;

/// A copy; `None` before it is open, and once a task has taken it.
type Slot = Arc<AsyncMutex<Option<Replica>>>;

/// All standby replicas of an instance.
#[derive(Default)]
pub(super) struct Standbys {
    /// What each thread was told to keep copies of, and in which generation of the group.
    told: Mutex<BTreeMap<usize, (i32, BTreeSet<TaskId>)>>,
    /// The tasks that each thread is to run.
    reserved: Mutex<BTreeMap<usize, BTreeSet<TaskId>>>,
    copies: Mutex<BTreeMap<TaskId, Slot>>,
}

impl Standbys {
    /// Keeps the copies of tasks that a thread is to run until the thread takes them. Call it before [`Standbys::assign`].
    pub(super) fn reserve(&self, thread: usize, tasks: BTreeSet<TaskId>) {
        self.reserved.lock().insert(thread, tasks);
    }

    /// A thread has its assignment.
    pub(super) fn assign(&self, thread: usize, generation: i32, tasks: BTreeSet<TaskId>) {
        self.told.lock().insert(thread, (generation, tasks));
    }

    /// Drops copies that are not wanted any more, and gives those that are to be opened. Nothing happens while the threads have assignments of
    /// different generations, which may contradict each other.
    fn update(&self, threads: usize) -> Vec<(TaskId, OwnedMutexGuard<Option<Replica>>)> {
        // One step with `take`, so that no copy is opened of a task that has just begun to run here.
        let mut copies = self.copies.lock();
        let told = self.told.lock();
        let generations: BTreeSet<i32> = told.values().map(|(generation, _)| *generation).collect();
        if told.len() != threads || generations.len() != 1 {
            return Vec::new();
        }
        let wanted: BTreeSet<TaskId> = told.values().flat_map(|(_, tasks)| tasks.iter().copied()).collect();
        let reserved = self.reserved.lock();
        copies.retain(|task, _| wanted.contains(task) || reserved.values().any(|tasks| tasks.contains(task)));
        let mut new = Vec::new();
        for task in wanted {
            if let Entry::Vacant(entry) = copies.entry(task) {
                let copy = Slot::default();
                new.extend(copy.clone().try_lock_owned().map(|copy| (task, copy)));
                entry.insert(copy);
            }
        }
        new
    }

    /// Tasks that there are copies of.
    pub(super) fn tasks(&self) -> BTreeSet<TaskId> {
        self.copies.lock().keys().copied().collect()
    }

    /// Gives a copy away, for its task to run here.
    pub(super) async fn take(&self, id: TaskId) -> Option<Replica> {
        let copy = self.copies.lock().remove(&id)?;
        copy.lock().await.take()
    }
}

/// Keeps the copies up to date until the instance stops.
pub(super) async fn run(shared: &Shared) -> Result<(), StreamsError> {
    let mut stopped = shared.stopped.subscribe();
    let mut committed_at = Instant::now();
    while !*stopped.borrow_and_update() {
        for (task, mut copy) in shared.standbys.update(shared.config.threads) {
            match Replica::open(shared, task).await {
                Ok(replica) => *copy = Some(replica),
                Err(error) => {
                    tracing::warn!(%task, %error, "a standby replica can't be opened; retrying");
                    shared.standbys.copies.lock().remove(&task);
                }
            }
        }
        let copies: Vec<Slot> = shared.standbys.copies.lock().values().cloned().collect();
        let is_due = committed_at.elapsed() >= shared.config.commit_interval();
        let mut applied = 0;
        for copy in copies {
            if let Some(replica) = &mut *copy.lock().await {
                let read = replica.follow(Duration::ZERO).await?;
                shared.metrics.standby_records.fetch_add(read, Relaxed);
                applied += read;
                if is_due || replica.uncommitted_bytes() > MOST_UNCOMMITTED {
                    replica.commit()?;
                }
            }
        }
        if is_due {
            committed_at = Instant::now();
        }
        if applied == 0 {
            let _ = levada_env::time::timeout(PAUSE, stopped.changed()).await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn copies_are_made_when_all_threads_know_the_same_assignment() {
        let standbys = Standbys::default();
        let tasks = |partition| BTreeSet::from([TaskId(0, partition)]);
        let new = |standbys: &Standbys| standbys.update(2).iter().map(|(task, _)| task.1).collect::<Vec<_>>();
        standbys.assign(0, 5, tasks(1));
        assert!(new(&standbys).is_empty());
        standbys.assign(1, 4, tasks(2));
        assert!(new(&standbys).is_empty());
        standbys.assign(1, 5, tasks(3));
        assert_eq!(new(&standbys), [1, 3]);
        assert!(new(&standbys).is_empty(), "they are known now");

        standbys.assign(0, 6, BTreeSet::new());
        assert!(standbys.take(TaskId(0, 1)).await.is_none(), "it was not open yet");
        assert!(new(&standbys).is_empty(), "the task runs here, and thread 1 does not know yet");
        standbys.assign(1, 6, tasks(3));
        assert_eq!((new(&standbys), standbys.tasks()), (Vec::new(), tasks(3)));
    }
}
