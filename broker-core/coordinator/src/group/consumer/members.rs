//! The members of a consumer group, with the partitions that they hold and their deadlines.

use std::collections::{BTreeMap, BTreeSet};

use levada_env::time::{Duration, Instant};

use super::assignor::Assignor;
use super::heartbeat::STATIC_LEAVE_EPOCH;
use super::member::{CurrentAssignment, Member, MemberMetadata, MemberState};
use super::partition::Partition;
use super::reconcile::{Holders, may_own_any, next_assignment};
use super::record_key::{Changes, RecordKey};
use crate::group::machine::{GroupError, Now, Protocol};
use crate::group::options::GroupOptions;

/// Memory that a held partition takes in targets, assignments and [`Holders`].
const PARTITION_BYTES: usize = 128;

/// Members by id. Every change goes through this type, so the totals always agree with the members.
#[derive(Debug, Default)]
pub(crate) struct Members {
    by_id: BTreeMap<String, Member>,
    holders: Holders,
    metadata_bytes: usize,
    /// A lower bound of all members' deadlines.
    next_deadline: Option<Instant>,
}

impl Members {
    pub(super) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.by_id.iter()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Memory used by the members and their assignments.
    pub(super) fn bytes(&self) -> usize {
        self.metadata_bytes + self.holders.count() * PARTITION_BYTES
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// The members that missed a deadline.
    pub(super) fn expired(&self, now: Now) -> Vec<String> {
        let late = self.iter().filter(|(_, member)| member.deadline().is_some_and(|at| at <= now.instant));
        late.map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn recompute_deadline(&mut self) {
        self.next_deadline = self.values().filter_map(Member::deadline).min();
    }

    /// Adds a member or updates its metadata, and returns whether the subscriptions changed. A static member takes over
    /// the partitions of the previous member with its instance id. `available_bytes` is the memory left for all groups.
    pub(super) fn admit(
        &mut self,
        id: &str,
        metadata: MemberMetadata,
        options: &GroupOptions,
        available_bytes: usize,
        changed: &mut Changes,
    ) -> Result<bool, GroupError> {
        if self.get(id).is_some_and(|member| member.metadata == metadata) {
            return Ok(false);
        }
        let former_id = self.static_member(metadata.instance_id.as_deref()).map_or(id, |(id, _)| id).to_owned();
        if former_id != id && self.by_id.contains_key(id) {
            return Err(GroupError::FencedInstanceId);
        }
        let former = self.get(&former_id).map(|member| &member.metadata);
        self.check_capacity(
            options,
            former.map(|former| former.bytes(&former_id)),
            metadata.bytes(id),
            available_bytes,
        )?;
        let reassigns = former.is_none_or(|former| former.subscription != metadata.subscription);
        let member = Member { metadata, ..self.remove(&former_id, changed).unwrap_or_default() };
        self.insert(id.to_owned(), member, changed);
        Ok(reassigns)
    }

    /// A static member leaves but keeps its assigned partitions until its session expires.
    pub(super) fn leave_temporarily(&mut self, id: &str, changed: &mut Changes) {
        let Some(member) = self.by_id.get_mut(id) else { return };
        self.holders.remove(&member.current);
        let assigned = std::mem::take(&mut member.current.assigned);
        member.current = CurrentAssignment { epoch: STATIC_LEAVE_EPOCH, assigned, ..CurrentAssignment::default() };
        member.rebalance_deadline = None;
        self.holders.add(&member.current);
        changed.insert(RecordKey::Current(id.to_owned()));
    }

    /// Sets the target assignments, which are in the order of [`Self::iter`].
    pub(super) fn set_targets(&mut self, targets: Vec<BTreeSet<Partition>>, changed: &mut Changes) {
        for ((id, member), target) in self.by_id.iter_mut().zip(targets) {
            if member.target != target {
                member.target = target;
                changed.insert(RecordKey::Target(id.clone()));
            }
        }
    }

    /// Whether no other member holds a partition of this member's target.
    pub(super) fn is_target_available(&self, member: &Member) -> bool {
        member.target.iter().all(|each| member.current.assigned.contains_key(each) || self.holders.is_free(each))
    }

    /// Checks the size and memory limits (invariant 9). `before` is `None` for a new member.
    fn check_capacity(
        &self,
        options: &GroupOptions,
        before: Option<usize>,
        after: usize,
        available_bytes: usize,
    ) -> Result<(), GroupError> {
        let growth = after.saturating_sub(before.unwrap_or(0));
        let is_full = before.is_none() && self.by_id.len() >= options.consumer.max_size;
        if after > options.max_member_metadata_bytes {
            Err(GroupError::MemberMetadataTooLarge)
        } else if is_full || self.metadata_bytes + growth > options.max_group_metadata_bytes {
            Err(GroupError::GroupMaxSizeReached)
        } else if growth > available_bytes {
            Err(GroupError::CoordinatorNotAvailable)
        } else {
            Ok(())
        }
    }

    pub(super) fn insert(&mut self, id: String, member: Member, changed: &mut Changes) {
        self.metadata_bytes += member.metadata.bytes(&id);
        self.holders.add(&member.current);
        changed.extend(RecordKey::of_member(&id));
        self.by_id.insert(id, member);
    }

    pub(super) fn remove(&mut self, id: &str, changed: &mut Changes) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        self.metadata_bytes -= member.metadata.bytes(id);
        self.holders.remove(&member.current);
        changed.extend(RecordKey::of_member(id));
        Some(member)
    }

    /// Restarts a member's session. Every step that sets a deadline of the member must end with this call.
    pub(super) fn renew_session(&mut self, id: &str, default_timeout: Duration, now: Now) {
        let Some(member) = self.by_id.get_mut(id) else { return };
        let own = member.metadata.classic.as_ref().map(|classic| classic.session_timeout);
        member.session_deadline = Some(now.instant + own.unwrap_or(default_timeout));
        self.next_deadline = self.next_deadline.into_iter().chain(member.deadline()).min();
    }

    pub(super) fn set_rebalance_deadline(&mut self, id: &str, deadline: Option<Instant>) {
        if let Some(member) = self.by_id.get_mut(id) {
            member.rebalance_deadline = deadline;
        }
    }

    /// The member that has this `group.instance.id`.
    pub(super) fn static_member(&self, instance: Option<&str>) -> Option<(&String, &Member)> {
        let instance = instance?;
        self.by_id.iter().find(|(_, member)| member.metadata.instance_id.as_deref() == Some(instance))
    }

    /// Returns the member that sent a request. It must own the instance id that the request names.
    pub(super) fn sender(&self, id: &str, instance: Option<&str>) -> Result<&Member, GroupError> {
        match self.by_id.get(id) {
            Some(member) if instance.is_none() || member.metadata.instance_id.as_deref() == instance => Ok(member),
            _ if self.static_member(instance).is_some() => Err(GroupError::FencedInstanceId),
            _ => Err(GroupError::UnknownMemberId),
        }
    }

    /// Moves a member one step towards its target. `owned` has the partitions that the member reports to own, if it
    /// sent them. Returns whether its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        id: &str,
        epoch: i32,
        owned: Option<&BTreeSet<Partition>>,
        now: Now,
        changed: &mut Changes,
    ) -> bool {
        let Some(member) = self.by_id.get_mut(id) else { return false };
        let stays = match member.current.state {
            MemberState::Stable => member.current.epoch == epoch,
            MemberState::UnrevokedPartitions => may_own_any(owned, &member.current.revoking),
            MemberState::UnreleasedPartitions => false,
        };
        if stays {
            return false;
        }
        self.holders.remove(&member.current);
        let next = next_assignment(member, epoch, owned, &self.holders);
        self.holders.add(&next);
        let differs = next.assigned != member.current.assigned;
        if next != member.current {
            member.rebalance_deadline =
                (!next.revoking.is_empty()).then(|| now.instant + member.metadata.rebalance_timeout);
            member.current = next;
            changed.insert(RecordKey::Current(id.to_owned()));
        }
        differs
    }

    /// The assignor that most members request.
    pub(super) fn assignor(&self) -> Assignor {
        let votes = |assignor| {
            self.by_id.values().filter(|member| member.metadata.subscription.assignor == Some(assignor)).count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) { Assignor::Range } else { Assignor::Uniform }
    }

    /// The first of the `offered` protocols that all classic members support.
    pub(super) fn common_protocol<'a>(&self, offered: &'a [Protocol]) -> Option<&'a str> {
        let mut common: Vec<&str> = offered.iter().map(|protocol| protocol.name.as_str()).collect();
        for classic in self.by_id.values().filter_map(|member| member.metadata.classic.as_ref()) {
            let supported: BTreeSet<&str> = classic.protocols.iter().map(|protocol| protocol.name.as_str()).collect();
            common.retain(|name| supported.contains(name));
        }
        common.first().copied()
    }
}
