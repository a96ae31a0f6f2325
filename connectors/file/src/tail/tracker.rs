//! All files of a task: found, told apart, and read in turns.
//!
//! The task calls [`Tracker::look`] when a hint or the clock says so and [`Tracker::read`] for a
//! batch; the look is in `look`, texts for people are in `tell`. Memory is bounded (invariant 9): a file at rest keeps no bytes, handles and files have
//! limits, and a turn reads one buffer.

mod report;
mod scan;

use super::{
    IdleScan, Notifications,
    copies::Original,
    discovery::{Discovery, Found},
    identity::FileId,
    rotation::{Phase, Waits},
    slot::{Notice, Outcome, Slot, reason},
    tracked_file::ReadError,
};
use crate::text::{Buffers, Line, LineRules};
use levada_connector_api::{
    Checkpoint, ConnectorError, Problem, Result, SourceBatch, SourceRecord, SourceTaskContext, Str,
};
use report::text;
use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// How files are followed.
pub(crate) struct Settings {
    /// Name of the key that holds the path, for error texts.
    pub key: &'static str,
    /// Where to look.
    pub discovery: Discovery,
    /// How lines are made.
    pub rules: LineRules,
    /// Whether compressed files are unpacked.
    pub unpack: bool,
    /// Times of rotation.
    pub waits: Waits,
    /// Half a line is given out when nothing was added for so long.
    pub idle_flush: Option<Duration>,
    /// Most open files.
    pub max_open: usize,
    /// Time between two tries of a file that can't be read.
    pub retry: Duration,
}

/// Where a batch ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Most records.
    pub records: usize,
    /// Bytes of text after which no more are taken.
    pub bytes: usize,
}

/// A file that is done with, remembered for telling its copies.
pub(super) struct Retired {
    /// The path it had.
    pub path: PathBuf,
    /// What a copy is known by.
    pub original: Original,
}

/// A file that may be a copy of one that is still being read.
pub(super) struct Waiting {
    size: u64,
    modified: (i64, i64),
    /// When it last changed.
    since: Duration,
}

/// Makes the record of a line.
pub(crate) type MakeRecord = Box<dyn Fn(&Str, Line) -> SourceRecord + Send>;

/// How a turn ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// A buffer's lines are given out; there may be more.
    Done,
    /// The batch was full before the buffer's lines were.
    Cut,
    /// Nothing is left for now.
    Rest,
}

/// Most retired files that are remembered for telling their copies.
const RETIRED: usize = 256;
/// The files of a task.
pub(crate) struct Tracker {
    pub(super) settings: Settings,
    context: Arc<dyn SourceTaskContext>,
    make: MakeRecord,
    pub(super) slots: BTreeMap<PathBuf, Slot>,
    pub(super) retired: VecDeque<Retired>,
    waiting: HashMap<FileId, Waiting>,
    queue: VecDeque<PathBuf>,
    checkpoints: Vec<Checkpoint>,
    failure: Option<ConnectorError>,
    buffers: Buffers,
    turn: u64,
    told: HashSet<String>,
    look_soon: bool,
    /// Since when there is no file at the only path.
    missing_since: Option<Duration>,
    problems: Vec<Problem>,
    /// Records of the last batch: about as many are expected of the next.
    last_count: usize,
    /// The result of the last complete scan.
    found: Option<Found>,
}

impl Tracker {
    /// Without files yet.
    pub(crate) fn new(settings: Settings, context: Arc<dyn SourceTaskContext>, make: MakeRecord) -> Self {
        Self {
            settings,
            context,
            make,
            slots: BTreeMap::new(),
            retired: VecDeque::new(),
            waiting: HashMap::new(),
            queue: VecDeque::new(),
            checkpoints: Vec::new(),
            failure: None,
            buffers: Buffers::default(),
            turn: 0,
            told: HashSet::new(),
            look_soon: false,
            missing_since: None,
            problems: Vec::new(),
            last_count: 0,
            found: None,
        }
    }

    /// Whether the next look should not wait: a file is done with and its successor is due.
    pub(crate) fn wants_look(&self) -> bool {
        self.look_soon
    }

    /// Lets go of what only busy times need.
    pub(crate) fn rest(&mut self) {
        self.buffers.release();
    }

    /// Hands the periodic scan over to the shared thread, if only a change of the files can give the task work.
    pub(crate) fn suspend(&mut self, interval: Duration, hints: &Notifications) -> Option<Arc<IdleScan>> {
        // An unterminated line is flushed or reported after a while, and only the task's own scan does that (invariant 11).
        let is_idle = |slot: &Slot| {
            slot.lives.len() <= 1
                && slot.unreadable.is_none()
                && slot.lives.iter().all(|life| life.phase == Phase::Following && !life.has_rest())
        };
        let has_work =
            self.look_soon || self.failure.is_some() || !self.queue.is_empty() || !self.checkpoints.is_empty();
        let has_timers = !self.waiting.is_empty() || self.missing_since.is_some() || !self.problems.is_empty();
        if has_work || has_timers || hints.is_raised() || !self.slots.values().all(is_idle) {
            return None;
        }
        let found = self.found.take().filter(|found| found.errors.is_empty())?;
        IdleScan::start(&self.settings.discovery, found, interval, hints.raiser())
    }

