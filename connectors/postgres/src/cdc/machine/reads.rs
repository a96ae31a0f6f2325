//! Runs the reads of a stream: the parts that the [`ReadScheduler`] chooses (ADR 17), and blocking snapshots.
//!
//! Both begin between two transactions, and only if queries see every commit that consumers may have seen.
//!
//! During a blocking snapshot the WAL position does not move, and neither does the one in the offsets. Concurrent
//! commits are streamed after the rows, so each row's last event is its final state.

pub(super) mod chunk;
mod commit_wait;
pub(super) mod denied;
mod division;
pub(super) mod joins;
mod lines;
pub(super) mod loads;
pub(super) mod mirror_read;
mod read_failures;
mod read_requests;
mod table_load;

use self::{
    chunk::{Chunks, Planned},
    commit_wait::CommitWait,
    denied::GrantChecks,
    loads::{ChangeOrder, Loads},
    mirror_read::MirrorReads,
    read_failures::classify,
    read_requests::{Requests, table_of},
};
use super::{
    changes::Change,
    command::{Command, Query},
    events::output::Notice,
    now::Now,
    part::{Arrival, Opening, Part, PartCommand, PartRequest},
    state::{capture::Capture, commits::PendingCommits, members::Member, tables::Obstacle, transactions::Transaction},
};
use crate::{
    error::{Error, LOCK_NOT_AVAILABLE, Result},
    event::{EventTime, SnapshotMark},
    table::Table,
};
use levada_connector_api::{Bytes, ErrorKind, packed::RowBuffer};
use levada_connector_debezium::announcements::Reading;
use levada_table_sync::{
    StreamEvent, Unlogged,
    source::{
        reader::PartId,
        scheduler::{AfterFailure, Failure, Purpose, ReadScheduler},
    },
};
use std::{sync::Arc, time::Duration};

/// The interval between requests for the server's position, and between attempts while a commit is pending.
const RETRY: Duration = Duration::from_millis(50);
/// How long the stream waits for the first part of a mirrored table. A small table then arrives without changes among its rows.
const FIRST_PART_WAIT: Duration = Duration::from_millis(250);
/// The interval between offsets within a part. An exactly-once worker can commit only at one, but one in each batch is costly.
const OFFSET_INTERVAL: Duration = Duration::from_millis(100);
/// The least interval between offsets while many tables wait for their loads.
const MANY_LOADS_OFFSET_INTERVAL: Duration = Duration::from_secs(1);

/// Positions are LSNs, and rows are lines of COPY.
pub(super) type Scheduler = ReadScheduler<u64, Part, Bytes>;

/// The read that is about to begin.
#[derive(Clone, Copy, Debug)]
enum Attempt {
    Part(Purpose),
    Blocking,
}

/// When the periodic steps are due.
#[derive(Debug, Default)]
struct Due {
    work: Option<Duration>,
    blocking: Option<Duration>,
    /// The offset after rows that were delivered without one.
    offset: Option<Duration>,
    part: Duration,
    position: Duration,
}

/// The reads of one stream.
#[derive(Debug)]
pub(super) struct Reads {
    pub scheduler: Scheduler,
    pub chunks: Chunks,
    pub mirrored: MirrorReads,
    pub loads: Loads,
    pub grant_checks: GrantChecks,
    /// The part of a load whose rows have to precede the next change.
    preceding: Option<PartId>,
    commit_wait: CommitWait,
    attempt: Option<Attempt>,
    /// The first part that the stream waits for, and until when.
    awaited: Option<(PartId, Duration)>,
    due: Due,
}

impl Reads {
    pub(super) fn new(capture: &Capture, connector: &str) -> Self {
        let limits = capture.load_limits.unwrap_or_else(|| capture.config.snapshot.read_limits());
        let mut scheduler = ReadScheduler::new(connector, limits);
        scheduler.parts.reached(0);

        Self {
            scheduler,
            chunks: Chunks::default(),
            mirrored: MirrorReads::default(),
            loads: Loads::default(),
            grant_checks: GrantChecks::default(),
            preceding: None,
            commit_wait: CommitWait::default(),
            attempt: None,
            awaited: None,
            due: Due::default(),
        }
    }

    /// When the next step is due, even if nothing arrives.
    pub(super) fn deadline(&self) -> Option<Duration> {
        [self.due.work, self.due.blocking, self.due.offset, self.scheduler.parts.ready_at()].into_iter().flatten().min()
    }

