//! How a classic group handles JoinGroup, SyncGroup, Heartbeat, LeaveGroup and requests about offsets.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::admission::{check_limits, has_capacity_for};
use super::group::Group;
use super::member::{Member, ParkedJoin};
use super::persistence::Purpose;
use super::step::{
    CommitRequest, GroupError, GroupState, JoinOutcome, JoinRequest, LeaveMember, LeaveResults, Now, Output,
    PersistToken, SyncRequest, Ticket,
};

/// Maximum number of characters of a client's reason that are logged. Kafka's client has the same limit.
const MAX_REASON: usize = 255;

impl Group {
    /// Handles JoinGroup. The response is an output of this step or of a later one.
    pub(crate) fn join(&mut self, request: JoinRequest, ticket: Ticket, now: Now) -> Vec<Output> {
        if let Err((error, member_id)) = self.try_join(request, ticket, now) {
            self.outbox.push(Output::Join(ticket, JoinOutcome::Rejected { error, member_id }));
        }
        self.outbox.take()
    }

    fn try_join(&mut self, request: JoinRequest, ticket: Ticket, now: Now) -> Result<(), (GroupError, String)> {
        let id = request.member_id.clone();
        check_limits(&self.options, &self.members, &request).map_err(|error| (error, id.clone()))?;
        if self.state() == GroupState::Dead || self.writes.is_full() {
            return Err((GroupError::CoordinatorNotAvailable, id));
        }
        if !has_capacity_for(&self.options, &self.members, self.state(), &request) {
            // The id belongs to a member only if that member rejoins an oversized group. Removing it starts no new
            // rebalance.
            self.drop_member(&id, GroupError::GroupMaxSizeReached);
            self.maybe_complete_join(now);
            return Err((GroupError::GroupMaxSizeReached, String::new()));
        }
        if !self.generation.supports(&self.members, &request) {
            return Err((GroupError::InconsistentGroupProtocol, id));
        }
        if id.is_empty() {
            self.join_new(request, ticket, now)
        } else if self.pending_members.contains(&id) {
            self.join_pending(request, ticket, now)
        } else {
            self.join_known(request, ticket, now)
        }
    }

    fn join_new(&mut self, request: JoinRequest, ticket: Ticket, now: Now) -> Result<(), (GroupError, String)> {
        let fresh = request.fresh_member_id.clone();
        if let Some(instance) = &request.group_instance_id {
            match self.members.owner_of(instance).map(str::to_owned) {
                Some(old) => self.replace_static(&old, fresh, request, ticket, now),
                None => self.add_member(fresh, request, ticket, now),
            }
            return Ok(());
        }
        if request.require_known_member_id {
            let (deadline, arrival) = (now.instant + request.session_timeout, self.members.next_arrival());
            self.pending_members.add(fresh.clone(), deadline, arrival, self.options.max_pending_members);
            return Err((GroupError::MemberIdRequired, fresh));
        }
        self.add_member(fresh, request, ticket, now);
        Ok(())
    }

    fn join_pending(&mut self, request: JoinRequest, ticket: Ticket, now: Now) -> Result<(), (GroupError, String)> {
        let id = request.member_id.clone();
        if let Some(instance) = &request.group_instance_id
            && self.members.owner_of(instance).is_some()
        {
            // Only dynamic members get pending ids, so this id can't be the instance's owner.
            return Err((GroupError::FencedInstanceId, id));
        }
        self.pending_members.remove(&id);
        self.add_member(id, request, ticket, now);
        Ok(())
    }

    fn add_member(&mut self, id: String, request: JoinRequest, ticket: Ticket, now: Now) {
        let arrival = self.members.next_arrival();
        let mut member = Member::joining(&request, arrival);
        member.session_deadline = Some(now.instant + self.options.new_member_join_timeout);
        member.join = Some(parked(&request, ticket));
        if self.members.is_empty() {
            self.generation.set_protocol_type(&request.protocol_type);
        }
        self.members.add(&id, member);
        self.rebalance.member_added();
        tracing::debug!(group = %self.id(), member = %id, "member joins");
        self.start_or_advance_rebalance("a member joined", now);
    }

