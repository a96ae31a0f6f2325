//! Finds what the links of a table's files prove. Its rules are those of the views in `levada-reconciler`. Pure.

use crate::sink::Link;
use levada_connector_api::verify::FileCoverage;
use std::{
    collections::HashSet,
    ops::{Range, RangeInclusive},
};

/// More files than this prove nothing (invariant 9).
const MAX_FILES: usize = 1 << 20;

/// The files of one scan, in any order.
#[derive(Default)]
pub(super) struct Links {
    files: usize,
    linked: Vec<Link>,
    /// The first position of each file, by its link and by its name.
    starts: HashSet<i64>,
    /// The positions in the files that no link describes. A user may have merged any other files into them.
    unlinked: Vec<RangeInclusive<i64>>,
}

impl Links {
    /// Adds a file that has the position `named` in its name, and rows in the range `rows`.
    pub(super) fn add(&mut self, named: Option<i64>, link: Option<Link>, rows: Option<RangeInclusive<i64>>) {
        self.files += 1;
        if self.files > MAX_FILES {
            return;
        }

        // Some tools give a merged file the metadata of its first part.
        let is_described = |rows: &RangeInclusive<i64>| {
            link.is_some_and(|link| link.first <= *rows.start() && *rows.end() <= link.last)
        };
        self.unlinked.extend(rows.filter(|rows| !is_described(rows)));
        self.starts.extend(named.into_iter().chain(link.map(|link| link.first)));
        self.linked.extend(link);
    }

    pub(super) fn coverage(&mut self) -> FileCoverage {
        let mut coverage = FileCoverage::default();
        if self.files > MAX_FILES {
            return coverage;
        }

        self.linked.sort_unstable_by_key(|link| link.complete_from);
        for range in self.linked.iter().filter_map(|link| link.complete_range()) {
            match coverage.complete.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => coverage.complete.push(range),
            }
        }

        let previous = self.linked.iter().filter_map(|link| Some(link.previous?..link.previous_end));
        coverage.missing = previous.filter(|file| !self.has(file)).max_by_key(|file| file.end);
        coverage
    }

    /// Whether the files end within a refill that has truncated the table, whose rows have therefore not all arrived.
    /// After an announcement alone, the old rows and the later changes are the table that its repair compares.
    pub(super) fn ends_within_read(&self, last_truncation: Option<i64>) -> bool {
        self.unfinished_refill().is_some_and(|begin| last_truncation >= Some(begin))
    }

    /// The position at which a view stops, because a refill has not ended.
    fn unfinished_refill(&self) -> Option<i64> {
        let newest = self.linked.iter().max_by_key(|link| link.first)?;
        newest.refill.filter(|_| self.unlinked.iter().all(|rows| *rows.end() < newest.first))
    }

    fn has(&self, file: &Range<i64>) -> bool {
        self.starts.contains(&file.start)
            || self.unlinked.iter().any(|rows| *rows.start() < file.end && file.start <= *rows.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 3] = ["2 9 - 0 0", "50 51 2 10 10", "53 53 50 52 52"];

    fn links(present: &[usize]) -> Links {
        let mut links = Links::default();
        for link in present.iter().map(|index| Link::decode(FILES[*index]).unwrap()) {
            links.add(None, Some(link), Some(link.first..=link.last));
        }
        links
    }

    #[test]
    fn links_cover_the_holes_between_files_and_show_a_missing_one() {
        let whole = links(&[2, 0, 1]).coverage();
        assert_eq!((whole.complete.first(), whole.missing), (Some(&(0..54)), None));

        let broken = links(&[0, 2]).coverage();
        assert_eq!((broken.complete, broken.missing), (vec![0..10, 52..54], Some(50..52)));
    }

    #[test]
    fn a_refill_is_unfinished_until_a_later_file_lacks_its_mark() {
        for (link, rows) in [(Link::decode("62 61 60 62 -"), None), (None, Some(2..=61))] {
            let mut links = links(&[0, 1, 2]);
            links.add(None, Link::decode("60 61 53 54 54 0 60"), Some(60..=61));
            assert_eq!(links.unfinished_refill(), Some(60));

            links.add(None, link, rows);
            assert_eq!(links.unfinished_refill(), None);
        }
    }

    #[test]
    fn withheld_rows_can_be_verified_until_a_truncation_follows() {
        let mut links = links(&[0, 1, 2]);
        links.add(None, Link::decode("61 64 53 54 54 0 60"), Some(61..=64));

        let truncations = [None, Some(50), Some(60), Some(63)];
        assert_eq!(truncations.map(|last| links.ends_within_read(last)), [false, false, true, true]);
    }

    #[test]
    fn a_merged_or_emptied_file_is_not_missing() {
        for (named, link, rows) in
            [(None, None, Some(2..=51)), (None, Link::decode(FILES[0]), Some(2..=51)), (Some(50), None, None)]
        {
            let mut links = links(&[2]);
            links.add(named, link, rows);
            assert_eq!(links.coverage().missing, None);
        }
    }
}
