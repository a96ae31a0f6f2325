//! Keeps the reports of changed tables current, compares the copies that may be out of date, and dismisses reports.

use super::{
    comparison::{Comparison, Outcome, store},
    consumers::Consumers,
};
use crate::{
    health::HealthState,
    herder::{
        error::HerderError,
        handle::HerderHandle,
        table_reports::{assess, open_changes},
    },
    store::{Review, StatusKey, TableRecord},
};
use levada_converters::BuiltinRegistry;
use levada_env::{
    Clock, Instant, RealClock,
    time::{self, Duration},
};
use levada_verify::{Request, State, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinHandle;

const TICK: Duration = Duration::from_secs(1);
/// The timeout for the first read of a source's offsets, and the pause before the next attempt.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_PAUSE: Duration = Duration::from_secs(20);
/// The pause after a sink's comparison is at least this many times its duration, which bounds the load on the databases.
const PAUSE_FACTOR: u32 = 4;
/// The pause after an inconclusive comparison doubles from the first of these to the second.
const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3600));

/// The tables of a source that one sink has to compare.
pub(super) struct Due {
    sink: String,
    /// The source, if the verification has to name it.
    named_source: Option<String>,
    tables: Vec<String>,
}

/// When a sink may be compared next.
struct Schedule {
    not_before: Instant,
    /// The comparisons in a row that had an inconclusive table.
    failures: u32,
}

struct Running {
    source: String,
    sink: String,
    comparison: Comparison,
    since: Instant,
    outcomes: JoinHandle<BTreeMap<String, Outcome>>,
}

/// The state of the loop. A worker runs one automatic comparison at a time.
struct Watch {
    herder: HerderHandle,
    schemas: BuiltinRegistry,
    /// The sources of this worker, each with the time of the next attempt if its stored offsets are not read yet.
    sources: BTreeMap<String, Option<Instant>>,
    schedules: BTreeMap<String, Schedule>,
    running: Option<Running>,
}

impl HerderHandle {
    /// Starts to follow the changed tables of this worker's CDC sources.
    pub fn watch_table_changes(&self, schemas: BuiltinRegistry) {
        let (sources, schedules) = (BTreeMap::new(), BTreeMap::new());
        let mut watch = Watch { herder: self.clone(), schemas, sources, schedules, running: None };
        tokio::spawn(async move {
            watch.herder.view.wait_ready().await;
            while !watch.herder.has_stopped() {
                watch.tick().await;
                time::sleep(TICK).await;
            }
            watch.running.inspect(|running| running.comparison.control.cancel());
        });
    }

    /// Dismisses the current changes of tables, or of all reported ones if `tables` is empty. Returns the tables' names.
    pub async fn dismiss_table_changes(&self, source: &str, tables: &[String]) -> Result<Vec<String>, HerderError> {
        self.view.config_of(source)?;
        self.assess_tables(source).await;
        let reported: Vec<_> = self.view.changed_tables(source).into_iter().map(|report| report.table).collect();
        let mut names = if tables.is_empty() { reported.clone() } else { Vec::new() };
        for table in tables {
            let unknown = || HerderError::NotFound(format!("Connector {source} reports no change of a table {table}"));
            names.push(find_table(table, reported.iter())?.ok_or_else(unknown)?);
        }
        let records = self.offset_store.changed_tables.of(source).into_iter();
        let reviews = records.filter(|record| names.contains(&record.table)).map(|record| {
            let dismissed_ms = record.changes.iter().map(|change| change.at_ms).max().unwrap_or(0);
            let review = Review { dismissed_ms, dismissed_at_ms: RealClock.wall_ms(), ..Review::default() };
            ((source.to_owned(), record.table), review)
        });
        let stored = self.view.statuses.reviews.add(source, reviews.collect());
        self.view.statuses.write_notes(vec![stored]).await?;
        self.view.events.add(source, "dismissal", None, format!("changes of tables dismissed: {}", names.join(", ")));
        self.assess_tables(source).await;
        Ok(names)
    }

    /// Removes the comparisons of a deleted sink. Those of a source stay, like the offsets that they refer to.
    pub(in crate::herder) async fn forget_reviews(&self, sink: &str) {
        if let Some(tombstone) = self.view.statuses.reviews.remove(sink)
            && let Err(error) = self.view.statuses.write_notes(vec![tombstone]).await
        {
            tracing::warn!(connector = sink, %error, "the reviews of changed tables could not be removed");
        }
    }

    /// Updates a source's reports. Returns the comparisons that they need.
    pub(super) async fn assess_tables(&self, source: &str) -> Vec<Due> {
        let (view, records) = (&*self.view, self.offset_store.changed_tables.of(source));
        let is_open = |record: &TableRecord| {
            let own = view.statuses.reviews.get(source, source, &record.table);
            let assessment = assess(record, &own, &[]);
            assessment.report.is_some() || !open_changes(record, &own).is_empty()
        };
        let records: Vec<_> = records.into_iter().filter(is_open).collect();
        if records.is_empty() {
            view.changed_tables.write().remove(source);
            return Vec::new();
        }
        let consumers = Consumers::of(view, &self.options, source).await;
        let (mut reports, mut settled, mut due) = (Vec::new(), Vec::new(), Vec::new());
        let mut direct: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let due_for = |sink: String, tables| Due { named_source: consumers.source_to_name(&sink), sink, tables };
        for record in records.iter().filter(|record| consumers.is_current(record)) {
            let sinks = consumers.keyed(record);
            let assessment = assess(record, &view.statuses.reviews.get(source, source, &record.table), &sinks);
            reports.extend(assessment.report);
            let names = || (source.to_owned(), record.table.clone());
            settled
                .extend(assessment.settled_ms.map(|settled_ms| (names(), Review { settled_ms, ..Review::default() })));
            for sink in assessment.to_compare.iter().filter_map(|index| sinks.get(*index)) {
                // A table that the sink may lack, or that had no result before, must not keep others from theirs.
                if sink.is_direct
                    && sink.review.undecided.as_ref().is_none_or(|last| last.started_ms < sink.review.settled_ms)
                {
                    direct.entry(sink.name.clone()).or_default().push(record.table.clone());
                } else {
                    let attempted_ms = sink.review.undecided.as_ref().map_or(0, |last| last.started_ms);
                    due.push((attempted_ms, due_for(sink.name.clone(), vec![record.table.clone()])));
                }
            }
        }
        view.changed_tables.write().insert(source.to_owned(), reports);
        store(view, source, settled).await;
        due.sort_by_key(|(attempted_ms, _)| *attempted_ms);
        let direct = direct.into_iter().map(|(sink, tables)| due_for(sink, tables));
        direct.chain(due.into_iter().map(|(_, due)| due)).collect()
    }
}

