//! The stream as a state machine. It passes each input to the part that is responsible, and keeps their commands in order.
//!
//! The shell drives it as follows:
//! 1. It gives [`Stream::frame`] each frame.
//! 2. It calls [`Stream::begin_round`] when no frame is available, at [`Stream::interrupts_at`] even if frames keep
//!    arriving, and at [`Stream::deadline`].
//! 3. After each of these, it executes every [`Stream::next_command`], and passes the results to
//!    [`Stream::handle_response`].

mod boundary;
mod chores;
pub(super) mod feedback;
mod findings;
mod frame_copier;
mod grouping;
pub(super) mod mirror;
mod mirror_routes;
mod mirror_tables;
mod names;
mod old_rows;
mod overlap;
mod relations;
mod renames;
mod rows;
pub(super) mod scan_pacer;
mod signals;
pub(super) mod throttle;

use self::{
    chores::{Chore, ROUND},
    findings::Findings,
    frame_copier::FrameCopier,
    grouping::Grouping,
    mirror::Mirror,
    mirror_routes::Route,
    names::Names,
    old_rows::OldRows,
    overlap::Overlap,
    relations::{Relations, WaitingRow},
    renames::PlannedRoutes,
    rows::changed_tables,
    signals::Signals,
    throttle::ReadThrottle,
};
use super::{
    changes::Change,
    command::{Channel, Command, Query, Response},
    events::output::Delivery,
    now::{Now, WallTime},
    oversized,
    reads::{self, Reads, joins::Joins},
    state::{
        capture::Capture,
        commits::PendingCommits,
        members::Member,
        tables::IncrementalProgress,
        transactions::{Transaction, Transactions},
    },
    timers::Timers,
    uncommitted::{Replayed, Routed, Uncommitted},
};
use crate::{
    error::{Error, Result},
    event::EventTime,
    lsn::Lsn,
    net::Frame,
    pgoutput::{Message, Relation},
    table::Table,
};
use levada_connector_api::Bytes;
use levada_table_sync::source::reader::PartId;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The maximum time for which a steady flow of frames delays the next round.
const ROUND_AFTER: Duration = Duration::from_millis(5);
/// After a round that has read rows, frames get as much time as it took, up to this.
const MAX_STREAM_TURN: Duration = Duration::from_millis(250);
/// Messages of a large transaction between two commands to yield.
const YIELD_AFTER: usize = 1000;
/// The longest delay of a batch that awaits the stream. The server may flush the end of its WAL much later.
const MAX_HOLD: Duration = Duration::from_millis(500);

/// A running stream.
pub(crate) struct Stream {
    /// The state that the stream shares with the snapshots.
    pub capture: Capture,
    /// When the shell reads the socket.
    pub throttle: ReadThrottle,
    pub(super) uncommitted: Uncommitted,
    copier: FrameCopier,
    transactions: Transactions,
    relations: Relations,
    names: Names,
    routes: PlannedRoutes,
    /// Only a source with row filters fills it.
    old_rows: OldRows,
    /// The position of the last change for which the labels of a row filter were looked up.
    relabeled_at: Option<u64>,
    /// The state that only a mirror has.
    mirror: Option<Mirror>,
    /// The state of `snapshot.new.tables=reload`.
    joins: Option<Joins>,
    findings: Findings,
    overlap: Overlap,
    commits: PendingCommits,
    reads: Reads,
    /// The change that is handled again once a load has sent the rows that precede it, or its table has a new plan.
    waiting_change: Option<WaitingRow>,
    signals: Signals,
    timers: Timers,
    commands: VecDeque<Command>,
    /// What is left of the round.
    chores: &'static [Chore],
    /// When the last round began, or when the turn of the frames ends after one that `has_read`.
    round_at: Duration,
    has_read: bool,
    /// Whether the next delivery is only that of a round, so that nothing relies on it.
    may_hold: bool,
    /// Until when the batch stays open for the changes that show whether its values belong to their events.
    held_until: Option<Duration>,
    /// The number of replayed messages of large transactions.
    replayed: usize,
    /// Whether the connection has failed, so that only the batch is still delivered.
    is_finished: bool,
    /// The rejection of a schema change, or the request for another reader. It ends the stream once the earlier records are
    /// delivered.
    rejection: Option<Error>,
    /// Whether a transaction has begun since the xmin timer was last checked.
    wants_xmin: bool,
    /// The position after the last commit that a delivered offset covers.
    delivered_commit: u64,
    /// Whether the last delivery was not marked as a boundary; `None` without `consistency=transaction`.
    owes_boundary: Option<bool>,
    /// The time before which the shell would drop a boundary.
    boundary_at: Option<Duration>,
    /// Age of the last delivered change; zero once the stream is idle.
    lag: Duration,
    /// Changes received since [`Self::take_change_count`].
    change_count: u64,
}

