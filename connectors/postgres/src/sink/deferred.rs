//! The records of a batch that are held back while the invalid ones are searched for.
//!
//! A record that violates a deferred constraint, or one that is checked after each statement, may still be valid, because the row
//! that it references may come later in the batch. It is therefore held back, with the later records for the same row, and
//! retried after the others.
//! Records are rejected only after a whole round without progress, starting with those that block later records for
//! their row. Records that reference each other in a cycle succeed only when they are tried together, which an invalid
//! record that is also held back can prevent.

use std::collections::{HashMap, HashSet};

/// Identifies a row by its table and its encoded key.
pub(super) type RowKey = (u32, Box<[u8]>);

/// The records that are still to be written, by their position in the batch.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    next: Vec<usize>,
    waiting: Vec<usize>,
    /// The records that failed in this round, with the server's message.
    failed: HashMap<usize, String>,
    /// The rows of the failed records.
    rows: HashMap<RowKey, usize>,
    /// The failed records that block later records.
    awaited: HashSet<usize>,
    progress: bool,
    /// Whether the next round goes from the last to the first.
    backwards: bool,
}

impl Deferred {
    /// Starts with all records of a batch.
    pub(super) fn all(count: usize) -> Self {
        Self { next: (0..count).collect(), ..Self::default() }
    }

    /// The records to try next, in order, or `None` when all are done. Every second round goes backwards over the first
    /// record of each row, so that a chain of references in either direction needs few rounds.
    pub(crate) fn next_round(&mut self, key: impl Fn(usize) -> Option<RowKey>) -> Option<Vec<usize>> {
        self.progress = false;
        self.rows.clear();
        self.failed.clear();
        self.awaited.clear();
        let mut round = std::mem::take(&mut self.next);
        if std::mem::replace(&mut self.backwards, true) {
            self.backwards = false;
            let mut first = HashMap::new();
            round.retain(|at| {
                let Some(key) = key(*at) else { return true };
                let before = *first.entry(key).or_insert(*at);
                if before != *at {
                    self.awaited.insert(before);
                    self.waiting.push(*at);
                }
                before == *at
            });
            round.reverse();
        }
        Some(round).filter(|round| !round.is_empty())
    }

    /// Whether a record must wait for an earlier record for the same row.
    pub(super) fn waits(&mut self, at: usize, key: impl FnOnce() -> Option<RowKey>) -> bool {
        if self.rows.is_empty() {
            return false;
        }
        let Some(before) = key().and_then(|key| self.rows.get(&key).copied()) else { return false };
        self.awaited.insert(before);
        self.waiting.push(at);
        true
    }

    /// Holds back a record that failed.
    pub(super) fn hold(&mut self, at: usize, key: Option<RowKey>, reason: String) {
        self.rows.extend(key.map(|key| (key, at)));
        self.failed.insert(at, reason);
        self.waiting.push(at);
    }

    /// Records that this round wrote or rejected something.
    pub(super) fn progress(&mut self) {
        self.progress = true;
    }

    /// Ends a round, and returns the records to reject. The others are retried.
    pub(crate) fn give_up(&mut self) -> Vec<(usize, String)> {
        self.next = std::mem::take(&mut self.waiting);
        self.next.sort_unstable();
        if self.progress {
            return Vec::new();
        }
        let mut bad: Vec<_> = std::mem::take(&mut self.failed).into_iter().collect();
        // Reject only the records that block later ones. The other failed records may reference a later version of a
        // blocked row, and succeed once it is written.
        if bad.iter().any(|(at, _)| self.awaited.contains(at)) {
            bad.retain(|(at, _)| self.awaited.contains(at));
        }
        bad.sort_unstable();
        let gone: HashSet<_> = bad.iter().map(|(at, _)| *at).collect();
        self.next.retain(|at| !gone.contains(at));
        bad
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(at: usize) -> RowKey {
        (1, Box::from([at as u8]))
    }

    #[test]
    fn retries_failed_records_until_a_round_makes_no_progress() {
        let mut held = Deferred::all(4);
        let keys = |at: usize| Some(if at == 3 { key(0) } else { key(at) });
        assert_eq!(held.next_round(keys).unwrap(), [0, 1, 2, 3]);
        held.hold(0, Some(key(0)), "first".to_owned());
        held.hold(1, Some(key(1)), "other".to_owned());
        held.progress();
        assert!(held.waits(3, || Some(key(0))) && !held.waits(2, || Some(key(2))) && !held.waits(2, || None));
        assert!(held.give_up().is_empty());
        assert_eq!(held.next_round(keys).unwrap(), [1, 0], "backwards, without what waits");
        held.hold(1, Some(key(1)), "other".to_owned());
        held.hold(0, Some(key(0)), "again".to_owned());
        assert_eq!(held.give_up(), [(0, "again".to_owned())], "the one that another waits for, first");
        assert_eq!(held.next_round(keys).unwrap(), [1, 3]);
        held.hold(1, Some(key(1)), "other".to_owned());
        held.progress();
        assert!(held.give_up().is_empty());
        assert_eq!(held.next_round(keys).unwrap(), [1]);
        held.progress();
        assert!(held.give_up().is_empty() && held.next_round(keys).is_none());
    }
}
