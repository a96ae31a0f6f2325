//! The stream as a state machine. It passes each input to the part that is responsible, and keeps their wishes in order.
//!
//! The shell drives it so:
//! 1. It gives [`Stream::message`] or [`Stream::keepalive`] each frame.
//! 2. It calls [`Stream::begin_round`] when no frame is at hand, at [`Stream::round_due`] though frames keep coming, and at
//!    [`Stream::deadline`].
//! 3. After each of these it carries out every [`Stream::next_wish`], and gives the results to [`Stream::answer`].

use super::{
    backfill::{self, Backfill},
    capture::Capture,
    changes::Change,
    commits::PendingCommits,
    now::{Now, WallTime},
    output::Delivery,
    overlap::Overlap,
    relations::{Relations, WaitingRow},
    signals::Signals,
    tables::IncrementalProgress,
    timers::Timers,
    transactions::{Transaction, Transactions},
    wish::{Answer, Channel, Query, Wish},
};
use crate::{
    error::{Error, Result},
    lsn::Lsn,
    pgoutput::Message,
};
use levada_connector_api::Bytes;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The jobs that no message causes.
#[derive(Clone, Copy, Debug)]
enum Chore {
    Heartbeat,
    Deliver,
    IdleCheckpoint,
    FetchSignals,
    ForgetCommits,
    Chunk,
}

/// A round does each job at most once, in this order, so that none of them can keep the messages waiting for ever.
const ROUND: &[Chore] =
    &[Chore::Heartbeat, Chore::Deliver, Chore::IdleCheckpoint, Chore::FetchSignals, Chore::ForgetCommits, Chore::Chunk];

/// A running stream.
pub struct Stream {
    /// The state that the stream shares with the snapshots.
    pub capture: Capture,
    transactions: Transactions,
    relations: Relations,
    overlap: Overlap,
    commits: PendingCommits,
    backfill: Backfill,
    signals: Signals,
    timers: Timers,
    wishes: VecDeque<Wish>,
    /// What is left of the round.
    chores: &'static [Chore],
    /// The refusal of a changed table. It ends the stream once the records before it are delivered.
    refusal: Option<Error>,
    /// Whether a transaction has begun since the xmin's timer was looked at.
    wants_xmin: bool,
    /// Position behind the last commit that a delivered offset has.
    delivered_commit: u64,
    /// Age of the last delivered change; zero once the stream is idle.
    lag: Duration,
}

impl Stream {
    /// A stream that begins where the ledger says. `log_end` is the end of the server's log at the reader's start.
    pub fn new(mut capture: Capture, commits: PendingCommits, log_end: Lsn, now: Now) -> Self {
        let resume = capture.ledger.resume();
        let transactions = Transactions::new(&capture.ledger.log, resume.sent, log_end.0);
        capture.output.emitter.resume_transaction(capture.ledger.begin_stream());
        Self {
            transactions,
            relations: Relations::default(),
            overlap: Overlap::new(capture.ledger.covered.as_ref()),
            commits,
            backfill: Backfill::default(),
            signals: Signals::default(),
            timers: Timers::new(&capture.config, now),
            wishes: VecDeque::new(),
            chores: &[],
            refusal: None,
            wants_xmin: false,
            delivered_commit: resume.from,
            lag: Duration::ZERO,
            capture,
        }
    }

