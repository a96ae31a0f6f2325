//! The pages of a table that a full read has finished, and their stored form.

use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// A page number after all others. An interval that ends here includes the pages that a file gets later.
pub(crate) const END_PAGE: u64 = 1 << 32;
const ALL_PAGES: Range<u64> = 0..END_PAGE;

/// How far a table is read. Adjacent intervals are merged, so a file has at most one more than there were sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageProgress {
    /// The xmin of the first attempt: the oldest transaction that was still running for it.
    pub xmin: u64,
    /// The finished pages in order, by the `relfilenode` of the table or partition. A rewrite creates a new file.
    files: BTreeMap<u32, Vec<Range<u64>>>,
}

impl PageProgress {
    /// No page is finished.
    pub(crate) fn new(xmin: u64) -> Self {
        Self { xmin, files: BTreeMap::new() }
    }

    /// Whether no page is finished.
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// The finished pages of a file, in order.
    pub(crate) fn of(&self, file: u32) -> &[Range<u64>] {
        self.files.get(&file).map_or(&[], Vec::as_slice)
    }

    /// Forgets all files but these.
    pub(crate) fn keep(&mut self, files: &BTreeSet<u32>) {
        self.files.retain(|file, _| files.contains(file));
    }

    /// Adds finished pages.
    pub(crate) fn add(&mut self, file: u32, pages: Range<u64>) {
        let mut new = pages.start..pages.end.min(END_PAGE);
        if new.is_empty() {
            return;
        }
        let intervals = self.files.entry(file).or_default();
        intervals.retain(|old| {
            let is_apart = old.end < new.start || new.end < old.start;
            if !is_apart {
                new = old.start.min(new.start)..old.end.max(new.end);
            }
            is_apart
        });
        intervals.insert(intervals.partition_point(|old| old.start < new.start), new);
    }

    /// The stored form. The first pages of one file have the form of earlier releases. Those do not parse the other form,
    /// and read its table again.
    pub(crate) fn to_json(&self) -> Value {
        if let (1, Some((file, intervals))) = (self.files.len(), self.files.first_key_value())
            && let [Range { start: 0, end }] = intervals[..]
            && end < END_PAGE
        {
            return json!({ "file": file, "page": end, "xmin": self.xmin });
        }
        let (mut complete, mut partial) = (BTreeSet::new(), Vec::new());
        for (file, intervals) in &self.files {
            if intervals.first() == Some(&ALL_PAGES) {
                complete.insert(*file);
            } else {
                partial.extend(intervals.iter().map(|pages| json!([file, pages.start, pages.end])));
            }
        }
        json!({ "files": distances(&complete), "pages": partial, "xmin": self.xmin })
    }

    /// Parses the stored form.
    pub(crate) fn from_json(value: &Value) -> Option<Self> {
        let mut progress = Self::new(value.get("xmin")?.as_u64()?);
        if let Some(file) = value.get("file") {
            progress.add(u32::try_from(file.as_u64()?).ok()?, 0..value.get("page")?.as_u64()?);
            return Some(progress);
        }
        for file in from_distances(value.get("files")?)? {
            progress.add(file, ALL_PAGES);
        }
        for pages in value.get("pages")?.as_array()? {
            let number = |place: usize| pages.get(place)?.as_u64();
            progress.add(u32::try_from(number(0)?).ok()?, number(1)?..number(2)?);
        }
        Some(progress)
    }
}

/// Delta-encodes OIDs, because there may be many and offsets are written often.
pub(super) fn distances(oids: &BTreeSet<u32>) -> Value {
    let mut before = 0;
    oids.iter().map(|oid| oid - std::mem::replace(&mut before, *oid)).collect()
}

/// Reverses [`distances`].
pub(super) fn from_distances(distances: &Value) -> Option<BTreeSet<u32>> {
    let mut oid = 0_u32;
    let mut next = |distance: &Value| {
        oid = oid.checked_add(u32::try_from(distance.as_u64()?).ok()?)?;
        Some(oid)
    };
    distances.as_array()?.iter().map(&mut next).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_merge_in_any_order_and_round_trip() {
        let mut progress = PageProgress::new(7);
        let mut add = |file, pages| {
            progress.add(file, pages);
            assert_eq!(PageProgress::from_json(&progress.to_json()).as_ref(), Some(&progress));
            progress.to_json()
        };
        assert_eq!(add(9, 20..30), json!({ "files": [], "pages": [[9, 20, 30]], "xmin": 7 }));
        assert_eq!(add(9, 0..10)["pages"], json!([[9, 0, 10], [9, 20, 30]]));
        assert_eq!(add(9, 10..20), json!({ "file": 9, "page": 30, "xmin": 7 }));
        assert_eq!(add(12, ALL_PAGES), json!({ "files": [12], "pages": [[9, 0, 30]], "xmin": 7 }));
        assert_eq!(add(9, 30..u64::MAX), json!({ "files": [9, 3], "pages": [], "xmin": 7 }));
    }

    #[test]
    fn a_finished_partition_takes_a_few_bytes() {
        let mut progress = PageProgress::new(7);
        (0..1000).for_each(|partition| progress.add(20_000 + partition * 7, ALL_PAGES));
        assert!(progress.to_json().to_string().len() < 2100);
    }
}
