//! Resynchronizes tables: an incremental snapshot sends their rows to every consumer, and a repair then removes the rows that
//! no longer exist from each sink that keeps them by key.

use super::{
    comparison::{Comparison, store},
    consumers::Consumers,
    receipt::Receipt,
    refills,
    reports::find_table,
};
use crate::{
    health::HealthState,
    herder::{
        error::HerderError,
        handle::HerderHandle,
        resync_model::{Resync, ResyncRequest, ResyncRun, ResyncSink, ResyncTable},
        verify_host::deliver,
    },
    store::{StatusKey, TaskRequest},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Remedy};
use levada_connector_mirror::{
    LogRepair,
    reconciler::{Batch, Outcome, Review, TableRecord},
    resync_remedy, table_pattern,
    target::{Confirmation, DeleteLimit, DiscardedReload, follower::awaits_reload},
};
use levada_converters::BuiltinRegistry;
use levada_env::{
    Instant, Rng, SystemRng,
    time::{self, Duration},
};
use levada_verify::{Request, State, Verdict};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The resynchronizations of one worker at a time (invariant 9).
const MAX_RUNS: usize = 4;
/// The time after which the signal is sent again, because its task may have restarted.
const RESEND: Duration = Duration::from_secs(10);
/// A repair may wait this long for a sink that is still writing the snapshot.
const REPAIR_TIMEOUT_MS: u64 = 30 * 24 * 3_600_000;
const UNREAD: &str =
    "the source could not find it, or could not read it in chunks, which needs a key; its log has the cause";

/// Why a resynchronization was not started, or has ended early.
#[derive(Debug, thiserror::Error)]
pub enum ResyncError {
    /// The request is invalid.
    #[error(transparent)]
    Rejected(#[from] HerderError),
    /// The source cannot read tables now.
    #[error("Connector {name} is {}; `levada why` says how to make it run", .state.name())]
    NotRunning {
        /// The source.
        name: String,
        /// Its health.
        state: HealthState,
    },
    /// Other runs have to end first.
    #[error("A resynchronization of {0} is running, or {MAX_RUNS} are on its worker; wait, or cancel one")]
    Busy(String),
    /// The source was deleted, or runs on another worker now.
    #[error("Connector {0} has left this worker; request the resynchronization again")]
    Moved(String),
    /// A user has cancelled it.
    #[error("It was cancelled. A snapshot that has begun continues until it is stopped")]
    Cancelled,
}

/// The tables that one verification repairs.
struct Repair {
    sink: String,
    /// Whether the sink reads the tables' own topics, and so certainly has them.
    is_direct: bool,
    request: Request,
}

/// A running resynchronization.
struct Job {
    herder: HerderHandle,
    schemas: BuiltinRegistry,
    run: Arc<ResyncRun>,
    source: String,
    /// The tables as they were when it was planned.
    records: Vec<TableRecord>,
    repairs: Vec<Repair>,
    /// The limits of a user's request.
    confirmation: Option<Confirmation>,
    /// What an automatic run sends to change logs.
    log_repair: Option<LogRepair>,
}

impl HerderHandle {
    /// Starts a resynchronization of a source's tables, or only plans it.
    pub async fn resync(
        &self,
        source: &str,
        request: ResyncRequest,
        schemas: BuiltinRegistry,
    ) -> Result<Resync, ResyncError> {
        let view = &*self.view;
        if view.kind(&view.config_of(source)?) != "source" {
            return Err(HerderError::BadRequest(format!("Connector {source} is not a source")).into());
        }
        self.check_running(source)?;
        let consumers = Consumers::of(self, source).await;
        let records = self.select_tables(source, &request, &consumers).await?;
        let mut report = new_report(source);
        let (mut repairs, mut topics) = (Vec::<Repair>::new(), BTreeSet::new());
        let mut confirmation = Confirmation::default();
        for record in &records {
            let facts = consumers.facts(record);
            let (has_lost_rows, sinks) = (facts.has_lost_rows(), facts.sinks);
            // One limit holds for the plan, the reload and the repairs (invariant 15).
            let limit = DeleteLimit::new(request.max_deletes, has_lost_rows);
            confirmation.0.insert(record.table.clone(), limit);
            for sink in &sinks {
                self.check_enforceable(source, &record.table, &sink.name, limit)?;
                let max_deletes = limit.max_deletes();
                let is_alike = |repair: &&mut Repair| {
                    repair.is_direct
                        && sink.is_direct
                        && repair.sink == sink.name
                        && repair.request.max_deletes == max_deletes
                };
                if let Some(repair) = repairs.iter_mut().find(is_alike) {
                    repair.request.tables.push(record.table.clone());
                    continue;
                }
                let request = Request {
                    tables: vec![record.table.clone()],
                    repair: true,
                    max_deletes,
                    timeout_ms: Some(REPAIR_TIMEOUT_MS),
                    ..Request::default()
                };
                repairs.push(Repair { sink: sink.name.clone(), is_direct: sink.is_direct, request });
            }

            let unrepairable = consumers.unrepairable_logs(record);
            let mut reloaded_sinks: Vec<_> = facts.logs.into_iter().map(|log| log.name).collect();
            reloaded_sinks.retain(|log| !facts.is_mirror && unrepairable.iter().all(|(sink, _)| sink != log));

            topics.extend(consumers.topics(record));
            report.tables.push(ResyncTable {
                table: record.table.clone(),
                has_lost_rows,
                sinks: sinks.into_iter().map(|sink| ResyncSink { sink: sink.name, ..ResyncSink::default() }).collect(),
                other_sinks: consumers.others(record),
                reloaded_sinks,
                ..ResyncTable::default()
            });
        }
        report.topics = topics.into_iter().collect();
        if request.dry_run {
            return Ok(Resync { state: State::Finished, phase: String::new(), ..report });
        }
        let run = self.register(ResyncRun { report: report.clone().into(), ..ResyncRun::default() })?;
        let (source, confirmation) = (source.to_owned(), Some(confirmation));
        tokio::spawn(
            Job { herder: self.clone(), schemas, run, source, records, repairs, confirmation, log_repair: None }.run(),
        );
        Ok(report)
    }

