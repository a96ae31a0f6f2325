//! Tracks what runs on this worker, and chooses the operations that converge it to the desired state.

use super::{
    command::{Done, Outcome, Started},
    slot::{Instance, ReconcileStep, Slot, next_step},
    view::View,
};
use crate::{
    plugin::Failure,
    store::{ConnectorEntry, State, StatusKey, TargetState},
    task::TaskId,
    validate::ExactlyOnceSources,
    worker::WorkerOptions,
};
use levada_connector_api::Config;
use levada_env::time::{self, Duration, Instant};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::mpsc::Receiver;

/// What a connector needs next.
pub(super) enum Action<'a> {
    /// An operation is in progress, or the connector is unknown.
    Wait,
    /// The previous generation's tasks must be fenced. The slot is now busy.
    Fence(&'a Slot, ConnectorEntry),
    /// An operation that calls the plugin must run. The slot is now busy.
    Run(&'a mut Slot, ReconcileStep, Option<ConnectorEntry>),
    /// The connector is in its desired state.
    Settled(&'a mut Slot, ConnectorEntry),
    /// The connector was deleted, and its instance and tasks have stopped. Its slot was removed.
    Removed,
}

/// Owns the [`Slot`] of every connector.
pub(super) struct Reconciler {
    slots: BTreeMap<String, Slot>,
    view: Arc<View>,
    exactly_once: ExactlyOnceSources,
    graceful_timeout: Duration,
}

impl Reconciler {
    pub(super) fn new(view: Arc<View>, options: &WorkerOptions) -> Self {
        let (exactly_once, graceful_timeout) = (options.policy.exactly_once_sources, options.graceful_timeout);
        Self { slots: BTreeMap::new(), view, exactly_once, graceful_timeout }
    }

    /// Creates empty slots for the connectors that exist at startup.
    pub(super) fn load(&mut self, names: Vec<String>) {
        self.slots = names.into_iter().map(|name| (name, Slot::default())).collect();
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.slots.keys().cloned().collect()
    }

    pub(super) fn slot(&mut self, name: &str) -> Option<&mut Slot> {
        self.slots.get_mut(name)
    }

    /// A new configuration allows another attempt after a failed start.
    pub(super) fn config_changed(&mut self, name: &str) {
        self.slots.entry(name.to_owned()).or_default().failed = None;
    }

    /// A stop invalidates the running instance, even if the connector is resumed at once.
    pub(super) fn target_changed(&mut self, name: &str) {
        let slot = self.slots.entry(name.to_owned()).or_default();
        if self.view.target_state(name) == Some(TargetState::Stopped) {
            (slot.failed, slot.restart) = (None, true);
        }
    }

    /// A deletion invalidates the running instance, even if the connector is recreated at once.
    pub(super) fn config_removed(&mut self, name: &str) {
        if let Some(slot) = self.slots.get_mut(name) {
            slot.restart = true;
        }
    }

    /// Updates the slot with this worker's current share of the connector.
    pub(super) fn update_share(&mut self, name: &str) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(name)?;
        slot.set_share(self.view.workload().share(name));
        Some(slot)
    }

    /// Chooses the next action. Pausing and resuming tasks takes no time, so it happens here.
    pub(super) fn next_action(&mut self, name: &str) -> Action<'_> {
        let entry = self.view.entry(name);
        let Some(slot) = self.slots.get_mut(name).filter(|slot| !slot.busy) else { return Action::Wait };
        let config = entry.as_ref().and_then(|entry| entry.config.as_ref());
        slot.has_generations = self.exactly_once != ExactlyOnceSources::Disabled
            && config.is_some_and(|config| self.view.kind(config) == "source");
        slot.stands_in = self.exactly_once == ExactlyOnceSources::ByDefault;
        let step = loop {
            match next_step(entry.as_ref(), slot) {
                ReconcileStep::SetPaused(tasks, pause) => slot.set_paused(&tasks, pause),
                step => break step,
            }
        };
        if let Some(operation) = step.name() {
            slot.busy = true;
            self.view.settled.write().remove(name);
            self.view.operations.write().insert(name.to_owned(), (operation, Instant::now()));
        }
        if step == ReconcileStep::Forget {
            self.slots.remove(name);
            self.view.settled.write().remove(name);
            return Action::Removed;
        }
        let Some(slot) = self.slots.get_mut(name) else { return Action::Wait };
        match (step, entry) {
            (ReconcileStep::Nothing, Some(entry)) => Action::Settled(slot, entry),
            (ReconcileStep::Fence, Some(entry)) => Action::Fence(slot, entry),
            (step, entry) => Action::Run(slot, step, entry),
        }
    }

    /// Allows the connector's next operation.
    pub(super) fn operation_ended(&mut self, name: &str) {
        self.view.operations.write().remove(name);
        if let Some(slot) = self.slots.get_mut(name) {
            slot.busy = false;
        }
    }

    /// Returns the error that the current instance has raised, with the instance's configuration, unless the connector
    /// has already failed. The connector's tasks keep running, as in Kafka Connect.
    pub(super) fn raised_error(&self, name: &str) -> Option<(Config, Failure)> {
        let slot = self.slots.get(name).filter(|slot| slot.failed.is_none() && !slot.restart)?;
        let (instance, failure) = (slot.instance.as_ref()?, slot.raised.get()?);
        let is_current = self.view.config.read().config(name) == Some(&instance.config);
        (is_current && slot.share.has_instance()).then(|| (instance.config.clone(), failure.clone()))
    }

    /// Stops all tasks concurrently, then the connectors, and marks them UNASSIGNED.
    pub(super) async fn shut_down(&mut self, completions: &mut Receiver<Done>) {
        let deadline = Instant::now() + self.graceful_timeout;
        self.await_operations(completions, deadline).await;
        let tasks: Vec<_> = self.view.running_tasks();
        for (_, task) in &tasks {
            task.request_stop();
        }
        for (_, task) in &tasks {
            task.stop((deadline + task.stop_extension()).saturating_duration_since(Instant::now())).await;
        }
        let deadline = deadline + tasks.into_iter().map(|(_, task)| task.stop_extension()).max().unwrap_or_default();
        self.view.tasks.write().clear();
        for (name, slot) in std::mem::take(&mut self.slots) {
            let Some(instance) = slot.instance else { continue };
            let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(100));
            if time::timeout(left, instance.running.stop()).await.is_err() {
                tracing::warn!(connector = name, "connector did not stop in time");
            }
            self.view.statuses.change(StatusKey::Connector(name), State::Unassigned);
        }
        if time::timeout(Duration::from_secs(5), self.view.statuses.flush()).await.is_err() {
            tracing::warn!("the last statuses could not be written in time");
        }
    }

    /// Waits for the operations in progress, and collects the instances and tasks that they start, so that the shutdown
    /// stops those too.
    async fn await_operations(&mut self, completions: &mut Receiver<Done>, deadline: Instant) {
        while self.slots.values().any(|slot| slot.busy) {
            let Ok(Some(Done { name, outcome })) = time::timeout_at(deadline, completions.recv()).await else { return };
            let Some(slot) = self.slots.get_mut(&name).filter(|_| outcome.ends_operation()) else { continue };
            match outcome {
                Outcome::Reconfigured { instance, .. } => slot.instance = instance,
                Outcome::InstanceStarted { config, started: Ok(Started { running, .. }) } => {
                    slot.instance = Some(Instance { running, config });
                }
                Outcome::TasksStarted(tasks) => {
                    for task in tasks {
                        let id = TaskId { connector: name.as_str().into(), task: task.number };
                        if let Ok(running) = task.started {
                            self.view.tasks.write().insert(id, running);
                        }
                    }
                }
                _ => {}
            }
            slot.busy = false;
        }
    }
}
