//! The herder's state, readable without a request to the herder.

use super::{
    ages::Ages,
    change_logs::ChangeLogs,
    error::HerderError,
    events::EventLog,
    gaps::{Gaps, refillable_topic},
    health_inputs::HealthInputs,
    model::ConnectorDescription,
    outage::Outage,
    plan::TaskSet,
    positions::SinkPositions,
    runs::Runs,
    workload::Workload,
};
use crate::{
    health::{Cause, CauseKind, Health},
    kinds::SIGNAL_LOST,
    pipeline::{Profile, guesses},
    plugin::{Placement, Plugin, Registry},
    preset::{self, Presets},
    row_claims::RowClaims,
    sink_task::SinkTaskOptions,
    store::{
        ConfigMark, ConfigState, ConfigVersion, ConnectorEntry, ConnectorStatus, StatusKey, StatusStore, TargetState,
        TopicClaims,
    },
    task::{TaskHealth, TaskId},
    worker::{RestartPolicy, RunningTask},
};
use levada_connector_api::{Config, ConnectorKind, Declaration, Diagnostic, Gauge, RowHandling};
use levada_env::{Instant, time::Duration};
use levada_reconciler::{ChangeLog, ChangedTable, CopyFreshness};
use levada_table_sync::{name_source, resync_remedy};
use parking_lot::RwLock;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;