    fn join_known(&mut self, request: JoinRequest, ticket: Ticket, now: Now) -> Result<(), (GroupError, String)> {
        let id = request.member_id.clone();
        self.members.validate(&id, request.group_instance_id.as_deref()).map_err(|error| (error, id.clone()))?;
        let same = self.members.get(&id).is_some_and(|member| member.protocols == request.protocols);
        // A member that rejoins with unchanged metadata has lost its response. The exception is the leader of a stable
        // group: it rejoins to request a new assignment, since its topics may have changed.
        let lost_response = match self.state() {
            GroupState::CompletingRebalance => same,
            GroupState::Stable => same && !self.members.is_leader(&id),
            GroupState::PreparingRebalance => false,
            GroupState::Empty | GroupState::Dead => return Err((GroupError::UnknownMemberId, id)),
        };
        if lost_response {
            self.members.renew_session(&id, now.instant);
            let response = self.generation.join_response(&self.members, &id, false);
            self.outbox.push(Output::Join(ticket, response));
            return Ok(());
        }
        self.update_member(&id, &request, ticket);
        self.start_or_advance_rebalance("a member rejoined", now);
        Ok(())
    }

    /// Updates the member's protocols and timeouts, and parks its request. A previously parked request fails, so that
    /// it does not block its connection: the client has abandoned it or will join again.
    fn update_member(&mut self, id: &str, request: &JoinRequest, ticket: Ticket) {
        self.members.update(id, request.protocols.clone(), request.session_timeout, request.rebalance_timeout);
        if let Some(displaced) = self.members.park_join(id, parked(request, ticket)) {
            let response = JoinOutcome::Rejected { error: GroupError::RebalanceInProgress, member_id: id.to_owned() };
            self.outbox.push(Output::Join(displaced.ticket, response));
        }
    }

    /// Replaces a static member that rejoined without its member id. It gets a new id, and the old one is fenced
    /// (KIP-345).
    fn replace_static(&mut self, old: &str, fresh: String, request: JoinRequest, ticket: Ticket, now: Now) {
        let previous_leader = self.members.leader().map(str::to_owned);
        let Some(before) = self.members.get(old).cloned() else { return };
        self.outbox.complete_join(
            &mut self.members,
            old,
            JoinOutcome::Rejected { error: GroupError::FencedInstanceId, member_id: old.to_owned() },
        );
        self.outbox.complete_sync(&mut self.members, old, Err(GroupError::FencedInstanceId), now);
        self.rebalance.stop_awaiting_sync(old);

        let mut member = Member { join: None, sync: None, is_new: false, ..before.clone() };
        member.client_id.clone_from(&request.client_id);
        member.client_host.clone_from(&request.client_host);
        self.members.replace(old, &fresh, member);
        self.update_member(&fresh, &request, ticket);
        self.members.renew_session(&fresh, now.instant);
        tracing::info!(group = %self.id(), old, new = %fresh, "static member replaced");
        match self.state() {
            GroupState::Stable if !self.generation.bounce_changes_group(&self.members, &before, &request) => {
                let snapshot = self.snapshot();
                let generation = self.generation();
                self.persist(Purpose::StaticReplacement { generation, member_id: fresh, previous_leader }, snapshot);
            }
            // The leader may be about to assign partitions to the old id.
            GroupState::Stable | GroupState::CompletingRebalance => {
                self.prepare_rebalance("a static member was replaced", now);
            }
            _ => self.maybe_complete_join(now),
        }
    }

    /// Handles the result of persisting a static member's new id. On success the member resumes in its generation.
    fn static_replacement_done(
        &mut self,
        generation: i32,
        member_id: &str,
        previous_leader: Option<String>,
        result: Result<(), GroupError>,
        now: Now,
    ) {
        if self.state() != GroupState::Stable || self.generation() != generation {
            // A rebalance began meanwhile. The parked request counts as the member's rejoin and completes with that
            // rebalance.
            return;
        }
        let Some(parked) = self.members.get(member_id).and_then(|member| member.join) else { return };
        if let Err(error) = result {
            // The client never learns the new id. It rejoins without an id, and replaces this member again.
            self.outbox.complete_join(
                &mut self.members,
                member_id,
                JoinOutcome::Rejected { error, member_id: String::new() },
            );
            return;
        }
        let mut response = self.generation.join_response(
            &self.members,
            member_id,
            parked.supports_skip_assignment && self.members.is_leader(member_id),
        );
        if let JoinOutcome::Granted(granted) = &mut response
            && !parked.supports_skip_assignment
        {
            // A client that cannot skip the assignment must not learn that it is the leader: it would assign again
            // without a rebalance.
            granted.leader = previous_leader.unwrap_or_default();
            granted.members = Vec::new();
        }
        self.members.renew_session(member_id, now.instant);
        self.outbox.complete_join(&mut self.members, member_id, response);
    }

