//! Starts the steps that the reports of changed tables need: comparisons, and under `preset=mirror` snapshots and repairs.

use super::{
    comparison::{Comparison, Outcome},
    reports::{Check, Due},
    resync::MAX_TABLES,
};
use crate::{health::HealthState, herder::handle::HerderHandle, store::StatusKey};
use levada_connector_cdc::mirror::DeleteLimit;
use levada_converters::BuiltinRegistry;
use levada_env::{
    Instant,
    time::{self, Duration},
};
use levada_verify::{Request, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinHandle;

const TICK: Duration = Duration::from_secs(1);
/// The timeout for the first read of a source's offsets, and the pause before the next attempt.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_PAUSE: Duration = Duration::from_secs(20);
/// The pause after a comparison or a failed repair is at least this many times its duration, which bounds the load on the
/// databases.
const PAUSE_FACTOR: u32 = 4;
/// The pause before a step is repeated doubles from the first of these to the second.
const RETRY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3600));
/// The repairs of one change that may leave differences. A later one can succeed after a foreign key has rejected rows.
const MAX_FAILED_REPAIRS: u32 = 3;

/// A step: the source, the table, the time of its last change, and for a check the sink and whether it repairs.
type StepId = (String, String, i64, Option<(String, bool)>);

fn step_id(source: &str, due: &Due) -> StepId {
    let check = due.check.as_ref().map(|check| (check.sink.clone(), check.repairs));
    (source.to_owned(), due.record.table.clone(), due.record.last_ms(), check)
}

/// The attempts of a step that is still due.
struct Attempts {
    count: u32,
    failed_repairs: u32,
    not_before: Instant,
}

impl Attempts {
    fn postpone(&mut self, at_least: Duration) {
        self.not_before = Instant::now() + (RETRY.0 * (1 << self.count.min(12))).min(RETRY.1).max(at_least);
    }

    fn allow_another(&self) -> bool {
        self.not_before <= Instant::now() && self.failed_repairs < MAX_FAILED_REPAIRS
    }
}

struct Running {
    source: String,
    check: Check,
    steps: Vec<StepId>,
    comparison: Comparison,
    since: Instant,
    outcomes: JoinHandle<BTreeMap<String, Outcome>>,
}

/// The state of the loop. A worker runs one automatic comparison or repair at a time.
struct Watch {
    herder: HerderHandle,
    schemas: BuiltinRegistry,
    /// The sources of this worker, each with the time of the next attempt if its stored offsets are not read yet.
    sources: BTreeMap<String, Option<Instant>>,
    attempts: BTreeMap<StepId, Attempts>,
    /// When each sink may be compared next.
    pauses: BTreeMap<String, Instant>,
    running: Option<Running>,
}

impl HerderHandle {
    /// Starts to follow the changed tables of this worker's CDC sources.
    pub fn watch_table_changes(&self, schemas: BuiltinRegistry) {
        let (sources, attempts, pauses) = Default::default();
        let mut watch = Watch { herder: self.clone(), schemas, sources, attempts, pauses, running: None };
        tokio::spawn(async move {
            watch.herder.view.wait_ready().await;
            while !watch.herder.has_stopped() {
                watch.tick().await;
                time::sleep(TICK).await;
            }
            watch.running.inspect(|running| running.comparison.control.cancel());
        });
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
        self.pauses.retain(|_, until| *until > Instant::now());
        self.follow_running(&own).await;
        let mut open = BTreeSet::new();
        for source in own {
            let load_at = self.sources.entry(source.clone()).or_insert_with(|| Some(Instant::now()));
            if load_at.is_some_and(|at| at <= Instant::now()) {
                let stored =
                    time::timeout(LOAD_TIMEOUT, herder.offset_store.all(&source)).await.ok().and_then(Result::ok);
                *load_at = stored.is_none().then(|| Instant::now() + LOAD_PAUSE);
                changed.load(&source, &stored.unwrap_or_default());
            }
            // A run that ends during the assessment must not be repeated, so this is checked before it.
            let is_idle = view.resyncs.lock().get(&source, None).is_none_or(|run| !run.is_running());
            let mut due = herder.assess_tables(&source).await;
            open.extend(due.iter().map(|due| step_id(&source, due)));
            due.retain(|due| self.attempts.get(&step_id(&source, due)).is_none_or(Attempts::allow_another));
            if is_idle && !due.is_empty() && self.is_streaming(&source) {
                self.start(&source, due);
            }
        }
        self.attempts.retain(|step, _| open.contains(step));
    }

    fn is_working(&self, name: &str) -> bool {
        let view = &self.herder.view;
        let (_, health) = view.health(name, view.status(name).as_ref(), &view.running_tasks());
        matches!(health.state, HealthState::Healthy | HealthState::Degraded)
    }