    /// Fills a batch: files take turns of one buffer each.
    pub(crate) fn read(&mut self, now: Duration, limits: Limits) -> Result<SourceBatch> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let expected = if self.queue.is_empty() { 0 } else { self.last_count.min(limits.records) };
        let mut batch =
            SourceBatch { records: Vec::with_capacity(expected), checkpoints: std::mem::take(&mut self.checkpoints) };
        let mut bytes = 0;
        while batch.records.len() < limits.records && bytes < limits.bytes {
            let Some(path) = self.queue.pop_front() else { break };
            match self.take_turn(&path, now, limits, &mut batch, &mut bytes) {
                Ok(Turn::Done) => self.queue.push_back(path),
                // First again, so that no more than one file has lines waiting in memory.
                Ok(Turn::Cut) => self.queue.push_front(path),
                Ok(Turn::Rest) => {}
                Err(error) => {
                    let failed = self.failed(&path, &error, now);
                    // What was read before the failure is handed over before it is told.
                    match failed {
                        Some(error) if batch.records.is_empty() => {
                            self.checkpoints = batch.checkpoints;
                            return Err(error);
                        }
                        Some(error) => {
                            self.failure = Some(error);
                            break;
                        }
                        None => {}
                    }
                }
            }
        }
        self.last_count = batch.records.len();
        Ok(batch)
    }

    fn take_turn(
        &mut self,
        path: &Path,
        now: Duration,
        limits: Limits,
        batch: &mut SourceBatch,
        bytes: &mut usize,
    ) -> std::result::Result<Turn, ReadError> {
        let Some(slot) = self.slots.get_mut(path) else { return Ok(Turn::Rest) };
        let Some(life) = slot.lives.front_mut() else {
            slot.ready = false;
            return Ok(Turn::Rest);
        };
        self.turn += 1;
        life.used = self.turn;
        if life.block.is_none() {
            let seen = life.seen;
            let open = life.open(path)?;
            let rules = life.rules(&self.settings.rules);
            if !open || !life.read(&rules, &mut self.buffers)? {
                if life.seen != seen {
                    life.quiet_since = now;
                }
                if life.changed {
                    self.look_soon = true;
                    slot.ready = false;
                    return Ok(Turn::Rest);
                }
                let (torn, finished) = (life.torn, life.finishing);
                (slot.ready, life.flushing) = (false, false);
                self.after_rest(path, torn, finished);
                return Ok(Turn::Rest);
            }
        }
        let rules = life.rules(&self.settings.rules);
        let mut part = life.progress().part;
        let before = batch.records.len();
        let given_out = loop {
            let Some(block) = &mut life.block else { break Ok(Turn::Done) };
            if batch.records.len() >= limits.records || *bytes >= limits.bytes {
                break Ok(if block.rest().is_empty() { Turn::Done } else { Turn::Cut });
            }
            match block.next(&rules, &mut part) {
                Ok(Some(line)) => {
                    *bytes += line.text.len();
                    batch.records.push((self.make)(&slot.name, line));
                }
                Ok(None) => break Ok(Turn::Done),
                Err(error) => break Err(error),
            }
        };
        life.advance(part);
        let damage = life.new_damage();
        if batch.records.len() > before {
            let progress = life.progress().clone();
            batch.checkpoints.push(slot.checkpoint_of_lines(batch.records.len(), &progress));
        }
        if matches!(given_out, Ok(Turn::Done))
            && let Some(life) = slot.lives.front_mut()
        {
            life.finish_block();
        }
        slot.unreadable = None;
        let notices = damage.map(Notice::Damaged).into_iter().collect();
        self.settle(path, Outcome { notices, ..Outcome::default() });
        Ok(given_out?)
    }

    /// A file gave all it has for now.
    fn after_rest(&mut self, path: &Path, torn: bool, finished: bool) {
        let mut outcome = Outcome::default();
        if torn {
            outcome.notices.push(Notice::Torn);
        }
        if finished && let Some(slot) = self.slots.get_mut(path) {
            slot.retire(&mut outcome);
            self.look_soon = true;
        }
        // Offsets found true here go with the next batch, behind all of this one (invariant 7).
        self.settle(path, outcome);
    }

    /// Keeps and tells what a look or a turn led to.
    fn settle(&mut self, path: &Path, outcome: Outcome) {
        let Some(slot) = self.slots.get_mut(path) else { return };
        for original in outcome.retired.into_iter().filter(|original| original.progress.position > 0) {
            if self.retired.len() == RETIRED {
                self.retired.pop_front();
            }
            self.retired.push_back(Retired { path: slot.path.clone(), original });
        }
        self.checkpoints.extend(outcome.checkpoints);
        for notice in outcome.notices {
            let again = matches!(notice, Notice::Missing | Notice::Torn) && slot.told.as_ref() == Some(&notice);
            if !again {
                self.context.warn(&text(&notice, self.settings.key, &slot.name));
                slot.told = Some(notice);
            }
        }
    }

    /// A file can't be read. Alone, it fails the task; among others, it is told and tried again.
    fn failed(&mut self, path: &Path, error: &ReadError, now: Duration) -> Option<ConnectorError> {
        let key = self.settings.key;
        let slot = self.slots.get_mut(path)?;
        slot.ready = false;
        let cause = reason(error);
        let text = format!("`{key}`: {} can't be read: {cause}", slot.name);
        match error {
            ReadError::Line(_) => Some(ConnectorError::data(text)),
            ReadError::Io(_) if matches!(self.settings.discovery, Discovery::Single(_)) => {
                Some(ConnectorError::retriable(text))
            }
            ReadError::Io(_) => {
                slot.blocked_until = now + self.settings.retry;
                slot.unreadable = Some(text.clone());
                let notice = Notice::Unreadable(cause);
                if slot.told.as_ref() != Some(&notice) {
                    self.context.warn(&text);
                    slot.told = Some(notice);
                }
                None
            }
        }
    }
}
