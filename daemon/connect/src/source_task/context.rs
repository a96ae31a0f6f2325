//! The runtime's implementation of a source task's context.

use super::{
    Backups, OffsetStore,
    lookups::{Lookup, Lookups},
    record_limit::RecordLimit,
    signals,
};
use crate::task::SharedTaskState;
use levada_connector_api::{
    BackupStatus, Config, ConnectorError, Diagnostic, DiagnosticKind, Problem, Progress, Result, SignalCheck,
    SignalTopic, SourceOffset, SourcePartition, SourceTaskContext, TaskSignal, TaskState,
    extension::{Extension, Response, respond},
};
use levada_env::{Instant, time};
use levada_table_format::{
    calls::{Marking, MayKeepTopic, ReadMarking},
    records::keyed_rows::ReadResendNumber,
};
use levada_transforms::TopicPair;
use parking_lot::Mutex;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// How long a source's stream waits to learn whether a renamed table keeps its topic.
const RENAME_TIMEOUT: Duration = Duration::from_secs(10);
/// For how long after that timeout no table keeps its topic. Each table of a renamed schema would otherwise wait as long.
const RENAME_PAUSE: Duration = Duration::from_secs(60);

/// The context given to [`levada_connector_api::SourceTask::start`].
pub(super) struct Context {
    pub(super) shared: Arc<SharedTaskState>,
    pub(super) offsets: Arc<dyn OffsetStore>,
    pub(super) lookups: Lookups,
    pub(super) backups: Option<Arc<Backups>>,
    /// Whether the task has taken the waker, which lets the runtime interrupt its waits.
    pub(super) wakes: AtomicBool,
    /// Whether the task has asked to be notified of acknowledgements.
    pub(super) wants_acks: AtomicBool,
    /// Whether the task writes in transactions.
    pub(super) exactly_once: bool,
    /// Whether the task has asked for the metadata of its records.
    pub(super) wants_metadata: AtomicBool,
    /// Whether the task defines its transaction boundaries. `None` unless `transaction.boundary=connector`.
    pub(super) defines_transactions: Option<AtomicBool>,
    pub(super) record_limit: Option<RecordLimit>,
    /// Whether the task is a change log's, and its marks pass its transforms.
    pub(super) passes_marks: bool,
    /// When the check of a rename has last timed out.
    pub(super) rename_timed_out_at: Mutex<Option<Instant>>,
    pub(super) unresolved: Config,
    pub(super) diagnostics: Mutex<Diagnostics>,
}

/// The task and the worker each replace their own reports.
#[derive(Default)]
pub(super) struct Diagnostics {
    of_task: Vec<Diagnostic>,
    pub(super) of_worker: Vec<Diagnostic>,
    /// The tables that wait for their topics.
    pub(super) waiting_tables: Vec<Diagnostic>,
}

impl Context {
    /// Changes the diagnostics, and publishes all of them.
    pub(super) fn report(&self, change: impl FnOnce(&mut Diagnostics)) {
        let mut all = self.diagnostics.lock();
        change(&mut all);
        self.shared
            .set_problems(all.of_task.iter().chain(&all.of_worker).chain(&all.waiting_tables).cloned().collect());
    }

    fn marking(&self) -> Marking {
        if !self.passes_marks {
            Marking::Nothing
        } else if self.shared.runtime.knowledge.has_older_workers() {
            Marking::Refills
        } else {
            Marking::Announcements
        }
    }

    /// If that cannot be found out, the table leaves its topic. This costs a read, but takes no row to a wrong place.
    fn may_keep_topic(&self, topics: TopicPair) -> Result<bool> {
        let has_timed_out = self.rename_timed_out_at.lock().is_some_and(|at| at.elapsed() < RENAME_PAUSE);
        if has_timed_out || self.marking() != Marking::Announcements {
            return Ok(false);
        }
        let Some(claims) = self.shared.runtime.knowledge.topic_claims() else { return Ok(true) };

        let connector = self.connector();
        let check = async { time::timeout(RENAME_TIMEOUT, claims.may_keep_topic(connector, topics)).await };
        let checked = self.shared.wait_or_stop(check).ok_or_else(ConnectorError::cancelled)?;

        if checked.is_err() {
            tracing::warn!(
                connector,
                "the ACLs or a config provider did not respond, so renamed tables get new topics"
            );
            *self.rename_timed_out_at.lock() = Some(Instant::now());
        }
        Ok(checked.unwrap_or(false))
    }

    /// Waits for a call to the offset store.
    fn wait_for<T: Send>(&self, action: &str, call: impl Future<Output = levada_bus::Result<T>> + Send) -> Result<T> {
        self.shared.wait_or_stop(call).ok_or_else(ConnectorError::cancelled)?.map_err(|error| {
            let message = format!("could not {action} the committed source offsets");
            let failed =
                if error.is_retriable() { ConnectorError::retriable(message) } else { ConnectorError::fatal(message) };
            failed.caused_by(error)
        })
    }
}

