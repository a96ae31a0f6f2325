//! A group in memory: its state machine, its offsets and its waiting requests. Each entry has one lock, which is never
//! held across an await.

use std::collections::HashMap;

use levada_env::Instant;
use tokio::sync::oneshot;

use super::any_group::AnyGroup;
use super::journal::Journal;
use super::machine::{GroupError, JoinOutcome, SyncGranted, Ticket};
use super::offsets::GroupOffsets;

/// The response channel of a waiting request.
#[derive(Debug)]
pub(super) enum Parked {
    Join(oneshot::Sender<JoinOutcome>),
    Sync(oneshot::Sender<Result<SyncGranted, GroupError>>),
}

#[derive(Debug)]
pub(super) struct Entry {
    pub group: AnyGroup,
    pub journal: Journal,
    pub offsets: GroupOffsets,
    parked: HashMap<Ticket, Parked>,
    next_ticket: u64,
    /// The deadline that the timer is set for, if any.
    pub armed: Option<Instant>,
    /// The memory of its members that is included in the coordinator's total.
    pub counted: usize,
    /// The entry was removed from the map. Holders of a reference must look the group up again.
    pub removed: bool,
}

impl Entry {
    pub(super) fn new(group: AnyGroup, offsets: GroupOffsets) -> Self {
        Self {
            group,
            journal: Journal::default(),
            offsets,
            parked: HashMap::new(),
            next_ticket: 0,
            armed: None,
            counted: 0,
            removed: false,
        }
    }

    /// Stores a request's response channel until the state machine completes it.
    pub(crate) fn park(&mut self, parked: Parked) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        self.parked.insert(ticket, parked);
        ticket
    }

    /// Completes a JoinGroup. If the client has disconnected, it stays a member until its session expires.
    pub(crate) fn complete_join(&mut self, ticket: Ticket, response: JoinOutcome) {
        if let Some(Parked::Join(sender)) = self.parked.remove(&ticket) {
            let _ = sender.send(response);
        }
    }

    /// Completes a SyncGroup.
    pub(crate) fn complete_sync(&mut self, ticket: Ticket, response: Result<SyncGranted, GroupError>) {
        if let Some(Parked::Sync(sender)) = self.parked.remove(&ticket) {
            let _ = sender.send(response);
        }
    }

    /// Whether the entry can be dropped without loss.
    pub(crate) fn is_blank(&self) -> bool {
        self.group.is_blank() && self.offsets.is_empty() && self.journal.is_clean()
    }
}
