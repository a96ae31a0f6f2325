//! Gathers the facts about the ended topics of this worker's sources, and deletes those that are due.

use super::{
    reviews,
    rules::{self, SinkUse, TopicRanges, Topics, Usage},
};
use crate::{
    kept_topics::with_resolved_chain,
    monitor::{GroupProgress, Monitor, Reader, WorkerObservation, deliver, is_of, job::Job},
    pipeline::Profile,
};
use levada_bus::{BoxFuture, BusError};
use levada_connect::{
    preset::PresetKind,
    schemas::{SchemaRegistry, SchemasError},
    store::{Closure, TaskRequest, TopicClaim},
    topic_claims::Writer,
};
use levada_connector_api::{Config, SourceRecord};
use levada_env::time::{self, Duration};
use levada_table_sync::{ForgetTables, SourceEvidence, TableRecord};
use levada_transforms::MarkerPath;
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    sync::Arc,
};

/// The bounds of the pause between two runs.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Within those bounds, the pause after a run without effect is this many times its duration. Topics wait for days.
const PAUSE_FACTOR: u32 = 500;
/// The topics of one source that a run deletes (invariant 9).
const MAX_TOPICS: usize = 200;
/// The limit of one source's turn, and so of the wait of a table that returns meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

type LogResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The cluster as the cleanup uses it.
pub trait CleanedLog: Send + Sync {
    /// The offsets of those of these topics that exist. It fails for one that ACLs hide.
    fn ranges<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, LogResult<BTreeMap<String, TopicRanges>>>;

    /// What each consumer group reads. It fails unless that is known for all of them.
    fn groups(&self) -> BoxFuture<'_, LogResult<BTreeMap<String, GroupProgress>>>;

    /// Deletes topics, of which some may not exist. Returns those that are gone now.
    fn delete_topics<'a>(&'a self, topics: &'a [String]) -> BoxFuture<'a, LogResult<Vec<String>>>;
}

/// Why a source's turn has ended early. The next run repeats it.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Log(#[from] Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Store(#[from] BusError),
    #[error(transparent)]
    Schemas(#[from] SchemasError),
    #[error("the cluster has not responded in time")]
    Timeout,
}

/// What a run has come to. Of several sources, the last one in this order counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Idle,
    Failed,
    /// Topics were deleted, or will be once their source has released them.
    Busy,
}

/// The job that deletes the topics of dropped tables.
pub struct Cleanup {
    log: Arc<dyn CleanedLog>,
    schemas: Arc<SchemaRegistry>,
    last: Outcome,
}

impl Job for Cleanup {
    const FIRST_PAUSE: Duration = MIN_PAUSE;

    /// An older worker would take the source over without knowing what it has forgotten.
    fn has_work(&self, seen: &WorkerObservation) -> bool {
        !seen.own_sources.is_empty() && !seen.workload.has_older_workers()
    }

    async fn run(&mut self, seen: &WorkerObservation) {
        let mut outcome = Outcome::Idle;

        for name in &seen.own_sources {
            let Some(source) = Source::of(&seen.monitor, name).await else { continue };
            let cleaned = time::timeout(TIMEOUT, Box::pin(self.clean(&source))).await;

            outcome = outcome.max(cleaned.unwrap_or(Err(Failure::Timeout)).unwrap_or_else(|error| {
                tracing::info!(connector = name, %error, "the topics of dropped tables were not deleted, will retry");
                Outcome::Failed
            }));
        }
        self.last = outcome;
    }

    fn pause(&self, took: Duration) -> Duration {
        match self.last {
            Outcome::Idle => (took * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE),
            Outcome::Failed => MAX_PAUSE,
            Outcome::Busy => MIN_PAUSE,
        }
    }
}

impl Cleanup {
    /// A job for this cluster, and the node's built-in registry.
    pub fn new(log: Arc<dyn CleanedLog>, schemas: Arc<SchemaRegistry>) -> Self {
        Self { log, schemas, last: Outcome::Idle }
    }

    async fn clean(&self, source: &Source<'_>) -> Result<Outcome, Failure> {
        let Source { monitor, name, .. } = *source;
        let offsets = &monitor.herder.offset_store;

        let cached = offsets.tables.all(name);
        reviews::remove_orphans(monitor, name, &cached).await?;

        let mut ended = source.ended_topics(&cached);
        skip_topics_with_records(source, &mut ended);
        self.retain_due(source, &mut ended).await?;
        let due: Topics = ended.into_iter().take(MAX_TOPICS).collect();
        if due.is_empty() {
            return Ok(Outcome::Idle);
        }

        let fence = monitor.view().topic_claims.fence(name);
        let closed = fence.close(source.closure(&due));
        let entered = source.routes(closed.entered.iter().map(|origin| &**origin));
        let (in_use, mut due): (Topics, Topics) = due.into_iter().partition(|(topic, _)| entered.contains_key(topic));

        let is_busy = !in_use.is_empty();
        for topic in in_use.keys() {
            fence.request_release(topic, entered.get(topic).into_iter().flatten().cloned());
        }
        if due.is_empty() {
            return Ok(Outcome::Busy);
        }

        // No record can reach these topics now, so what is read from here on stays true.
        let mut records: Vec<_> = TableRecord::all(&offsets.all(name).await?).collect();
        records.extend(offsets.tables.all(name).iter().cloned());
        let ended = source.ended_topics(&records);
        due.retain(|topic, origins| ended.get(topic) == Some(origins));

        let existing = self.retain_due(source, &mut due).await?;
        if due.is_empty() || !is_steady(monitor, &source.profile) {
            return Ok(if is_busy { Outcome::Busy } else { Outcome::Idle });
        }

        self.delete(source, due, &existing).await?;
        drop(closed);
        Ok(Outcome::Busy)
    }

