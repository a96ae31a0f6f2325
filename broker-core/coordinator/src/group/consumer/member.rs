//! A member of a consumer group: what it subscribes to, what it holds, and what it is to hold.

use std::collections::{BTreeMap, BTreeSet};

use levada_env::time::{Duration, Instant};
use uuid::Uuid;

use super::Assignor;
use crate::group::machine::Protocol;

/// Memory that a member takes beside its names.
const MEMBER_OVERHEAD: usize = 2048;
/// Memory that a name takes beside its characters.
pub(super) const NAME_OVERHEAD: usize = 32;

/// Topic id and partition index.
pub(crate) type Partition = (Uuid, i32);

/// Lists the indexes of each topic, as requests and records do.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> impl Iterator<Item = (Uuid, Vec<i32>)> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(*topic).or_default().push(*index);
    }
    topics.into_iter()
}

/// The reverse of [`by_topic`], for one topic.
pub(crate) fn partitions_of(topic: Uuid, indexes: Vec<i32>) -> impl Iterator<Item = Partition> {
    indexes.into_iter().map(move |index| (topic, index))
}

/// What a member asks for. A change raises the group epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub topics: BTreeSet<String>,
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
}

/// What a member that uses JoinGroup and SyncGroup has in addition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMetadata {
    pub session_timeout: Duration,
    pub protocols: Vec<Protocol>,
}

/// What a member says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout: Duration,
    pub subscription: Subscription,
    pub classic: Option<ClassicMetadata>,
}

impl MemberMetadata {
    /// Memory that a member with this metadata and this id takes.
    pub(super) fn bytes(&self, member_id: &str) -> usize {
        let optional = [&self.instance_id, &self.rack_id, &self.subscription.regex].into_iter().flatten();
        let names = optional.chain([&self.client_id, &self.client_host]).chain(&self.subscription.topics);
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let sizes = names.map(String::len).chain(protocols.map(|each| each.name.len() + each.metadata.len()));
        MEMBER_OVERHEAD + member_id.len() + sizes.map(|size| size + NAME_OVERHEAD).sum::<usize>()
    }
}

/// How far a member is on the way to its target. The numbers are those of Kafka's records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has the whole target of its epoch.
    #[default]
    Stable = 0,
    /// The member must give up partitions before it gets the next epoch.
    UnrevokedPartitions = 1,
    /// The member waits for partitions that others still hold.
    UnreleasedPartitions = 2,
}

/// What a member holds. Each partition has the epoch in which the member got it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: BTreeMap<Partition, i32>,
    /// Partitions that the member was asked to give up, until it confirms.
    pub revoking: BTreeMap<Partition, i32>,
}

impl CurrentAssignment {
    /// The partitions that no other member may get.
    pub(super) fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// The epoch in which the member got a partition, if it holds the partition.
    pub(super) fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned.get(partition).or_else(|| self.revoking.get(partition)).copied()
    }
}

/// A member. Its id is the key it is stored under.
#[derive(Debug, Clone, Default)]
pub(crate) struct Member {
    pub metadata: MemberMetadata,
    pub current: CurrentAssignment,
    pub target: BTreeSet<Partition>,
    pub(super) session_deadline: Option<Instant>,
    /// By when the member must have given up partitions or, if it is a classic member, have sent its next JoinGroup or SyncGroup.
    pub(super) rebalance_deadline: Option<Instant>,
}

impl Member {
    /// Whether the member uses JoinGroup and SyncGroup.
    pub(crate) fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// When the group removes the member unless it hears from it.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.session_deadline.into_iter().chain(self.rebalance_deadline).min()
    }
}
