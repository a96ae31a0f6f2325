//! Links each file of the presets `changes` and `table` to the one before it, so that a reader can prove that none is missing.
//!
//! The positions alone cannot show that, because announcements, markers and aborted transactions leave holes too. A position
//! is a value of `__offset`: the record's offset plus its folder's base.

use super::{Layout, WrittenFiles, stamp::Stamp};
use serde::{Deserialize, Serialize};
use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// What a file states about itself and the earlier files of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The positions of its first and its last record. Without rows, `last` is below `first`.
    pub(super) first: i64,
    pub(super) last: i64,
    /// The first position of the file before it, if one is known.
    pub(super) previous: Option<i64>,
    /// All earlier files end before this position. It can exceed `first`, because the files of directories interleave.
    pub(super) previous_end: i64,
    /// Set in the last of the files that were closed together. They have all records from this position on.
    pub(super) complete_from: Option<i64>,
    /// Each partition of a topic has a chain of its own in the folder.
    partition: i32,
    /// The position at which a [refill](super::refill) began that has not ended with this file.
    pub(super) refill: Option<i64>,
}

impl Link {
    /// The stored form. The views of `levada-reconciler` read it too.
    pub(super) fn encode(self) -> String {
        let Self { first, last, previous, previous_end, complete_from, partition, refill } = self;
        let text = format!("{first} {last} {} {previous_end} {}", word(previous), word(complete_from));

        match refill {
            Some(refill) => format!("{text} {partition} {refill}"),
            None if partition != 0 => format!("{text} {partition}"),
            None => text,
        }
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|word| word.parse::<i64>().ok());
        Some(Self {
            first: numbers.next()??,
            last: numbers.next()??,
            previous: numbers.next()?,
            previous_end: numbers.next()??,
            complete_from: numbers.next()?,
            partition: numbers.next().flatten().unwrap_or(0).try_into().ok()?,
            refill: numbers.next().flatten(),
        })
    }

    pub(super) fn in_refill(self, refill: Option<i64>) -> Self {
        Self { refill, ..self }
    }

    pub(super) fn has_rows(self) -> bool {
        self.first <= self.last
    }

    /// The positions in which no later file has a record.
    pub(super) fn complete_range(self) -> Option<Range<i64>> {
        Some(self.complete_from?..self.end())
    }

    /// This file and all earlier ones end before this position.
    pub(super) fn end(self) -> i64 {
        self.previous_end.max(self.last.saturating_add(1))
    }
}

/// The stored form of an optional number.
pub(super) fn word(number: Option<i64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

/// The end of a table's files. It is committed with the offset, so that a file has the same bytes after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tail {
    /// The first position of the last file.
    pub file: Option<i64>,
    /// All files end before this position.
    pub end: i64,
    /// Where the next complete range begins. A file that begins earlier gets no link.
    linked_from: i64,
}

impl Tail {
    pub(super) fn new(file: Option<i64>, end: i64) -> Self {
        Self { file, end, linked_from: end }
    }

    /// The tail at an `offset` that was committed without one. An earlier release may have written the files up to
    /// `planned_end` already, and some targets recognize those only by their bytes.
    pub(super) fn adopted(stamp: &Stamp, layout: &Layout, offset: i64, planned_end: Option<i64>) -> Self {
        let file = stamp.last_file.as_ref().and_then(|file| Some(WrittenFiles::new(layout)?.parse(&file.name)?.1));

        // The first row of a topic follows an announcement, or an aborted transaction. A reset writes that row again.
        let has_files = stamp.record.as_ref().map_or(stamp.last_file.is_some(), |record| record.has_files);
        let is_reset = stamp.record.as_ref().is_some_and(|record| record.is_reset);
        let is_first_file = (!has_files || is_reset) && stamp.has_read_all();

        // No truncation follows a late start in an empty folder, and the earlier offsets must not look like moved files.
        let was_empty = stamp.record.as_ref().is_some_and(|record| record.empty_start.is_some());
        let end = if is_first_file || (!has_files && was_empty) { 0 } else { offset };

        let base = stamp.base();
        Self { file, end: base.saturating_add(end), linked_from: base.saturating_add(planned_end.unwrap_or(end)) }
    }

