//! With `preset=changes`, the queue of the tables that are read beside the stream. It is a part of the offset.
//!
//! A snapshot's view only places a table's truncation in the stream, and then leaves the rows to a load. A table
//! without a key stays in the view: while it was read beside the stream, its changes would wait in memory, and a crash
//! would lose them.
//!
//! A load that fails after its truncation leaves some copies with less than they had. So if a row of the table has failed
//! before, a *trial* comes first: a load that checks all rows, and sends none.

use super::{capture::Capture, read_requests};
use crate::{offset::Load, table::Table};
use levada_table_sync::{StreamEvent, Unlogged};

/// Every offset names the loads, and must fit one record (invariant 9). The view reads any further tables.
const MAX_LOADS: usize = 1000;

/// Whether a table can be read in parts.
pub(super) fn is_divisible(table: &Table) -> bool {
    !table.primary_key.is_empty() && table.has_cursor()
}

/// The names of the columns that [`Table::identity`] has.
pub(super) fn key_columns(table: &Table) -> Vec<&str> {
    table.primary_key.iter().filter_map(|index| table.columns.get(*index)).map(|column| column.name.as_str()).collect()
}

/// Whether a load could read a table, in the place of any earlier one.
pub(super) fn has_room_for(table: &Table, capture: &Capture) -> bool {
    let others = capture.offset.loads.values().filter(|load| load.table != table.name);
    capture.load_limits.is_some() && is_divisible(table) && others.count() < MAX_LOADS
}

/// Called before a snapshot reads all rows of a table, which supersedes an earlier load. Returns whether a new load
/// reads them.
pub(super) fn take_over(table: &Table, capture: &mut Capture) -> bool {
    begin(table, false, capture)
}

/// Called before a resynchronization truncates a table. Returns whether a trial takes its place, and requests it again at
/// its end.
pub(super) fn begin_trial(table: &Table, capture: &mut Capture) -> bool {
    capture.history.untried.contains(&table.name) && begin(table, true, capture)
}

fn begin(table: &Table, is_trial: bool, capture: &mut Capture) -> bool {
    let loads = &mut capture.offset.loads;
    let id = loads.last_key_value().map_or(0, |(last, _)| last + 1);
    loads.retain(|_, load| load.table != table.name);
    capture.streamed_keys.forget(&table.name);
    capture.load_plans.remove(&table.name);

    if !has_room_for(table, capture) {
        return false;
    }

    capture.offset.loads.insert(id, Load { table: table.name.clone(), cursor: None, is_trial });
    capture.streamed_keys.watch(&table.name);
    true
}

pub(super) fn is_trial(id: u64, capture: &Capture) -> bool {
    capture.offset.loads.get(&id).is_some_and(|load| load.is_trial)
}

/// Ends a load that has read all rows.
pub(super) fn finish(id: u64, table: &Table, capture: &mut Capture) {
    if is_trial(id, capture) {
        capture.history.untried.remove(&table.name);
        read_requests::request_resync(capture, table.name.clone(), true);
    } else {
        capture.end_refill(table);
    }
    remove(id, capture);
}

pub(super) fn remove(id: u64, capture: &mut Capture) {
    if let Some(load) = capture.offset.loads.remove(&id) {
        capture.streamed_keys.forget(&load.table);
    }
}

/// Ends the load of a table that the catalog no longer shows. The gap is reported unless a scan finds it gone
/// (invariant 17).
pub(super) fn abort(id: u64, table: &str, capture: &mut Capture) {
    let now_ms = capture.now_ms();
    capture.history.tracker.streamed(table, StreamEvent::Unlogged(Unlogged::Skipped), now_ms);
    capture.history.note_unread(table);
    capture.offset.refills.forbid_in_step(table);

    remove(id, capture);
}
