//! Turns the items of a committed transaction into events.

use super::{
    capture::{Capture, StreamPlan},
    command::Command,
    ddl, mirror,
    reads::Reads,
    signals::Signals,
    table_change::TableChange,
    topics,
    transactions::{Header, Item, is_begin},
};
use crate::{
    binlog::{BinlogError, Body, Image, RowChange, Rows, TableMap, TableName, sole_table},
    datatype::Codec,
    error::{Error, Result},
    event::EventTime,
    flavor::Flavor,
    offset::Emitted,
    position::LogPosition,
    table::Table,
};
use levada_connector_api::{Bytes, Value};
use levada_connector_debezium::{envelope::SnapshotMark, redaction::Passage};
use levada_table_sync::Unlogged;
use std::sync::Arc;

/// A batch grows to this many times its usual size before it ends inside a transaction.
pub(super) const OVERFULL: usize = 4;

/// The transaction whose items are being emitted.
#[derive(Debug)]
pub(super) struct Changes {
    moment: EventTime,
    has_commit_time: bool,
    is_open: bool,
    /// The last table map of each table id.
    maps: Vec<TableMap>,
    /// If values are hidden, the only table that the current statement names, in lowercase.
    sole_table: Option<String>,
    /// Whether the names in statements have to be converted to lower case, as those in table maps are.
    folds_names: bool,
}

impl Changes {
    pub(super) fn new(folds_names: bool) -> Self {
        let moment = EventTime::at(LogPosition::default(), 0, SnapshotMark::Streaming);
        Self { moment, has_commit_time: false, is_open: false, maps: Vec::new(), sole_table: None, folds_names }
    }

