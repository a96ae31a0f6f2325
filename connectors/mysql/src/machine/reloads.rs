//! Reads the mirrored tables whose copies wait for that: for the first time, or as a reload. The stream rests at the position of
//! the view meanwhile.
//!
//! A copy is stored as reloading until its last row is sent, so an interrupted read begins again as a reload. A table that
//! cannot be read never stops the others.

use super::{
    capture::{Capture, Notice},
    command::{Command, Purpose, ReadCommand, ReadResponse, View},
    history::MAX_PROBLEMS,
    mirror,
    reads::VIEW_RETRY,
    timers::Now,
};
use crate::{
    binlog::TableName,
    datatype::decode_text_row,
    error::{Error, Result},
    event::Moment,
    net::Row,
    position::LogPosition,
    table::{Definition, Selection, Table},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, ErrorKind, Remedy, packed::RecordTemplate};
use levada_connector_capture::envelope::SnapshotMark;
use levada_connector_cdc::mirror::{Phase, ReadPoint, Reload, TableCopy};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The pause after a read that could not begin yet.
const DEFERRED_RETRY: Duration = Duration::from_secs(1);
/// The pauses after a read that has failed. They double, because each attempt may fill the topic.
const MIN_FAILED_RETRY: Duration = Duration::from_secs(5);
const MAX_FAILED_RETRY: Duration = Duration::from_secs(3600);
/// How long a read may be deferred before it is reported.
const REPORT_AFTER: Duration = Duration::from_secs(15);

/// A read that has not succeeded yet.
struct Deferred {
    since: Duration,
    retry_at: Duration,
    /// The report, once it is one.
    problem: Option<Diagnostic>,
}

/// The table that is open.
struct Current {
    table: Table,
    /// The end of the binlog after it was opened.
    opened_at: LogPosition,
    /// Its copy before the read and the template of its rows, once the query has returned.
    begun: Option<(TableCopy, Arc<RecordTemplate>)>,
    /// Whether a column has become text, so that the read has to begin again.
    is_retyped: bool,
    /// Why a row cannot be sent.
    failure: Option<Error>,
}

/// A view and its tables.
struct Reading {
    /// The ids of the tables. The first one is being read.
    queue: VecDeque<u64>,
    /// `None` until the view is open.
    view: Option<View>,
    /// The name and the estimated rows of each table, once the stream has reached the view.
    tables: Option<BTreeMap<u64, (TableName, u64)>>,
    current: Option<Current>,
    /// Whether a table has turned out to have no key, and the view is not exact.
    needs_exact: bool,
}

/// The reads of a mirror.
#[derive(Default)]
pub(super) struct Reloads {
    reading: Option<Box<Reading>>,
    deferred: BTreeMap<u64, Deferred>,
    /// Whether the last view was not exact enough.
    needs_exact: bool,
}

fn waiting(capture: &Capture) -> impl Iterator<Item = &TableCopy> {
    capture
        .history
        .tracker
        .copies
        .iter()
        .flat_map(|copies| copies.pending())
        .filter(|copy| copy.phase != Phase::Awaiting)
}

fn read(command: ReadCommand, capture: &mut Capture) {
    capture.commands.push_back(Command::Read(command));
}

impl Reloads {
    /// Whether it has a view, so that no other read may begin.
    pub(super) fn has_view(&self) -> bool {
        self.reading.is_some()
    }

    /// Whether tables wait for a read, not counting those that cannot be read.
    pub(super) fn is_loading(&self, capture: &Capture) -> bool {
        let is_stuck = |copy: &TableCopy| self.deferred.get(&copy.table_id).is_some_and(|read| read.problem.is_some());
        waiting(capture).any(|copy| capture.retries_reads || !is_stuck(copy))
    }