impl Stream {
    /// A stream that starts at the ledger's position. `log_end` is the end of the WAL at the reader's start.
    pub(super) fn new(
        mut capture: Capture,
        connector: &str,
        members: &[Member],
        commits: PendingCommits,
        log_end: Lsn,
        mut throttle: ReadThrottle,
        now: Now,
    ) -> Self {
        throttle.grouping = Grouping::new(capture.commit_interval);
        let resume = capture.ledger.resume();
        let transactions = Transactions::new(&capture.ledger.log, resume.sent, log_end.0);
        capture.output.emitter.resume_transaction(capture.ledger.begin_stream());

        let mut reads = Reads::new(&capture, connector);
        reads.members_listed(&mut capture, members, now);

        Self {
            throttle,
            uncommitted: Uncommitted::new(),
            copier: FrameCopier::default(),
            transactions,
            relations: Relations::default(),
            names: Names::new(members),
            routes: PlannedRoutes::default(),
            old_rows: OldRows::default(),
            relabeled_at: None,
            mirror: capture.config.preset.is_mirror().then(Mirror::default),
            joins: capture.config.resyncs_new_tables().then(Joins::default),
            findings: Findings::default(),
            overlap: Overlap::new(capture.ledger.covered.as_ref()),
            commits,
            reads,
            waiting_change: None,
            signals: Signals::default(),
            timers: Timers::new(&capture.config, now),
            commands: VecDeque::new(),
            chores: &[],
            round_at: now.elapsed,
            has_read: false,
            may_hold: false,
            held_until: None,
            replayed: 0,
            is_finished: false,
            rejection: None,
            wants_xmin: false,
            delivered_commit: resume.from,
            owes_boundary: capture.config.preset.marks_boundaries().then_some(true),
            boundary_at: None,
            lag: Duration::ZERO,
            change_count: 0,
            capture,
        }
    }

    /// Handles a frame from the server.
    pub(crate) fn frame(&mut self, frame: Frame, now: Now) -> Result<()> {
        let (lsn, message) = match frame {
            Frame::Data { start, sent, message } => {
                self.throttle.sent(sent);
                self.throttle.grouping.received(message.len());
                (start, self.copier.detach(message))
            }
            Frame::Keepalive { end, reply } => {
                self.commands.extend(reply.then_some(Command::Reply));
                self.keepalive(end, now.wall);
                return Ok(());
            }
        };
        let Capture { config, planner, output, .. } = &self.capture;
        let records = output.batch.records.len();
        let wants = |relation: &Relation| {
            planner.captures(relation)
                || planner.copies.fed_by(relation.oid.into()).is_some()
                || config.snapshot.source_channel() == Some(&format!("{}.{}", relation.schema, relation.name))
        };
        match self.uncommitted.route(lsn, &message, wants)? {
            Routed::Plain => self.message(lsn, &message, Message::parse(&message)?, now)?,
            Routed::Kept => {}
            Routed::Committed(end, begin) => self.message(end, &message, begin, now)?,
        }
        self.copier.count(message.len(), self.capture.output.batch.records.len() != records);
        Ok(())
    }