/// The herder's read side. Only the herder writes.
pub struct View {
    pub(super) config: Arc<RwLock<ConfigState>>,
    pub(super) statuses: Arc<StatusStore>,
    pub(super) row_claims: Arc<RowClaims>,
    pub(super) topic_claims: Arc<TopicClaims>,
    pub(super) registry: RwLock<Arc<Registry>>,
    /// Held during a reload of the plugins.
    pub(super) reloading: tokio::sync::Mutex<()>,
    pub(super) events: Arc<EventLog>,
    pub(super) tasks: RwLock<BTreeMap<TaskId, Arc<dyn RunningTask>>>,
    pub(super) ready: watch::Sender<bool>,
    pub(super) workload: watch::Sender<Workload>,
    /// Signals each change of `config`.
    pub(super) config_changed: watch::Sender<()>,
    /// The operation in progress for each connector, and its start time.
    pub(super) operations: RwLock<BTreeMap<String, (&'static str, Instant)>>,
    /// The last change of each connector that this worker has applied, unless an operation has begun since.
    pub(super) settled: RwLock<BTreeMap<String, ConfigMark>>,
    /// The consumer group positions of sinks at the last poll.
    pub(super) positions: RwLock<BTreeMap<String, Arc<SinkPositions>>>,
    /// The recent verifications of each sink on this worker.
    pub(super) verifications: parking_lot::Mutex<Runs<levada_verify::Control>>,
    /// The permits of all verifications on this worker, including automatic ones.
    pub(super) verification_permits: Arc<tokio::sync::Semaphore>,
    /// The reported tables of each source that this worker owns.
    pub(super) changed_tables: RwLock<BTreeMap<String, Vec<ChangedTable>>>,
    /// How current the copies of those sources are.
    pub(super) ages: Ages,
    /// The repairs of their change logs.
    pub(super) change_logs: ChangeLogs,
    /// What each connector declares.
    pub(super) profiles: RwLock<BTreeMap<String, crate::pipeline::End>>,
    /// What the last comparison of the profiles has found for each connector.
    pub(super) pipeline_findings: RwLock<BTreeMap<String, Vec<Diagnostic>>>,
    /// While this node's disk is full: why the topics of each source are not trimmed further.
    pub(super) disk_findings: RwLock<BTreeMap<String, Diagnostic>>,
    /// The gauges of the slots that this worker watches in place of their sources' tasks.
    pub(super) slot_gauges: RwLock<BTreeMap<String, Vec<Gauge>>>,
    pub(super) restart_policy: RestartPolicy,
    /// Held while a dismissal is stored.
    pub(super) dismissing: tokio::sync::Mutex<()>,
    pub(super) outage: Outage,
    pub(super) presets: Presets,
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

    /// The rate limit that a sink sets for its verifications.
    pub(super) fn verification_rate(&self, sink: &str) -> Option<u64> {
        self.setting(sink, "verify.rows.per.second")?.trim().parse().ok().filter(|rate| *rate > 0)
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

    /// The recent events of all connectors.
    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// The plugins that are known now.
    pub fn registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry.read())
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
    pub(super) fn running_tasks_of(&self, connector: &str) -> Vec<(TaskId, Arc<dyn RunningTask>)> {
        let tasks = self.tasks.read();
        let own = tasks.iter().filter(|(id, _)| *id.connector == *connector);
        own.map(|(id, task)| (id.clone(), Arc::clone(task))).collect()
    }

    /// Resolves once all earlier reports of this worker's tasks are in the status topic.
    pub async fn flush_reports(&self) {
        self.statuses.flush().await;
    }

    /// The reports of the connector's tasks among `running`, and the health that follows from them and from `status`.
    /// The health includes the tasks on other workers.
    pub fn health(
        &self,
        name: &str,
        status: Option<&ConnectorStatus>,
        running: &[(TaskId, Arc<dyn RunningTask>)],
    ) -> (Vec<(usize, TaskHealth)>, Health) {
        let own = || running.iter().filter(|(id, _)| *id.connector == *name);
        let tasks: Vec<_> = own().map(|(id, task)| (id.task, task.health())).collect();
        let mut pending_signals = self.statuses.read(|all| all.gaps(name));
        pending_signals.retain(|report| report.kind == SIGNAL_LOST && own().any(|(_, task)| task.has_signal(report)));
        // Each lock is released before the next one is taken.
        let configured_tasks = self.config.read().connector(name).map_or(0, |entry| entry.tasks.len());
        let disk_finding = self.disk_findings.read().get(name).cloned();
        let checks = self.pipeline_findings.read().get(name).cloned().unwrap_or_default();

        let inputs = HealthInputs {
            name,
            status,
            configured_tasks,
            tasks: &tasks,
            remote: self.remote_tasks(name, status, &tasks).into_iter().map(|note| note.problems).collect(),
            operation: self.operation(name),
            outage: self.outage.cause(),
            is_keyed: self.profile(name).is_some_and(|sink| sink.keeps_by_key(None)),
            is_change_log: self.is_change_log(name),
            gaps: self.statuses.read(|all| Gaps::of(all, name)),
            pending_signals: pending_signals.iter().map(Diagnostic::id).collect(),
            positions: self.positions(name),
            verification: self.last_verification(name),
            disk_finding,
            slot_finding: self.statuses.notes.slots.get(name),
            rejection_finding: status.and_then(|status| self.rejection_finding(status)),
            changed_tables: self.table_reports(name).into_iter().chain(self.outdated_copies(name)).collect(),
            lagging_copies: self.lagging_copies(name),
            unfollowed_mirror: self.unfollowed_mirror(name),
            checks,
            dismissals: self.dismissals(name),
        };
        let mut health = inputs.into_health();

        // These change only remedies, whose commands depend on other connectors.
        self.offer_resync(name, &mut health);
        self.name_sources(&mut health);
        self.confirm_truncations(name, &mut health);
        (tasks, health)
    }

    /// A connector's health as users see it now. It is for messages and dismissals; decisions read [`View::facts`].
    pub(super) fn shown_health(&self, name: &str) -> Health {
        self.health(name, self.status(name).as_ref(), &self.running_tasks()).1
    }

    /// How current the copies and change logs of a source are. Only its owner knows that.
    pub fn freshness(&self, source: &str) -> Vec<CopyFreshness> {
        let mut copies = self.ages.of(source, |sink| self.max_age_ms(sink));

        // A truncation can reach the files before the next sample is taken.
        for refill in self.change_logs.of(source).refills {
            for copy in
                copies.iter_mut().filter(|copy| copy.sink == refill.sink && refill.tables.contains_key(&copy.table))
            {
                copy.current_as_of_ms = None;
            }
        }
        copies
    }

    /// The sources with a preset that have written a topic of this sink.
    pub fn sources_with_evidence(&self, sink: &str) -> Vec<String> {
        let read = self.positions(sink).map(|positions| positions.existing_topics(&[])).unwrap_or_default();

        let mut sources = self.names();
        sources.retain(|name| self.has_evidence(name) && self.topics(name).iter().any(|topic| read.contains(topic)));
        sources
    }

    /// Whether a connector is a source that can tell how current its topics are.
    pub(crate) fn has_evidence(&self, name: &str) -> bool {
        let has_preset = self.is_mirror(name) || self.row_handling(name).truncates_before_snapshot;
        has_preset && self.describe(name).is_some_and(|connector| connector.kind == "source")
    }

    /// Whether a connector is a sink with `preset=changes`.
    pub(crate) fn is_change_log(&self, name: &str) -> bool {
        self.profile(name).is_some_and(|sink| sink.is_change_log(None))
    }

    /// Gives the gaps of a change log the command that repairs them, or none if the worker does that.
    fn offer_resync(&self, sink: &str, health: &mut Health) {
        if health.causes.is_empty() || !self.is_change_log(sink) {
            return;
        }

        let reports = self.log_reports(sink);
        let is_own = |cause: &&mut Cause| matches!(cause.kind, CauseKind::Reported | CauseKind::LostRecords);
        for gap in health.causes.iter_mut().filter(is_own).map(|cause| &mut cause.diagnostic) {
            let Some(topic) = refillable_topic(gap).cloned() else { continue };
            if reports.iter().any(|report| report.kind == ChangeLog::TABLE_INCOMPLETE && report.topic == gap.topic) {
                gap.remedies.clear();
            } else {
                gap.remedies.insert(0, resync_remedy("To write the table's rows again, run", None, &topic, None));
            }
        }
    }

    /// What the owners of its sources say about a change log.
    fn log_reports(&self, sink: &str) -> Vec<Diagnostic> {
        let of_sources = self.statuses.notes.log_reports.all().into_iter().filter(|(source, _)| self.contains(source));
        of_sources.filter_map(|(_, mut by_sink)| by_sink.remove(sink)).flatten().collect()
    }

    /// The age beyond which a sink's copies are overdue.
    pub(crate) fn max_age_ms(&self, sink: &str) -> u64 {
        let given = self.setting(sink, CopyFreshness::LIMIT_KEY).and_then(|text| text.trim().parse().ok());
        // Files may stay open for hours on purpose.
        given.unwrap_or(if self.is_mirror(sink) { CopyFreshness::DEFAULT_LIMIT_MS } else { 0 })
    }

    /// The ids of the findings that users have dismissed.
    pub fn dismissals(&self, name: &str) -> Vec<String> {
        self.statuses.notes.dismissals.get(name).unwrap_or_default()
    }

    /// A source with `preset=mirror` whose tables this sink keeps by key, although it lacks the preset.
    fn unfollowed_mirror(&self, sink: &str) -> Option<String> {
        let own = self.profile(sink).filter(|own| !self.is_mirror(sink) && own.keeps_by_key(None))?;
        let mut sources =
            self.names().into_iter().filter(|name| self.is_mirror(name) && self.cdc_prefix(name).is_some());
        sources.find(|source| {
            let read = self.topics(sink);
            own.keeps_by_key(self.profile(source).as_deref())
                && self.topics(source).iter().any(|topic| read.contains(topic))
        })
    }

    /// What a connector has last declared.
    pub(super) fn profile(&self, name: &str) -> Option<Arc<Profile>> {
        self.profiles.read().get(name).map(|end| Arc::clone(&end.profile))
    }

    /// Reads the declaration of a connector's current configuration. Until the connector has been asked, that is a guess.
    fn declared<T>(&self, name: &str, kind: ConnectorKind, read: impl Fn(&Declaration) -> Option<T>) -> Option<T> {
        let profile = self.profile(name);
        let configs = self.config.read();
        let stored = configs.config(name)?;

        match profile.filter(|profile| profile.is_declared && profile.stored == *stored) {
            Some(profile) => read(&profile.declaration),
            None => read(&guesses::complete(Declaration::default(), kind, stored)),
        }
    }

    /// The name that begins the topics of a source, if it captures the changes of a database.
    pub fn cdc_prefix(&self, source: &str) -> Option<String> {
        self.declared(source, ConnectorKind::Source, |declared| declared.cdc_prefix.clone())
    }

    /// The fields of the value by which a sink replaces or deletes rows. An empty list stands for the record's key.
    pub fn upsert_key(&self, sink: &str) -> Option<Vec<String>> {
        self.declared(sink, ConnectorKind::Sink, |declared| {
            declared.upsert_key.clone().or_else(|| declared.rows.upserts_records.then(Vec::new))
        })
    }

    /// What a connector does with the rows of tables.
    pub(super) fn row_handling(&self, name: &str) -> RowHandling {
        self.profile(name).map(|profile| profile.declaration.rows).unwrap_or_default()
    }

    /// The reports on the changed tables of a source that this worker owns.
    pub(super) fn table_reports(&self, source: &str) -> Vec<Cause> {
        let reports =
            ChangedTable::diagnostics(source, self.changed_tables.read().get(source).map_or(&[], Vec::as_slice));
        reports.into_iter().map(|report| CauseKind::TableChanged.of(report)).collect()
    }

    /// The reports on a sink's copies of changed tables.
    fn outdated_copies(&self, sink: &str) -> Vec<Cause> {
        let mut reports = Vec::new();
        for (source, by_sink) in self.statuses.notes.outdated.all().iter().filter(|(source, _)| self.contains(source)) {
            let copies = by_sink.get(sink).into_iter().flatten();
            reports.extend(copies.map(|copy| CauseKind::TableChanged.of(copy.diagnostic(source))));
        }
        reports
    }

    /// The reports on a sink's incomplete change logs and overdue copies.
    fn lagging_copies(&self, sink: &str) -> Vec<Cause> {
        let incomplete = self.log_reports(sink).into_iter().map(|report| CauseKind::TableChanged.of(report));
        let overdue = self.statuses.notes.overdue.all().into_values().filter_map(|mut by_sink| by_sink.remove(sink));

        incomplete.chain(overdue.flatten().map(|report| CauseKind::NotCurrent.of(report))).collect()
    }

    /// Completes the commands in a sink's reports with the source that writes their topic.
    fn name_sources(&self, health: &mut Health) {
        for report in health.causes.iter_mut().map(|cause| &mut cause.diagnostic).chain(&mut health.findings) {
            for remedy in &mut report.remedies {
                name_source(remedy, || self.cdc_source_of(report.topic.as_deref()?));
            }
        }
    }

    fn cdc_source_of(&self, topic: &str) -> Option<String> {
        let mut sources = self.names().into_iter().filter(|name| self.cdc_prefix(name).is_some());
        sources.find(|name| self.topics(name).iter().any(|written| written == topic))
    }

    /// The gauges of a source's slot, if this worker watches it in place of the source's task.
    pub(crate) fn slot_gauges(&self, source: &str) -> Option<Vec<Gauge>> {
        self.slot_gauges.read().get(source).cloned()
    }

    /// The tables that a source reports as changed without row events. Only its owner knows them.
    pub fn changed_tables(&self, source: &str) -> Vec<ChangedTable> {
        self.changed_tables.read().get(source).cloned().unwrap_or_default()
    }

    /// What the verifications of a sink have found, on any worker.
    pub(crate) fn last_verification(&self, name: &str) -> Option<crate::store::LastVerification> {
        self.statuses.notes.results.get(name)
    }

    /// A sink's consumer group positions. `None` for a source, and before the first poll.
    pub fn positions(&self, name: &str) -> Option<Arc<SinkPositions>> {
        self.positions.read().get(name).cloned()
    }

    /// A connector's configuration, or the 404 for it.
    pub(super) fn config_of(&self, name: &str) -> Result<Config, HerderError> {
        let config = self.config.read().config(name).cloned();
        config.ok_or_else(|| HerderError::connector_not_found(name))
    }

    /// Reads a connector's stored configuration without a copy. `read` runs under the lock of all configurations.
    pub(super) fn with_config<T>(&self, name: &str, read: impl FnOnce(&Config) -> T) -> Option<T> {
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

    pub(super) fn kind(&self, config: &Config) -> &'static str {
        self.registry().kind_name(config)
    }
}
