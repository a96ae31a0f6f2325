//! Slow operations on one connector. They run outside the herder's loop and report their outcome to it.

use super::{
    command::{Done, Outcome, Started, StartedTask},
    progress::tasks_max,
    raised::Raised,
    slot::Instance,
};
use crate::{
    home::Home,
    plugin::{Lifetime, Plugin, Registry},
    store::{ConnectorEntry, TargetState},
    task::{self, TaskId},
    validate::Restrictions,
    worker::{Admission, Failure, Holds, RunningTask, TaskLaunch, Worker},
};
use levada_connector_api::{Config, ConnectorContext, ConnectorError};
use levada_env::time::{Duration, Instant};
use std::sync::Arc;
use tokio::sync::mpsc::Sender;

/// One operation. It always reports an outcome, whatever the plugin does: plugin calls have timeouts, and panics are
/// caught. Without that report the connector could never be changed again.
#[derive(Clone)]
pub(super) struct Operation {
    pub name: String,
    pub worker: Arc<dyn Worker>,
    pub registry: Arc<Registry>,
    pub graceful: Duration,
    pub holds: Arc<Holds>,
    pub home: Option<Home>,
    pub is_home_running: bool,
    pub restrictions: Restrictions,
}

impl Operation {
    pub(super) async fn stop_instance(self, instance: Option<Instance>, done: Sender<Done>) {
        let stop = async move {
            if let Some(instance) = instance {
                instance.running.stop().await;
            }
        };
        let _ = guarded("stop of the connector", stop).await;
        self.report(Outcome::InstanceStopped, &done).await;
    }

    pub(super) async fn start_instance(self, config: Config, done: Sender<Done>) {
        let (operation, of_start, asked) = (self.clone(), config.clone(), done.clone());
        let start = async move {
            let plugin = operation.plugin(&of_start)?;
            operation.start(plugin, &of_start, asked).await
        };
        let started = guarded("start of the connector", start).await.and_then(|started| started);
        self.report(Outcome::InstanceStarted { config, started }, &done).await;
    }

    async fn start(&self, plugin: Arc<Plugin>, config: &Config, asked: Sender<Done>) -> Result<Started, Failure> {
        let (name, raised) = (self.name.clone(), Raised::default());
        let context = ConnectorContext::new(&*name).with_error_handler(error_handler(
            raised.clone(),
            name.clone(),
            asked.clone(),
        ));
        let context = context.with_reconfiguration(move || {
            // If the queue is full, the request is dropped and the connector repeats it.
            let _ = asked.try_send(Done { name: name.clone(), outcome: Outcome::ReconfigurationRequested });
        });
        let running = self.worker.start_connector(context, plugin, config.clone()).await?;
        let tasks = running.task_configs(self.tasks_allowed(config)).await;
        Ok(Started { running, tasks, raised })
    }

    /// Asks a running connector for new task configurations.
    pub(super) async fn reconfigure(self, instance: Option<Instance>, done: Sender<Done>) {
        let max_tasks = instance.as_ref().map_or(1, |instance| self.tasks_allowed(&instance.config));
        let reconfigure = async move {
            let tasks = match &instance {
                Some(instance) => instance.running.task_configs(max_tasks).await,
                None => Err(Failure::connect("the connector is not running")),
            };
            (instance, tasks)
        };
        let reconfigured = guarded("generation of task configurations", reconfigure).await;
        let (instance, tasks) = reconfigured.unwrap_or_else(|failure| (None, Err(failure)));
        self.report(Outcome::Reconfigured { instance, tasks }, &done).await;
    }

    /// Signals all tasks before waiting for the first, so that they stop concurrently within one graceful timeout.
    pub(super) async fn stop_tasks(self, numbers: Vec<usize>, running: Vec<Arc<dyn RunningTask>>, done: Sender<Done>) {
        let deadline = Instant::now() + self.graceful;
        let stop = async move {
            for task in &running {
                task.request_stop();
            }
            for task in running {
                task.stop((deadline + task.stop_extension()).saturating_duration_since(Instant::now())).await;
            }
        };
        let _ = guarded("stop of the tasks", stop).await;
        self.report(Outcome::TasksStopped(numbers), &done).await;
    }

