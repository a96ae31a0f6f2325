//! The source task. It runs a shell while it is polled, and starts another one after a failure.

use crate::{
    config::{RULES, SourceConfig},
    error::Error,
    event::Origin,
    flavor::Flavor,
    history::is_unused,
    machine::{Delivery, Restart, covered_position, unread_tables},
    shell::{Settings, Shell},
};
use levada_connector_api::{
    Checkpoint, Config, ConnectorConfig, ConnectorError, ErrorKind, Result, SourceBatch, SourceOffset, SourcePartition,
    SourceTask, SourceTaskContext, packed::PackedBatch,
};
use levada_connector_debezium::{
    gap_wait::{FoundGap, GapWait},
    offset,
    progress::ProgressTracker,
    redaction::is_redaction,
    signal::accept_signals,
    stored_mismatch::{StoredMismatch, is_mismatch},
    topics::is_table_topic,
};
use levada_connector_support::problems::Problems;
use std::{
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::runtime::Runtime;

/// The longest wait between two checks for a stop.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// The part of the task's problems that has the gap before which it waits.
const GAP_PROBLEM: &str = "gap";
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The work up to the next delivery. It is kept between polls, and returns its shell.
type Work = Pin<Box<dyn Future<Output = (Option<Box<Shell>>, Result<Delivery, Error>)> + Send>>;

/// The task.
pub(crate) struct MySqlSourceTask {
    class: Flavor,
    running: Option<Running>,
}

struct Running {
    settings: Arc<Settings>,
    partition: Arc<SourcePartition>,
    /// Where the next shell begins: after the last offset that the runtime has got.
    restart: Restart,
    work: Option<Work>,
    /// The failure that follows the last delivery.
    failure: Option<Error>,
    /// Set between a shell that has found a gap and the next one.
    wait: Option<GapWait>,
    mismatch: StoredMismatch,
    /// The shells that have failed since the last progress.
    failures: i32,
    reported_at: Option<Instant>,
    is_done: bool,
    runtime: Runtime,
}

impl MySqlSourceTask {
    /// `class` is the database that the connector's class is named for.
    pub(crate) fn new(class: Flavor) -> Self {
        Self { class, running: None }
    }
}

impl SourceTask for MySqlSourceTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, raw: Config) -> Result<()> {
        let config = SourceConfig::parse(&raw)?;
        for found in RULES.unsupported(&raw) {
            context.warn(&format!("{}: {}", found.key, found.reason));
        }
        let prefix = &config.capture.topic_prefix;
        let partition = offset::partition(prefix);
        let stored = context.offsets(std::slice::from_ref(&partition))?.into_iter().next().flatten();
        accept_signals(&*context, &config.snapshot, prefix, stored.as_ref().map(offset::signals).as_ref())?;
        let mut restart = Restart { offset: stored, ..Restart::default() };
        let mut states = context.stored_offsets()?;
        let mismatch = StoredMismatch::load(prefix, &states);
        states.retain(|(partition, _)| !is_mismatch(partition));
        states.retain(|(partition, _)| config.streams() || is_redaction(partition) || is_table_topic(partition));

