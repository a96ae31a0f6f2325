//! Derives the cluster's problems, each with its cause and its fix, for `levada why`. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::{Deserialize, Serialize};

use levada_broker_quorum::cluster::{RackRisk, TopicRules, rack_of, rack_risks};
use levada_broker_quorum::{BrokerState, MetadataImage, PartitionImage};

/// The maximum number of partitions, nodes or ranges that one message names.
const NAMED: usize = 10;

/// The body of `GET /v1/cluster/health`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterHealth {
    /// The problems, the most fundamental first.
    pub problems: Vec<Problem>,
    /// What the loss of each rack would stop.
    pub racks: Vec<RackRisk>,
    /// The age of the last checkpoint, if the cluster has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoint_age_seconds: Option<u64>,
}

/// One problem of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Programs branch on this, never on the message.
    pub kind: ProblemKind,
    /// Whether clients are affected now. Otherwise the cluster only has less redundancy or space than it should.
    pub critical: bool,
    /// What is wrong, and why.
    pub message: String,
    /// What the operator should do.
    pub advice: String,
}

/// The kind of a [`Problem`], in the order in which problems are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// The node has no contact with a controller that has a majority.
    NoQuorum,
    /// The node has not finished its start.
    Starting,
    /// Partitions have no leader.
    OfflinePartitions,
    /// Partitions reject `acks=all`.
    UnderMinIsr,
    /// A disk is full, hangs or has failed.
    Disk,
    /// A replica cannot serve some of its records.
    LostRecords,
    /// Uploads to the object store, or other work with it, keep failing.
    TieredStorage,
    /// The cluster was restored or recovered, and waits for the operator.
    Restored,
    /// The logs have used nine tenths of the space that they can get on a disk.
    DiskFilling,
    /// Checkpoints fail or are overdue.
    Checkpoint,
    /// Nodes are fenced or do not respond.
    OfflineNodes,
    /// Partitions have replicas outside their ISR.
    UnderReplicated,
    /// The loss of one rack would stop the quorum or partitions.
    Rack,
    /// A kind that a later release has added.
    #[serde(other)]
    Unknown,
}

impl ProblemKind {
    /// A problem of this kind.
    pub fn with(self, message: impl Into<String>, advice: impl Into<String>) -> Problem {
        let critical = !matches!(
            self,
            Self::DiskFilling | Self::Checkpoint | Self::OfflineNodes | Self::UnderReplicated | Self::Rack
        );
        Problem { kind: self, critical, message: message.into(), advice: advice.into() }
    }
}

/// What a node knows of the cluster.
pub(super) struct Observation<'a> {
    pub image: &'a MetadataImage,
    pub rules: &'a dyn TopicRules,
    pub me: i32,
    pub voters: Vec<i32>,
    /// The seconds since this node lost the quorum, if it has.
    pub seconds_without_quorum: Option<u64>,
    /// The other nodes that do not respond.
    pub silent: BTreeSet<i32>,
    /// The problems that the nodes have reported about their own storage.
    pub storage: Vec<Problem>,
}

/// Why a partition is not fully available. Partitions with the same condition share one problem.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    LeaderSilent(i32),
    NoCandidate,
    CandidatesOffline(BTreeSet<i32>),
    Electing,
    UnderMinIsr(BTreeSet<i32>),
    UnderReplicated(BTreeSet<i32>),
}

/// The first few items, and the number of the others.
pub(super) fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let named = items.by_ref().take(NAMED).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn nodes(ids: &BTreeSet<i32>) -> String {
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, listed(ids))
}