    /// Keeps those of the `ended` topics that nobody needs, and returns the ones among them that still exist.
    async fn retain_due(&self, source: &Source<'_>, ended: &mut Topics) -> Result<Vec<String>, Failure> {
        if ended.is_empty() {
            return Ok(Vec::new());
        }

        let ranges = self.log.ranges(&ended.keys().cloned().collect::<Vec<_>>()).await?;
        ended.retain(|topic, _| ranges.get(topic).is_none_or(|own| own.values().all(|range| range.is_empty())));
        if ended.is_empty() {
            return Ok(Vec::new());
        }

        // The sinks are read last, so that one which is created meanwhile counts.
        let groups = self.log.groups().await?;
        let sinks: Vec<_> = Reader::all(source.monitor).await.into_iter().map(|one| Sink::of(source, one)).collect();

        let view = source.monitor.view();
        let is_source = |name: &str| view.with_config(name, Writer::is_source).unwrap_or(false);
        ended.retain(|topic, _| {
            let writers = view.topic_claims.writers(topic, is_source);
            let usage = Usage {
                topic,
                ranges: ranges.get(topic),
                is_own: !writers.is_empty(),
                is_shared: writers.iter().any(|(name, is_writing)| name != source.name || !is_writing),
                sinks: sinks.iter().map(|sink| sink.usage(topic)).collect(),
                groups: &groups,
            };
            usage.obstacle().is_none()
        });
        Ok(ranges.into_keys().filter(|topic| ended.contains_key(topic)).collect())
    }

    async fn delete(&self, source: &Source<'_>, mut due: Topics, existing: &[String]) -> Result<(), Failure> {
        let view = source.monitor.view();

        if !existing.is_empty() {
            let gone = self.log.delete_topics(existing).await?;
            tracing::info!(connector = source.name, topics = gone.join(","), "deleted empty topics of dropped tables");
            due.retain(|topic, _| gone.contains(topic) || !existing.contains(topic));
        }

        let deleted: Vec<_> = due.keys().cloned().collect();
        self.schemas.delete_subjects_of(&deleted).await?;
        for metrics in view.running_tasks().iter().filter_map(|(_, task)| task.metrics()) {
            metrics.forget_topics(&deleted);
        }
        view.topic_claims.forget_topics(&deleted.into_iter().collect()).await?;

        let text = ForgetTables { topics: due.into_values().flatten().collect() }.signal_text();
        for signal in [Some((ForgetTables::SIGNAL_TYPE.to_owned(), text)), None] {
            deliver(view, &TaskRequest { connector: source.name.to_owned(), signal });
        }
        Ok(())
    }
}

/// Whether this worker's task of a source streams with the profiled configuration, so that its tables are all known.
fn is_steady(monitor: &Monitor, source: &Profile) -> bool {
    let name = &source.name;
    let runs_here = monitor.herder.offset_store.tables.is_loaded(name)
        && monitor.view().workload().share(name).has_instance()
        && !monitor.view().running_tasks_of(name).is_empty();
    if !runs_here || !monitor.profiles.is_current(source) {
        return false;
    }

    let facts = monitor.facts(name);
    facts.is_working() && facts.has_current_config() && !facts.is_taking_snapshot()
}

/// The sinks' last positions show most topics that still have records, so those cost no request.
fn skip_topics_with_records(source: &Source<'_>, ended: &mut Topics) {
    if ended.is_empty() {
        return;
    }

    for positions in source.monitor.view().names().iter().filter_map(|sink| source.monitor.positions(sink)) {
        for position in positions.partitions.iter().filter(|position| position.start < position.high_watermark) {
            ended.remove(&*position.partition.topic);
        }
    }
}

/// A source of change logs that announces its tables.
struct Source<'a> {
    monitor: &'a Monitor,
    name: &'a str,
    profile: Arc<Profile>,
    /// With the keys of its transforms resolved.
    config: Config,
    path: MarkerPath,
}

