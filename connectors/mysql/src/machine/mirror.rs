//! With `preset=mirror`, decides which copy gets the rows of a table, and with which plan (ADR 17).

use super::capture::Capture;
use crate::{
    binlog::TableName,
    error::{Error, Result},
    event::Moment,
    position::LogPosition,
    table::Table,
};
use levada_connector_api::Str;
use levada_connector_capture::signal::TableRequest;
use levada_connector_cdc::{
    StreamEvent,
    mirror::{Confirmation, Phase, Resync, SeenTable},
};
use std::sync::Arc;

/// Whether the stream's rows of a table are needed. Discards a plan that its copy has outgrown.
pub(super) fn wants_rows(database: &Str, table: &Str, capture: &mut Capture) -> bool {
    let (tracker, key) = (&capture.history.tracker, (database.clone(), table.clone()));
    if tracker.copies.is_none() || capture.plans.get(&key).is_some_and(|plan| tracker.fits(&plan.table)) {
        return true;
    }
    capture.plans.remove(&key);
    let name = TableName { database: database.to_string(), table: table.to_string() };
    tracker.copy_of(&name).is_some_and(|copy| copy.phase != Phase::Unread)
        || capture.planner.scope.is_signal_table(&name.to_string())
}

/// Completes the plan of a table that has these columns at the stream's position. In a mirror, the plan then belongs to the
/// table's copy, if there is one.
pub(super) fn adapt(table: &mut Table, capture: &mut Capture) -> Result<()> {
    let (name, now_ms) = (table.table_name(), capture.now_ms());
    let history = &mut capture.history;
    if history.tracker.copies.is_none() {
        let sent = table.visible_columns().filter(|(index, _)| table.field_of(*index).is_some());
        let names = sent.map(|(_, column)| column.name.clone()).collect();
        history.tracker.streamed(&table.name, StreamEvent::Columns(names), now_ms);
        return Ok(());
    }
    table.mirrored = None;
    let Some(before) = history.tracker.copy_of(&name).map(|copy| (copy.phase, copy.layout.clone())) else {
        return Ok(());
    };
    if before.0 == Phase::Following {
        let seen = history.tracker.number(table, now_ms);
        if seen.layout != before.1 {
            history.tracker.forget(&name);
            history.request_scan();
        }
        follow(table, &seen, capture)?;
    }
    match capture.history.tracker.copy_of(&name) {
        Some(copy) if copy.phase != Phase::Following => capture.planner.mirror(table, copy, None),
        _ => Ok(()),
    }
}

/// Gives a copy the layout that its table has at the stream's position, and announces a new row schema.
pub(super) fn follow(table: &mut Table, seen: &SeenTable, capture: &mut Capture) -> Result<()> {
    let (Some(copies), id) = (&mut capture.history.tracker.copies, seen.identity.id) else { return Ok(()) };
    let is_following = |phase: Option<Phase>| phase == Some(Phase::Following);
    if is_following(copies.fed_by(id).map(|copy| copy.phase)) {
        copies.numbered(id, seen.layout.clone());
    }
    if is_following(copies.fed_by(id).map(|copy| copy.phase)) && stamp(table, id, capture)? {
        capture.emitter.announce(table, None);
    }
    Ok(())
}

/// Makes a plan describe a copy's layout. Returns whether that has given the copy a new version.
pub(super) fn stamp(table: &mut Table, id: u64, capture: &mut Capture) -> Result<bool> {
    let now_ms = capture.now_ms();
    let (Some(copies), planner) = (&mut capture.history.tracker.copies, &capture.planner) else { return Ok(false) };
    let mut is_new = false;
    while let Some(copy) = copies.fed_by(id) {
        planner.mirror(table, copy, Some(&copy.layout))?;
        if is_new || !copies.stamp(id, table.mirrored.as_ref().map_or(0, |own| own.fingerprint), now_ms) {
            break;
        }
        is_new = true;
    }
    Ok(is_new)
}

/// Emits the truncation of a table whose present definition has been looked up. If that does not fit, the table is reloaded.
pub(super) fn truncate(name: &TableName, moment: &Moment, capture: &mut Capture) -> Result<()> {
    let key = (Str::from(name.database.as_str()), Str::from(name.table.as_str()));
    if !wants_rows(&key.0, &key.1, capture) {
        return Ok(());
    }
    let definition = capture.definitions.get(name).and_then(Option::as_ref);
    let present = definition.and_then(|definition| capture.planner.of_definition(definition).ok());
    let table = match (capture.plans.get(&key), present) {
        (Some(plan), _) => Arc::clone(&plan.table),
        (None, Some(mut table)) if capture.history.tracker.explains(&table) => {
            adapt(&mut table, capture)?;
            Arc::new(table)
        }
        _ => {
            capture.history.tracker.doubt(name);
            return Ok(());
        }
    };
    if table.mirrored.is_some() {
        capture.emitter.truncate(&table, capture.emitter.source(moment, &table));
        capture.changes += 1;
    }
    Ok(())
}

/// Gives the plan of a chunk the codecs of its copy. Its schemas follow by [`adapt`], once the stream has reached the chunk.
pub(super) fn prepare_chunk(table: &mut Table, capture: &Capture) -> Result<()> {
    let tracker = &capture.history.tracker;
    match tracker.copy_of(&table.table_name()) {
        Some(copy) if copy.phase == Phase::Following => tracker.preview(table, &capture.planner),
        _ if tracker.copies.is_none() => Ok(()),
        _ => Err(Error::Setup("its copy is held, or waits for a read of the whole table".to_owned())),
    }
}

/// Called for a statement at `log` that changes a table's columns or name. A read whose view began before the statement, but
/// that opened the table after it, has had other columns or another table than the stream has.
pub(super) fn check_read(name: &TableName, log: &LogPosition, capture: &mut Capture) {
    let tracker = &mut capture.history.tracker;
    let read = tracker.copy_of(name).and_then(|copy| copy.read.as_ref());
    if read.is_some_and(|read| *log < LogPosition { file: read.snapshot.as_str().into(), offset: read.until }) {
        tracker.doubt(name);
    }
}

/// Handles a value of a mirrored table that cannot be sent: the table is reloaded, with that column as text if that helps.
pub(super) fn reject_value(table: &Table, column: usize, capture: &mut Capture) {
    let (tracker, name) = (&mut capture.history.tracker, table.table_name());
    // The column numbers of skipped rows are unknown.
    if table.mirrored.as_ref().is_some_and(|own| !own.is_skipped)
        && !table.columns.get(column).is_some_and(|column| tracker.make_textual(&name, column))
    {
        tracker.doubt(&name);
    }
}

/// Takes a request for tables, and returns those that are read in chunks. The others are reloaded, without a condition.
pub(super) fn request(
    mut tables: Vec<TableRequest>,
    confirmation: Option<&Confirmation>,
    wants_reload: bool,
    capture: &mut Capture,
) -> Vec<TableRequest> {
    tables.retain(|TableRequest { table, .. }| {
        let history = &mut capture.history;
        match history.tracker.copies.as_mut().map(|copies| copies.request(table, confirmation, wants_reload)) {
            Some(Resync::InPlace) | None => return true,
            Some(Resync::Reload) => history.request_scan(),
            Some(Resync::Rejected) => {
                history.note_unread(table);
                capture.warn(format!("table {table} is not read: only `levada resync` confirms that"));
            }
        }
        false
    });
    capture.retries_reads = true;
    tables
}