    /// Handles SyncGroup. The leader's request carries all assignments. The response is an output of this step or of a
    /// later one.
    pub(crate) fn sync(&mut self, request: SyncRequest, ticket: Ticket, now: Now) -> Vec<Output> {
        if let Err(error) = self.try_sync(request, ticket, now) {
            self.outbox.push(Output::Sync(ticket, Err(error)));
        }
        self.outbox.take()
    }

    fn try_sync(&mut self, request: SyncRequest, ticket: Ticket, now: Now) -> Result<(), GroupError> {
        if self.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.members.validate(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation != self.generation() {
            return Err(GroupError::IllegalGeneration);
        }
        if self.generation.conflicts_with(&request) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        match self.state() {
            GroupState::Empty | GroupState::Dead => Err(GroupError::UnknownMemberId),
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            GroupState::CompletingRebalance if self.writes.is_full() => Err(GroupError::CoordinatorNotAvailable),
            GroupState::CompletingRebalance => {
                let bytes: usize = request.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
                if self.members.is_leader(&request.member_id) && bytes > request.available_bytes {
                    return Err(GroupError::GroupMaxSizeReached);
                }
                self.park_sync(request, ticket, now);
                Ok(())
            }
            GroupState::Stable => {
                self.rebalance.stop_awaiting_sync(&request.member_id);
                self.members.renew_session(&request.member_id, now.instant);
                let response = self.generation.sync_response(&self.members, &request.member_id);
                self.outbox.push(Output::Sync(ticket, Ok(response)));
                Ok(())
            }
        }
    }

    fn park_sync(&mut self, request: SyncRequest, ticket: Ticket, now: Now) {
        let id = request.member_id.as_str();
        self.rebalance.stop_awaiting_sync(id);
        if let Some(member) = self.members.get_mut(id) {
            member.renew_session(now.instant);
            if let Some(displaced) = member.sync.replace(ticket) {
                self.outbox.push(Output::Sync(displaced, Err(GroupError::RebalanceInProgress)));
            }
        }
        if self.members.is_leader(id) && !self.writes.has_assignment(self.generation()) {
            self.persist_assignments(request.assignments);
        }
    }

    fn persist_assignments(&mut self, given: Vec<(String, Bytes)>) {
        let mut given: BTreeMap<String, Bytes> = given.into_iter().collect();
        let mut assignments = BTreeMap::new();
        for (id, _) in self.members.iter() {
            assignments.insert(id.clone(), given.remove(id).unwrap_or_default());
        }
        let mut snapshot = self.snapshot();
        for member in &mut snapshot.members {
            member.assignment = assignments.get(&member.member_id).cloned().unwrap_or_default();
        }
        self.persist(Purpose::Assignment { generation: self.generation(), assignments }, snapshot);
    }

    /// Handles the result of an [`Output::Persist`], and only now completes the requests that waited for it (invariants
    /// 1 and 7).
    pub(crate) fn persisted(&mut self, token: PersistToken, result: Result<(), GroupError>, now: Now) -> Vec<Output> {
        match self.writes.finish(token) {
            None => {}
            Some(Purpose::Empty) => {
                // If the write failed, the log still has the previous generation, whose members time out after a
                // restart.
                if let Err(error) = result {
                    tracing::warn!(group = %self.id(), %error, "the empty group could not be written");
                }
            }
            Some(Purpose::Assignment { generation, assignments }) => {
                self.assignment_done(generation, assignments, result, now);
            }
            Some(Purpose::StaticReplacement { generation, member_id, previous_leader }) => {
                self.static_replacement_done(generation, &member_id, previous_leader, result, now);
            }
        }
        self.outbox.take()
    }

    fn assignment_done(
        &mut self,
        generation: i32,
        assignments: BTreeMap<String, Bytes>,
        result: Result<(), GroupError>,
        now: Now,
    ) {
        if self.state() != GroupState::CompletingRebalance || self.generation() != generation {
            // A new rebalance began before the write ended, and has already failed the waiting requests.
            return;
        }
        if let Err(error) = result {
            tracing::warn!(group = %self.id(), generation, %error, "the assignment could not be written");
            self.outbox.fail_syncs(&mut self.members, error, now);
            self.prepare_rebalance("the assignment could not be written", now);
            return;
        }
        self.members.assign(assignments);
        self.rebalance.stabilize(now);
        for id in self.members.ids() {
            let response = self.generation.sync_response(&self.members, &id);
            self.outbox.complete_sync(&mut self.members, &id, Ok(response), now);
        }
    }

    /// Handles Heartbeat. The result tells the member whether it must rejoin.
    pub(crate) fn heartbeat(
        &mut self,
        member_id: &str,
        instance: Option<&str>,
        generation: i32,
        now: Now,
    ) -> Result<(), GroupError> {
        if self.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.members.validate(member_id, instance)?;
        if generation != self.generation() {
            return Err(GroupError::IllegalGeneration);
        }
        self.members.renew_session(member_id, now.instant);
        match self.state() {
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            // Members may heartbeat as soon as they have their JoinGroup response.
            GroupState::CompletingRebalance | GroupState::Stable => Ok(()),
            GroupState::Empty | GroupState::Dead => Err(GroupError::UnknownMemberId),
        }
    }

    /// Removes members; one result for each, in order.
    pub(crate) fn leave(
        &mut self,
        leaving: &[LeaveMember],
        now: Now,
    ) -> Result<(LeaveResults, Vec<Output>), GroupError> {
        if self.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let results: Vec<_> = leaving.iter().map(|member| self.leave_one(member)).collect();
        if results.iter().any(Result::is_ok) {
            self.after_removal("members left", now);
        }
        Ok((results, self.outbox.take()))
    }

    fn leave_one(&mut self, leaving: &LeaveMember) -> Result<(), GroupError> {
        let id = if leaving.member_id.is_empty() {
            let owner = leaving.group_instance_id.as_deref().and_then(|instance| self.members.owner_of(instance));
            owner.ok_or(GroupError::UnknownMemberId)?.to_owned()
        } else {
            leaving.member_id.clone()
        };
        if !self.pending_members.remove(&id) {
            self.members.validate(&id, leaving.group_instance_id.as_deref())?;
        }
        let reason: String = leaving.reason.as_deref().unwrap_or("not given").chars().take(MAX_REASON).collect();
        tracing::info!(group = %self.id(), member = %id, reason, "member leaves");
        self.drop_member(&id, GroupError::UnknownMemberId);
        Ok(())
    }

    /// Validates a commit. A member's commit also renews its session.
    pub(crate) fn validate_commit(&mut self, request: &CommitRequest, now: Now) -> Result<(), GroupError> {
        if self.state() == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if request.generation < 0 && self.state() == GroupState::Empty {
            // A client that uses the group for its offsets only, or an administrator.
            return Ok(());
        }
        let outsider = request.generation < 0 && request.member_id.is_empty() && request.group_instance_id.is_none();
        if !outsider {
            self.members.validate(&request.member_id, request.group_instance_id.as_deref())?;
            if request.generation != self.generation() {
                return Err(GroupError::IllegalGeneration);
            }
        } else if !request.transactional {
            return Err(GroupError::UnknownMemberId);
        }
        if !request.transactional && self.state() == GroupState::CompletingRebalance {
            // The member has no assignment in this generation yet, so its offsets belong to the previous one.
            return Err(GroupError::RebalanceInProgress);
        }
        if let Some(member) = self.members.get_mut(&request.member_id)
            && !member.is_awaiting_join()
        {
            member.renew_session(now.instant);
        }
        Ok(())
    }

    /// Checks that the group may be removed.
    pub(crate) fn validate_delete(&self) -> Result<(), GroupError> {
        match self.state() {
            GroupState::Empty => Ok(()),
            GroupState::Dead => Err(GroupError::GroupIdNotFound),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }

    /// Checks that single offsets may be deleted at all; [`Group::is_subscribed_to`] decides per topic.
    pub(crate) fn validate_offset_delete(&self) -> Result<(), GroupError> {
        match self.state() {
            GroupState::Empty => Ok(()),
            GroupState::Dead => Err(GroupError::GroupIdNotFound),
            _ if self.generation.is_consumer() => Ok(()),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }
}

fn parked(request: &JoinRequest, ticket: Ticket) -> ParkedJoin {
    ParkedJoin { ticket, supports_skip_assignment: request.supports_skip_assignment }
}
