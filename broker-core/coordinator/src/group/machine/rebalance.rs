//! The state of the group, and the phases and deadlines of the rebalance in progress.

use std::collections::BTreeSet;

use levada_env::time::{Duration, Instant};

use super::members::Members;
use super::pending::PendingMembers;
use super::step::{GroupState, Now};

/// A client may request a rebalance timeout of 0. This minimum prevents a busy loop when no member rejoins.
const MIN_REPEATED_WAIT: Duration = Duration::from_secs(1);

/// How the join phase ends.
#[derive(Debug, Clone, Copy)]
enum JoinPhase {
    /// The group was empty. The delay is extended while new members join and `remaining` allows.
    Initial { deadline: Instant, remaining: Duration, grew: bool },
    /// The phase ends when all members have rejoined, or at the deadline.
    Rejoin { deadline: Instant },
}

impl JoinPhase {
    fn deadline(self) -> Instant {
        match self {
            Self::Initial { deadline, .. } | Self::Rejoin { deadline } => deadline,
        }
    }
}

/// A rebalance has a join phase, which fixes the generation, and a sync phase, which distributes the assignments.
#[derive(Debug, Clone)]
pub(super) struct Rebalance {
    state: GroupState,
    state_since_ms: Option<i64>,
    join_phase: Option<JoinPhase>,
    /// Members that have not sent SyncGroup for this generation.
    pending_sync: BTreeSet<String>,
    sync_deadline: Option<Instant>,
}

impl Rebalance {
    /// A group in `state` with no rebalance in progress.
    pub(super) fn idle(state: GroupState, state_since_ms: Option<i64>) -> Self {
        Self { state, state_since_ms, join_phase: None, pending_sync: BTreeSet::new(), sync_deadline: None }
    }

    pub(super) fn state(&self) -> GroupState {
        self.state
    }

    pub(super) fn state_since_ms(&self) -> Option<i64> {
        self.state_since_ms
    }

    /// Enters `state` and cancels both phases.
    pub(super) fn reset(&mut self, state: GroupState, now: Now) {
        *self = Self::idle(state, Some(now.wall_ms));
    }

    /// Starts the join phase. A group that was empty first waits `initial_delay` for more members.
    pub(super) fn begin_join(&mut self, timeout: Duration, initial_delay: Duration, now: Now) {
        let phase = if self.state == GroupState::Empty && !initial_delay.is_zero() {
            let remaining = timeout.saturating_sub(initial_delay);
            JoinPhase::Initial { deadline: now.instant + initial_delay, remaining, grew: false }
        } else {
            JoinPhase::Rejoin { deadline: now.instant + timeout }
        };
        self.reset(GroupState::PreparingRebalance, now);
        self.join_phase = Some(phase);
    }

    /// Records a new member, which extends the initial delay.
    pub(super) fn member_added(&mut self) {
        if let Some(JoinPhase::Initial { grew, .. }) = &mut self.join_phase {
            *grew = true;
        }
    }

    /// Whether the join phase can end before its deadline. The initial delay ends early only if all members left.
    pub(super) fn is_join_complete(&self, members: &Members, pending: &PendingMembers) -> bool {
        match self.join_phase {
            Some(JoinPhase::Rejoin { .. }) => members.len() == members.awaiting_join() && pending.is_empty(),
            Some(JoinPhase::Initial { .. }) => members.is_empty(),
            None => false,
        }
    }

    /// Returns true if the join phase has timed out. Extends the initial delay instead if members joined during it.
    pub(super) fn poll_join_deadline(&mut self, initial_delay: Duration, now: Now) -> bool {
        match self.join_phase.filter(|phase| phase.deadline() <= now.instant) {
            Some(JoinPhase::Initial { remaining, grew: true, .. }) if !remaining.is_zero() => {
                let delay = initial_delay.min(remaining);
                let deadline = now.instant + delay;
                self.join_phase =
                    Some(JoinPhase::Initial { deadline, remaining: remaining.saturating_sub(delay), grew: false });
                false
            }
            due => due.is_some(),
        }
    }

    /// Repeats the join phase, because no member rejoined.
    pub(super) fn repeat_join(&mut self, timeout: Duration, now: Now) {
        self.join_phase = Some(JoinPhase::Rejoin { deadline: now.instant + timeout.max(MIN_REPEATED_WAIT) });
    }

    /// Ends the join phase and waits for a SyncGroup from each of `members`.
    pub(super) fn begin_sync(&mut self, members: &Members, now: Now) {
        self.reset(GroupState::CompletingRebalance, now);
        self.pending_sync = members.ids().into_iter().collect();
        self.sync_deadline = Some(now.instant + members.rebalance_timeout());
    }

    pub(super) fn stop_awaiting_sync(&mut self, member_id: &str) {
        self.pending_sync.remove(member_id);
    }

    /// Enters the Stable state, once the assignment is durable. Members that have not synced yet must still do so
    /// before the deadline.
    pub(super) fn stabilize(&mut self, now: Now) {
        (self.state, self.state_since_ms) = (GroupState::Stable, Some(now.wall_ms));
    }

    /// Once the sync deadline has passed, returns the members that never sent SyncGroup.
    pub(super) fn take_missing_syncs(&mut self, now: Now) -> BTreeSet<String> {
        match self.sync_deadline.take_if(|deadline| *deadline <= now.instant) {
            Some(_) => std::mem::take(&mut self.pending_sync),
            None => BTreeSet::new(),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.join_phase.map(JoinPhase::deadline).into_iter().chain(self.sync_deadline).min()
    }

    /// Panics unless the phases agree with the state.
    #[cfg(test)]
    pub(super) fn check(&self, members: &Members) {
        assert_eq!(self.join_phase.is_some(), self.state == GroupState::PreparingRebalance);
        assert!(self.join_phase.is_none() || (self.sync_deadline.is_none() && self.pending_sync.is_empty()));
        assert!(self.pending_sync.iter().all(|id| members.contains(id)));
    }
}
