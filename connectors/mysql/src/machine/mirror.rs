//! With `preset=mirror`, decides which copy gets the rows of a table, and with which plan (ADR 17).

use super::{capture::Capture, command::Command};
use crate::{
    binlog::TableName,
    error::{Error, Result},
    event::EventTime,
    position::LogPosition,
    table::Table,
};
use levada_connector_api::{Str, Value};
use levada_connector_debezium::{envelope::SnapshotMark, record_limit::LARGE_ROW_BYTES};
use levada_table_format::records::ResyncMark;
use levada_table_sync::source::{
    Phase, ReadPoint, SeenTable, TableCopy,
    scheduler::{Mark, closing_mark, opening_marks},
};
use std::sync::Arc;

/// Whether the stream's rows of a table are needed. Discards a plan that its copy has outgrown.
pub(super) fn wants_rows(database: &Str, table: &Str, capture: &mut Capture) -> bool {
    let tracker = &capture.history.tracker;
    if tracker.copies.is_none() {
        return true;
    }

    let key = (database.clone(), table.clone());
    if capture.plans.get(&key).is_some_and(|plan| tracker.fits(&plan.table)) {
        return true;
    }

    capture.plans.remove(&key);
    let name = TableName { database: database.to_string(), table: table.to_string() };
    tracker.copy_of(&name).is_some_and(|copy| copy.phase() != Phase::Unread)
        || capture.planner.scope.is_signal_table(&name.to_string())
}

/// Completes the plan of a table that has these columns at the stream's position. In a mirror, the plan then belongs to the
/// table's copy, if there is one.
pub(super) fn adapt(table: &mut Table, capture: &mut Capture) -> Result<()> {
    if capture.history.tracker.copies.is_none() {
        capture.note_rows(table);
        return Ok(());
    }

    let (name, now_ms) = (table.table_name(), capture.now_ms());
    let history = &mut capture.history;
    table.mirrored = None;
    let Some(before) = history.tracker.copy_of(&name).map(|copy| (copy.takes_changes(), copy.layout.clone())) else {
        return Ok(());
    };
    if before.0 {
        let seen = history.tracker.number(table, now_ms);
        if seen.layout != before.1 {
            history.tracker.forget(&name);
            history.request_scan();
        }
        follow(table, &seen, capture)?;
    }
    match capture.history.tracker.copy_of(&name) {
        Some(copy) if !copy.takes_changes() => capture.planner.mirror(table, copy, None),
        _ => Ok(()),
    }
}

/// Gives a copy the layout that its table has at the stream's position, and announces a new row schema.
pub(super) fn follow(table: &mut Table, seen: &SeenTable, capture: &mut Capture) -> Result<()> {
    let (Some(copies), id) = (&mut capture.history.tracker.copies, seen.identity.id) else { return Ok(()) };
    copies.see_indexes(seen);
    // The parts of an unfinished read decide whether it needs a new version.
    match copies.fed_by(id).filter(|copy| copy.read_progress().is_some()) {
        Some(copy) if copy.layout == seen.layout => {
            return capture.planner.mirror(table, copy, Some(&copy.layout)).map(|()| table.set_mark(copy.mark()));
        }
        Some(_) => copies.doubt(id),
        None => {}
    }
    let is_following = |phase: Option<Phase>| phase == Some(Phase::Following);
    if is_following(copies.fed_by(id).map(|copy| copy.phase())) {
        copies.numbered(id, seen.layout.clone());
    }
    if is_following(copies.fed_by(id).map(|copy| copy.phase())) {
        let is_new = stamp(table, id, capture)?;
        announce_changes(table, id, is_new, capture);
    }
    Ok(())
}

/// Announces a row schema that `is_new`, or the indexes that a copy has yet to get.
fn announce_changes(table: &Table, id: u64, is_new: bool, capture: &mut Capture) {
    let indexes = capture.history.tracker.copies.as_mut().and_then(|copies| copies.take_indexes(id));
    if is_new || indexes.is_some() {
        capture.emitter.announce_with(table, indexes);
    }
}

/// Makes a plan describe a copy's layout. Returns whether that has given the copy a new version.
fn stamp(table: &mut Table, id: u64, capture: &mut Capture) -> Result<bool> {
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

/// Emits the truncation of a table whose present definition has been looked up. If that does not fit, the table is
/// resynchronized.
pub(super) fn truncate(name: &TableName, moment: &EventTime, capture: &mut Capture) -> Result<()> {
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
        capture.emitter.truncate(&table, capture.emitter.source(moment, &table), Vec::new());
        capture.changes += 1;
    }
    Ok(())
}

/// Defers the read of a mirrored table that the statements so far do not explain.
pub(super) fn await_scan(table: &Table, capture: &mut Capture) -> Result<()> {
    let history = &mut capture.history;
    if history.tracker.copies.is_none() || history.tracker.explains(table) {
        return Ok(());
    }
    history.tracker.forget(&table.table_name());
    history.request_scan();
    Err(Error::Busy("it has changed in a way that the binlog does not show".to_owned()))
}

