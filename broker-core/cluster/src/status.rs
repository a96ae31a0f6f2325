//! The cluster as an operator sees it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use levada_broker_config::listeners::Endpoint;
use levada_broker_quorum::raft::MemberState;
use levada_broker_quorum::{BrokerState, MetadataImage, PartitionImage};

/// What `levada cluster` shows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its id.
    pub cluster_id: String,
    /// The controller, or `None` while there is none.
    pub controller: Option<i32>,
    /// All nodes.
    pub nodes: Vec<NodeStatus>,
    /// Partitions of all topics.
    pub partitions: usize,
    /// The number of partitions that are being reassigned, are gaining replicas, or are queued to gain them.
    pub moving: usize,
    /// Offline and under-replicated partitions, the worst first. The list is truncated if there are many.
    pub lacking: Vec<PartitionStatus>,
    /// The total number of such partitions.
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
    /// Whether its partitions are being moved to other nodes.
    pub draining: bool,
    /// `controller`, `voter` or `observer` of the metadata.
    pub role: String,
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions that it has a replica of.
    pub replicas: usize,
    /// The number of its replicas that are in sync.
    pub in_sync: usize,
    /// How many metadata log entries it lags, as far as the controller knows.
    pub metadata_lag: Option<u64>,
}

/// An offline or under-replicated partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// Its topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Its leader, or `None` if no replica is eligible.
    pub leader: Option<i32>,
    /// The nodes that hold a replica.
    pub replicas: Vec<i32>,
    /// The ISR.
    pub in_sync: Vec<i32>,
    /// `no leader`, `refuses acks=all` or `copies missing`.
    pub lack: String,
    /// The lag in records of each replica outside the ISR, by node. Nodes that do not respond are omitted.
    #[serde(default)]
    pub lag: BTreeMap<i32, i64>,
}

/// The metadata quorum, in Kafka's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumView {
    /// The node that leads; -1 while there is none.
    pub leader: i32,
    /// Its epoch.
    pub epoch: i32,
    /// The committed end offset of the Raft log (exclusive).
    pub high_watermark: i64,
    /// The voters and observers.
    pub members: Vec<QuorumMember>,
}

impl QuorumView {
    pub(super) fn voters(&self) -> Vec<i32> {
        self.members.iter().filter(|member| member.votes).map(|member| member.broker_id).collect()
    }
}

/// One member of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    /// The node.
    pub broker_id: i32,
    /// Whether it votes.
    pub votes: bool,
    /// The end offset of its Raft log (exclusive), or -1 if this node does not know it.
    pub log_end_offset: i64,
}

pub(super) fn lack(partition: &PartitionImage, min_insync: usize) -> Option<(u8, &'static str)> {
    let wanted = partition.replicas.len() - partition.adding.len().min(partition.replicas.len());
    if partition.leader == -1 {
        Some((0, "no leader"))
    } else if partition.isr.len() < partition.min_insync(min_insync) {
        Some((1, "refuses acks=all"))
    } else {
        (partition.isr.len() < wanted).then_some((2, "copies missing"))
    }
}

pub(super) fn describe(image: &MetadataImage, members: &[MemberState], controller: Option<i32>) -> ClusterStatus {
    let last = members.iter().filter_map(|member| member.last_entry).max();
    // If a broker has several Raft members, use the newest.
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

pub(super) fn advice(status: &ClusterStatus) -> Vec<String> {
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
    fn ranks_partitions_by_severity() {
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