    /// Does what is due between two transactions. A new view must see the transaction that ends at `streamed`.
    pub(super) fn step(&mut self, capture: &mut Capture, streamed: Option<&LogPosition>, now: Now) {
        if let Some(reading) = &mut self.reading {
            let is_reached = reading.view.as_ref().is_some_and(|view| capture.offset.position.log >= view.position.log);
            if is_reached && reading.tables.is_none() {
                reading.begin(capture);
            }
            return;
        }
        if !self.deferred.is_empty() {
            let (count, retries) = (self.deferred.len(), capture.retries_reads);
            self.deferred.retain(|id, _| !retries && waiting(capture).any(|copy| copy.table_id == *id));
            if self.deferred.len() < count {
                self.report(capture);
            }
        }
        capture.retries_reads = false;
        let is_due =
            |copy: &&TableCopy| self.deferred.get(&copy.table_id).is_none_or(|read| read.retry_at <= now.elapsed);
        if !waiting(capture).any(|copy| is_due(&copy)) {
            return;
        }
        // A copy whose table was dropped waits for the next scan.
        let names = capture.history.tracker.names();
        let (due, lost): (Vec<_>, Vec<_>) =
            waiting(capture).filter(is_due).partition(|copy| names.contains_key(&copy.table_id));
        // Changes that the view has already seen can be applied again to rows with a key, so those need no lock.
        let is_exact = self.needs_exact || due.iter().any(|copy| copy.layout.key.is_empty());
        let queue: VecDeque<_> = due.iter().map(|copy| copy.table_id).collect();
        for copy in lost {
            self.deferred.insert(
                copy.table_id,
                Deferred { since: now.elapsed, retry_at: now.elapsed + DEFERRED_RETRY, problem: None },
            );
        }
        if !queue.is_empty() {
            let tables = Some(queue.iter().filter_map(|id| names.get(id).copied().cloned()).collect());
            self.reading =
                Some(Box::new(Reading { queue, view: None, tables: None, current: None, needs_exact: false }));
            read(
                ReadCommand::OpenView { purpose: Purpose::Snapshot { is_exact }, tables, streamed: streamed.cloned() },
                capture,
            );
        }
    }

    /// Takes the result of a read command.
    pub(super) fn respond(&mut self, response: ReadResponse, capture: &mut Capture, now: Now) -> Result<()> {
        let Some(reading) = &mut self.reading else { return Ok(()) };
        let outcome = match response {
            ReadResponse::Opened(view) => {
                reading.view = Some(*view);
                return Ok(());
            }
            ReadResponse::Table(definition) => reading.table_opened(definition.as_deref(), capture).map(|()| false),
            ReadResponse::LogEnd(end) => reading.select(end, capture).map(|()| false),
            ReadResponse::Row(row) => reading.row(row, capture),
            ReadResponse::Closed(_) => {
                self.close(capture);
                return Ok(());
            }
            ReadResponse::Failed(error) if error.kind() == ErrorKind::Retriable && !error.is_busy() => {
                return Err(*error);
            }
            ReadResponse::Failed(error) => {
                // Without a view, no table could be read.
                let (count, pause) =
                    if reading.tables.is_some() { (1, DEFERRED_RETRY) } else { (usize::MAX, VIEW_RETRY) };
                for id in reading.queue.iter().copied().take(count).collect::<Vec<_>>() {
                    self.defer(id, &error, pause, capture, now);
                }
                self.close(capture);
                return Ok(());
            }
        };
        if matches!(outcome, Ok(false)) {
            return Ok(());
        }
        let Some(id) = reading.finish_table(capture) else { return Ok(()) };
        match outcome {
            Err(error) => self.defer(id, &error, DEFERRED_RETRY, capture, now),
            Ok(_) if self.deferred.remove(&id).is_some() => self.report(capture),
            Ok(_) => {}
        }
        Ok(())
    }

    fn close(&mut self, capture: &mut Capture) {
        self.needs_exact = self.reading.take().is_some_and(|reading| reading.needs_exact);
        capture.notices.push(Notice::SnapshotEnded);
        capture.commands.push_back(Command::Deliver);
    }

