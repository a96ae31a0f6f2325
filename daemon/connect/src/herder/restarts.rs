//! Decides what restarts: on request, after a plugin reload, after a transient failure or a rejection, and after a rotation.

use super::{
    command::{Done, Outcome},
    error::HerderError,
    model::RestartRequest,
    rejections::retry_of_new_values,
    slot::Slot,
    view::View,
};
use crate::{
    config_provider::ValuesInUse,
    store::{ConnectorStatus, State, StatusKey, TargetState},
    task::{TaskId, TraceKinds},
    worker::{Holds, RestartPolicy, WorkerOptions},
};
use levada_backoff::Backoff;
use levada_connector_api::Rejection;
use levada_env::time::{self, Duration, Instant};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::mpsc::Sender;

/// A connector's instance (`None`) or one of its tasks.
type Target = (String, Option<usize>);

/// Marks instances and tasks for a restart, which the next reconciliation performs.
pub(super) struct Restarts {
    /// The number of consecutive failures, and the time of the last one.
    failures: BTreeMap<Target, (u32, Instant)>,
    /// Those whose scheduled restart follows a rejection, and so happens only if their connector has worked.
    rejected: BTreeSet<Target>,
    policy: RestartPolicy,
    holds: Arc<Holds>,
    values: Arc<ValuesInUse>,
    view: Arc<View>,
    done: Sender<Done>,
}

impl Restarts {
    pub(super) fn new(options: &WorkerOptions, values: Arc<ValuesInUse>, view: Arc<View>, done: Sender<Done>) -> Self {
        let (policy, holds) = (options.restart, Arc::clone(&options.holds));
        Self { failures: BTreeMap::new(), rejected: BTreeSet::new(), policy, holds, values, view, done }
    }

    /// Limits the crash loop holds to the connectors that exist at startup.
    pub(super) fn adopt_holds(&self, names: &[String]) {
        self.holds.adopt(names);
    }

    /// If the connector is held because of a crash loop, lets it and its tasks start again.
    pub(super) fn release_hold(&self, name: &str, slot: Option<&mut Slot>) {
        if self.holds.release(name)
            && let Some(slot) = slot
        {
            slot.restart = true;
            for task in slot.tasks.values_mut() {
                task.restart = true;
            }
        }
    }

    /// Restarts the connector's instance, but not its tasks.
    pub(super) fn restart_connector(&mut self, name: &str, slot: Option<&mut Slot>) -> Result<(), HerderError> {
        if !self.view.contains(name) {
            return Err(unknown_connector(name));
        }
        self.reset_backoff(name);
        self.apply(name, slot, RestartRequest::default());
        Ok(())
    }

    pub(super) fn restart_task(&self, name: &str, mut slot: Option<&mut Slot>, task: usize) -> Result<(), HerderError> {
        let entry = self.view.entry(name).ok_or_else(|| unknown_connector(name))?;
        if task >= entry.tasks.len() {
            return Err(HerderError::NotFound(format!("Unknown task: {name}-{task}")));
        }
        self.release_hold(name, slot.as_deref_mut());
        if let Some(slot) = slot {
            self.mark_task(name, slot, task);
        }
        Ok(())
    }

    /// Accepts a request that will go through the config topic, and returns the status that it will cause.
    pub(super) fn plan(&mut self, name: &str, request: RestartRequest) -> Result<ConnectorStatus, HerderError> {
        if !self.view.contains(name) {
            return Err(unknown_connector(name));
        }
        let status = self.view.status(name);
        let status = status.ok_or_else(|| HerderError::NotFound(format!("Status for connector {name} not found")))?;
        self.reset_backoff(name);
        Ok(request.plan(status))
    }

    /// Marks the instance and tasks on this worker that `request` covers.
    pub(super) fn apply(&self, name: &str, mut slot: Option<&mut Slot>, request: RestartRequest) {
        self.release_hold(name, slot.as_deref_mut());
        // Retire the plugin process explicitly. The instance and its tasks restart one after another, so the process
        // would never become idle and exit.
        if request.include_tasks
            && !request.only_failed
            && let Some(loader) = self.view.loader()
        {
            loader.retire_processes(name);
        }
        let (Some(status), Some(slot)) = (self.view.status(name), slot) else { return };
        if slot.share.has_instance() && request.covers_connector(status.connector.state) {
            self.mark_instance(name, slot);
        }
        for (number, task) in &status.tasks {
            if request.covers_task(task.state) {
                self.mark_task(name, slot, *number);
            }
        }
    }

    /// Notes that a reload has replaced the connector's code. [`Self::replace_old_plugin`] then restarts it.
    pub(super) fn plugin_changed(&mut self, name: &str, slot: Option<&mut Slot>) {
        if let Some(slot) = slot {
            slot.has_old_plugin = true;
        }
        self.reset_backoff(name);
        self.view.events.add(name, "restart", None, "restart after a reload of its plugin");
    }

    /// Restarts the instance and tasks if they run an old plugin. Waits until no operation is in progress, because an
    /// operation may still start an instance or task from the old plugin.
    pub(super) fn replace_old_plugin(&self, name: &str, slot: &mut Slot) {
        if !slot.busy && std::mem::take(&mut slot.has_old_plugin) {
            slot.failed = None;
            self.apply(name, Some(slot), RestartRequest { include_tasks: true, only_failed: false });
        }
    }

