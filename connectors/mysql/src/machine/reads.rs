//! Schedules every read of a table between two transactions of the stream: snapshots first, then repairs, then chunks.
//!
//! The requests are in the offset, apart from those of repairs. One view is open at a time.

use super::{
    capture::{Capture, Notice},
    chunk::Chunk,
    command::{Command, Purpose, ReadCommand, ReadResponse, View},
    snapshot::Snapshot,
    timers::Now,
};
use crate::{
    config::LockingMode,
    error::{Error, Result},
    position::LogPosition,
    table::Table,
};
use levada_connector_api::{Diagnostic, Done, ErrorKind};
use levada_connector_capture::{
    incremental::IncrementalProgress, offset::Incremental, repair::Repairs, signal::TableRequest,
};
use levada_connector_cdc::{StreamEvent, Unlogged};
use std::time::Duration;

/// The interval between attempts to read a table that is locked, or that was replaced after the view began.
const RETRY: Duration = Duration::from_secs(2);
/// The interval between attempts to open the view of a snapshot. Each one may block the application's writes while it waits.
pub(super) const VIEW_RETRY: Duration = Duration::from_secs(30);
/// The maximum number of keys in a chunk of a repair.
const REPAIR_KEYS: usize = 256;

#[derive(Default)]
enum State {
    #[default]
    Idle,
    OpeningSnapshot {
        is_initial: bool,
    },
    /// The view is open, and the stream is on its way to the view's position.
    CatchingUp(Box<Snapshot>),
    Snapshot(Box<Snapshot>),
    /// The request of a chunk, and the keys of a repair.
    OpeningChunk(TableRequest, Vec<Vec<String>>),
    Chunk(Box<Chunk>),
    /// The chunk waits until the stream has reached this position.
    Held(Box<Chunk>, LogPosition),
}

/// The running read.
#[derive(Default)]
pub(super) struct Reads {
    pub repairs: Repairs,
    /// The end of the last streamed transaction, which every view must see.
    pub streamed: Option<LogPosition>,
    /// Whether the next view of the initial snapshot gives the stream its position.
    pub places_stream: bool,
    state: State,
    /// The earliest time for the next view.
    retry_at: Duration,
    is_delayed: bool,
    /// The estimated rows of the table that is read in chunks.
    estimate: u64,
}

impl Reads {
    /// Requests a blocking snapshot of tables.
    pub(super) fn request_whole(capture: &mut Capture, tables: Vec<TableRequest>) {
        for table in tables {
            let queue = capture.offset.blocking.get_or_insert_default();
            // The first table may be partly read.
            if !queue.tables.iter().skip(usize::from(queue.last.is_some())).any(|waiting| *waiting == table) {
                queue.tables.push_back(table);
            }
        }
    }

    /// Requests all rows of a table, with `snapshot.new.tables=reload`. `truncates` says that its topic may have other rows.
    pub(super) fn request_reload(capture: &mut Capture, table: String, truncates: bool) {
        if !capture.awaits_snapshot(&table) {
            capture.offset.blocking.get_or_insert_default().truncated.extend(truncates.then(|| table.clone()));
            Self::request_whole(capture, vec![TableRequest { table, filter: None }]);
        }
    }

    /// Requests an incremental snapshot of tables.
    pub(super) fn request_chunks(capture: &mut Capture, tables: Vec<TableRequest>) {
        let Incremental { tables: queue, max, .. } = &mut capture.offset.incremental;
        for table in tables {
            if !queue.iter().skip(usize::from(max.is_some())).any(|waiting| *waiting == table) {
                queue.push(table);
            }
        }
    }

    /// Called when another table has taken a captured name at `log`. A snapshot whose view is older may have read that table
    /// before it was filled, as gh-ost and pt-online-schema-change do it, so it is read again.
    pub(super) fn table_replaced(table: &str, log: &LogPosition, capture: &mut Capture) {
        let offset = &capture.offset;
        let is_running = offset.initial.iter().chain(&offset.blocking).any(|queue| !queue.omits_rows);
        if (is_running || offset.read_until.as_ref().is_some_and(|end| log < end)) && !capture.awaits_snapshot(table) {
            capture.inform(format!("table {table} is read again, because it was replaced during a snapshot"));
            Self::request_whole(capture, vec![TableRequest { table: table.to_owned(), filter: None }]);
        }
    }

