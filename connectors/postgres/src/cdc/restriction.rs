//! Remembers in a source offset that the publication is restricted (invariant 16). The mark in its comment does not
//! suffice: it is dropped with the publication, and the source's role may not be allowed to write it.
//!
//! The partition is `{"server": PREFIX, "publication": "restricted"}`. An empty offset means that the restriction has ended.

use crate::{catalog::Listing, offset, preparation::Access};
use levada_connector_api::{Checkpoint, SourceOffset, SourcePartition};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const PARTITION_KEY: &str = "publication";

/// Whether this is the partition of a [`RestrictionMemory`].
pub(crate) fn is_restriction(partition: &SourcePartition) -> bool {
    partition.contains_key(PARTITION_KEY)
}

/// The last publication that was seen, if that was restricted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Restricted {
    /// Its OID, if its comment lacked the mark. The administrator then had no way to declare the restriction ended.
    unmarked: Option<u32>,
}

/// What is remembered once the publication is seen as it is `now`.
fn next(before: Option<Restricted>, now: Option<&Listing>) -> Option<Restricted> {
    let Some(now) = now else { return before };

    let unmarked = now.record.is_none().then_some(now.number);
    let awaits_mark = before.is_some_and(|before| before.unmarked == Some(now.number));
    (now.is_restricted() || awaits_mark).then_some(Restricted { unmarked })
}

/// What a task knows about the restriction of its publication.
pub(crate) struct RestrictionMemory {
    partition: Arc<SourcePartition>,
    state: Mutex<State>,
}

struct State {
    seen: Option<Restricted>,
    stored: Option<Restricted>,
}

impl RestrictionMemory {
    pub(crate) fn load(prefix: &str, offsets: &[(SourcePartition, SourceOffset)]) -> Self {
        let mut partition = offset::partition(prefix);
        partition.insert(PARTITION_KEY.to_owned(), json!("restricted"));

        let own = offsets.iter().find(|(other, offset)| *other == partition && !offset.is_empty());
        let stored = own.map(|(_, offset)| serde_json::from_value(Value::Object(offset.clone())).unwrap_or_default());

        // Earlier releases store only the hashes of the tables' restrictions.
        let has_hash = |history: &SourceOffset| history.get("identity").is_some_and(|it| it["filter_hash"].is_number());
        let seen =
            stored.or_else(|| offset::histories(prefix, offsets).values().any(has_hash).then(Restricted::default));

        Self { partition: Arc::new(partition), state: Mutex::new(State { seen, stored }) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the publication as it is `now`, and returns whether it counts as restricted.
    pub(crate) fn observe(&self, now: Option<&Listing>) -> bool {
        let mut state = self.state();
        state.seen = next(state.seen, now);
        state.seen.is_some()
    }

    /// Completes what `access` has read from the catalog.
    pub(crate) fn apply(&self, access: &mut Access) {
        access.is_restricted = self.observe(access.listing.as_ref());
    }

    /// The offset that follows `after` records of a batch, if the memory has changed.
    pub(crate) fn take_change(&self, after: usize) -> Option<Checkpoint> {
        let mut state = self.state();
        if state.seen == state.stored {
            return None;
        }

        state.stored = state.seen;
        let offset = json!(state.seen).as_object().cloned().unwrap_or_default();
        Some(Checkpoint::new(after, Arc::clone(&self.partition), offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_removal_of_the_mark_or_another_publication_ends_a_restriction() {
        let open = Listing { number: 1, ..Listing::default() };
        let marked = Listing { record: Some(Vec::new()), ..open.clone() };
        let unmarked = Some(Restricted { unmarked: Some(1) });

        assert_eq!(next(unmarked, Some(&open)), unmarked);
        assert_eq!(next(unmarked, Some(&Listing { number: 2, ..open.clone() })), None);

        let known = next(unmarked, Some(&marked));
        assert!(next(known, None).is_some());
        assert_eq!(next(known, Some(&open)), None);
    }

    #[test]
    fn the_hash_of_an_earlier_release_shows_that_a_missing_publication_was_restricted() {
        for (identity, expected) in [(json!({"id": 1, "filter_hash": -5}), true), (json!({"id": 1}), false)] {
            let history = SourceOffset::from_iter([("identity".to_owned(), identity)]);
            let offsets = [(offset::history_partition("p", "public.t".to_owned()), history)];

            assert_eq!(RestrictionMemory::load("p", &offsets).observe(None), expected);
        }
    }
}
