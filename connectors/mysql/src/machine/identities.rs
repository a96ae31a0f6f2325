//! Carries the identities of tables and columns through the statements in the stream.

use super::{capture::Capture, mirror, renames, table_change::TableChange};
use crate::{
    binlog::{Alteration, Query, Statement, TableName, alterations, computed_columns},
    position::LogPosition,
    table::column_changes,
};
use levada_table_sync::{StreamEvent, Unlogged};

/// Follows the columns through a statement, before its [`TableChange`]s. Names in `changes` are spelled as in the catalog.
pub(super) fn statement(query: &Query, changes: &[TableChange], log: &LogPosition, capture: &mut Capture) {
    match (&query.statement, changes.first()) {
        (
            Statement::AlterTable { moves_rows, .. },
            Some(TableChange::Altered { table, .. } | TableChange::Renamed { from: table, .. }),
        ) => {
            let now_ms = capture.now_ms();
            let alterations = alterations(query.tokens(), query.is_strict);

            for cause in unlogged_causes(&alterations, *moves_rows) {
                capture.history.tracker.unlogged(Some(table), cause, now_ms);
            }
            if let Some(TableChange::Altered { table: other, .. }) = changes.get(1) {
                capture.planner.scope.exchanged(table, other);
                capture.history.tracker.unlogged(Some(other), Unlogged::MovedRows, now_ms);
            }

            if alterations.iter().any(Alteration::affects_reads) {
                mirror::check_read(table, log, capture);
            }

            // The statement may end a stop that no offset has recorded yet.
            let redaction = &capture.planner.scope.filters.redaction;
            if redaction.is_stopped(table.parts()) {
                capture.history.tracker.note_stops(redaction);
            }
            capture.planner.scope.altered(table, &column_changes(&alterations));
            note_expressions(query, table, capture);
            renames::follow_columns(table, &alterations, log, capture);

            let has_rules = capture.planner.scope.filters.redaction.has_rules();
            capture.history.tracker.altered(table, &alterations, has_rules);
        }
        (Statement::CreateTable { replaces, .. }, Some(TableChange::Created(table))) => {
            if *replaces {
                capture.planner.scope.filters.redaction.dropped(|name| name == table.parts());
                capture.planner.scope.forget_decisions();
                capture.history.tracker.dropped(|name| name == table);
            }
            if capture.planner.scope.has_database(&table.database) {
                capture.planner.scope.filters.redaction.created(table.parts());
            }
            note_expressions(query, table, capture);
        }
        _ => {}
    }
}

/// How an `ALTER TABLE` has added rows to its table, or removed some.
fn unlogged_causes(alterations: &[Alteration], moves_rows: bool) -> Vec<Unlogged> {
    let of_partition = |alteration: &Alteration| match alteration {
        Alteration::Partition(cause) => Some(*cause),
        _ => None,
    };

    let causes: Vec<_> = alterations.iter().filter_map(of_partition).collect();
    if causes.is_empty() && moves_rows { vec![Unlogged::MovedRows] } else { causes }
}

fn note_expressions(query: &Query, table: &TableName, capture: &Capture) {
    for (column, inputs) in computed_columns(query.tokens()) {
        capture.planner.scope.filters.redaction.computed(table.parts(), &column, inputs);
    }
}

/// Follows a change of a table at `log`.
pub(super) fn table_changed(change: &TableChange, log: &LogPosition, capture: &mut Capture) {
    let mut keeps_rules = false;
    match change {
        TableChange::Renamed { from, to } => {
            mirror::check_read(from, log, capture);
            keeps_rules = renames::follow_rules(from, to, capture);
        }
        TableChange::Dropped(_) | TableChange::DatabaseDropped(_) => {
            capture.planner.scope.filters.redaction.dropped(|(database, table)| change.concerns(database, table));
            capture.planner.scope.forget_decisions();
        }
        _ => {}
    }
    if !matches!(change, TableChange::Altered { .. } | TableChange::Truncated(_) | TableChange::Unlogged(_)) {
        capture.history.named_at = log.clone();
    }
    let now_ms = capture.now_ms();
    let Capture { history, planner, emitter, jobs, .. } = capture;
    let (tracker, scope) = (&mut history.tracker, &planner.scope);
    let is_relevant = |name: &TableName| scope.has_history(name) || history.cascades.is_parent(name);
    let has_changed = match change {
        TableChange::Created(table) => {
            if scope.has_history(table) {
                tracker.created(table, now_ms);
            }
            is_relevant(table)
        }
        TableChange::Altered { table, .. } => {
            tracker.rebuilt(table);
            is_relevant(table)
        }
        TableChange::Rebuilt(table) => {
            tracker.rebuilt(table);
            tracker.forget(table);
            is_relevant(table)
        }
        TableChange::Renamed { from, to } => {
            tracker.renamed(from, Some(to).filter(|to| scope.has_history(to)), keeps_rules, now_ms);
            is_relevant(from) || is_relevant(to)
        }
        TableChange::Dropped(table) => tracker.dropped(|name| name == table) || is_relevant(table),
        TableChange::DatabaseDropped(database) => tracker.dropped(|name| name.database == *database),
        TableChange::Truncated(table) => {
            tracker.rebuilt(table);
            let event = if emitter.skips("t") {
                StreamEvent::SkippedTruncation
            } else {
                StreamEvent::Truncated { position: Some(log.ordinal()) }
            };
            let name = table.to_string();
            if !tracker.is_former_name(&name) {
                tracker.streamed(&name, event, now_ms);
            }
            false
        }
        TableChange::Unlogged(table) => {
            tracker.unlogged(table.as_ref(), Unlogged::Skipped, now_ms);
            false
        }
    };
    if has_changed {
        history.changed_at = log.clone();
        history.cascades.table_changed(change, jobs);
        history.unusable.clear();
        history.request_scan();
    }
}
