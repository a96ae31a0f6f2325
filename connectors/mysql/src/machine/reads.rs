//! Schedules the initial snapshot and the blocking ones, which pause the stream. The reads beside the stream wait for them.
//!
//! The requests are in the offset. One view is open at a time.

use super::{
    capture::{Capture, Notice},
    command::{Command, ReadCommand, ReadResponse, View},
    parts::Parts,
    read_requests::{copying, request_whole},
    snapshot::Snapshot,
    timers::Now,
};
use crate::{
    config::LockingMode,
    error::{Error, Result},
    position::LogPosition,
};
use levada_connector_api::{Diagnostic, ErrorKind};
use levada_connector_debezium::signal::TableRequest;
use levada_table_sync::{StreamEvent, Unlogged, consistency::Reason};
use std::{collections::BTreeMap, time::Duration};

/// The interval between attempts to read a table that is locked, or that was replaced after the view began.
const RETRY: Duration = Duration::from_secs(2);
/// The interval between attempts to read a locked table of a change log. Each interrupts the reads of the other tables.
const POSTPONED_RETRY: Duration = Duration::from_secs(10);
/// The interval between attempts to open the view of a snapshot. Each one may block the application's writes while it waits.
const VIEW_RETRY: Duration = Duration::from_secs(30);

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
}

/// The running reads.
pub(super) struct Reads {
    pub parts: Parts,
    /// Whether the next view of the initial snapshot gives the stream its position.
    pub places_stream: bool,
    state: State,
    /// The earliest time for the next view.
    retry_at: Duration,
    is_delayed: bool,
}

impl Reads {
    pub(super) fn new(capture: &Capture) -> Self {
        Self {
            parts: Parts::new(capture),
            places_stream: false,
            state: State::Idle,
            retry_at: Duration::ZERO,
            is_delayed: false,
        }
    }

    /// Called when another table has taken a captured name at `log`. A snapshot whose view is older may have read that table
    /// before it was filled, as gh-ost and pt-online-schema-change do it, so it is read again.
    pub(super) fn table_replaced(table: &str, log: &LogPosition, capture: &mut Capture) {
        if capture.may_have_read_after(table, log) {
            capture.inform(format!("table {table} is read again, because it was replaced during a snapshot"));
            request_whole(capture, vec![TableRequest { table: table.to_owned(), filter: None }]);
        }
    }

    /// Does what is due between two transactions. `is_located` says that the offset's position is one in this server's binlog.
    pub(super) fn step(&mut self, capture: &mut Capture, is_located: bool, now: Now) {
        if !capture.offset.has_whole_reads() {
            capture.offset.refills.settle();
        }

        let (offset, streams) = (&capture.offset, capture.config.streams());
        let Some(queue) = offset.initial.as_ref().or(offset.blocking.as_ref()) else {
            if is_located && streams {
                self.parts.step(capture, now);
            }
            return;
        };

        let is_postponed = capture.load_limits.is_some() && offset.initial.is_none() && now.elapsed < self.retry_at;
        if is_postponed && is_located && matches!(self.state, State::Idle) {
            return self.parts.step(capture, now);
        }

        self.state = match std::mem::take(&mut self.state) {
            State::Idle if now.elapsed >= self.retry_at => {
                let (is_initial, is_exact) = (offset.initial.is_some(), !queue.omits_rows && streams);
                self.parts.cancel(capture, |_, _| true);
                let streamed = capture.jobs.streamed.clone();
                capture.commands.push_back(Command::Read(ReadCommand::OpenView { is_exact, streamed }));
                State::OpeningSnapshot { is_initial }
            }
            State::CatchingUp(mut snapshot) if is_located && offset.position.log >= *snapshot.position() => {
                capture.commands.push_back(Command::Disconnect);
                snapshot.begin(capture);
                State::Snapshot(snapshot)
            }
            state => state,
        };
    }