    /// Attempts the blocking snapshot, unless it was just deferred.
    pub(super) fn try_blocking(&mut self, now: Now) -> Option<Command> {
        if self.due.blocking.is_some_and(|at| at > now.elapsed) {
            return None;
        }

        self.due.blocking = None;
        self.attempt = Some(Attempt::Blocking);
        Some(Command::Query(Query::Snapshot))
    }

    /// Does what is due between two transactions, apart from sending rows. `moment` is the stream's position.
    pub(super) fn work(
        &mut self,
        capture: &mut Capture,
        commits: &PendingCommits,
        moment: EventTime,
        now: Now,
    ) -> Vec<Command> {
        self.mirrored.drop_abandoned(capture, &mut self.scheduler.parts);
        self.mirrored.drop_stuck(capture, &mut self.scheduler.parts);
        self.commit_wait.expire(capture, now);
        let has_loaded = self.loads.settle(capture, &mut self.scheduler.parts);
        self.scheduler.retain(|purpose| match purpose {
            // `Joins` reads these tables, and forgets their failures.
            Purpose::Load(_) if capture.load_limits.is_none() => true,
            _ => table_of(capture, &self.chunks, &self.loads, purpose).is_some(),
        });
        let mut commands = self.cancellations();
        commands.extend(self.grant_checks.work(capture, now));

        let owes_offset = self.due.offset.take_if(|at| *at <= now.elapsed).is_some();
        if self.chunks.take_ended(capture) || has_loaded || owes_offset {
            commands.push(Command::Checkpoint);
        }

        // An idle server also reports its position unprompted, but rarely.
        let awaits_stream = self.scheduler.parts.awaits_stream() || self.loads.awaits_stream();
        if awaits_stream && self.due.position <= now.elapsed {
            self.due.position = now.elapsed + RETRY;
            commands.push(Command::RequestPosition);
        }

        let Self { scheduler, mirrored, loads, chunks, .. } = &*self;
        let next = scheduler.next(&Requests { capture, parts: &scheduler.parts, mirrored, loads, chunks }, now.elapsed);
        if let Some(purpose) = next
            && self.due.part <= now.elapsed
        {
            commands.extend(self.attempt_part(capture, commits, purpose, moment, now));
        }

        let times = [
            next.map(|_| self.due.part),
            awaits_stream.then_some(self.due.position),
            self.scheduler.next_retry_at(now.elapsed),
        ];
        self.due.work = times.into_iter().flatten().min();
        commands
    }

    /// Takes the publication's members, if the source loads them.
    pub(super) fn members_listed(&mut self, capture: &mut Capture, present: &[Member], now: Now) {
        // Only a user may give up those rows, so the worker gets a change instead.
        for member in capture.ledger.members.spare_kept_rows(present) {
            capture.output.note(&member.id, StreamEvent::Unlogged(Unlogged::Rejoined));
            self.due.offset = Some(now.elapsed);
        }

        if capture.load_limits.is_some() && self.loads.listed(capture, &mut self.scheduler.parts, present) {
            self.due.offset = Some(now.elapsed);
        }
        capture.ledger.settle_refills(present);
    }

    /// Passes the scheduler's reports on to the health and the ledger.
    pub(super) fn report(&mut self, capture: &mut Capture) {
        if let Some(reports) = self.scheduler.take_reports() {
            capture.ledger.stuck = self.scheduler.stuck().collect();
            capture.output.notices.push(Notice::Problems("reads", reports));
        }
    }

    fn cancellations(&mut self) -> Vec<Command> {
        self.scheduler.parts.take_cancelled().into_iter().map(|id| Command::Part(PartCommand::Cancel(id))).collect()
    }

    /// Opens a part. Queries nearly always see the streamed commits, so the part of a whole table checks that with its own
    /// snapshot. A separate check comes first after a deferral, or if an earlier stream may have sent a commit.
    fn attempt_part(
        &mut self,
        capture: &mut Capture,
        commits: &PendingCommits,
        purpose: Purpose,
        moment: EventTime,
        now: Now,
    ) -> Vec<Command> {
        self.scheduler.attempted(purpose);

        let checks_itself = matches!(purpose, Purpose::Load(_) | Purpose::Copy(_)) && !self.commit_wait.is_waiting();
        if commits.any_inherited() || (commits.any_streamed() && !checks_itself) {
            self.attempt = Some(Attempt::Part(purpose));
            return vec![Command::Query(Query::Snapshot)];
        }
        self.commit_wait.end(capture);

        if let Purpose::Load(oid) = purpose
            && let Some((id, part)) = self.loads.begin_further_part(
                capture,
                &mut self.scheduler.parts,
                oid as u32,
                commits.streamed(),
                of_load(moment, now),
            )
        {
            return vec![Command::Deliver, Command::Part(PartCommand::ReadFurther(id, Box::new(part)))];
        }

        self.open(capture, purpose)
    }

