//! Decides which steps a worker runs next. After a restart it begins again, from the stored reviews.

use crate::planning::{Cause, Check, MAX_FAILED_REPAIRS, Step};
use levada_table_sync::{Outcome, Verdict, change::LogRepair};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The pause after a comparison or a failed repair is at least this many times its duration, which bounds the load on the
/// databases.
const PAUSE_FACTOR: u32 = 4;
/// The pause before a step is repeated doubles from the first of these to the second.
const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3600));

/// A table's pauses begin again once no change log has needed its rows for this long, or for its last pause.
const QUIET_TIME: Duration = Duration::from_secs(30);
/// The part of a resynchronization that is spent on signals and commits, and so is no load on the database.
const RUN_OVERHEAD: Duration = Duration::from_secs(10);

impl Step {
    fn log_repair(&self) -> Option<LogRepair> {
        if let Cause::Log(repair) = self.cause { Some(repair) } else { None }
    }

    /// The key of its [`ReadPace`], if it is for a change log.
    fn pace_key(&self, source: &str) -> Option<PaceKey> {
        let sink = self.check.as_ref().map(|check| check.sink.clone());
        self.log_repair().map(|_| (source.to_owned(), self.table.clone(), sink))
    }

    fn is_of_gap(&self) -> bool {
        matches!(self.cause, Cause::Gap(_))
    }

    /// Whether it keeps to its sink's pauses. The repair of a gap does, because a sink that lags can have one gap after another.
    fn is_paced(&self) -> bool {
        self.is_of_gap() || self.check.as_ref().is_some_and(|check| check.repair.is_none())
    }
}

/// Steps that share one run.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The source connector.
    pub source: String,
    /// `None` if the source has to send the rows again.
    pub check: Option<Check>,
    steps: Vec<Step>,
    started: Duration,
}

impl Batch {
    /// The most tables in one run. Every offset of a source lists those that wait for a snapshot.
    pub const MAX_TABLES: usize = 1000;

    /// The kind of its repair, if it is for change logs.
    pub fn log_repair(&self) -> Option<LogRepair> {
        self.steps.first()?.log_repair()
    }

    /// Whether it repairs keyed copies whose source is no mirror.
    pub(crate) fn repairs_plain_copies(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.cause, Cause::PlainCopy(_)))
    }

    /// The qualified names of its tables.
    pub fn tables(&self) -> BTreeSet<String> {
        self.steps.iter().map(|step| step.table.clone()).collect()
    }
}

/// The attempts of a step that is still due.
#[derive(Debug, Default)]
struct Attempts {
    count: u32,
    failed_repairs: u32,
    /// Whether the last one had no result. The table then runs alone, so that it does not keep others from theirs.
    is_undecided: bool,
    has_sent_rows: bool,
    not_before: Duration,
}

impl Attempts {
    fn add(&mut self, now: Duration, min_pause: Duration) {
        self.not_before = now + (RETRY.0 * (1 << self.count.min(12))).min(RETRY.1).max(min_pause);
        self.count += 1;
    }

    /// A gap is first repaired, which sends only the differing rows. If that fails, as without a key, all rows are sent once.
    fn needs_rows(&self, step: &Step) -> bool {
        step.check.is_none() || (step.is_of_gap() && self.failed_repairs > 0 && !self.has_sent_rows)
    }
}

/// A source, a table, and the sink with which that is compared.
type PaceKey = (String, String, Option<String>);

/// Limits how often one table is read for its change logs, whether the reads succeed or not.
#[derive(Debug, Default)]
struct ReadPace {
    reads: Attempts,
    running_since: Option<Duration>,
    expires_at: Duration,
}

impl ReadPace {
    fn add(&mut self, started: Duration, now: Duration) {
        self.reads.add(now, now.saturating_sub(started + RUN_OVERHEAD) * PAUSE_FACTOR);
        self.expires_at = self.reads.not_before + self.reads.not_before.saturating_sub(now).max(QUIET_TIME);
    }
}

/// The part of the [`Reconciler`](crate::Reconciler) that batches, paces and retries the automatic work.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The steps that are due, by source.
    due: BTreeMap<String, BTreeMap<Step, Attempts>>,
    /// When each sink may be compared next.
    pauses: BTreeMap<String, Duration>,
    /// The tables that were recently read for change logs.
    paces: BTreeMap<PaceKey, ReadPace>,
}

impl Schedule {
    /// Replaces the steps that a source's tables need.
    pub fn observe(&mut self, source: &str, steps: Vec<Step>) {
        let mut known = self.due.remove(source).unwrap_or_default();
        if !steps.is_empty() {
            let with_attempts = |step| known.remove_entry(&step).unwrap_or((step, Attempts::default()));
            self.due.insert(source.to_owned(), steps.into_iter().map(with_attempts).collect());
        }
    }

