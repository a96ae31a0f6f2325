//! With `preset=changes`, carries rules, cursors and foreign keys through the renames that announcements describe, so that no row
//! is read again.

use super::{capture::Capture, table_change::TableChange, topics};
use crate::{
    binlog::{Alteration, TableName},
    position::LogPosition,
    table::{Scope, rename_in_signature},
};
use levada_table_sync::Unlogged;
use std::collections::BTreeMap;

/// Follows the rename of a table in the rules. Returns whether the new name hides nothing that the old one has shown, so that
/// the table may stay in the topic with its earlier events (invariant 16).
pub(super) fn follow_rules(from: &TableName, to: &TableName, capture: &mut Capture) -> bool {
    let columns = capture.history.tracker.column_names(from);
    let rules = |scope: &Scope, name: &TableName| {
        let TableName { database, table } = name;
        let filters = &scope.filters;
        let rule = |it: &String| (filters.column(database, table, it), filters.mask_fingerprint(database, table, it));

        (columns.iter().map(rule).collect::<Vec<_>>(), filters.redaction.row_condition(name.parts()))
    };

    let scope = &mut capture.planner.scope;
    let (old_columns, old_rows) = rules(scope, from);
    scope.renamed(from, to);
    let (new_columns, new_rows) = rules(scope, to);

    old_rows == new_rows && !old_columns.into_iter().zip(new_columns).any(|(old, new)| hides_more(old, new))
}

/// Compares two rules for a column: whether it is sent, and the fingerprint of its mask.
fn hides_more((was_sent, old_mask): (bool, Option<u32>), (is_sent, mask): (bool, Option<u32>)) -> bool {
    (was_sent && !is_sent) || (mask.is_some() && mask != old_mask)
}

/// Called after all `changes` of a statement, because only their result shows whether a rename was a part of a swap.
pub(super) fn statement_ended(changes: &[TableChange], capture: &mut Capture) {
    let mut has_new_name = false;

    for change in changes {
        match change {
            TableChange::Created(table) => _ = topics::admit(table, capture),
            TableChange::Renamed { from, to } => {
                has_new_name |= capture.history.tracker.id_of(to).is_some();
                follow_parent(from, to, &BTreeMap::new(), capture);
            }
            _ => {}
        }
    }

    if has_new_name {
        topics::place(None, capture);
    }
}

/// Follows the columns that an `ALTER TABLE` at `log` renames.
pub(super) fn follow_columns(table: &TableName, alterations: &[Alteration], log: &LogPosition, capture: &mut Capture) {
    let pair = |alteration: &Alteration| match alteration {
        Alteration::Rename { from, to } if from != to => Some((from.to_lowercase(), to.clone())),
        _ => None,
    };
    let names: BTreeMap<_, _> = alterations.iter().filter_map(pair).collect();
    if names.is_empty() || !capture.announcer.is_enabled() {
        return;
    }

    let name = table.to_string();
    capture.offset.change_cursor_keys(&name, |key| rename_in_signature(key, &names));
    follow_parent(table, table, &names, capture);

    // A view that is older than the statement may have shown the new names. That goes unnoticed if they are all known ones.
    let tracker = &capture.history.tracker;
    let takes_name = |(from, to): (&String, &String)| *from != to.to_lowercase() && tracker.had_column(table, to);
    let is_loaded = capture.offset.loads.values().any(|load| load.table == name);

    if names.iter().any(takes_name) && !is_loaded && capture.may_have_read_after(&name, log) {
        let now_ms = capture.now_ms();
        capture.history.tracker.unlogged(Some(table), Unlogged::Skipped, now_ms);
    }
}

/// Watches a table that foreign keys refer to under its new names. Otherwise the next scan would find other foreign keys, and
/// have their tables compared.
fn follow_parent(from: &TableName, to: &TableName, columns: &BTreeMap<String, String>, capture: &mut Capture) {
    let Capture { history, planner, announcer, .. } = capture;

    if announcer.is_enabled() && history.cascades.is_parent(from) {
        history.tracker.rename_parent(from, to, columns);
        history.cascades.watch(&history.tracker, &BTreeMap::new(), &mut planner.scope);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_mask_another_mask_and_an_exclusion_hide_more() {
        let (clear, masked, hashed, excluded) = ((true, None), (true, Some(1)), (true, Some(2)), (false, None));

        for (old, new) in [(clear, masked), (masked, hashed), (clear, excluded), (masked, excluded)] {
            assert!(hides_more(old, new), "{old:?} to {new:?}");
            assert!(!hides_more(new, new), "{new:?}");
        }
    }
}