    /// Removes tables from the incremental snapshot.
    pub(super) fn stop_chunks(&mut self, capture: &mut Capture, is_stopped: impl Fn(&str) -> bool) {
        if capture.offset.incremental.tables.first().is_some_and(|first| is_stopped(&first.table)) {
            self.discard_chunk(|_| true);
            Self::finish_chunked_table(capture);
        }
        capture.offset.incremental.tables.retain(|request| !is_stopped(&request.table));
        if capture.offset.incremental.tables.is_empty() {
            capture.offset.incremental = Incremental::default();
        }
        self.set_delay(None, capture);
        self.report_chunks(capture);
    }

    pub(super) fn pause_chunks(&self, capture: &mut Capture, is_paused: bool) {
        let incremental = &mut capture.offset.incremental;
        incremental.paused = is_paused && !incremental.tables.is_empty();
        self.report_chunks(capture);
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// The held chunk, if it belongs to this table.
    pub(super) fn chunk_of(&mut self, table: &str) -> Option<&mut Chunk> {
        match &mut self.state {
            State::Held(chunk, _) if chunk.table.name == table => Some(chunk),
            _ => None,
        }
    }

    /// Forgets the held chunk if its table has changed. It is read again.
    pub(super) fn discard_chunk(&mut self, has_changed: impl Fn(&Table) -> bool) {
        if matches!(&self.state, State::Held(chunk, _) if has_changed(&chunk.table)) {
            self.state = State::Idle;
        }
    }

    /// Does what is due between two transactions. `is_located` says that the offset's position is one in this server's binlog.
    pub(super) fn step(&mut self, capture: &mut Capture, is_located: bool, now: Now) {
        let has_reached = |log: &LogPosition| is_located && capture.offset.position.log >= *log;
        self.state = match std::mem::take(&mut self.state) {
            State::Idle if now.elapsed >= self.retry_at => self.open(capture),
            State::CatchingUp(mut snapshot) if has_reached(snapshot.position()) => {
                capture.commands.push_back(Command::Disconnect);
                snapshot.begin(capture);
                State::Snapshot(snapshot)
            }
            State::Held(chunk, end) if has_reached(&end) => {
                let keys = chunk.keys.len();
                let has_more = chunk.emit(capture);
                if keys > 0 {
                    self.repairs.advance(keys, &mut capture.offset.repaired);
                } else if !has_more {
                    Self::finish_chunked_table(capture);
                }
                self.report_chunks(capture);
                capture.commands.push_back(Command::Deliver);
                State::Idle
            }
            state => state,
        };
    }

    /// Opens the view of the most urgent read.
    fn open(&self, capture: &mut Capture) -> State {
        let offset = &capture.offset;
        let (state, purpose) = if let Some(queue) = offset.initial.as_ref().or(offset.blocking.as_ref()) {
            let is_exact = !queue.omits_rows && capture.config.streams();
            (State::OpeningSnapshot { is_initial: offset.initial.is_some() }, Purpose::Snapshot { is_exact })
        } else if let Some((table, keys)) = self.repairs.next() {
            let request = TableRequest { table: table.to_owned(), filter: None };
            (State::OpeningChunk(request, keys.iter().take(REPAIR_KEYS).cloned().collect()), Purpose::Chunk)
        } else if let Some(request) = offset.incremental.tables.first().filter(|_| !offset.incremental.paused) {
            (State::OpeningChunk(request.clone(), Vec::new()), Purpose::Chunk)
        } else {
            return State::Idle;
        };
        capture.commands.push_back(Command::Read(ReadCommand::OpenView {
            purpose,
            tables: None,
            streamed: self.streamed.clone(),
        }));
        state
    }

    /// Takes the result of a read command.
    pub(super) fn respond(&mut self, response: ReadResponse, capture: &mut Capture, now: Now) -> Result<()> {
        let (outcome, next) = match (&mut self.state, response) {
            (State::Snapshot(snapshot), ReadResponse::Row(Some(row))) => (snapshot.row(row, capture), None),
            (State::Snapshot(snapshot), ReadResponse::Row(None)) => {
                snapshot.end_table(capture);
                (Ok(()), None)
            }
            (State::Snapshot(snapshot), ReadResponse::Table(Some(table))) => {
                (snapshot.table_opened(&table, capture), None)
            }
            (State::Snapshot(_), ReadResponse::Table(None)) => {
                (Err(Error::Busy("a table was dropped or renamed after the snapshot began".to_owned())), None)
            }
            (State::Snapshot(snapshot), ReadResponse::Closed(end)) => {
                end_snapshot(snapshot.is_initial, end, capture);
                self.set_delay(None, capture);
                (Ok(()), Some(State::Idle))
            }
            (&mut State::OpeningSnapshot { is_initial }, ReadResponse::Opened(view)) => {
                (Ok(()), Some(self.snapshot_opened(is_initial, *view, capture, now)))
            }
            (State::OpeningChunk(request, _), ReadResponse::Opened(_)) => {
                let command = ReadCommand::OpenTable { name: request.table.clone(), with_ddl: false };
                capture.commands.push_back(Command::Read(command));
                (Ok(()), None)
            }
            (State::OpeningChunk(request, keys), ReadResponse::Table(table)) => {
                let table = table.filter(|table| capture.planner.scope.has_table(&table.name));
                let opened = table.ok_or_else(|| Error::Setup("it does not exist, or is not captured".to_owned()));
                let opened = opened.and_then(|table| {
                    if capture.is_unexplained(&table.name) {
                        capture.await_statements(&capture.planner.of_definition(&table)?)?;
                    }
                    self.estimate = table.rows;
                    let mut chunk = Chunk::new(request.clone(), keys.clone(), &table, capture)?;
                    let select = chunk.select(capture)?;
                    capture.commands.push_back(Command::Read(select));
                    Ok(chunk)
                });
                match opened {
                    Ok(chunk) => (Ok(()), Some(State::Chunk(Box::new(chunk)))),
                    Err(error) => (Err(error), None),
                }
            }
            (State::Chunk(chunk), ReadResponse::Row(row)) => {
                (chunk.row(row, capture).map(|next| capture.commands.push_back(Command::Read(next))), None)
            }
            (State::Chunk(_), ReadResponse::Closed(end)) => {
                self.set_delay(None, capture);
                let State::Chunk(chunk) = std::mem::take(&mut self.state) else { return Ok(()) };
                (Ok(()), Some(State::Held(chunk, end)))
            }
            (_, ReadResponse::Failed(error)) => (Err(*error), None),
            // The view of a read that has failed is closed.
            _ => (Ok(()), None),
        };
        if let Some(next) = next {
            self.state = next;
        }
        outcome.or_else(|error| self.failed(error, capture, now))
    }

    fn snapshot_opened(&mut self, is_initial: bool, view: View, capture: &mut Capture, now: Now) -> State {
        self.set_delay(None, capture);
        if capture.offset.initial.as_ref().is_some_and(|queue| !queue.omits_rows) && capture.config.streams() {
            capture.offset.repeats_until = capture.offset.repeats_until.take().max(view.overlaps_until.clone());
            if view.overlaps_until.is_some() && capture.config.initial.locking != LockingMode::None {
                capture.warn(
                    "the snapshot has taken no lock, so changes at its start can be both in its rows and in the stream, which \
                     duplicates rows of tables without a key. To prevent that, grant LOCK TABLES, and use \
                     snapshot.locking.mode=minimal"
                        .to_owned(),
                );
            }
        }
        if std::mem::take(&mut self.places_stream) || !capture.config.streams() {
            capture.offset.position = view.position.clone();
        }
        State::CatchingUp(Box::new(Snapshot::new(is_initial, view, now.nanos)))
    }

    /// Retries a read, or gives its table up. Only the initial snapshot fails the task.
    fn failed(&mut self, error: Error, capture: &mut Capture, now: Now) -> Result<()> {
        let is_retried = error.is_busy();
        let is_initial = capture.offset.initial.is_some();
        if !is_retried && (is_initial || error.kind() == ErrorKind::Retriable) {
            return Err(error);
        }
        let interval = if matches!(self.state, State::OpeningSnapshot { .. }) { VIEW_RETRY } else { RETRY };
        let table = match &self.state {
            State::Snapshot(_) => {
                capture.offset.initial.iter().chain(&capture.offset.blocking).find_map(|it| it.tables.front())
            }
            State::OpeningChunk(request, _) => Some(request),
            State::Chunk(chunk) => Some(&chunk.request),
            _ => None,
        };
        let mut delay = Diagnostic::degraded(format!("a snapshot waits, and is tried again: {error}"));
        delay.table = table.map(|request| request.table.clone());
        let given_up = |what: &str, table: &str| format!("the {what} of table {table} is aborted: {error}");
        match std::mem::take(&mut self.state) {
            State::Snapshot(mut snapshot) => {
                snapshot.interrupt(capture);
                snapshot.store_progress(capture);
                let first = capture.offset.blocking.as_ref().and_then(|queue| queue.tables.front());
                if let Some(first) = first.filter(|_| !is_retried).cloned() {
                    capture.warn(given_up("blocking snapshot", &first.table));
                    capture.history.note_unread(&first.table);
                    if first.filter.is_none() && capture.config.snapshot.reloads_new_tables() {
                        let (event, now_ms) = (StreamEvent::Unlogged(Unlogged::Skipped), capture.now_ms());
                        capture.history.tracker.streamed(&first.table, event, now_ms);
                    }
                    snapshot.finish_table(capture);
                }
            }
            _ if is_retried => {}
            State::OpeningChunk(request, keys) => {
                self.give_up(&given_up("read", &request.table), !keys.is_empty(), capture);
            }
            State::Chunk(chunk) => self.give_up(&given_up("read", &chunk.request.table), chunk.is_repair(), capture),
            _ => return Err(error),
        }
        if is_retried {
            self.retry_at = now.elapsed + interval;
            self.set_delay(Some(delay), capture);
        }
        capture.commands.extend([Command::Read(ReadCommand::CloseView), Command::Deliver]);
        Ok(())
    }

    fn give_up(&mut self, reason: &str, is_repair: bool, capture: &mut Capture) {
        if is_repair {
            capture.warn(format!("a repair has failed: {reason}"));
            self.repairs.advance(usize::MAX, &mut capture.offset.repaired);
        } else {
            capture.warn(format!("the incremental snapshot skips a table: {reason}"));
            if let Some(first) = capture.offset.incremental.tables.first() {
                capture.history.note_skipped(&first.table);
            }
            Self::finish_chunked_table(capture);
            self.report_chunks(capture);
        }
        self.set_delay(None, capture);
    }

    fn set_delay(&mut self, reason: Option<Diagnostic>, capture: &mut Capture) {
        if std::mem::replace(&mut self.is_delayed, reason.is_some()) || reason.is_some() {
            capture.notices.push(Notice::Delay(reason.map(Box::new)));
        }
    }

    fn finish_chunked_table(capture: &mut Capture) {
        let Incremental { mut tables, paused, done, .. } = std::mem::take(&mut capture.offset.incremental);
        if tables.len() > 1 {
            tables.remove(0);
            capture.offset.incremental = Incremental { tables, paused, done: done + 1, ..Incremental::default() };
        } else {
            capture.inform("the incremental snapshot has ended".to_owned());
        }
    }

    /// Reports how far the incremental snapshot is.
    pub(super) fn report_chunks(&self, capture: &mut Capture) {
        let Incremental { tables, paused, read, done, .. } = &capture.offset.incremental;
        let progress = tables.first().map(|first| IncrementalProgress {
            table: first.table.clone(),
            rows: Done { done: *read, total: Some(self.estimate.max(*read)) },
            tables: Done { done: *done, total: Some(done + tables.len() as u64) },
            paused: *paused,
        });
        capture.notices.push(Notice::Incremental(progress));
    }

    /// Called when the task fails, before its last delivery.
    pub(super) fn interrupt(&mut self, capture: &mut Capture) {
        if let State::Snapshot(snapshot) = &mut self.state {
            snapshot.interrupt(capture);
        }
    }

    /// Puts the progress of a snapshot into the offset. Returns whether a task could resume from that offset.
    pub(super) fn store_progress(&self, capture: &mut Capture) -> bool {
        match &self.state {
            State::Snapshot(snapshot) => snapshot.store_progress(capture),
            _ => !self.places_stream,
        }
    }
}

fn end_snapshot(is_initial: bool, end: LogPosition, capture: &mut Capture) {
    let offset = &mut capture.offset;
    let queue = if is_initial { offset.initial.take() } else { offset.blocking.take() };
    if queue.is_some_and(|queue| !queue.omits_rows) && end > offset.position.log {
        offset.read_until = Some(end);
    }
    capture.notices.push(Notice::SnapshotEnded);
    capture.commands.push_back(Command::Deliver);
    capture.commands.extend(is_initial.then_some(Command::Sleep(capture.config.binlog.streaming_delay)));
}
