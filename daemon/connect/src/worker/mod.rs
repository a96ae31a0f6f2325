//! Runs connectors and tasks for the herder.
//!
//! The herder uses the [`Worker`] trait, and [`ConnectWorker`] is the implementation that runs real plugins. Every call
//! into plugin code runs on its own thread with a deadline (invariant 10), so a hung plugin costs only one thread.

mod clients;
mod connector;
mod converters;
mod holds;
mod launch;
mod offset_change;
mod options;
mod recoveries;
mod running_task;
mod task_offsets;

pub use crate::plugin::{Failure, PluginCalls};
pub use clients::ClientDefaults;
pub use converters::converter_of;
pub use holds::{Holds, VALIDATION_LABEL};
pub use launch::ConnectWorker;
pub use options::{ConverterDefaults, RestartPolicy, WorkerOptions};

use super::{
    config_provider::ValuesInUse,
    home::Home,
    plugin::{Plugin, Registry},
    store::OwnerCheck,
    task::{KnownState, SignalError, TargetState, TaskHealth, TaskId, TaskMetrics},
};
use levada_bus::BoxFuture;
use levada_connector_api::{Config, ConnectorContext, OffsetChange, Progress, TaskSignal};
use levada_env::time::Duration;
use std::{fmt, sync::Arc};

/// A started connector.
pub trait RunningConnector: Send + Sync {
    /// Its version.
    fn version(&self) -> String;

    /// The class of its tasks.
    fn task_class(&self) -> String;

    /// Asks it for task configurations.
    fn task_configs(&self, max_tasks: usize) -> BoxFuture<'_, Result<Vec<Config>, Failure>>;

    /// Stops it.
    fn stop(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// A started task; see [`super::task::TaskHandle`].
pub trait RunningTask: Send + Sync {
    /// Resumes a paused task.
    fn resume(&self);
    /// Pauses the task, which keeps its resources.
    fn pause(&self);
    /// Asks it to stop, without waiting.
    fn request_stop(&self);
    /// Stops the task. After the `graceful` timeout it is abandoned and can no longer write (invariant 8).
    fn stop(&self, graceful: Duration) -> BoxFuture<'_, ()>;
    /// The time that its stop may take beyond `task.shutdown.graceful.timeout.ms`.
    fn stop_extension(&self) -> Duration {
        Duration::ZERO
    }
    /// Its counters.
    fn metrics(&self) -> Option<Arc<TaskMetrics>>;
    /// Its derived health.
    fn health(&self) -> TaskHealth;
    /// Its last reported progress, and the time of the report; see [`super::task::TaskHandle::progress`].
    fn progress(&self) -> Option<(i64, Progress)> {
        None
    }
    /// Its last state.
    fn state(&self) -> KnownState {
        KnownState::default()
    }
    /// Asks it to commit soon.
    fn demand_commit(&self) {}
    /// Queues a signal; see [`super::task::TaskHandle::signal`].
    fn signal(&self, _signal: TaskSignal) -> Result<(), SignalError> {
        Err(SignalError::NotTaken)
    }
    /// Queues a user's signal, which nobody repeats. The next task gets it if this one ends before its next commit.
    fn signal_once(&self, signal: &TaskSignal) -> Result<(), SignalError> {
        self.signal(signal.clone())
    }
}

/// What a task is started from.
#[derive(Clone, Debug)]
pub struct TaskLaunch {
    /// The task's id.
    pub id: TaskId,
    /// The connector's plugin.
    pub plugin: Arc<Plugin>,
    /// For the transforms and converters of libraries and jars.
    pub registry: Arc<Registry>,
    /// The connector's configuration.
    pub connector: Config,
    /// The task's configuration.
    pub config: Config,
    /// Whether it starts running or paused.
    pub target: TargetState,
    /// The ownership check for a task that writes in transactions and shares its connector with other workers.
    pub admission: Option<Admission>,
    /// Where the connector's local files are, if that is known.
    pub home: Option<Home>,
    /// Whether the worker of `home` is in the group.
    pub is_home_running: bool,
}

/// The check that implements [`super::source_task::OffsetStore::admit`].
#[derive(Clone)]
pub struct Admission(pub OwnerCheck);

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Admission")
    }
}

/// Starts connectors and tasks.
pub trait Worker: Send + Sync {
    /// Runs other calls into plugin code, with the same timeout and the same limit on hanging threads.
    fn calls(&self) -> &PluginCalls;

    /// Creates and starts a connector.
    fn start_connector(
        &self,
        context: ConnectorContext,
        plugin: Arc<Plugin>,
        config: Config,
    ) -> BoxFuture<'_, Result<Box<dyn RunningConnector>, Failure>>;

    /// Creates and starts a task. Its later state changes go to the status listener.
    fn start_task(&self, launch: TaskLaunch) -> BoxFuture<'_, Result<Arc<dyn RunningTask>, Failure>>;

    /// The values of config providers with which it has started its connectors and tasks.
    fn values_in_use(&self) -> Arc<ValuesInUse> {
        Arc::default()
    }

    /// Passes an offset change to a connector's plugin. Returns `Ok(true)` if the plugin confirms it.
    fn alter_offsets(
        &self,
        plugin: Arc<Plugin>,
        config: Config,
        changes: Vec<OffsetChange>,
    ) -> BoxFuture<'_, Result<bool, Failure>>;
}
