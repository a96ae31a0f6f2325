//! The state of a consumer group, and how members enter and leave it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_env::time::{Duration, Instant};

use super::RecordKey;
use super::member::{Member, MemberMetadata, MemberState};
use super::reconcile::Holders;
use super::target::{ResolvedRegex, SubscribedTopics};
use crate::group::machine::{GroupError, GroupOptions, Now};

/// Memory that a held partition takes in targets, assignments and [`Holders`].
const PARTITION_BYTES: usize = 128;

/// Settings of groups of the consumer protocol (`group.consumer.*`).
#[derive(Debug, Clone)]
pub struct ConsumerGroupOptions {
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `group.consumer.max.size`.
    pub max_size: usize,
}

impl Default for ConsumerGroupOptions {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            max_size: usize::MAX,
        }
    }
}

/// Where a consumer group stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConsumerGroupState {
    Empty,
    /// The targets are older than the group epoch.
    Assigning,
    /// Some member has not reached its target.
    Reconciling,
    Stable,
    /// The group is being removed.
    Dead,
}

impl ConsumerGroupState {
    /// Kafka's name of the state.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// A group of the consumer protocol.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(super) id: String,
    pub(super) options: Arc<GroupOptions>,
    pub(super) epoch: i32,
    /// The group epoch for which the targets were computed.
    pub(super) assignment_epoch: i32,
    /// When the targets were computed or the last member left, wall time.
    pub(super) assigned_at_ms: i64,
    pub(super) members: BTreeMap<String, Member>,
    pub(super) holders: Holders,
    pub(super) regexes: BTreeMap<String, ResolvedRegex>,
    pub(super) topics: SubscribedTopics,
    /// Records that differ from the log.
    pub(super) changed: BTreeSet<RecordKey>,
    metadata_bytes: usize,
    /// No member's deadline is earlier.
    next_deadline: Option<Instant>,
    is_dead: bool,
}

