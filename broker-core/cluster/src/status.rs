//! The cluster as an operator sees it.

use std::collections::BTreeMap;

use levada_env::time::Duration;
use serde::{Deserialize, Serialize};

use super::node::Cluster;
use levada_broker_config::listeners::Endpoint;
use levada_broker_quorum::cluster::TopicRules;
use levada_broker_quorum::raft::MemberState;
use levada_broker_quorum::{BrokerState, MetadataImage, MetadataQuorum, PartitionImage};

/// Partitions that are named one by one.
const NAMED: usize = 50;

/// A node whose lease has lapsed for so long has no quorum. An election takes far less.
const QUORUM_LOST: Duration = Duration::from_secs(4);

/// What `levada cluster` shows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its id.
    pub cluster_id: String,
    /// The node that decides; `None` while there is none.
    pub controller: Option<i32>,
    /// All nodes.
    pub nodes: Vec<NodeStatus>,
    /// Partitions of all topics.
    pub partitions: usize,
    /// How many of them are moving or getting more replicas.
    pub moving: usize,
    /// Partitions that lack something, the worst first; not all where there are many.
    pub lacking: Vec<PartitionStatus>,
    /// How many lack something.
    pub lacking_in_all: usize,
    /// What the operator should know or do, in sentences.
    pub advice: Vec<String>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its id.
    pub id: i32,
    /// `host:port` for Kafka clients.
    pub address: String,
    /// Its rack.
    pub rack: Option<String>,
    /// `running`, `stopping` or `away`.
    pub state: String,
    /// Whether its partitions move to others.
    pub draining: bool,
    /// `controller`, `voter` or `observer` of the metadata.
    pub role: String,
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions that it has a replica of.
    pub replicas: usize,
    /// Those of them that are in sync.
    pub in_sync: usize,
    /// Changes of the metadata that it lacks, as far as the controller knows.
    pub metadata_lag: Option<u64>,
}

/// A partition that lacks something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// Its leader; `None` when nobody may lead.
    pub leader: Option<i32>,
    /// Nodes that hold it.
    pub replicas: Vec<i32>,
    /// Those that are in sync.
    pub in_sync: Vec<i32>,
    /// `no leader`, `refuses acks=all` or `copies missing`.
    pub lack: String,
    /// Records that each replica outside of the in-sync set lacks, by node. Nodes that do not answer are left out.
    #[serde(default)]
    pub lag: BTreeMap<i32, i64>,
}

/// The quorum of the metadata, in Kafka's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumView {
    /// The node that leads; -1 while there is none.
    pub leader: i32,
    /// Its epoch.
    pub epoch: i32,
    /// Exclusive: what is committed of the consensus' log.
    pub high_watermark: i64,
    /// Who votes, and who only copies.
    pub members: Vec<QuorumMember>,
}

/// One member of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    /// The node.
    pub broker_id: i32,
    /// Whether it votes.
    pub votes: bool,
    /// Exclusive: how far it has the consensus' log; -1 where this node does not know.
    pub log_end_offset: i64,
}

