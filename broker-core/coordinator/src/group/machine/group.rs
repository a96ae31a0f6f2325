//! [`Group`]: its life cycle, its timeouts, and the transitions of a rebalance. `requests` handles client requests.

use std::sync::Arc;

use levada_env::time::Instant;

use super::generation::Generation;
use super::members::Members;
use super::outbox::Outbox;
use super::pending::PendingMembers;
use super::persistence::{PendingWrites, Purpose};
use super::rebalance::Rebalance;
use super::step::{GroupError, GroupSnapshot, GroupState, JoinOutcome, Now, Output, RetentionStart};
use crate::group::options::GroupOptions;

/// A classic group. Each component owns its state, and the group coordinates the calls between them.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    id: String,
    pub(super) options: Arc<GroupOptions>,
    pub(super) members: Members,
    pub(super) pending_members: PendingMembers,
    pub(super) generation: Generation,
    pub(super) rebalance: Rebalance,
    pub(super) writes: PendingWrites,
    pub(super) outbox: Outbox,
}

impl Group {
    /// Creates a group that no member has joined yet.
    pub(crate) fn new(id: impl Into<String>, options: Arc<GroupOptions>) -> Self {
        Self {
            id: id.into(),
            options,
            members: Members::default(),
            pending_members: PendingMembers::default(),
            generation: Generation::default(),
            rebalance: Rebalance::idle(GroupState::Empty, None),
            writes: PendingWrites::default(),
            outbox: Outbox::default(),
        }
    }

    /// Restores a group from the log, as Stable or Empty. A rebalance that was in progress is lost: its members get an
    /// error for their generation or id, and rejoin. Every member starts a full session.
    pub(crate) fn restore(
        id: impl Into<String>,
        snapshot: GroupSnapshot,
        options: Arc<GroupOptions>,
        now: Now,
    ) -> Self {
        let GroupSnapshot { protocol_type, generation, protocol_name, leader, state_since_ms, members } = snapshot;
        let members = Members::restore(members, leader, protocol_name.as_deref(), now.instant);
        let state = if members.is_empty() { GroupState::Empty } else { GroupState::Stable };
        Self {
            generation: Generation::restore(generation, protocol_type, protocol_name, &members),
            rebalance: Rebalance::idle(state, state_since_ms),
            members,
            ..Self::new(id, options)
        }
    }

    /// The state to persist, with the members' current assignments.
    pub(super) fn snapshot(&self) -> GroupSnapshot {
        self.generation.snapshot(&self.members, self.rebalance.state_since_ms())
    }

    /// The state to write to a log that has no record of the group. Members are omitted unless their assignment is
    /// known to be durable; after a restart they rejoin in a later generation.
    pub(crate) fn settled_snapshot(&self) -> GroupSnapshot {
        let snapshot = self.snapshot();
        if matches!(self.state(), GroupState::Stable | GroupState::Empty) {
            return snapshot;
        }
        GroupSnapshot { protocol_name: None, leader: None, members: Vec::new(), ..snapshot }
    }

    /// Creates a group from the classic members of a former consumer group. They must rejoin to learn who the leader
    /// is.
    pub(crate) fn downgraded(id: &str, snapshot: GroupSnapshot, options: Arc<GroupOptions>, now: Now) -> Self {
        let mut group = Self::restore(id, snapshot, options, now);
        if !group.members.is_empty() {
            group.prepare_rebalance("the last member of the consumer protocol left", now);
        }
        group
    }

    /// Call once after [`Group::restore`]. Starts a rebalance if the group exceeds a size limit that has been lowered.
    pub(crate) fn after_restore(&mut self, now: Now) -> Vec<Output> {
        if self.members.len() > self.options.max_size {
            self.prepare_rebalance("the group is above group.max.size", now);
        }
        self.outbox.take()
    }

    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// The current state.
    pub(crate) fn state(&self) -> GroupState {
        self.rebalance.state()
    }

    /// Generation; 0 before the first.
    pub(crate) fn generation(&self) -> i32 {
        self.generation.id()
    }

    /// Protocol type; `None` for a group that only holds offsets.
    pub(crate) fn protocol_type(&self) -> Option<&str> {
        self.generation.protocol_type()
    }

    /// The generation's protocol.
    pub(crate) fn protocol_name(&self) -> Option<&str> {
        self.generation.protocol_name()
    }

    /// Member id of the leader.
    #[cfg(test)]
    pub(crate) fn leader(&self) -> Option<&str> {
        self.members.leader()
    }

    /// The members.
    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn options(&self) -> &Arc<GroupOptions> {
        &self.options
    }

    /// Memory used by members, their assignments and pending member ids.
    pub(crate) fn member_bytes(&self) -> usize {
        self.members.bytes() + self.members.assignment_bytes() + self.pending_members.bytes()
    }

    /// Whether the group can be dropped without loss: it has no members, pending ids or writes, and no generation was
    /// ever persisted. The caller checks the offsets.
    pub(crate) fn is_blank(&self) -> bool {
        self.state() == GroupState::Empty
            && self.generation() == 0
            && self.protocol_type().is_none()
            && self.pending_members.is_empty()
            && self.writes.is_empty()
    }

