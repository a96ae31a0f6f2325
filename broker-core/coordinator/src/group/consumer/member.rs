//! A member of a consumer group: its subscription, its current assignment and its target assignment.

use std::collections::{BTreeMap, BTreeSet};

use levada_env::time::{Duration, Instant};

use super::assignor::Assignor;
use super::partition::Partition;
use crate::group::machine::Protocol;

/// Memory that a member uses in addition to its names.
const MEMBER_OVERHEAD: usize = 2048;
/// Memory that a name uses in addition to its characters.
pub(super) const NAME_OVERHEAD: usize = 32;

/// A member's subscription. A change raises the group epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub topics: BTreeSet<String>,
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
}

/// Additional metadata of a member that uses JoinGroup and SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMetadata {
    pub session_timeout: Duration,
    pub protocols: Vec<Protocol>,
}

/// The metadata that a member sends.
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

/// The reconciliation state of a member. The numbers are those of Kafka's records.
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

/// The partitions that a member holds, each with the epoch in which it was assigned.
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
    /// The deadline for revoking partitions or, for a classic member, for sending its next JoinGroup or SyncGroup.
    pub(super) rebalance_deadline: Option<Instant>,
}

impl Member {
    /// Whether the member uses JoinGroup and SyncGroup.
    pub(crate) fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// When the member is removed unless it sends a request.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.session_deadline.into_iter().chain(self.rebalance_deadline).min()
    }
}
