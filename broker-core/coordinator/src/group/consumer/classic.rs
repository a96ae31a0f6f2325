//! Classic members in a consumer group, while an application moves from one protocol to the other.
//!
//! The broker assigns, so no classic member leads and no request waits for other members. JoinGroup makes the member's next step towards its
//! target, SyncGroup returns the result, and Heartbeat asks for a new JoinGroup when another step is due. The generation is the member epoch.

use std::collections::BTreeSet;

use bytes::Bytes;
use levada_wire::Message;
use levada_wire::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition, ConsumerProtocolSubscription,
};

use super::ConsumerGroup;
use super::member::{
    ClassicMetadata, Member, MemberMetadata, MemberState, Partition, Subscription, by_topic, partitions_of,
};
use crate::group::TopicLookup;
use crate::group::machine::{
    CONSUMER_PROTOCOL_TYPE, GroupError, JoinGranted, JoinRequest, LeaveMember, Now, SyncGranted, SyncRequest,
};

/// What the metadata of a classic consumer says.
pub(super) struct ClassicSubscription {
    pub subscription: Subscription,
    pub rack_id: Option<String>,
    pub owned: BTreeSet<Partition>,
}

impl ClassicSubscription {
    pub(super) fn parse(metadata: Bytes, lookup: &dyn TopicLookup) -> Option<Self> {
        let parsed = ConsumerProtocolSubscription::from_versioned_bytes_or_newer(metadata).ok()?;
        Some(Self {
            subscription: Subscription { topics: parsed.topics.into_iter().collect(), ..Subscription::default() },
            rack_id: parsed.rack_id.filter(|rack| !rack.is_empty()),
            owned: with_ids(parsed.owned_partitions.into_iter().map(|each| (each.topic, each.partitions)), lookup),
        })
    }
}

/// Replaces topic names by ids. Leaves out topics that do not exist.
pub(super) fn with_ids(
    topics: impl Iterator<Item = (String, Vec<i32>)>,
    lookup: &dyn TopicLookup,
) -> BTreeSet<Partition> {
    topics.filter_map(|(name, indexes)| Some(partitions_of(lookup.id_of(&name)?, indexes))).flatten().collect()
}

impl Member {
    /// The assigned partitions in the format of SyncGroup and DescribeGroups.
    pub(crate) fn classic_assignment(&self, lookup: &dyn TopicLookup) -> Bytes {
        let named = |(id, partitions)| {
            Some(ConsumerProtocolAssignmentTopicPartition { topic: lookup.name_of(id)?, partitions })
        };
        let assigned_partitions = by_topic(self.current.assigned.keys()).filter_map(named).collect();
        // Only a name longer than any topic's could fail to encode.
        ConsumerProtocolAssignment { assigned_partitions, user_data: None }.to_versioned_bytes(0).unwrap_or_default()
    }

    fn protocol_name(&self) -> Option<String> {
        Some(self.metadata.classic.as_ref()?.protocols.first()?.name.clone())
    }
}

