//! The machine: decides the next command, and passes each result to the part that asked for it.

use super::{
    capture::{Capture, Delivery, Notice},
    changes::{Changes, OVERFULL},
    command::{CatalogScan, Channel, Command, Listed, ReadResponse},
    ddl,
    history::History,
    incremental,
    job::{JobId, Outcome},
    read_requests,
    reads::Reads,
    scans,
    signals::Signals,
    start::{Resume, ServerFacts, start_at},
    table_change::TableChange,
    timers::{Duty, Now, Timers},
    topics,
    transactions::{Step, Transactions},
};
use crate::{
    binlog::{Body, Decoder, TableName, Xid},
    config::{SnapshotMode, SourceConfig},
    error::{Error, Result},
    event::{EventTime, Origin},
    flavor::Flavor,
    net::DumpStart,
    offset::{Emitted, Offset, WholeReads},
    position::{LogPosition, Position},
    table::{Definition, Scope},
};
use levada_connector_api::{Bytes, Config, Diagnostic, SourceOffset, SourcePartition, TaskSignal, cluster::Cluster};
use levada_connector_debezium::{
    config::allows_at_least_once,
    envelope::SnapshotMark,
    gap_wait::{FoundGap, Mismatch},
    offset::partition,
    redaction::is_redaction,
};
use levada_table_format::calls::Marking;
use levada_table_sync::{
    FormerTables, Resumption, StreamGap,
    consistency::{Boundary, Reason},
    history::KeptTopic,
    source::is_successor,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The pause of a machine that has nothing to do.
const IDLE: Duration = Duration::from_millis(100);

/// Where a machine begins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restart {
    /// The offset to resume from; `None` if there is none yet.
    pub offset: Option<SourceOffset>,
    /// Whether this run of the task has delivered that offset, so that `snapshot.mode=always` has had its effect.
    pub is_own: bool,
    /// The offsets of the tables' identities and histories that belong to it, by the text of their partitions.
    pub states: BTreeMap<String, (SourcePartition, SourceOffset)>,
    /// The consent to continue after a gap.
    pub resumption: Option<Resumption>,
    /// The last one that a shell of this task has found.
    pub mismatch: Option<Mismatch>,
}

/// The source's state between two commands.
pub(crate) struct Machine {
    capture: Capture,
    transactions: Transactions,
    changes: Changes,
    reads: Reads,
    signals: Signals,
    timers: Timers,
    flavor: Flavor,
    /// Decodes the stream, while there is one.
    decoder: Option<Decoder>,
    /// Whether the decoder has got an event since the last step.
    has_new_event: bool,
    /// How to request the first stream, as long as the offset's position is not one in this server's binlog.
    first_start: Option<DumpStart>,
    /// The stored position, if this server wrote it and has purged its file: the binlog is still the same one.
    purged: Option<LogPosition>,
    /// See [`Restart::resumption`]. It covers one gap.
    resumption: Option<Resumption>,
    /// Set if the binlog was found not to lead to the stored position, although no file was purged.
    mismatch: Option<Mismatch>,
    /// Whether the offset counts events in Debezium's way, which this source does not store.
    is_foreign_count: bool,
    /// The tables without a key whose events a failover repeats, until they are reported.
    resent: BTreeSet<String>,
    /// Whether the transaction that a failover has interrupted has yet to end.
    is_resending: bool,
    /// The position of the last delivered offset.
    delivered: Option<LogPosition>,
    /// The end of the binlog when this machine began.
    backlog_end: LogPosition,
    /// See [`ServerFacts::ahead_micros`].
    ahead_micros: i64,
    lag: Duration,
    is_done: bool,
}