    /// Has a source send the rows of tables again. The repairs of a mirror's copies are separate steps, so
    /// that a sink that lags delays no other table.
    pub(super) fn send_again(
        &self,
        source: &str,
        records: Vec<TableRecord>,
        log_repair: Option<LogRepair>,
        schemas: BuiltinRegistry,
    ) -> Result<(), ResyncError> {
        let table = |record: &TableRecord| ResyncTable { table: record.table.clone(), ..ResyncTable::default() };
        let report = Resync { tables: records.iter().map(table).collect(), ..new_report(source) };
        let run = self.register(ResyncRun { report: report.into(), is_automatic: true, ..ResyncRun::default() })?;
        let names: Vec<_> = records.iter().map(|record| record.table.as_str()).collect();
        let text = format!("sending the rows of changed tables again: {}", names.join(", "));
        tracing::info!(connector = source, "{text}");
        self.view.events.add(source, "resync", None, text);
        let source = source.to_owned();
        tokio::spawn(
            Job {
                herder: self.clone(),
                schemas,
                run,
                source,
                records,
                repairs: Vec::new(),
                confirmation: None,
                log_repair,
            }
            .run(),
        );
        Ok(())
    }

    /// Makes a run its source's latest one, unless others have to end first.
    fn register(&self, run: ResyncRun) -> Result<Arc<ResyncRun>, ResyncError> {
        let run = Arc::new(run);
        let Resync { id, connector: source, .. } = run.report.lock().clone();
        let mut runs = self.view.resyncs.lock();
        runs.retain(|name, run| self.view.contains(name) || run.is_running());
        let own = runs.get(&source, None).filter(|own| own.is_running());
        let others = runs.latest().filter(|(name, other)| *name != source && other.is_running()).count();
        if own.is_some_and(|own| run.is_automatic || !own.is_automatic) || others >= MAX_RUNS {
            return Err(ResyncError::Busy(source));
        }
        own.inspect(|own| own.cancel());
        runs.push(&source, id, run.is_automatic, Arc::clone(&run));
        Ok(run)
    }

    /// Ends a source's resynchronization at its next step. Returns its report, if there is one.
    pub fn cancel_resync(&self, source: &str, id: Option<&str>) -> Option<Resync> {
        let run = self.view.resyncs.lock().get(source, id).cloned()?;
        run.cancel();
        Some(run.report.lock().clone())
    }

