//! [`GroupCoordinator`]: the handle that request handlers call. The handlers themselves are in `handlers/`, one file per request.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use levada_env::Env;
use levada_env::time::{Duration, sleep};
use tokio::sync::oneshot;

use super::inner::Inner;
use super::machine::GroupError;
use super::options::{GroupCoordinatorOptions, ProtectedGroups, TopicLookup};
use super::partitioner::partition_for;
use super::retention;
use super::writes::{RewriteWrite, TopicsDeletedWrite};
use crate::runtime::{self, CoordinatorLog, enqueue};

/// Delay between attempts to rewrite a log.
const REWRITE_DELAY: Duration = Duration::from_secs(1);

/// The group coordinator of this broker. Cheap to clone.
///
/// Each method that is named after a request returns its response, for the version in [`super::Caller`]. The caller has
/// already authorized the request. Futures of waiting requests (JoinGroup, SyncGroup, commits) may be dropped at any
/// time; the work that they started continues.
#[derive(Clone)]
pub struct GroupCoordinator {
    pub(super) inner: Arc<Inner>,
}

/// A weak handle, for components that the coordinator itself references.
pub struct WeakGroupCoordinator(Weak<Inner>);

impl WeakGroupCoordinator {
    /// Returns the coordinator, unless it was dropped.
    pub fn upgrade(&self) -> Option<GroupCoordinator> {
        self.0.upgrade().map(|inner| GroupCoordinator { inner })
    }
}

impl GroupCoordinator {
    /// Returns a handle that does not keep the coordinator alive.
    pub fn downgrade(&self) -> WeakGroupCoordinator {
        WeakGroupCoordinator(Arc::downgrade(&self.inner))
    }

    /// Creates a coordinator. Call [`Self::start`] to run it.
    pub fn new(
        env: Env,
        options: GroupCoordinatorOptions,
        log: Arc<dyn CoordinatorLog>,
        topics: Arc<dyn TopicLookup>,
    ) -> Self {
        Self { inner: Arc::new(Inner::new(env, options, log, topics)) }
    }

    /// Spawns the tasks that load groups, expire sessions and expire offsets. Needs a tokio runtime.
    pub fn start(&self) {
        tokio::spawn(runtime::run_timers(Arc::clone(&self.inner)));
        tokio::spawn(retention::run(Arc::clone(&self.inner)));
        tokio::spawn(runtime::run_loader(Arc::clone(&self.inner)));
    }

    /// Stops the coordinator. Waiting requests fail and new ones are rejected. Queued writes still complete. Nothing is
    /// written for the dismissed members, so they find their group unchanged after a restart.
    pub fn stop(&self) {
        self.inner.runtime.stop();
        for shard in self.inner.runtime.shards().iter() {
            for entry in shard.state.entries() {
                let mut entry = entry.lock();
                let outputs = entry.group.kill(self.inner.now());
                self.inner.apply_outputs(&mut entry, outputs);
            }
        }
    }

    /// Call when the leader of a `__consumer_offsets` partition changed or the topic was created. Loads the partition
    /// if this broker leads it. Otherwise its members are redirected to the new coordinator.
    pub fn leadership_changed(&self, partition: i32) {
        runtime::leadership_changed(&self.inner, partition);
    }

    /// Call when this broker still leads a `__consumer_offsets` partition, but in a later epoch. Reloads its groups.
    pub fn leadership_renewed(&self, partition: i32) {
        runtime::leadership_renewed(&self.inner, partition);
    }

    /// Sets which groups are exempt from offset retention.
    pub fn protect_groups(&self, protected: ProtectedGroups) {
        *self.inner.protected.write() = Some(protected);
    }

    /// The partition of `__consumer_offsets` that holds `group`.
    pub fn partition_for(&self, group: &str) -> i32 {
        partition_for(group, self.inner.runtime.shards().len() as i32)
    }

    /// Waits until every readable partition that this broker leads is loaded. Returns the number of unreadable ones.
    pub async fn all_loaded(&self) -> usize {
        runtime::all_loaded(&self.inner).await
    }

    /// Call when the log was replaced by an empty one. Rewrites all groups from memory and returns when they are
    /// durable. The rewrite continues if the future is dropped.
    pub async fn log_replaced(&self) {
        let count = self.inner.runtime.shards().len();
        let rewrites: Vec<_> = (0..count).map(|index| tokio::spawn(rewrite(Arc::clone(&self.inner), index))).collect();
        for rewrite in rewrites {
            // A panic in the task has already been logged.
            let _ = rewrite.await;
        }
    }

    /// Deletes the committed offsets of deleted topics, so that a new topic of the same name starts without them.
    pub async fn topics_deleted(&self, topics: Vec<String>) -> Result<(), GroupError> {
        let topics: Arc<HashSet<String>> = Arc::new(topics.into_iter().collect());
        let mut waiting = Vec::new();
        for shard in self.inner.runtime.shards().iter() {
            match runtime::loaded(&self.inner, shard).await {
                // The partition's own coordinator is also notified of the deletion.
                Err(GroupError::NotCoordinator) => continue,
                loaded => loaded?,
            }
            let (reply, done) = oneshot::channel();
            // The write selects the offsets only when it reaches the head of the queue, because a commit may be in
            // flight.
            enqueue(&self.inner, shard, Box::new(TopicsDeletedWrite::new(shard.index, topics.clone(), reply)));
            waiting.push(done);
        }
        for done in waiting {
            done.await.unwrap_or(Err(GroupError::CoordinatorNotAvailable))?;
        }
        Ok(())
    }
}

/// Rewrites a partition of the log from memory. Retries until it succeeds or the coordinator stops.
async fn rewrite(inner: Arc<Inner>, index: usize) {
    let shards = inner.runtime.shards();
    let Some(shard) = shards.get(index) else { return };
    while inner.runtime.is_active() {
        let (reply, done) = oneshot::channel();
        enqueue(&inner, shard, Box::new(RewriteWrite::new(shard.index, reply)));
        match done.await.unwrap_or(Err(GroupError::CoordinatorNotAvailable)) {
            Ok(()) => return,
            Err(error) => {
                tracing::error!(partition = index, %error, "groups and offsets are in memory only: __consumer_offsets can't be recreated");
            }
        }
        sleep(REWRITE_DELAY).await;
    }
}