impl Machine {
    /// Checks the server and the stored offset.
    pub(crate) fn new(
        config: &SourceConfig,
        raw: &Config,
        origin: &Origin,
        facts: &ServerFacts,
        restart: &Restart,
    ) -> Result<Self> {
        let stored = restart.offset.as_ref().map(|stored| Offset::from_stored(stored, facts.flavor)).transpose();
        let stored =
            stored.map_err(|reason| Error::Setup(format!("the stored offset cannot be used: {reason}; reset it")))?;
        let is_new = stored.as_ref().is_none_or(|offset| offset.is_snapshot_lost);
        let offsets: Vec<_> = restart.states.values().cloned().collect();
        let states: Vec<_> = offsets.iter().filter(|(stored, _)| !is_redaction(stored)).cloned().collect();
        let mut history = History::new(config, restart.offset.as_ref(), &states);
        history.tracker.inherit(FormerTables::of(raw).into_topics());
        history.recoveries = Cluster::of(raw).unwrap_or_default().recoveries;
        history.was_interrupted =
            stored.as_ref().is_some_and(|at| facts.resumes_after_interruption(&at.position, config));
        // Unlike a slot, nothing on the server shows whether an earlier run has sent rows.
        let may_have_sent = allows_at_least_once(raw) || (stored.is_none() && is_successor(raw));
        if let Some(copies) = history.tracker.copies.as_mut().filter(|_| may_have_sent) {
            copies.assume_sent_rows();
        }
        let capture = Capture::new(config, raw, origin, facts.identity.clone(), stored.unwrap_or_default(), history);
        let mut machine = Self {
            reads: Reads::new(&capture),
            capture,
            transactions: Transactions::new(config, facts.flavor, facts.identity.clone()),
            changes: Changes::new(facts.variable("lower_case_table_names") == "1"),
            signals: Signals::default(),
            timers: Timers::new(config),
            flavor: facts.flavor,
            decoder: None,
            has_new_event: false,
            first_start: None,
            purged: None,
            resumption: restart.resumption,
            mismatch: None,
            is_foreign_count: false,
            resent: BTreeSet::new(),
            is_resending: false,
            delivered: None,
            backlog_end: facts.files.last().cloned().unwrap_or_default(),
            ahead_micros: facts.ahead_micros,
            lag: Duration::ZERO,
            is_done: false,
        };
        let Capture { history, planner, notices, .. } = &mut machine.capture;
        // A preview has no offsets, and its configuration has the state.
        let prefix = &config.capture.topic_prefix;
        let position = restart.offset.clone().map(|offset| (partition(prefix), offset));
        let offsets: Vec<_> = offsets.into_iter().chain(position).collect();
        if !offsets.is_empty() {
            planner.scope.filters.redaction.load(prefix, &offsets);
        }
        planner.scope.filters.topics.load(&config.capture.topic_prefix, &states);
        notices.push(Notice::Problems("redaction", planner.scope.filters.redaction.diagnostics()));
        planner.scope.databases_at_start.clone_from(&facts.databases);
        history.cascades.watch(&history.tracker, &BTreeMap::new(), &mut planner.scope);
        let faults = facts.faults(machine.scope());
        if config.streams() && !faults.is_empty() {
            return Err(Error::Setup(faults.iter().map(ToString::to_string).collect::<Vec<_>>().join(". Also, ")));
        }
        let mode = config.initial.mode;
        if is_new && mode == SnapshotMode::Recovery {
            return Err(Error::Setup(
                "snapshot.mode=recovery needs a stored offset; use initial or no_data".to_owned(),
            ));
        }
        machine.signals.check_selection(&mut machine.capture);
        if is_new || (mode == SnapshotMode::Always && !restart.is_own && machine.capture.offset.initial.is_none()) {
            machine.start_over((is_new && !states.is_empty()).then_some(false));
        } else if config.streams() {
            let position = &machine.capture.offset.position;
            let mismatch = Mismatch { log: facts.identity.to_string(), position: position.log.to_string() };
            let has_mismatched = restart.mismatch.as_ref() == Some(&mismatch);
            machine.purged = (facts.has_purged(position) && !has_mismatched).then(|| position.log.clone());

            match facts.resume(position, config)? {
                Resume::At(_) if has_mismatched => machine.gap(&format!(
                    "the server's binlog did not lead to {}, and has grown past it since: it was reset or restored",
                    mismatch.position
                ))?,
                Resume::At(start) => machine.resume(start, facts.files.last()),
                Resume::Gap(reason) => {
                    machine.mismatch = machine.purged.is_none().then_some(mismatch);
                    machine.gap(&reason)?;
                }
            }
        }
        incremental::report(&mut machine.capture);
        Ok(machine)
    }

