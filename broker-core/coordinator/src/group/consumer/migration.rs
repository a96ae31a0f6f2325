//! Turns a classic group into a consumer group and back, while its members keep their partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_wire::Message;
use levada_wire::messages::consumer_protocol::ConsumerProtocolAssignment;

use super::classic::{ClassicSubscription, with_ids};
use super::member::{ClassicMetadata, CurrentAssignment, Member, MemberMetadata, MemberState};
use super::{ConsumerGroup, RecordKey};
use crate::group::TopicLookup;
use crate::group::machine::{
    self, CONSUMER_PROTOCOL_TYPE, Group, GroupError, GroupSnapshot, GroupState, MemberSnapshot, Now, Protocol,
};

/// The clients' own assignors. Their members work without the user data of an assignment, which the broker can't provide.
const STANDARD_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

impl ConsumerGroup {
    /// A consumer group with the members and assignments of a classic group.
    pub(crate) fn upgrade(classic: &Group, lookup: &dyn TopicLookup, now: Now) -> Result<Self, GroupError> {
        if classic.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if !classic.members().is_empty() && classic.protocol_type() != Some(CONSUMER_PROTOCOL_TYPE) {
            return Err(GroupError::NotUpgradable);
        }
        if !classic.is_at_rest() {
            // During a rebalance nobody knows who owns which partition. Clients retry after this error.
            return Err(GroupError::CoordinatorLoadInProgress);
        }
        let mut group = Self::new(classic.id().to_owned(), Arc::clone(classic.options()), classic.generation());
        for (id, member) in classic.members().iter() {
            group.insert(id.clone(), upgrade_member(classic, member, lookup).ok_or(GroupError::NotUpgradable)?);
            group.renew_session(id, now);
        }
        group.subscriptions_changed();
        if !classic.is_blank() {
            group.changed.insert(RecordKey::Classic);
        }
        Ok(group)
    }

    /// Whether the group has members, and all of them are classic ones.
    pub(crate) fn has_only_classic_members(&self) -> bool {
        self.check_alive().is_ok() && !self.members.is_empty() && self.members.values().all(Member::is_classic)
    }

    /// A classic group with this group's classic members. It starts with a rebalance, in which they elect a leader.
    pub(crate) fn downgrade(&self, lookup: &dyn TopicLookup, now: Now) -> Group {
        let offered = self.members.values().find_map(|member| member.metadata.classic.as_ref());
        let protocol_name = offered.and_then(|classic| self.common_protocol(&classic.protocols));
        let member = |(id, member): (&String, &Member)| {
            let (metadata, classic) = (&member.metadata, member.metadata.classic.as_ref()?);
            let protocol = classic.protocols.iter().find(|each| Some(each.name.as_str()) == protocol_name)?;
            Some(MemberSnapshot {
                member_id: id.clone(),
                group_instance_id: metadata.instance_id.clone(),
                client_id: metadata.client_id.clone(),
                client_host: metadata.client_host.clone(),
                session_timeout: classic.session_timeout,
                rebalance_timeout: metadata.rebalance_timeout,
                subscription: protocol.metadata.clone(),
                assignment: member.classic_assignment(lookup),
            })
        };
        let snapshot = GroupSnapshot {
            protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()),
            generation: self.members.values().map(|member| member.current.epoch).max().unwrap_or(self.epoch),
            protocol_name: protocol_name.map(str::to_owned),
            leader: None,
            state_since_ms: Some(now.wall_ms),
            members: self.members.iter().filter_map(member).collect(),
        };
        Group::downgraded(&self.id, snapshot, Arc::clone(&self.options), now)
    }

    /// The first of the `offered` protocols that all classic members support.
    pub(super) fn common_protocol<'a>(&self, offered: &'a [Protocol]) -> Option<&'a str> {
        let mut common: Vec<&str> = offered.iter().map(|protocol| protocol.name.as_str()).collect();
        for classic in self.members.values().filter_map(|member| member.metadata.classic.as_ref()) {
            let supported: BTreeSet<&str> = classic.protocols.iter().map(|protocol| protocol.name.as_str()).collect();
            common.retain(|name| supported.contains(name));
        }
        common.first().copied()
    }
}

fn upgrade_member(group: &Group, member: &machine::Member, lookup: &dyn TopicLookup) -> Option<Member> {
    let ClassicSubscription { subscription, rack_id, owned } =
        ClassicSubscription::parse(member.metadata(group.protocol_name()), lookup)?;
    let assignment = if member.assignment.is_empty() {
        ConsumerProtocolAssignment::default()
    } else {
        ConsumerProtocolAssignment::from_versioned_bytes_or_newer(member.assignment.clone()).ok()?
    };
    if assignment.user_data.is_some_and(|data| !data.is_empty())
        && !STANDARD_ASSIGNORS.contains(&group.protocol_name()?)
    {
        return None;
    }
    let target = with_ids(assignment.assigned_partitions.into_iter().map(|each| (each.topic, each.partitions)), lookup);
    let epoch = group.generation();
    let current = CurrentAssignment {
        epoch,
        previous_epoch: epoch,
        // Between the two rounds of a cooperative rebalance a member owns more than it is assigned.
        state: if owned.is_subset(&target) { MemberState::Stable } else { MemberState::UnrevokedPartitions },
        assigned: target.iter().map(|partition| (*partition, epoch)).collect(),
        revoking: owned.difference(&target).map(|partition| (*partition, epoch)).collect(),
    };
    let metadata = MemberMetadata {
        instance_id: member.group_instance_id.clone(),
        rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout: member.rebalance_timeout,
        subscription,
        classic: Some(ClassicMetadata { session_timeout: member.session_timeout, protocols: member.protocols.clone() }),
    };
    Some(Member { metadata, current, target, ..Member::default() })
}
