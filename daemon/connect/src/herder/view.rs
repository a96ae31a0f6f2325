//! The herder's state, readable without a request to the herder.

use super::{
    error::HerderError,
    events::EventLog,
    model::ConnectorDescription,
    outage::Outage,
    plan::TaskSet,
    retried::RetriedTasks,
    runs::{RemoteChecks, Run, TaskRuns},
    workload::Workload,
};
use crate::{
    gaps::Gaps,
    plugin::{Loader, Placement, Plugin, Registry},
    preset::{self, Presets},
    row_claims::RowClaims,
    sink_task::SinkTaskOptions,
    store::{
        ConfigMark, ConfigState, ConfigVersion, ConnectorEntry, ConnectorStatus, FormerDefaults, ReportStore, State,
        Status, StatusKey, StatusRecordStore, StatusStore, TargetState, TopicClaims,
    },
    task::{TaskHealth, TaskId},
    unwritten_topics::UnwrittenTopics,
    validate::RawConfig,
    worker::RunningTask,
};
use levada_connector_api::{Config, Diagnostic};
use levada_env::{Instant, time::Duration};
use parking_lot::RwLock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// The herder's read side: configurations, statuses and tasks.
pub struct View {
    /// The replayed config topic.
    pub config: Arc<RwLock<ConfigState>>,
    /// The replayed status topic. Other crates read it through this view's methods, `status_records` and `reports`.
    pub(crate) statuses: Arc<StatusStore>,
    /// Levada's own records in the status topic.
    pub status_records: Arc<StatusRecordStore>,
    /// The reports that are stored in the status topic.
    pub reports: ReportStore,
    /// Which sources with `preset=table` have written which topics.
    pub row_claims: Arc<RowClaims>,
    /// Which CDC sources have the topics of which tables.
    pub topic_claims: Arc<TopicClaims>,
    /// Which topics have had only announcements.
    pub unwritten_topics: Arc<UnwrittenTopics>,
    pub(super) registry: RwLock<Arc<Registry>>,
    pub(super) loader: Option<Arc<Loader>>,
    /// Held during a reload of the plugins.
    pub(super) reloading: tokio::sync::Mutex<()>,
    /// The latest events of each connector.
    pub events: Arc<EventLog>,
    /// The tasks that run on this worker.
    pub tasks: RwLock<BTreeMap<TaskId, Arc<dyn RunningTask>>>,
    pub(super) ready: watch::Sender<bool>,
    /// What this worker is to run.
    pub workload: watch::Sender<Workload>,
    /// Signals each change of `config`.
    pub config_changed: watch::Sender<()>,
    /// The operation in progress for each connector, and its start time.
    pub(super) operations: RwLock<BTreeMap<String, (&'static str, Instant)>>,
    /// The last change of each connector that this worker has applied, unless an operation has begun since.
    pub settled: RwLock<BTreeMap<String, ConfigMark>>,
    /// Whether each sink has committed a record, as the monitor has last seen it. Restarts after a rejection depend on that.
    pub polled_sinks: RwLock<BTreeMap<String, bool>>,
    /// The tasks that the herder has restarted after a failure.
    pub retried: RetriedTasks,
    pub(super) remote_checks: RemoteChecks,
    /// Whether the cluster is unavailable.
    pub outage: Outage,
    /// The presets, with this worker's defaults.
    pub presets: Presets,
}

impl View {
    /// Makes the health of all connectors depend on the node's quorum. `check` returns a message while there is none.
    pub fn watch_quorum(&self, check: impl Fn() -> Option<String> + Send + Sync + 'static) {
        self.outage.watch_quorum(Box::new(check));
    }

    /// Whether the internal topics have been read.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Waits until the internal topics have been read. Before that, the list of connectors is incomplete.
    pub async fn wait_ready(&self) {
        let mut ready = self.ready.subscribe();
        // The sender lives as long as this view, so waiting can't fail.
        let _ = ready.wait_for(|ready| *ready).await;
    }

