//! The changes of a table without a key, while it is read in one snapshot. A change cannot replace a row of that read, so it waits
//! for its end. Only an insert needs no row of the read.
//!
//! If the table has changed while the snapshot began, it has seen some first part of those changes. The rows show which.

use super::row_identity::row_identity;
use levada_connector_api::Value;
use std::{collections::HashMap, ops::Range};

/// The changes that are kept before the stream has to wait (invariant 9).
const MAX_BYTES: usize = 64 << 20;

/// What a change does to the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It adds one, and its order with the other changes of that row does not matter.
    Insert,
    /// Any other change of one row.
    Replace,
    /// It removes all.
    Truncate,
}

#[derive(Debug)]
struct Waiting<P, C> {
    /// The stream's position before its transaction.
    start: P,
    change: C,
    bytes: usize,
    /// If it overlaps the snapshot, the identities of its old and its new row.
    rows: [Option<Vec<u8>>; 2],
}

impl<P, C> Waiting<P, C> {
    /// The rows whose counts it changes, and by how much.
    fn effects(&self) -> impl Iterator<Item = (&[u8], i64)> {
        self.rows.iter().zip([-1, 1]).filter_map(|(row, change)| Some((row.as_deref()?, change)))
    }
}

/// The changes since a snapshot was requested. `P` is a position in the log, and `C` a change.
#[derive(Debug)]
pub struct Backlog<P, C> {
    snapshot: Range<P>,
    changes: Vec<Waiting<P, C>>,
    bytes: usize,
    is_truncated: bool,
    /// How often the read has had each row of the changes that overlap the snapshot. `None` until it sends rows.
    counts: Option<HashMap<Vec<u8>, i64>>,
}

impl<P: Default, C> Default for Backlog<P, C> {
    fn default() -> Self {
        Self { snapshot: Range::default(), changes: Vec::new(), bytes: 0, is_truncated: false, counts: None }
    }
}

impl<C> Backlog<(), C> {
    /// The backlog of a source that knows which changes its snapshot has seen, and passes only the others.
    pub fn exact() -> Self {
        Self { counts: Some(HashMap::new()), ..Self::default() }
    }
}

impl<P: Ord, C> Backlog<P, C> {
    /// Whether a change in the transaction after `start` may be sent among the rows. Otherwise it goes to [`Self::push`].
    pub fn may_pass(&self, start: &P, effect: Effect) -> bool {
        effect == Effect::Insert && !self.is_truncated && self.has_sent_rows() && *start >= self.snapshot.end
    }

    /// Keeps a change with about these `bytes` of memory, unless the snapshot has seen it.
    pub fn push(&mut self, start: P, effect: Effect, change: C, bytes: usize) {
        if start >= self.snapshot.start {
            self.bytes += bytes;
            self.is_truncated |= effect == Effect::Truncate;
            self.changes.push(Waiting { start, change, bytes, rows: [None, None] });
        }
    }

    /// Takes the positions between which the snapshot began. It sees the transactions before them, and none after them.
    pub fn snapshot_taken(&mut self, snapshot: Range<P>) {
        self.changes.retain(|waiting| waiting.start >= snapshot.start);
        (self.snapshot, self.bytes) = (snapshot, self.changes.iter().map(|waiting| waiting.bytes).sum());
    }

    fn overlapping(&self) -> &[Waiting<P, C>] {
        &self.changes[..self.changes.partition_point(|waiting| waiting.start < self.snapshot.end)]
    }

    /// Whether the table did not change while the snapshot began.
    pub fn is_exact(&self) -> bool {
        self.overlapping().is_empty()
    }

    /// Called when the stream has passed the snapshot, before the first row. `rows_of` returns a change's old and new row.
    pub fn begin_rows(&mut self, rows_of: impl Fn(&C) -> [Option<&[Value]>; 2]) {
        let count = self.overlapping().len();
        for waiting in &mut self.changes[..count] {
            waiting.rows = rows_of(&waiting.change).map(|row| row.map(row_identity));
        }
        let rows = self.overlapping().iter().flat_map(Waiting::effects);
        self.counts = Some(rows.map(|(row, _)| (row.to_vec(), 0)).collect());
    }

