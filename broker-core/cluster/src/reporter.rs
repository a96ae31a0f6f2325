//! Collects the state of the cluster and of its metadata quorum, for `levada cluster` and DescribeQuorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_env::time::Duration;
use tokio::task::JoinSet;

use super::admission::forward_to_controller;
use super::calls::{NodeRequest, NodeResponse};
use super::diagnosis::rack_problem;
use super::failure_detector::FailureDetector;
use super::lease::Lease;
use super::local_node::LocalNode;
use super::status::{ClusterStatus, NodeStatus, PartitionStatus, QuorumMember, QuorumView, advice, describe, lack};
use levada_broker_log::{LogManager, TopicPartition};
use levada_broker_quorum::MetadataQuorum;
use levada_broker_quorum::cluster::{Replication, TopicRules, pending_growth, rack_risks};
use levada_broker_quorum::raft::MemberState;

/// How long the controller may take to report the status. Short, because it may have just failed.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of partitions that the status lists.
const NAMED: usize = 50;

/// A node whose lease expired this long ago has no quorum. An election takes far less time.
const QUORUM_LOST: Duration = Duration::from_secs(4);

/// The status omits the lag of a node that takes longer to respond.
const LAG_TIMEOUT: Duration = Duration::from_millis(400);

/// Whether so many voters are silent that the others cannot elect a controller.
fn lacks_majority(voters: &[i32], silent: &BTreeSet<i32>) -> bool {
    let silent_voters = voters.iter().filter(|id| silent.contains(id)).count();
    silent_voters > 0 && 2 * silent_voters >= voters.len()
}

/// Reports the cluster as this node sees it.
pub(super) struct StatusReporter {
    node: Arc<LocalNode>,
    lease: Arc<Lease>,
    detector: Arc<FailureDetector>,
    logs: Arc<LogManager>,
}

impl StatusReporter {
    pub(super) fn new(
        node: Arc<LocalNode>,
        lease: Arc<Lease>,
        detector: Arc<FailureDetector>,
        logs: Arc<LogManager>,
    ) -> Arc<Self> {
        Arc::new(Self { node, lease, detector, logs })
    }

    /// The quorum as this node knows it.
    pub(super) fn quorum_view(&self) -> QuorumView {
        let Some(raft) = self.node.quorum.raft() else {
            let (leader, end) = (self.node.id(), self.node.quorum.image().offset);
            let alone = QuorumMember { broker_id: leader, votes: true, log_end_offset: end };
            return QuorumView { leader, epoch: 0, high_watermark: end, members: vec![alone] };
        };
        let exclusive = |index: Option<u64>| index.and_then(|index| i64::try_from(index + 1).ok()).unwrap_or(-1);
        let member = |state: &MemberState| QuorumMember {
            broker_id: state.member.broker_id,
            votes: state.votes,
            log_end_offset: exclusive(state.last_entry),
        };
        // After a disk replacement, the node's old Raft id remains a member for a moment.
        let members = raft.members();
        let is_replaced = |old: &MemberState| {
            !old.votes && members.iter().any(|new| new.member.broker_id == old.member.broker_id && new.id > old.id)
        };
        QuorumView {
            leader: raft.leader().map_or(-1, |(_, member)| member.broker_id),
            epoch: i32::try_from(raft.term()).unwrap_or(i32::MAX),
            high_watermark: exclusive(raft.last_applied()),
            members: members.iter().filter(|state| !is_replaced(state)).map(member).collect(),
        }
    }

    /// How long this node has had no contact with a controller that has a majority. `None` during an ordinary election.
    pub(super) fn without_quorum_for(&self) -> Option<Duration> {
        let lapsed_for = self.lease.lapsed_for(self.node.now());
        (self.node.quorum.raft().is_some() && lapsed_for >= QUORUM_LOST).then_some(lapsed_for)
    }

    /// Like [`Self::without_quorum_for`], for a caller that has found that the nodes in `silent` do not respond.
    pub(super) fn without_quorum_given(&self, silent: &BTreeSet<i32>) -> Option<Duration> {
        // No election can succeed, so there is none to wait for. Connectors would stall first, without a stated cause.
        let now = self.node.now();
        if !self.lease.is_held(now) && lacks_majority(&self.quorum_view().voters(), silent) {
            return Some(self.lease.lapsed_for(now));
        }

        self.without_quorum_for()
    }

    /// A message for the operator while this node has no contact with a controller that has a majority.
    pub(super) fn quorum_problem(&self) -> Option<String> {
        self.without_quorum_for().map(|lapsed_for| {
            format!(
                "Node {} has had no contact with a controller for {} s: writes to replicated topics may fail, and what it knows of partitions may be \
                 outdated. Start more than half of the voters, or restore the network between them. If they are permanently lost, see \
                 `levada cluster recover --help`.",
                self.node.id(),
                lapsed_for.as_secs()
            )
        })
    }