    /// The connectors and tasks that this worker must run.
    pub fn workload(&self) -> Workload {
        self.workload.borrow().clone()
    }

    /// Waits until `condition` holds for this worker's workload.
    pub async fn wait_for_workload(&self, condition: impl FnMut(&Workload) -> bool) {
        let _ = self.workload.subscribe().wait_for(condition).await;
    }

    /// All tasks that need a worker. A connector without tasks counts as task 0.
    pub fn configured_tasks(&self) -> TaskSet {
        let state = self.config.read();
        let count = |name| state.connector(name).map_or(0, |entry| entry.tasks.len()).max(1);
        state.names().flat_map(|name| (0..count(name)).map(move |number| (name.to_owned(), number))).collect()
    }

    /// Waits until `condition` holds for [`View::configured_tasks`].
    pub async fn wait_for_tasks(&self, condition: impl Fn(&TaskSet) -> bool) {
        let _ = self.config_changed.subscribe().wait_for(|()| condition(&self.configured_tasks())).await;
    }

    /// The operation in progress for a connector, and its duration so far.
    pub fn operation(&self, name: &str) -> Option<(&'static str, Duration)> {
        self.operations.read().get(name).map(|(what, since)| (*what, since.elapsed()))
    }

    /// Names of all connectors, sorted.
    pub fn names(&self) -> Vec<String> {
        self.config.read().names().map(str::to_owned).collect()
    }

    /// Whether there is such a connector.
    pub fn contains(&self, name: &str) -> bool {
        self.config.read().connector(name).is_some()
    }

    /// A connector's configuration and task count.
    pub fn describe(&self, name: &str) -> Option<ConnectorDescription> {
        let state = self.config.read();
        let entry = state.connector(name)?;
        let config = entry.config.clone()?;
        let kind = self.kind(&config);
        let revision = state.revision(name)?;
        Some(ConnectorDescription { name: name.to_owned(), config, revision, tasks: entry.tasks.len(), kind })
    }

    /// See [`ConnectorDescription::revision`].
    pub fn revision(&self, name: &str) -> Option<String> {
        self.config.read().revision(name)
    }

    /// The defaults of an earlier release that a connector keeps.
    pub fn former_defaults(&self, name: &str) -> FormerDefaults {
        self.config.read().former_defaults(name)
    }

    /// A posted configuration as it would be stored: with the former defaults of the connector that it names.
    pub fn with_former_defaults(&self, posted: &RawConfig) -> RawConfig {
        let name = posted.get("name").and_then(Option::as_deref).unwrap_or_default();
        self.former_defaults(name).completed(posted.clone())
    }

    /// A connector's configuration with the defaults of its preset, if its class is built in. Placeholders are not resolved.
    pub fn effective_config(&self, name: &str) -> Option<Config> {
        let config = self.config.read().config(name)?.clone();
        Some(match self.registry().lookup(&config) {
            Some(plugin) => self.presets.apply_built_in(plugin, config),
            None => config,
        })
    }

    /// A connector's configurations, oldest first; the last is the current one.
    pub fn config_versions(&self, name: &str) -> Option<Vec<ConfigVersion>> {
        self.config.read().versions(name)
    }

    /// The state that was requested for a connector.
    pub fn target_state(&self, name: &str) -> Option<TargetState> {
        self.config.read().connector(name).map(|entry| entry.target)
    }

    /// The value of one key in a connector's configuration.
    pub fn setting(&self, name: &str, key: &str) -> Option<String> {
        preset::setting(self.config.read().config(name)?, key).cloned()
    }

    /// Whether a connector has `preset=mirror`.
    pub fn is_mirror(&self, name: &str) -> bool {
        self.config.read().config(name).is_some_and(preset::is_mirror)
    }

