//! Classic members in a consumer group, while an application moves from one protocol to the other.
//!
//! The broker computes assignments, so no classic member is the leader and no request waits for other members.
//! JoinGroup moves the member one step towards its target, SyncGroup returns the result, and Heartbeat requests a new
//! JoinGroup when another step is due. The generation is the member epoch.

use std::sync::Arc;

use super::epochs::Epochs;
use super::group::ConsumerGroup;
use super::member::{ClassicMetadata, Member, MemberMetadata, MemberState};
use super::members::Members;
use super::migration::{ClassicSubscription, classic_snapshot, upgrade_member};
use super::record_key::RecordKey;
use super::target::Subscriptions;
use crate::group::TopicLookup;
use crate::group::machine::{
    CONSUMER_PROTOCOL_TYPE, Group, GroupError, GroupState, JoinGranted, JoinRequest, LeaveMember, Now, SyncGranted,
    SyncRequest,
};

impl ConsumerGroup {
    /// Handles JoinGroup.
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
        if !request.member_id.is_empty() && self.members.get(id).is_none() && !owned.is_empty() {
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
        self.admit(id, metadata, request.available_bytes)?;
        self.reconcile(id, Some(&owned), lookup, now);
        self.members.set_rebalance_deadline(id, Some(now.instant + request.rebalance_timeout));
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
        // The classic members need a common protocol in case the group is downgraded again.
        if request.protocol_type != CONSUMER_PROTOCOL_TYPE || self.members.common_protocol(&request.protocols).is_none()
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        match (request.member_id.as_str(), request.group_instance_id.as_deref()) {
            ("", None) if request.require_known_member_id => Err(GroupError::MemberIdRequired),
            ("", _) | (_, None) => Ok(()),
            (id, instance) => self.sender(id, instance).map(|_| ()),
        }
    }

    /// Handles SyncGroup.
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
        self.members.set_rebalance_deadline(id, None);
        self.renew_session(id, now);
        Ok(SyncGranted { protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()), protocol_name, assignment })
    }

    /// Handles Heartbeat.
    pub(crate) fn classic_heartbeat(
        &mut self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
        now: Now,
    ) -> Result<(), GroupError> {
        let member = self.classic_sender(id, instance, generation)?;
        let current = &member.current;

        let must_rejoin = current.epoch != self.epoch()
            || match current.state {
                MemberState::Stable => false,
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => self.members.is_target_available(member),
            };
        if must_rejoin && member.rebalance_deadline.is_none() {
            let deadline = now.instant + member.metadata.rebalance_timeout;
            self.members.set_rebalance_deadline(id, Some(deadline));
        }
        self.renew_session(id, now);
        if must_rejoin { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// Handles LeaveGroup for one member. Administrators use it to remove members of both protocols.
    pub(crate) fn classic_leave(&mut self, leaving: &LeaveMember, now: Now) -> Result<(), GroupError> {
        let instance = leaving.group_instance_id.as_deref();
        let by_instance = self.members.static_member(instance).filter(|_| leaving.member_id.is_empty());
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

    /// A consumer group with the members and assignments of a classic group.
    pub(crate) fn upgrade(classic: &Group, lookup: &dyn TopicLookup, now: Now) -> Result<Self, GroupError> {
        if classic.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if !classic.members().is_empty() && classic.protocol_type() != Some(CONSUMER_PROTOCOL_TYPE) {
            return Err(GroupError::NotUpgradable);
        }
        if !classic.is_idle() {
            // Partition ownership is unknown during a rebalance. Clients retry after this error.
            return Err(GroupError::CoordinatorLoadInProgress);
        }
        let (options, epochs) =
            (Arc::clone(classic.options()), Epochs::new(classic.generation(), classic.generation(), 0));
        let mut group = Self::new(classic.id(), options, epochs, Members::default(), Subscriptions::default());
        for (id, member) in classic.members().iter() {
            let member = upgrade_member(classic, member, lookup).ok_or(GroupError::NotUpgradable)?;
            group.members.insert(id.clone(), member, &mut group.changed);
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
        let snapshot = classic_snapshot(&self.members, self.epoch(), lookup, now);
        Group::downgraded(self.id(), snapshot, Arc::clone(&self.options), now)
    }
}
