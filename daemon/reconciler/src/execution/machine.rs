//! The [`Reconciler`]: it turns the facts of a source into commands, and chooses what runs next.

use super::{
    audit::{Auditor, Circumstances},
    command::{Command, Response},
    comparison::{Comparison, Scope},
    logs::{absence::Absences, announcements::AnnouncementRequests, end_markers, refilling::Refilling, resumption},
    readers::ReaderWatch,
    rejection::{Interruption, MAX_RUNS, Rejection},
    request::{Plan, ResyncRequest},
    run::Run,
    run_report::{RunPhase, RunReport},
    schedule::{Batch, Schedule},
    signals::{self, RepeatedSignals},
    survey::{News, Survey},
    turn::Turn,
};
use crate::{
    pipeline::Pipeline,
    planning::{ChangedTable, Check, Consumers, Deletes, ReaderListing, repaired_tables},
};
use levada_status::repairs::Ticket;
use levada_table_sync::{Resumption, TableRecord, change::LogRepair};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The longest pause between two steps of a source.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// While a repair waits for a user, the consumer groups are listed at this interval, because one may be deleted.
const LISTING_INTERVAL: Duration = Duration::from_secs(15);
/// A check is cancelled if one of its tables stops within this time. A longer one is worth waiting for that table.
const SHORT_CHECK: Duration = Duration::from_secs(60);

/// The listings of the consumer groups.
#[derive(Default)]
struct Listing {
    last: ReaderListing,
    received_at: Option<Duration>,
    is_pending: bool,
}

impl Listing {
    /// Takes a listing that has arrived, and returns whether there is one.
    fn receive(&mut self, responses: &[Response], now: Duration) -> bool {
        let readers = responses.iter().find_map(|response| match response {
            Response::Readers(readers) => Some(readers),
            _ => None,
        });
        let Some(readers) = readers.filter(|_| self.is_pending) else { return false };

        let last = readers.clone().map_or(ReaderListing::Failed, |readers| ReaderListing::Found(Arc::new(readers)));
        *self = Self { last, received_at: Some(now), is_pending: false };
        true
    }

    fn request(&mut self, turn: &mut Turn<'_>) {
        if !self.is_pending {
            self.is_pending = true;
            turn.commands.push(Command::ListReaders);
        }
    }
}

/// What a crash loses of one source. Everything in it is either found again or only paces the work.
#[derive(Default)]
struct SourceState {
    run: Option<Run>,
    refilling: Refilling,
    absences: Absences,
    announcement_requests: AnnouncementRequests,
    listing: Listing,
    readers: ReaderWatch,
    announced: News,
    doubt_signals: RepeatedSignals,
    repair_ends: RepeatedSignals,
}

/// An automatic comparison or repair.
struct RunningCheck {
    batch: Batch,
    comparison: Comparison,
    started: Duration,
}

/// Decides on the comparisons and repairs of one worker's sources.
///
/// `now` is the monotonic time since any fixed moment. The commands of one call must be executed before the facts for
/// the same source's next call are gathered.
pub struct Reconciler {
    /// Whether it starts anything that no user has requested.
    is_automatic: bool,
    tickets: Ticket,
    sources: BTreeMap<String, SourceState>,
    schedule: Schedule,
    /// A worker runs one at a time.
    check: Option<RunningCheck>,
    auditor: Auditor,
}

impl Reconciler {
    /// `seed` has to be random, because it makes the ids of runs differ from those of other workers.
    pub fn new(seed: u64, is_automatic: bool) -> Self {
        Self {
            is_automatic,
            tickets: Ticket(seed),
            sources: BTreeMap::new(),
            schedule: Schedule::default(),
            check: None,
            auditor: Auditor::default(),
        }
    }

    /// Whether a resynchronization of a source is running.
    pub fn has_run(&self, source: &str) -> bool {
        self.sources.get(source).is_some_and(|state| state.run.is_some())
    }

    /// The sources that it has state for.
    pub fn sources(&self) -> Vec<String> {
        self.sources.keys().cloned().collect()
    }