impl ConsumerGroup {
    pub(super) fn new(id: String, options: Arc<GroupOptions>, epoch: i32) -> Self {
        Self {
            id,
            options,
            epoch,
            assignment_epoch: epoch,
            assigned_at_ms: 0,
            members: BTreeMap::new(),
            holders: Holders::default(),
            regexes: BTreeMap::new(),
            topics: SubscribedTopics::default(),
            changed: BTreeSet::new(),
            metadata_bytes: 0,
            next_deadline: None,
            is_dead: false,
        }
    }

    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch
    }

    pub(crate) fn members(&self) -> &BTreeMap<String, Member> {
        &self.members
    }

    pub(crate) fn state(&self) -> ConsumerGroupState {
        let is_settled =
            |member: &Member| member.current.state == MemberState::Stable && member.current.epoch == self.epoch;
        if self.is_dead {
            ConsumerGroupState::Dead
        } else if self.members.is_empty() {
            ConsumerGroupState::Empty
        } else if self.assignment_epoch != self.epoch {
            ConsumerGroupState::Assigning
        } else if self.members.values().all(is_settled) {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    /// Memory that the members and their assignments take.
    pub(crate) fn member_bytes(&self) -> usize {
        let matches: usize = self.regexes.values().map(|resolved| resolved.bytes).sum();
        self.metadata_bytes + matches + self.holders.count() * PARTITION_BYTES
    }

    /// The records that steps have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<RecordKey> {
        std::mem::take(&mut self.changed)
    }

    /// A dead group refuses every request: it is being removed, or the coordinator stops.
    pub(crate) fn set_dead(&mut self, is_dead: bool) {
        self.is_dead = is_dead;
    }

    pub(super) fn check_alive(&self) -> Result<(), GroupError> {
        if self.is_dead { Err(GroupError::CoordinatorNotAvailable) } else { Ok(()) }
    }

    /// When [`Self::tick`] is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline.filter(|_| !self.is_dead)
    }

    /// Removes the members that missed a deadline.
    pub(crate) fn tick(&mut self, now: Now) {
        if self.is_dead {
            return;
        }
        let late = self.members.iter().filter(|(_, member)| member.deadline().is_some_and(|at| at <= now.instant));
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            tracing::info!(group = %self.id, member = %id, "member removed: its session or rebalance timed out");
            self.remove_member(&id, now);
        }
        self.next_deadline = self.members.values().filter_map(Member::deadline).min();
    }

    /// Starts a member's session anew. Every step that sets a deadline of the member ends with this.
    pub(super) fn renew_session(&mut self, id: &str, now: Now) {
        let Some(member) = self.members.get_mut(id) else { return };
        let own = member.metadata.classic.as_ref().map(|classic| classic.session_timeout);
        member.session_deadline = Some(now.instant + own.unwrap_or(self.options.consumer.session_timeout));
        self.next_deadline = self.next_deadline.into_iter().chain(member.deadline()).min();
    }

    pub(super) fn set_rebalance_deadline(&mut self, id: &str, deadline: Option<Instant>) {
        if let Some(member) = self.members.get_mut(id) {
            member.rebalance_deadline = deadline;
        }
    }

    /// The member that has this `group.instance.id`.
    pub(super) fn static_member(&self, instance: Option<&str>) -> Option<(&String, &Member)> {
        let instance = instance?;
        self.members.iter().find(|(_, member)| member.metadata.instance_id.as_deref() == Some(instance))
    }

    /// The member that sends a request. It must own the instance id that the request names.
    pub(super) fn sender(&self, id: &str, instance: Option<&str>) -> Result<&Member, GroupError> {
        self.check_alive()?;
        match self.members.get(id) {
            Some(member) if instance.is_none() || member.metadata.instance_id.as_deref() == instance => Ok(member),
            _ if self.static_member(instance).is_some() => Err(GroupError::FencedInstanceId),
            _ => Err(GroupError::UnknownMemberId),
        }
    }

    /// Adds a member or changes its metadata. A static member takes over the partitions of the member that had its instance id.
    /// `room` is the memory that members of all groups may still take.
    pub(super) fn admit(&mut self, id: &str, metadata: MemberMetadata, room: usize) -> Result<(), GroupError> {
        if self.members.get(id).is_some_and(|member| member.metadata == metadata) {
            return Ok(());
        }
        let former_id = self.static_member(metadata.instance_id.as_deref()).map_or(id, |(id, _)| id).to_owned();
        if former_id != id && self.members.contains_key(id) {
            return Err(GroupError::FencedInstanceId);
        }
        let former = self.members.get(&former_id).map(|member| &member.metadata);
        self.check_room(former.map(|former| former.bytes(&former_id)), metadata.bytes(id), room)?;
        let reassigns = former.is_none_or(|former| former.subscription != metadata.subscription);
        let member = Member { metadata, ..self.take(&former_id).unwrap_or_default() };
        self.insert(id.to_owned(), member);
        if reassigns {
            self.subscriptions_changed();
        }
        Ok(())
    }

    /// Invariant 9. `before` is `None` for a new member.
    fn check_room(&self, before: Option<usize>, after: usize, room: usize) -> Result<(), GroupError> {
        let growth = after.saturating_sub(before.unwrap_or(0));
        let is_full = before.is_none() && self.members.len() >= self.options.consumer.max_size;
        if after > self.options.max_member_metadata_bytes {
            Err(GroupError::MemberMetadataTooLarge)
        } else if is_full || self.metadata_bytes + growth > self.options.max_group_metadata_bytes {
            Err(GroupError::GroupMaxSizeReached)
        } else if growth > room {
            Err(GroupError::CoordinatorNotAvailable)
        } else {
            Ok(())
        }
    }

    /// Removes a member. The next heartbeat of another member computes new targets.
    pub(super) fn remove_member(&mut self, id: &str, now: Now) {
        self.take(id);
        self.subscriptions_changed();
        if self.members.is_empty() {
            self.topics = SubscribedTopics::default();
            self.assign(now);
        }
    }

    pub(super) fn insert(&mut self, id: String, member: Member) {
        self.metadata_bytes += member.metadata.bytes(&id);
        self.holders.add(&member.current);
        self.changed.extend(RecordKey::of_member(&id));
        self.members.insert(id, member);
    }

    fn take(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.metadata_bytes -= member.metadata.bytes(id);
        self.holders.remove(&member.current);
        self.changed.extend(RecordKey::of_member(id));
        Some(member)
    }
}