    fn defer(&mut self, id: u64, error: &Error, pause: Duration, capture: &mut Capture, now: Now) {
        let Some(name) = waiting(capture).find(|copy| copy.table_id == id).map(TableCopy::qualified) else { return };
        let since = self.deferred.get(&id).map_or(now.elapsed, |read| read.since);
        let (waited, is_failure) = (now.elapsed.saturating_sub(since), !error.is_busy());
        let pause = if is_failure { waited.clamp(MIN_FAILED_RETRY, MAX_FAILED_RETRY).max(pause) } else { pause };
        let problem = match (is_failure, waited > REPORT_AFTER) {
            (true, _) => Some(
                Diagnostic::degraded(format!("table {name} is stopped: {error}"))
                    .with_kind(DiagnosticKind::TABLE_STOPPED)
                    .with_remedy(Remedy::levada(
                        "To resume it at once after the fix, run",
                        "resync",
                        &[&capture.connector, &name],
                        &[],
                    )),
            ),
            (false, is_overdue) => {
                is_overdue.then(|| Diagnostic::degraded(format!("table {name} is not read yet: {error}")))
            }
        };
        let problem = problem.map(|problem| problem.with_table(&name));
        if problem.is_some() {
            capture.history.note_unread(&name);
        }
        self.deferred.insert(id, Deferred { since, retry_at: now.elapsed + pause, problem });
        self.report(capture);
    }

    fn report(&self, capture: &mut Capture) {
        let problems = self.deferred.values().filter_map(|read| read.problem.as_ref()).take(MAX_PROBLEMS);
        capture.notices.push(Notice::Problems("mirror", problems.cloned().collect()));
    }
}

impl Reading {
    /// Starts to read, once the stream has reached the view.
    fn begin(&mut self, capture: &mut Capture) {
        let tracker = &capture.history.tracker;
        let rows: BTreeMap<_, _> =
            self.view.iter().flat_map(|view| &view.tables).map(|table| (&table.name, table.rows)).collect();
        let (names, copies) = (tracker.names(), tracker.copies.as_ref());
        self.queue.retain(|id| names.contains_key(id) && copies.is_some_and(|copies| copies.fed_by(*id).is_some()));
        let table = |id: &u64| names.get(id).map(|name| (*id, ((*name).clone(), rows.get(name).copied().unwrap_or(0))));
        let tables: BTreeMap<_, _> = self.queue.iter().filter_map(table).collect();
        capture
            .notices
            .push(Notice::SnapshotBegun { done: 0, estimates: tables.values().map(|(_, rows)| *rows).collect() });
        capture.commands.extend([Command::Disconnect, Command::Deliver]);
        self.tables = Some(tables);
        self.open_first(capture);
    }

    fn first(&self) -> Option<&(TableName, u64)> {
        self.tables.as_ref()?.get(self.queue.front()?)
    }

    fn open_first(&self, capture: &mut Capture) {
        let Some((name, estimate)) = self.first() else { return read(ReadCommand::CloseView, capture) };
        capture.notices.push(Notice::TableBegun { name: name.to_string(), estimate: *estimate });
        read(ReadCommand::OpenTable { name: name.to_string(), with_ddl: false }, capture);
    }

    /// Ends the first table, and returns its id. It stays first if it has to be read again.
    fn finish_table(&mut self, capture: &mut Capture) -> Option<u64> {
        capture.notices.extend(self.first().map(|(name, _)| Notice::TableEnded(name.to_string())));
        let is_repeated = self.current.take().is_some_and(|current| current.is_retyped);
        let id = if is_repeated { None } else { self.queue.pop_front() };
        capture.commands.push_back(Command::Deliver);
        self.open_first(capture);
        id
    }

    fn table_opened(&mut self, definition: Option<&Definition>, capture: &mut Capture) -> Result<()> {
        let table = definition.map(|definition| capture.planner.of_definition(definition)).transpose()?;
        let Some(table) = table.filter(|table| capture.history.tracker.explains(table)) else {
            self.first().inspect(|(name, _)| capture.history.tracker.forget(name));
            capture.history.request_scan();
            return Err(Error::Busy("it was altered, renamed or dropped after its view began".to_owned()));
        };
        capture.await_statements(&table)?;
        let is_keyed = !table.primary_key.is_empty() && table.primary_key.iter().all(|column| table.is_intact(*column));
        if !is_keyed && self.view.as_ref().is_some_and(|view| view.overlaps_until.is_some()) {
            self.needs_exact = true;
            return Err(Error::Busy(
                "it has no key, so writes must pause for a moment when its read begins; grant LOCK TABLES, and use \
                 snapshot.locking.mode=minimal"
                    .to_owned(),
            ));
        }
        self.current =
            Some(Current { table, opened_at: LogPosition::default(), begun: None, is_retyped: false, failure: None });
        read(ReadCommand::LogEnd, capture);
        Ok(())
    }

