//! Divides a table into parts, which have different snapshots.
//!
//! Pages are fastest, and several parts can be read at a time. A row leaves its page only by an update, whose event replaces it,
//! or by a rewrite, whose new file is read in full. Where pages cannot be used, the parts follow the key, one at a time.

use crate::{
    cdc::machine::{
        part::{Part, Selection},
        ranges::{Heap, Range},
        state::tables::KeyCursor,
    },
    offset::{END_PAGE, PageProgress},
};
use levada_connector_debezium::fingerprint;
use levada_table_sync::source::reader::next_part_size;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};

/// The pages of the first part, and of the largest: 1 MiB and 64 MiB. The sizes in between follow the bytes that were read.
const FIRST_PAGES: u64 = 128;
const MAX_PAGES: u64 = 8192;
/// The most pages of the first part together with its TOAST values: 16 MiB.
const FIRST_WEIGHTED_PAGES: u64 = 2048;
/// The rows that count as one page if the parts follow the key.
const PAGE_ROWS: u64 = 8;

/// How far a table is read.
#[derive(Debug)]
pub(super) struct Division {
    /// The heaps that the last part has seen, each with the size at which it was first seen. Later pages have only streamed rows.
    heaps: Vec<Heap>,
    finished: PageProgress,
    cursor: KeyCursor,
    /// See [`Self::set_cursor_scope`].
    cursor_scope: Option<u64>,
    part_pages: u64,
}

impl Division {
    /// Resumes from the `stored` progress, or begins in a snapshot with this `xmin`.
    pub(crate) fn new(stored: Option<&Value>, xmin: u64) -> Self {
        let key = |name: &str| serde_json::from_value(stored?.get(name)?.clone()).ok();
        Self {
            heaps: Vec::new(),
            finished: stored.and_then(PageProgress::from_json).unwrap_or(PageProgress::new(xmin)),
            cursor: KeyCursor { last: key("last"), greatest: key("max"), rows: 0 },
            cursor_scope: stored.and_then(|stored| stored["partitions"].as_u64()),
            part_pages: FIRST_PAGES,
        }
    }

    /// The stored form.
    pub(crate) fn progress(&self) -> Value {
        let mut progress = self.finished.to_json();
        if self.cursor.last.is_some() {
            (progress["last"], progress["max"]) = (json!(self.cursor.last), json!(self.cursor.greatest));
            progress["partitions"] = json!(self.cursor_scope);
        }
        progress
    }

    /// Takes the OIDs of the table's partitions. One that was attached may have keys before the cursor.
    pub(super) fn set_partitions<'a>(&mut self, oids: impl Iterator<Item = &'a u64>) {
        self.set_cursor_scope(&oids.map(ToString::to_string).collect::<Vec<_>>().join(","));
    }

    /// Takes a description of what the cursor advances in. The cursor begins again when that changes.
    pub(super) fn set_cursor_scope(&mut self, scope: &str) {
        let hash = fingerprint::of_text(scope) >> 16;
        if self.cursor_scope.replace(hash) != Some(hash) {
            self.cursor = KeyCursor::default();
        }
    }

    /// Whether some rows were read in the order of the key.
    pub(super) fn has_cursor(&self) -> bool {
        self.cursor.last.is_some()
    }

    /// Whether a further part can begin beside the `open` ones.
    pub(super) fn has_next(&self, open: &[&Selection]) -> bool {
        open.is_empty()
            || (open.iter().all(|open| matches!(open, Selection::Pages(_))) && !self.ranges(open, 1).is_empty())
    }

    /// The next part of a table with these `heaps`. `pages` is its size, unless it is partitioned.
    pub(crate) fn next(&mut self, mut heaps: Vec<Heap>, pages: Option<u64>, open: &[&Selection]) -> Selection {
        let files: BTreeSet<_> = heaps.iter().map(|heap| heap.file).collect();
        // Files in different tablespaces can have the same number.
        if files.len() < heaps.len() {
            heaps.clear();
        }
        let known: HashMap<_, _> = self.heaps.iter().map(|heap| (heap.file, heap.pages)).collect();
        for heap in &mut heaps {
            heap.pages = known.get(&heap.file).copied().unwrap_or(heap.pages);
        }

        // No bytes have been read yet, and a part is in one transaction of the topic, which has to fit on the node's disk.
        if known.is_empty()
            && let Some(weight) = heaps.iter().map(Heap::weight).max()
        {
            self.limit_pages(FIRST_WEIGHTED_PAGES / weight);
        }

        self.finished.keep(&files);
        self.heaps = heaps;
        let is_untouched = open.is_empty() && self.finished.is_empty() && self.cursor.last.is_none();
        if is_untouched && pages.is_some_and(|pages| pages <= self.part_pages) {
            Selection::All
        } else if self.heaps.is_empty() {
            Selection::After { cursor: self.cursor.clone(), rows: self.part_pages * PAGE_ROWS }
        } else {
            Selection::Pages(self.ranges(open, self.part_pages))
        }
    }

    /// Up to `pages` pages that are neither finished nor `open`.
    fn ranges(&self, open: &[&Selection], mut pages: u64) -> Vec<Range> {
        let mut taken = self.finished.clone();
        let mut ranges = Vec::new();
        for selection in open {
            cover(&mut taken, selection);
        }
        for heap in &self.heaps {
            let mut from = 0;
            for next in taken.of(heap.file).iter().chain([&(END_PAGE..END_PAGE)]) {
                let to = next.start.min(heap.pages).min(from + pages);
                if from < to {
                    ranges.push(Range { heap: Some(heap.clone()), from, to: Some(to), written_since: None });
                    pages -= to - from;
                }
                from = next.end;
            }
        }
        ranges
    }

    /// Takes a complete part of these `bytes`, and returns whether the table is read.
    pub(crate) fn finish(&mut self, part: &Part, bytes: usize) -> bool {
        let pages = match (&part.plan.selection, &part.cursor) {
            (Selection::Pages(ranges), _) => ranges.iter().filter_map(|range| Some(range.to? - range.from)).sum(),
            (Selection::After { rows, .. }, Some(cursor)) => {
                self.cursor.clone_from(cursor);
                rows / PAGE_ROWS
            }
            _ => return true,
        };
        self.part_pages = next_part_size(pages, bytes).min(MAX_PAGES);
        cover(&mut self.finished, &part.plan.selection);
        !self.heaps.is_empty() && self.ranges(&[], 1).is_empty()
    }

    /// Limits the size of the next part.
    pub(super) fn limit_pages(&mut self, pages: u64) {
        self.part_pages = self.part_pages.min(pages).max(1);
    }

    /// Makes the next parts smaller, because one has waited too long to be sent.
    pub(super) fn shrink(&mut self) {
        self.part_pages = self.part_pages.div_ceil(4);
    }
}

fn cover(progress: &mut PageProgress, selection: &Selection) {
    let Selection::Pages(ranges) = selection else { return };
    for range in ranges {
        if let Some(heap) = &range.heap {
            progress.add(heap.file, range.from..range.to.filter(|to| *to < heap.pages).unwrap_or(END_PAGE));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_cursor_holds_only_for_the_same_partitions() {
        let mut first = Division::new(None, 0);
        first.set_partitions([1].iter());
        first.cursor.last = Some(vec!["5".to_owned()]);
        for (oids, resumes) in [(&[1][..], true), (&[1, 2], false)] {
            let mut later = Division::new(Some(&first.progress()), 0);
            later.set_partitions(oids.iter());
            assert!(
                matches!(later.next(Vec::new(), None, &[]), Selection::After { cursor, .. } if cursor.last.is_some() == resumes)
            );
        }
    }
}
