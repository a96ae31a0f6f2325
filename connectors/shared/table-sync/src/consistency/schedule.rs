//! The sink's side: decides which records are written together, and which tables are in step (invariant 19).
//!
//! The *members* move from cut to cut in one transaction. Any other table is written on its own between two such transactions,
//! and never beyond the applied cut. So its departure is stored before its first such write, and it can join once it has caught up.

use super::{
    Applied, Bookmark, Cut, Flow, Membership, Reason, Record,
    inbox::{Inbox, Merged},
    lane::{LANE_BYTES, Lane},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The memory of all waiting records (invariant 9).
pub(super) const MAX_BYTES: usize = if cfg!(test) { 4 << 20 } else { 32 << 20 };
/// The turn of the tables that are not members ends if no record arrives for this long.
const MAX_TURN_WAIT: Duration = Duration::from_millis(500);
/// A wait is reported after this time.
const REPORT_AFTER: Duration = Duration::from_secs(20);
/// A member whose records do not arrive for this long leaves, so that the others continue.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The topics that the sink itself knows to be out of step.
pub type Obstacles = BTreeMap<Arc<str>, Reason>;

/// What a target has stored with its last cut.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The last cut that the target has applied.
    pub bookmark: Bookmark,
    /// The topics, each with the reason why it was out of step.
    pub tables: BTreeMap<String, Option<Reason>>,
}

/// What a sink does next.
#[derive(Debug)]
pub enum Action<R> {
    /// Writes records of a table that is not a member, in transactions of their own. No other transaction is open.
    Alone(Arc<str>, Vec<R>),
    /// Writes in the cut's transaction. After a failure, the sink calls [`Schedule::roll_back`].
    Together(Slice<R>),
}

/// A bounded part of a cut's transaction.
#[derive(Debug)]
pub struct Slice<R> {
    /// Whether it begins the transaction.
    pub is_first: bool,
    /// The records by topic.
    pub records: Vec<(Arc<str>, Vec<R>)>,
    /// Set if it ends the transaction. The sink then calls [`Schedule::committed`].
    pub commit: Option<Commit>,
}

/// What a cut's transaction stores besides the rows.
#[derive(Debug)]
pub struct Commit {
    /// The next offset of each topic that it has written.
    pub offsets: Vec<(Arc<str>, i64)>,
    /// The source's position.
    pub applied: Applied,
    /// The cut.
    pub bookmark: Bookmark,
    /// The tables that have changed, by topic.
    pub tables: BTreeMap<String, Membership>,
    /// Whether `tables` replaces all stored ones.
    pub replaces_tables: bool,
}

/// Which tables have made a transaction fail. They leave, and the cut is applied without them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// No table.
    Nobody,
    /// The table of this topic.
    Topic(Arc<str>),
    /// One of the tables that the sink has written.
    Written,
}