    /// Handles the next message of a committed large transaction. Returns whether there is such a transaction.
    fn replay(&mut self, now: Now) -> Result<bool> {
        let Some(step) = self.uncommitted.replay()? else { return Ok(false) };
        match step {
            Replayed::Message(lsn, message) => {
                self.message(lsn, &message, Message::parse(&message)?, now)?;
                self.replayed += 1;
                self.commands.extend(self.replayed.is_multiple_of(YIELD_AFTER).then_some(Command::Yield));
            }
            Replayed::Wait(command) => self.commands.push_back(Command::Spill(command)),
            Replayed::End(end) => {
                self.message(end, &Bytes::new(), Message::Commit { end }, now)?;
                self.commands.push_back(Command::Yield);
            }
        }
        Ok(true)
    }

    /// Handles the message at `lsn`, which was parsed from `owner`.
    fn message(&mut self, lsn: u64, owner: &Bytes, message: Message<'_>, now: Now) -> Result<()> {
        if self.waits_for_name(lsn, owner, &message, now) || self.waits_for_numbers(lsn, owner, &message, now) {
            return Ok(());
        }
        let capture = &mut self.capture;
        let time = now.wall;
        capture.output.emitter.set_time(time.0);
        match message {
            Message::Begin { commit, commit_micros, xid } => {
                let transaction = Transaction { xid, commit, micros: commit_micros, origin: None };
                self.transactions.begin(capture, lsn, transaction, self.throttle.last_sent());
                capture.incomplete.begin(xid, commit);
                self.overlap.begin(xid, commit);
                self.throttle.began(commit_micros, now.elapsed);
                self.wants_xmin = self.timers.xmin.is_some();
            }
            Message::Commit { end } => {
                if let Some(xid) = self.transactions.commit(capture, end) {
                    self.commits.add(xid);
                }
                self.reached(end);
                // Otherwise the batches of a busy stream would all end inside a transaction.
                if self.owes_boundary.is_some_and(|owes| owes || self.capture.output.is_nearly_full())
                    && self.is_at_boundary()
                {
                    self.commands.push_back(Command::Deliver);
                }
            }
            Message::Origin { lsn, name } => {
                if let Some(open) = &mut self.transactions.open {
                    open.origin = Some((name.into(), lsn as i64));
                }
            }
            Message::Relation(relation) => self.announce(relation, now),
            Message::Logical { transactional: true, lsn, prefix, content } => {
                self.transactions.message_within(capture, lsn, &prefix, owner.slice_ref(content));
            }
            Message::Logical { transactional: false, lsn, prefix, content } => {
                self.transactions.message_alone(capture, lsn, &prefix, owner.slice_ref(content), time);
            }
            Message::Insert(oid, new) => self.change(lsn, owner, oid, Change::Insert(new))?,
            Message::Update(oid, old, new) => self.change(lsn, owner, oid, Change::Update(old, new))?,
            Message::Delete(oid, old) => self.change(lsn, owner, oid, Change::Delete(old))?,
            Message::Truncate(oids) => {
                for oid in oids {
                    if self.rejection.is_none() {
                        self.change(lsn, owner, oid, Change::Truncate)?;
                    }
                }
            }
            Message::Other => {}
        }
        Ok(())
    }

