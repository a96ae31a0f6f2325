//! Cluster health metrics, as one node sees them. Each has the meaning of the Kafka metric that its documentation
//! names.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_env::time::Duration;

use super::lifecycle::Lifecycle;
use super::local_node::LocalNode;
use super::reporter::StatusReporter;
use super::status::QuorumMember;
use levada_broker_quorum::cluster::{RackRisk, TopicRules, rack_risks};
use levada_broker_quorum::raft::CatchUp;
use levada_broker_quorum::{BrokerState, ImageListener, MetadataImage, MetadataQuorum};

/// Replication and the metadata quorum, as one node sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterMetrics {
    /// `OfflinePartitionsCount`: partitions of the whole cluster without a leader.
    pub offline_partitions: usize,
    /// `UnderReplicatedPartitions`, of those that this node leads.
    pub under_replicated_partitions: usize,
    /// `UnderMinIsrPartitionCount`, of those that this node leads.
    pub under_min_isr_partitions: usize,
    /// `ActiveControllerCount`: this node is the controller, and has a majority.
    pub is_active_controller: bool,
    /// `FencedBrokerCount`.
    pub fenced_brokers: usize,
    /// The voters of the metadata quorum. Only the controller knows their log end offsets.
    pub voters: Vec<QuorumMember>,
    /// What the loss of each rack would stop.
    pub rack_risks: Vec<RackRisk>,
    /// `current-state`: this node's role in the quorum.
    pub quorum_role: &'static str,
    /// `current-leader`; -1 while there is none.
    pub quorum_leader: i32,
    /// `current-epoch`.
    pub quorum_epoch: i32,
    /// `high-watermark` of the metadata log.
    pub quorum_high_watermark: i64,
    /// `log-end-offset` of this node's metadata log.
    pub quorum_end_offset: i64,
    /// Set while this node has not applied all committed metadata.
    pub catch_up: Option<CatchUp>,
    /// The election timeout that results from the measured latency.
    pub election_timeout: Duration,
    /// The counter underlying `IsrShrinksPerSec`, for partitions that this node leads.
    pub isr_shrinks: u64,
    /// The counter underlying `IsrExpandsPerSec`, for partitions that this node leads.
    pub isr_expands: u64,
    /// The counter underlying `UncleanLeaderElectionsPerSec`, for elections that made this node a leader.
    pub unclean_elections: u64,
}

/// Counts the changes of the partitions that one node leads.
pub(super) struct ChangeCounters {
    me: i32,
    /// Changes that are replayed before the node has caught up are not counted.
    lifecycle: Arc<Lifecycle>,
    isr_shrinks: AtomicU64,
    isr_expands: AtomicU64,
    unclean_elections: AtomicU64,
}

impl ImageListener for ChangeCounters {
    fn on_image(&self, old: &MetadataImage, new: &Arc<MetadataImage>) {
        if !new.is_cluster() || !self.lifecycle.has_caught_up() {
            return;
        }
        let count = |counter: &AtomicU64, has_happened: bool| counter.fetch_add(has_happened.into(), Ordering::Relaxed);
        for topic in old.changed_topics(new) {
            let Some(before) = old.topic_by_id(topic.id) else { continue };
            for (old, new) in before.partitions.iter().zip(&topic.partitions).filter(|(_, new)| new.leader == self.me) {
                count(&self.isr_shrinks, new.isr.len() < old.isr.len());
                count(&self.isr_expands, new.isr.len() > old.isr.len());
                count(&self.unclean_elections, new.recovering && !old.recovering);
            }
        }
    }
}

impl ChangeCounters {
    pub(super) fn new(me: i32, lifecycle: Arc<Lifecycle>) -> Arc<Self> {
        Arc::new(Self { me, lifecycle, isr_shrinks: 0.into(), isr_expands: 0.into(), unclean_elections: 0.into() })
    }

    /// The current values.
    pub(super) fn metrics(&self, node: &LocalNode, reporter: &StatusReporter) -> ClusterMetrics {
        let (image, view, me) = (node.quorum.image(), reporter.quorum_view(), node.id());
        let (quorum_role, quorum_end_offset) = match node.quorum.raft().map(|raft| raft.local_state()) {
            Some((role, last_index)) => (role, last_index.map_or(0, |index| index as i64 + 1)),
            None => ("leader", view.high_watermark),
        };
        let mut metrics = ClusterMetrics {
            quorum_role,
            quorum_leader: view.leader,
            quorum_epoch: view.epoch,
            quorum_high_watermark: view.high_watermark,
            quorum_end_offset,
            catch_up: node.quorum.raft().and_then(|raft| raft.catch_up()),
            election_timeout: node.links.timing().election_timeout(),
            is_active_controller: view.leader == me && reporter.quorum_problem().is_none(),
            fenced_brokers: image.brokers.values().filter(|broker| broker.state == BrokerState::Fenced).count(),
            rack_risks: rack_risks(&image, &node.rules, &view.voters()),
            voters: view.members.into_iter().filter(|member| member.votes).collect(),
            isr_shrinks: self.isr_shrinks.load(Ordering::Relaxed),
            isr_expands: self.isr_expands.load(Ordering::Relaxed),
            unclean_elections: self.unclean_elections.load(Ordering::Relaxed),
            ..ClusterMetrics::default()
        };
        for topic in image.topics() {
            for partition in &topic.partitions {
                metrics.offline_partitions += usize::from(partition.leader == -1);
                if partition.leader == me && partition.isr.len() + partition.adding.len() < partition.replicas.len() {
                    let min_insync = partition.min_insync(node.rules.min_insync_replicas(&image, topic));
                    metrics.under_replicated_partitions += 1;
                    metrics.under_min_isr_partitions += usize::from(partition.isr.len() < min_insync);
                }
            }
        }
        metrics
    }
}
