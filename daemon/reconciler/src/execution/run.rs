//! The course of one resynchronization: an incremental snapshot sends the tables' rows to every consumer, and a repair
//! then removes the rows that no longer exist from each sink that keeps them by key.
//!
//! A step completes at most one stage. So each stage decides from facts that include what the last one has stored.

use super::{
    command::{Command, ReceiptRead},
    comparison::{Comparison, Scope},
    logs::{refilling, resumption},
    rejection::{Interruption, KEYLESS},
    request::{Plan, Repair, ResyncRequest},
    run_report::{ResyncSink, RunPhase, RunReport},
    turn::{ReceiptPoll, Turn},
};
use crate::{
    pipeline::{Halt, Pipeline},
    planning::{self, ChangedTable, NeedsUser, Trigger, conditions},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, TableCondition};
use levada_status::{
    repairs::{Receipt, ResyncSignal},
    reports::Report,
};
use levada_table_sync::{
    Outcome, Resumption, Review, TableRecord, Verdict, change::LogRepair, resync_remedy, target::Confirmation,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// A signal is not stored before its receipt, and a task that reconnects loses it. So it is repeated at this interval.
const RESEND_INTERVAL: Duration = Duration::from_secs(10);
/// The pause between two reads of the receipt grows from the first of these to the second.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// How long a run waits for a resumed source to record its gap. There is none if the source has found its position after all.
const GAP_TIMEOUT: Duration = Duration::from_secs(30);
/// Why a table was not read, unless the source names the cause.
const UNREAD: &str =
    "the source could not find it, or could not read it in chunks, which needs a key; its log has the cause";

enum Stage {
    /// The refills have to be stored before any row is requested.
    Planned,
    /// The source has to continue after a gap first. It was last told so at this time.
    Resuming(Duration),
    Reading(Read),
    /// The next repair can begin.
    Sent,
    Repairing(Repair, Comparison),
    Repaired(Repair, BTreeMap<String, Outcome>),
    /// The reports have to show the result before a client sees the end.
    Ending(Option<Interruption>),
}

/// The request for the rows.
struct Read {
    signal: String,
    signalled_at: Option<Duration>,
    receipt: ReceiptPoll,
}

/// A resynchronization that has not ended.
pub(crate) struct Run {
    pub report: RunReport,
    pub is_cancelled: bool,
    stage: Stage,
    started: Duration,
    /// The tables as they were before their rows were requested.
    records: Vec<TableRecord>,
    /// The tables as they were when the source confirmed the request.
    confirmed: Option<Vec<TableRecord>>,
    confirmation: Option<Confirmation>,
    /// Whether its request accepts no hazard.
    is_cautious: bool,
    /// See [`Plan::request_for_all`].
    request_for_all: Option<ResyncRequest>,
    /// What an automatic run sends to change logs.
    log_repair: Option<LogRepair>,
    repairs: VecDeque<Repair>,
    /// See [`Plan::irreplaceable`].
    irreplaceable: Vec<String>,
    /// The tables that some consumer still has wrong.
    unfinished: BTreeSet<String>,
}

impl Run {
    pub(crate) fn new(number: u64, plan: Plan, log_repair: Option<LogRepair>, now: Duration) -> Self {
        let report = RunReport {
            id: ResyncSignal::id(number),
            is_automatic: plan.confirmation.is_none(),
            phase: RunPhase::Reading,
            tables: plan.tables,
            topics: plan.topics.into_iter().collect(),
        };

        Self {
            report,
            is_cancelled: false,
            stage: Stage::Planned,
            started: now,
            records: plan.records,
            confirmed: None,
            confirmation: plan.confirmation,
            is_cautious: plan.is_cautious,
            request_for_all: plan.request_for_all,
            log_repair,
            repairs: plan.repairs.into(),
            irreplaceable: plan.irreplaceable,
            unfinished: BTreeSet::new(),
        }
    }

    /// The pause until it needs its next step.
    pub(crate) fn poll_interval(&self, now: Duration) -> Duration {
        (now.saturating_sub(self.started) / 10).clamp(POLL_INTERVAL.0, POLL_INTERVAL.1)
    }

    /// Returns the run unless it has ended. `reports` has the source's changed tables, which this step has published.
    pub(crate) fn step(mut self, turn: &mut Turn<'_>, reports: &[ChangedTable]) -> Option<Self> {
        self.follow_renames(turn);

        let stage = std::mem::replace(&mut self.stage, Stage::Sent);
        let before = std::mem::discriminant(&stage);

        self.stage = match (stage, self.interruption(turn)) {
            (Stage::Ending(reason), _) => {
                self.end(turn.pipeline.name(), reason, &mut turn.commands);
                return None;
            }
            (Stage::Repairing(repair, comparison), _) => self.follow_repair(turn, repair, comparison),
            (_, Some(reason)) => Stage::Ending(Some(reason)),
            (Stage::Planned, None) => self.begin(turn),
            (Stage::Resuming(signalled_at), None) => self.follow_resumption(turn, signalled_at),
            (Stage::Reading(read), None) => self.follow_read(turn, read),
            (Stage::Sent, None) => self.repair_next(turn),
            (Stage::Repaired(repair, outcomes), None) => self.take_outcomes(turn, &repair, &outcomes, reports),
        };

        if std::mem::discriminant(&self.stage) != before {
            turn.commands.push(Command::ShowRun(self.report.clone()));
            turn.is_outdated = true;
        }
        Some(self)
    }

    /// Gives its tables their present names.
    fn follow_renames(&mut self, turn: &mut Turn<'_>) {
        let pipeline = turn.pipeline;
        let renamed = pipeline.renamed();

        let mut renames = BTreeMap::new();
        for record in self.records.iter_mut().chain(self.confirmed.iter_mut().flatten()) {
            let now = renamed.get(pipeline.topic_key(record).as_str());
            let Some(now) = now.filter(|now| now.table != record.table) else { continue };

            renames.insert(std::mem::replace(&mut record.table, now.table.clone()), now.table.clone());
            record.kept_key.clone_from(&now.kept_key);
            record.former_names.clone_from(&now.former_names);
        }
        if renames.is_empty() {
            return;
        }

        let present = |name: &String| renames.get(name).unwrap_or(name).clone();
        let own_repair = match &mut self.stage {
            Stage::Repairing(repair, _) | Stage::Repaired(repair, _) => Some(repair),
            _ => None,
        };
        let repaired = self.repairs.iter_mut().chain(own_repair).flat_map(|repair| &mut repair.scope.tables);
        let shown = self.report.tables.iter_mut().map(|table| &mut table.table);
        for name in repaired.chain(shown).chain(&mut self.irreplaceable) {
            *name = present(name);
        }

        self.unfinished = self.unfinished.iter().map(present).collect();
        if let Some(Confirmation(limits)) = &mut self.confirmation {
            *limits = limits.iter().map(|(name, limit)| (present(name), *limit)).collect();
        }
        if let Stage::Repaired(_, outcomes) = &mut self.stage {
            *outcomes = std::mem::take(outcomes).into_iter().map(|(name, outcome)| (present(&name), outcome)).collect();
        }

        let signal = self.signal(turn);
        if let Stage::Reading(read) = &mut self.stage {
            read.signal = signal;
        }
        turn.commands.push(Command::ShowRun(self.report.clone()));
    }

    /// Ends it at once.
    pub(crate) fn end(mut self, source: &str, reason: Option<Interruption>, commands: &mut Vec<Command>) {
        if let Stage::Repairing(_, comparison) = &mut self.stage {
            comparison.cancel(commands);
        }

        let done = self.report.tables.iter().filter(|table| table.is_done).count();
        let action = if self.report.is_automatic { "sent again" } else { "resynchronized" };
        let text = format!("{done} of {} tables were {action}", self.report.tables.len());
        commands.push(Command::Announce { connector: source.to_owned(), kind: "resync", text });

        self.report.phase = RunPhase::Ended(reason);
        commands.push(Command::ShowRun(self.report));
    }

    /// The source itself checks that a cautious run resumes it only on the same server.
    fn resumption(&self) -> Resumption {
        if self.is_cautious { Resumption::Automatic } else { Resumption::Confirmed }
    }

    fn interruption(&self, turn: &Turn<'_>) -> Option<Interruption> {
        let pipeline = turn.pipeline;
        if self.is_cancelled {
            return Some(Interruption::Cancelled);
        }

        // The signal is repeated until its receipt, and would reach a task that has found another server since.
        if self.is_cautious && self.confirmed.is_none() {
            let mut records = self.records.iter().filter_map(|record| turn.consumers.latest(record));
            let hazard =
                records.find_map(|record| planning::plan(&turn.consumers.facts(record), Trigger::Request).err());
            if let Some(hazard) = hazard {
                return Some(Interruption::Hazardous(hazard));
            }
        }

        pipeline.source.connector.halt.map(|halt| Interruption::NotRunning(pipeline.name().to_owned(), halt))
    }

    /// The task of an earlier configuration might send the rows without the truncation that closes the gaps. A user's
    /// request and a mirror only wait for a change that is under way, so that they do not wait for ever.
    fn may_signal(&self, pipeline: &Pipeline) -> bool {
        if self.log_repair.is_some() { pipeline.source.has_current_config } else { !pipeline.source.is_reconfiguring }
    }

    fn begin(&mut self, turn: &mut Turn<'_>) -> Stage {
        if !self.may_signal(turn.pipeline) {
            return Stage::Planned;
        }
        if turn.pipeline.source.gap.is_some() && !self.report.is_automatic {
            resumption::resume(turn, self.resumption());
            return Stage::Resuming(turn.now);
        }

        if !turn.pipeline.is_mirror() {
            // A user's read corrects every change before it, including the gap that it has confirmed.
            for record in self.records.iter_mut().filter(|_| !self.report.is_automatic) {
                if let Some(latest) = turn.consumers.latest(record) {
                    record.clone_from(latest);
                }
            }
            refilling::begin(turn, &self.report.id, &self.records, self.log_repair != Some(LogRepair::Overwrite));
        }

        let receipt = ReceiptPoll::starting_at(turn.now + POLL_INTERVAL.0);
        Stage::Reading(Read { signal: self.signal(turn), signalled_at: None, receipt })
    }

    /// Waits until the source has recorded its gap, because the rows close only the changes from before their request.
    fn follow_resumption(&mut self, turn: &mut Turn<'_>, signalled_at: Duration) -> Stage {
        let pipeline = turn.pipeline;

        if pipeline.source.gap.is_some() {
            if turn.now < signalled_at + resumption::RESEND_INTERVAL {
                return Stage::Resuming(signalled_at);
            }
            resumption::resume(turn, self.resumption());
            return Stage::Resuming(turn.now);
        }

        let is_recorded = |record: &TableRecord| {
            turn.consumers.latest(record).is_none_or(|now| now.last_gap() > Some(record.revision))
        };
        if self.records.iter().all(is_recorded) || turn.now >= signalled_at + GAP_TIMEOUT {
            // The plan has the tables from before the gap, and a restored server may have others.
            self.add_found_tables(pipeline);
            self.remove_gone_tables(turn);

            let has_readable = self.records.iter().any(|record| !self.irreplaceable.contains(&record.table));
            return if has_readable { Stage::Planned } else { Stage::Ending(None) };
        }

        turn.commands.push(Command::DemandCommit);
        Stage::Resuming(signalled_at)
    }

    /// Extends a request for all tables to those that the source has found since. The planned ones keep their limits.
    fn add_found_tables(&mut self, pipeline: &Pipeline) {
        let Some(request) = &self.request_for_all else { return };

        let planned: BTreeSet<_> = self.records.iter().map(|record| &record.table).collect();
        let found = pipeline.captured().map(|record| &record.table).filter(|table| !planned.contains(table));
        let tables: Vec<_> = found.take(ResyncRequest::MAX_TABLES.saturating_sub(planned.len())).cloned().collect();
        if tables.is_empty() {
            return;
        }

        // Tables that the request does not allow stay reported, with a remedy of their own.
        let request = ResyncRequest { tables, all: false, ..request.clone() };
        let Ok(plan) = Plan::requested(pipeline, &request) else { return };

        self.records.extend(plan.records);
        self.report.tables.extend(plan.tables);
        self.report.topics.extend(plan.topics);
        self.repairs.extend(plan.repairs);
        self.irreplaceable.extend(plan.irreplaceable);
        self.confirmation.get_or_insert_default().0.extend(plan.confirmation.into_iter().flat_map(|limits| limits.0));
    }

    /// Leaves out the tables that the source no longer captures. Nothing can read them, and each has its own report.
    fn remove_gone_tables(&mut self, turn: &Turn<'_>) {
        // A table that its row filter has stopped was not captured when it was requested either.
        self.records.retain(|record| record.is_gone || turn.consumers.latest(record).is_some());
        let remaining: BTreeSet<_> = self.records.iter().map(|record| &record.table).collect();

        self.report.tables.retain(|table| remaining.contains(&table.table));
        for repair in &mut self.repairs {
            repair.scope.tables.retain(|table| remaining.contains(table));
        }
        self.repairs.retain(|repair| !repair.scope.tables.is_empty());
    }

    fn signal(&self, turn: &Turn<'_>) -> String {
        let pipeline = turn.pipeline;
        let tables = self.records.iter().map(|record| &record.table);
        let mut signal = ResyncSignal::new(tables.filter(|table| !self.irreplaceable.contains(table)));

        if let Some(confirmation) = &self.confirmation {
            confirmation.attach(&mut signal.data);
        }
        if self.report.tables.iter().any(|table| table.new_topic.is_some()) {
            signal.data[Confirmation::RENAME_TOPIC] = true.into();
        }
        if let Some(repair) = self.log_repair {
            repair.attach(&mut signal.data);
        }
        if self.report.is_automatic && self.log_repair.is_none_or(|repair| repair == LogRepair::Overwrite) {
            // Only all rows close a gap.
            let refills = turn.repairs.refills.iter().filter(|refill| refill.run == self.report.id);
            let with_gap: BTreeSet<_> = refills.flat_map(|refill| refill.gaps.values()).collect();

            let others = self.records.iter().filter(|record| !with_gap.contains(&record.topic));
            conditions::attach(turn.consumers, others, &mut signal.data);
        }
        if self.repairs.iter().any(|repair| self.needs_whole_read(pipeline, &repair.scope.sink)) {
            signal = signal.blocking();
        }
        signal.text()
    }

    /// Whether only a resynchronization reaches one of a mirror's copies, because other records queue behind one that it has
    /// rejected. A task fails when its last table stops.
    fn needs_whole_read(&self, pipeline: &Pipeline, sink: &str) -> bool {
        let Some(sink) = pipeline.sink(sink).map(|sink| &sink.connector) else { return false };
        let awaits_resync = |fault: &Report| {
            matches!(fault.condition, Some(TableCondition::Stopped | TableCondition::AwaitsReload))
                && self.records.iter().any(|record| fault.diagnostic.topic.as_ref() == Some(&record.topic))
        };

        pipeline.is_mirror()
            && sink.is_mirror
            && (sink.halt == Some(Halt::Failed) || sink.faults.iter().any(awaits_resync))
    }

    fn follow_read(&mut self, turn: &mut Turn<'_>, mut read: Read) -> Stage {
        if turn.pipeline.source.gap.is_some() {
            return Stage::Ending(Some(Interruption::Gap(turn.pipeline.name().to_owned())));
        }

        let server = self.records.first().map_or("", |record| &record.server);
        let response = read.receipt.poll(turn, server, self.poll_interval(turn.now));

        let is_signal_due = match response {
            Some(ReceiptRead::Failed(error)) => return Stage::Ending(Some(Interruption::Unreadable(error.clone()))),
            Some(ReceiptRead::Found(receipt)) if receipt.id == self.report.id => {
                self.confirm(turn.pipeline);
                if receipt.done {
                    return self.rows_sent(turn, receipt);
                }
                false
            }
            Some(_) => read.signalled_at.is_none_or(|at| turn.now >= at + RESEND_INTERVAL),
            None => read.signalled_at.is_none(),
        };

        let signals = is_signal_due && self.may_signal(turn.pipeline);
        if signals {
            if self.confirmed.is_none()
                && let Some(reason) = self.why_forbidden(turn)
            {
                return Stage::Ending(Some(Interruption::NotAllowed(reason)));
            }

            read.signalled_at = Some(turn.now);
            turn.commands.push(Command::Signal { id: self.report.id.clone(), text: read.signal.clone() });
        }

        if signals || response.is_some() {
            turn.commands.push(Command::DemandCommit);
        }
        Stage::Reading(read)
    }

    /// What has happened since the worker chose this repair of change logs, and leaves it to a user (invariant 15).
    fn why_forbidden(&self, turn: &Turn<'_>) -> Option<NeedsUser> {
        let truncates = self.log_repair? == LogRepair::Resync;

        self.records.iter().find_map(|record| {
            let now = turn.consumers.latest(record).unwrap_or(record);
            planning::check_resend(record, now, turn.consumers.objection_to_resend(record), truncates).err()
        })
    }

    fn confirm(&mut self, pipeline: &Pipeline) {
        if self.confirmed.is_none() {
            let own: BTreeSet<_> = self.records.iter().map(|own| (&own.table, &own.topic)).collect();
            let is_own = |now: &&TableRecord| own.contains(&(&now.table, &now.topic));
            self.confirmed = Some(pipeline.records.iter().filter(is_own).cloned().collect());
        }
    }

    fn rows_sent(&mut self, turn: &mut Turn<'_>, Receipt { unread, causes, .. }: &Receipt) -> Stage {
        // The receipt may be older than a rename.
        let present = |name: &String| {
            let named = self.records.iter().find(|record| record.table == *name);
            let record = named.or_else(|| self.records.iter().find(|record| record.has_had_name(name)));
            record.map_or(name, |record| &record.table).clone()
        };
        let unread: &Vec<_> = &unread.iter().map(present).chain(self.irreplaceable.iter().cloned()).collect();
        let mut causes: BTreeMap<_, _> = causes.iter().map(|(name, cause)| (present(name), cause.clone())).collect();
        causes.extend(self.irreplaceable.iter().map(|table| (table.clone(), KEYLESS.to_owned())));

        let reason = |table: &str| causes.get(table).map_or(UNREAD, String::as_str);
        for table in self.report.tables.iter_mut().filter(|table| unread.contains(&table.table)) {
            table.reason = Some(reason(&table.table).to_owned());
        }

        // Otherwise one sink that has failed would have the table read again and again. Its refill keeps it reported.
        let with_wrong_files = if self.report.is_automatic { BTreeSet::new() } else { self.report_wrong_files(turn) };
        turn.review(&self.records, |record| {
            if unread.contains(&record.table) {
                Some(Review::unread(record.revision, reason(&record.table)))
            } else if with_wrong_files.contains(&record.table) {
                // Rows that count as sent would end the report of the files.
                None
            } else {
                Some(Review::sent(record.revision))
            }
        });
        let unread_records = self.records.iter().filter(|record| unread.contains(&record.table));
        let unread_keys: Vec<_> = unread_records.map(|record| turn.pipeline.topic_key(record)).collect();
        refilling::sent(turn, &self.report.id, &unread_keys);

        self.unfinished.extend(unread.iter().cloned().chain(with_wrong_files));
        Stage::Sent
    }

    /// Adds the sinks whose files the snapshot has not corrected to the report, and returns their tables.
    fn report_wrong_files(&mut self, turn: &Turn<'_>) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (record, table) in self.records.iter().zip(&mut self.report.tables) {
            for (sink, reason) in turn.consumers.unrepairable_logs(record) {
                table.sinks.push(ResyncSink { sink, verdict: None, reason: Some(reason) });
                names.insert(record.table.clone());
            }
        }
        names
    }

    fn repair_next(&mut self, turn: &mut Turn<'_>) -> Stage {
        if let Some(repair) = self.repairs.pop_front() {
            self.report.phase = RunPhase::Repairing(repair.scope.sink.clone());
            let comparison = Comparison::start(turn, &repair.scope);
            return Stage::Repairing(repair, comparison);
        }

        for table in &mut self.report.tables {
            table.is_done = !self.unfinished.contains(&table.table);
        }

        if !self.report.is_automatic {
            // A change that is older than the receipt may be newer than the rows. The repairs have covered it in the
            // copies, but nothing has in a change log.
            let consumers = turn.consumers;
            let has_log = |record: &&TableRecord| consumers.logs(record).next().is_some();
            let without_log = self.confirmed.iter().flatten().filter(|record| !has_log(record));
            let corrected: Vec<_> = self.records.iter().filter(has_log).chain(without_log).cloned().collect();

            turn.review(&corrected, |record| {
                (!self.unfinished.contains(&record.table)).then(|| Review::settled(record.revision))
            });
        }
        Stage::Ending(None)
    }

    fn follow_repair(&mut self, turn: &mut Turn<'_>, repair: Repair, mut comparison: Comparison) -> Stage {
        if self.is_cancelled {
            comparison.cancel(&mut turn.commands);
        }

        let Some(outcomes) = comparison.finish(turn) else { return Stage::Repairing(repair, comparison) };

        // A table that was renamed meanwhile has no outcome, so its repair is repeated.
        let tables: Vec<_> = comparison.renames(turn.pipeline).into_values().collect();
        if !tables.is_empty() {
            let scope = Scope { tables, sink: repair.scope.sink.clone(), ..repair.scope };
            self.repairs.push_front(Repair { scope, is_direct: repair.is_direct });
        }
        Stage::Repaired(repair, outcomes)
    }

    fn take_outcomes(
        &mut self,
        turn: &mut Turn<'_>,
        repair: &Repair,
        outcomes: &BTreeMap<String, Outcome>,
        reports: &[ChangedTable],
    ) -> Stage {
        let sink = &repair.scope.sink;
        self.remember_differences(turn, sink, outcomes, reports);

        for table in &mut self.report.tables {
            let own = table.sinks.iter_mut().find(|own| own.sink == *sink);
            let Some((own, outcome)) = own.zip(outcomes.get(&table.table)) else { continue };

            own.verdict = Some(outcome.verdict);
            if outcome.verdict == Verdict::Equal {
                continue;
            }
            own.reason = Some(outcome.reason.clone());

            // A sink that only may have the table is not verifiable if it does not.
            if repair.is_direct || outcome.verdict != Verdict::NotVerifiable {
                self.unfinished.insert(table.table.clone());
            }
        }
        Stage::Sent
    }

    /// A difference that a repair has left, and that no open report explains, becomes a gap of the sink (invariant 17).
    fn remember_differences(
        &self,
        turn: &mut Turn<'_>,
        sink: &str,
        outcomes: &BTreeMap<String, Outcome>,
        reports: &[ChangedTable],
    ) {
        let pipeline = turn.pipeline;
        let Some(own) = pipeline.sink(sink) else { return };

        let discarded = own.connector.faults_of(TableCondition::ReloadDiscarded);
        let mut reported: BTreeSet<_> = discarded.filter_map(|fault| fault.diagnostic.table.as_ref()).collect();
        reported.extend(reports.iter().filter(|report| !report.causes.is_empty()).map(|report| &report.table));

        for TableRecord { table, topic, .. } in self.records.iter().filter(|record| !reported.contains(&record.table)) {
            let Some(Outcome { verdict: Verdict::Different, reason, max_deletes }) = outcomes.get(table) else {
                continue;
            };

            let instruction = "If the source's rows are right, run";
            let mut gap =
                Diagnostic::degraded(format!("a resynchronization has not corrected its copy of {table}: {reason}"))
                    .with_kind(DiagnosticKind::GAP)
                    .with_occurrence(&self.report.id)
                    .with_remedy(resync_remedy(instruction, Some(pipeline.name()), table, *max_deletes));

            // Only a verification of all tables closes the gap of a routed table.
            gap.topic = pipeline.source.connector.topics.get(topic).cloned();
            turn.commands.push(Command::AddGap { sink: sink.to_owned(), gap: Box::new(gap) });
        }
    }
}