    /// Looks up a mirrored table that a message changes, if its columns are not numbered yet. The message is then handled again.
    fn waits_for_numbers(&mut self, lsn: u64, owner: &Bytes, message: &Message<'_>, now: Now) -> bool {
        let Some(mirror) = self.mirror.as_mut().filter(|_| !self.transactions.is_next_sent(lsn)) else { return false };
        let rows = match message {
            Message::Insert(_, row) | Message::Delete(_, row) => [Some(*row), None],
            Message::Update(_, old, new) => [*old, Some(*new)],
            _ => [None, None],
        };
        let open = self.transactions.open.as_ref();
        for oid in changed_tables(message) {
            let unknown = match mirror.routes.route(&self.capture, *oid, open) {
                Route::Unnumbered(relation) => Some(relation),
                Route::Table(plan) => mirror.routes.check_labels(&mut self.capture, &plan, lsn, rows),
                Route::Dropped => None,
            };
            if let Some(relation) = unknown {
                let row = WaitingRow { lsn, message: owner.clone() };
                let xid = open.map(|open| open.xid);
                self.commands.push_back(self.relations.identify(relation, xid, row, &self.commits, now));
                return true;
            }
        }
        false
    }

    /// The plan of a table; `None` if its changes are not sent.
    fn table(&mut self, oid: u32) -> Result<Option<Arc<Table>>> {
        let Some(mirror) = &mut self.mirror else { return self.relations.table(oid) };
        Ok(match mirror.routes.route(&self.capture, oid, self.transactions.open.as_ref()) {
            Route::Table(table) => Some(table),
            Route::Dropped | Route::Unnumbered(_) => None,
        })
    }

    /// Handles a keepalive: the server has sent everything up to `end`.
    fn keepalive(&mut self, end: u64, time: WallTime) {
        if self.is_in_transaction() {
            return;
        }
        self.throttle.caught_up();
        self.capture.output.emitter.set_time(time.0);
        if self.transactions.idle(&mut self.capture.ledger.log, end, time) {
            self.lag = Duration::ZERO;
        }
        self.reached(end);
    }

    /// Everything that committed up to `end` was streamed.
    fn reached(&mut self, end: u64) {
        self.transactions.reached(end);
        self.capture.incomplete.reached(end);
        self.names.reached = self.names.reached.max(end);
        self.findings.reached = self.findings.reached.max(end);
        if let Some(mirror) = &mut self.mirror {
            mirror.reached = mirror.reached.max(end);
        }
        if let Some(joins) = &mut self.joins {
            joins.reached = joins.reached.max(end);
        }
        // The initial snapshot contains no commit after this position.
        self.capture.ledger.covered.take_if(|covered| end > covered.until);
        self.capture.ledger.read_until.take_if(|until| end >= *until);
        self.reads.scheduler.parts.reached(end);
    }

    fn is_at_boundary(&self) -> bool {
        let is_wanted = self.boundary_at.is_none();
        is_wanted && self.transactions.is_between() && boundary::is_known(&self.capture, &self.reads.loads)
    }

    /// Notes that the shell has dropped the last boundary, and that the next one is due `at` this time.
    pub(crate) fn defer_boundary(&mut self, at: Duration) {
        self.owes_boundary = Some(true);
        self.boundary_at = Some(at);
    }

    fn is_boundary_due(&self) -> bool {
        self.owes_boundary == Some(true) && self.is_at_boundary()
    }

    /// The moment of the stream's position.
    fn moment(&self) -> EventTime {
        self.transactions.moment(&self.capture.ledger.log, self.capture.ledger.log.lsn)
    }

    fn is_in_transaction(&self) -> bool {
        self.transactions.open.is_some()
    }

    /// Whether [`Self::next_command`] may have a command, or the output a notice. It is cheap enough to call after each
    /// message.
    pub(crate) fn needs_shell(&self) -> bool {
        let output = &self.capture.output;
        let has_commands = !self.commands.is_empty()
            || self.uncommitted.is_busy()
            || self.reads.mirrored.overdue.is_some()
            || self.waiting_change.is_some();
        has_commands || output.is_full() || !output.notices.is_empty() || self.wants_xmin || self.may_block()
    }

    fn may_block(&self) -> bool {
        self.capture.ledger.tables.has_named_whole() && self.transactions.is_between()
    }

