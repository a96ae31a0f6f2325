//! The statements in the binlog: what they do to tables, and their events.

use super::{
    capture::Capture,
    identities, mirror,
    reads::Reads,
    renames,
    table_change::{TableChange, remove_void_renames},
    topics,
};
use crate::{
    binlog::{Query, Statement, TableName},
    error::Result,
    event::{EventTime, SchemaChange},
    table::Scope,
};
use levada_connector_api::Str;

/// Every change of a table passes here, in the order of the binlog.
pub(super) fn table_changed(change: &TableChange, moment: &EventTime, capture: &mut Capture, reads: &mut Reads) {
    if !matches!(change, TableChange::Truncated(_) | TableChange::Unlogged(_)) {
        capture.plans.retain(|(database, table), _| !change.concerns(database, table));
    }
    identities::table_changed(change, &moment.log, capture);
    reads.parts.cancel(capture, |_, name| {
        name.match_indices('.').any(|(dot, _)| change.concerns(&name[..dot], &name[dot + 1..]))
    });
    let scope = &capture.planner.scope;
    match change {
        // With a preset, the worker corrects the targets.
        TableChange::Altered { table, moves_rows: true } if scope.has_table(table) && !capture.history.has_preset() => {
            capture.warn(format!(
                "the statement at {} has added or removed rows of table {table} without events",
                moment.log
            ));
        }
        TableChange::Renamed { to, .. } if scope.has_table(to) && !capture.history.tracker.has_topic(to) => {
            Reads::table_replaced(&to.to_string(), &moment.log, capture);
        }
        _ => {}
    }
}

/// Handles a statement. Returns false if it has to be handled again, once the catalog has described its tables.
pub(super) fn statement(
    query: &Query,
    moment: &EventTime,
    folds_names: bool,
    capture: &mut Capture,
    reads: &mut Reads,
) -> Result<bool> {
    let fold = |name: &str| if folds_names { name.to_lowercase() } else { name.to_owned() };
    let mut changes = table_changes(&query.statement, fold);
    let Capture { planner, config, emitter, .. } = &*capture;
    let is_announced = |table: &TableName| {
        config.tables.schema_changes
            && planner.scope.has_database(&table.database)
            && (!config.tables.only_captured_ddl || planner.scope.has_table(table))
    };
    let announced: Vec<_> =
        changes.iter().filter_map(TableChange::announced).filter(|(_, it)| is_announced(it)).collect();
    let truncated = match changes.as_slice() {
        [TableChange::Truncated(table)] if planner.scope.has_table(table) && !emitter.skips("t") => Some(table),
        _ => None,
    };
    let described = announced.iter().filter(|(kind, _)| *kind != "DROP").map(|(_, table)| *table);
    if !described.chain(truncated).all(|table| capture.has_definition(table)) {
        return Ok(false);
    }
    if truncated.is_some_and(|table| !topics::admit(table, capture)) {
        return Ok(false);
    }
    if let Statement::Change(_) = query.statement {
        reject_unlogged(&changes, moment, capture)?;
    }
    match truncated {
        Some(table) if capture.config.preset.is_mirror() => mirror::truncate(table, moment, capture)?,
        Some(table) => truncate(table, moment, capture)?,
        None => {}
    }
    let Capture { schema_changes, emitter, definitions, planner, .. } = capture;
    if let Some(topic) = schema_changes {
        for (kind, name) in announced {
            let definition = definitions.get(name).and_then(Option::as_ref).filter(|_| kind != "DROP");
            topic.emit(emitter, moment, &name.database, &query.sql, Some(SchemaChange { kind, name, definition }));
        }
        if let Statement::CreateDatabase(name) | Statement::AlterDatabase(name) | Statement::DropDatabase(name) =
            &query.statement
            && planner.scope.has_database(name)
        {
            topic.emit(emitter, moment, &fold(name), &query.sql, None);
        }
    }
    definitions.clear();

    if let Statement::Rename { is_conditional: true, .. } = query.statement {
        remove_void_renames(&mut changes, |name| capture.history.tracker.id_of(name).is_some());
    }

    topics::expire_names(capture);
    identities::statement(query, &changes, &moment.log, capture);
    for change in &changes {
        table_changed(change, moment, capture, reads);
    }
    renames::statement_ended(&changes, capture);
    Ok(true)
}