impl ConsumerGroup {
    /// Answers JoinGroup.
    pub(crate) fn classic_join(
        &mut self,
        request: &JoinRequest,
        lookup: &dyn TopicLookup,
        now: Now,
    ) -> Result<JoinGranted, GroupError> {
        self.check_classic_join(request)?;
        let parsed =
            request.protocols.first().and_then(|first| ClassicSubscription::parse(first.metadata.clone(), lookup));
        let ClassicSubscription { subscription, rack_id, owned } =
            parsed.ok_or(GroupError::InconsistentGroupProtocol)?;
        let id = if request.member_id.is_empty() { &request.fresh_member_id } else { &request.member_id };
        if !request.member_id.is_empty() && !self.members.contains_key(id) && !owned.is_empty() {
            // The member was removed, and others may have its partitions by now. This error makes it drop them.
            return Err(GroupError::UnknownMemberId);
        }
        let metadata = MemberMetadata {
            instance_id: request.group_instance_id.clone(),
            rack_id,
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout: request.rebalance_timeout,
            subscription,
            classic: Some(ClassicMetadata {
                session_timeout: request.session_timeout,
                protocols: request.protocols.clone(),
            }),
        };
        self.admit(id, metadata, request.room)?;
        self.update_targets(lookup, now);
        self.reconcile(id, Some(&owned), now);
        self.set_rebalance_deadline(id, Some(now.instant + request.rebalance_timeout));
        self.renew_session(id, now);
        let member = self.sender(id, None)?;
        Ok(JoinGranted {
            member_id: id.clone(),
            generation: member.current.epoch,
            protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()),
            protocol_name: member.protocol_name(),
            leader: String::new(),
            skip_assignment: false,
            members: Vec::new(),
        })
    }

    fn check_classic_join(&self, request: &JoinRequest) -> Result<(), GroupError> {
        self.check_alive()?;
        if !(self.options.min_session_timeout..=self.options.max_session_timeout).contains(&request.session_timeout) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        if request.member_id.len() > i16::MAX as usize {
            return Err(GroupError::UnknownMemberId);
        }
        // The classic members need a common protocol for the day when the group becomes a classic one again.
        if request.protocol_type != CONSUMER_PROTOCOL_TYPE || self.common_protocol(&request.protocols).is_none() {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        match (request.member_id.as_str(), request.group_instance_id.as_deref()) {
            ("", None) if request.require_known_member_id => Err(GroupError::MemberIdRequired),
            ("", _) | (_, None) => Ok(()),
            (id, instance) => self.sender(id, instance).map(|_| ()),
        }
    }

    /// Answers SyncGroup.
    pub(crate) fn classic_sync(
        &mut self,
        request: &SyncRequest,
        lookup: &dyn TopicLookup,
        now: Now,
    ) -> Result<SyncGranted, GroupError> {
        let id = &request.member_id;
        let member = self.classic_sender(id, request.group_instance_id.as_deref(), request.generation)?;
        let protocol_name = member.protocol_name();
        if request.protocol_name.is_some() && request.protocol_name != protocol_name {
            // The member joined while the group was a classic one, which chose another protocol.
            return Err(GroupError::RebalanceInProgress);
        }
        let assignment = member.classic_assignment(lookup);
        self.set_rebalance_deadline(id, None);
        self.renew_session(id, now);
        Ok(SyncGranted { protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()), protocol_name, assignment })
    }

    /// Answers Heartbeat.
    pub(crate) fn classic_heartbeat(
        &mut self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
        now: Now,
    ) -> Result<(), GroupError> {
        let member = self.classic_sender(id, instance, generation)?;
        let current = &member.current;
        let is_ready =
            |partition: &Partition| current.assigned.contains_key(partition) || self.holders.is_free(partition);
        let must_rejoin = current.epoch != self.epoch
            || match current.state {
                MemberState::Stable => false,
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => member.target.iter().all(is_ready),
            };
        if must_rejoin && member.rebalance_deadline.is_none() {
            self.set_rebalance_deadline(id, Some(now.instant + member.metadata.rebalance_timeout));
        }
        self.renew_session(id, now);
        if must_rejoin { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// Answers LeaveGroup for one member. Administrators remove members of both protocols with it.
    pub(crate) fn classic_leave(&mut self, leaving: &LeaveMember, now: Now) -> Result<(), GroupError> {
        let instance = leaving.group_instance_id.as_deref();
        let by_instance = self.static_member(instance).filter(|_| leaving.member_id.is_empty());
        let id = by_instance.map_or(&leaving.member_id, |(id, _)| id).clone();
        self.sender(&id, instance)?;
        self.remove_member(&id, now);
        Ok(())
    }

    fn classic_sender(&self, id: &str, instance: Option<&str>, generation: i32) -> Result<&Member, GroupError> {
        match self.sender(id, instance)? {
            member if !member.is_classic() => Err(GroupError::UnknownMemberId),
            member if member.current.epoch != generation => Err(GroupError::IllegalGeneration),
            member => Ok(member),
        }
    }
}