/// A long wait, with a topic that it concerns.
#[derive(Debug, PartialEq, Eq)]
pub enum Wait<'a> {
    /// A cut has records that do not arrive.
    Records(&'a str),
    /// No cut covers the next record.
    Cut(&'a str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// There is no current cut.
    Initial,
    /// The current cut's transaction has not begun.
    Pending,
    Open,
    Applied,
}

/// The state of a sink between two rebalances.
#[derive(Debug)]
pub struct Schedule<R> {
    lanes: BTreeMap<Arc<str>, Lane<R>>,
    inbox: Inbox,
    current: Merged,
    phase: Phase,
    /// The tables of the last commit, and whether the target may have others.
    tables: BTreeMap<String, Membership>,
    are_tables_stale: bool,
    resume_offset: Option<i64>,
    /// The records that the other tables may still write before the next cut of a backlog: as many as the members have.
    turn: usize,
    /// How long the current cut has got none of its missing records.
    waited: Duration,
}

impl<R: Record> Schedule<R> {
    /// The schedule of a sink whose consumer begins at the stored `offsets`. `before` is the one from before a rebalance.
    pub fn new(offsets: impl IntoIterator<Item = (Arc<str>, i64)>, stored: &Stored, before: Option<&Self>) -> Self {
        let lane = |(topic, offset): (Arc<str>, i64)| {
            let is_member = stored.tables.get(&*topic).is_some_and(|reason| !reason.is_some_and(Reason::excludes));
            // A stored offset may lie beyond transaction markers, which only the next full cut covers.
            let known = before.and_then(|before| before.lanes.get(&topic)).filter(|lane| lane.next_offset() >= offset);
            let written_end = if is_member { 0 } else { known.map_or(offset, |lane| lane.written_end.min(offset)) };
            (topic, Lane::new(offset, written_end, is_member))
        };
        Self {
            lanes: offsets.into_iter().map(lane).collect(),
            inbox: Inbox::after(stored.bookmark),
            current: Merged::default(),
            phase: Phase::Initial,
            tables: stored
                .tables
                .iter()
                .map(|(topic, reason)| (topic.clone(), Membership { reason: *reason, ..Membership::default() }))
                .collect(),
            turn: 0,
            are_tables_stale: true,
            resume_offset: None,
            waited: Duration::ZERO,
        }
    }

    /// Takes the ids of the topics that the consumer reads.
    pub fn identify(&mut self, id_of: impl Fn(&str) -> Option<String>) {
        for (topic, lane) in &mut self.lanes {
            lane.topic_id = id_of(topic);
        }
    }

    /// Takes the cut at an offset of the cuts' topic.
    pub fn receive_cut(&mut self, offset: i64, cut: Cut) {
        self.inbox.push(offset, cut);
    }

    /// Takes a topic's next records, and the consumer's position after them. They may be repeated.
    pub fn receive(&mut self, topic: &str, records: impl IntoIterator<Item = R>, position: i64) {
        let Some(lane) = self.lanes.get_mut(topic) else { return };
        if lane.is_member && lane.is_incomplete() {
            self.waited = Duration::ZERO;
        }
        for record in records {
            lane.push(record);
        }
        lane.position = lane.position.max(position);
    }

    /// The next action if it is an [`Action::Alone`]. A sink may collect these, and write them at the same time.
    pub fn next_alone(&mut self) -> Option<(Arc<str>, Vec<R>)> {
        if self.phase != Phase::Applied {
            return None;
        }
        let (topic, lane) = self.lanes.iter_mut().find(|(_, lane)| !lane.is_blocked && lane.ready().len() > 0)?;
        self.turn = self.turn.saturating_sub(lane.ready().len());
        Some((Arc::clone(topic), lane.take_ready()))
    }

    /// The next action. After `None`, the sink carries out [`Self::take_flows`], and receives more.
    pub fn next_action(&mut self, obstacles: &Obstacles) -> Option<Action<R>> {
        if let Some((topic, records)) = self.next_alone() {
            return Some(Action::Alone(topic, records));
        }
        let is_behind = |lane: &Lane<R>| !lane.is_blocked && !lane.is_evicted && lane.is_incomplete();
        if self.phase == Phase::Applied
            && self.turn > 0
            && self.inbox.has_backlog()
            && self.lanes.values().any(is_behind)
        {
            return None;
        }
        if matches!(self.phase, Phase::Initial | Phase::Applied) && !self.advance(obstacles) {
            return None;
        }
        self.slice(obstacles).map(Action::Together)
    }

    /// Chooses the next cut and its members. Returns whether there is anything to commit.
    fn advance(&mut self, obstacles: &Obstacles) -> bool {
        let next = self.inbox.pop();
        let is_new = next.is_some();
        match next {
            Some(next) => self.current.merge(next),
            None if self.phase == Phase::Initial => return false,
            None => {}
        }
        let cut = &self.current.cut;
        for (topic, lane) in &mut self.lanes {
            let was_current = lane.is_member || lane.is_caught_up();
            lane.limit = cut.end_offset(topic, lane.topic_id.as_ref());
            let is_allowed = cut
                .tables
                .get(&**topic)
                .is_some_and(|table| !table.reason.iter().chain(obstacles.get(topic)).any(|reason| reason.excludes()));
            lane.is_member = was_current && is_allowed && !lane.is_blocked && Some(lane.written_end) <= lane.limit;
            lane.is_evicted &= !lane.is_incomplete();
        }
        if !self.lanes.is_empty() && (is_new || !self.changed_tables(obstacles).is_empty()) {
            (self.phase, self.waited, self.turn) = (Phase::Pending, Duration::ZERO, 0);
        }
        self.phase == Phase::Pending
    }

    fn changed_tables(&self, obstacles: &Obstacles) -> BTreeMap<String, Membership> {
        let changed = |(topic, table): (&String, &Membership)| {
            let lane = self.lanes.get(&**topic)?;
            let reasons = [obstacles.get(&**topic).copied(), table.reason];
            let reason = reasons.into_iter().flatten().find(|reason| reason.excludes() != lane.is_member);
            let reason = reason.or((!lane.is_member).then_some(Reason::CatchingUp));
            let is_same = |old: &Membership| {
                (&old.table, old.reason, &old.exceptions) == (&table.table, reason, &table.exceptions)
            };
            (self.are_tables_stale || !self.tables.get(topic).is_some_and(is_same))
                .then(|| (topic.clone(), Membership { reason, ..table.clone() }))
        };
        self.current.cut.tables.iter().filter_map(changed).collect()
    }

    fn slice(&mut self, obstacles: &Obstacles) -> Option<Slice<R>> {
        let mut is_complete = true;
        for lane in self.lanes.values_mut().filter(|lane| lane.is_member) {
            // If the transaction has written the table already, the sink rejects that record, and rolls back.
            if lane.rollback_offset.is_none() && lane.ready().any(|(record, _)| record.alters_table()) {
                lane.is_member = false;
            } else {
                is_complete &= !lane.is_incomplete();
            }
        }
        let ready_bytes = |lane: &mut Lane<R>| {
            lane.measure();
            lane.ready().map(|(_, bytes)| bytes).sum::<usize>()
        };
        if !is_complete
            && self.lanes.values_mut().filter(|lane| lane.is_member).map(ready_bytes).sum::<usize>() < LANE_BYTES
        {
            return None;
        }
        let mut records = Vec::new();
        for (topic, lane) in self.lanes.iter_mut().filter(|(_, lane)| lane.is_member && lane.ready().len() > 0) {
            lane.rollback_offset = lane.rollback_offset.or(Some(lane.next_offset()));
            self.turn += lane.ready().len();
            records.push((Arc::clone(topic), lane.take_ready()));
        }
        let is_first = std::mem::replace(&mut self.phase, Phase::Open) == Phase::Pending;
        Some(Slice { is_first, records, commit: is_complete.then(|| self.commit(obstacles)) })
    }

    fn commit(&mut self, obstacles: &Obstacles) -> Commit {
        let Merged { cut, bookmark, .. } = &self.current;
        self.are_tables_stale |= self.tables.keys().any(|topic| !cut.tables.contains_key(topic));
        let written = self.lanes.iter().filter(|(_, lane)| lane.rollback_offset.is_some());
        Commit {
            offsets: written.map(|(topic, lane)| (Arc::clone(topic), lane.next_offset())).collect(),
            applied: Applied { position: cut.position.clone(), time_ms: cut.time_ms },
            bookmark: *bookmark,
            tables: self.changed_tables(obstacles),
            replaces_tables: self.are_tables_stale,
        }
    }

    /// Notes that the transaction has committed.
    pub fn committed(&mut self, commit: Commit) {
        if std::mem::take(&mut self.are_tables_stale) {
            self.tables.clear();
        }
        self.tables.extend(commit.tables);
        (self.phase, self.resume_offset) = (Phase::Applied, Some(self.current.resume_offset));
        for lane in self.lanes.values_mut() {
            lane.rollback_offset = None;
        }
    }

    /// Repeats the current cut. If its commit has succeeded after all, the sink skips the records by their stored offsets.
    pub fn roll_back(&mut self, blame: &Blame) {
        for (topic, lane) in &mut self.lanes {
            lane.is_member &= match blame {
                Blame::Nobody => true,
                Blame::Topic(blamed) => blamed != topic,
                Blame::Written => lane.rollback_offset.is_none(),
            };
            if let Some(offset) = lane.rollback_offset.take() {
                lane.seek(offset);
            }
        }
        if self.is_open() {
            (self.phase, self.are_tables_stale) = (Phase::Pending, true);
        }
    }

    /// Continues a topic that is not a member at `offset`, now or once it is no longer blocked.
    pub fn continue_at(&mut self, topic: &str, offset: i64, is_blocked: bool) {
        if let Some(lane) = self.lanes.get_mut(topic) {
            lane.seek(offset);
            lane.is_blocked = is_blocked;
        }
    }

    /// Notes that the sink has waited for records. Returns whether the open transaction has to be rolled back.
    pub fn wait(&mut self, time: Duration) -> bool {
        if matches!(self.phase, Phase::Initial | Phase::Applied) {
            if time >= MAX_TURN_WAIT {
                self.turn = 0;
            }
            for lane in self.lanes.values_mut() {
                lane.uncovered_for = if lane.has_uncovered() { lane.uncovered_for + time } else { Duration::ZERO };
            }
            return false;
        }
        self.waited += time;
        if self.waited < MAX_WAIT {
            return false;
        }
        self.waited = Duration::ZERO;
        for lane in self.lanes.values_mut() {
            lane.is_member &= !lane.is_incomplete();
        }
        self.is_open()
    }

    /// The wait that users should know of.
    pub fn long_wait(&self) -> Option<Wait<'_>> {
        self.lanes.iter().find_map(|(topic, lane)| {
            if self.waited >= REPORT_AFTER && lane.is_member && lane.is_incomplete() {
                Some(Wait::Records(topic))
            } else {
                (lane.uncovered_for >= REPORT_AFTER).then_some(Wait::Cut(topic))
            }
        })
    }

    /// The commands for the consumer.
    pub fn take_flows(&mut self) -> Vec<Flow> {
        self.lanes.values_mut().for_each(Lane::measure);
        let mut bytes = self.bytes();
        if bytes > MAX_BYTES {
            let mut lanes: Vec<_> = self.lanes.values_mut().collect();
            lanes.sort_by_key(|lane| lane.bytes);
            while bytes > MAX_BYTES
                && let Some(largest) = lanes.pop()
            {
                bytes -= largest.bytes;
                largest.evict();
                bytes += largest.bytes;
            }
        }
        self.lanes.iter_mut().filter_map(|(topic, lane)| lane.take_flow(topic)).collect()
    }

    pub(super) fn bytes(&self) -> usize {
        self.lanes.values().map(|lane| lane.bytes).sum()
    }

    /// Whether the cuts' topic may be read on.
    pub fn wants_cuts(&self) -> bool {
        !self.inbox.is_full()
    }

    /// Whether a cut's transaction is open.
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// The offset below which all records of a topic are committed, or were passed to [`Action::Alone`].
    pub fn settled_offset(&self, topic: &str) -> Option<i64> {
        self.lanes.get(topic).map(|lane| lane.rollback_offset.unwrap_or_else(|| lane.next_offset()))
    }

    /// Where the next task begins to read the cuts.
    pub fn resume_offset(&self) -> Option<i64> {
        self.resume_offset
    }

    /// The tables of the last commit, by topic.
    pub fn tables(&self) -> &BTreeMap<String, Membership> {
        &self.tables
    }
}