impl Cluster {
    /// The quorum as this node knows it.
    pub fn quorum_view(&self) -> QuorumView {
        let Some(raft) = self.quorum.raft() else {
            let (leader, end) = (self.config.node_id, self.quorum.image().offset);
            let alone = QuorumMember { broker_id: leader, votes: true, log_end_offset: end };
            return QuorumView { leader, epoch: 0, high_watermark: end, members: vec![alone] };
        };
        let exclusive = |index: Option<u64>| index.and_then(|index| i64::try_from(index + 1).ok()).unwrap_or(-1);
        let member = |state: &MemberState| QuorumMember {
            broker_id: state.member.broker_id,
            votes: state.votes,
            log_end_offset: exclusive(state.last_entry),
        };
        // After a replacement the node's former disk is a member for a moment longer.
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

    /// What to tell the operator while no controller with a majority is in contact with this node.
    pub fn quorum_problem(&self) -> Option<String> {
        let lapsed_for = self.lease.lapsed_for(self.env.clock.now());
        (self.quorum.raft().is_some() && lapsed_for >= QUORUM_LOST).then(|| {
            format!(
                "Node {} has had no contact with a controller for {} s: writes to replicated topics may fail, and what it knows of partitions may be \
                 outdated. Start more than half of the voters, or restore the network between them. If they are permanently lost, see \
                 `levada cluster recover --help`.",
                self.config.node_id,
                lapsed_for.as_secs()
            )
        })
    }

    /// The cluster as this node knows it.
    pub fn status(&self) -> ClusterStatus {
        let (image, members, controller) = match self.quorum.raft() {
            Some(raft) => (raft.committed_image(), raft.members(), raft.leader().map(|(_, member)| member.broker_id)),
            None => (self.quorum.image(), Vec::new(), Some(self.config.node_id)),
        };
        let quorum_problem = self.quorum_problem();
        let mut status = describe(&image, &members, controller.filter(|_| quorum_problem.is_none()));
        if quorum_problem.is_some() {
            // Nobody can record in the metadata that a node is gone.
            let is_silent = |node: &&mut NodeStatus| node.id != self.config.node_id && !self.was_just_there(node.id);
            status.nodes.iter_mut().filter(is_silent).for_each(|node| "away".clone_into(&mut node.state));
        }
        let mut lacking = Vec::new();
        for topic in image.topics() {
            let min_insync = self.rules.min_insync_replicas(&image, topic);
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
        status
    }
}

fn lack(partition: &PartitionImage, min_insync: usize) -> Option<(u8, &'static str)> {
    let wanted = partition.replicas.len() - partition.adding.len().min(partition.replicas.len());
    if partition.leader == -1 {
        Some((0, "no leader"))
    } else if partition.isr.len() < partition.min_insync(min_insync) {
        Some((1, "refuses acks=all"))
    } else {
        (partition.isr.len() < wanted).then_some((2, "copies missing"))
    }
}

fn describe(image: &MetadataImage, members: &[MemberState], controller: Option<i32>) -> ClusterStatus {
    let last = members.iter().filter_map(|member| member.last_entry).max();
    // The newest member of a broker is the one that counts.
    let member_of: BTreeMap<i32, &MemberState> =
        members.iter().map(|member| (member.member.broker_id, member)).collect();
    let count = |which: &dyn Fn(&PartitionImage) -> bool| {
        image.topics().flat_map(|topic| &topic.partitions).filter(|partition| which(partition)).count()
    };
    let node = |broker: &levada_broker_quorum::BrokerImage| {
        let member = member_of.get(&broker.id);
        let role = match member {
            _ if controller == Some(broker.id) => "controller",
            Some(member) if member.votes => "voter",
            _ => "observer",
        };
        let state = match broker.state {
            BrokerState::Active => "running",
            BrokerState::Stopping => "stopping",
            BrokerState::Fenced => "away",
        };
        let id = broker.id;
        NodeStatus {
            id,
            address: broker.endpoints.first().map(Endpoint::address).unwrap_or_default(),
            rack: broker.rack.clone(),
            state: state.to_owned(),
            draining: broker.draining,
            role: role.to_owned(),
            leads: count(&|partition| partition.leader == id),
            replicas: count(&|partition| partition.replicas.contains(&id)),
            in_sync: count(&|partition| partition.isr.contains(&id)),
            metadata_lag: last
                .zip(member.and_then(|member| member.last_entry))
                .map(|(last, has)| last.saturating_sub(has)),
        }
    };
    ClusterStatus {
        cluster_id: image.cluster_id.to_string(),
        controller,
        nodes: image.brokers.values().map(node).collect(),
        partitions: image.partition_count(),
        moving: count(&|partition| !partition.adding.is_empty() || !partition.removing.is_empty()),
        lacking: Vec::new(),
        lacking_in_all: 0,
        advice: Vec::new(),
    }
}

fn advice(status: &ClusterStatus) -> Vec<String> {
    let mut advice = Vec::new();
    let voters: Vec<&NodeStatus> = status.nodes.iter().filter(|node| node.role != "observer").collect();
    if status.controller.is_none() {
        advice.push(
            "There is no controller: topics cannot change and no leader is elected until more than half of the voters run. If they are \
             permanently lost, see `levada cluster recover --help`."
                .to_owned(),
        );
    }
    if let ([only], 2) = (voters.as_slice(), status.nodes.len()) {
        advice.push(format!(
            "Two nodes hold two replicas, and cannot continue without node {}: it alone votes on the metadata. Add a third node.",
            only.id
        ));
    }
    let away = voters.iter().filter(|node| node.state == "away").count();
    if voters.len() > 1 && away > 0 && away * 2 + 2 > voters.len() {
        advice.push(
            "No further voter may stop: the cluster would have no majority. Start the one that is offline.".to_owned(),
        );
    }
    for node in status.nodes.iter().filter(|node| node.draining && node.replicas == 0) {
        let id = node.id;
        advice.push(match node.state.as_str() {
            "away" => format!("Node {id} is empty and has stopped: run `levada cluster remove {id}`."),
            _ => format!("Node {id} is empty: stop it, then run `levada cluster remove {id}`."),
        });
    }
    advice
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32, state: &str, role: &str) -> NodeStatus {
        NodeStatus {
            id,
            address: String::new(),
            rack: None,
            state: state.to_owned(),
            draining: false,
            role: role.to_owned(),
            leads: 0,
            replicas: 0,
            in_sync: 0,
            metadata_lag: None,
        }
    }

    fn advice_for(nodes: Vec<NodeStatus>) -> Vec<String> {
        let mut status = describe(&MetadataImage::default(), &[], Some(1));
        status.nodes = nodes;
        advice(&status)
    }

    #[test]
    fn advice_says_what_the_next_loss_would_do() {
        assert!(advice_for(vec![node(1, "running", "controller")]).is_empty());
        let two = advice_for(vec![node(1, "running", "controller"), node(2, "running", "observer")]);
        assert!(two.len() == 1 && two[0].contains("Add a third node"), "{two:?}");
        let three =
            |state| vec![node(1, "running", "controller"), node(2, "running", "voter"), node(3, state, "voter")];
        assert!(advice_for(three("running")).is_empty());
        assert!(advice(&describe(&MetadataImage::default(), &[], None))[0].contains("levada cluster recover"));
        assert!(advice_for(three("away"))[0].contains("No further voter may stop"));
    }

    #[test]
    fn a_partition_that_lacks_most_comes_first() {
        let partition = |leader, isr: &[i32]| PartitionImage {
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            leader,
            ..PartitionImage::default()
        };
        assert_eq!(lack(&partition(1, &[1, 2, 3]), 2), None);
        assert_eq!(lack(&partition(1, &[1, 2]), 2), Some((2, "copies missing")));
        assert_eq!(lack(&partition(1, &[1]), 2), Some((1, "refuses acks=all")));
        assert_eq!(lack(&partition(-1, &[1]), 2), Some((0, "no leader")));
    }
}