impl Observation<'_> {
    pub(super) fn diagnose(mut self) -> ClusterHealth {
        let racks = rack_risks(self.image, self.rules, &self.voters);
        let mut problems = std::mem::take(&mut self.storage);
        problems.extend(self.quorum());
        problems.extend(self.offline_nodes());
        problems.extend(self.partitions());
        problems.extend(racks.iter().filter_map(rack_problem));
        problems.extend(self.nodes_without_rack());
        problems.sort_by_key(|problem| problem.kind);
        ClusterHealth { problems, racks, checkpoint_age_seconds: None }
    }

    /// Without a quorum, the metadata cannot record that a node has failed or returned.
    fn is_offline(&self, id: i32) -> bool {
        if self.seconds_without_quorum.is_some() {
            return self.silent.contains(&id);
        }
        self.image.brokers.get(&id).is_none_or(|broker| broker.state == BrokerState::Fenced)
    }

    fn quorum(&self) -> Option<Problem> {
        let seconds = self.seconds_without_quorum?;
        let silent: BTreeSet<i32> = self.voters.iter().copied().filter(|id| self.silent.contains(id)).collect();
        let cause = if silent.is_empty() {
            "The voters respond, but no controller is in contact with it; their disks or the network may be too slow"
                .to_owned()
        } else {
            let (needed, all) = (self.voters.len() / 2 + 1, self.voters.len());
            format!("It needs {needed} of {all} voters, and gets no response from {}", nodes(&silent))
        };
        Some(ProblemKind::NoQuorum.with(
            format!("Node {} has had no quorum for {seconds} s, so its writes, consumer groups and connectors stall. {cause}.", self.me),
            "Start more than half of the voters, or restore the network between them. If they are permanently lost, see \
             `levada cluster recover --help`.",
        ))
    }

    fn offline_nodes(&self) -> Option<Problem> {
        let offline = self.image.brokers.values().filter(|broker| self.is_offline(broker.id));
        let describe = |broker: &levada_broker_quorum::BrokerImage| match broker.endpoints.first() {
            Some(endpoint) => format!("{} ({})", broker.id, endpoint.address()),
            None => broker.id.to_string(),
        };
        let offline: Vec<String> = offline.map(describe).collect();
        let advice = "Start them, or replace or remove those that are permanently lost.";
        (!offline.is_empty())
            .then(|| ProblemKind::OfflineNodes.with(format!("Offline nodes: {}.", listed(offline)), advice))
    }

    fn condition(&self, partition: &PartitionImage, min_insync: usize) -> Option<Condition> {
        if partition.leader == -1 {
            let candidates: BTreeSet<i32> = partition.isr.iter().chain(&partition.eligible).copied().collect();
            return Some(if candidates.is_empty() {
                Condition::NoCandidate
            } else if candidates.iter().all(|id| self.is_offline(*id)) {
                Condition::CandidatesOffline(candidates)
            } else {
                Condition::Electing
            });
        }
        if self.seconds_without_quorum.is_some() {
            // The ISR in the metadata is stale.
            return self.is_offline(partition.leader).then_some(Condition::LeaderSilent(partition.leader));
        }
        let is_missing = |id: &i32| !partition.isr.contains(id) && !partition.adding.contains(id);
        let missing: BTreeSet<i32> = partition.replicas.iter().copied().filter(is_missing).collect();
        if partition.isr.len() < partition.min_insync(min_insync) {
            Some(Condition::UnderMinIsr(missing))
        } else {
            (!missing.is_empty()).then_some(Condition::UnderReplicated(missing))
        }
    }

    fn partitions(&self) -> Vec<Problem> {
        let mut groups: BTreeMap<Condition, Vec<(&str, i32)>> = BTreeMap::new();
        for topic in self.image.topics() {
            let min_insync = self.rules.min_insync_replicas(self.image, topic);
            for (partition, index) in topic.partitions.iter().zip(0..) {
                if let Some(condition) = self.condition(partition, min_insync) {
                    groups.entry(condition).or_default().push((&topic.name, index));
                }
            }
        }
        let problem = |(condition, partitions): (Condition, Vec<(&str, i32)>)| {
            condition.problem(&listed(partitions.iter().map(|(topic, index)| format!("{topic}-{index}"))))
        };
        groups.into_iter().map(problem).collect()
    }

    fn nodes_without_rack(&self) -> Option<Problem> {
        let all = self.image.brokers.keys().copied();
        let without: BTreeSet<i32> = all.filter(|id| rack_of(self.image, *id).is_none()).collect();
        (!without.is_empty() && without.len() < self.image.brokers.len()).then(|| {
            ProblemKind::Rack.with(
                format!("broker.rack is not set on {}, so replicas may share a rack unnoticed.", nodes(&without)),
                "Set broker.rack on every node, and restart the nodes in turn.",
            )
        })
    }
}

impl Condition {
    fn problem(&self, partitions: &str) -> Problem {
        const UNCLEAN: &str = "`kafka-leader-election.sh --election-type unclean` elects another replica, and loses the records that it lacks";
        const CATCH_UP: &str = "Start the nodes that are offline. `levada cluster` shows the lag of those that run.";
        let offline = |reason: &str, advice: &str| {
            ProblemKind::OfflinePartitions.with(format!("Offline partitions: {partitions}. {reason}."), advice)
        };
        match self {
            Self::LeaderSilent(leader) => offline(
                &format!("Their leader, node {leader}, does not respond, and no other can be elected without a quorum"),
                "Restore the quorum.",
            ),
            Self::NoCandidate => offline(
                "Every replica that was in sync has lost its data",
                &format!("Restore such a node from a backup. Otherwise {UNCLEAN}."),
            ),
            Self::CandidatesOffline(ids) => offline(
                &format!("The only replicas that have all acknowledged records are offline, on {}", nodes(ids)),
                &format!("Start one of those nodes. If they are permanently lost, {UNCLEAN}."),
            ),
            Self::Electing => offline(
                "An in-sync replica is running, and the election waits for a quorum and for the log positions of the replicas",
                "If this lasts, check that the nodes reach each other and that their disks work.",
            ),
            Self::UnderMinIsr(ids) => ProblemKind::UnderMinIsr.with(
                format!("Partitions that reject acks=all: {partitions}. They are out of sync on {}.", nodes(ids)),
                CATCH_UP,
            ),
            Self::UnderReplicated(ids) => ProblemKind::UnderReplicated.with(
                format!("Under-replicated partitions: {partitions}. They are out of sync on {}.", nodes(ids)),
                CATCH_UP,
            ),
        }
    }
}