    /// No sink can limit what a truncation deletes (invariant 15).
    fn check_enforceable(&self, source: &str, table: &str, sink: &str, limit: DeleteLimit) -> Result<(), HerderError> {
        if limit == DeleteLimit::UNLIMITED || !self.view.resync_truncates(source, sink) {
            return Ok(());
        }

        let repair = Remedy::levada("If only that copy is wrong, run", "verify", &[sink], &["--repair"]);
        let instruction = "To correct all sinks, if that copy may be empty until the rows arrive, run";
        let reload = resync_remedy(instruction, Some(source), table, Some(u64::MAX));
        Err(HerderError::BadRequest(format!(
            "Connector {source} truncates {table} before it sends the rows again (snapshot.new.tables=reload), which \
             would empty the copy in sink {sink}. {repair}. {reload}"
        )))
    }

    fn check_running(&self, source: &str) -> Result<(), ResyncError> {
        let view = &self.view;
        if self.has_stopped()
            || !view.contains(source)
            || !view.workload().owns(&StatusKey::Connector(source.to_owned()))
        {
            return Err(ResyncError::Moved(source.to_owned()));
        }
        match view.current_health(source).state {
            state @ (HealthState::Paused | HealthState::Stopped | HealthState::Failed) => {
                Err(ResyncError::NotRunning { name: source.to_owned(), state })
            }
            _ => Ok(()),
        }
    }

    /// The captured tables that a request means.
    async fn select_tables(
        &self,
        source: &str,
        request: &ResyncRequest,
        consumers: &Consumers<'_>,
    ) -> Result<Vec<TableRecord>, HerderError> {
        let stored = self.offset_store.all(source).await?;
        self.offset_store.tables.load(source, &stored);
        let records = TableRecord::all(&stored).filter(|record| !record.is_gone && consumers.is_current(record));
        let mut captured: BTreeMap<_, _> = records.map(|record| (record.table.clone(), record)).collect();
        let invalid = |text: String| HerderError::BadRequest(format!("Connector {source} {text}"));
        if captured.is_empty() {
            return Err(invalid("has stored no tables. Only the built-in CDC sources do, once they stream".to_owned()));
        }

        let wanted = &request.tables;
        if request.all && !wanted.is_empty() {
            return Err(invalid("can resynchronize either all tables or the named ones".to_owned()));
        }
        // A plan lists all tables, so that a client can request them in parts.
        let count = if request.all && !request.dry_run { captured.len() } else { wanted.len() };
        if count > Batch::MAX_TABLES {
            return Err(invalid(format!("can resynchronize at most {} tables at a time", Batch::MAX_TABLES)));
        }
        if request.all {
            return Ok(captured.into_values().collect());
        }

        let mut names = BTreeSet::new();
        for table in wanted {
            let mut found = Vec::from_iter(find_table(table, captured.keys())?);
            if found.is_empty() {
                // A sink's reports know only the topic.
                let is_routed = consumers.routed_topics().contains(table);
                let feeds =
                    |record: &&TableRecord| record.topic == *table || (is_routed && consumers.is_routed(record));
                found.extend(captured.values().filter(feeds).map(|record| record.table.clone()));
            }
            if found.is_empty() {
                let some: Vec<_> = captured.keys().take(20).map(String::as_str).collect();
                return Err(invalid(format!("captures no table {table}; its tables include {}", some.join(", "))));
            }
            names.extend(found);
        }

        if wanted.is_empty() {
            self.assess_tables(source).await;
            let changed = self.view.changed_tables(source).into_iter().filter(|report| !report.causes.is_empty());
            let with_gap =
                captured.values().filter(|record| consumers.facts(record).logs.iter().any(|log| log.has_gap));
            let reported = changed.map(|report| report.table).chain(with_gap.map(|record| record.table.clone()));
            names.extend(reported.take(Batch::MAX_TABLES));
        }
        let selected: Vec<_> = names.iter().filter_map(|name| captured.remove(name)).collect();
        if selected.is_empty() {
            return Err(invalid("reports no table that needs a resynchronization; name one, or pass --all".to_owned()));
        }
        Ok(selected)
    }
}

fn new_report(source: &str) -> Resync {
    let id = format!("levada-resync-{:016x}", SystemRng.next_u64());
    Resync { id, connector: source.to_owned(), phase: "reading the tables".to_owned(), ..Resync::default() }
}

impl Job {
    async fn run(self) {
        let outcome = self.resynchronize().await;
        self.herder.assess_tables(&self.source).await;
        let mut report = self.run.report.lock();
        report.state = if matches!(outcome, Err(ResyncError::Cancelled)) { State::Cancelled } else { State::Finished };
        (report.phase, report.reason) = (String::new(), outcome.err().map(|error| error.to_string()));
        let done = report.tables.iter().filter(|table| table.is_done).count();
        let action = if self.run.is_automatic { "sent again" } else { "resynchronized" };
        let text = format!("{done} of {} tables were {action}", report.tables.len());
        tracing::info!(connector = self.source, "{text}");
        self.herder.view.events.add(&self.source, "resync", None, text);
    }