    /// Restarts the instance and tasks whose provided values have changed, once no operation is in progress.
    pub(super) fn replace_old_values(&self, name: &str, slot: &mut Slot) {
        const EVENT: &str = "restart because a config provider has a new value";
        if slot.busy {
            return;
        }

        for part in std::mem::take(&mut slot.with_old_values) {
            match part {
                None if slot.instance.is_some() || slot.failed.is_some() => self.mark_instance(name, slot),
                Some(number) if slot.tasks.contains_key(&number) => self.mark_task(name, slot, number),
                // It has stopped, or has moved to another worker.
                _ => continue,
            }
            tracing::info!(connector = name, task = part, "{EVENT}");
            self.view.events.add(name, "restart", part, EVENT);
        }
    }

    /// Schedules an automatic restart of the instance if its failure may be transient.
    pub(super) fn connector_failed(&mut self, name: &str, trace: &str) {
        let kinds = TraceKinds::decode(trace);
        self.failed(name, None, kinds.is_retriable, kinds.rejection);
    }

    /// Schedules an automatic restart of the task if its failure may be transient.
    pub(super) fn task_failed(&mut self, name: &str, task: usize, trace: &str) {
        let kinds = TraceKinds::decode(trace);
        let is_transient = kinds.is_retriable && self.view.contains(name);
        // A previous owner of the task resumed late and fenced this sink out of its consumer group. That owner has
        // stopped since, so a restart succeeds.
        let is_displaced = kinds.is_fenced_instance && !self.view.workload().is_alone();
        self.failed(name, Some(task), is_transient || is_displaced, kinds.rejection);
    }

    fn failed(&mut self, name: &str, task: Option<usize>, is_transient: bool, rejection: Option<Rejection>) {
        let target = (name.to_owned(), task);
        self.rejected.remove(&target);

        if is_transient {
            self.schedule(name, task);
        } else if rejection == Some(Rejection::Access) && self.view.has_preset(name) {
            self.rejected.insert(target);
            self.schedule(name, task);
        } else {
            self.retry_new_values(name, task);
        }
    }

    /// Performs a scheduled restart if the instance or task is still failed.
    pub(super) fn backoff_elapsed(&mut self, name: &str, slot: &mut Slot, task: Option<usize>) {
        // This is checked only now, because a worker that has just started does not know a sink's commits yet.
        if self.rejected.remove(&(name.to_owned(), task)) && !self.view.has_worked(name) {
            if self.view.is_unpolled_sink(name) {
                self.failed(name, task, false, Some(Rejection::Access));
            } else {
                self.retry_new_values(name, task);
            }
            return;
        }

        match task {
            None if slot.failed.is_some() => {
                self.view.events.add(name, "restart", None, "automatic restart after a failure");
                self.mark_instance(name, slot);
            }
            Some(number) if slot.tasks.get(&number).is_some_and(|task| task.failed) => {
                self.view.events.add(name, "restart", Some(number), "automatic restart after a failure");
                self.remember_failure(name, number);
                self.mark_task(name, slot, number);
            }
            _ => {}
        }
    }

    /// Keeps a task's trace, which the restart removes from its status.
    fn remember_failure(&self, name: &str, task: usize) {
        let mut tasks = self.view.status(name).into_iter().flat_map(|status| status.tasks);
        let trace = tasks.find(|(number, _)| *number == task).and_then(|(_, status)| status.trace);

        let id = TaskId { connector: name.into(), task };
        self.view.retried.add(id, trace.unwrap_or_default(), Instant::now());
    }

    /// Clears the failure counts of the connector and its tasks.
    pub(super) fn reset_backoff(&mut self, name: &str) {
        self.failures.retain(|(connector, _), _| connector != name);
        self.rejected.retain(|(connector, _)| connector != name);
        self.view.retried.forget(name);
    }

    /// Schedules a restart if the failure has closely followed a rotation.
    fn retry_new_values(&self, name: &str, task: Option<usize>) {
        if let RestartPolicy::Retry { max, .. } = self.policy
            && let Some(since_change) = self.values.since_change(name, task)
            && let Some(wait) = retry_of_new_values(since_change, max)
        {
            self.restart_after(name, task, wait);
        }
    }

    /// Starts the back-off timer. The FAILED status stays visible until it fires.
    fn schedule(&mut self, name: &str, task: Option<usize>) {
        let RestartPolicy::Retry { initial, max } = self.policy else { return };
        let (count, last) = self.failures.entry((name.to_owned(), task)).or_insert((0, Instant::now()));
        // A long time without failures resets the back-off.
        if last.elapsed() > max.saturating_mul(2) {
            *count = 0;
        }
        let wait = Backoff::new(initial, max).delay(*count);
        *count += 1;
        *last = Instant::now();
        self.restart_after(name, task, wait);
    }

    fn restart_after(&self, name: &str, task: Option<usize>, wait: Duration) {
        tracing::info!(connector = name, task, wait_ms = wait.as_millis() as u64, "restart planned");
        let (done, name) = (self.done.clone(), name.to_owned());
        tokio::spawn(async move {
            time::sleep(wait).await;
            let _ = done.send(Done { name, outcome: Outcome::RestartDue(task) }).await;
        });
    }

    /// A paused or stopped connector has no instance to restart.
    fn mark_instance(&self, name: &str, slot: &mut Slot) {
        if self.view.target_state(name) == Some(TargetState::Started) {
            slot.restart = true;
            self.view.statuses.change(StatusKey::Connector(name.to_owned()), State::Restarting);
        }
    }

    fn mark_task(&self, name: &str, slot: &mut Slot, number: usize) {
        let Some(task) = slot.tasks.get_mut(&number) else { return };
        task.restart = true;
        self.view.statuses.change(StatusKey::Task(name.to_owned(), number), State::Restarting);
    }
}

/// Kafka Connect's message for restart requests, which differs from that for pause and resume by its colon.
fn unknown_connector(name: &str) -> HerderError {
    HerderError::NotFound(format!("Unknown connector: {name}"))
}