    /// The next run for a source. `can_check` says whether a comparison can start in a sink now. It would wait for a snapshot,
    /// so snapshots come first.
    pub fn next(&self, source: &str, can_check: impl Fn(&str) -> bool, now: Duration) -> Option<Batch> {
        let mut ready = Vec::from_iter(self.due.get(source)?);
        ready.retain(|(_, attempts)| attempts.not_before <= now && attempts.failed_repairs < MAX_FAILED_REPAIRS);
        ready.retain(|(step, _)| self.may_read(source, step, now));
        let check = if let Some(&(first, _)) = ready.iter().find(|(step, attempts)| attempts.needs_rows(step)) {
            ready.retain(|(step, attempts)| attempts.needs_rows(step) && step.log_repair() == first.log_repair());
            None
        } else {
            let is_alone = |(step, attempts): &(&Step, &Attempts)| step.is_alone || attempts.is_undecided;
            let is_paused = |sink: &str| self.pauses.get(sink).is_some_and(|until| *until > now);
            let may_run = |step: &Step| {
                step.check
                    .as_ref()
                    .is_some_and(|Check { sink, .. }| !(step.is_paced() && is_paused(sink)) && can_check(sink))
            };
            ready.sort_by_key(|due| (is_alone(due), due.1.not_before));
            let first = *ready.iter().find(|(step, _)| may_run(step))?;
            ready.retain(|due| due.0 == first.0 || (!is_alone(due) && due.0.check == first.0.check));
            first.0.check.clone()
        };
        let steps = ready.into_iter().take(Batch::MAX_TABLES).map(|(step, _)| step.clone()).collect();
        Some(Batch { source: source.to_owned(), check, steps, started: now })
    }

    /// Notes that the source has been asked to send the rows of a batch.
    pub fn requested_rows(&mut self, batch: &Batch) {
        self.update(batch, |_, attempts| {
            attempts.add(batch.started, Duration::ZERO);
            attempts.has_sent_rows = true;
        });

        for key in batch.steps.iter().filter_map(|step| step.pace_key(&batch.source)) {
            self.paces.entry(key).or_default().running_since = Some(batch.started);
        }
    }

    /// Notes that a source has no resynchronization running.
    pub fn source_idle(&mut self, source: &str, now: Duration) {
        for (_, pace) in self.paces.iter_mut().filter(|((own, ..), _)| own == source) {
            if let Some(started) = pace.running_since.take() {
                pace.add(started, now);
            }
        }

        self.paces.retain(|_, pace| pace.running_since.is_some() || pace.expires_at > now);
    }

    fn may_read(&self, source: &str, step: &Step, now: Duration) -> bool {
        let pace = step.pace_key(source).and_then(|key| self.paces.get(&key));
        pace.is_none_or(|pace| pace.reads.not_before <= now)
    }

    /// Notes the end of a batch's check, with the outcome of each table.
    pub fn checked(&mut self, batch: &Batch, outcomes: &BTreeMap<String, Outcome>, now: Duration) {
        let Some(Check { sink, repair }) = &batch.check else { return };
        let pause = now.saturating_sub(batch.started) * PAUSE_FACTOR;
        self.update(batch, |step, attempts| {
            let verdict = outcomes.get(&step.table).map(|outcome| outcome.verdict).unwrap_or_default();
            // If a gap is still due after an equal result, its copy was compared only in part, as a busy table without a key is.
            let differs = verdict == Verdict::Different || (verdict == Verdict::Equal && step.is_of_gap());
            // An inconclusive repair has mostly waited for a connector, which is no load.
            attempts.add(now, if differs { pause } else { Duration::ZERO });
            // A change log's review counts its failures, because they lead to another step.
            attempts.failed_repairs += u32::from(differs && repair.is_some() && step.log_repair().is_none());
            attempts.is_undecided = !differs && verdict != Verdict::Equal;
        });

        for step in &batch.steps {
            let Some(key) = step.pace_key(&batch.source) else { continue };
            let pace = self.paces.entry(key).or_default();

            // A successful comparison has written only what was needed, so only its duration delays the next one.
            if outcomes.get(&step.table).is_some_and(|outcome| outcome.verdict == Verdict::Equal) {
                pace.reads.count = 0;
            }
            pace.add(batch.started, now);
        }

        self.pauses.retain(|_, until| *until > now);
        if batch.steps.iter().any(Step::is_paced) {
            self.pauses.insert(sink.clone(), now + pause);
        }
    }

    fn update(&mut self, batch: &Batch, change: impl Fn(&Step, &mut Attempts)) {
        for step in &batch.steps {
            if let Some(attempts) = self.due.get_mut(&batch.source).and_then(|due| due.get_mut(step)) {
                change(step, attempts);
            }
        }
    }
}
