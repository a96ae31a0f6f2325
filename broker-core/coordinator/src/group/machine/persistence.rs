//! Tracks the group's records that are not durable yet, and what waits for each.

use std::collections::BTreeMap;

use super::step::PersistToken;

/// Maximum writes in flight for one group. Beyond it, members get a retriable error (invariant 9).
const MAX_PERSISTING: usize = 16;

/// Why a snapshot is being persisted.
#[derive(Debug, Clone)]
pub(super) enum Purpose {
    /// The group became empty. No request waits for the write.
    Empty,
    /// The leader's assignment for this generation. Parked SyncGroups wait for it.
    Assignment { generation: i32, assignments: BTreeMap<String, bytes::Bytes> },
    /// A static member rejoined under this id. Its JoinGroup waits for the write.
    StaticReplacement { generation: i32, member_id: String, previous_leader: Option<String> },
}

/// The writes in flight.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingWrites {
    purposes: BTreeMap<PersistToken, Purpose>,
    last_token: u64,
}

impl PendingWrites {
    pub(super) fn begin(&mut self, purpose: Purpose) -> PersistToken {
        self.last_token += 1;
        let token = PersistToken(self.last_token);
        self.purposes.insert(token, purpose);
        token
    }

    pub(super) fn finish(&mut self, token: PersistToken) -> Option<Purpose> {
        self.purposes.remove(&token)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.purposes.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.purposes.len() >= MAX_PERSISTING
    }

    /// Whether the assignment of `generation` is being written. A repeated SyncGroup only waits for that write.
    pub(super) fn has_assignment(&self, generation: i32) -> bool {
        self.purposes
            .values()
            .any(|purpose| matches!(purpose, Purpose::Assignment { generation: of, .. } if *of == generation))
    }
}