    /// Starts a round of the periodic jobs.
    pub(crate) fn begin_round(&mut self, elapsed: Duration) {
        (self.chores, self.round_at) = (ROUND, elapsed);
        self.boundary_at.take_if(|at| *at <= elapsed);
    }

    /// Whether frames that have arrived meanwhile may go into the same batch, before the next round.
    pub(crate) fn may_read_on(&self, elapsed: Duration) -> bool {
        self.throttle.paused_until().is_none() && elapsed <= self.round_at + ROUND_AFTER
    }

    /// When a round has to start even if frames are available; `None` within a transaction.
    pub(crate) fn interrupts_at(&self) -> Option<Duration> {
        self.round_due().map(|due| due.max(self.round_at + ROUND_AFTER))
    }

    /// Called when the connection has failed. The only remaining commands deliver the batch.
    pub(crate) fn finish(&mut self) {
        self.is_finished = true;
        self.commands.push_back(Command::Deliver);
    }

    /// When the next job is due that can only be done between two transactions; `None` within a transaction.
    fn round_due(&self) -> Option<Duration> {
        let others = self.reads.deadline().into_iter().chain(self.mirror.as_ref().map(Mirror::deadline));
        let others = others.chain(self.joins.as_ref().map(|joins| joins.due_at)).chain(self.names.deadline());
        self.transactions
            .is_between()
            .then(|| others.chain(self.boundary_at).fold(self.timers.signals.due(), Duration::min))
    }