    /// The pause until the next steps are due, unless a response arrives first.
    pub fn pause(&self, now: Duration) -> Duration {
        let runs = self.sources.values().filter_map(|state| state.run.as_ref());
        runs.map(|run| run.poll_interval(now)).fold(STEP_INTERVAL, Duration::min)
    }

    /// Decides what one source needs now. `responses` are those that have arrived since its last step.
    pub fn step(&mut self, pipeline: &Pipeline, responses: &[Response], now: Duration) -> Vec<Command> {
        let mut state = self.sources.remove(pipeline.name()).unwrap_or_default();
        let has_new_listing = state.listing.receive(responses, now);
        let consumers = Consumers::of(pipeline).with_readers(state.listing.last.clone());

        let mut tickets = self.tickets;
        let mut turn = Turn {
            pipeline,
            consumers: &consumers,
            responses,
            now,
            tickets: &mut tickets,
            repairs: consumers.repairs.clone().unwrap_or_default(),
            commands: Vec::new(),
            is_outdated: false,
        };

        let mut survey = Survey::of(&consumers);
        survey.publish(&mut turn, &mut state.announced);
        self.schedule.observe(pipeline.name(), std::mem::take(&mut survey.steps));
        state.doubt_signals.send(&mut turn, signals::of_doubts(pipeline, std::mem::take(&mut survey.questions)));

        let run = state.run.as_ref().map(|run| &run.report);
        if self.is_automatic && state.readers.step(&mut turn, run, state.listing.received_at) {
            state.listing.request(&mut turn);
        }

        let is_requested = state.run.as_ref().is_some_and(|run| !run.report.is_automatic);
        self.follow_check(&mut turn, is_requested, &survey.tables);

        let had_run = state.run.is_some();
        state.run = state.run.and_then(|run| run.step(&mut turn, &survey.tables));
        if state.run.is_none() {
            self.schedule.source_idle(pipeline.name(), now);
        }

        let is_refill_read = state.refilling.follow_read(&mut turn, had_run);

        let repaired = repaired_tables(&consumers);
        end_markers::follow(&mut turn, &repaired);
        let may_adopt_gaps = state.refilling.follow_writes(&mut turn);

        let is_waiting = survey.waits_for_user() || survey.waits_for_readers;
        if self.is_automatic && is_waiting && state.listing.received_at.is_some_and(|at| now >= at + LISTING_INTERVAL) {
            state.listing.request(&mut turn);
        }

        if self.is_automatic && consumers.repairs.is_some() {
            state.absences.search(&mut turn);

            // A consumer may have appeared since the last listing (invariant 15).
            if resumption::is_allowed(&consumers) {
                if has_new_listing {
                    resumption::resume(&mut turn, Resumption::Automatic);
                } else if state.listing.received_at.is_none_or(|at| now >= at + resumption::RESEND_INTERVAL) {
                    state.listing.request(&mut turn);
                }
            }
        }

        if self.is_automatic && !had_run && !turn.is_outdated {
            self.start_next(&mut turn, &mut state, is_refill_read || may_adopt_gaps, has_new_listing);
        }

        if self.is_automatic {
            self.audit(&mut turn, &mut state, has_new_listing);
        }

        if consumers.repairs.is_some() {
            state.announcement_requests.send(&mut turn);
            turn.commands.push(Command::StoreRepairs(std::mem::take(&mut turn.repairs)));
        }

        // The stored refills keep these tables reported once the source has written their markers.
        state.repair_ends.send(&mut turn, signals::of_repair_ends(&repaired));

        let Turn { mut commands, is_outdated, .. } = turn;
        commands.extend(is_outdated.then_some(Command::StepAgain));

        self.tickets = tickets;
        self.sources.insert(pipeline.name().to_owned(), state);
        commands
    }