    /// The cluster as this node knows it.
    fn status(&self) -> ClusterStatus {
        let (image, members, controller) = match self.node.quorum.raft() {
            Some(raft) => (raft.committed_image(), raft.members(), raft.leader().map(|(_, member)| member.broker_id)),
            None => (self.node.quorum.image(), Vec::new(), Some(self.node.id())),
        };
        let quorum_problem = self.quorum_problem();
        let mut status = describe(&image, &members, controller.filter(|_| quorum_problem.is_none()));
        if quorum_problem.is_some() {
            // Without a quorum, the metadata cannot record that a node is offline.
            let is_silent =
                |node: &&mut NodeStatus| node.id != self.node.id() && !self.detector.responded_recently(node.id);
            status.nodes.iter_mut().filter(is_silent).for_each(|node| "away".clone_into(&mut node.state));
        }
        // Partitions grow in batches. Between two batches none moves, but the loss of a node is not safe yet.
        status.moving += pending_growth(&image, Replication::default());

        let mut lacking = Vec::new();
        for topic in image.topics() {
            let min_insync = self.node.rules.min_insync_replicas(&image, topic);
            for (partition, index) in topic.partitions.iter().zip(0..) {
                lacking.extend(lack(partition, min_insync).map(|(rank, lack)| {
                    let state = PartitionStatus {
                        topic: topic.name.to_string(),
                        partition: index,
                        leader: Some(partition.leader).filter(|leader| *leader != -1),
                        replicas: partition.replicas.clone(),
                        in_sync: partition.isr.clone(),
                        lack: lack.to_owned(),
                        lag: BTreeMap::new(),
                    };
                    (rank, state)
                }));
            }
        }
        lacking.sort_by_key(|(rank, _)| *rank);
        status.lacking_in_all = lacking.len();
        status.lacking = lacking.into_iter().take(NAMED).map(|(_, partition)| partition).collect();
        status.advice = quorum_problem.map_or_else(|| advice(&status), |problem| vec![problem]);
        let risks = rack_risks(&image, &self.node.rules, &self.quorum_view().voters());
        status.advice.extend(risks.iter().filter_map(rack_problem).map(|problem| problem.message));
        status
    }

    /// The controller's view of the cluster, which includes the metadata lag of each node. Falls back to this node's view.
    pub(super) async fn current_status(&self) -> NodeResponse {
        // The controller asks the other nodes before it responds, so the network counts twice.
        let limit = CONTROLLER_TIMEOUT + 2 * self.node.links.timing().network_slack();
        if let Some(raft) = self.node.quorum.raft().filter(|raft| !raft.is_leader())
            && let response @ NodeResponse::Status(_) =
                forward_to_controller(&self.node.links, &raft, NodeRequest::Status, limit).await
        {
            return response;
        }
        let mut status = self.status();
        self.add_lag(&mut status).await;
        NodeResponse::Status(Box::new(status))
    }

    /// This node's log end offset of each partition; 0 where it has no log.
    pub(super) fn log_ends(&self, partitions: &[(String, i32)]) -> Vec<i64> {
        let log = |(topic, index): &(String, i32)| self.logs.get(&TopicPartition::new(topic.as_str(), *index));
        partitions.iter().map(|name| log(name).map_or(0, |log| log.log_end_offset())).collect()
    }

    /// Asks all nodes for their log ends, and fills in the lag of the partitions that `status` lists.
    async fn add_lag(&self, status: &mut ClusterStatus) {
        let names: Vec<_> = status.lacking.iter().map(|listed| (listed.topic.clone(), listed.partition)).collect();
        if names.is_empty() {
            return;
        }
        let (mut calls, limit) = (JoinSet::new(), LAG_TIMEOUT + self.node.links.timing().network_slack());
        for node in status.nodes.iter().filter(|node| node.id != self.node.id()) {
            let (links, id, address) = (self.node.links.clone(), node.id, node.address.clone());
            let request = NodeRequest::LogEnds(names.clone());
            calls.spawn(async move { (id, links.ask(&address, request, limit).await) });
        }
        let mut ends = BTreeMap::from([(self.node.id(), self.log_ends(&names))]);
        while let Some(response) = calls.join_next().await {
            if let Ok((id, Ok(NodeResponse::LogEnds(of_node)))) = response {
                ends.insert(id, of_node);
            }
        }
        for (at, partition) in status.lacking.iter_mut().enumerate() {
            let end = |node: i32| ends.get(&node)?.get(at).copied();
            let Some(leader_end) = partition.leader.and_then(end) else { continue };
            let behind = partition.replicas.iter().filter(|node| !partition.in_sync.contains(node));
            partition.lag =
                behind.filter_map(|node| Some((*node, leader_end.saturating_sub(end(*node)?).max(0)))).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_more_than_half_of_the_voters() {
        assert!(lacks_majority(&[1, 2, 3], &[2, 3].into()));
        assert!(lacks_majority(&[1, 2, 3, 4], &[3, 4].into()));
        assert!(!lacks_majority(&[1, 2, 3], &[3, 4, 5].into()));
        assert!(!lacks_majority(&[], &[2].into()));
    }
}