/// The table with this qualified name, or the only one that has this name in any schema.
pub(super) fn find_table<'a>(
    wanted: &str,
    known: impl Iterator<Item = &'a String> + Clone,
) -> Result<Option<String>, HerderError> {
    if known.clone().any(|name| name == wanted) {
        return Ok(Some(wanted.to_owned()));
    }
    let mut found = known.filter(|name| name.split_once('.').is_some_and(|(_, short)| short == wanted));
    match (found.next(), found.next()) {
        (Some(one), Some(other)) => {
            Err(HerderError::BadRequest(format!("{wanted} may be {one} or {other}; name its schema")))
        }
        (one, _) => Ok(one.cloned()),
    }
}

impl Watch {
    async fn tick(&mut self) {
        let herder = self.herder.clone();
        let (view, changed) = (&*herder.view, &herder.offset_store.changed_tables);
        let workload = view.workload();
        let is_own = |name: &String| {
            view.setting(name, "topic.prefix").is_some() && workload.owns(&StatusKey::Connector(name.clone()))
        };
        let own: BTreeSet<_> = view.names().into_iter().filter(is_own).collect();
        for (lost, _) in self.sources.extract_if(.., |name, _| !own.contains(name)) {
            changed.forget(&lost);
            view.changed_tables.write().remove(&lost);
        }
        self.schedules.retain(|sink, _| view.contains(sink));
        self.follow_running(&own).await;
        for source in own {
            let load_at = self.sources.entry(source.clone()).or_insert_with(|| Some(Instant::now()));
            if load_at.is_some_and(|at| at <= Instant::now()) {
                let stored =
                    time::timeout(LOAD_TIMEOUT, herder.offset_store.all(&source)).await.ok().and_then(Result::ok);
                *load_at = stored.is_none().then(|| Instant::now() + LOAD_PAUSE);
                changed.load(&source, &stored.unwrap_or_default());
            }
            let due = herder.assess_tables(&source).await;
            if self.running.is_none()
                && let Some(due) = due.into_iter().find(|due| self.may_compare(&source, &due.sink))
            {
                self.start(source, due);
            }
        }
    }

    fn may_compare(&self, source: &str, sink: &str) -> bool {
        let (view, running) = (&self.herder.view, self.herder.view.running_tasks());
        let is_working = |name: &str| {
            let (_, health) = view.health(name, view.status(name).as_ref(), &running);
            matches!(health.state, HealthState::Healthy | HealthState::Degraded)
        };
        let mut progress =
            running.iter().filter(|(id, _)| *id.connector == *source).filter_map(|(_, task)| task.progress());
        self.schedules.get(sink).is_none_or(|schedule| schedule.not_before <= Instant::now())
            && !progress.any(|(_, progress)| progress.phase.contains("snapshot"))
            && view.resync_of(source).is_none_or(|resync| resync.state != State::Running)
            && is_working(source)
            && is_working(sink)
    }

    fn start(&mut self, source: String, Due { sink, named_source, tables }: Due) {
        let text = format!("comparing changed tables with their copies in sink {sink}: {}", tables.join(", "));
        tracing::info!(connector = source, "{text}");
        self.herder.view.events.add(&source, "verification", None, text);
        let comparison =
            Comparison::new(&source, &sink, Request { tables, source: named_source, ..Request::default() });
        let outcomes = tokio::spawn(comparison.clone().run(self.herder.clone(), self.schemas.clone()));
        self.running = Some(Running { source, sink, comparison, since: Instant::now(), outcomes });
    }

    /// Cancels the comparison of a source that is no longer among this worker's, and schedules the next one after an end.
    async fn follow_running(&mut self, own: &BTreeSet<String>) {
        if let Some(running) = self.running.as_ref().filter(|running| !own.contains(&running.source)) {
            running.comparison.control.cancel();
        }
        let Some(Running { sink, since, outcomes, .. }) =
            self.running.take_if(|running| running.outcomes.is_finished())
        else {
            return;
        };
        let outcomes = outcomes.await.unwrap_or_default();
        let before = self.schedules.get(&sink).map_or(0, |schedule| schedule.failures);
        let has_failed = outcomes.values().any(|outcome| outcome.verdict == Verdict::Inconclusive);
        let failures = if has_failed { before.saturating_add(1) } else { 0 };
        let pause = (RETRY.0 * (1 << failures.min(12))).min(RETRY.1).max(since.elapsed() * PAUSE_FACTOR);
        self.schedules.insert(sink, Schedule { not_before: Instant::now() + pause, failures });
    }
}
