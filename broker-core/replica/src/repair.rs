//! Replaces a replica whose files are missing or damaged with a new copy from the leader.
//!
//! Recovery leaves a gap where records are lost, so such a log ends at the right offset and appears to be in sync. As
//! the leader, it would hide records that other replicas still have (invariant 1). So the replica is marked as
//! incomplete. At startup, the node withdraws its incomplete replicas from elections. If damage is found at run time,
//! the replica resigns from the ISR. Once another node leads, the log is set aside and replicated again.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_broker_log::{LogManager, PartitionLog, TopicPartition};
use levada_broker_quorum::cluster::LogPosition;
use levada_env::IoClass;
use levada_env::disk::run;
use uuid::Uuid;

use crate::context::ReplicaContext;
use crate::partition::Partition;
use crate::topics::{TopicRef, Topics};

/// An empty file in the partition's directory. The file stays until the replica is copied again.
const MARKER: &str = "incomplete";

/// Topic and partition of every log on this node that has lost records.
pub fn incomplete_replicas(logs: &LogManager) -> Vec<(Arc<str>, i32)> {
    let mut names = with_losses(logs);
    names.extend(logs.partitions().iter().filter(|log| is_marked(log)).map(|log| log.topic_partition().clone()));
    names.iter().map(|name| (name.topic().clone(), name.partition())).collect()
}

/// The log positions of this node's replicas, for an election. Each partition is given with its topic id.
pub fn log_positions(logs: &LogManager, partitions: &[(TopicPartition, Uuid)]) -> Vec<LogPosition> {
    let with_losses = with_losses(logs);
    let position = |(name, topic_id): &(TopicPartition, Uuid)| {
        let Some(log) = logs.get(name).filter(|log| log.topic_id().is_none_or(|found| found == *topic_id)) else {
            return LogPosition { is_complete: !logs.is_unreadable(name), ..LogPosition::EMPTY };
        };
        let end_offset = log.log_end_offset();
        LogPosition {
            last_epoch: log.epoch_of(end_offset - 1).unwrap_or(-1),
            end_offset,
            high_watermark: log.high_watermark().min(end_offset),
            is_complete: !with_losses.contains(name) && !is_marked(&log),
        }
    };
    partitions.iter().map(position).collect()
}

/// The partitions in which missing or damaged records were found since startup. Unreadable files do not count, because
/// their data is intact. Nor do inherited losses, which replication cannot undo.
fn with_losses(logs: &LogManager) -> BTreeSet<TopicPartition> {
    logs.losses().into_iter().filter(|loss| loss.kind.is_hole()).map(|loss| loss.partition).collect()
}

fn is_marked(log: &PartitionLog) -> bool {
    log.env().disk.exists(&log.dir().join(MARKER))
}

async fn mark(log: &PartitionLog) {
    if is_marked(log) || log.log_dir().offline_cause().is_some() {
        return;
    }
    let (disk, path) = (log.env().disk.clone(), log.dir().join(MARKER));
    let written = run(&*log.env().disk, IoClass::Maintenance, move || disk.write_file_atomic(&path, &[])).await;
    if let Ok(Err(error)) = written {
        tracing::warn!(partition = %log.topic_partition(), %error, "cannot mark the replica as incomplete");
    }
}

/// Replaces the incomplete replicas of a broker.
pub(super) struct Repair<'a> {
    logs: &'a LogManager,
    context: &'a ReplicaContext,
    topics: &'a Topics,
    /// Held while a replica is loaded or removed.
    loading: &'a tokio::sync::Mutex<()>,
}

impl<'a> Repair<'a> {
    pub(super) fn new(
        logs: &'a LogManager,
        context: &'a ReplicaContext,
        topics: &'a Topics,
        loading: &'a tokio::sync::Mutex<()>,
    ) -> Self {
        Self { logs, context, topics, loading }
    }

    /// Keeps a replica that is being loaded from fetching if its log has lost records.
    pub(super) async fn hold_back_if_incomplete(&self, partition: &Partition) {
        let log = partition.log();
        if is_marked(log) || partition.roles.needs_repair() {
            partition.roles.await_repair();
            mark(log).await;
        }
    }

    /// Resigns from the partitions in which reads have found losses, and sets aside the incomplete logs that can be
    /// replicated again.
    pub(super) async fn run(&self, loaded: &[Arc<Partition>]) {
        for name in with_losses(self.logs) {
            let partition = self.topics.loaded(TopicRef::Name(name.topic()), name.partition());
            if let Some(partition) = partition.filter(|partition| partition.roles.has_followers()) {
                mark(partition.log()).await;
                self.resign(&partition).await;
            }
        }
        for partition in loaded.iter().filter(|partition| partition.roles.awaits_repair()) {
            let _one_at_a_time = self.loading.lock().await;
            if self.is_replaceable(partition) {
                self.set_aside_incomplete(partition).await;
            }
        }
    }

    /// Resigns from a partition whose log has a hole, and stops fetching once no election depends on this replica.
    async fn resign(&self, partition: &Partition) {
        if !partition.roles.needs_repair() {
            return;
        }
        self.context.link.resign((partition.topic_id(), partition.index())).await;
        // A replica that was neither in the ISR nor eligible gets no metadata change from resigning, so stop its
        // fetches here. If it has joined the ISR meanwhile, the next round resigns again.
        if self.is_replaceable(partition) {
            partition.roles.await_repair();
        }
    }

    /// Whether another node leads the partition, and this replica is neither in the ISR nor eligible to lead.
    fn is_replaceable(&self, partition: &Partition) -> bool {
        // Until this node has registered, its metadata may be as stale as at its last shutdown.
        if !self.context.link.is_registered() || partition.roles.is_gone() {
            return false;
        }
        let (image, me) = (self.context.quorum.image(), self.context.me);
        let state = image.topic_by_id(partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        state.is_some_and(|state| state.leader >= 0 && !state.is_candidate(me))
    }

    /// Unloads the replica and moves its directory aside. The files are kept, because the leader's log may have gaps
    /// too.
    async fn set_aside_incomplete(&self, partition: &Partition) {
        self.topics.with(TopicRef::Id(partition.topic_id()), |topic| topic.unload(partition));
        let name = partition.log().topic_partition();
        if let Err(error) = self.logs.set_aside_incomplete(name).await {
            tracing::error!(partition = %name, %error, "cannot set aside an incomplete replica");
        }
    }
}