    /// The audit comes last, because it yields to all other work.
    fn audit(&mut self, turn: &mut Turn<'_>, state: &mut SourceState, has_new_listing: bool) {
        let source = turn.pipeline.name();
        let has_check = self.check.as_ref().is_some_and(|running| running.batch.source == source);
        let circumstances = Circumstances { is_busy: has_check || state.run.is_some(), has_new_listing };

        let is_listing_old = state.listing.received_at.is_some_and(|at| turn.now >= at + LISTING_INTERVAL);
        if self.auditor.step(turn, circumstances) || (is_listing_old && self.auditor.is_repairing(source)) {
            state.listing.request(turn);
        }
    }

    /// Cancels a check that must not continue, and notes the end of one.
    fn follow_check(&mut self, turn: &mut Turn<'_>, is_resync_requested: bool, reports: &[ChangedTable]) {
        let pipeline = turn.pipeline;
        let Some(running) = self.check.as_mut().filter(|running| running.batch.source == pipeline.name()) else {
            return;
        };

        if let Some(outcomes) = running.comparison.finish(turn) {
            self.schedule.checked(&running.batch, &outcomes, turn.now);
            self.check = None;
            turn.is_outdated = true;
            return;
        }

        let Some(Check { sink, repair }) = &running.batch.check else { return };
        let mut tables = running.batch.tables();
        tables.extend(running.comparison.renames(pipeline).into_values());

        // A repair yields to a user who resynchronizes the source, or has to confirm one of its tables.
        let is_stopped = reports.iter().any(|report| report.needs_confirmation && tables.contains(&report.table));
        let must_yield = repair.is_some() && (is_resync_requested || is_stopped);

        let records = || pipeline.records.iter().filter(|record| tables.contains(&record.table));
        let is_blocked =
            turn.now < running.started + SHORT_CHECK && records().any(|one| turn.consumers.has_stopped(sink, one));

        let captured = || pipeline.captured().filter(|record| tables.contains(&record.table));
        let has_consent = |record: &TableRecord| {
            let deletes_kept_rows = *repair == Some(Deletes::Any) && turn.consumers.keeps_removed_rows(record);
            turn.consumers.objection_to_plain_repair(record).is_none() && !deletes_kept_rows
        };

        let is_doubted = |record: &TableRecord| {
            if !record.doubts().is_open() {
                return false;
            }

            let facts = turn.consumers.facts(record);
            facts.copies.iter().any(|copy| copy.name == *sink && facts.is_unproven_since_restore(copy))
        };

        // A consumer may have changed its mind, and the source may have reached another server (invariant 15).
        let is_forbidden = pipeline.source.gap.is_some()
            || (repair.is_some() && captured().any(is_doubted))
            || (running.batch.repairs_plain_copies() && !captured().all(has_consent))
            || (running.batch.log_repair().is_some() && records().any(|one| turn.consumers.objection(one).is_some()));

        if must_yield || is_blocked || is_forbidden {
            running.comparison.cancel(&mut turn.commands);
        }
    }

    /// While it `awaits_refill`, rows that are on their way may cover the causes of the next repair.
    fn start_next(&mut self, turn: &mut Turn<'_>, state: &mut SourceState, awaits_refill: bool, has_new_listing: bool) {
        let pipeline = turn.pipeline;
        let source = &pipeline.source;
        if !source.connector.is_working || source.is_taking_snapshot || source.gap.is_some() {
            return;
        }

        let can_check =
            |sink: &str| self.check.is_none() && pipeline.sink(sink).is_some_and(|sink| sink.connector.is_working);
        let Some(batch) = self.schedule.next(pipeline.name(), can_check, turn.now) else { return };

        if batch.check.is_none() && !self.has_room_for(pipeline.name()) {
            return;
        }

        if batch.log_repair().is_some() || batch.repairs_plain_copies() {
            if awaits_refill || !source.has_current_config {
                return;
            }

            // A consumer may have appeared since the last listing (invariant 15).
            if !has_new_listing {
                state.listing.request(turn);
                return;
            }
        }

        match batch.check.clone() {
            Some(check) => self.start_check(turn, batch, &check),
            None => state.run = Some(self.send_rows(turn, &batch)),
        }
    }