    fn is_streaming(&self, source: &str) -> bool {
        let running = self.herder.view.running_tasks();
        let mut progress =
            running.iter().filter(|(id, _)| *id.connector == *source).filter_map(|(_, task)| task.progress());
        !progress.any(|(_, progress)| progress.phase.contains("snapshot")) && self.is_working(source)
    }

    /// Starts one run for as many of the steps as can share it. A check would wait for a snapshot, so snapshots come first.
    fn start(&mut self, source: &str, due: Vec<Due>) {
        let (unsent, checks): (Vec<_>, Vec<_>) = due.into_iter().partition(|due| due.check.is_none());
        if !unsent.is_empty() {
            let unsent = &unsent[..unsent.len().min(MAX_TABLES)];
            let records = unsent.iter().map(|due| due.record.clone()).collect();
            if self.herder.send_again(source, records, self.schemas.clone()).is_ok() {
                for due in unsent {
                    self.count_attempt(step_id(source, due));
                }
            }
            return;
        }
        let may_run =
            |check: &Check| (check.repairs || !self.pauses.contains_key(&check.sink)) && self.is_working(&check.sink);
        let first = checks.iter().find(|due| self.running.is_none() && due.check.as_ref().is_some_and(may_run));
        let Some((first, check)) = first.and_then(|first| Some((first, first.check.clone()?))) else { return };
        let is_alike = |due: &&Due| !due.is_alone && due.check == first.check;
        let batch = if first.is_alone { vec![first] } else { checks.iter().filter(is_alike).collect() };
        self.start_check(source, check, batch.into_iter().map(|due| step_id(source, due)).collect());
    }

    fn start_check(&mut self, source: &str, check: Check, steps: Vec<StepId>) {
        let (sink, tables) = (&check.sink, steps.iter().map(|step| step.1.clone()).collect::<Vec<_>>());
        let action = if check.repairs {
            "repairing the copies of changed tables"
        } else {
            "comparing changed tables with their copies"
        };
        let text = format!("{action} in sink {sink}: {}", tables.join(", "));
        tracing::info!(connector = source, "{text}");
        self.herder.view.events.add(source, "verification", None, text);
        let request = Request {
            tables,
            source: check.named_source.clone(),
            repair: check.repairs,
            max_deletes: DeleteLimit::new(None, check.has_lost_rows).max_deletes(),
            keeps_foreign_rows: true,
            ..Request::default()
        };
        let comparison = Comparison::new(&self.herder.view, source, sink, request);
        let outcomes = tokio::spawn(comparison.clone().run(self.herder.clone(), self.schemas.clone()));
        self.running =
            Some(Running { source: source.to_owned(), check, steps, comparison, since: Instant::now(), outcomes });
    }

    fn count_attempt(&mut self, step: StepId) -> &mut Attempts {
        let attempts =
            self.attempts.entry(step).or_insert(Attempts { count: 0, failed_repairs: 0, not_before: Instant::now() });
        attempts.postpone(Duration::ZERO);
        attempts.count += 1;
        attempts
    }

    /// Whether a repair must yield, because a user resynchronizes the source or has to confirm one of its tables.
    fn must_yield(&self, running: &Running) -> bool {
        let view = &self.herder.view;
        let is_own = |table: &String| running.steps.iter().any(|step| step.1 == *table);
        let is_requested =
            view.resyncs.lock().get(&running.source, None).is_some_and(|run| run.is_running() && !run.is_automatic);
        running.check.repairs
            && (is_requested
                || view
                    .changed_tables(&running.source)
                    .iter()
                    .any(|report| report.needs_confirmation && is_own(&report.table)))
    }

    /// Cancels a check that must not continue, and schedules the next attempts after its end.
    async fn follow_running(&mut self, own: &BTreeSet<String>) {
        if let Some(running) =
            self.running.as_ref().filter(|running| !own.contains(&running.source) || self.must_yield(running))
        {
            running.comparison.control.cancel();
        }
        let Some(Running { check, steps, since, outcomes, .. }) =
            self.running.take_if(|running| running.outcomes.is_finished())
        else {
            return;
        };
        let (outcomes, pause) = (outcomes.await.unwrap_or_default(), since.elapsed() * PAUSE_FACTOR);
        for step in steps {
            let differs = outcomes.get(&step.1).is_some_and(|outcome| outcome.verdict == Verdict::Different);
            let attempts = self.count_attempt(step);
            // An inconclusive repair has mostly waited for a connector, which is no load.
            attempts.postpone(if differs { pause } else { Duration::ZERO });
            attempts.failed_repairs += u32::from(differs && check.repairs);
        }
        if !check.repairs {
            self.pauses.insert(check.sink, Instant::now() + pause);
        }
    }
}