        // A source without any history would take its next scan for its first.
        let has_history = states.iter().any(|(own, state)| offset::is_history(own) && !state.is_empty());
        for (own, state) in
            states.into_iter().filter(|(own, _)| *own != partition && own.get("server") == partition.get("server"))
        {
            let is_obsolete = is_unused(&own, &state) || (has_history && offset::is_history(&own) && state.is_empty());

            // A runtime that cannot delete an offset keeps it.
            if !(is_obsolete && context.store_offset(&own, None).is_ok()) {
                remember(&mut restart, own, state);
            }
        }
        let of_task = Arc::clone(&context);
        let settings = Settings {
            origin: Origin { class: self.class, task: context.task(), run_id: uuid::Uuid::new_v4().to_string() },
            progress: ProgressTracker::new("mysql"),
            problems: Problems::new(move |all| of_task.set_diagnostics(all)),
            inbox: Mutex::default(),
            config,
            raw,
            context,
        };
        self.running = Some(Running {
            settings: Arc::new(settings),
            partition: Arc::new(partition),
            restart,
            work: None,
            failure: None,
            wait: None,
            mismatch,
            failures: 0,
            reported_at: None,
            is_done: false,
            runtime: levada_connector_jdbc::runtime()?,
        });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.poll_packed(max_wait).map(PackedBatch::unpack)
    }

    fn poll_packed(&mut self, max_wait: Duration) -> Result<PackedBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("poll before start"))?;
        if running.is_done || running.is_waiting() {
            running.settings.context.wait(max_wait);
            return Ok(PackedBatch::default());
        }
        let mut left = max_wait;
        loop {
            let wait = left.min(MAX_WAIT);
            let delivery = running.advance(wait);
            if let Some(error) = running.failure.take_if(|_| delivery.is_none()) {
                if let Error::Restored(_, mismatch) = &error {
                    running.mismatch.note(Some(mismatch), &*running.settings.context);
                }

                let Error::AwaitsResumption(found) = error else { return Err(running.failed(error)) };
                running.begin_wait(&found);
                return Ok(PackedBatch::default());
            }
            running.report_progress();
            left = left.saturating_sub(wait);
            if delivery.is_some() || left.is_zero() || running.settings.context.cancelled() {
                return Ok(running.accept(delivery.unwrap_or_default()));
            }
        }
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        if let Some(running) = &self.running
            && let Some((_, offset)) = offsets.iter().rfind(|(partition, _)| *partition == running.partition)
        {
            let progress = &running.settings.progress;
            if running.settings.config.preset.is_changes() {
                progress.set_unread(unread_tables(offset));
            }
            if let Some(ordinal) = covered_position(offset) {
                progress.stored(ordinal);
            }
        }
        Ok(())
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn stop(&mut self) {
        if let Some(Running { settings, work, runtime, .. }) = self.running.take() {
            drop(work);
            // The runtime keeps the last report of a task that has failed for a reason of its own.
            settings.progress.publish_last(&*settings.context);
            // A name lookup may still be running.
            runtime.shutdown_background();
        }
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    fn begin_wait(&mut self, found: &FoundGap) {
        let Settings { context, problems, progress, .. } = &*self.settings;
        self.settings.disconnected();
        problems.set(GAP_PROBLEM, vec![found.report(context.connector())]);
        progress.set_gap(Some(found.gap));
        progress.publish(&**context);

        self.wait = Some(GapWait::new(found.gap, Instant::now()));
        self.mismatch.note(found.mismatch.as_ref(), &**context);
    }

    /// Whether the task still waits before a gap.
    fn is_waiting(&mut self) -> bool {
        let Some(wait) = &mut self.wait else { return false };

        let mut inbox = self.settings.inbox.lock().unwrap_or_else(PoisonError::into_inner);
        wait.receive(self.settings.context.take_signals(), &mut inbox);
        !wait.is_over(Instant::now())
    }

    /// Runs the shell for at most about `wait`.
    fn advance(&mut self, wait: Duration) -> Option<Delivery> {
        if self.failure.is_some() {
            return None;
        }
        let work = self.work.get_or_insert_with(|| {
            let resumption = self.wait.take().and_then(GapWait::into_resumption);
            first_work(
                Arc::clone(&self.settings),
                Restart { resumption, mismatch: self.mismatch.get(), ..self.restart.clone() },
            )
        });
        let (shell, outcome) = self.runtime.block_on(async {
            // The runtime learns of ready sockets first. Otherwise their timeouts would expire after a pause.
            tokio::task::yield_now().await;
            tokio::time::timeout(wait, work).await.ok()
        })?;
        self.work = None;
        match outcome {
            Ok(delivery) => {
                self.work = shell.map(|shell| Box::pin(next_work(shell)) as Work);
                Some(delivery)
            }
            Err(error) => {
                self.failure = Some(error);
                shell?.conclude()
            }
        }
    }

    fn accept(&mut self, delivery: Delivery) -> PackedBatch {
        let Delivery { records, offset, states, boundary, is_last } = delivery;
        if is_last {
            (self.work, self.reported_at, self.is_done) = (None, None, true);
            self.settings.progress.set_done();
            self.report_progress();
        }
        // Only a commit shows that the topics are current, so an idle source with a preset stores its first offset again.
        let is_first = !self.restart.is_own && self.settings.config.preset.name.is_some();
        let has_moved = offset.is_some() && (is_first || offset != self.restart.offset);
        if has_moved {
            self.restart.offset.clone_from(&offset);
            (self.restart.is_own, self.failures) = (true, 0);
        }
        let offset = offset.filter(|_| has_moved || !records.is_empty());
        let checkpoint = offset.map(|offset| Checkpoint::new(records.len(), Arc::clone(&self.partition), offset));
        let mut checkpoints = Vec::new();
        for (partition, state) in states {
            checkpoints.push(Checkpoint::new(records.len(), Arc::new(partition.clone()), state.clone()));
            remember(&mut self.restart, partition, state);
        }
        checkpoints.extend(checkpoint);
        checkpoints.extend(boundary.map(|boundary| boundary.checkpoint(records.len())));
        PackedBatch { records, checkpoints }
    }

    fn report_progress(&mut self) {
        if self.reported_at.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            self.reported_at = Some(Instant::now());
            self.settings.progress.publish(&*self.settings.context);
        }
    }

    /// The runtime's error for a shell that has failed.
    fn failed(&mut self, error: Error) -> ConnectorError {
        let settings = &self.settings;
        settings.disconnected();
        settings.progress.publish_last(&*settings.context);
        let (error, max) = (ConnectorError::from(error), settings.config.binlog.max_retries);
        self.failures = self.failures.saturating_add(1);
        if error.kind == ErrorKind::Retriable && max >= 0 && self.failures > max {
            let text = format!("reading failed {} times (errors.max.retries={max}): {error}", self.failures);
            return ConnectorError::retries_used_up(text, error);
        }
        error
    }
}

fn remember(restart: &mut Restart, partition: SourcePartition, state: SourceOffset) {
    let mut key = partition.clone();
    key.sort_keys();
    restart.states.insert(serde_json::Value::Object(key).to_string(), (partition, state));
}

fn first_work(settings: Arc<Settings>, restart: Restart) -> Work {
    Box::pin(async move {
        match Box::pin(Shell::open(Arc::clone(&settings), restart)).await {
            Ok(shell) => {
                settings.progress.set_gap(None);
                settings.problems.set(GAP_PROBLEM, Vec::new());
                next_work(Box::new(shell)).await
            }
            Err(error) => (None, Err(error)),
        }
    })
}

async fn next_work(mut shell: Box<Shell>) -> (Option<Box<Shell>>, Result<Delivery, Error>) {
    let outcome = shell.next().await;
    (Some(shell), outcome)
}