    /// Stores a report, and waits until it is written. A worker that has yet to join its group would drop it then.
    pub async fn store_report(&self, connector: &str, report: &Diagnostic) {
        self.wait_for_workload(|workload| !workload.write_mode().has_ended()).await;

        self.reports.put(connector, report);
        self.statuses.flush().await;
    }

    /// A connector's committed task configurations.
    pub fn task_configs(&self, name: &str) -> Option<Vec<Config>> {
        self.config.read().connector(name).map(|entry| entry.tasks.clone())
    }

    /// The status of a connector and its tasks.
    pub fn status(&self, name: &str) -> Option<ConnectorStatus> {
        let kind = self.config.read().config(name).map_or("unknown", |config| self.kind(config));
        self.statuses.read(|all| {
            let connector = all.connector(name)?.clone();
            let tasks = all.tasks(name).map(|(number, status)| (number, status.clone())).collect();
            Some(ConnectorStatus { name: name.to_owned(), connector, tasks, kind })
        })
    }

    /// The status of a connector's instance.
    pub fn instance_status(&self, name: &str) -> Option<Status> {
        self.statuses.read(|all| all.connector(name).cloned())
    }

    /// The status of a task.
    pub fn task_status(&self, id: &TaskId) -> Option<Status> {
        self.statuses
            .read(|all| all.tasks(&id.connector).find(|(number, _)| *number == id.task).map(|(_, own)| own.clone()))
    }

    /// The runs of a connector's tasks. `local` has those on this worker. Reports that are read after this call include
    /// those of each check that has ended.
    pub fn runs(&self, name: &str, status: Option<&ConnectorStatus>, local: &[(usize, TaskHealth)]) -> TaskRuns {
        let count = self.config.read().connector(name).map_or(0, |entry| entry.tasks.len());
        let is_sink = status.is_some_and(|status| status.kind == "sink");

        let run = |task: usize| {
            let (_, status) = status?.tasks.iter().find(|(number, _)| *number == task)?;
            if !matches!(status.state, State::Running | State::Paused | State::Failed) {
                return None;
            }
            if let Some((_, health)) = local.iter().find(|(number, _)| *number == task) {
                return Run::local(health, status);
            }

            // After a crash, the status is still that of the previous process.
            let has_failed = status.state == State::Failed;
            let is_own = status.worker_id == self.worker_id();
            if is_own && is_sink && !has_failed {
                return None;
            }

            let Some(id) = status.run_id else {
                return Some(Run::unnamed(status, self.config.read().mark(name).as_ref()));
            };
            let task = TaskId { connector: name.into(), task };
            let is_checked = if is_own {
                !is_sink
            } else {
                self.remote_checks.is_checked(&task, status, &self.status_records, &self.reports)
            };
            Some(Run { id, is_checked, has_failed })
        };
        TaskRuns((0..count).map(run).collect())
    }

    /// The id in this worker's statuses.
    pub fn worker_id(&self) -> &str {
        self.statuses.worker_id()
    }

    /// What a connector is known to have lost or altered.
    pub fn gaps(&self, name: &str) -> Gaps {
        self.statuses.read(|all| Gaps::of(all, name))
    }

    /// Whether a consumer group belongs to an existing sink.
    pub fn owns_group(&self, group: &str) -> bool {
        let state = self.config.read();
        if let Some(name) = group.strip_prefix("connect-")
            && state.config(name).is_some_and(|config| SinkTaskOptions::group(name, config) == group)
        {
            return true;
        }
        let overridden = |name: &str| {
            let config = state.config(name);
            config.and_then(|config| config.get("consumer.override.group.id")).is_some_and(|own| own == group)
        };
        state.names().any(overridden)
    }

    /// The topics a connector has used.
    pub fn topics(&self, name: &str) -> Vec<String> {
        self.statuses.read(|all| all.topics(name))
    }

    /// A number that grows whenever the [topics](Self::topics) of any connector change. Read it before them.
    pub fn topics_version(&self) -> u64 {
        self.statuses.topics_version()
    }

