//! Workload changes: which connectors and tasks this worker owns, and when other workers may take over those it has lost.

use super::{
    HerderError, HerderHandle,
    command::{Command, Reply},
    reports::TaskReports,
    view::View,
    workload::Workload,
};
use crate::store::{OffsetStore, State, StatusKey, TargetState};
use levada_bus::Bus;
use levada_env::time::{self, Duration};
use std::{collections::BTreeSet, sync::Arc};

/// The longest wait for the end of the config topic when slightly stale data is acceptable.
const CATCH_UP: Duration = Duration::from_secs(2);
/// Longest wait for the last statuses of tasks that go to other workers.
const LAST_STATUSES: Duration = Duration::from_secs(2);
/// The longest wait for tasks on other workers to stop, and the interval at which their statuses are polled.
const REMOTE_STOP: Duration = Duration::from_secs(30);
const REMOTE_STOP_POLL: Duration = Duration::from_millis(20);

/// Applies workload changes to the stores, and tracks the handover that is in progress.
pub(super) struct Ownership {
    view: Arc<View>,
    offsets: Arc<OffsetStore>,
    reports: Arc<TaskReports>,
    /// Connectors whose share has changed and that have not reached their desired state yet.
    unsettled: BTreeSet<String>,
    /// Completed when `unsettled` becomes empty.
    handover: Option<Reply<()>>,
}

impl Ownership {
    pub(super) fn new(view: Arc<View>, offsets: Arc<OffsetStore>, reports: Arc<TaskReports>) -> Self {
        Self { view, offsets, reports, unsettled: BTreeSet::new(), handover: None }
    }

    /// Reads the status topic at startup, and resets the statuses of everything that this worker owns.
    pub(super) async fn load(&self) -> levada_bus::Result<()> {
        self.view.statuses.load().await?;
        self.reset_statuses(&Workload::Waiting, &self.view.workload());
        Ok(())
    }

    /// Switches to `workload`, and returns those of `connectors` whose share has changed. `reply` completes when they
    /// have reached their desired state.
    pub(super) fn assign(&mut self, workload: Workload, mut connectors: Vec<String>, reply: Reply<()>) -> Vec<String> {
        if let Some(assignment) = workload.assignment() {
            self.view.statuses.set_generation(assignment.generation.into());
            self.reports.set_has_older_workers(workload.has_older_workers());
            self.offsets.set_accepts_deltas(workload.format_level() >= super::plan::OFFSET_DELTAS_LEVEL);
            self.offsets.set_accepts_scalar_positions(workload.format_level() >= super::plan::SCALAR_POSITIONS_LEVEL);
        }
        self.view.statuses.set_write_mode(workload.write_mode());
        self.offsets.set_write_mode(workload.write_mode());
        self.view.topic_claims.set_shared(!workload.is_alone());
        let previous = self.view.workload.send_replace(workload.clone());
        self.view.outage.workload_changed(&previous, &workload);
        self.reset_statuses(&previous, &workload);
        connectors.retain(|name| previous.share(name) != workload.share(name));
        self.unsettled.extend(connectors.iter().cloned());
        self.handover = Some(reply);
        self.complete_handover();
        connectors
    }

    /// Notes that the connector has reached its desired state: only this worker's share of it still runs here.
    pub(super) fn settled(&mut self, connector: &str) {
        self.unsettled.remove(connector);
        self.complete_handover();
    }

    /// Clears the set of topics that a connector has used. Fails if this worker loses its write lease.
    pub(super) fn reset_topics(&self, name: &str) -> Result<(), HerderError> {
        for topic in self.view.topics(name) {
            if self.view.workload().write_mode().has_ended() {
                return Err(HerderError::Conflict);
            }
            self.view.statuses.remove(StatusKey::Topic { connector: name.to_owned(), topic });
        }
        Ok(())
    }

    fn complete_handover(&mut self) {
        if let Some(reply) = self.handover.take_if(|_| self.unsettled.is_empty()) {
            let _ = reply.send(Ok(()));
        }
    }