/// The problem of a rack whose loss would stop something.
pub(super) fn rack_problem(risk: &RackRisk) -> Option<Problem> {
    let names = |topics: &BTreeMap<String, Vec<i32>>| {
        let all =
            topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |index| format!("{topic}-{index}")));
        (!topics.is_empty()).then(|| listed(all))
    };
    let effects = [
        risk.stops_quorum.then(|| "stop the metadata quorum, and so the whole cluster".to_owned()),
        names(&risk.offline).map(|names| format!("take these partitions offline: {names}")),
        names(&risk.under_min_isr).map(|names| format!("make these partitions reject acks=all: {names}")),
    ];
    let effects: Vec<String> = effects.into_iter().flatten().collect();
    (!effects.is_empty()).then(|| {
        ProblemKind::Rack.with(
            format!("The loss of rack {} would {}.", risk.rack, effects.join(". It would ")),
            "Run similar numbers of nodes on three racks, and give topics three replicas. Levada then spreads voters and replicas \
             by itself; with auto.partition.rebalance.enable=false, reassign the partitions.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::ConfiguredRules;
    use levada_broker_config::BrokerConfig;
    use levada_broker_quorum::MetadataRecord;

    /// The problems of brokers on `racks`, of which the third is fenced, with a topic `t` on the first three.
    fn problems(racks: [Option<&str>; 3], states: &[(i32, &[i32])], has_quorum: bool) -> Vec<(ProblemKind, String)> {
        let (topic_id, mut image) = (uuid::Uuid::from_u128(9), MetadataImage::default());
        for (broker_id, rack) in (1..).zip(racks) {
            let (incarnation, rack) = (uuid::Uuid::nil(), rack.map(str::to_owned));
            image.apply_all(&[MetadataRecord::RegisterBroker { broker_id, incarnation, rack, endpoints: Vec::new() }]);
        }
        image.brokers.get_mut(&3).unwrap().state = BrokerState::Fenced;
        image.apply_all(&[MetadataRecord::Topic { name: "t".to_owned(), id: topic_id }]);
        for (index, (leader, isr)) in (0..).zip(states) {
            let partition =
                PartitionImage { replicas: vec![1, 2, 3], isr: isr.to_vec(), leader: *leader, ..Default::default() };
            image.apply_all(&[MetadataRecord::PartitionState { topic_id, index, partition }]);
        }
        let values = BTreeMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        let observation = Observation {
            image: &image,
            rules: &ConfiguredRules(BrokerConfig::from_map("/data".as_ref(), &values).unwrap().into()),
            me: 1,
            voters: vec![1, 2, 3],
            seconds_without_quorum: (!has_quorum).then_some(9),
            silent: [2, 3].into(),
            storage: Vec::new(),
        };
        observation.diagnose().problems.into_iter().map(|problem| (problem.kind, problem.message)).collect()
    }

    #[track_caller]
    fn assert_problems(found: &[(ProblemKind, String)], wanted: &[(ProblemKind, &str)]) {
        let matches = found.iter().zip(wanted).all(|(found, wanted)| found.0 == wanted.0 && found.1.contains(wanted.1));
        assert!(matches && found.len() == wanted.len(), "{found:#?}");
    }

    #[test]
    fn each_unavailable_partition_is_listed_with_its_reason() {
        let found = problems([None; 3], &[(1, &[1, 2]), (1, &[1]), (-1, &[3]), (-1, &[]), (-1, &[2, 3])], true);
        let wanted = [
            (ProblemKind::OfflinePartitions, "t-3. Every replica that was in sync has lost"),
            (
                ProblemKind::OfflinePartitions,
                "t-2. The only replicas that have all acknowledged records are offline, on node 3",
            ),
            (ProblemKind::OfflinePartitions, "t-4. An in-sync replica is running"),
            (ProblemKind::UnderMinIsr, "t-1. They are out of sync on nodes 2, 3"),
            (ProblemKind::OfflineNodes, "nodes: 3."),
            (ProblemKind::UnderReplicated, "t-0. They are out of sync on node 3"),
        ];
        assert_problems(&found, &wanted);
    }

    #[test]
    fn a_lost_quorum_comes_first_and_overrides_the_stale_metadata() {
        let wanted = [
            (ProblemKind::NoQuorum, "needs 2 of 3 voters, and gets no response from nodes 2, 3"),
            (ProblemKind::OfflinePartitions, "t-1. Their leader, node 2,"),
            (ProblemKind::OfflineNodes, "nodes: 2, 3."),
        ];
        assert_problems(&problems([None; 3], &[(1, &[1, 2]), (2, &[1, 2])], false), &wanted);
    }

    #[test]
    fn names_what_a_rack_would_stop_and_the_nodes_without_one() {
        let found = problems([Some("a"), Some("a"), Some("b")], &[(1, &[1, 2, 3])], true);
        let effect = "rack a would stop the metadata quorum, and so the whole cluster. It would make these partitions reject acks=all: t-0.";
        assert_problems(&found[1..], &[(ProblemKind::Rack, effect)]);
        assert_problems(
            &problems([Some("a"), None, None], &[], true)[1..],
            &[(ProblemKind::Rack, "not set on nodes 2, 3")],
        );
    }
}