/// Makes a plan that of its copy's read, and begins that read unless one can be resumed. Returns the copy as it was before.
pub(super) fn begin_read(table: &mut Table, may_resume: bool, capture: &mut Capture) -> Result<TableCopy> {
    let (now_ms, tracker) = (capture.now_ms(), &mut capture.history.tracker);
    let seen = tracker.number(table, now_ms);
    let before = tracker.copies.as_mut().and_then(|copies| {
        if !may_resume {
            copies.abandon_read(seen.identity.id);
        }
        copies.begin_read(&seen, now_ms)
    });
    let before = before.ok_or_else(|| Error::Busy("it no longer has a copy".to_owned()))?;
    let resumes = before.read_progress().is_some();
    if !resumes {
        tracker.remember(table.table_name(), seen, false);
    }
    if stamp(table, before.table_id, capture)? && resumes {
        return begin_read(table, false, capture);
    }
    table.set_mark(before.end_of_read().map(|_| ResyncMark::Row));
    if resumes {
        return Ok(before);
    }

    let moment = capture.moment(SnapshotMark::Snapshot);
    let emitter = &mut capture.emitter;
    for mark in opening_marks(&before) {
        match mark {
            Mark::Schema => emitter.announce(table, None),
            Mark::BeginResync => emitter.announce(table, Some(ResyncMark::Begin)),
            Mark::Truncation => emitter.truncate(table, emitter.source(&moment, table), Vec::new()),
        }
    }
    Ok(before)
}

fn read_point(log: &LogPosition) -> ReadPoint {
    ReadPoint { snapshot: log.file.to_string(), until: log.offset }
}

/// Stores the progress of the read that began with the copy `before`.
pub(super) fn advance_read(before: &TableCopy, progress: serde_json::Value, capture: &mut Capture) {
    if let Some(copies) = &mut capture.history.tracker.copies {
        copies.advance_read(before, &read_point(&capture.offset.position.log), progress);
    }
}

/// Counts a change for the limit of its table's resynchronization.
pub(super) fn count_change(table: &Table, rows: &[Option<Vec<Value>>; 2], capture: &mut Capture) {
    if let Some((own, copies)) = table.mirrored.as_ref().zip(capture.history.tracker.copies.as_mut())
        && let Some(deletes) = copies.streamed_deletes(own.id)
    {
        let [old, new] = rows.each_ref().map(|row| row.as_ref().map(|row| table.identity(row)));
        deletes.changed(old, new);
    }
}

/// Ends that read. The plan is then one for ordinary changes.
pub(super) fn end_read(table: &mut Table, before: &TableCopy, capture: &mut Capture) {
    if let Some(copies) = &mut capture.history.tracker.copies
        && let Some((end, deletes)) = closing_mark(copies, before)
    {
        capture.emitter.announce(table, Some(end));
        if let Some(record) = capture.emitter.batch.records.last_mut() {
            record.to_mut().headers.extend(deletes);
        }
    }

    table.set_mark(None);
    capture.plans.remove(&(table.database.clone(), table.short_name.clone()));
    let now_ms = capture.now_ms();
    if let Some(copies) = &mut capture.history.tracker.copies {
        copies.end_read(before, read_point(&capture.offset.position.log), now_ms);
    }
    announce_changes(table, before.table_id, false, capture);
}

/// Called for a statement at `log` that changes a table's columns or name. An unfinished read begins again. So does a read of
/// an earlier release that was ahead of the stream.
pub(super) fn check_read(name: &TableName, log: &LogPosition, capture: &mut Capture) {
    let tracker = &mut capture.history.tracker;
    let is_ahead = |read: &ReadPoint| *log < LogPosition { file: read.snapshot.as_str().into(), offset: read.until };
    if tracker
        .copy_of(name)
        .is_some_and(|copy| copy.read_progress().is_some() || copy.read.as_ref().is_some_and(is_ahead))
    {
        tracker.doubt(name);
    }
}

/// Whether a row that is too large for its topic concerns only its table.
fn checks_size(table: &Table, capture: &Capture) -> bool {
    table.mirrored.is_some() || capture.history.is_change_log
}

/// Whether [`oversized`] can check the rows in these `bytes`. If not, the limit of their topic is requested now.
pub(super) fn knows_limit(table: &Table, bytes: usize, capture: &mut Capture) -> bool {
    let is_known = !checks_size(table, capture) || !capture.record_limits.is_missing(&table.topic, bytes);
    capture.commands.extend((!is_known).then(|| Command::FindRecordLimit(Arc::clone(&table.topic))));
    is_known
}

/// The error for the rows of a record that its topic would reject, which would fail the task. They were among these `bytes`.
pub(super) fn oversized<'a>(
    table: &Table,
    bytes: usize,
    rows: impl IntoIterator<Item = &'a Vec<Value>>,
    capture: &Capture,
) -> Option<Error> {
    if bytes < LARGE_ROW_BYTES || !checks_size(table, capture) {
        return None;
    }
    // An event may have many small rows, which are not worth a copy of their fields.
    let limits = &capture.record_limits;
    let size = |row: &Vec<Value>| match limits.row_size(row) {
        size @ ..LARGE_ROW_BYTES => size,
        _ => limits.row_size(&table.fields_of(row.clone())),
    };
    let size = rows.into_iter().map(size).sum();
    limits.check(&table.topic, size).err().map(|error| Error::Data(error.to_string()))
}

/// Handles a value of a mirrored table that cannot be sent: the table is resynchronized, with that column as text if that helps.
pub(super) fn reject_value(table: &Table, column: usize, capture: &mut Capture) {
    let (tracker, name) = (&mut capture.history.tracker, table.table_name());
    // The column numbers of skipped rows are unknown.
    if table.mirrored.as_ref().is_some_and(|own| !own.is_skipped)
        && !table.columns.get(column).is_some_and(|column| tracker.make_textual(&name, column))
    {
        tracker.doubt(&name);
    }
}
