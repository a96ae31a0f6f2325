//! Reads whole tables in one view, while the stream rests at the view's position.
//!
//! The rows of a table come in the order of its primary key, and each offset has the last key. So a snapshot that is
//! interrupted continues in a new view. The stream first catches up with that view, and skips the changes of the tables that
//! have not been begun. A table without a key has no offsets between its rows, so it is read again from its start, and reported.

use super::{
    capture::{Capture, Notice},
    command::{Command, Listed, ReadCommand, View},
    loads, mirror,
};
use crate::{
    error::Result,
    event::{EventTime, ReadTemplate, SchemaChange},
    net::Row,
    offset::WholeReads,
    position::LogPosition,
    table::{Definition, Selection, Table},
};
use levada_connector_api::Value;
use levada_connector_debezium::{
    config::FailureMode,
    envelope::SnapshotMark,
    signal::{TableRequest, rejected_condition},
};
use levada_table_sync::StreamEvent;
use std::{collections::BTreeMap, sync::Arc};

/// How many waiting tables an offset names. The order of `snapshot.tables.order.by.row.count` holds only among these.
const NAMED_TABLES: usize = 8;
const NAMED_TABLES_IN_ORDER: usize = 2000;

/// The table that is being read.
struct Current {
    table: Arc<Table>,
    /// Whether its rows come in the order of its key.
    is_ordered: bool,
    /// The template of its rows that are neither first nor last.
    template: ReadTemplate,
    has_rows: bool,
    /// Its last emitted row.
    emitted: Option<Row>,
}

/// A row whose mark depends on what follows it.
struct Held {
    table: Arc<Table>,
    values: Vec<Value>,
    row: Row,
    mark: SnapshotMark,
    /// Whether it is the last of all rows of its table, so that the end of a refill follows it.
    ends_table: bool,
}

/// A snapshot in an open view.
pub(super) struct Snapshot {
    pub is_initial: bool,
    moment: EventTime,
    /// The estimated rows of each captured table.
    listed: BTreeMap<String, u64>,
    current: Option<Current>,
    held: Option<Held>,
    is_first: bool,
}

impl Snapshot {
    pub(super) fn new(is_initial: bool, view: View, micros: i64) -> Self {
        Self {
            is_initial,
            moment: EventTime::at(view.position.log, micros, SnapshotMark::Snapshot),
            listed: view.tables.into_iter().map(|Listed { name, rows, .. }| (name.to_string(), rows)).collect(),
            current: None,
            held: None,
            is_first: false,
        }
    }

    /// The position that the stream has to reach first.
    pub(super) fn position(&self) -> &LogPosition {
        &self.moment.log
    }

