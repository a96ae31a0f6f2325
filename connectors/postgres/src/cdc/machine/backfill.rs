//! Reads tables between two transactions of the stream: in chunks for an incremental snapshot, whole for a blocking one.
//!
//! Both take the same steps. A database snapshot is taken. If it misses a commit that consumers may have seen, the read
//! is deferred and the stream continues. Otherwise the rows are read.
//!
//! During a blocking snapshot the WAL position does not move, and neither does the one in the offsets. Concurrent
//! commits are streamed after the rows, so each row's last event is its final state.

use super::{
    capture::Capture,
    chunk::{ChunkOutcome, ChunkRequest, ChunkRows, HeldChunk},
    command::{Command, MirrorQuery, Query},
    commits::{LONG_WAIT, PendingCommits},
    now::{Now, WallTime},
    output::Notice,
    repair::Repairs,
    tables::{IncrementalProgress, KeyCursor, Method, Obstacle, TableState, Tables},
};
use crate::{
    error::{Error, Result},
    event::Moment,
    quoting::identifier,
    signal::TableRequest,
};
use levada_connector_api::{Diagnostic, ErrorKind, Remedy};
use std::time::Duration;

/// The interval between requests for the server's position, and between attempts while a commit is pending.
const RETRY: Duration = Duration::from_millis(50);
/// The interval between attempts to read a table that another session has locked.
const LOCKED_RETRY: Duration = Duration::from_secs(1);
/// The lock timeout after an earlier wait for the same lock has timed out. The stream stalls during the wait.
const LOCKED_TIMEOUT: Duration = Duration::from_millis(100);
/// SQLSTATE of a lock that was not granted in time.
const LOCK_NOT_AVAILABLE: &str = "55P03";
/// Why the reads of a mirror wait.
const PENDING_COMMITS: &str = "new and changed tables are not read, because open transactions may be commits that wait for a \
    synchronous standby. Start that standby if it is offline. Otherwise end the transactions that began before this task";

/// The read whose database snapshot has yet to be checked.
#[derive(Debug)]
enum Attempt {
    Chunk,
    Repair,
    /// A blocking snapshot at this WAL position.
    Whole(Moment),
    /// The read of a mirrored table at this WAL position.
    Mirror(u32, Moment),
}

/// Schedules the table reads, and holds the chunk that waits for the stream.
#[derive(Debug, Default)]
pub(super) struct Backfill {
    /// The chunk that waits for the stream.
    pub held: Option<HeldChunk>,
    attempt: Option<Attempt>,
    /// The keys that wait for a repair. They precede the chunks of tables.
    pub repairs: Repairs,
    /// Whether the chunk that is being read belongs to a repair.
    pub is_repairing: bool,
    /// The earliest time for the next chunk attempt, or for the next request of the server's position while a chunk is
    /// held.
    chunk_at: Option<Duration>,
    /// The earliest time for the next attempt at the blocking snapshot.
    whole_at: Option<Duration>,
    /// Since when a pending commit has been delaying the read.
    waiting_since: Option<Duration>,
    warned: bool,
    /// When a mirror's read was last deferred, while its health reports that.
    reported_at: Option<Duration>,
    /// The request whose condition was checked, and its table's estimated row count.
    checked: Option<(TableRequest, u64)>,
}

