//! Replaces a replica whose files are missing or damaged with a new copy from the leader.
//!
//! Recovery leaves a gap where records are lost, so such a log ends at the right offset and looks in sync. As a leader it would hide records
//! that other replicas still have (invariant 1). So the replica is marked as incomplete. At a start, the node withdraws its incomplete
//! replicas from elections; one that finds damage while it runs resigns. Once another node leads, the log is set aside and copied again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_env::IoClass;
use levada_env::disk::run;
use uuid::Uuid;

use super::{Partition, ReplicaError, ReplicaManager, TopicRef};
use levada_broker_log::{LogManager, LossKind, PartitionLog, TopicPartition};
use levada_broker_quorum::cluster::LogPosition;

/// An empty file in the partition's directory. The file stays until the replica is copied again.
const MARKER: &str = "incomplete";

/// Topic and partition of every log on this node that has lost records.
pub fn incomplete_replicas(logs: &LogManager) -> Vec<(Arc<str>, i32)> {
    let mut names = with_losses(logs);
    names.extend(logs.partitions().iter().filter(|log| is_marked(log)).map(|log| log.topic_partition().clone()));
    names.iter().map(|name| (name.topic().clone(), name.partition())).collect()
}

/// How far this node's logs of the partitions reach, for an election. Each partition comes with the id of its topic.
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

/// Partitions in which this start has found missing or damaged records. Unreadable files are whole and don't count.
fn with_losses(logs: &LogManager) -> BTreeSet<TopicPartition> {
    logs.losses().into_iter().filter(|loss| loss.kind != LossKind::Unreadable).map(|loss| loss.partition).collect()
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

impl Partition {
    /// Whether the log has a hole that another replica may be able to fill.
    pub(super) fn needs_repair(&self) -> bool {
        self.log.first_hole_after(0).is_some() && !self.has_spread_hole.load(Ordering::Acquire)
    }

    /// Fails if a follower at `offset` would copy across a hole of this log while another candidate may have the records. The follower
    /// could not tell the hole from a gap that compaction left.
    pub fn check_copyable(&self, offset: i64) -> Result<(), ReplicaError> {
        let Some(hole) = self.log.first_hole_after(offset) else { return Ok(()) };
        if self.has_spread_hole.load(Ordering::Acquire) {
            return Ok(());
        }
        let replica = self.replica.lock();
        let state = replica.state.image();
        // Eligible replicas have only what is committed.
        let eligible = if hole.end <= replica.state.high_watermark() { &state.eligible[..] } else { &[] };
        if state.isr.iter().chain(eligible).any(|id| *id != self.context.me) {
            return Err(ReplicaError::NotLeader);
        }
        tracing::error!(
            partition = %self.log.topic_partition(), from = hole.start, to = hole.end,
            "no other replica is in sync, so followers replicate the partition without its lost records"
        );
        self.has_spread_hole.store(true, Ordering::Release);
        Ok(())
    }
}

impl ReplicaManager {
    /// Keeps a replica that is being loaded from fetching if its log has lost records.
    pub(super) async fn hold_back_if_incomplete(&self, partition: &Partition) {
        let log = partition.log();
        if is_marked(log) || with_losses(&self.logs).contains(log.topic_partition()) {
            partition.awaits_repair.store(true, Ordering::Release);
            mark(log).await;
        }
    }

    /// Sets aside the incomplete logs that another node can replace, and resigns where reads have found losses.
    pub(super) async fn repair(&self, loaded: &[Arc<Partition>]) {
        for name in with_losses(&self.logs) {
            let partition = self.loaded(TopicRef::Name(name.topic()), name.partition());
            if let Some(partition) = partition.filter(|partition| partition.has_followers.load(Ordering::Acquire)) {
                mark(partition.log()).await;
                self.resign(&partition).await;
            }
        }
        for partition in loaded.iter().filter(|partition| partition.awaits_repair.load(Ordering::Acquire)) {
            let _one_at_a_time = self.loading.lock().await;
            if self.is_replaceable(partition) {
                self.set_aside_incomplete(partition).await;
            }
        }
    }

    /// Has another node lead a partition whose log has a hole, and stops fetching once no election counts on this replica.
    async fn resign(&self, partition: &Partition) {
        if !partition.needs_repair() {
            return;
        }
        self.context.link.resign((partition.topic_id(), partition.index())).await;
        // For a replica that was no candidate to begin with. If it has joined the ISR by now, the next round resigns again.
        if self.is_replaceable(partition) {
            partition.awaits_repair.store(true, Ordering::Release);
        }
    }

    /// Whether another node leads the partition and no election counts on this replica.
    fn is_replaceable(&self, partition: &Partition) -> bool {
        // Before the registration, the metadata may be as old as this node's last stop.
        if !self.context.link.is_registered() || partition.is_gone.load(Ordering::Acquire) {
            return false;
        }
        let (image, me) = (self.quorum.image(), self.config.node_id);
        let state = image.topic_by_id(partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        state.is_some_and(|state| state.leader >= 0 && !state.is_candidate(me))
    }

    /// The files are kept, because the leader's log may have gaps too.
    async fn set_aside_incomplete(&self, partition: &Partition) {
        if let Some(topic) = self.tables.load().by_id.get(&partition.topic_id()) {
            topic.unload(partition);
        }
        let name = partition.log().topic_partition();
        if let Err(error) = self.logs.set_aside_incomplete(name).await {
            tracing::error!(partition = %name, %error, "cannot set aside an incomplete replica");
        }
    }
}
