//! Member ids that were returned with MEMBER_ID_REQUIRED and are not yet used (KIP-394).

use std::collections::BTreeMap;

use levada_env::time::Instant;

/// Memory that an id uses in addition to its characters.
const OVERHEAD: usize = 256;

#[derive(Debug, Clone, Copy)]
struct Pending {
    deadline: Instant,
    arrival: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct PendingMembers {
    ids: BTreeMap<String, Pending>,
    bytes: usize,
}

impl PendingMembers {
    /// Memory that `id` takes.
    pub(super) fn size(id: &str) -> usize {
        id.len() + OVERHEAD
    }

    /// Adds `id`. At `limit` ids, the oldest is evicted (invariant 9); its client then has to request a new id.
    pub(super) fn add(&mut self, id: String, deadline: Instant, arrival: u64, limit: usize) {
        if self.ids.len() >= limit {
            let oldest = self.ids.iter().min_by_key(|(_, pending)| pending.arrival);
            if let Some(oldest) = oldest.map(|(id, _)| id.clone()) {
                self.remove(&oldest);
            }
        }
        self.bytes += Self::size(&id);
        self.ids.insert(id, Pending { deadline, arrival });
    }

    /// Removes `id` and returns whether it was present.
    pub(super) fn remove(&mut self, id: &str) -> bool {
        let was_there = self.ids.remove(id).is_some();
        self.bytes -= if was_there { Self::size(id) } else { 0 };
        was_there
    }

    /// Removes expired ids and returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let before = self.ids.len();
        self.ids.retain(|_, pending| pending.deadline > now);
        self.bytes = self.ids.keys().map(|id| Self::size(id)).sum();
        self.ids.len() != before
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.ids.contains_key(id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    /// When the next id expires.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.ids.values().map(|pending| pending.deadline).min()
    }

    /// Memory used by the ids.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