    /// The link of a file that follows it.
    fn link(self, first: i64, last: i64) -> Link {
        Link {
            first,
            last,
            previous: self.file,
            previous_end: self.end,
            complete_from: None,
            partition: 0,
            refill: None,
        }
    }

    fn append(&mut self, first: i64, last: i64, ends_group: bool) -> Option<Link> {
        let link = Link { complete_from: ends_group.then_some(self.linked_from), ..self.link(first, last) };
        let is_linked = first >= self.linked_from;

        self.file = Some(first);
        self.end = self.end.max(last.saturating_add(1));
        if ends_group {
            self.linked_from = self.linked_from.max(self.end);
        }
        is_linked.then_some(link)
    }
}

/// The files of one partition. Its writer thread appends them, because only that knows whether a file is created: all its
/// records may be rejected.
#[derive(Debug)]
pub(super) struct Chain {
    base: i64,
    partition: i32,
    tails: Mutex<Tails>,
}

#[derive(Debug)]
struct Tails {
    latest: Tail,
    /// The tail after each file that the committed offset has not passed.
    pending: VecDeque<Tail>,
}

impl Chain {
    pub(super) fn new(tail: Tail, base: i64, partition: i32) -> Arc<Self> {
        Arc::new(Self { base, partition, tails: Mutex::new(Tails { latest: tail, pending: VecDeque::new() }) })
    }

    /// Adds the file with the offsets from `first` to `last`. It `ends_group` if no other follows before its boundary.
    pub(super) fn append(&self, first: i64, last: i64, ends_group: bool) -> Option<Link> {
        let Tails { latest, pending } = &mut *self.tails();
        let link = latest.append(self.base.saturating_add(first), self.base.saturating_add(last), ends_group);
        pending.push_back(*latest);
        link.map(|link| Link { partition: self.partition, ..link })
    }

    /// The link of a file without rows at `offset`. No later file names it, because a merge of the files leaves no trace of it.
    pub(super) fn link_without_rows(&self, offset: i64) -> Link {
        let first = self.base.saturating_add(offset);
        Link { partition: self.partition, ..self.tails().latest.link(first, first - 1) }
    }

    /// The tail at a boundary whose files are complete. `None` if it is that of the previous boundary.
    pub(super) fn take_tail(&self, boundary: i64) -> Option<Tail> {
        let pending = &mut self.tails().pending;
        let passed = pending.partition_point(|tail| tail.file < Some(self.base.saturating_add(boundary)));
        pending.drain(..passed).next_back()
    }

    fn tails(&self) -> MutexGuard<'_, Tails> {
        self.tails.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_same_link_after_a_crash() {
        let chain = Chain::new(Tail::new(None, 100), 100, 0);
        let files = [(2, 9, false), (3, 4, true), (50, 51, true)];
        let links = files.map(|(first, last, ends_group)| chain.append(first, last, ends_group).unwrap());

        assert_eq!(links.map(Link::encode), ["102 109 - 100 -", "103 104 102 110 100", "150 151 103 110 110"]);
        assert_eq!(links.map(|link| Link::decode(&link.encode())), links.map(Some));

        let restarted = Chain::new(chain.take_tail(10).unwrap(), 100, 0);
        assert_eq!(restarted.append(50, 51, true), Some(links[2]));
    }

    #[test]
    fn a_file_that_an_earlier_release_has_planned_keeps_its_bytes() {
        let mut tail = Tail { linked_from: 9, ..Tail::new(Some(0), 5) };

        assert_eq!(tail.append(5, 8, true), None);
        assert_eq!(tail.append(10, 11, true).unwrap().previous, Some(5));
    }
}