    /// Takes the result of a read command.
    pub(super) fn respond(&mut self, response: ReadResponse, capture: &mut Capture, now: Now) -> Result<()> {
        let (outcome, next) = match (&mut self.state, response) {
            (State::Snapshot(snapshot), ReadResponse::Row(Some(row))) => (snapshot.row(row, capture), None),
            (State::Snapshot(snapshot), ReadResponse::Row(None)) => {
                snapshot.table_read(capture);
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
        State::CatchingUp(Box::new(Snapshot::new(is_initial, view, capture.offset.clock.read_time(now.nanos / 1000))))
    }

    /// Retries a read, or gives its table up. Only the initial snapshot fails the task.
    fn failed(&mut self, error: Error, capture: &mut Capture, now: Now) -> Result<()> {
        let is_retried = error.is_busy();
        let is_initial = capture.offset.initial.is_some();
        if !is_retried && (is_initial || error.kind() == ErrorKind::Retriable) {
            return Err(error);
        }
        let mut interval = if matches!(self.state, State::OpeningSnapshot { .. }) { VIEW_RETRY } else { RETRY };
        let table = match &self.state {
            State::Snapshot(_) => {
                capture.offset.initial.iter().chain(&capture.offset.blocking).find_map(|it| it.tables.front())
            }
            _ => None,
        };
        let mut delay = Diagnostic::degraded(format!("a snapshot waits, and is tried again: {error}"));
        delay.table = table.map(|request| request.table.clone());
        match std::mem::take(&mut self.state) {
            State::Snapshot(mut snapshot) => {
                snapshot.interrupt(capture);
                snapshot.store_progress(capture);
                if error.is_locked() && capture.load_limits.is_some() && postpone_table(capture) {
                    interval = if is_initial { Duration::ZERO } else { POSTPONED_RETRY };
                }

                let first = capture.offset.blocking.as_ref().and_then(|queue| queue.tables.front());
                if let Some(first) = first.filter(|_| !is_retried).cloned() {
                    capture.warn(format!("the blocking snapshot of table {} is aborted: {error}", first.table));
                    capture.history.note_failed(&first.table, &error.to_string());
                    if first.filter.is_none() && capture.config.snapshot.resyncs_new_tables() {
                        let (event, now_ms) = (StreamEvent::Unlogged(Unlogged::Skipped), capture.now_ms());
                        capture.history.tracker.streamed(&first.table, event, now_ms);
                    }
                    snapshot.finish_table(capture);
                }
            }
            _ if is_retried => {}
            _ => return Err(error),
        }
        if is_retried {
            self.retry_at = now.elapsed + interval;
            self.set_delay(Some(delay), capture);
        }
        capture.commands.extend([Command::Read(ReadCommand::CloseView), Command::Deliver]);
        Ok(())
    }

    fn set_delay(&mut self, reason: Option<Diagnostic>, capture: &mut Capture) {
        if std::mem::replace(&mut self.is_delayed, reason.is_some()) || reason.is_some() {
            capture.notices.push(Notice::Delay(reason.map(Box::new)));
        }
    }

    /// Called when the task fails, before its last delivery.
    pub(super) fn interrupt(&mut self, capture: &mut Capture) {
        if let State::Snapshot(snapshot) = &mut self.state {
            snapshot.interrupt(capture);
        }
    }

    /// The tables of a change log whose topics do not give their rows at the stream's position. `None` if that may be so for
    /// any table, because a snapshot is incomplete or ahead of the stream (invariant 19).
    pub(super) fn unsettled(&self, capture: &Capture) -> Option<BTreeMap<String, Reason>> {
        let offset = &capture.offset;
        let is_ahead = offset.read_until.as_ref().is_some_and(|end| offset.position.log < *end);
        let reads_all =
            offset.initial.is_some() || offset.blocking.as_ref().is_some_and(|queue| queue.rest_from.is_some());
        if is_ahead || reads_all || matches!(self.state, State::Snapshot(_)) {
            return None;
        }

        let cascaded = capture.history.tracker.cascades().filter(|(.., is_reached)| *is_reached);
        let cascaded = cascaded.map(|(table, ..)| (table.to_string(), Reason::Cascade));
        Some(cascaded.chain(copying(offset).map(|table| (table.clone(), Reason::Copying))).collect())
    }

    /// Puts the progress of a snapshot into the offset. Returns whether a task could resume from that offset.
    pub(super) fn store_progress(&self, capture: &mut Capture) -> bool {
        match &self.state {
            State::Snapshot(snapshot) => snapshot.store_progress(capture),
            _ => !self.places_stream,
        }
    }
}

/// Moves a snapshot's first table to the end of the blocking snapshot, so that the others do not wait for its lock. Returns
/// false if some of its rows have been sent.
fn postpone_table(capture: &mut Capture) -> bool {
    let offset = &mut capture.offset;
    let is_initial = offset.initial.is_some();
    let Some(queue) = offset.initial.as_mut().or(offset.blocking.as_mut()) else { return false };
    let Some(request) = queue.tables.front().cloned().filter(|_| queue.last.is_none() && !queue.has_keyless_rows)
    else {
        return false;
    };

    // Its changes are sent from now on, so its rows have to replace them.
    let is_truncated = is_initial || queue.truncates_all || queue.truncated.contains(&request.table);
    let is_resynced = is_initial || queue.resynced.contains(&request.table);
    queue.finish_table();
    queue.done -= 1;
    if is_initial && !(capture.is_in_snapshot)(&request.table) {
        return true;
    }

    let queue = capture.offset.blocking.get_or_insert_default();
    queue.truncated.extend(is_truncated.then(|| request.table.clone()));
    queue.resynced.extend(is_resynced.then(|| request.table.clone()));
    request_whole(capture, vec![request]);
    true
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