    async fn resynchronize(&self) -> Result<(), ResyncError> {
        let (view, source) = (&*self.herder.view, &self.source);
        let id = self.run.report.lock().id.clone();
        if !view.is_mirror(source) {
            refills::begin(&self.herder, source, &id, &self.records, self.log_repair != Some(LogRepair::Overwrite))
                .await;
            self.herder.assess_tables(source).await;
        }

        let (confirmed, unread) = self.snapshot().await?;
        refills::sent(view, source, &id, &unread).await;
        let mut unfinished = BTreeSet::from_iter(unread);
        for table in self.run.report.lock().tables.iter_mut().filter(|table| unfinished.contains(&table.table)) {
            table.reason = Some(UNREAD.to_owned());
        }

        let consumers = Consumers::of(&self.herder, source).await;
        // Otherwise one sink that has failed would have the table read again and again. Its refill keeps it reported.
        let with_wrong_files =
            if self.run.is_automatic { BTreeSet::new() } else { self.report_unrepaired_logs(&consumers) };
        self.review(&self.records, |record| {
            if unfinished.contains(&record.table) {
                Some(Review::unread(record.revision, UNREAD))
            } else if with_wrong_files.contains(&record.table) {
                // Rows that count as sent would end the report of the files.
                None
            } else {
                Some(Review::sent(record.revision))
            }
        })
        .await;
        unfinished.extend(with_wrong_files);

        for Repair { sink, is_direct, request } in &self.repairs {
            let comparison = Comparison::new(
                view,
                source,
                sink,
                Request { source: consumers.source_to_name(sink), ..request.clone() },
            );
            self.run.control.lock().1 = Some(Arc::clone(&comparison.control));
            self.check()?;
            self.run.report.lock().phase = format!("repairing the copies in sink {sink}");
            let outcomes = comparison.run(self.herder.clone(), self.schemas.clone()).await;
            self.check()?;
            self.remember_differences(sink, &outcomes).await;
            for table in &mut self.run.report.lock().tables {
                let own = table.sinks.iter_mut().find(|own| own.sink == *sink);
                let Some((own, outcome)) = own.zip(outcomes.get(&table.table)) else { continue };
                let is_equal = outcome.verdict == Verdict::Equal;
                (own.verdict, own.reason) = (Some(outcome.verdict), (!is_equal).then(|| outcome.reason.clone()));
                // A sink that only may have the table is not verifiable if it does not.
                if !is_equal && (*is_direct || outcome.verdict != Verdict::NotVerifiable) {
                    unfinished.insert(table.table.clone());
                }
            }
        }
        for table in &mut self.run.report.lock().tables {
            table.is_done = !unfinished.contains(&table.table);
        }
        let is_settled = |record: &TableRecord| !self.run.is_automatic && !unfinished.contains(&record.table);
        self.review(&confirmed, |record| is_settled(record).then(|| Review::settled(record.revision))).await;
        Ok(())
    }

    /// Adds the sinks whose files the snapshot has not corrected to the run's report, and returns their tables.
    fn report_unrepaired_logs(&self, consumers: &Consumers<'_>) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for record in &self.records {
            for (sink, reason) in consumers.unrepairable_logs(record) {
                let mut report = self.run.report.lock();
                if let Some(table) = report.tables.iter_mut().find(|table| table.table == record.table) {
                    table.sinks.push(ResyncSink { sink, verdict: None, reason: Some(reason) });
                }
                names.insert(record.table.clone());
            }
        }
        names
    }

