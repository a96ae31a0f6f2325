//! Limits an automatic snapshot to the rows that the open changes concern, such as those of an attached partition. Pure.

use super::{consumers::Consumers, facts::TableFacts};
use levada_table_sync::{TableRecord, change::Certainty, source::table_pattern};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The bytes of all conditions in one signal. The source stores them in each offset (invariant 9).
const MAX_BYTES: usize = 128 << 10;

/// Adds the conditions of these tables to the data of a signal.
pub(crate) fn attach<'a>(consumers: &Consumers<'_>, records: impl Iterator<Item = &'a TableRecord>, data: &mut Value) {
    let mut conditions = Vec::new();
    let mut bytes = 0;

    for record in records {
        let Some(filter) = condition(&consumers.facts(record)) else { continue };

        bytes += filter.len();
        if bytes <= MAX_BYTES {
            conditions.push(json!({ "data-collection": table_pattern::escape(&record.table), "filter": filter }));
        }
    }

    if !conditions.is_empty() {
        data["additional-conditions"] = conditions.into();
    }
}

/// The condition of the rows that have to be sent, or `None` for all rows.
fn condition(facts: &TableFacts) -> Option<String> {
    let TableFacts { own, source, .. } = facts;

    // The source's review settles nothing while a later change is open, even if a comparison has corrected every log.
    let corrected = if source.replaces_copies || facts.has_keyed_copy() { own.sent } else { facts.settled_in_logs() };
    let handled = corrected.max(own.settled).max(own.dismissed);
    let mut conditions = BTreeSet::new();

    for change in facts.open().filter(|change| change.revision > handled || change.is_announced_rename) {
        // A mirror's repair corrects a sparse change, and a change log ignores a possible one.
        let needs_no_rows =
            if source.replaces_copies { change.is_sparse } else { change.certainty == Certainty::Possible };
        if !needs_no_rows {
            conditions.extend(change.scope.as_ref()?.since(handled)?);
        }
    }

    let terms: Vec<_> = conditions.into_iter().map(|condition| format!("({condition})")).collect();
    (!terms.is_empty()).then(|| terms.join(" OR "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CopyFacts, SourceFacts};
    use levada_table_sync::{
        Review,
        change::{Change, ChangeSubject, RowScope},
        history::History,
    };

    fn attached(condition: &str) -> Change {
        Change {
            scope: Some(RowScope::of(condition)),
            ..Change::new(Certainty::Likely, ChangeSubject::AttachedPartition, "")
        }
    }

    /// A table whose changes have the revisions 1, 2 and so on.
    fn record(changes: impl IntoIterator<Item = Change>) -> TableRecord {
        let mut history = History::default();
        for change in changes {
            history.add(change, 0);
        }
        TableRecord { changes: history.changes, ..TableRecord::default() }
    }

    fn facts(record: &TableRecord, own: Review, is_mirror: bool) -> TableFacts {
        let source = SourceFacts { replaces_copies: is_mirror, ..SourceFacts::default() };
        TableFacts { record: record.clone(), own, source, ..TableFacts::default() }
    }

    #[test]
    fn a_change_that_a_comparison_has_corrected_in_all_logs_needs_no_rows() {
        let log =
            |revision| CopyFacts { keeps_history: true, review: Review::settled(revision), ..CopyFacts::default() };
        let mut facts = facts(&record([Change::detached_partition(), attached("a")]), Review::default(), false);

        facts.copies = vec![log(1), log(1)];
        assert_eq!(condition(&facts).unwrap(), "(a)");

        facts.copies = vec![log(1), log(0)];
        assert_eq!(condition(&facts), None);
    }

    #[test]
    fn only_the_partitions_that_were_not_sent_are_read() {
        let record = record([attached("a"), attached("b"), attached("c")]);

        assert_eq!(condition(&facts(&record, Review::sent(1), false)).unwrap(), "(b) OR (c)");
        assert_eq!(condition(&facts(&record, Review::sent(3), false)), None);
    }

    #[test]
    fn another_change_needs_all_rows_unless_a_repair_corrects_it() {
        let added = record([Change::new(Certainty::Likely, ChangeSubject::AddedColumn("a".into()), ""), attached("a")]);
        assert_eq!(condition(&facts(&added, Review::default(), true)), None);
        assert_eq!(condition(&facts(&added, Review::sent(1), false)).unwrap(), "(a)");

        let detached = record([Change::detached_partition(), attached("a")]);
        assert_eq!(condition(&facts(&detached, Review::default(), true)).unwrap(), "(a)");
        assert_eq!(condition(&facts(&detached, Review::default(), false)), None);
    }
}