    /// Whether the rows have begun.
    pub fn has_sent_rows(&self) -> bool {
        self.counts.is_some()
    }

    /// Takes a row of the read.
    pub fn count(&mut self, row: &[Value]) {
        let counts = self.counts.as_mut().filter(|counts| !counts.is_empty());
        if let Some(count) = counts.and_then(|counts| counts.get_mut(&row_identity(row))) {
            *count += 1;
        }
    }

    /// The memory of the changes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the stream has to wait for the read.
    pub fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// The changes that the complete read lacks. `None` if equal rows leave that open.
    ///
    /// A first part of the changes is possible if the read has every row that has to exist after it. If several are, the one counts
    /// that explains all those rows without an older duplicate.
    pub fn into_unseen(mut self) -> Option<Vec<C>> {
        // The read's count of each row, less the fewest that the table can have had at some point.
        let mut surplus = self.counts.take()?;
        let mut present = HashMap::new();
        for (row, change) in self.overlapping().iter().flat_map(Waiting::effects) {
            let count: &mut i64 = present.entry(row).or_default();
            *surplus.get_mut(row)? += (*count + change).min(0);
            *count = (*count + change).max(0);
        }
        let mut lacking = surplus.values().filter(|count| **count < 0).count();
        let mut total = surplus.values().sum::<i64>();
        let mut possible = Vec::from_iter((lacking == 0).then_some((total, 0)));
        let mut seen = 0;
        for transaction in self.overlapping().chunk_by(|a, b| a.start == b.start) {
            for (row, change) in transaction.iter().flat_map(Waiting::effects) {
                let count = surplus.get_mut(row)?;
                lacking = lacking + usize::from(*count < change) - usize::from(*count < 0);
                (*count, total) = (*count - change, total - change);
            }
            seen += transaction.len();
            possible.extend((lacking == 0).then_some((total, seen)));
        }
        let (_, seen) = possible.iter().find(|(total, _)| *total == 0 || possible.len() == 1)?;
        Some(self.changes.into_iter().skip(*seen).map(|waiting| waiting.change).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of changes that a read lacks, whose view overlaps all but the first and the last one. A change is its old and
    /// its new row, or `-` for none.
    fn unseen(changes: &str, read: &str) -> Option<usize> {
        let mut backlog = Backlog::default();
        let row = |name: u8| (name != b'-').then(|| vec![Value::Int32(name.into())]);
        for (index, text) in changes.split(' ').map(str::as_bytes).enumerate() {
            backlog.push(index, Effect::Replace, (row(text[0]), row(text[1])), 0);
        }
        backlog.snapshot_taken(1..changes.split(' ').count() - 1);
        backlog.begin_rows(|(before, after)| [before.as_deref(), after.as_deref()]);
        read.bytes().filter_map(row).for_each(|row| backlog.count(&row));
        backlog.into_unseen().map(|changes| changes.len())
    }

    #[test]
    fn the_rows_show_which_changes_the_view_has_seen() {
        for (read, lacks) in [("xbd", 4), ("xabd", 3), ("xacd", 2), ("xac", 1)] {
            assert_eq!(unseen("-x -a bc d- -y", read), Some(lacks), "{read}");
        }
        assert_eq!(unseen("-x -x", "xxx"), Some(1), "an exact view needs no distinct rows");
    }

    #[test]
    fn only_inserts_pass_and_none_after_a_truncation() {
        let mut backlog = Backlog::exact();
        assert!(backlog.may_pass(&(), Effect::Insert) && !backlog.may_pass(&(), Effect::Replace));
        backlog.push((), Effect::Truncate, 7, MAX_BYTES + 1);
        assert!(backlog.is_full() && !backlog.may_pass(&(), Effect::Insert));
        assert_eq!(backlog.into_unseen(), Some(vec![7]));
    }

    #[test]
    fn equal_rows_are_not_guessed() {
        assert_eq!(unseen("-x -a -y", "xaa"), None);
        assert_eq!(unseen("-x -b -a -y", "xaa"), Some(3), "the view cannot have passed the first insert");
        assert_eq!(unseen("-x ab -y", "x"), None, "no part explains the read");
    }
}
