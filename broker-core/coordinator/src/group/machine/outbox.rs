//! Collects the outputs of one step, and completes parked requests exactly once.

use super::member::Member;
use super::members::Members;
use super::step::{GroupError, JoinOutcome, Now, Output, SyncGranted};

/// The outputs of the current step, in order.
#[derive(Debug, Clone, Default)]
pub(super) struct Outbox(Vec<Output>);

impl Outbox {
    pub(super) fn push(&mut self, output: Output) {
        self.0.push(output);
    }

    /// Ends the step and returns its outputs.
    pub(super) fn take(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.0)
    }

    /// Completes a member's parked JoinGroup, if any.
    pub(super) fn complete_join(&mut self, members: &mut Members, member_id: &str, response: JoinOutcome) {
        if let Some(parked) = members.take_join(member_id) {
            self.push(Output::Join(parked.ticket, response));
        }
    }

    /// Completes a member's parked SyncGroup, if any, and renews its session, since it could not heartbeat while it
    /// waited.
    pub(super) fn complete_sync(
        &mut self,
        members: &mut Members,
        member_id: &str,
        response: Result<SyncGranted, GroupError>,
        now: Now,
    ) {
        let Some(member) = members.get_mut(member_id) else { return };
        if let Some(ticket) = member.sync.take() {
            member.renew_session(now.instant);
            self.push(Output::Sync(ticket, response));
        }
    }

    /// Fails the parked SyncGroup requests of all members.
    pub(super) fn fail_syncs(&mut self, members: &mut Members, error: GroupError, now: Now) {
        for id in members.ids() {
            self.complete_sync(members, &id, Err(error), now);
        }
    }

    /// Fails the parked requests of a member that was removed.
    pub(super) fn fail_removed(&mut self, member: &Member, error: GroupError) {
        if let Some(parked) = member.join {
            // The empty id makes a client that is still running join as a new member.
            self.push(Output::Join(parked.ticket, JoinOutcome::Rejected { error, member_id: String::new() }));
        }
        if let Some(ticket) = member.sync {
            self.push(Output::Sync(ticket, Err(error)));
        }
    }
}