    /// Checks the attempt's snapshot at the stream's `moment`. `commits` has the commits that it does not see.
    pub(super) fn snapshot_taken(
        &mut self,
        capture: &mut Capture,
        commits: &PendingCommits,
        moment: EventTime,
        now: Now,
    ) -> Vec<Command> {
        let (inherited, since) = commits.inherited();
        if self.attempt.is_some() && !commits.any_streamed() && !inherited.is_empty() {
            return vec![Command::Query(Query::CountUncommitted { xids: inherited.to_vec(), since: since.to_owned() })];
        }
        self.snapshot_evaluated(capture, !commits.any_streamed(), moment, now)
    }

    /// Begins the read if the attempt's snapshot `is_current`, meaning that it sees every commit that consumers may have seen.
    pub(super) fn snapshot_evaluated(
        &mut self,
        capture: &mut Capture,
        is_current: bool,
        moment: EventTime,
        now: Now,
    ) -> Vec<Command> {
        let Some(attempt) = self.attempt.take() else { return Vec::new() };
        if !is_current {
            self.defer(capture, attempt, now);
            return Vec::new();
        }

        self.commit_wait.end(capture);
        match attempt {
            Attempt::Blocking => {
                // These rows would follow newer ones.
                self.scheduler.parts.cancel(|_| true);
                capture.ledger.tables.defer(Obstacle::BlockingSnapshot);
                let mut commands = self.cancellations();
                commands.extend([Command::Deliver, Command::Query(Query::ReadWhole(moment))]);
                commands
            }
            Attempt::Part(purpose) => self.open(capture, purpose),
        }
    }

    fn open(&mut self, capture: &Capture, purpose: Purpose) -> Vec<Command> {
        let request = match purpose {
            Purpose::Copy(oid) => capture
                .planner
                .copies
                .fed_by(oid)
                .map(|copy| PartRequest::Mirrored { oid: oid as u32, awaits_writers: copy.read.is_none() }),
            Purpose::Load(oid) => self.loads.request(capture, oid as u32),
            _ => self.chunks.request(&capture.ledger.tables, purpose),
        };
        let Some(request) = request else { return Vec::new() };

        self.attempt = Some(Attempt::Part(purpose));
        vec![Command::Deliver, Command::Part(PartCommand::Open(request))]
    }

    fn defer(&mut self, capture: &mut Capture, attempt: Attempt, now: Now) {
        let tables = &mut capture.ledger.tables;
        let read = match attempt {
            Attempt::Blocking => "blocking snapshot".to_owned(),
            Attempt::Part(Purpose::Repair) => "repair".to_owned(),
            Attempt::Part(purpose @ Purpose::Incremental) => {
                tables.defer(Obstacle::PendingCommit);
                format!("incremental snapshot of {}", self.chunks.table(tables, purpose).unwrap_or_default())
            }
            Attempt::Part(_) => "read of a table".to_owned(),
        };

        self.commit_wait.deferred(capture, &read, now);
        match attempt {
            Attempt::Blocking => self.due.blocking = Some(now.elapsed + RETRY),
            Attempt::Part(_) => self.due.part = now.elapsed + RETRY,
        }
    }