    pub(super) async fn start_tasks(
        self,
        entry: ConnectorEntry,
        numbers: Vec<usize>,
        admission: Option<Admission>,
        done: Sender<Done>,
    ) {
        let connector = entry.config.unwrap_or_default();
        let mut tasks = Vec::with_capacity(numbers.len());
        for number in numbers {
            let config = entry.tasks.get(number).cloned().unwrap_or_default();
            let (operation, of_connector, of_task) = (self.clone(), connector.clone(), config.clone());
            let admission = admission.clone();
            let start = async move {
                // Rejects excess tasks that an earlier version stored, or that a connector generated by ignoring
                // `tasks.max`.
                let limit = operation.restrictions.tasks_max_limit;
                if number >= limit {
                    return Err(Failure::connect(format!("the task is beyond worker.tasks.max.limit={limit}")));
                }
                let launch = TaskLaunch {
                    id: TaskId { connector: operation.name.as_str().into(), task: number },
                    plugin: operation.plugin(&of_connector)?,
                    registry: Arc::clone(&operation.registry),
                    connector: of_connector,
                    config: of_task,
                    target: task_target(entry.target),
                    admission,
                    home: operation.home.clone(),
                    is_home_running: operation.is_home_running,
                };
                operation.worker.start_task(launch).await
            };
            let started = guarded("start of the task", start).await.and_then(|started| started);
            let paused = entry.target == TargetState::Paused;
            tasks.push(StartedTask {
                number,
                config,
                connector: connector.clone(),
                generation: entry.generation,
                paused,
                started,
            });
        }
        self.report(Outcome::TasksStarted(tasks), &done).await;
    }

    /// `tasks.max`, capped: a stored value may be older than the limit (invariant 9).
    fn tasks_allowed(&self, config: &Config) -> usize {
        let (asked, max_tasks) = (tasks_max(config), self.restrictions.max_tasks(config));
        if asked > max_tasks {
            tracing::warn!(
                connector = self.name,
                "tasks.max={asked} is capped at {max_tasks}; see worker.tasks.max.limit"
            );
        }
        asked.min(max_tasks)
    }

    /// The plugin to start the connector or one of its tasks from.
    fn plugin(&self, config: &Config) -> Result<Arc<Plugin>, Failure> {
        self.holds.check(&self.name)?;
        self.registry.placed(config, Lifetime::Connector).map_err(|error| Failure::connect(error.to_string()))
    }

    async fn report(self, outcome: Outcome, done: &Sender<Done>) {
        // The send fails only after the herder has shut down.
        let _ = done.send(Done { name: self.name, outcome }).await;
    }
}

/// Runs `part` in its own Tokio task, so that a panic becomes an ordinary failure.
async fn guarded<T: Send + 'static>(what: &str, part: impl Future<Output = T> + Send + 'static) -> Result<T, Failure> {
    tokio::spawn(part).await.map_err(|ended| {
        tracing::error!(%ended, "the {what} panicked");
        Failure::connect(format!("the {what} panicked"))
    })
}

/// Converts a connector's target state to a task's.
fn task_target(target: TargetState) -> task::TargetState {
    if target == TargetState::Paused { task::TargetState::Paused } else { task::TargetState::Started }
}

/// The error handler for an instance's context. Must be created on the herder's runtime.
fn error_handler(raised: Raised, name: String, done: Sender<Done>) -> impl Fn(ConnectorError) + Send + Sync {
    let runtime = tokio::runtime::Handle::current();
    move |error| {
        if raised.set(&error) {
            let message = Done { name: name.clone(), outcome: Outcome::ErrorRaised };
            let done = done.clone();
            runtime.spawn(async move { done.send(message).await.is_ok() });
        }
    }
}