fn table_changes(statement: &Statement, fold: impl Fn(&str) -> String) -> Vec<TableChange> {
    let name = |name: &TableName| TableName { database: fold(&name.database), table: fold(&name.table) };
    match statement {
        Statement::CreateTable { table, .. } => vec![TableChange::Created(name(table))],
        Statement::AlterTable { table, renamed_to, moves_rows, other } => {
            let altered = |table| TableChange::Altered { table: name(table), moves_rows: *moves_rows };
            let renamed = renamed_to.as_ref().map(|to| TableChange::Renamed { from: name(table), to: name(to) });
            renamed.is_none().then_some(table).into_iter().chain(other).map(altered).chain(renamed).collect()
        }
        Statement::Rename { pairs, .. } => {
            pairs.iter().map(|(from, to)| TableChange::Renamed { from: name(from), to: name(to) }).collect()
        }
        Statement::Truncate(table) => vec![TableChange::Truncated(name(table))],
        Statement::Rebuild(tables) => tables.iter().map(|table| TableChange::Rebuilt(name(table))).collect(),
        Statement::DropTables(tables) => tables.iter().map(|table| TableChange::Dropped(name(table))).collect(),
        Statement::DropDatabase(database) => vec![TableChange::DatabaseDropped(fold(database))],
        Statement::Change(tables) if tables.is_empty() => vec![TableChange::Unlogged(None)],
        Statement::Change(tables) => tables.iter().map(|table| TableChange::Unlogged(Some(name(table)))).collect(),
        _ => Vec::new(),
    }
}

/// Rejects a change that was logged as a statement, if it names a captured table. Any other one can reach such a table through
/// a trigger, a function, a view or a foreign key. The catalog hides those from a user who may only read, so it is reported.
fn reject_unlogged(changes: &[TableChange], moment: &EventTime, capture: &mut Capture) -> Result<()> {
    capture.offset.has_statement |=
        changes.iter().any(|change| matches!(change, TableChange::Unlogged(Some(table)) if is_foreign(table, capture)));
    let affected = changes.iter().find_map(|change| match change {
        TableChange::Unlogged(None) => Some("an unknown table".to_owned()),
        TableChange::Unlogged(Some(table)) if capture.planner.scope.has_table(table) => Some(format!("table {table}")),
        _ => None,
    });
    // The statement is not quoted, because it can hold the values of masked columns.
    let cause = "was logged as a statement without its rows, because its session had another binlog_format than ROW";
    affected.map_or(Ok(()), |table| capture.reject(format!("a change of {table} at {} {cause}", moment.log)))
}

fn is_foreign(table: &TableName, capture: &Capture) -> bool {
    !Scope::is_builtin(table) && !capture.planner.scope.has_table(table)
}

fn truncate(name: &TableName, moment: &EventTime, capture: &mut Capture) -> Result<()> {
    let key = (Str::from(name.database.as_str()), Str::from(name.table.as_str()));
    let table = match (capture.plans.get(&key), capture.definitions.get(name)) {
        (Some(plan), _) => &*plan.table,
        (None, Some(Some(definition))) => &capture.planner.of_definition(definition)?,
        (None, _) => {
            capture.warn(format!(
                "the truncation of table {name} at {} has no event: the table no longer exists",
                moment.log
            ));
            return Ok(());
        }
    };
    capture.emitter.truncate(table, capture.emitter.source(moment, table), Vec::new());
    if !capture.history.tracker.is_former_name(&table.name) {
        capture.announcer.truncated(capture.history.tracker.histories(), &table.name);
    }
    capture.changes += 1;
    Ok(())
}