    /// Takes the table of the attempted part.
    pub(super) fn opened(
        &mut self,
        capture: &mut Capture,
        commits: &PendingCommits,
        opening: Result<Opening>,
        moment: EventTime,
        now: Now,
    ) -> Result<Vec<Command>> {
        let Some(Attempt::Part(purpose)) = self.attempt.take() else { return Ok(Vec::new()) };
        if opening.as_ref().is_ok_and(|opening| opening.misses_any(commits.streamed())) {
            self.defer(capture, Attempt::Part(purpose), now);
            return Ok(vec![Command::Part(PartCommand::Abandon)]);
        }

        let mut begun = None;
        let mut awaited = None;
        match opening {
            Ok(Opening::Mirrored(table)) => {
                begun = self.mirrored.begin_part(capture, &mut self.scheduler.parts, *table, moment, now.wall);
            }
            Ok(Opening::Member(table)) if self.loads.note_large_keyless(&table.0, &table.1) => {}
            Ok(Opening::Member(table)) => {
                begun = Some(self.loads.begin_part(capture, &mut self.scheduler.parts, *table, of_load(moment, now)));
            }
            Ok(Opening::Named(table)) => match self.chunks.plan(capture, purpose, *table, moment) {
                Planned::Part(plan) => {
                    let is_first = capture.ledger.tables.chunked().is_some_and(|(_, cursor)| cursor.last.is_none());
                    if purpose == Purpose::Incremental && is_first {
                        let source = &plan.source;
                        let running = capture.ledger.running_read(&source.info.id.to_string(), source.info.oid);
                        capture.announce_read(&source.table, &source.info, running.unwrap_or(Reading::Resend));
                    }

                    let plan = Arc::from(plan);
                    let id = self.scheduler.parts.begin(Part::new(&plan));
                    self.scheduler.parts.hold_until(id, plan.point.until);
                    begun = Some((id, plan));
                }
                Planned::Finished => {}
                Planned::Keyless(table) => self.scheduler.skipped(&table, chunk::KEYLESS),
                Planned::Outdated => awaited = Some("the stream has reached its last migration".to_owned()),
            },
            Ok(Opening::Gone) => self.chunks.gone(capture, purpose),
            Ok(Opening::Waits(event)) => awaited = Some(event),
            Err(error) => match classify(&error) {
                Some(Failure::Denied(cause)) if purpose == Purpose::Incremental && chunk::postpone(capture, &cause) => {
                }
                _ => self.failed(capture, purpose, error, now)?,
            },
        }

        if let Some(event) = awaited {
            self.schedule_retry(capture, purpose, &Failure::Busy(format!("it waits until {event}")), now);
        }

        let mut commands = self.cancellations();
        match begun {
            Some((id, plan)) => {
                self.awaited = self.mirrored.undoable.map(|_| (id, now.elapsed + FIRST_PART_WAIT));
                self.due.position = now.elapsed;
                commands.push(Command::Part(PartCommand::Read(id, plan)));
            }
            None => commands.extend([Command::Part(PartCommand::Abandon), Command::Checkpoint]),
        }
        Ok(commands)
    }

    /// Takes what the session of a part reports. That may happen within a transaction of the stream.
    pub(super) fn arrived(
        &mut self,
        capture: &mut Capture,
        id: PartId,
        arrival: Arrival,
        now: Now,
    ) -> Result<Option<Command>> {
        let Some(part) = self.scheduler.parts.part_mut(id) else { return Ok(None) };
        let purpose = part.plan.purpose;

        let (lines, is_last) = match arrival {
            Arrival::Opened { until, is_flushed } => {
                self.scheduler.parts.hold_until(id, until);
                self.due.position = now.elapsed;
                self.due.work = Some(now.elapsed);
                return Ok((!is_flushed).then_some(Command::Part(PartCommand::FlushLog)));
            }
            Arrival::Outdated => {
                self.loads.forget_template(part.plan.source.info.oid);
                self.scheduler.parts.failed(id);
                self.due.work = Some(now.elapsed);
                return Ok(None);
            }
            Arrival::Rows(lines) => (lines, false),
            Arrival::End { lines, greatest } => {
                part.ended(&lines, greatest);
                self.due.work = Some(now.elapsed);
                (lines, true)
            }
            lost => {
                self.scheduler.parts.failed(id);
                self.due.offset = Some(now.elapsed);
                if let Arrival::Failed(error) = lost {
                    self.failed(capture, purpose, error, now)?;
                }
                match purpose {
                    Purpose::Copy(oid) => self.mirrored.interrupted(capture, &mut self.scheduler.parts, oid as u32),
                    Purpose::Load(oid) => self.loads.shrink(oid as u32),
                    _ => {}
                }
                return Ok(None);
            }
        };

        let bytes = lines.iter().map(Bytes::len).sum();
        self.scheduler.parts.received(id, lines, bytes, is_last);
        Ok(None)
    }