    /// When the next round has to begin if no frame comes.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        if self.held_until.is_some() {
            return self.held_until;
        }

        let checkpoint = self.has_idle_progress().then(|| self.timers.checkpoint.due());
        let heartbeat = self.timers.heartbeat.map(|timer| timer.due());
        [self.round_due(), checkpoint, heartbeat].into_iter().flatten().min()
    }

    /// Whether the position has advanced past a commit without records, or an offset is owed for another reason.
    fn has_idle_progress(&self) -> bool {
        let ledger = &self.capture.ledger;
        let is_owed = ledger.owes_offset && self.transactions.is_between();
        let moved = ledger.log.commit.unwrap_or(0) > self.delivered_commit || is_owed;
        moved && !self.is_in_transaction() && self.capture.output.batch.records.is_empty()
    }

    /// What the shell has to do next. Fails if a schema change was rejected.
    pub(crate) fn next_command(&mut self, now: Now) -> Result<Option<Command>> {
        let command = self.due_command(now)?;
        self.follow_reads();
        self.reads.report(&mut self.capture);
        let Some(mut command) = command else { return Ok(None) };
        if matches!(command, Command::Deliver | Command::Checkpoint)
            && let Some(mut request) = self.capture.incomplete.next_request()
        {
            request
                .xids
                .extend(self.commits.streamed().iter().chain(self.transactions.open.as_ref().map(|open| &open.xid)));
            self.commands.push_front(command);
            return Ok(Some(Command::Query(Query::Reselect(request))));
        }
        if matches!(command, Command::Deliver | Command::Checkpoint) {
            if self.holds_batch(now) {
                return Ok(None);
            }
            self.held_until = None;
            self.capture.incomplete.settle(&mut self.capture.output);
        }
        if self.capture.config.preset.name.is_some()
            && let Some(lookup) = oversized::check_delivery(&mut self.capture, &mut command)
        {
            self.commands.push_front(command);
            return Ok(Some(lookup));
        }
        Ok(Some(command))
    }

    /// Whether a complete batch stays open instead of being delivered. That ends the round.
    fn holds_batch(&mut self, now: Now) -> bool {
        let is_needed = !self.commands.is_empty() || self.reads.scheduler.parts.parts().next().is_some();
        if !std::mem::take(&mut self.may_hold) || is_needed || self.capture.output.is_nearly_full() {
            return false;
        }

        let until = self.held_until.unwrap_or(now.elapsed + MAX_HOLD);
        if now.elapsed >= until || !self.capture.incomplete.awaits_stream() {
            return false;
        }

        self.held_until = Some(until);
        self.chores = &[];
        self.throttle.grouping.resume();
        true
    }

    fn due_command(&mut self, now: Now) -> Result<Option<Command>> {
        loop {
            if let Some(command) =
                self.commands.pop_front().or_else(|| self.uncommitted.commands.pop_front().map(Command::Spill))
            {
                return Ok(Some(command));
            }
            if let Some(rejection) = self.rejection.take() {
                return Err(rejection);
            }
            if self.is_finished {
                return Ok(None);
            }
            if let Some(command) = self.reads.await_part(&mut self.capture, self.transactions.is_between(), now)? {
                return Ok(Some(command));
            }
            if let Some(row) = self.waiting_change.take() {
                self.message(row.lsn, &row.message, Message::parse(&row.message)?, now)?;
                continue;
            }
            if let Some(command) = self.urgent_command(now) {
                return Ok(Some(command));
            }
            if self.replay(now)? {
                continue;
            }
            let Some((chore, rest)) = self.chores.split_first() else {
                if self.is_in_transaction() || self.reads.scheduler.parts.parts().next().is_some() {
                    self.throttle.grouping.resume();
                } else if self.held_until.is_none() {
                    self.throttle.grouping.drained(now.elapsed);
                }
                if std::mem::take(&mut self.has_read) {
                    self.round_at = now.elapsed + now.elapsed.saturating_sub(self.round_at).min(MAX_STREAM_TURN);
                }
                return Ok(None);
            };
            if matches!(chore, Chore::Rows)
                && self.transactions.is_between()
                && let Some(command) = self.reads.emit(&mut self.capture, true, now)?
            {
                self.has_read = true;
                if now.elapsed > self.round_at + ROUND_AFTER {
                    self.chores = rest;
                }
                return Ok(Some(command));
            }
            self.chores = rest;
            self.do_chore(*chore, now);
        }
    }

    /// A command that must not wait for a round.
    fn urgent_command(&mut self, now: Now) -> Option<Command> {
        if std::mem::take(&mut self.wants_xmin) && self.timers.xmin.as_mut().is_some_and(|timer| timer.fire(now)) {
            return Some(Command::Query(Query::Xmin));
        }
        if self.capture.output.is_full() {
            return Some(Command::Deliver);
        }
        if self.may_block() { self.reads.try_blocking(now) } else { None }
    }

    /// Notifies the mirror of the reads that have begun or ended.
    fn follow_reads(&mut self) {
        if let Some(mirror) = &mut self.mirror {
            for oid in self.reads.mirrored.switched.drain(..) {
                mirror.read_switched(&self.capture, oid);
            }
        }
    }

    /// Whether a running part has room for more rows.
    pub(crate) fn wants_rows(&self, id: PartId) -> bool {
        self.reads.scheduler.parts.wants_rows(id)
    }

    fn do_chore(&mut self, chore: Chore, now: Now) {
        let between = self.transactions.is_between();
        match chore {
            Chore::Heartbeat if self.timers.heartbeat.as_mut().is_some_and(|timer| timer.fire(now)) => {
                let Capture { config, output, .. } = &mut self.capture;
                output.emitter.set_time(now.wall.0);
                output.emitter.heartbeat(&mut output.batch);
                let query = config.events.heartbeat_query.clone().filter(|query| !query.trim().is_empty());
                self.commands.extend(query.map(Query::Heartbeat).map(Command::Query));
            }
            Chore::Deliver if !self.capture.output.batch.records.is_empty() || self.is_boundary_due() => {
                self.may_hold = true;
                self.commands.push_back(Command::Deliver);
            }
            Chore::IdleCheckpoint if self.has_idle_progress() && self.timers.checkpoint.fire(now) => {
                self.commands.push_back(Command::Checkpoint);
            }
            Chore::FetchSignals if between && self.timers.signals.fire(now) => {
                self.commands.push_back(Command::FetchSignals(Channel::Worker));
                if self.capture.config.snapshot.channel("file") {
                    self.commands.push_back(Command::FetchSignals(Channel::File));
                }
                // The names need the listing, which `Joins` requests otherwise.
                if self.joins.is_none() && self.mirror.is_none() {
                    self.commands.push_back(Command::ListMembers);
                }
            }
            Chore::ForgetCommits if self.commits.is_full() => self.commands.push_back(Command::Query(Query::Snapshot)),
            Chore::Mirror if between => {
                self.commands.extend(self.mirror.as_mut().and_then(|mirror| mirror.work(&mut self.capture, now)));
            }
            Chore::Names if between => self.commands.extend(self.names.work(&mut self.capture, now)),
            Chore::Joins if between => {
                let loads = &self.reads.loads;
                self.commands.extend(self.joins.as_mut().and_then(|joins| joins.work(&mut self.capture, loads, now)));
            }
            Chore::Findings if between => self.commands.extend(self.findings.work(&mut self.capture)),
            Chore::Reads if between => {
                let moment = self.moment();
                self.commands.extend(self.reads.work(&mut self.capture, &self.commits, moment, now));
            }
            _ => {}
        }
    }

    /// Takes the result of the last command. The resulting commands precede all others.
    pub(crate) fn handle_response(&mut self, response: Response, now: Now) -> Result<()> {
        let moment = self.moment();
        let capture = &mut self.capture;
        let commands = match response {
            Response::Parents(parents) => Vec::from_iter(self.relations.parents_listed(capture, parents)),
            Response::Described(info) => {
                let row = self.relations.described(capture, info)?;
                self.routes.follow(capture, &self.relations, &mut self.names);

                let Some(row) = row else { return Ok(()) };
                return self.message(row.lsn, &row.message, Message::parse(&row.message)?, now);
            }
            Response::Snapshot(snapshot) => {
                self.commits.forget(&snapshot);
                if self.relations.is_looking_up() {
                    self.relations.snapshot_taken(capture, &snapshot, &self.commits, now)
                } else {
                    self.reads.snapshot_taken(capture, &self.commits, moment, now)
                }
            }
            Response::Uncommitted(count) => {
                self.reads.snapshot_evaluated(capture, self.commits.forget_uncommitted(count), moment, now)
            }
            Response::Opened(opening) => {
                self.has_read = true;
                self.reads.opened(capture, &self.commits, opening, moment, now)?
            }
            Response::Arrived(id, arrival) => {
                let lookup = self
                    .reads
                    .scheduler
                    .parts
                    .part_mut(id)
                    .and_then(|part| oversized::lookup_for(capture, &part.plan, &arrival));
                self.reads.arrived(capture, id, arrival, now)?.into_iter().chain(lookup).collect()
            }
            Response::Mirror(response) => return self.mirror_responded(response, now),
            Response::Reselected(read) => {
                let copies = &capture.planner.copies;
                let from = self.delivered_commit;
                let may_lack_rows = |oid: u32| copies.fed_by(oid.into()).is_some_and(|copy| copy.may_lack_rows(from));
                // A read relies on complete events for the rows that change meanwhile.
                let is_read =
                    |oid: u32| self.reads.scheduler.parts.parts().any(|part| part.plan.source.info.oid == oid);
                let keeps_values = |oid: u32| capture.copies_keep_values && !may_lack_rows(oid) && !is_read(oid);
                let ahead = capture.incomplete.handle_response(
                    read,
                    &mut capture.output,
                    may_lack_rows,
                    keeps_values,
                    now.elapsed,
                )?;
                for oid in capture.incomplete.failed.drain(..) {
                    capture.planner.copies.doubt(oid.into());
                }

                if let Some(delivery) = &ahead {
                    capture.observe(&delivery.records);
                }
                Vec::from_iter(ahead.map(|delivery| Command::DeliverAhead(Box::new(delivery))))
            }
            Response::Block(block) => {
                self.uncommitted.block_read(block);
                Vec::new()
            }
            Response::ReadWhole(mut read) => {
                if let Some(joins) = self.joins.as_mut().filter(|_| capture.ledger.members.is_reading()) {
                    read = joins.read(capture, &mut self.reads.scheduler, read, now);
                    self.overlap = Overlap::new(capture.ledger.covered.as_ref());
                }
                reads::whole_read(capture, read)?
            }
            Response::Names(scan) => {
                self.names.scanned(capture, &mut self.commits, scan, now);
                Vec::new()
            }
            Response::Members(members) => self.members_listed(members, now),
            Response::Outlines(outlines, until) => vec![self.findings.outlined(outlines, until)],
            Response::Writers(until) => {
                if let Some(joins) = &mut self.joins {
                    joins.writers_checked(&mut self.reads.scheduler, until, now);
                }
                Vec::new()
            }
            Response::Signals(channel, signals) => {
                self.signals.fetched(capture, channel, signals);
                self.signals.apply(capture, &mut self.reads)
            }
            Response::Captured(captured) => {
                // Only a new stream announces a resumed table again.
                if self.signals.captured_listed(capture, &captured) {
                    self.rejection.get_or_insert(Error::Stopped);
                }
                self.signals.apply(capture, &mut self.reads)
            }
            Response::RestrictedTables(restricted) => {
                self.reads.grant_checks.checked(capture, &restricted);
                Vec::new()
            }
            Response::Xmin(xmin) => {
                self.transactions.xmin = xmin;
                Vec::new()
            }
            Response::HeartbeatFailed => {
                // Restart the timer, because the query may have taken longer than the interval and must not starve the
                // stream.
                if let Some(timer) = &mut self.timers.heartbeat {
                    timer.restart(now);
                }
                Vec::new()
            }
        };
        for command in commands.into_iter().rev() {
            self.commands.push_front(command);
        }
        Ok(())
    }

    /// Takes the batch for a [`Command::Deliver`], unless it is empty, or for a [`Command::Checkpoint`], which occurs
    /// only between transactions. `published` has the OIDs of the published tables.
    pub(crate) fn take_delivery(
        &mut self,
        command: &Command,
        published: Option<Arc<BTreeSet<u32>>>,
        now: Now,
    ) -> Option<Delivery> {
        let Capture { ledger, output, .. } = &self.capture;
        let mut transaction = None;
        if matches!(command, Command::Deliver) && output.batch.records.is_empty() {
            if !self.is_boundary_due() {
                return None;
            }
        } else if matches!(command, Command::Deliver) {
            self.lag = Duration::from_micros(now.wall.micros().saturating_sub(ledger.log.micros).max(0).unsigned_abs());
            transaction = output.emitter.transaction().cloned();
        }
        self.timers.checkpoint.restart(now);
        self.delivered_commit = ledger.log.commit.unwrap_or(0);
        let position = ledger.position(transaction, published);
        self.owes_boundary = self.owes_boundary.map(|_| !self.is_at_boundary());
        let is_marked = self.owes_boundary == Some(false);
        let boundary = is_marked.then(|| boundary::take(&mut self.capture, &self.reads.loads));
        self.capture.ledger.owes_offset = false;
        self.capture
            .take_delivery(Some(position))
            .map(|delivery| Delivery { boundary: boundary.map(Box::new), ..delivery })
    }

    /// Age of the last delivered change; zero once the stream is idle.
    pub(crate) fn lag(&self) -> Duration {
        self.lag
    }

    /// Changes received since the last call.
    pub(crate) fn take_change_count(&mut self) -> u64 {
        std::mem::take(&mut self.change_count)
    }

    /// How far the incremental snapshot is, if there is one.
    pub(crate) fn incremental_progress(&self) -> Option<IncrementalProgress> {
        self.reads.chunks.progress(&self.capture.ledger.tables)
    }
}