    /// `end` is the end of the server's binlog.
    fn resume(&mut self, start: DumpStart, end: Option<&LogPosition>) {
        let offset = &mut self.capture.offset;
        let is_foreign = offset.position.server.is_none();
        let is_elsewhere = !is_foreign && offset.position.server.as_ref() != Some(&self.capture.server);
        let is_resent = is_elsewhere && offset.is_in_transaction();
        // Debezium also counts events outside of transactions, and another server may divide rows into other events.
        if is_elsewhere || (is_foreign && offset.emitted <= Emitted { events: 1, rows: 0 }) {
            offset.emitted = Emitted::default();
        }
        if is_elsewhere {
            offset.read_until = None;
            offset.repeats_until = offset.repeats_until.as_ref().and(end).cloned();
        }
        if self.flavor == Flavor::MariaDb && matches!(start, DumpStart::Gtids(_)) {
            offset.interleaved_until = end.cloned();
        }
        self.transactions.interleaved_until.clone_from(&offset.interleaved_until);
        self.resent = if is_resent { std::mem::take(&mut offset.keyless) } else { BTreeSet::new() };
        let (config, is_in_transaction) = (&self.capture.config, offset.is_in_transaction());
        let count = offset.transaction.take();
        self.capture.emitter.transaction = count.filter(|_| is_in_transaction && config.events.transaction_metadata);
        self.is_foreign_count =
            is_foreign && is_in_transaction && self.flavor == Flavor::MariaDb && config.binlog.include_query;
        self.transactions.counts_annotations = self.is_foreign_count;
        if is_resent {
            self.is_resending = true;
            let text = "the first events of one transaction are sent again, because the server is another one";
            self.capture.warn(text.to_owned());
            self.capture.notices.push(Notice::Problems("failover", vec![Diagnostic::note(text)]));
        }
        let is_located = !is_foreign && matches!(start, DumpStart::Position { .. });
        self.first_start = (!is_located).then_some(start);
    }

    /// Begins with the initial snapshot, whose view gives the stream its position.
    /// After a `gap`, its value says whether the binlog may be another one than before.
    fn start_over(&mut self, gap: Option<bool>) {
        let capture = &mut self.capture;
        capture.history.start_over(gap);
        capture.plans.clear();
        self.reads.parts.cancel(capture, |_, _| true);
        capture.history.cascades.relink(Arc::default(), &mut capture.jobs);
        capture.jobs.streamed = None;
        let has_run = gap.is_some() || capture.offset != Offset::default() || capture.config.preset.replaces_targets;
        let truncates_all = has_run && capture.config.snapshot.resyncs_new_tables();
        let Offset { signals, selection, clock, mut refills, .. } = std::mem::take(&mut capture.offset);
        if truncates_all {
            refills.note_gap();
        }
        let initial = Some(WholeReads { truncates_all, ..WholeReads::all(!capture.config.snapshots_rows()) });
        capture.offset = Offset { clock, initial, refills, selection, signals, ..Offset::default() };
        capture.emitter.end(0);
        self.changes.end();
        capture.commands.extend([Command::Disconnect, Command::Sleep(capture.config.snapshot.delay)]);
        self.reads = Reads::new(capture);
        self.reads.parts.report(capture);
        self.reads.places_stream = true;
        self.transactions.restart(Position::default(), true);
        self.transactions.interleaved_until = None;
        self.is_resending = false;
        (self.first_start, self.is_foreign_count) = (None, false);
    }

    /// Called when the server lacks changes that follow the offset.
    pub(crate) fn gap(&mut self, reason: &str) -> Result<()> {
        let is_purged = self.purged.take().is_some_and(|purged| purged == self.capture.offset.position.log);
        let has_snapshot = self.capture.config.snapshots_after_gap();

        if self.capture.config.preset.is_changes() && !(has_snapshot && is_purged) {
            let gap = if is_purged { StreamGap::Missed } else { StreamGap::Diverged };
            let found =
                FoundGap { gap, reason: format!("changes are missing: {reason}"), mismatch: self.mismatch.take() };
            if !found.is_covered_by(self.resumption.take()) {
                return Err(Error::AwaitsResumption(found));
            }
            if !has_snapshot {
                self.capture.warn(format!("{}; the stream resumes after the gap", found.reason));
                self.skip_gap(!is_purged);
                return Ok(());
            }
        }

        if !has_snapshot {
            let text = format!(
                "changes are missing: {reason}. Set snapshot.mode=when_needed, which takes a new snapshot and reports \
                 the gap until the copies are repaired. A snapshot does not show the rows that were deleted meanwhile"
            );

            // Another server may be a replica that catches up with the same changes.
            let is_same_server = self.capture.offset.position.server.as_ref() == Some(&self.capture.server);
            return Err(match self.mismatch.take() {
                Some(mismatch) if is_same_server => Error::Restored(text, mismatch),
                _ => Error::Gap(text),
            });
        }
        self.capture
            .warn(format!("changes are missing, so the tables are read again; deletes in the gap are lost: {reason}"));
        self.start_over(Some(!is_purged));
        Ok(())
    }

