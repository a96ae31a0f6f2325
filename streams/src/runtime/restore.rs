//! Restores a task's stores from their changelogs before it processes its first record.

use super::{
    StreamsError,
    assign::TaskId,
    offset_metadata::window_times_in,
    read_ends::ReadEnds,
    readiness::Readiness,
    replica::Replica,
    standby::MAX_UNCOMMITTED_BYTES,
    thread::{Running, StreamThread},
    watermark::Watermarks,
};
use crate::task::{Task, expiry_name};
use levada_client::consumer::Added;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// How long a read of a changelog waits for records.
const WAIT: Duration = Duration::from_millis(500);

/// The expiry time of `store` at the task's last commit: -1 before the first commit, `None` if the commit does not
/// contain it.
fn committed_time(partitions: &[Added], store: &str) -> Option<i64> {
    if partitions.iter().all(|partition| partition.committed.is_none()) {
        return Some(-1);
    }
    partitions.iter().filter_map(|partition| window_times_in(&partition.metadata).remove(&expiry_name(store))).max()
}

impl StreamThread {
    /// Creates a task and restores its state up to the end of its changelogs. A standby replica already has most of
    /// that state.
    pub(super) async fn restore(&mut self, id: TaskId, partitions: &[Added]) -> Result<Running, StreamsError> {
        let mut replica = match self.shared.standbys.take(id).await {
            Some(replica) => replica,
            None => Replica::open(&self.shared, id).await?,
        };
        self.replay(id, &mut replica).await?;
        let (stores, changelogs) = replica.finish(|store| committed_time(partitions, store))?;
        let topology = &self.shared.topology;
        let nodes = &topology.sub_topologies[id.0].nodes;
        let mut task = Task::new(topology.task_spec(nodes), stores, id.1, self.shared.config.policy.clone())
            .with_timing(&self.shared.watermarks.timing);
        let plan = &self.shared.plan;
        task.set_partitions(&topology.nodes, |topic| plan.repartition.get(topic).or(plan.inputs.get(topic)).copied());
        if self.shared.config.checks_key_partitions {
            task.check_key_partitions(&self.shared.plan.hashed_inputs);
        }
        // Persists the restored state, so that the next start does not read it again.
        task.commit_stores(&changelogs)?;
        // Initialize after the commit, because the writes that processors make in `init` belong to the next commit.
        task.init()?;
        Ok(Running {
            task,
            changelogs,
            readiness: Readiness::default(),
            watermarks: Watermarks::default(),
            read_ends: ReadEnds::default(),
            is_advancing: false,
            is_truncating: false,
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
            if replica.uncommitted_bytes() > MAX_UNCOMMITTED_BYTES {
                replica.commit(&self.shared)?;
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