    /// When a connector has first used a topic, in milliseconds since the epoch.
    pub fn topic_discovered_ms(&self, name: &str, topic: &str) -> Option<i64> {
        let key = StatusKey::Topic { connector: name.to_owned(), topic: topic.to_owned() };
        self.statuses.read(|all| all.discovered_ms(&key))
    }

    /// The connectors whose used topics have changed since the last call.
    pub fn take_topic_changes(&self) -> BTreeSet<String> {
        self.statuses.take_topic_changes()
    }

    /// The recent events of all connectors.
    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// The plugins that are known now.
    pub fn registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry.read())
    }

    /// The loader of the next registry. `None` if the plugins cannot be reloaded.
    pub fn loader(&self) -> Option<&Arc<Loader>> {
        self.loader.as_ref()
    }

    /// The plugin of a connector, and where the connector runs.
    pub fn plugin_of(&self, name: &str) -> Option<(Arc<Plugin>, Placement)> {
        let state = self.config.read();
        let config = state.config(name)?;
        let plugin = Arc::clone(self.registry().lookup(config)?);
        let placement = plugin.placement.for_connector(config);
        Some((plugin, placement))
    }

    /// The tasks that run here.
    pub fn running_tasks(&self) -> Vec<(TaskId, Arc<dyn RunningTask>)> {
        self.tasks.read().iter().map(|(id, task)| (id.clone(), Arc::clone(task))).collect()
    }

    /// Those of one connector.
    pub fn running_tasks_of(&self, connector: &str) -> Vec<(TaskId, Arc<dyn RunningTask>)> {
        let tasks = self.tasks.read();
        let own = tasks
            .range(TaskId { connector: connector.into(), task: 0 }..)
            .take_while(|(id, _)| *id.connector == *connector);
        own.map(|(id, task)| (id.clone(), Arc::clone(task))).collect()
    }

    /// Resolves once all earlier reports of this worker's tasks are in the status topic.
    pub async fn flush_reports(&self) {
        self.statuses.flush().await;
    }

    /// Resolves once this worker knows all statuses and status records that other workers have written so far.
    pub async fn catch_up_statuses(&self) {
        if !self.workload().is_alone() {
            self.statuses.catch_up().await;
        }
    }

    /// The ids of the notes that users have dismissed.
    pub fn dismissals(&self, name: &str) -> Vec<String> {
        self.status_records.dismissals.get(name).unwrap_or_default()
    }

    /// A connector's configuration, or the 404 for it.
    pub fn config_of(&self, name: &str) -> Result<Config, HerderError> {
        let config = self.config.read().config(name).cloned();
        config.ok_or_else(|| HerderError::connector_not_found(name))
    }

    /// Reads a connector's stored configuration without a copy. `read` runs under the lock of all configurations.
    pub fn with_config<T>(&self, name: &str, read: impl FnOnce(&Config) -> T) -> Option<T> {
        self.config.read().config(name).map(read)
    }

    /// A snapshot of what the config topic holds for a connector.
    pub(super) fn entry(&self, name: &str) -> Option<ConnectorEntry> {
        self.config.read().connector(name).cloned()
    }

    /// The version that statuses carry; empty if the plugin is unknown.
    pub(super) fn plugin_version(&self, entry: &ConnectorEntry) -> String {
        let registry = self.registry();
        let plugin = entry.config.as_ref().and_then(|config| registry.lookup(config));
        plugin.map(|plugin| plugin.info.version.clone()).unwrap_or_default()
    }

    pub(super) fn status_keys(&self, matches: impl Fn(&StatusKey) -> bool) -> Vec<StatusKey> {
        self.statuses.read(|all| all.iter().map(|(key, _)| key).filter(|key| matches(key)).cloned().collect())
    }

    /// `source`, `sink` or `unknown` for a configuration, as in REST responses.
    pub fn kind(&self, config: &Config) -> &'static str {
        self.registry().kind_name(config)
    }
}