    /// Whether no rebalance and no write is in progress, so that no request waits.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.state(), GroupState::Empty | GroupState::Stable) && self.writes.is_empty()
    }

    /// When the retention period of the group's offsets starts. Offsets of subscribed topics never expire.
    pub(crate) fn retention_start(&self) -> RetentionStart {
        match self.state() {
            _ if self.protocol_type().is_none() => RetentionStart::Commit,
            GroupState::Empty => {
                self.rebalance.state_since_ms().map_or(RetentionStart::Commit, RetentionStart::EmptySince)
            }
            GroupState::Stable if self.generation.has_known_subscriptions() => RetentionStart::Commit,
            _ => RetentionStart::Never,
        }
    }

    /// Whether members consume `topic`. Also true if their subscriptions are unknown.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.generation.is_subscribed_to(&self.members, topic)
    }

    /// When [`Group::tick`] is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines =
            [self.pending_members.next_deadline(), self.members.next_deadline(), self.rebalance.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Handles the deadlines that have passed. An early call does nothing.
    pub(crate) fn tick(&mut self, now: Now) -> Vec<Output> {
        self.expire_members(now);
        self.expire_missing_syncs(now);
        if self.rebalance.poll_join_deadline(self.options.initial_rebalance_delay, now) {
            self.complete_join(now);
        }
        self.outbox.take()
    }

    fn expire_members(&mut self, now: Now) {
        let ids_expired = self.pending_members.expire(now.instant);
        let expired = self.members.expire_sessions(now.instant);
        for id in &expired {
            tracing::info!(group = %self.id, member = %id, "session expired");
            self.drop_member(id, GroupError::UnknownMemberId);
        }
        if !expired.is_empty() {
            self.after_removal("sessions expired", now);
        } else if ids_expired {
            self.maybe_complete_join(now);
        }
    }

    /// Removes members that joined the generation but never sent SyncGroup.
    fn expire_missing_syncs(&mut self, now: Now) {
        let missing = self.rebalance.take_missing_syncs(now);
        if missing.is_empty() {
            return;
        }
        for id in &missing {
            tracing::info!(group = %self.id, member = %id, "never synced");
            self.drop_member(id, GroupError::UnknownMemberId);
        }
        self.after_removal("members never synced", now);
    }

    /// Fails all waiting requests so that their clients look up the coordinator again.
    #[cfg(test)]
    pub(crate) fn kill(&mut self, now: Now) -> Vec<Output> {
        self.dismiss(GroupError::CoordinatorNotAvailable, now)
    }

    /// Fails every pending join and sync with `error`, because the group is being removed or the coordinator stops.
    pub(crate) fn dismiss(&mut self, error: GroupError, now: Now) -> Vec<Output> {
        for id in self.members.ids() {
            self.outbox.complete_join(&mut self.members, &id, JoinOutcome::Rejected { error, member_id: id.clone() });
            self.outbox.complete_sync(&mut self.members, &id, Err(error), now);
        }

        self.rebalance.reset(GroupState::Dead, now);
        self.outbox.take()
    }

    /// Reverts [`Group::dismiss`] for an empty group whose removal could not be written.
    pub(crate) fn revive(&mut self, now: Now) {
        if self.state() == GroupState::Dead && self.members.is_empty() {
            self.rebalance.reset(GroupState::Empty, now);
        }
    }

    /// Starts a rebalance, or advances the one in progress.
    pub(super) fn start_or_advance_rebalance(&mut self, reason: &str, now: Now) {
        match self.state() {
            GroupState::Empty | GroupState::Stable | GroupState::CompletingRebalance => {
                self.prepare_rebalance(reason, now);
            }
            GroupState::PreparingRebalance => self.maybe_complete_join(now),
            GroupState::Dead => {}
        }
    }

    /// Rebalances after members were removed.
    pub(super) fn after_removal(&mut self, reason: &str, now: Now) {
        match self.state() {
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(reason, now),
            GroupState::PreparingRebalance => self.maybe_complete_join(now),
            GroupState::Empty | GroupState::Dead => {}
        }
    }

    pub(super) fn prepare_rebalance(&mut self, reason: &str, now: Now) {
        if self.state() == GroupState::CompletingRebalance {
            self.outbox.fail_syncs(&mut self.members, GroupError::RebalanceInProgress, now);
        }
        tracing::debug!(group = %self.id, generation = self.generation(), reason, "rebalance");
        self.rebalance.begin_join(self.members.rebalance_timeout(), self.options.initial_rebalance_delay, now);
        self.maybe_complete_join(now);
    }

    /// Ends the join phase if no member is missing.
    pub(super) fn maybe_complete_join(&mut self, now: Now) {
        if self.rebalance.is_join_complete(&self.members, &self.pending_members) {
            self.complete_join(now);
        }
    }

    fn complete_join(&mut self, now: Now) {
        for id in self.members.not_rejoined() {
            self.drop_member(&id, GroupError::UnknownMemberId);
        }
        if !self.members.is_empty() && !self.members.elect_joined_leader() {
            self.rebalance.repeat_join(self.members.rebalance_timeout(), now);
            return;
        }
        self.generation.advance(&self.members);
        self.members.begin_generation(now.instant);
        if self.members.is_empty() {
            self.rebalance.reset(GroupState::Empty, now);
            self.persist(Purpose::Empty, self.snapshot());
            return;
        }
        self.rebalance.begin_sync(&self.members, now);
        tracing::info!(group = %self.id, generation = self.generation(), members = self.members.len(), "generation begins");
        for id in self.members.ids() {
            let response = self.generation.join_response(&self.members, &id, false);
            self.outbox.complete_join(&mut self.members, &id, response);
        }
    }

    /// Removes a member and fails its parked requests. The caller then advances the rebalance.
    pub(super) fn drop_member(&mut self, id: &str, error: GroupError) {
        self.pending_members.remove(id);
        self.rebalance.stop_awaiting_sync(id);
        if let Some(member) = self.members.remove(id) {
            self.outbox.fail_removed(&member, error);
        }
    }

    pub(super) fn persist(&mut self, purpose: Purpose, snapshot: GroupSnapshot) {
        self.outbox.push(Output::Persist(self.writes.begin(purpose), snapshot));
    }
}