    pub(super) fn begin(&mut self, header: Header, capture: &mut Capture) {
        (self.moment, self.has_commit_time, self.is_open) = (header.moment, header.has_commit_time, true);
        capture.emitter.begin(&self.moment);
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Ends the transaction. Returns whether it had rows.
    pub(super) fn end(&mut self) -> bool {
        self.is_open = false;
        self.maps.drain(..).count() > 0
    }

    /// Emits an item. Returns it if it waits for a command, or for the delivery of the batch.
    pub(super) fn apply(
        &mut self,
        mut item: Item,
        capture: &mut Capture,
        reads: &mut Reads,
        signals: &mut Signals,
    ) -> Result<Option<Item>> {
        (self.moment.log.offset, self.moment.row) = (item.event.position, 0);
        // Debezium has each statement's time.
        if !self.has_commit_time {
            self.moment.micros = i64::from(item.event.timestamp) * 1_000_000;
        }
        let is_emitted = item.index < capture.offset.emitted.events;
        let is_done = match item.event.body {
            Body::TableMap(map) => {
                self.maps.retain(|known| known.table_id != map.table_id);
                self.maps.push(map);
                return Ok(None);
            }
            Body::RowsQuery(sql) => {
                let hides_values = capture.planner.scope.filters.redaction.has_rules();
                self.sole_table = hides_values.then(|| sole_table(&sql)).flatten().map(|name| name.to_lowercase());
                self.moment.query = (!hides_values || self.sole_table.is_some()).then_some(sql);
                return Ok(None);
            }
            Body::Query(ref query) if is_begin(query) => {
                self.moment.thread_id = Some(query.thread_id);
                return Ok(None);
            }
            _ if is_emitted => return Ok(None),
            Body::Rows(ref mut rows) => {
                return self
                    .rows(rows, item.index, &mut item.rows, capture, reads, signals)
                    .map(|is_done| (!is_done).then_some(item));
            }
            Body::Query(ref query) => ddl::statement(query, &self.moment, self.folds_names, capture, reads)?,
            Body::Incident { ref message } => {
                let log = &self.moment.log;
                capture.reject(format!("the server reports at {log} that its binlog lacks changes: {message}"))?;
                ddl::table_changed(&TableChange::Unlogged(None), &self.moment, capture, reads);
                true
            }
            _ => true,
        };
        if is_done {
            capture.offset.emitted = Emitted { events: item.index + 1, rows: 0 };
        }
        Ok((!is_done).then_some(item))
    }

    /// Emits the rows of the event `index`, of which `taken` were taken before. Returns whether all are done.
    fn rows(
        &mut self,
        rows: &mut Rows,
        index: u64,
        taken: &mut u64,
        capture: &mut Capture,
        reads: &mut Reads,
        signals: &mut Signals,
    ) -> Result<bool> {
        let Some(map) = self.maps.iter().find(|map| map.table_id == rows.table_id) else { return Ok(true) };
        if *taken == 0 {
            capture.history.cascades.rows(map, rows, &mut capture.history.tracker);
        }
        if capture.planner.scope.is_only_watched(&map.database, &map.table)
            || !mirror::wants_rows(&map.database, &map.table, capture)
        {
            return Ok(true);
        }
        let log = self.moment.log.clone();
        let damaged = |source| Error::Binlog { position: log.to_string(), source: Box::new(source) };
        // These rows may be older than binlog_row_metadata=FULL, if Debezium has emitted them.
        if (Emitted { events: index, rows: *taken }) < capture.offset.emitted {
            let mut codecs = map.skipping_codecs().map_err(damaged)?;
            // Only the catalog has the size of MariaDB's old temporal formats.
            if !codecs.iter().all(Codec::has_size) {
                let Some(table) = plan(map, capture)? else { return Ok(false) };
                codecs = table.columns.iter().map(Codec::skip).collect();
            }
            while *taken < capture.offset.emitted.rows && rows.next_change(&codecs).map_err(damaged)?.is_some() {
                *taken += 1;
            }
            if rows.clone().next_change(&codecs).map_err(damaged)?.is_none() {
                return Ok(true);
            }
        }
        let name = || TableName { database: map.database.to_string(), table: map.table.to_string() };
        let table = match plan(map, capture) {
            Ok(Some(table)) => table,
            Ok(None) => return Ok(false),
            // The next scan reports the table.
            Err(Error::Setup(_)) if capture.config.preset.is_mirror() => {
                capture.history.tracker.doubt(&name());
                capture.history.request_scan();
                return Ok(true);
            }
            Err(Error::Binlog { source, .. }) if matches!(*source, BinlogError::NoColumnNames { .. }) => {
                let cause = "were logged without binlog_row_metadata=FULL, so their columns are unknown";
                capture.reject(format!("the rows of table {} at {log} {cause}", name()))?;
                ddl::table_changed(&TableChange::Unlogged(Some(name())), &self.moment, capture, reads);
                return Ok(true);
            }
            Err(error) => return Err(error),
        };
        // Planning may have shown that it is an excluded table under another name.
        if !capture.planner.scope.needs_rows(&map.database, &map.table) {
            return Ok(true);
        }
        // A statement has the values of hidden columns, also if it reaches this table through a trigger (invariant 16).
        let is_protected = |map: &TableMap| capture.planner.scope.filters.redaction.hides((&map.database, &map.table));
        let is_view = |name: &String| self.maps.iter().all(|map| map.table.to_lowercase() != *name);
        self.moment.query.take_if(|_| {
            table.visible_columns().any(|(index, _)| !table.is_intact(index))
                || self.maps.iter().any(is_protected)
                || self.sole_table.as_ref().is_some_and(is_view)
        });
        let holds_signals = capture.planner.scope.is_signal_table(&table.name);
        let is_captured = if capture.config.preset.is_mirror() {
            table.mirrored.is_some()
        } else {
            !holds_signals || capture.planner.scope.has_table(&name())
        };
        let is_emitted = is_captured && !capture.awaits_snapshot(&table.name);
        if !is_emitted && !holds_signals {
            return Ok(true);
        }
        if !mirror::knows_limit(&table, rows.size(), capture) {
            return Ok(false);
        }
        if is_emitted {
            capture.announce_change(&table);
        }
        if *taken == 0 {
            capture.emitter.batch.bytes += rows.size();
        }
        if is_emitted && table.key.is_none() {
            note_keyless(&table.name, &log, capture);
        }

        // The rows of a signal table that is not captured go nowhere else.
        let tests = if is_emitted { table.filter.tests.as_slice() } else { &[] };
        let is_undecided = is_emitted && table.filter.is_undecided;

        while !capture.is_full(OVERFULL) {
            let change = match rows.next_filtered(&table.codecs, tests) {
                Ok(None) => return Ok(true),
                Ok(Some((_, Passage::Hidden))) => Ok((None, None)),
                Ok(Some((_, passage))) if passage == Passage::Missed || is_undecided => {
                    Err("lacks a value that its row filter tests, as with another binlog_row_image than FULL"
                        .to_owned())
                }
                Ok(Some((change, _))) => complete(change).ok_or_else(|| {
                    "lacks columns, because its session had another binlog_row_image than FULL".to_owned()
                }),
                Err(BinlogError::Value { column, .. }) if table.mirrored.is_some() => {
                    mirror::reject_value(&table, column, capture);
                    *taken += 1;
                    continue;
                }
                Err(BinlogError::Value { column, source }) => {
                    let column = table.columns.get(column).map_or("", |column| &column.name);
                    Err(format!("has a value in column {column} that cannot be converted: {source}"))
                }
                Err(error) => return Err(damaged(error)),
            };
            match change {
                Ok((None, None)) => {}
                Ok((before, after))
                    if let Some(error) =
                        mirror::oversized(&table, rows.size(), before.iter().chain(&after), capture) =>
                {
                    if table.mirrored.is_some() {
                        // The resynchronization sends the row alone, or stops its table.
                        capture.history.tracker.doubt(&name());
                    } else {
                        capture.leave_out(&table.name, error.to_string(), false);
                    }
                }
                Ok((before, after)) => {
                    if let (true, None, Some(row)) = (holds_signals, &before, &after) {
                        signals.row(&table, row);
                    }
                    if is_emitted {
                        self.moment.row = *taken as i32;
                        reads.parts.change(&table, [before, after], &self.moment, capture);
                        capture.changes += 1;
                    }
                }
                Err(cause) => {
                    capture.reject(format!("a row of table {} at {log} {cause}", table.name))?;
                    ddl::table_changed(&TableChange::Unlogged(Some(name())), &self.moment, capture, reads);
                }
            }
            *taken += 1;
            capture.offset.emitted = Emitted { events: index, rows: *taken };
        }
        Ok(false)
    }
}

/// Called before the rows at `log` of a table without a key are emitted. A copy cannot recognize them if they repeat.
fn note_keyless(table: &str, log: &LogPosition, capture: &mut Capture) {
    if !capture.offset.keyless.contains(table) {
        capture.offset.keyless.insert(table.to_owned());
        if capture.offset.repeats_until.as_ref().is_some_and(|end| log < end) {
            capture.report_repeats(table, "they were changed while a snapshot began without a lock, or at a failover");
        }
    }
}

/// The plan for the rows of a table map. `None` while the catalog is asked.
fn plan(map: &TableMap, capture: &mut Capture) -> Result<Option<Arc<Table>>> {
    let key = (map.database.clone(), map.table.clone());
    let name = || TableName { database: map.database.to_string(), table: map.table.to_string() };
    if let Some(plan) = capture.plans.get_mut(&key).filter(|plan| plan.definition == map.definition)
        && (plan.table_id == map.table_id || capture.planner.scope.lookalikes(&name()).is_empty())
    {
        plan.table_id = map.table_id;
        return Ok(Some(Arc::clone(&plan.table)));
    }
    let name = name();
    let damaged = |source| Error::Binlog { position: format!("a table map of {name}"), source: Box::new(source) };
    let mut columns = map.columns().map_err(damaged)?;
    if !topics::admit(&name, capture) || !capture.has_definition(&name) {
        return Ok(None);
    }
    if capture.history.names.is_none() && capture.is_unexplained(&name) {
        capture.commands.push_back(Command::ListNames);
        return Ok(None);
    }
    let unknown = capture.history.tracker.restore_types(&name, &mut columns.columns);
    if capture.planner.scope.described(&name, &columns.columns) {
        capture.discard_plans();
    }
    let (lookalikes, vanished) = (capture.planner.scope.lookalikes(&name), capture.history.vanished.take());
    if vanished.is_none() && !lookalikes.is_empty() {
        capture.commands.push_back(Command::FindVanished(lookalikes, capture.offset.position.log.clone()));
        return Ok(None);
    }
    if let Some(names) = capture.history.names.take() {
        capture.planner.scope.appeared(std::slice::from_ref(&name), capture.history.is_fresh, &names);
    }
    if capture.planner.scope.vanished(&vanished.unwrap_or_default()) {
        capture.discard_plans();
    }
    let definition = capture.definitions.remove(&name).flatten();
    if definition.is_none() {
        capture.warn(format!(
            "the catalog does not show table {name}, whose changes are streamed. Unless it was dropped or renamed since, \
             GRANT SELECT on it, or snapshots will omit it"
        ));
    }
    let mut table = capture.planner.of_table_map(&name, columns, definition.as_ref())?;
    let is_guessed = |index: &usize| table.columns[*index].declared.is_none() && !table.codecs[*index].is_skipped();
    if let Some(index) = unknown.into_iter().find(is_guessed).filter(|_| map.flavor == Flavor::MariaDb) {
        let (column, now_ms) = (&table.columns[index].name, capture.now_ms());
        capture.warn(format!(
            "column {column} of table {name} is sent as bytes, although it may have been a UUID or an address: the binlog does \
             not distinguish these types, and the catalog no longer has the column"
        ));
        capture.history.tracker.unlogged(Some(&name), Unlogged::Skipped, now_ms);
    }
    mirror::adapt(&mut table, capture)?;
    let table = Arc::new(table);
    // Copies, because the originals keep a whole buffer of the stream alive.
    let plan = StreamPlan {
        table_id: map.table_id,
        definition: Bytes::copy_from_slice(&map.definition),
        table: Arc::clone(&table),
    };
    capture.plans.insert((table.database.clone(), table.short_name.clone()), plan);
    Ok(Some(table))
}

type Values = Option<Vec<Value>>;

/// The rows before and after a change, unless the binlog lacks some of their values.
fn complete(change: RowChange) -> Option<(Values, Values)> {
    let is_complete = [&change.before, &change.after].into_iter().flatten().all(|image| image.missing.is_empty());
    let values = |image: Option<Image>| image.map(|image| image.values);
    is_complete.then(|| (values(change.before), values(change.after)))
}
