//! Where each kind of read keeps its requests.

use super::{capture::Capture, incremental};
use crate::{error::Error, offset::Offset};
use levada_connector_debezium::signal::TableRequest;
use levada_table_format::records::DeleteLimit;
use levada_table_sync::source::{
    Phase,
    scheduler::{Purpose, waiting_copies},
};
use std::collections::BTreeSet;

/// The maximum number of keys in a part.
const PART_KEYS: usize = 256;

/// Requests a blocking snapshot of tables.
pub(super) fn request_whole(capture: &mut Capture, tables: Vec<TableRequest>) {
    for table in tables {
        // The reason may be that the topic lacks changes.
        capture.offset.refills.forbid_in_step(&table.table);

        let queue = capture.offset.blocking.get_or_insert_default();
        // The first table may be partly read.
        if !queue.tables.iter().skip(usize::from(queue.last.is_some())).any(|waiting| *waiting == table) {
            queue.tables.push_back(table);
        }
    }
}

/// Passes the present table of the incremental snapshot to the blocking one. Chunks in the order of
/// `message.key.columns` would skip equal and null keys.
pub(super) fn read_whole_instead(capture: &mut Capture, request: TableRequest, has_hidden_key: bool) {
    let table = &request.table;
    capture.warn(format!(
        "table {table} is read by a blocking snapshot instead of in chunks, because its primary key is missing or hidden"
    ));

    // A hidden key identifies its rows, so that snapshot completes a resynchronization.
    if !has_hidden_key {
        capture.history.note_skipped(table);
    }

    incremental::finish_table(capture);
    request_whole(capture, vec![request]);
}

/// Requests all rows of a table, with `snapshot.new.tables=reload`. `truncates` says that its topic may have other rows.
pub(super) fn request_resync(capture: &mut Capture, table: String, truncates: bool) {
    if !capture.awaits_snapshot(&table) {
        let queue = capture.offset.blocking.get_or_insert_default();
        queue.resynced.insert(table.clone());
        if truncates {
            queue.truncated.insert(table.clone());
        }

        request_whole(capture, vec![TableRequest { table, filter: None }]);
    }
}

/// Requests a truncation and all rows of each table. The refill of a table that is right so far may be in step.
pub(super) fn request_refills(capture: &mut Capture, tables: Vec<(String, DeleteLimit)>) {
    let has_loads = capture.load_limits.is_some() && capture.offset.initial.is_none();
    let copying: BTreeSet<_> = copying(&capture.offset).cloned().collect();

    for (table, limit) in tables {
        let is_vouched = capture.announcer.vouches_for(capture.history.tracker.histories(), &table);
        request_resync(capture, table.clone(), true);

        capture.offset.refills.request(&table, limit);
        if has_loads && is_vouched && !copying.contains(&table) {
            capture.offset.refills.allow_in_step(&table);
        }
    }
}

/// The tables of a change log whose topics lack rows until a read has ended.
pub(super) fn copying(offset: &Offset) -> impl Iterator<Item = &String> {
    let blocking = offset.blocking.iter().flat_map(|queue| &queue.tables).map(|request| &request.table);
    let read = offset.loads.values().map(|load| &load.table).chain(blocking).chain(offset.refills.open());

    read.filter(|table| !offset.refills.is_in_step(table))
}

/// The reads of whole tables that are waiting or running.
pub(super) fn whole_tables(capture: &Capture) -> impl Iterator<Item = Purpose> {
    let copies = capture.history.tracker.copies.iter().flat_map(waiting_copies);
    copies.chain(capture.offset.loads.keys().copied().map(Purpose::Load))
}

pub(super) fn is_wanted(purpose: Purpose, capture: &Capture) -> bool {
    match purpose {
        Purpose::Repair => capture.repairs.next().is_some(),
        Purpose::Cascade(id) => capture.history.cascades.keys.contains_key(&id),
        Purpose::Copy(id) => capture.history.tracker.copy(id).is_some_and(|copy| copy.phase() != Phase::Following),
        Purpose::Load(id) => capture.offset.loads.contains_key(&id),
        Purpose::Incremental => !capture.offset.incremental.paused && !capture.offset.incremental.tables.is_empty(),
    }
}

/// A read's table at the stream's position, unless that was dropped.
pub(super) fn table(purpose: Purpose, capture: &Capture) -> Option<TableRequest> {
    let table = match purpose {
        Purpose::Repair => capture.repairs.next()?.0.to_owned(),
        Purpose::Cascade(id) | Purpose::Copy(id) => capture.history.tracker.name_of(id)?.to_string(),
        Purpose::Load(id) => capture.offset.loads.get(&id)?.table.clone(),
        Purpose::Incremental => return capture.offset.incremental.tables.first().cloned(),
    };

    Some(TableRequest { table, filter: None })
}

/// The keys of a read's next part. `None` if it reads all rows.
pub(super) fn keys(purpose: Purpose, capture: &Capture) -> Option<Vec<Vec<String>>> {
    match purpose {
        Purpose::Repair => Some(capture.repairs.next()?.1.iter().take(PART_KEYS).cloned().collect()),
        Purpose::Cascade(id) => Some(capture.history.cascades.keys.get(&id)?.iter().take(PART_KEYS).cloned().collect()),
        _ => None,
    }
}

/// Removes the keys of a part that was sent.
pub(super) fn remove_keys(purpose: Purpose, count: usize, capture: &mut Capture) {
    match purpose {
        Purpose::Repair => capture.repairs.advance(count, &mut capture.offset.repaired),
        Purpose::Cascade(id) => capture.history.cascades.remove_keys(id, count),
        _ => {}
    }
}

/// Removes a request that the scheduler has given up.
pub(super) fn give_up(purpose: Purpose, table: &str, error: &Error, capture: &mut Capture) {
    let reason = format!("the read of table {table} is aborted: {error}");

    match purpose {
        Purpose::Repair => {
            capture.warn(format!("a repair has failed: {reason}"));
            remove_keys(purpose, usize::MAX, capture);
        }
        Purpose::Cascade(id) => capture.history.cascades.give_up(id),
        Purpose::Incremental => {
            capture.warn(format!("the incremental snapshot skips a table: {reason}"));
            capture.history.note_skipped(table);
            incremental::finish_table(capture);
        }
        Purpose::Copy(_) | Purpose::Load(_) => {}
    }
}