impl SourceTaskContext for Context {
    fn connector(&self) -> &str {
        &self.shared.id.connector
    }

    fn task(&self) -> usize {
        self.shared.id.task
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        let connector = &self.shared.id.connector;
        let Lookup::Read { epoch } = self.lookups.next() else {
            return self.wait_for("read", self.offsets.read_replayed(connector, partitions));
        };

        let offsets = self.wait_for("read", self.offsets.read(connector, partitions))?;
        self.lookups.caught_up(epoch);
        Ok(offsets)
    }

    fn stored_offsets(&self) -> Result<Vec<(SourcePartition, SourceOffset)>> {
        self.wait_for("read", self.offsets.list(&self.shared.id.connector))
    }

    fn store_offset(&self, partition: &SourcePartition, offset: Option<&SourceOffset>) -> Result<()> {
        let changes = [(partition.clone(), offset.cloned())];
        let stored =
            self.wait_for("migrate", self.offsets.replace(&self.shared.id.connector, &changes, &self.shared.owner));
        self.lookups.expire();
        stored
    }

    fn backup_status(&self) -> Result<Option<BackupStatus>> {
        let Some(backups) = &self.backups else { return Ok(None) };
        let status = self.shared.wait_or_stop(backups.status()).ok_or_else(ConnectorError::cancelled)?;
        status.map_err(|error| ConnectorError::retriable("could not find the last checkpoint").caused_by(error))
    }

    fn max_record_bytes(&self, topic: &str) -> Option<usize> {
        self.record_limit.as_ref()?.get(&self.shared, topic)
    }

    fn unresolved_value(&self, key: &str) -> Option<String> {
        self.unresolved.get(key).cloned()
    }

    fn request_acknowledged(&self) -> bool {
        // An acknowledged record of a transaction may still be aborted, so the task must wait for the commit.
        self.wants_acks.store(!self.exactly_once, Ordering::Release);
        !self.exactly_once
    }

    fn request_record_metadata(&self) -> bool {
        self.wants_metadata.store(true, Ordering::Release);
        true
    }

    fn define_transactions(&self) -> bool {
        self.defines_transactions.as_ref().inspect(|defines| defines.store(true, Ordering::Release)).is_some()
    }

    fn raise_error(&self, error: ConnectorError) {
        self.shared.raise(&error);
    }

    fn set_progress(&self, progress: Progress) {
        self.shared.set_progress(progress);
    }

    fn set_state(&self, state: TaskState) {
        self.shared.set_state(state);
    }

    fn withdraw_diagnostic(&self, kind: &DiagnosticKind, series: &str) -> bool {
        self.shared.withdraw_problem(kind, series)
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.set_diagnostics(problems.into_iter().map(Diagnostic::from).collect());
    }

    fn set_diagnostics(&self, problems: Vec<Diagnostic>) {
        self.report(|all| all.of_task = problems);
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        match name {
            ReadMarking::NAME => respond(request, |ReadMarking {}| Ok(self.marking())),
            MayKeepTopic::NAME => {
                respond(request, |MayKeepTopic { topic, named }| self.may_keep_topic(TopicPair { kept: topic, named }))
            }
            ReadResendNumber::NAME => respond(request, |ReadResendNumber {}| {
                let claims = self.shared.runtime.knowledge.row_claims();
                Ok(claims.map_or(0, |claims| claims.resend_number(self.connector())))
            }),
            _ => Ok(None),
        }
    }

    fn accept_signals(&self, topic: Option<&SignalTopic>) -> Result<()> {
        self.shared.inbox.accept(&self.shared.id, &*self.shared.runtime.knowledge);
        if let Some(topic) = topic.cloned() {
            self.shared.runtime.tokio.spawn(signals::follow(Arc::clone(&self.shared), topic));
        }
        Ok(())
    }

    fn check_signals(&self, check: SignalCheck) {
        self.shared.inbox.set_check(check);
    }

    fn take_signals(&self) -> Vec<TaskSignal> {
        self.shared.inbox.take()
    }

    fn cancelled(&self) -> bool {
        self.shared.stopping()
    }

    fn waker(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        self.wakes.store(true, Ordering::Release);
        let shared = Arc::downgrade(&self.shared);
        Some(Arc::new(move || {
            if let Some(shared) = shared.upgrade() {
                shared.nudge();
            }
        }))
    }

    fn wait(&self, timeout: Duration) -> bool {
        let must_stop = self.shared.wait_nudged(timeout);

        // The task may have waited for another task's commit.
        self.lookups.expire();
        must_stop
    }
}