    /// Keeps an error with its table. Fails if the error concerns the connection instead.
    fn failed(&mut self, capture: &mut Capture, purpose: Purpose, error: Error, now: Now) -> Result<()> {
        let Some(failure) = classify(&error) else { return Err(error) };

        match (purpose, &failure) {
            (Purpose::Copy(oid), Failure::Rejected(_) | Failure::Denied(_)) => {
                self.mirrored.stop(capture, &mut self.scheduler.parts, oid as u32);
            }
            (Purpose::Load(oid), Failure::Denied(_)) => self.loads.stop(capture, &mut self.scheduler.parts, oid as u32),
            (Purpose::Load(oid), Failure::Rejected(_)) => {
                self.loads.require_trial(oid as u32);
                self.loads.stop(capture, &mut self.scheduler.parts, oid as u32);
            }
            (Purpose::Incremental, _) if error.code() == Some(LOCK_NOT_AVAILABLE) => {
                chunk::warn_of_lock(capture, &error);
            }
            _ => {}
        }

        self.schedule_retry(capture, purpose, &failure, now);
        Ok(())
    }

    /// Passes a failure to the scheduler, and carries out its decision.
    fn schedule_retry(&mut self, capture: &mut Capture, purpose: Purpose, failure: &Failure, now: Now) {
        let Some(table) = table_of(capture, &self.chunks, &self.loads, purpose) else { return };
        let cause = failure.cause();

        match self.scheduler.failed(purpose, &table, failure, now.elapsed) {
            AfterFailure::GivenUp => {
                if purpose == Purpose::Incremental {
                    self.scheduler.skipped(&table, cause);
                }
                self.chunks.abort(capture, purpose, cause);
            }
            AfterFailure::Reported if purpose.is_required() => capture.ledger.note_failed(table, cause),
            AfterFailure::Reported | AfterFailure::Retried => {}
        }
    }

    /// The next command while the stream has to wait for a part.
    pub(super) fn await_part(&mut self, capture: &mut Capture, is_between: bool, now: Now) -> Result<Option<Command>> {
        self.preceding.take_if(|id| self.scheduler.parts.part_mut(*id).is_none());
        let of_load = self.scheduler.parts.partly_sent().or(self.preceding);
        if of_load.is_none() && self.awaited.is_none() && self.mirrored.overdue.is_none() {
            return Ok(None);
        }

        self.mirrored.drop_abandoned(capture, &mut self.scheduler.parts);
        let is_throttled = self.scheduler.parts.ready_at().is_some_and(|at| at > now.elapsed);
        self.awaited.take_if(|(id, until)| {
            is_throttled || *until < now.elapsed || self.scheduler.parts.part_mut(*id).is_none()
        });
        let Some(id) = self.awaited.map(|(id, _)| id).or(self.mirrored.overdue).or(of_load) else {
            self.mirrored.undoable = None;
            return Ok(None);
        };

        let wait = if is_throttled { Command::Sleep(RETRY) } else { Command::Part(PartCommand::Await(id)) };
        Ok(self.emit(capture, is_between, now)?.or(Some(wait)))
    }

    /// Adds the next rows to the batch, if any may be sent, and returns the command that delivers them.
    pub(super) fn emit(&mut self, capture: &mut Capture, is_between: bool, now: Now) -> Result<Option<Command>> {
        self.mirrored.drop_abandoned(capture, &mut self.scheduler.parts);

        // The rows of a load are delivered without an offset, which the changes before them need.
        if !self.loads.is_empty() && !capture.output.batch.records.is_empty() {
            return Ok(Some(Command::Deliver));
        }

        let continues_part = self.scheduler.parts.partly_sent().is_some();
        let Some(block) = self
            .scheduler
            .parts
            .next_block(now.elapsed, |part, line, key| part.plan.source.table.write_line_key(line, key))
        else {
            return Ok(None);
        };
        let purpose = block.part.plan.purpose;
        let is_last = block.end.is_some();
        let stores_part = is_last && self.loads.stores_each_part() && !self.loads.shares_offset(&block.part.plan);
        let mut needs_offset = stores_part || !capture.output.batch.records.is_empty();

        // No change comes between the rows of such a part, so they can share one processing time.
        if !continues_part {
            capture.output.emitter.set_time(now.wall.0);
        }

        let emitted = match purpose {
            Purpose::Copy(_) => self.mirrored.emit(capture, &mut self.scheduler.parts, block, now.wall),
            Purpose::Load(_) => self.loads.emit(capture, &mut self.scheduler.parts, block),
            _ => {
                capture.announce_rows(&block.part.plan.source.table, &block.part.plan.source.info);
                self.chunks.emit(capture, block.part, block.rows, now.wall.micros())?;
                Ok(())
            }
        };

        match emitted {
            Ok(()) if is_last => self.scheduler.succeeded(purpose),
            Ok(()) => {}
            Err(error) => {
                self.failed(capture, purpose, error, now)?;
                needs_offset = true;
            }
        }

        // After a crash, an offset among the rows of a load's part would make them repeat.
        if self.scheduler.parts.partly_sent().is_some() {
            let rows = capture.take_delivery(None);
            return Ok(Some(rows.map_or(Command::Yield, |rows| Command::DeliverAhead(Box::new(rows)))));
        }

        self.mirrored.undoable = None;
        let interval =
            if self.loads.stores_each_part() { OFFSET_INTERVAL } else { self.loads.paced(MANY_LOADS_OFFSET_INTERVAL) };
        needs_offset |= capture.planner.copies.has_unstored()
            || *self.due.offset.get_or_insert(now.elapsed + interval) <= now.elapsed;
        if !needs_offset && let Some(rows) = capture.take_delivery(None) {
            return Ok(Some(Command::DeliverAhead(Box::new(rows))));
        }

        // An offset and its boundary list all waiting tables, so one after each empty table would have quadratic cost.
        if !needs_offset && !self.loads.stores_each_part() {
            return Ok(Some(Command::Yield));
        }

        self.due.offset = (!is_between).then_some(now.elapsed);
        Ok(Some(if is_between { Command::Checkpoint } else { Command::Deliver }))
    }