    fn queue<'a>(&self, capture: &'a mut Capture) -> &'a mut WholeReads {
        let offset = &mut capture.offset;
        if self.is_initial { &mut offset.initial } else { &mut offset.blocking }.get_or_insert_default()
    }

    /// Starts to read.
    pub(super) fn begin(&mut self, capture: &mut Capture) {
        let queue = self.queue(capture);
        self.is_first = queue.done == 0 && queue.last.is_none();
        let named = queue.tables.iter().filter_map(|request| self.listed.get(&request.table));
        let rest = self.listed.iter().filter(|(table, _)| queue.has_in_rest(table)).map(|(_, rows)| rows);
        let notice =
            Notice::SnapshotBegun { done: queue.done as usize, estimates: named.chain(rest).copied().collect() };
        capture.notices.push(notice);
        capture.commands.push_back(Command::Deliver);

        self.mark_unlisted(capture);
        self.open_next(capture);
    }

    /// The list of tables is slightly newer than the view, so it lacks a table that was renamed in between. This snapshot skips
    /// that table, which therefore must not count as read under its new name.
    fn mark_unlisted(&self, capture: &mut Capture) {
        let Capture { offset, history, announcer, .. } = capture;
        let queue = if self.is_initial { &offset.initial } else { &offset.blocking };
        let Some(queue) = queue.as_ref().filter(|queue| announcer.is_enabled() && !queue.omits_rows) else { return };

        history.tracker.mark_unread(|table| {
            let name = table.to_string();
            let is_requested = || self.is_initial || queue.tables.iter().any(|request| request.table == name);
            !self.listed.contains_key(&name) && is_requested()
        });
    }

    /// Opens the first waiting table that exists, or closes the view.
    fn open_next(&mut self, capture: &mut Capture) {
        let command = loop {
            self.name_more_tables(capture);
            let queue = self.queue(capture);
            let is_announced = queue.is_announced;
            let Some(name) = queue.tables.front().map(|request| request.table.clone()) else {
                self.release(SnapshotMark::Last, capture);
                break ReadCommand::CloseView;
            };
            let with_ddl = self.is_initial && !is_announced && capture.schema_changes.is_some();
            let estimate = self.listed.get(&name).copied();
            capture.notices.extend(estimate.map(|estimate| Notice::TableBegun { name: name.clone(), estimate }));
            if estimate.is_some() && (with_ddl || self.reads_rows(&name, capture)) {
                let may_be_loaded = capture.load_limits.is_some();
                break ReadCommand::OpenTable { name, with_ddl, may_be_loaded };
            }
            self.finish_table(capture);
        };
        capture.commands.push_back(Command::Read(command));
    }

    fn reads_rows(&self, table: &str, capture: &Capture) -> bool {
        !self.is_initial || capture.snapshots_rows_of(table)
    }

    fn name_more_tables(&self, capture: &mut Capture) {
        let queue = self.queue(capture);
        let is_empty = queue.tables.is_empty();
        let Some(from) = queue.rest_from.take_if(|_| is_empty) else { return };
        let passed = queue.passed.clone();
        let config = &capture.config.snapshot;
        let count = if config.order_by_rows == "disabled" { NAMED_TABLES } else { NAMED_TABLES_IN_ORDER };
        let mut rest = self.listed.range(from..).filter(|(table, _)| !passed.contains(*table));
        let mut tables: Vec<_> = rest.by_ref().take(count).collect();
        config.put_in_order(&mut tables, |(_, rows)| **rows as f64);
        let queue = self.queue(capture);
        queue.tables.extend(tables.into_iter().map(|(table, _)| TableRequest { table: table.clone(), filter: None }));
        queue.rest_from = rest.next().map(|(table, _)| table.clone());
    }

    /// Removes the first table from the queue.
    pub(super) fn finish_table(&mut self, capture: &mut Capture) {
        self.current = None;
        let queue = self.queue(capture);
        let name = queue.tables.front().map(|request| request.table.clone());
        queue.finish_table();
        capture.notices.extend(name.map(Notice::TableEnded));
    }

    /// Announces the first table, and starts its query.
    pub(super) fn table_opened(&mut self, definition: &Definition, capture: &mut Capture) -> Result<()> {
        let table = Arc::new(capture.planner.of_definition(definition)?);
        let is_stopped =
            |capture: &Capture| capture.planner.scope.filters.redaction.is_stopped(definition.name.parts());
        if table.filter.is_undecided && !is_stopped(capture) {
            capture.await_statements(&table)?;
        }
        if is_stopped(capture) {
            self.end_table(capture);
            return Ok(());
        }
        if self.reads_rows(&table.name, capture) {
            capture.await_statements(&table)?;
        }
        if let (Some(topic), Some(ddl)) = (&capture.schema_changes, &definition.create) {
            let change = SchemaChange { kind: "CREATE", name: &definition.name, definition: Some(definition) };
            topic.emit(&mut capture.emitter, &self.moment, &definition.name.database, ddl, Some(change));
        }
        let overridden = capture.override_of(&table.name).map(str::to_owned);
        let queue = self.queue(capture);
        queue.is_announced = true;
        let key = table.key_signature();
        if queue.key != key {
            (queue.key, queue.last) = (key, None);
        }
        let filter = queue.tables.front().and_then(|request| request.filter.clone()).or(overridden);
        let selection = Selection { filter: filter.as_deref(), after: queue.last.as_deref(), ..Selection::default() };
        let sql = table.select(&selection)?;
        let is_ordered = !table.primary_key.is_empty() && !table.has_hidden_primary_key && !selection.is_query();
        if !self.reads_rows(&table.name, capture) {
            self.end_table(capture);
            return Ok(());
        }
        let resyncs = capture.config.snapshot.resyncs_new_tables();
        // Without a key, the rows of a blocking snapshot would add to those in a log of changes.
        let would_duplicate = !self.is_initial && capture.load_limits.is_some() && table.key.is_none();
        if would_duplicate && filter.is_some() {
            let report = rejected_condition(&table.name);
            capture.warn(report.message.clone());
            capture.notices.push(Notice::Problems("signals", vec![report]));
            self.end_table(capture);
            return Ok(());
        }

        let queue = self.queue(capture);
        let is_repeated = std::mem::take(&mut queue.has_keyless_rows);
        let is_whole = queue.last.is_none() && queue.tables.front().is_some_and(|request| request.filter.is_none());
        let may_be_loaded = is_whole && (self.is_initial || queue.resynced.contains(&table.name));
        let is_truncation_due =
            queue.truncates_all || queue.truncated.contains(&table.name) || (would_duplicate && !may_be_loaded);
        let replaces_rows = is_whole && (is_truncation_due || (is_repeated && resyncs));
        if replaces_rows && may_be_loaded && loads::begin_trial(&table, capture) {
            self.end_table(capture);
            return Ok(());
        }

        let truncates = replaces_rows && !capture.emitter.skips("t");
        if !truncates && self.queue(capture).last.is_none() {
            capture.announce_read(&table, may_be_loaded && !replaces_rows);
        } else if !truncates {
            capture.announce_change(&table);
        }

        if truncates {
            self.release(SnapshotMark::LastInTable, capture);
            let in_parts = may_be_loaded && table.key.is_some() && loads::has_room_for(&table, capture);
            capture.begin_refill(&table, &self.moment, in_parts);
        } else if replaces_rows && !is_repeated {
            let now_ms = capture.now_ms();
            capture.history.tracker.streamed(&table.name, StreamEvent::SkippedTruncation, now_ms);
        } else if is_repeated {
            capture.report_repeats(&table.name, "its snapshot was interrupted");
        }
        if may_be_loaded && loads::take_over(&table, capture) {
            capture.load_plans.extend(Arc::into_inner(table).map(|table| (table.name.clone(), table)));
            self.end_table(capture);
            return Ok(());
        }
        let template = capture.emitter.read_template(&table, &self.moment);
        self.current = Some(Current { table, is_ordered, template, has_rows: false, emitted: None });
        capture.commands.push_back(Command::Read(ReadCommand::Select(sql)));
        Ok(())
    }

    /// Takes the next row of the current table.
    pub(super) fn row(&mut self, row: Row, capture: &mut Capture) -> Result<()> {
        let Some(current) = &mut self.current else { return Ok(()) };
        let mut needs_offset = false;
        match current.table.decode(&row) {
            Ok(values) => {
                let (table, is_first_in_table) = (Arc::clone(&current.table), !current.has_rows);
                // There will be no other offset until the table's end.
                needs_offset = is_first_in_table && !current.is_ordered;
                current.has_rows = true;
                // The row is held until the next one arrives, and the limit is known by then.
                mirror::knows_limit(&table, row.packet().len(), capture);
                if needs_offset && table.primary_key.is_empty() {
                    self.queue(capture).has_keyless_rows = true;
                }
                let mark = match (std::mem::take(&mut self.is_first), is_first_in_table) {
                    (true, _) => SnapshotMark::First,
                    (false, true) if self.queue(capture).last.is_none() => SnapshotMark::FirstInTable,
                    _ => SnapshotMark::Snapshot,
                };
                match self.held.replace(Held { table, values, row, mark, ends_table: false }) {
                    Some(held) if is_first_in_table => {
                        self.emit(Held { mark: SnapshotMark::LastInTable, ..held }, capture);
                    }
                    Some(held) => self.emit(held, capture),
                    None => {}
                }
            }
            Err(error)
                if capture.history.is_change_log && matches!(capture.config.events.failure, FailureMode::Fail) =>
            {
                capture.leave_out(&current.table.name, error.to_string(), true);
            }
            Err(error) => capture.reject_row(error.to_string())?,
        }
        if needs_offset || capture.is_full(1) {
            capture.commands.push_back(Command::Deliver);
        }
        capture.commands.push_back(Command::Read(ReadCommand::Fetch));
        Ok(())
    }

    /// Called after the last row of the current table.
    pub(super) fn table_read(&mut self, capture: &mut Capture) {
        let is_unfiltered = self.queue(capture).tables.front().is_some_and(|request| request.filter.is_none());

        // A signal's snapshot may have only some rows, or interrupt the load that ends the refill.
        if let Some(Current { table, has_rows, .. }) = &self.current
            && is_unfiltered
            && capture.offset.loads.values().all(|load| load.table != table.name)
        {
            match self.held.as_mut().filter(|_| *has_rows) {
                Some(last) => last.ends_table = true,
                None => capture.end_refill(table),
            }
        }
        self.end_table(capture);
    }

    fn end_table(&mut self, capture: &mut Capture) {
        self.finish_table(capture);
        if capture.is_full(1) {
            capture.commands.push_back(Command::Deliver);
        }
        self.open_next(capture);
    }

    fn emit(&mut self, held: Held, capture: &mut Capture) {
        let ended = held.ends_table.then(|| Arc::clone(&held.table));
        self.emit_row(held, capture);

        if let Some(table) = ended {
            capture.end_refill(&table);
        }
    }

    fn emit_row(&mut self, held: Held, capture: &mut Capture) {
        let Held { table, values, row, mark, .. } = held;
        if let Some(error) = mirror::oversized(&table, row.packet().len(), [&values], capture) {
            return capture.leave_out(&table.name, error.to_string(), true);
        }

        let current = self.current.as_mut().filter(|current| Arc::ptr_eq(&current.table, &table));
        let emitter = &mut capture.emitter;
        emitter.batch.bytes += row.packet().len();
        match &current {
            Some(current) if mark == SnapshotMark::Snapshot => emitter.read_packed(&table, values, &current.template),
            _ => emitter.read(&table, values, emitter.source(&EventTime { mark, ..self.moment.clone() }, &table)),
        }
        if let Some(current) = current {
            current.emitted = Some(row);
        }
    }

    fn release(&mut self, mark: SnapshotMark, capture: &mut Capture) {
        if let Some(held) = self.held.take() {
            self.emit(Held { mark, ..held }, capture);
        }
    }

    /// Whether the held row belongs to a table that the offset counts as finished.
    fn holds_finished_row(&self) -> bool {
        self.held.is_some() && !self.current.as_ref().is_some_and(|current| current.has_rows)
    }

    /// Called when the view has ended early.
    pub(super) fn interrupt(&mut self, capture: &mut Capture) {
        if self.holds_finished_row() {
            self.release(SnapshotMark::LastInTable, capture);
        }
        self.held = None;
    }

    /// Puts the last emitted key into the offset. Returns whether a task could resume from that offset.
    pub(super) fn store_progress(&self, capture: &mut Capture) -> bool {
        match &self.current {
            Some(Current { table, is_ordered: true, emitted: Some(row), .. }) => {
                self.queue(capture).last = Some(table.key_texts(row));
                true
            }
            Some(Current { emitted: Some(_), .. }) => false,
            _ => !self.holds_finished_row(),
        }
    }
}
