//! Finds up to which change each key's rows have ended, from changes in any order. Pure.
//!
//! A delete ends a row. A truncation does so only if the key has no later change, or returns with an insert: after the
//! truncation of a refill, a live row continues with a read, an update or a delete.

use std::collections::{BTreeSet, HashMap};

/// The keys that are in memory at a time (invariant 9).
const MAX_KEYS: usize = if cfg!(test) { 4 } else { 1 << 20 };

/// What a change does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Read,
    Update,
    Delete,
    Truncate,
}

/// One row of a history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub operation: Operation,
    /// Its `__offset`.
    pub position: i64,
    /// When it was committed. Without a time, it is as old as can be.
    pub time_ms: i64,
    /// The hash of its key. `None` if it lacks the table's present key.
    pub key: Option<u128>,
}

impl Change {
    /// The one of the `truncations` that it shows to be a refill's. A real one is followed by no read.
    pub(super) fn refill_among(&self, truncations: &BTreeSet<i64>) -> Option<i64> {
        if self.operation == Operation::Read { truncations.range(..self.position).next_back().copied() } else { None }
    }
}

/// The keys whose hashes end with the same `bits`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    bits: u32,
    remainder: u128,
}

impl Share {
    fn contains(self, key: u128) -> bool {
        key & ((1 << self.bits) - 1) == self.remainder
    }
}

#[derive(Clone, Copy)]
struct Life {
    /// The position up to which its changes belong to rows that have ended.
    ended: i64,
    last: i64,
}

/// The ends of one share of the keys.
pub(super) struct Ends<'a> {
    share: Share,
    /// The positions of the truncations that count, in order.
    truncations: &'a [i64],
    /// Later deletes do not count yet.
    due_ms: i64,
    lives: HashMap<u128, Life>,
}

impl<'a> Ends<'a> {
    pub(super) fn new(share: Share, truncations: &'a [i64], due_ms: i64) -> Self {
        Self { share, truncations, due_ms, lives: HashMap::new() }
    }

    /// Takes a change. If that makes its keys too many, it gives up half of them, and returns their share.
    pub(super) fn add(&mut self, change: &Change) -> Option<Share> {
        let key = change.key.filter(|key| self.share.contains(*key))?;

        let ended = match change.operation {
            Operation::Delete if change.time_ms <= self.due_ms => Some(change.position),
            Operation::Insert => self.truncation_before(change.position),
            _ => None,
        };
        if ended.is_none() && self.truncations.is_empty() {
            return None;
        }

        let life = self.lives.entry(key).or_insert(Life { ended: -1, last: -1 });
        life.ended = life.ended.max(ended.unwrap_or(-1));
        life.last = life.last.max(change.position);

        (self.lives.len() > MAX_KEYS).then(|| self.halve())
    }

    fn truncation_before(&self, position: i64) -> Option<i64> {
        self.truncations[..self.truncations.partition_point(|own| *own < position)].last().copied()
    }

    fn halve(&mut self) -> Share {
        let other = Share { bits: self.share.bits + 1, remainder: self.share.remainder | (1 << self.share.bits) };

        self.share.bits = other.bits;
        self.lives.retain(|key, _| !other.contains(*key));
        other
    }

    /// Whether a change belongs to a row that has ended. All changes must have been added.
    pub(super) fn has_ended(&self, change: &Change) -> bool {
        let Some(life) = change.key.and_then(|key| self.lives.get(&key)) else { return false };

        change.position <= life.ended || self.truncations.last().is_some_and(|truncation| life.last < *truncation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_shows_a_refill_and_only_that_of_the_last_truncation() {
        let refill = |operation, position| {
            Change { operation, position, time_ms: 0, key: None }.refill_among(&BTreeSet::from([2, 5]))
        };

        assert_eq!([1, 3, 9].map(|position| refill(Operation::Read, position)), [None, Some(2), Some(5)]);
        assert_eq!([refill(Operation::Insert, 9), refill(Operation::Update, 9)], [None, None]);
    }
}
