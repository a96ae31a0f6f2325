//! Limits an automatic snapshot to the rows that the open changes concern, such as those of an attached partition. Pure.

use crate::pipeline::Pipeline;
use levada_table_sync::{Review, TableRecord, change::Certainty, table_pattern};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The bytes of all conditions in one signal. The source stores them in each offset (invariant 9).
const MAX_BYTES: usize = 128 << 10;

/// Adds the conditions of these tables to the data of a signal.
pub(crate) fn attach<'a>(pipeline: &Pipeline, records: impl Iterator<Item = &'a TableRecord>, data: &mut Value) {
    let mut conditions = Vec::new();
    let mut bytes = 0;

    for record in records {
        let Some(filter) = condition(record, &pipeline.own_review(record), pipeline.is_mirror()) else { continue };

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
fn condition(record: &TableRecord, own: &Review, is_mirror: bool) -> Option<String> {
    let handled = own.sent.max(own.settled).max(own.dismissed);
    let mut conditions = BTreeSet::new();

    for change in record.open_changes(own).filter(|change| change.revision > handled) {
        // A mirror's repair corrects a sparse change, and a change log ignores a possible one.
        let needs_no_rows = if is_mirror { change.is_sparse } else { change.certainty == Certainty::Possible };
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
    use levada_table_sync::change::ChangeSubject;
    use levada_table_sync::{
        change::{Change, RowScope},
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

    #[test]
    fn only_the_partitions_that_were_not_sent_are_read() {
        let record = record([attached("a"), attached("b"), attached("c")]);

        assert_eq!(condition(&record, &Review::sent(1), false).unwrap(), "(b) OR (c)");
        assert_eq!(condition(&record, &Review::sent(3), false), None);
    }

    #[test]
    fn another_change_needs_all_rows_unless_a_repair_corrects_it() {
        let added = record([Change::new(Certainty::Likely, ChangeSubject::AddedColumn("a".into()), ""), attached("a")]);
        assert_eq!(condition(&added, &Review::default(), true), None);
        assert_eq!(condition(&added, &Review::sent(1), false).unwrap(), "(a)");

        let detached = record([Change::detached_partition(), attached("a")]);
        assert_eq!(condition(&detached, &Review::default(), true).unwrap(), "(a)");
        assert_eq!(condition(&detached, &Review::default(), false), None);
    }
}
