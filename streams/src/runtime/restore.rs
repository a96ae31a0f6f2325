//! Brings a task's stores up to date from their changelogs, before it takes its first record.

use super::{
    StreamsError,
    assign::TaskId,
    commit::window_times_in,
    readiness::Readiness,
    replica::Replica,
    standby::MOST_UNCOMMITTED,
    thread::{Running, StreamThread},
    watermark::Watermarks,
};
use crate::task::{Task, expiry_name};
use levada_client::consumer::Added;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// How long a read of a changelog waits for records.
const WAIT: Duration = Duration::from_millis(500);

/// The time by which the rows of `store` expired at the task's last commit: -1 before the first commit, `None` if the commit does not say.
fn committed_time(partitions: &[Added], store: &str) -> Option<i64> {
    if partitions.iter().all(|partition| partition.committed.is_none()) {
        return Some(-1);
    }
    partitions.iter().filter_map(|partition| window_times_in(&partition.metadata).remove(&expiry_name(store))).max()
}

impl StreamThread {
    /// Makes a task, with the state of its last commit or what its changelogs have beyond it. A standby replica has most of that already.
    pub(super) async fn restore(&mut self, id: TaskId, partitions: &[Added]) -> Result<Running, StreamsError> {
        let mut replica = match self.shared.standbys.take(id).await {
            Some(replica) => replica,
            None => Replica::open(&self.shared, id).await?,
        };
        self.replay(id, &mut replica).await?;
        let (stores, changelogs) = replica.finish(|store| committed_time(partitions, store))?;
        let topology = &self.shared.topology;
        let nodes = &topology.sub_topologies[id.0].nodes;
        let mut task = Task::new(topology, nodes, stores, id.1, self.shared.config.policy.clone())
            .with_timing(&self.shared.watermarks.timing);
        if self.shared.config.checks_key_partitions {
            task.check_key_partitions(&self.shared.plan.hashed_inputs);
        }
        // What was restored is kept, so that the next start needs not read it again.
        task.commit_stores(&changelogs)?;
        // Only now: what processors write when they start belongs to the next commit.
        task.init()?;
        Ok(Running {
            task,
            changelogs,
            readiness: Readiness::default(),
            watermarks: Watermarks::default(),
            is_advancing: false,
        })
    }

    async fn replay(&self, id: TaskId, replica: &mut Replica) -> Result<(), StreamsError> {
        let ends = replica.ends().await?;
        let metrics = self.shared.metrics.thread(self.number);
        let mut stopped = self.shared.stopped.subscribe();
        loop {
            let left = replica.left(&ends);
            if let Some(metrics) = metrics {
                metrics.to_restore.store(left, Relaxed);
            }
            if left == 0 || *stopped.borrow_and_update() {
                return Ok(());
            }
            let restored = replica.follow(WAIT).await?;
            if replica.uncommitted_bytes() > MOST_UNCOMMITTED {
                replica.commit()?;
            }
            if let Some(metrics) = metrics {
                metrics.restored.fetch_add(restored, Relaxed);
            }
            if restored > 0 {
                tracing::info!(task = %id, left, "restoring state");
            }
        }
    }
}