    /// Called before a change is sent. Unless that may happen now, [`Self::await_part`] sends the rows that precede it.
    pub(super) fn before_change(
        &mut self,
        capture: &mut Capture,
        table: &Table,
        change: &Change<'_>,
        open: Option<&Transaction>,
    ) -> ChangeOrder {
        if self.loads.is_empty() {
            return ChangeOrder::Now;
        }

        let order = self.loads.before_change(capture, &mut self.scheduler.parts, table, change, open);
        if let ChangeOrder::After(id) = order {
            self.preceding = Some(id);
        }
        order
    }

    /// Removes the rows that a change has superseded from the parts. `owner` is the buffer of its message.
    pub(super) fn changed(
        &mut self,
        oid: u32,
        table: &Table,
        change: &Change<'_>,
        owner: &Bytes,
        open: Option<&Transaction>,
    ) {
        if !self.loads.is_empty() {
            self.loads.changed(table, change);
        }

        let misses = |part: &Part| !part.plan.precedes_changes && part.plan.misses(oid, table, open);
        if !self.scheduler.parts.parts().any(misses) {
            return;
        }

        let old = change.before();
        let new = change.after();
        let keys: Option<Vec<_>> = old.into_iter().chain(new).map(|row| table.tuple_key(row, old)).collect();
        let Some(mut keys) = keys.filter(|keys| !keys.is_empty()) else { return self.scheduler.parts.cancel(misses) };
        keys.dedup();

        let is_repair = |part: &Part| {
            part.plan.purpose == Purpose::Repair && part.plan.source.table.value_schema == table.value_schema
        };
        let is_kept = match (new, keys.as_slice()) {
            (Some(new), [key]) if self.scheduler.parts.parts().any(|part| misses(part) && is_repair(part)) => table
                .decode(new, owner, old, &mut RowBuffer::default())
                .is_ok_and(|row| self.chunks.keep_update(table, key, row)),
            _ => false,
        };

        for key in keys {
            self.scheduler.parts.changed(&key, |part| misses(part) && !(is_kept && is_repair(part)));
        }
    }
}

/// The moment of a load's rows, whose part begins at the stream's `moment`.
fn of_load(moment: EventTime, now: Now) -> EventTime {
    EventTime { micros: now.wall.micros(), tx_id: None, origin: None, mark: SnapshotMark::Snapshot, ..moment }
}

/// Ends the blocking snapshot. One that fails permanently is abandoned, so that the stream continues.
pub(super) fn whole_read(capture: &mut Capture, read: Result<()>) -> Result<Vec<Command>> {
    match read {
        Err(error @ (Error::Server { .. } | Error::Setup(_) | Error::Denied(_)))
            if error.kind() != ErrorKind::Retriable =>
        {
            capture.output.warn(format!("the blocking snapshot is aborted, streaming continues: {error}"));
        }
        other => other?,
    }
    capture.ledger.tables.end_whole();
    Ok(vec![Command::Checkpoint])
}