    /// Resumes at the end of the binlog, and leaves the repair of the tables to the worker.
    fn skip_gap(&mut self, has_diverged: bool) {
        // An unfinished read relies on the stream having every change since it began, so it begins again.
        let Offset { initial, blocking, loads, .. } = &self.capture.offset;
        let is_in_snapshot = initial.as_ref().is_some_and(|queue| !queue.omits_rows);
        let requests = blocking.iter().flat_map(|queue| &queue.tables).filter(|request| request.filter.is_none());
        let unfinished: BTreeSet<_> =
            requests.map(|request| &request.table).chain(loads.values().map(|load| &load.table)).cloned().collect();

        self.start_over(Some(has_diverged));
        if is_in_snapshot {
            return;
        }

        self.capture.offset.initial = Some(WholeReads::all(true));
        for table in unfinished {
            read_requests::request_resync(&mut self.capture, table, true);
        }
        self.reads.parts.report(&mut self.capture);
    }

    /// Takes what the worker lets a change log write.
    pub(crate) fn set_marking(&mut self, marking: Option<Marking>) {
        self.capture.announcer.set_marking(marking);
        self.capture.history.tracker.set_announced(self.capture.announcer.is_enabled());
    }

    pub(crate) fn scope(&self) -> &Scope {
        &self.capture.planner.scope
    }