impl<'a> Source<'a> {
    /// `None` for any other source, and while it is not [steady](is_steady).
    async fn of(monitor: &'a Monitor, name: &'a str) -> Option<Self> {
        let profile = monitor.profiles.get(name)?;
        let announces = profile.has_preset(PresetKind::Changes) && profile.declaration.rows.marks_refills;
        if !announces || profile.cluster.is_some() || !is_steady(monitor, &profile) {
            return None;
        }

        let config = with_resolved_chain(monitor, monitor.view().effective_config(name)?).await?;
        let path = MarkerPath::of(&config)?;
        levada_transforms::chain::<SourceRecord>(&config).ok()?;
        Some(Self { monitor, name, profile, config, path })
    }

    /// Returns the topic of an origin. One whose records the transforms drop stands for itself.
    fn router(&self) -> impl FnMut(&str) -> String {
        let mut chain = levada_transforms::chain::<SourceRecord>(&self.config).unwrap_or_default();
        move |origin: &str| {
            self.path.follow(&mut chain, origin).map_or_else(|| origin.to_owned(), |found| found.topic.to_string())
        }
    }

    fn routes<'b>(&self, origins: impl Iterator<Item = &'b str>) -> Topics {
        let mut route = self.router();

        let mut topics = Topics::new();
        for origin in origins {
            topics.entry(route(origin)).or_default().insert(origin.to_owned());
        }
        topics
    }

    fn closure(&self, due: &Topics) -> Closure {
        if self.profile.may_route() {
            return Closure::NewOrigins;
        }
        Closure::Origins(due.keys().chain(due.values().flatten()).cloned().collect())
    }

    fn ended_topics(&self, records: &[TableRecord]) -> Topics {
        let reviews = &self.monitor.view().status_records.reviews;
        let changed = self.monitor.changed_tables(self.name);
        let reported: BTreeSet<_> = changed.iter().map(|report| &report.table).collect();

        let has_ended = |record: &TableRecord| {
            is_of(&self.profile, record)
                && !reported.contains(&record.table)
                && rules::has_ended(record, &reviews.get(self.name, self.name, &record.topic_key(false)))
        };
        rules::ended_topics(records, has_ended, self.unrecorded(records), self.router())
    }

    /// The topics of the tables without a record. A source keeps only some dropped tables, and may never store a migration's
    /// work table. A new table has no record either, so the claim has to be older than what the offsets are known to cover.
    fn unrecorded(&self, records: &[TableRecord]) -> Topics {
        let declaration = &self.profile.declaration;
        let (Some(prefix), Some(delimiter), Some(covered_ms)) =
            (&declaration.cdc_prefix, &declaration.topic_delimiter, self.covered_ms())
        else {
            return Topics::new();
        };

        let is_of_table = |origin: &str| rules::is_table_topic(origin, prefix, delimiter);
        let recorded: BTreeSet<_> = records.iter().map(|record| &record.topic).collect();
        let is_unrecorded = |claim: &TopicClaim| {
            claim.since_ms < covered_ms
                && !claim.origins.is_empty()
                && claim.origins.iter().all(|origin| is_of_table(origin) && !recorded.contains(origin))
        };

        let claims = self.monitor.view().topic_claims.written(self.name, is_unrecorded);
        claims.into_iter().map(|claim| (claim.topic, claim.origins)).collect()
    }

    /// The time before which its stored offsets have every table, in milliseconds since the epoch.
    fn covered_ms(&self) -> Option<i64> {
        let (_, task) = self.monitor.view().running_tasks_of(self.name).into_iter().next()?;
        let (reported_ms, progress) = task.progress()?;

        let age_ms = i64::try_from(SourceEvidence::of(&progress).age?.as_millis()).ok()?;
        Some(reported_ms.saturating_sub(age_ms))
    }
}

/// A configured sink, whether it runs or not.
struct Sink {
    reader: Reader,
    read: Arc<BTreeSet<String>>,
    /// The topics with a problem or an unfinished refill.
    unfinished: BTreeSet<String>,
}

impl Sink {
    fn of(source: &Source<'_>, reader: Reader) -> Self {
        let monitor = source.monitor;
        let problems = monitor.reports(&reader.name).into_iter().filter(|report| report.is_problem());

        let mut unfinished: BTreeSet<_> = problems.filter_map(|report| report.diagnostic.topic).collect();
        if let Some(positions) = monitor.positions(&reader.name) {
            unfinished.extend(positions.open_refills.keys().cloned());
        }
        Self { read: monitor.used_topics(&reader.name), unfinished, reader }
    }

    fn usage(&self, topic: &String) -> SinkUse<'_> {
        SinkUse {
            group: &self.reader.group,
            selects: self.reader.may_read(topic),
            names: self.reader.consumer.as_ref().is_none_or(|consumer| consumer.topics.contains(topic)),
            has_read: self.read.contains(topic),
            has_open_work: self.unfinished.contains(topic),
        }
    }
}
