//! Starts a task, and passes the runtime's calls to it.
//!
//! A started task is a [`Running`]. It has one [`Lane`] for each table: the table's writer, together with its failures.
//! A lane with an *outage* is stopped, and the other lanes continue.
//!
//! A table that has lost committed records, as after a rollback, needs a *rewind*. A task can seek only in `open`, so it
//! lowers its group's offsets and restarts. Until then it ignores all records.

use super::{Running, feed::Feed};
use crate::{
    assignment::Assignment,
    config::Settings,
    lane::Lane,
    moments::Moments,
    schedule::Schedule,
    table::{Maintainer, Services},
    upkeep::Upkeep,
    watch::Watch,
};
use levada_connector_api::{
    Activity, Committed, Config, ConnectorError, ErrorKind, Projection, Result, SinkRecord, SinkTask, SinkTaskContext,
    TaskState, TopicPartition,
    block::{RecordRef, SinkBlock},
    extension::{Extension, Response, respond},
};
use levada_connector_support::{problems::Problems, serve_target_check};
use levada_iceberg::catalog::Catalog;
use levada_table_format::{
    calls::StopReporter,
    records::{TakesAnnouncements, TakesRefillEnds},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The most tables whose storage is tried for writes at a task's start.
const MAX_TRIED_TABLES: usize = 4;

/// A task that may not be started yet.
#[derive(Default)]
pub(crate) struct IcebergTask {
    /// Replaces the configured catalog, so that tests can inject faults.
    catalog: Option<Arc<dyn Catalog>>,
    running: Option<Running>,
}

impl IcebergTask {
    #[cfg(test)]
    pub(crate) fn with_catalog(catalog: Arc<dyn Catalog>) -> Self {
        Self { catalog: Some(catalog), running: None }
    }

    fn running(&mut self) -> Result<&mut Running> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))
    }

    /// The catalog that a test has injected, or else the configured one.
    fn open_catalog(&mut self, settings: &Settings, watch: Watch) -> Result<Arc<dyn Catalog>> {
        match self.catalog.take() {
            Some(catalog) => Ok(catalog),
            None => Ok(settings.catalog.open(Arc::new(watch))?),
        }
    }

    fn is_change_log(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.feed.is_logged())
    }

    fn put_all(&mut self, records: &[RecordRef<'_>]) -> Result<()> {
        let running = self.running()?;
        let result = running.put(records);

        // The runtime commits offsets once more before it fails the task, so make the table commit due now.
        if result.as_ref().is_err_and(|error| error.kind == ErrorKind::Data) {
            running.schedule.hurry();
        }
        result
    }
}

/// Whether the sink may stop being STARTING: the catalog has responded, and each table that `open` has marked for a check
/// is checked or stopped. `pre_commit` runs those checks.
fn has_checked_target(running: &Running) -> Result<bool> {
    // The task is about to restart, and will then check its tables again.
    if running.rewind.is_some() {
        return Ok(false);
    }

    let now = Instant::now();
    let is_unchecked = |lane: &Lane| lane.outage.is_none() && lane.is_retry_due(now);
    if running.tables.values().any(is_unchecked) {
        return Ok(false);
    }

    // A table that is loaded or reported already shows the catalog's response.
    if !running.tables.values().any(|lane| lane.writer.exists() || lane.outage.is_some()) {
        running.services.catalog.check()?;
        running.problems.set("request", Vec::new());
    }

    check_writing(running)?;
    Ok(true)
}

/// Fails if the storage denies writes, which would otherwise show only at the first commit. The denial of a single table
/// is left to that table's commit, which stops no other.
fn check_writing(running: &Running) -> Result<()> {
    // A commit has already shown that the storage accepts writes.
    if running.snapshots > 0 {
        return Ok(());
    }

    let mut denial = None;
    for table in running.tables.values().filter_map(|lane| lane.writer.loaded()).take(MAX_TRIED_TABLES) {
        match table.check_writing() {
            Ok(()) => return Ok(()),
            Err(error) => denial = Some(error),
        }
    }
    denial.map_or(Ok(()), |error| Err(error.into()))
}

impl SinkTask for IcebergTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let settings = Settings::read(&config)?;
        context.set_state(TaskState::new(Activity::Streaming));

        let reporter = Arc::clone(&context);
        let problems = Arc::new(Problems::new(move |problems| reporter.set_diagnostics(problems)));
        let watch = Watch { context: Arc::clone(&context), problems: Arc::clone(&problems) };
        let catalog = self.open_catalog(&settings, watch)?;

        let services = Arc::new(Services::new(settings, catalog, context));
        let feed = Feed::new(&services);
        let tables = feed.configured_lanes(&services)?;

        self.running = Some(Running {
            maintainer: Maintainer::new(Arc::clone(&services)),
            services,
            problems,
            assignment: Assignment::default(),
            feed,
            tables,
            schedule: Schedule::default(),
            moments: Moments::default(),
            upkeep: Upkeep::default(),
            stop_reporter: StopReporter::default(),
            rewind: None,
            offered: Vec::new(),
            snapshots: 0,
        });
        Ok(())
    }

    fn open(&mut self, added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        self.running()?.open(added)
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.put_all(&records.iter().map(RecordRef::from).collect::<Vec<_>>())
    }

    fn put_block(&mut self, block: &SinkBlock) -> Result<()> {
        self.put_all(&block.to_refs())
    }

    /// No tree is built for the rows of a change log. The other modes keep keys and whole records, and so take trees.
    fn reads_blocks(&self) -> bool {
        self.is_change_log()
    }

    /// A change row has the values of its key.
    fn projection(&self) -> Projection {
        if self.is_change_log() { Projection::ALL.without_key_fields() } else { Projection::ALL }
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.running()?.pre_commit(consumed)
    }

    fn committed(&mut self) -> Result<()> {
        self.running()?.committed()
    }

    fn close(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<()> {
        self.running()?.close(partitions, lost)
    }

    /// `pre_commit` is cheap unless a table commit is due.
    fn commit_interval(&self) -> Option<Duration> {
        let interval = self.running.as_ref()?.services.settings.keys.commit_interval;
        Some((interval / 4).clamp(Duration::from_millis(50), Duration::from_secs(1)))
    }

    /// A preset also has work without records: it reports the problems of idle tables, and retries a mirror's renames.
    fn idle_put_interval(&self) -> Option<Duration> {
        self.running.as_ref()?.feed.is_by_topic().then_some(Duration::from_secs(5))
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        let Some(running) = &self.running else { return Ok(None) };
        if name == TakesRefillEnds::NAME {
            return respond(request, |TakesRefillEnds {}| Ok(self.is_change_log()));
        }
        if name == TakesAnnouncements::NAME {
            return respond(request, |TakesAnnouncements {}| Ok(self.is_change_log()));
        }

        serve_target_check(name, request, || has_checked_target(running))
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}