    fn select(&mut self, opened_at: LogPosition, capture: &mut Capture) -> Result<()> {
        if let Some(current) = &mut self.current {
            current.opened_at = opened_at;
            read(ReadCommand::Select(current.table.select(&Selection::default())?), capture);
        }
        Ok(())
    }

    /// Takes a row, or the end of the query. Returns whether the table is finished.
    fn row(&mut self, row: Option<Row>, capture: &mut Capture) -> Result<bool> {
        let (Some(current), Some(view)) = (&mut self.current, &self.view) else { return Ok(true) };
        if current.begun.is_none() {
            current.begin(&view.position.log, capture)?;
        }
        let Some(row) = row else { return current.end(capture).map(|()| true) };
        current.row(&row, capture);
        if capture.is_full(1) {
            capture.commands.push_back(Command::Deliver);
        }
        read(ReadCommand::Fetch, capture);
        Ok(false)
    }
}

impl Current {
    fn begin(&mut self, log: &LogPosition, capture: &mut Capture) -> Result<()> {
        let (table, now_ms) = (&mut self.table, capture.now_ms());
        let tracker = &mut capture.history.tracker;
        let seen = tracker.number(table, now_ms);
        let before = tracker.copies.as_mut().and_then(|copies| copies.begin_read(&seen, now_ms));
        let before = before.ok_or_else(|| Error::Busy("it no longer has a copy".to_owned()))?;
        tracker.remember(table.table_name(), seen, false);
        mirror::stamp(table, before.table_id, capture)?;
        let emitter = &mut capture.emitter;
        let moment = Moment::at(log.clone(), emitter.now / 1000, SnapshotMark::Snapshot);
        if before.phase == Phase::Unread {
            emitter.announce(table, None);
        }
        if before.end_of_read().is_some() {
            emitter.announce(table, Some(Reload::Begin));
            table.mirrored.iter_mut().for_each(|own| own.mark = Some(Reload::Row.header()));
        }
        // Other consumers could not tell the rows apart from the earlier ones.
        if before.phase != Phase::Unread && before.layout.key.is_empty() {
            emitter.truncate(table, emitter.source(&moment, table));
        }
        self.begun = Some((before, emitter.read_template(table, &moment)));
        Ok(())
    }

    /// The query cannot be cancelled. So after a bad row, the others are only checked for further columns that must become text.
    fn row(&mut self, row: &Row, capture: &mut Capture) {
        let (table, Some((_, template))) = (&self.table, &self.begun) else { return };
        match decode_text_row(&table.codecs, row.packet()) {
            Ok(_) if self.is_retyped || self.failure.is_some() => {}
            Ok(values) => {
                capture.emitter.batch.bytes += row.packet().len();
                capture.emitter.read_packed(table, values, template);
            }
            Err(error) => {
                let column = table.columns.get(error.column);
                self.is_retyped |=
                    column.is_some_and(|column| capture.history.tracker.make_textual(&table.table_name(), column));
                if self.failure.is_none() {
                    self.failure = table.decode(row).err();
                }
            }
        }
    }

    fn end(&mut self, capture: &mut Capture) -> Result<()> {
        let Some((before, _)) = self.begun.as_ref().filter(|_| !self.is_retyped) else { return Ok(()) };
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        if let Some(end) = before.end_of_read() {
            capture.emitter.announce(&self.table, Some(end));
        }
        let (read, now_ms) =
            (ReadPoint { snapshot: self.opened_at.file.to_string(), until: self.opened_at.offset }, capture.now_ms());
        if let Some(copies) = &mut capture.history.tracker.copies {
            copies.end_read(before, read, now_ms);
        }
        Ok(())
    }
}