    /// A difference that a repair has left, and that no open report explains, becomes a gap of the sink (invariant 17).
    async fn remember_differences(&self, sink: &str, outcomes: &BTreeMap<String, Outcome>) {
        let (view, source) = (&*self.herder.view, &self.source);
        self.herder.assess_tables(source).await;
        let (reports, health) = (view.changed_tables(source), view.current_health(sink));
        let discarded = health.diagnostics().filter(|report| report.kind == DiscardedReload::KIND);
        let mut reported: BTreeSet<_> = discarded.filter_map(|report| report.table.as_ref()).collect();
        reported.extend(reports.iter().filter(|report| !report.causes.is_empty()).map(|report| &report.table));
        for TableRecord { table, topic, .. } in self.records.iter().filter(|record| !reported.contains(&record.table)) {
            let Some(Outcome { verdict: Verdict::Different, reason, max_deletes }) = outcomes.get(table) else {
                continue;
            };
            let mut gap =
                Diagnostic::degraded(format!("a resynchronization has not corrected its copy of {table}: {reason}"))
                    .with_kind(DiagnosticKind::GAP)
                    .with_occurrence(self.run.report.lock().id.clone())
                    .with_remedy(resync_remedy(
                        "If the source's rows are right, run",
                        Some(source),
                        table,
                        *max_deletes,
                    ));
            // Only a verification of all tables closes the gap of a routed table.
            gap.topic = view.topics(source).into_iter().find(|written| written == topic);
            view.statuses.put_gap(sink, &gap);
        }
    }

    /// Stores the source's review of each table that has one.
    async fn review(&self, records: &[TableRecord], of: impl Fn(&TableRecord) -> Option<Review>) {
        let (view, source) = (&*self.herder.view, &self.source);
        let named =
            |record: &TableRecord| Some(((source.clone(), record.review_name(view.is_mirror(source))), of(record)?));
        store(view, source, records.iter().filter_map(named).collect()).await;
    }

    /// Whether only a reload reaches one of a mirror's copies, because other records queue behind one that it has rejected.
    /// A task fails when its last table stops.
    fn needs_reload(&self, sink: &str) -> bool {
        let view = &self.herder.view;
        let health = view.current_health(sink);
        let is_requested = |topic: &String| self.records.iter().any(|record| record.topic == *topic);
        let is_awaited =
            health.diagnostics().any(|report| awaits_reload(report) && report.topic.iter().any(is_requested));
        view.is_mirror(&self.source) && view.is_mirror(sink) && (is_awaited || health.state == HealthState::Failed)
    }

    fn check(&self) -> Result<(), ResyncError> {
        if self.run.control.lock().0 {
            return Err(ResyncError::Cancelled);
        }
        self.herder.check_running(&self.source)
    }

    /// Has the source read the tables. Returns them as they were when it confirmed the request, and those that it skipped.
    async fn snapshot(&self) -> Result<(Vec<TableRecord>, Vec<String>), ResyncError> {
        let Resync { id, tables, .. } = self.run.report.lock().clone();
        let patterns: Vec<_> = tables.iter().map(|table| table_pattern::escape(&table.table)).collect();
        let mut data = json!({ "data-collections": patterns });
        if let Some(confirmation) = &self.confirmation {
            confirmation.attach(&mut data);
        }
        if let Some(repair) = self.log_repair {
            repair.attach(&mut data);
        }
        if self.repairs.iter().any(|repair| self.needs_reload(&repair.sink)) {
            data["type"] = "blocking".into();
        }
        let text = json!({ "type": "execute-snapshot", "data": data }).to_string();
        let server = self.records.first().map_or("", |record| record.server.as_str());
        let send = |signal| deliver(&self.herder.view, &TaskRequest { connector: self.source.clone(), signal });
        let (started, mut sent_at, mut confirmed) = (Instant::now(), None::<Instant>, None);
        loop {
            self.check()?;
            let receipt = Receipt::read(&self.herder, &self.source, server).await?;
            if let Some(Receipt { done, unread, .. }) = receipt.filter(|receipt| receipt.id == id) {
                let is_own =
                    |now: &TableRecord| self.records.iter().any(|own| own.table == now.table && own.topic == now.topic);
                let records =
                    confirmed.get_or_insert_with(|| self.herder.offset_store.tables.select(&self.source, is_own));
                if done {
                    return Ok((std::mem::take(records), unread));
                }
            } else if sent_at.is_none_or(|at| at.elapsed() >= RESEND) {
                sent_at = Some(Instant::now());
                send(Some((id.clone(), text.clone())));
            }
            // Without a signal, this asks the task to commit.
            send(None);
            time::sleep((started.elapsed() / 10).clamp(Duration::from_millis(200), Duration::from_secs(5))).await;
        }
    }
}
