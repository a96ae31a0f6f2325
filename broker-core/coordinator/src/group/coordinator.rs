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

/// Between two tries to write a log anew.
const REWRITE_DELAY: Duration = Duration::from_secs(1);

/// The group coordinator of this broker. Cheap to clone.
///
/// Every method named after a request takes it and gives its answer, at the version the [`super::Caller`] names; who may ask for what has
/// been checked before. Requests that wait (JoinGroup, SyncGroup, commits) may be dropped at any time: what they started goes on.
#[derive(Clone)]
pub struct GroupCoordinator {
    pub(super) inner: Arc<Inner>,
}

/// A handle for those that the coordinator itself holds on to.
pub struct WeakGroupCoordinator(Weak<Inner>);

impl WeakGroupCoordinator {
    /// The coordinator, while there is one.
    pub fn upgrade(&self) -> Option<GroupCoordinator> {
        self.0.upgrade().map(|inner| GroupCoordinator { inner })
    }
}

impl GroupCoordinator {
    /// A handle that does not keep the coordinator.
    pub fn downgrade(&self) -> WeakGroupCoordinator {
        WeakGroupCoordinator(Arc::downgrade(&self.inner))
    }

    /// A coordinator that does nothing yet.
    pub fn new(
        env: Env,
        options: GroupCoordinatorOptions,
        log: Arc<dyn CoordinatorLog>,
        topics: Arc<dyn TopicLookup>,
    ) -> Self {
        Self { inner: Arc::new(Inner::new(env, options, log, topics)) }
    }

    /// Starts to load groups in the background, to end sessions and to expire offsets. Returns at once. Needs a tokio runtime.
    pub fn start(&self) {
        tokio::spawn(runtime::keep_time(Arc::clone(&self.inner)));
        tokio::spawn(retention::run(Arc::clone(&self.inner)));
        tokio::spawn(runtime::keep_loading(Arc::clone(&self.inner)));
    }

    /// Stops: requests that wait are sent away, new ones are refused. Writes already decided go on to their end; nothing is written for
    /// members that are merely sent away, so that they find their group unchanged after a restart.
    pub fn stop(&self) {
        self.inner.runtime.stop();
        for shard in self.inner.runtime.shards().iter() {
            for entry in shard.state.entries() {
                let mut entry = entry.lock();
                let outputs = entry.group.kill(self.inner.now());
                self.inner.carry_out(&mut entry, outputs);
            }
        }
    }

    /// The metadata names another leader for a partition of `__consumer_offsets` than before, or has the topic only now. Groups of
    /// partitions that this broker leads are loaded; members of others are sent to their new coordinator.
    pub fn leadership_changed(&self, partition: i32) {
        runtime::leadership_changed(&self.inner, partition);
    }

    /// This broker leads a partition of the same `__consumer_offsets` in a later epoch than before: its groups are read again.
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

    /// Waits until every partition that this broker leads and can read is in memory. Gives the number of those that can't be read.
    pub async fn all_loaded(&self) -> usize {
        runtime::all_loaded(&self.inner).await
    }

    /// The log is another one, with nothing in it: writes what all groups have in memory into it. Returns when that is durable; goes on if
    /// the caller does not wait.
    pub async fn log_replaced(&self) {
        let count = self.inner.runtime.shards().len();
        let rewrites: Vec<_> = (0..count).map(|index| tokio::spawn(rewrite(Arc::clone(&self.inner), index))).collect();
        for rewrite in rewrites {
            // A panic there is a defect that its own log line tells of.
            let _ = rewrite.await;
        }
    }

    /// Deletes the offsets that groups committed in topics that are gone, so that a new topic of the same name starts without them.
    pub async fn topics_deleted(&self, topics: Vec<String>) -> Result<(), GroupError> {
        let topics: Arc<HashSet<String>> = Arc::new(topics.into_iter().collect());
        let mut waiting = Vec::new();
        for shard in self.inner.runtime.shards().iter() {
            match runtime::loaded(&self.inner, shard).await {
                // Its own coordinator hears of the deletion too.
                Err(GroupError::NotCoordinator) => continue,
                loaded => loaded?,
            }
            let (reply, done) = oneshot::channel();
            // Looks at the groups when its turn has come: a commit may be on its way.
            enqueue(&self.inner, shard, Box::new(TopicsDeletedWrite::new(shard.index, topics.clone(), reply)));
            waiting.push(done);
        }
        for done in waiting {
            done.await.unwrap_or(Err(GroupError::CoordinatorNotAvailable))?;
        }
        Ok(())
    }
}

/// Writes a partition of the log anew from memory, trying again until that is done or the coordinator stops.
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