    /// Advances until the shell has something to do.
    pub(crate) fn next_command(&mut self, now: Now) -> Result<Command> {
        self.capture.emitter.now = now.nanos;
        while let Some(table) = self.resent.pop_first() {
            self.capture.report_repeats(&table, "a failover has interrupted their transaction");
        }
        loop {
            if let Some(command) = self.capture.jobs.commands.pop_front().or_else(|| self.capture.commands.pop_front())
            {
                if matches!(command, Command::Connect(_) | Command::Disconnect | Command::FindPrepared(..)) {
                    self.decoder = None;
                }
                return Ok(command);
            }
            match self.advance(now) {
                Ok(Some(command)) => return Ok(command),
                Ok(None) => {}
                Err(Error::Gap(reason)) => self.gap(&reason)?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Takes one step. A command for the shell is either returned or queued.
    fn advance(&mut self, now: Now) -> Result<Option<Command>> {
        if self.signals.is_busy() {
            self.signals.apply(&mut self.capture, &mut self.reads);
            return Ok(None);
        }
        let is_between = !self.capture.offset.is_in_transaction();
        if self.capture.is_full(if is_between { 1 } else { OVERFULL }) {
            return Ok(Some(Command::Deliver));
        }
        if self.decoder.is_some()
            && let Some(duty) = self.timers.take_due(now)
        {
            return Ok(self.duty(duty));
        }

        // The scans and reads had their turn before the event was requested, and have the next one once it is decoded.
        let has_new_event = std::mem::take(&mut self.has_new_event);
        if is_between && !self.changes.is_open() && !has_new_event {
            let is_located = self.is_located();
            let (capture, reads) = (&mut self.capture, &mut self.reads);
            scans::step(capture, is_located, reads.places_stream, now)?;
            if capture.commands.is_empty() {
                reads.step(capture, is_located, now);
            }
        }
        let waits = self.reads.parts.relieve(&mut self.capture, now);
        if !self.capture.commands.is_empty() || !self.capture.jobs.commands.is_empty() {
            return Ok(None);
        }
        if waits {
            return Ok(Some(Command::AwaitJobs));
        }
        if self.reads.places_stream || !self.capture.config.streams() {
            self.is_done = self.capture.offset.initial.is_none();
            return Ok(Some(if self.is_done { Command::Deliver } else { Command::Sleep(IDLE) }));
        }
        let Some(decoder) = &mut self.decoder else {
            let position = self.capture.offset.position.clone();
            let start = self.first_start.clone().unwrap_or_else(|| start_at(&position.log));
            self.transactions.restart(position, matches!(start, DumpStart::Position { .. }));
            return Ok(Some(Command::Connect(start)));
        };
        if let Some(step) = self.transactions.steps.pop_front() {
            return self.apply(step, now).map(|()| None);
        }
        let event =
            decoder.next().map_err(|source| Error::Binlog { position: decoder.place(), source: Box::new(source) })?;
        let Some(event) = event else { return Ok(Some(Command::Receive)) };
        if matches!(event.body, Body::Heartbeat) {
            self.lag = Duration::ZERO;
        }
        self.transactions.push(event, decoder.file(), decoder.position(), &mut self.capture.planner.scope)?;
        Ok(None)
    }

    /// Whether the offset's file and position are known to be those of this server.
    fn is_located(&self) -> bool {
        self.first_start.is_none() || !self.capture.config.streams()
    }

    fn apply(&mut self, step: Step, now: Now) -> Result<()> {
        let server_micros = now.nanos / 1000 + self.ahead_micros;
        let capture = &mut self.capture;
        match step {
            Step::Advance(position) => {
                // The count of emitted events would otherwise skip those of another transaction.
                if capture.offset.has_lost_transaction(&position) {
                    return Err(Error::Gap(format!(
                        "the binlog lacks the transaction at {}, which was partly sent: the server was restored, or a \
                         crash cut the file",
                        capture.offset.position.log
                    )));
                }

                // The file's creation time has to be stored too, even if the server stays idle.
                self.delivered.take_if(|_| position.file_created != capture.offset.position.file_created);
                (capture.offset.position, self.first_start) = (position, None);
            }
            Step::Repeats(end) => capture.offset.repeats_until = capture.offset.repeats_until.take().max(Some(end)),
            Step::Begin(mut header) => {
                if let Some(micros) = commit_time(header.logged_micros, &self.backlog_end, capture, server_micros) {
                    header.moment.micros = micros;
                    header.has_commit_time = true;
                }
                self.changes.begin(header, capture);
            }
            Step::Item(item) => {
                if let Some(rest) = self.changes.apply(item, capture, &mut self.reads, &mut self.signals)? {
                    self.transactions.steps.push_front(Step::Item(rest));
                }
            }
            Step::End { position, micros, logged_micros, server_id } => {
                // A transaction without captured changes advances the clock too, since later ones were committed after it.
                let committed = if self.changes.is_open() {
                    capture.offset.clock.0
                } else {
                    commit_time(logged_micros, &self.backlog_end, capture, server_micros)
                };
                let micros = committed.unwrap_or(micros);

                capture.emitter.end(micros);
                if self.changes.end() {
                    capture.jobs.streamed = Some(position.log.clone());
                }
                let offset = &mut capture.offset;
                for end in [&mut offset.read_until, &mut offset.repeats_until, &mut offset.interleaved_until] {
                    end.take_if(|end| *end <= position.log);
                }
                offset.keyless.clear();
                self.is_resending = false;
                (offset.position, offset.emitted) = (position, Emitted::default());
                (offset.ts_sec, offset.server_id) = (Some(micros.div_euclid(1_000_000)), Some(server_id.into()));
                (self.first_start, self.is_foreign_count) = (None, false);
                self.lag = Duration::from_micros((now.nanos / 1000).saturating_sub(micros).max(0).unsigned_abs());
            }
            Step::Run(command) => capture.commands.push_back(command),
        }
        Ok(())
    }

    /// Does what a timer asks for.
    fn duty(&mut self, duty: Duty) -> Option<Command> {
        let (is_located, capture) = (self.is_located(), &mut self.capture);
        let log = &capture.offset.position.log;
        match duty {
            Duty::Checkpoint => {
                let has_progress = self.delivered.as_ref() != Some(log) || self.reads.parts.lingering.is_some();
                (has_progress && !self.changes.is_open()).then_some(Command::Deliver)
            }
            Duty::Signals(channel) => (!self.is_foreign_count).then_some(Command::FetchSignals(channel)),
            Duty::Probe => is_located.then_some(Command::Probe),
            Duty::MeasureLag => is_located.then(|| Command::MeasureLag(log.clone())),
            Duty::Heartbeat => {
                capture.emitter.heartbeat();
                capture
                    .config
                    .events
                    .heartbeat_query
                    .clone()
                    .filter(|sql| !sql.trim().is_empty())
                    .map(Command::Heartbeat)
            }
        }
    }

    /// Called when a stream has been requested.
    pub(crate) fn connected(&mut self, start: &DumpStart, has_checksums: bool) {
        let skipped = start.unreachable_position();
        if let Some(bytes) = skipped {
            let text =
                format!("the position is beyond 4 GiB, so the first {bytes} bytes of its binlog file are read again");
            self.capture.notices.push(Notice::Info(text));
        }
        let decoder = Decoder::new(self.flavor, has_checksums, self.capture.config.binlog.max_event_bytes as usize);
        self.decoder = Some(decoder.skipping_to(skipped));
    }

    /// Takes an event of the stream.
    pub(crate) fn received(&mut self, event: Bytes) {
        if let Some(decoder) = &mut self.decoder {
            decoder.push(event);
            self.has_new_event = true;
        }
    }

    /// Where the stream is, for an error.
    pub(crate) fn place(&self) -> String {
        self.decoder.as_ref().map(Decoder::place).unwrap_or_default()
    }

    /// The tables whose definitions will be needed, among those of the received events and the `buffered` ones.
    pub(crate) fn unplanned_tables(&self, buffered: impl Iterator<Item = TableName>) -> BTreeSet<TableName> {
        let mut names: BTreeSet<_> = self.transactions.upcoming_tables().chain(buffered).collect();
        names.retain(|name| {
            let key = (name.database.as_str().into(), name.table.as_str().into());
            !self.capture.plans.contains_key(&key) && self.scope().has_table(name)
        });
        names
    }

    pub(crate) fn described(&mut self, name: TableName, definition: Option<Definition>) {
        self.capture.definitions.insert(name, definition);
    }

    pub(crate) fn vanished_found(&mut self, names: BTreeSet<TableName>) {
        self.capture.history.vanished = Some(names);
    }

    pub(crate) fn part_checked(&mut self, vanished: &BTreeSet<TableName>) {
        if self.capture.planner.scope.vanished(vanished) {
            self.capture.discard_plans();
        }
    }

    pub(crate) fn names_listed(&mut self, names: BTreeSet<TableName>) {
        self.capture.history.names = Some(names);
    }

    pub(crate) fn tables_listed(&mut self, tables: &[Listed]) -> Result<()> {
        self.signals.tables_listed(tables, &mut self.capture)
    }

    pub(crate) fn scanned(&mut self, scan: Result<CatalogScan>, now: Now) -> Result<()> {
        scans::scanned(scan, &mut self.capture, now)
    }

    pub(crate) fn signals_fetched(&mut self, channel: Channel, signals: Vec<TaskSignal>) {
        self.signals.fetched(channel, signals, &mut self.capture);
    }

    /// Takes the start of the transaction that prepared `xid`, unless the binlog no longer has it.
    pub(crate) fn prepared_found(&mut self, xid: &Xid, start: Option<LogPosition>) -> Result<()> {
        let start = match start {
            Some(start) => start,
            None if self.capture.config.snapshots_after_gap() => {
                return self.gap(&format!("the server has purged the rows of XA transaction {xid}"));
            }
            None => {
                self.capture
                    .reject(format!("XA transaction {xid} was committed, but the server has purged its rows"))?;
                let after = self.transactions.skip_prepared();
                let moment = EventTime::at(after.clone(), 0, SnapshotMark::Streaming);
                ddl::table_changed(&TableChange::Unlogged(None), &moment, &mut self.capture, &mut self.reads);
                after
            }
        };
        self.capture.commands.push_back(Command::Connect(start_at(&start)));
        Ok(())
    }

    pub(crate) fn read(&mut self, response: ReadResponse, now: Now) -> Result<()> {
        self.reads.respond(response, &mut self.capture, now)
    }

    /// Takes the result of a job.
    pub(crate) fn finished(&mut self, job: JobId, outcome: Outcome, now: Now) -> Result<()> {
        let Capture { history, jobs, .. } = &mut self.capture;
        if !history.cascades.lookback.owns(job) {
            return self.reads.parts.finished(job, outcome, &mut self.capture, now);
        }
        history.cascades.finished(outcome, &history.tracker, jobs, now);
        Ok(())
    }

    pub(crate) fn topics_approved(&mut self, approved: &BTreeSet<KeptTopic>) {
        topics::approved(approved, &mut self.capture);
    }

    pub(crate) fn record_limit_found(&mut self, topic: Arc<str>, bytes: Option<usize>) {
        self.capture.record_limits.found(topic, bytes);
    }

    /// Whether the batch has records that should not wait for the next checkpoint.
    pub(crate) fn has_records(&self) -> bool {
        self.capture.emitter.batch.records.len() > self.reads.parts.lingering.unwrap_or(0)
    }

    /// Takes the records so far, with the offset after them.
    pub(crate) fn deliver(&mut self) -> Delivery {
        let capture = &mut self.capture;
        let is_undecided = self.signals.is_busy() || capture.history.approvals.is_pending();
        let can_resume = self.reads.store_progress(capture) && !self.is_foreign_count && !is_undecided;
        capture.offset.transaction.clone_from(&capture.emitter.transaction);
        self.delivered = Some(capture.offset.position.log.clone());
        self.reads.parts.lingering = None;
        let records = std::mem::take(&mut capture.emitter.batch).records;
        capture.emitter.batch.records.reserve(records.len());
        capture.offset.refills.observe(&records);
        capture.announcer.observe(capture.history.tracker.histories(), &records);
        let mut offset = can_resume.then(|| capture.offset.to_stored());
        let mut states = Vec::new();
        if let Some(offset) = &mut offset {
            capture.history.store(
                offset,
                self.reads.parts.is_loading(capture),
                capture.offset.blocking.is_some() || !capture.offset.incremental.tables.is_empty(),
            );
            let redaction = &capture.planner.scope.filters.redaction;
            states = redaction.take_unstored(&capture.config.capture.topic_prefix);
            if !states.is_empty() {
                capture.notices.push(Notice::Problems("redaction", redaction.diagnostics()));
                capture.history.tracker.note_stops(redaction);
            }
            states.extend(capture.planner.scope.filters.topics.take_unstored(&capture.config.capture.topic_prefix));

            let now_ms = capture.now_ms();
            capture.history.tracker.store_announced(capture.announcer.take_unstored(), now_ms);
            states.extend(capture.history.tracker.take_unstored());
        }
        let boundary = offset.as_ref().and_then(|_| self.boundary());
        Delivery { records, offset, states, boundary, is_last: self.is_done }
    }

    /// The stream's position, if the records so far are exactly the transactions before it.
    fn boundary(&self) -> Option<Boundary> {
        let Capture { config, offset, history, .. } = &self.capture;
        let repeats = self.is_resending || offset.repeats_until.as_ref().is_some_and(|end| offset.position.log < *end);
        let is_between = !offset.is_in_transaction() && !self.changes.is_open() && !repeats;
        if !is_between || !config.preset.marks_boundaries() {
            return None;
        }

        let mut unsettled = BTreeMap::new();
        if config.preset.is_changes() {
            // Only the scan that follows a swap or a conversion requests the repair.
            if history.is_behind() {
                unsettled.extend(history.tracker.unscanned_changes().map(|table| (table.to_string(), Reason::Changed)));
            }
            unsettled.extend(self.reads.unsettled(&self.capture)?);
        }

        let in_chunks = offset.incremental.tables.iter().map(|request| &request.table);
        Some(Boundary {
            unsettled,
            reselected: BTreeMap::new(),
            position: offset.position.log.to_string(),
            time_ms: offset.ts_sec.map_or(self.capture.now_ms(), |seconds| seconds.saturating_mul(1000)),
            reached: None,
            incomplete: Vec::new(),
            resending: in_chunks.chain(offset.refills.in_step()).cloned().collect(),
            cascaded: history.tracker.cascades().map(|(_, id, ..)| id).collect(),
        })
    }

    /// The last delivery of a machine that has failed, so that the next one repeats no record.
    pub(crate) fn conclude(mut self) -> Option<Delivery> {
        self.reads.interrupt(&mut self.capture);
        Some(self.deliver()).filter(|delivery| delivery.offset.is_some() && !delivery.records.is_empty())
    }

    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.capture.notices)
    }

    /// The age of the last streamed transaction, and the number of changes since the last call.
    pub(crate) fn take_activity(&mut self) -> (Duration, u64) {
        (self.lag, std::mem::take(&mut self.capture.changes))
    }
}

/// The time of the transaction at the offset's position. `None` without a preset, where events have Debezium's times.
fn commit_time(
    logged_micros: i64,
    backlog_end: &LogPosition,
    capture: &mut Capture,
    server_micros: i64,
) -> Option<i64> {
    let Offset { position, clock, .. } = &mut capture.offset;
    let is_backlog = position.log < *backlog_end;

    capture.history.has_preset().then(|| clock.advance(logged_micros, server_micros, is_backlog))
}