impl Backfill {
    /// When the next action is due, even if no message arrives.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.chunk_at.into_iter().chain(self.whole_at).min()
    }

    /// Attempts the blocking snapshot at `moment`, unless it was just deferred.
    pub(crate) fn try_whole(&mut self, moment: Moment, now: Now) -> Option<Command> {
        if self.whole_at.is_some_and(|at| at > now.elapsed) {
            return None;
        }
        (self.whole_at, self.attempt) = (None, Some(Attempt::Whole(moment)));
        Some(Command::Query(Query::Snapshot))
    }

    /// Attempts the read of a mirrored table at `moment`.
    pub(super) fn try_mirror_read(&mut self, oid: u32, moment: Moment) -> Command {
        self.attempt = Some(Attempt::Mirror(oid, moment));
        Command::Query(Query::Snapshot)
    }

    /// Does what is due for the incremental snapshot. A chunk is read only `between` two transactions.
    pub(crate) fn try_chunk(&mut self, capture: &mut Capture, between: bool, now: Now) -> Option<Command> {
        if self.chunk_at.is_some_and(|at| at > now.elapsed) {
            return None;
        }
        self.chunk_at = None;
        if self.held.is_some() {
            // An idle server also reports its position unprompted, but rarely.
            self.chunk_at = Some(now.elapsed + RETRY);
            return Some(Command::RequestPosition);
        }
        if between && std::mem::take(&mut self.repairs.needs_checkpoint) {
            self.chunk_at = Some(now.elapsed);
            return Some(Command::Checkpoint);
        }
        if between && self.repairs.next().is_some() {
            self.attempt = Some(Attempt::Repair);
            return Some(Command::Query(Query::BeginChunk { lock_timeout: LOCKED_TIMEOUT }));
        }
        let tables = &mut capture.ledger.tables;
        if !between || !tables.is_incremental_running() {
            return None;
        }
        if tables.chunked().is_none() {
            tables.end_incremental();
            capture.output.inform("the incremental snapshot is complete".to_owned());
            // Store an offset now. Otherwise the stored offset would show a running snapshot until the WAL advances.
            return Some(Command::Checkpoint);
        }
        let mut lock_timeout = capture.config.snapshot.lock_timeout;
        if tables.obstacle() == Some(Obstacle::Lock) {
            lock_timeout = lock_timeout.min(LOCKED_TIMEOUT);
        }
        self.attempt = Some(Attempt::Chunk);
        Some(Command::Query(Query::BeginChunk { lock_timeout }))
    }

    /// Checks the attempt's snapshot. `commits` has the commits that it does not see.
    pub(crate) fn snapshot_taken(&mut self, capture: &mut Capture, commits: &PendingCommits, now: Now) -> Vec<Command> {
        let (inherited, since) = commits.inherited();
        if self.attempt.is_some() && !commits.any_streamed() && !inherited.is_empty() {
            return vec![Command::Query(Query::CountUncommitted { xids: inherited.to_vec(), since: since.to_owned() })];
        }
        self.snapshot_evaluated(capture, !commits.any_streamed(), now)
    }

    /// Starts the read if the attempt's snapshot `is_current`, meaning that it sees every commit that consumers may
    /// have seen. Otherwise defers the read.
    pub(crate) fn snapshot_evaluated(&mut self, capture: &mut Capture, is_current: bool, now: Now) -> Vec<Command> {
        let Some(attempt) = self.attempt.take() else { return Vec::new() };
        if !is_current {
            return self.defer(capture, &attempt, now);
        }
        self.end_wait(capture);
        let tables = &mut capture.ledger.tables;
        match attempt {
            Attempt::Whole(moment) => {
                // Discard the held chunk, because it would be emitted after newer rows. It is read again later.
                (self.held, self.chunk_at) = (None, None);
                tables.defer(Obstacle::BlockingSnapshot);
                vec![Command::Deliver, Command::Query(Query::ReadWhole(moment))]
            }
            Attempt::Mirror(oid, moment) => {
                self.held = None;
                vec![Command::Deliver, Command::Query(Query::Mirror(MirrorQuery::Read(oid, moment)))]
            }
            Attempt::Repair => {
                let Some((table, keys)) = self.repairs.next() else { return vec![Command::Query(Query::AbandonChunk)] };
                let requested = TableRequest { table: table.to_owned(), filter: None };
                let request =
                    ChunkRequest { requested, cursor: KeyCursor::default(), is_first: false, keys: keys.to_vec() };
                self.is_repairing = true;
                vec![Command::Query(Query::ReadChunk(request))]
            }
            Attempt::Chunk => {
                let Some((requested, cursor)) = tables.chunked() else {
                    return vec![Command::Query(Query::AbandonChunk)];
                };
                let is_first = self.checked.as_ref().is_none_or(|(checked, _)| checked != requested);
                vec![Command::Query(Query::ReadChunk(ChunkRequest {
                    requested: requested.clone(),
                    cursor,
                    is_first,
                    keys: Vec::new(),
                }))]
            }
        }
    }

    /// Withdraws the report of a deferred read that is no longer attempted, because it was cancelled or its table dropped.
    pub(super) fn expire_report(&mut self, capture: &mut Capture, now: Now) {
        if self.reported_at.is_some_and(|at| now.elapsed > at + LONG_WAIT) {
            self.end_wait(capture);
        }
    }

    fn end_wait(&mut self, capture: &mut Capture) {
        self.waiting_since = None;
        if self.reported_at.take().is_some() {
            capture.output.notices.push(Notice::Problems("delay", Vec::new()));
        }
    }

    fn defer(&mut self, capture: &mut Capture, attempt: &Attempt, now: Now) -> Vec<Command> {
        let since = *self.waiting_since.get_or_insert(now.elapsed);
        let is_reported = capture.config.preset.is_mirror() && now.elapsed > since + LONG_WAIT;
        if is_reported && self.reported_at.replace(now.elapsed).is_none() {
            let grant = format!("GRANT pg_read_all_stats TO {};", identifier(&capture.config.connection.user));
            let remedy = Remedy::sql("or let it see their state, as superuser", grant);
            capture
                .output
                .notices
                .push(Notice::Problems("delay", vec![Diagnostic::degraded(PENDING_COMMITS).with_remedy(remedy)]));
        }
        if !self.warned && now.elapsed > since + LONG_WAIT {
            self.warned = true;
            let what = match attempt {
                Attempt::Chunk => format!("incremental snapshot of {}", chunked_name(&capture.ledger.tables)),
                Attempt::Repair => "repair".to_owned(),
                Attempt::Whole(_) => "blocking snapshot".to_owned(),
                Attempt::Mirror(..) => "read of a table".to_owned(),
            };
            capture.output.warn(format!(
                "the {what} waits for transactions that are in the log but that other sessions do not see, or that began \
                 before this task did (pg_stat_activity has them): is a synchronous standby offline?"
            ));
        }
        if let Attempt::Mirror(..) = attempt {
            return Vec::new();
        }
        if let Attempt::Whole(_) = attempt {
            self.whole_at = Some(now.elapsed + RETRY);
            return Vec::new();
        }
        capture.ledger.tables.defer(Obstacle::PendingCommit);
        self.chunk_at = Some(now.elapsed + RETRY);
        vec![Command::Query(Query::AbandonChunk)]
    }

    /// Handles the result of a chunk. If its table is finished, the next table is attempted at once.
    pub(crate) fn chunk_read(
        &mut self,
        capture: &mut Capture,
        read: Result<ChunkOutcome>,
        now: Now,
    ) -> Result<Vec<Command>> {
        if std::mem::take(&mut self.is_repairing) {
            return self.repair_read(capture, read, now);
        }
        let (table, mut commands) = (chunked_name(&capture.ledger.tables), Vec::new());
        let state = match read {
            Ok(ChunkOutcome::Rows(rows)) => self.hold(capture, *rows)?,
            Ok(ChunkOutcome::Empty) => TableState::Streamed,
            Ok(ChunkOutcome::Gone) => TableState::Skipped,
            Ok(ChunkOutcome::Outdated) => return Ok(self.retry_later(now)),
            Ok(ChunkOutcome::Unordered) => {
                capture.output.warn(format!(
                    "table {table} is skipped by the incremental snapshot: its event key is not a unique, non-null \
                     index covered by its replica identity, so its rows can't be read in order; a snapshot of type \
                     blocking reads them"
                ));
                TableState::Skipped
            }
            Err(error) if error.code() == Some(LOCK_NOT_AVAILABLE) => {
                if capture.ledger.tables.obstacle() != Some(Obstacle::Lock) {
                    capture.output.warn(format!(
                        "the incremental snapshot of table {table} waits, and streaming continues: {error}. Another session \
                         holds a lock on the table (pg_locks has it); the chunk is retried until that ends"
                    ));
                }
                capture.ledger.tables.defer(Obstacle::Lock);
                self.chunk_at = Some(now.elapsed + LOCKED_RETRY);
                return Ok(vec![Command::Query(Query::AbandonChunk)]);
            }
            // The filter is not valid SQL, or the role may not read the table. A retry would fail too.
            Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
                capture.output.warn(format!(
                    "the incremental snapshot of table {table} is aborted: {error}. Request it again once that is fixed"
                ));
                commands.push(Command::Query(Query::AbandonChunk));
                TableState::Skipped
            }
            Err(error) => return Err(error),
        };
        if state == TableState::Skipped {
            capture.ledger.note_unread(table);
        }
        capture.ledger.tables.set_chunked(state);
        commands.extend(self.try_chunk(capture, true, now));
        Ok(commands)
    }

    /// Handles the result of a repair's chunk. A repair that cannot be read ends, and never stops the stream.
    fn repair_read(&mut self, capture: &mut Capture, read: Result<ChunkOutcome>, now: Now) -> Result<Vec<Command>> {
        let mut commands = Vec::new();
        let reason = match read {
            Ok(ChunkOutcome::Rows(rows)) => match HeldChunk::decode(*rows, true, &mut capture.output) {
                Ok(held) => {
                    self.held = held;
                    return Ok(Vec::from_iter(self.try_chunk(capture, true, now)));
                }
                Err(error) => error.to_string(),
            },
            Ok(ChunkOutcome::Outdated) => return Ok(self.retry_later(now)),
            Ok(_) => "its table is not captured, or has no unique key".to_owned(),
            Err(error) if error.code() == Some(LOCK_NOT_AVAILABLE) => {
                self.chunk_at = Some(now.elapsed + LOCKED_RETRY);
                return Ok(vec![Command::Query(Query::AbandonChunk)]);
            }
            Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
            Err(error) => {
                commands.push(Command::Query(Query::AbandonChunk));
                error.to_string()
            }
        };
        capture.output.warn(format!("a repair is aborted: {reason}"));
        self.repairs.advance(usize::MAX, &mut capture.ledger.repaired);
        Ok(commands)
    }

    fn retry_later(&mut self, now: Now) -> Vec<Command> {
        self.chunk_at = Some(now.elapsed + LOCKED_RETRY);
        Vec::new()
    }

    /// Holds the rows back, and returns the new state of their table.
    fn hold(&mut self, capture: &mut Capture, rows: ChunkRows) -> Result<TableState> {
        let Some((requested, cursor)) = capture.ledger.tables.chunked() else { return Ok(TableState::Skipped) };
        if let Some(estimate) = rows.estimate {
            self.checked = Some((requested.clone(), estimate));
        }
        let cursor = KeyCursor { greatest: Some(rows.greatest.clone()), ..cursor };
        self.held = HeldChunk::decode(rows, false, &mut capture.output)?;
        Ok(if self.held.is_some() { TableState::ReadInChunks(cursor) } else { TableState::Streamed })
    }

    /// Called when the stream has reached `lsn`. Emits the held chunk if the stream has caught up with it.
    pub(crate) fn stream_reached(&mut self, capture: &mut Capture, lsn: u64, time: WallTime) {
        let Some(chunk) = self.held.take_if(|chunk| chunk.is_reached(lsn)) else { return };
        self.chunk_at = None;
        if !capture.planner.fits_its_copy(&chunk.table) {
            return;
        }
        if let Some(keys) = chunk.repaired_keys {
            chunk.emit(&mut KeyCursor::default(), &mut capture.output, capture.ledger.log.lsn, time);
            return self.repairs.advance(keys, &mut capture.ledger.repaired);
        }
        let mut cursor = capture.ledger.tables.chunked().map(|(_, cursor)| cursor).unwrap_or_default();
        chunk.emit(&mut cursor, &mut capture.output, capture.ledger.log.lsn, time);
        capture.ledger.tables.set_chunked(TableState::ReadInChunks(cursor));
    }

    /// How far the incremental snapshot is.
    pub(super) fn progress(&self, tables: &Tables) -> Option<IncrementalProgress> {
        tables.incremental_progress(|table| {
            self.checked.as_ref().filter(|(checked, _)| checked.table == table).map_or(0, |(_, rows)| *rows)
        })
    }
}

/// Ends the blocking snapshot. One that fails permanently is abandoned, so that the stream continues.
pub(crate) fn whole_read(capture: &mut Capture, read: Result<()>) -> Result<Vec<Command>> {
    match read {
        Err(error @ (Error::Server { .. } | Error::Setup(_))) if error.kind() != ErrorKind::Retriable => {
            capture.output.warn(format!("the blocking snapshot is aborted, streaming continues: {error}"));
        }
        other => other?,
    }
    capture.ledger.tables.end_whole();
    Ok(vec![Command::Checkpoint])
}

fn chunked_name(tables: &Tables) -> String {
    tables.waiting(Method::InChunks).next().map(|requested| requested.table.clone()).unwrap_or_default()
}