    /// Resets the statuses of connectors and tasks that move to another worker, because those statuses are no longer
    /// accurate (invariant 11).
    fn reset_statuses(&self, previous: &Workload, workload: &Workload) {
        for key in self.view.status_keys(|key| previous.owns(key) != workload.owns(key)) {
            let state = match (&key, self.view.target_state(key.connector())) {
                (StatusKey::Connector(_), Some(TargetState::Paused)) => State::Paused,
                (StatusKey::Connector(_), Some(TargetState::Stopped)) => State::Stopped,
                _ => State::Unassigned,
            };
            self.view.statuses.take_over(key, state);
        }
        if workload.is_first() {
            self.remove_stale_statuses();
        }
    }

    /// A crash may have left statuses of connectors and tasks that no longer exist.
    fn remove_stale_statuses(&self) {
        let task_count = |name: &str| self.view.config.read().connector(name).map(|entry| entry.tasks.len());
        let is_stale = |key: &StatusKey| match key {
            StatusKey::Task(name, number) => task_count(name).is_none_or(|tasks| *number >= tasks),
            key => task_count(key.connector()).is_none(),
        };
        for key in self.view.status_keys(is_stale) {
            self.view.statuses.remove(key);
        }
    }
}

/// Follows the statuses of other workers, starting when this worker is no longer standalone.
pub(super) async fn follow_statuses(view: Arc<View>) {
    view.wait_ready().await;
    view.wait_for_workload(|workload| !workload.is_alone()).await;
    view.statuses.follow(|key| view.workload().owns(key)).await;
}

impl HerderHandle {
    /// Changes this worker's assignment. Returns when everything that was revoked has stopped.
    pub async fn assign(&self, workload: Workload) {
        // This fails only if the herder has stopped, and then nothing runs.
        let _ = self.request(|reply| Command::Assign { workload, reply }).await;
    }

    /// Waits briefly until the statuses are written, so that they precede those of a task's next owner.
    pub(crate) async fn flush_statuses(&self) {
        let _ = time::timeout(LAST_STATUSES, self.view().statuses.flush()).await;
    }

    /// The worker that has reported all running connectors and tasks, if there is exactly one.
    pub(crate) fn sole_running_worker(&self) -> Option<String> {
        let connectors = self.view().names();
        self.view().statuses.read(|all| {
            let statuses =
                connectors.iter().flat_map(|name| all.tasks(name).map(|(_, task)| task).chain(all.connector(name)));
            let mut workers = statuses.filter(|status| status.state == State::Running).map(|status| &status.worker_id);
            workers.next().filter(|first| workers.all(|other| other == *first)).cloned()
        })
    }

    /// The log that the herder uses.
    pub fn bus(&self) -> Arc<dyn Bus> {
        Arc::clone(&self.bus)
    }

    /// Revokes the write access of all tasks immediately, even while the herder waits for an unresponsive log.
    pub(crate) async fn abandon_tasks(&self) {
        let mut stops = tokio::task::JoinSet::new();
        for (_, task) in self.view().running_tasks() {
            stops.spawn(async move { task.stop(Duration::ZERO).await });
        }
        while stops.join_next().await.is_some() {}
    }

    /// Reads what other workers have written to the config topic, with a short timeout.
    pub async fn catch_up(&self) {
        let _ = time::timeout(CATCH_UP, self.request(|reply| Command::CatchUp { reply })).await;
    }

    /// Waits until the tasks of a stopped connector have ended on the other workers too. Each removes its status when it ends.
    pub(super) async fn wait_for_remote_tasks(&self, name: &str) -> Result<(), HerderError> {
        let view = self.view();
        let is_stopped =
            || view.config.read().connector(name).is_some_and(|entry| entry.target == TargetState::Stopped);
        let ended = async {
            while !view.workload().is_alone()
                && is_stopped()
                && view.statuses.read(|all| all.tasks(name).next().is_some())
            {
                time::sleep(REMOTE_STOP_POLL).await;
            }
        };
        time::timeout(REMOTE_STOP, ended).await.map_err(|_| HerderError::Conflict)
    }
}
