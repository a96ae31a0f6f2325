//! Finds the rows that a change log's repair need not compare, such as those of the partitions that remain. Pure.

use super::facts::TableFacts;
use levada_connector_api::verify::KeyRange;

/// The range of a table that every change which the log in this `sink` lacks has left alone.
pub(crate) fn unaffected_range(facts: &TableFacts, sink: &str) -> Option<KeyRange> {
    let log = facts.logs().find(|log| log.name == sink && log.application.is_none())?;

    // The result settles all of these, and they may concern any row.
    if log.has_gap || facts.is_doubted(log) || facts.differs(log) {
        return None;
    }

    // The range may be why an attempt has failed.
    if facts.undecided(log).or(facts.incomplete_repair(log)).is_some() {
        return None;
    }

    let corrected = facts.corrected_revision(log);
    let mut ranges = Vec::new();
    for change in facts.missing_from(log) {
        ranges.extend(change.unaffected.as_ref()?.since(corrected)?);
    }

    let (first, others) = ranges.split_first()?;
    others.iter().copied().try_fold(KeyRange::clone(first), intersection)
}

fn intersection(one: KeyRange, other: &KeyRange) -> Option<KeyRange> {
    let start = one.start.max(other.start);
    let end = one.end.into_iter().chain(other.end).min();

    let is_empty = start.zip(end).is_some_and(|(start, end)| start >= end);
    (one.column == other.column && !is_empty).then_some(KeyRange { start, end, ..one })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CopyFacts;
    use levada_table_sync::{
        Review, TableRecord,
        change::{Certainty, Change, ChangeSubject, RowScope},
        history::History,
    };

    fn dropped(start: i64, end: i64) -> Change {
        let range = KeyRange { column: "day".to_owned(), start: Some(start), end: Some(end) };
        Change { unaffected: Some(RowScope::of(range)), ..Change::detached_partition() }
    }

    /// The bounds for a log with this review. The changes have the revisions 1, 2 and so on.
    fn bounds(changes: impl IntoIterator<Item = Change>, review: Review) -> Option<(i64, i64)> {
        let mut history = History::default();
        for change in changes {
            history.add(change, 0);
        }

        let record = TableRecord { changes: history.changes, ..TableRecord::default() };
        let log = CopyFacts { name: "lake".to_owned(), keeps_history: true, review, ..CopyFacts::default() };
        let range = unaffected_range(&TableFacts { record, copies: vec![log], ..TableFacts::default() }, "lake")?;
        range.start.zip(range.end)
    }

    #[test]
    fn a_range_holds_for_all_drops_that_a_log_lacks() {
        assert_eq!(bounds([dropped(1, 30), dropped(2, 31)], Review::default()), Some((2, 30)));
        assert_eq!(bounds([dropped(1, 30), dropped(2, 31)], Review::settled(1)), Some((2, 31)));
        assert_eq!(bounds([dropped(1, 30), dropped(30, 60)], Review::default()), None);
    }

    #[test]
    fn any_other_open_change_or_a_known_difference_needs_all_rows() {
        let gap = Change::new(Certainty::Likely, ChangeSubject::Gap, "");
        assert_eq!(bounds([gap, dropped(1, 30)], Review::default()), None);
        assert_eq!(bounds([dropped(1, 30)], Review { differed: 1, ..Review::default() }), None);

        let unbounded_first = || [Change::detached_partition(), dropped(1, 30)];
        assert_eq!(bounds(unbounded_first(), Review::default()), None);
        assert_eq!(bounds(unbounded_first(), Review::settled(1)), Some((1, 30)));
    }
}