    fn start_check(&mut self, turn: &mut Turn<'_>, batch: Batch, check: &Check) {
        let tables = Vec::from_iter(batch.tables());
        let action = if check.repair.is_some() {
            "repairing the copies of changed tables"
        } else {
            "comparing changed tables with their copies"
        };
        turn.announce("verification", format!("{action} in sink {}: {}", check.sink, tables.join(", ")));

        let comparison = Comparison::start(turn, &Scope::of_check(check, tables));
        self.check = Some(RunningCheck { batch, comparison, started: turn.now });
    }

    fn send_rows(&mut self, turn: &mut Turn<'_>, batch: &Batch) -> Run {
        let tables = batch.tables();
        let consumers = turn.consumers;
        let mut records: Vec<_> =
            turn.pipeline.current().filter(|record| tables.contains(&record.table)).cloned().collect();

        // The rows for a new target must not close a change that needs a comparison.
        for record in records.iter_mut().filter(|_| batch.log_repair() == Some(LogRepair::Overwrite)) {
            record.revision = consumers.facts(record).overwritten_revision();
        }

        // The run ends the report of the missed changes, which no user may have seen.
        for record in records.iter().filter(|_| batch.log_repair().is_some()) {
            for loss in consumers.facts(record).losses(record.revision) {
                for log in consumers.logs(record) {
                    turn.remember_lost_history(log.name(), &record.topic, loss);
                }
            }
        }

        let names = Vec::from_iter(tables).join(", ");
        turn.announce("resync", format!("sending the rows of changed tables again: {names}"));
        self.schedule.requested_rows(batch);

        let run = Run::new(turn.tickets.draw().0, Plan::automatic(records), batch.log_repair(), turn.now);
        turn.commands.push(Command::ShowRun(run.report.clone()));
        turn.is_outdated = true;
        run
    }

    fn has_room_for(&self, source: &str) -> bool {
        self.sources.iter().filter(|(name, state)| *name != source && state.run.is_some()).count() < MAX_RUNS
    }

    /// Starts a user's resynchronization in place of an automatic one, or only plans it. Returns its plan.
    pub fn request(
        &mut self,
        pipeline: &Pipeline,
        request: &ResyncRequest,
        now: Duration,
    ) -> Result<(RunReport, Vec<Command>), Rejection> {
        let source = pipeline.name();
        if let Some(halt) = pipeline.source.connector.halt {
            return Err(Interruption::NotRunning(source.to_owned(), halt).into());
        }

        let run = Run::new(self.tickets.draw().0, Plan::requested(pipeline, request)?, None, now);
        let report = run.report.clone();
        if request.dry_run {
            return Ok((RunReport { phase: RunPhase::Ended(None), ..report }, Vec::new()));
        }

        let has_room = self.has_room_for(source);
        let state = self.sources.entry(source.to_owned()).or_default();
        if !has_room || state.run.as_ref().is_some_and(|own| !own.report.is_automatic) {
            return Err(Interruption::Busy(source.to_owned()).into());
        }

        let mut commands = Vec::new();
        if let Some(automatic) = state.run.replace(run) {
            automatic.end(source, Some(Interruption::Cancelled), &mut commands);
        }
        commands.push(Command::ShowRun(report.clone()));
        Ok((report, commands))
    }

    /// Has the resynchronization with this id end at the source's next step, if it is running.
    pub fn cancel(&mut self, source: &str, id: &str) {
        let run = self.sources.get_mut(source).and_then(|state| state.run.as_mut());
        if let Some(run) = run.filter(|run| run.report.id == id) {
            run.is_cancelled = true;
        }
    }

    /// Ends all work for a source that this worker no longer owns.
    pub fn forget(&mut self, source: &str) -> Vec<Command> {
        let mut commands = Vec::new();
        self.schedule.observe(source, Vec::new());
        self.auditor.forget(source, &mut commands);

        if let Some(mut running) = self.check.take_if(|running| running.batch.source == source) {
            running.comparison.cancel(&mut commands);
        }
        if let Some(run) = self.sources.remove(source).and_then(|state| state.run) {
            run.end(source, Some(Interruption::Moved(source.to_owned())), &mut commands);
        }
        commands
    }
}