    /// Takes the message at `lsn`, which was parsed from `owner`.
    pub fn message(&mut self, lsn: u64, owner: &Bytes, message: Message<'_>, time: WallTime) -> Result<()> {
        let capture = &mut self.capture;
        capture.output.emitter.set_time(time.0);
        match message {
            Message::Begin { commit, commit_micros, xid } => {
                self.transactions.begin(capture, lsn, Transaction { xid, commit, micros: commit_micros, origin: None });
                self.overlap.begin(xid, commit);
                self.wants_xmin = self.timers.xmin.is_some();
            }
            Message::Commit { end } => {
                if let Some(xid) = self.transactions.commit(capture, end) {
                    self.commits.add(xid);
                }
                self.reached(end, time);
            }
            Message::Origin { lsn, name } => {
                if let Some(open) = &mut self.transactions.open {
                    open.origin = Some((name.into(), lsn as i64));
                }
            }
            Message::Relation(relation) => {
                self.signals.announce(&relation, capture.config.snapshot.source_channel());
                let xid = self.transactions.open.as_ref().map(|open| open.xid);
                self.wishes.extend(self.relations.announce(capture, relation, xid));
            }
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
                    if self.refusal.is_none() {
                        self.change(lsn, owner, oid, Change::Truncate)?;
                    }
                }
            }
            Message::Other => {}
        }
        Ok(())
    }

    /// Moves the position to a change, and makes its events unless they are left out.
    fn change(&mut self, lsn: u64, owner: &Bytes, oid: u32, change: Change<'_>) -> Result<()> {
        let (table, capture) = (self.relations.table(oid)?, &mut self.capture);
        let (xid, commit) = self.transactions.open.as_ref().map(|open| (open.xid, open.commit)).unzip();
        if table.as_ref().zip(change.after()).is_some_and(|(table, row)| !table.labels.have(row))
            && let Some(wish) = self.relations.relabel(oid, xid, WaitingRow { lsn, message: owner.clone() })
        {
            self.wishes.push_back(wish);
            return Ok(());
        }
        if self.transactions.was_sent(lsn) {
            return Ok(());
        }
        if capture.shapes.has_announcements() {
            let (at, moment) = ((commit.unwrap_or(0), lsn), self.transactions.moment(&capture.ledger.log, lsn));
            if let Err(refusal) = capture.shapes.before_row(oid, at, &moment, &capture.planner, &mut capture.output) {
                self.refusal = Some(refusal);
                self.wishes.push_back(Wish::Deliver);
                return Ok(());
            }
        }
        capture.ledger.log.pass_change(lsn, change.kind());
        if let Change::Insert(row) = change
            && self.signals.row(oid, row, &mut capture.output)?
        {
            self.wishes.extend(self.signals.follow(capture, &mut self.backfill));
        }
        let Some(table) = table.filter(|table| !self.overlap.leaves_out(oid, table, &change)) else { return Ok(()) };
        if self.overlap.has_exceptions() {
            // The exceptions are not stored, so after a restart all changes have to come.
            capture.ledger.covered = None;
        }
        let moment = self.transactions.moment(&capture.ledger.log, lsn);
        let emitted = change.emit(capture, self.backfill.held.as_mut(), &table, owner, &moment);
        emitted.or_else(|error| capture.output.bad_row(&error))
    }

    /// The server says that it has sent everything up to `end`.
    pub fn keepalive(&mut self, end: u64, time: WallTime) {
        if self.is_in_transaction() {
            return;
        }
        self.capture.output.emitter.set_time(time.0);
        if self.transactions.idle(&mut self.capture.ledger.log, end, time) {
            self.lag = Duration::ZERO;
        }
        self.reached(end, time);
    }

    /// Everything that committed up to `end` was streamed.
    fn reached(&mut self, end: u64, time: WallTime) {
        self.transactions.reached(end);
        // The first snapshot saw nothing that commits from here on.
        self.capture.ledger.covered.take_if(|covered| end > covered.until);
        self.backfill.stream_reached(&mut self.capture, end, time);
    }

    /// Whether a transaction is open.
    pub fn is_in_transaction(&self) -> bool {
        self.transactions.open.is_some()
    }

    /// Whether [`Self::next_wish`] may have a wish, or the output a notice. It is cheap enough to be asked after each message.
    pub fn needs_shell(&self) -> bool {
        let output = &self.capture.output;
        !self.wishes.is_empty() || output.is_full() || !output.notices.is_empty() || self.wants_xmin || self.may_block()
    }

    fn may_block(&self) -> bool {
        self.capture.ledger.tables.has_named_whole() && self.transactions.is_between()
    }

    /// Begins a round of the jobs that no message causes.
    pub fn begin_round(&mut self) {
        self.chores = ROUND;
    }

    /// When the next job is due that can only be done between two transactions; `None` within a transaction.
    pub fn round_due(&self) -> Option<Duration> {
        let signals = self.timers.signals.due();
        self.transactions.is_between().then(|| self.backfill.deadline().map_or(signals, |due| due.min(signals)))
    }

    /// When the next round has to begin if no frame comes.
    pub fn deadline(&self) -> Option<Duration> {
        let checkpoint = self.has_idle_progress().then(|| self.timers.checkpoint.due());
        let heartbeat = self.timers.heartbeat.map(|timer| timer.due());
        [self.round_due(), checkpoint, heartbeat].into_iter().flatten().min()
    }

    /// Whether the position has passed a commit without records, and no offset says so yet.
    fn has_idle_progress(&self) -> bool {
        let moved = self.capture.ledger.log.commit.unwrap_or(0) > self.delivered_commit;
        moved && !self.is_in_transaction() && self.capture.output.batch.records.is_empty()
    }

    /// What the shell has to do next. A table's refused change is the error.
    pub fn next_wish(&mut self, now: Now) -> Result<Option<Wish>> {
        loop {
            if let Some(wish) = self.wishes.pop_front() {
                return Ok(Some(wish));
            }
            if let Some(refusal) = self.refusal.take() {
                return Err(refusal);
            }
            if let Some(wish) = self.urgent_wish(now) {
                return Ok(Some(wish));
            }
            let Some((chore, rest)) = self.chores.split_first() else { return Ok(None) };
            self.chores = rest;
            self.do_chore(*chore, now);
        }
    }

    /// What must not wait for a round.
    fn urgent_wish(&mut self, now: Now) -> Option<Wish> {
        if std::mem::take(&mut self.wants_xmin) && self.timers.xmin.as_mut().is_some_and(|timer| timer.fire(now)) {
            return Some(Wish::Query(Query::Xmin));
        }
        if self.capture.output.is_full() {
            return Some(Wish::Deliver);
        }
        let log = &self.capture.ledger.log;
        if self.may_block() { self.backfill.try_whole(self.transactions.moment(log, log.lsn), now) } else { None }
    }

    fn do_chore(&mut self, chore: Chore, now: Now) {
        let between = self.transactions.is_between();
        match chore {
            Chore::Heartbeat if self.timers.heartbeat.as_mut().is_some_and(|timer| timer.fire(now)) => {
                let Capture { config, output, .. } = &mut self.capture;
                output.emitter.set_time(now.wall.0);
                output.emitter.heartbeat(&mut output.batch);
                let query = config.events.heartbeat_query.clone().filter(|query| !query.trim().is_empty());
                self.wishes.extend(query.map(Query::Heartbeat).map(Wish::Query));
            }
            Chore::Deliver if !self.capture.output.batch.records.is_empty() => self.wishes.push_back(Wish::Deliver),
            Chore::IdleCheckpoint if self.has_idle_progress() && self.timers.checkpoint.fire(now) => {
                self.wishes.push_back(Wish::Checkpoint);
            }
            Chore::FetchSignals if between && self.timers.signals.fire(now) => {
                self.wishes.push_back(Wish::FetchSignals(Channel::Worker));
                if self.capture.config.snapshot.channel("file") {
                    self.wishes.push_back(Wish::FetchSignals(Channel::File));
                }
            }
            Chore::ForgetCommits if self.commits.is_full() => self.wishes.push_back(Wish::Query(Query::Snapshot)),
            Chore::Chunk => self.wishes.extend(self.backfill.try_chunk(&mut self.capture, between, now)),
            _ => {}
        }
    }

    /// Takes the result of the last wish. The wishes that follow from it go before all others.
    pub fn answer(&mut self, answer: Answer, now: Now) -> Result<()> {
        let capture = &mut self.capture;
        let wishes = match answer {
            Answer::Parents(parents) => Vec::from_iter(self.relations.parents_listed(capture, parents)),
            Answer::Described(info) => {
                let Some(row) = self.relations.described(capture, info)? else { return Ok(()) };
                return self.message(row.lsn, &row.message, Message::parse(&row.message)?, now.wall);
            }
            Answer::Snapshot(snapshot) => {
                self.commits.forget(&snapshot);
                if self.relations.is_looking_up() {
                    self.relations.snapshot_taken(capture, &snapshot, &self.commits, now)
                } else {
                    self.backfill.snapshot_taken(capture, &self.commits, now)
                }
            }
            Answer::Uncommitted(count) => self.backfill.judged(capture, count == self.commits.inherited().0.len(), now),
            Answer::Chunk(read) => self.backfill.chunk_read(capture, read, now)?,
            Answer::ReadWhole(read) => backfill::whole_read(capture, read)?,
            Answer::Signals(channel, signals) => {
                self.signals.fetched(capture, channel, signals);
                self.signals.follow(capture, &mut self.backfill)
            }
            Answer::Captured(captured) => {
                self.signals.captured_listed(capture, &captured);
                self.signals.follow(capture, &mut self.backfill)
            }
            Answer::Xmin(xmin) => {
                self.transactions.xmin = xmin;
                Vec::new()
            }
            Answer::HeartbeatFailed => {
                // The query may have taken longer than the interval, and the changes must get their turn.
                if let Some(timer) = &mut self.timers.heartbeat {
                    timer.restart(now);
                }
                Vec::new()
            }
        };
        for wish in wishes.into_iter().rev() {
            self.wishes.push_front(wish);
        }
        Ok(())
    }

    /// Takes the batch out for [`Wish::Deliver`], unless it is empty. `published` has the numbers of the published tables.
    pub fn take_records(&mut self, published: Option<Arc<BTreeSet<u32>>>, now: Now) -> Option<Delivery> {
        if self.capture.output.batch.records.is_empty() {
            return None;
        }
        let age = now.wall.micros().saturating_sub(self.capture.ledger.log.micros).max(0);
        self.lag = Duration::from_micros(age.unsigned_abs());
        self.note_offset(now);
        let position = self.capture.ledger.position(self.capture.output.emitter.transaction().cloned(), published);
        self.capture.take_delivery(Some(position))
    }

    /// Takes the batch out for [`Wish::Checkpoint`], which comes only between two transactions.
    pub fn take_checkpoint(&mut self, published: Option<Arc<BTreeSet<u32>>>, now: Now) -> Option<Delivery> {
        self.note_offset(now);
        let position = self.capture.ledger.position(None, published);
        self.capture.take_delivery(Some(position))
    }

    fn note_offset(&mut self, now: Now) {
        self.timers.checkpoint.restart(now);
        self.delivered_commit = self.capture.ledger.log.commit.unwrap_or(0);
    }

    /// Age of the last delivered change; zero once the stream is idle.
    pub fn lag(&self) -> Duration {
        self.lag
    }

    /// How far the incremental snapshot is, if there is one.
    pub fn incremental_progress(&self) -> Option<IncrementalProgress> {
        self.backfill.progress(&self.capture.ledger.tables)
    }
}
