//! The client interface of the herder.

use super::{
    command::{Command, Reply},
    error::HerderError,
    model::{ConnectorDescription, RestartRequest},
    precondition::Precondition,
    remains, reviews, table_collisions,
    view::View,
};
use crate::{
    pipeline::{End, Profile, imported_output, shared_output},
    plugin::{Lifetime, Origin},
    preview::{self, Preview, PreviewError},
    store::{ConnectorStatus, OffsetStore, StatusKey, TargetState},
    validate::{self, Converters, Policy, RawConfig, Validation},
    worker::{VALIDATION_LABEL, Worker, WorkerOptions},
};
use levada_bus::{BoxFuture, Bus};
use levada_connector_api::{Config, Preset};
use levada_converters::BuiltinRegistry;
use levada_env::crash::ThreadLabel;
use levada_table_sync::consistency::config as consistency;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The maximum attempts of a patch's read-validate-write cycle.
const PATCH_TRIES: usize = 5;

/// Sends requests to the herder. Cheap to clone.
#[derive(Clone)]
pub struct HerderHandle {
    commands: mpsc::Sender<Command>,
    pub(super) view: Arc<View>,
    pub(super) worker: Arc<dyn Worker>,
    pub(super) bus: Arc<dyn Bus>,
    pub(super) offset_store: Arc<OffsetStore>,
    pub(super) converters: Arc<dyn Converters>,
    pub(super) options: Arc<WorkerOptions>,
    previews: preview::Slots,
    /// See [`Self::replacing`].
    pub(super) replaced: Vec<String>,
}

impl HerderHandle {
    pub(super) fn new(
        commands: mpsc::Sender<Command>,
        view: Arc<View>,
        worker: Arc<dyn Worker>,
        bus: Arc<dyn Bus>,
        offset_store: Arc<OffsetStore>,
        converters: Arc<dyn Converters>,
        options: Arc<WorkerOptions>,
    ) -> Self {
        Self {
            commands,
            view,
            worker,
            bus,
            offset_store,
            converters,
            options,
            previews: preview::Slots::default(),
            replaced: Vec::new(),
        }
    }

    /// A handle that saves a source although these sources have the topics of its tables, because the caller is about to
    /// delete or change them. The tables wait until then.
    #[must_use]
    pub fn replacing<'a>(&self, sources: impl Iterator<Item = &'a str>) -> Self {
        Self { replaced: sources.map(str::to_owned).collect(), ..self.clone() }
    }

    /// The state that can be read without waiting for the herder.
    pub fn view(&self) -> &View {
        &self.view
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.commands.is_closed()
    }

    pub(super) async fn request<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Result<T, HerderError> {
        let (reply, response) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| HerderError::Stopped)?;
        response.await.map_err(|_| HerderError::Stopped)?
    }

    /// A connector's configuration with the defaults of its preset, which a library is asked for. Placeholders are not
    /// resolved. `None` if the connector does not exist or its library fails.
    pub async fn effective_config(&self, name: &str) -> Option<Config> {
        let config = self.view.effective_config(name)?;
        let placed = self.view.registry().placed(&config, Lifetime::Request).ok();
        let library = placed.filter(|plugin| matches!(plugin.origin, Origin::Library(_)));
        let Some(plugin) = library.filter(|_| config.contains_key(Preset::KEY)) else { return Some(config) };
        let (presets, calls) = (self.view.presets.clone(), self.worker.calls().in_placement(plugin.placement));
        let applied = calls.call("preset_defaults", move || presets.apply(&plugin, config)).await;
        applied.ok().map(|effective| effective.config)
    }

    /// Validates a configuration without applying it.
    pub async fn validate(&self, config: &RawConfig) -> Result<Validation, HerderError> {
        self.validate_under(self.options.policy.clone(), config).await
    }

    pub(super) async fn validate_under(&self, policy: Policy, config: &RawConfig) -> Result<Validation, HerderError> {
        let registry = self.view.registry();
        let converters = Arc::clone(&self.converters);
        let providers = self.options.providers.clone();
        let raw = config.clone();
        let config = validate::without_nulls(config);
        let stored = config.get("name").and_then(|name| self.view.config_of(name).ok()).unwrap_or_default();
        let replaced = stored.clone();

        // Config definitions call plugin code, so this may hang (invariant 10).
        let check = move || {
            let _label = ThreadLabel::new(VALIDATION_LABEL);
            Ok(validate::validate(&registry, &*converters, &policy, &providers, &raw, Some(&replaced)))
        };
        let checked = self.worker.calls().call("validate", check).await;
        let mut validation = checked.map_err(|failure| HerderError::Plugin(failure.text().to_owned()))??;

        validation.reject_new_tildes(&stored, &config);
        if self.view.workload().has_older_workers()
            && let Some(error) = consistency::conflict_with_older_workers(&stored, &config)
        {
            validation.reject(&error.key, error.message);
        }
        Ok(validation)
    }

    /// The findings that need no connection to a server.
    pub async fn offline_findings(&self, config: &RawConfig) -> Result<validate::FindingList, HerderError> {
        let mut validation = self.validate_under(self.options.policy.offline(), config).await?;
        let definition = &validation.plugin.info.config_def;
        if !definition.rules.is_empty() || !definition.advice.is_empty() {
            let text = "the connector's own checks were skipped: they may connect to its servers, which needs the role operate";
            validation.warnings.push(text.to_owned());
        }
        Ok(validation.findings(&[]))
    }

    /// Shows what a connector would produce or write, without side effects. `schemas` is only read.
    pub fn preview(
        &self,
        request: preview::Request,
        schemas: BuiltinRegistry,
    ) -> BoxFuture<'_, Result<Preview, PreviewError>> {
        Box::pin(async move {
            let state = self.redaction_state(&validate::without_nulls(&request.config)).await;
            let node = preview::Node {
                plugins: self.view.registry(),
                converters: Arc::clone(&self.converters),
                options: Arc::clone(&self.options),
                bus: Arc::clone(&self.bus),
                schemas,
                source_state: state.map_err(|error| PreviewError::Failed(error.to_string()))?,
            };
            self.previews.run(self.worker.calls(), node, request).await
        })
    }

    async fn checked(&self, name: &str, raw: &RawConfig) -> Result<(Config, Option<End>), HerderError> {
        let validation = self.validate(raw).await?;
        if let Some(rejection) = validation.rejection() {
            return Err(HerderError::BadRequest(rejection));
        }
        for warning in &validation.warnings {
            tracing::warn!(connector = name, "{warning}");
            self.view.events.add(name, "warning", None, warning.clone());
        }
        let config = validate::without_nulls(raw);
        let examined = self.examine(&config).await;
        if let Some(end) = &examined {
            self.reject_collision(&end.profile)?;
            table_collisions::reject(self, &end.profile).await?;
        }
        Ok((config, examined))
    }

    /// Rejects a second sink on a folder, and a source that would import its own records. Connectors that already
    /// collide may still be changed, and the sink stays DEGRADED.
    fn reject_collision(&self, connector: &Profile) -> Result<(), HerderError> {
        let before = self.view.profile(&connector.name);
        let own_topics = self.view.topics(&connector.name);

        for other in self.view.names().iter().filter_map(|name| self.view.profile(name)) {
            let topics = self.view.topics(&other.name);
            let collision = |own: &Profile| {
                // A connector is a source or a sink, so at most one direction calls a library.
                let imported = imported_output(&other, &topics, own)?.or(imported_output(own, &own_topics, &other)?);
                Ok::<_, HerderError>(shared_output(own, &other, &topics).or(imported))
            };
            if let Some(report) = collision(connector)?
                && before.as_deref().map(collision).transpose()?.flatten().is_none()
            {
                return Err(HerderError::BadRequest(report.to_string()));
            }
        }
        Ok(())
    }

    /// Creates a connector.
    pub async fn create(
        &self,
        name: &str,
        config: &RawConfig,
        target: Option<TargetState>,
    ) -> Result<ConnectorDescription, HerderError> {
        let (config, examined) = self.checked(name, config).await?;
        let inherited = remains::inherited_offsets(self, name, &config).await;
        let put = |reply| Command::Put {
            name: name.to_owned(),
            config,
            target,
            create_only: true,
            expected: Precondition::Unconditional,
            reply,
        };
        let saved = self.request(put).await?;
        remains::note_inheritance(&self.view, name, inherited).await;
        self.adopt(examined).await;
        self.describe_saved(name, saved.revision)
    }

    /// Creates a connector or replaces its configuration. The flag is true if it was created.
    pub async fn put_config(
        &self,
        name: &str,
        config: &RawConfig,
        expected: Precondition,
    ) -> Result<(bool, ConnectorDescription), HerderError> {
        // An outdated configuration may be invalid by now, which would hide the actual cause.
        expected.check(name, self.view.revision(name))?;
        let (config, examined) = self.checked(name, config).await?;
        let inherited = remains::inherited_offsets(self, name, &config).await;

        let put =
            |reply| Command::Put { name: name.to_owned(), config, target: None, create_only: false, expected, reply };
        let saved = self.request(put).await?;
        remains::note_inheritance(&self.view, name, inherited).await;
        self.adopt(examined).await;
        Ok((saved.is_new, self.describe_saved(name, saved.revision)?))
    }

    /// Changes some keys of a configuration; null removes one.
    pub async fn patch_config(
        &self,
        name: &str,
        patch: &RawConfig,
        expected: Precondition,
    ) -> Result<ConnectorDescription, HerderError> {
        for _ in 0..PATCH_TRIES {
            let known = self.describe(name)?;
            expected.check(name, Some(known.revision.clone()))?;

            let merged = merge(&known.config, patch);
            let (config, examined) = self.checked(name, &merged).await?;

            let put = |reply| Command::Put {
                name: name.to_owned(),
                config,
                target: None,
                create_only: false,
                expected: expected.after_merge(known.revision),
                reply,
            };
            match self.request(put).await {
                Err(HerderError::Changed(_)) => {}
                Err(error) => return Err(error),
                Ok(saved) => {
                    self.adopt(examined).await;
                    return self.describe_saved(name, saved.revision);
                }
            }
        }
        Err(HerderError::Conflict)
    }

    /// Another save may have followed. Its revision would let this client overwrite it unseen.
    fn describe_saved(&self, name: &str, revision: String) -> Result<ConnectorDescription, HerderError> {
        Ok(ConnectorDescription { revision, ..self.describe(name)? })
    }

    fn describe(&self, name: &str) -> Result<ConnectorDescription, HerderError> {
        self.view.describe(name).ok_or_else(|| HerderError::connector_not_found(name))
    }

    /// Removes a connector; its offsets stay.
    pub async fn delete(&self, name: &str, expected: Precondition) -> Result<(), HerderError> {
        let is_sink = self.view.describe(name).is_some_and(|connector| connector.kind == "sink");
        self.request(|reply| Command::Delete { name: name.to_owned(), expected, reply }).await?;
        self.forget_findings(name).await;
        self.forget_verifications(name).await;
        if is_sink {
            reviews::forget(&self.view, name).await;
        }
        Ok(())
    }

    /// Pauses a connector.
    pub async fn pause(&self, name: &str) -> Result<(), HerderError> {
        self.request(|reply| Command::SetTarget { name: name.to_owned(), target: TargetState::Paused, reply }).await
    }

    /// Resumes a paused or stopped connector.
    pub async fn resume(&self, name: &str) -> Result<(), HerderError> {
        self.request(|reply| Command::SetTarget { name: name.to_owned(), target: TargetState::Started, reply }).await
    }

    /// Stops a connector.
    pub async fn stop(&self, name: &str) -> Result<(), HerderError> {
        self.request(|reply| Command::Stop { name: name.to_owned(), reply }).await?;
        self.wait_for_remote_tasks(name).await
    }

    /// Restarts a connector without its tasks. Fails if the connector does not start.
    pub async fn restart_connector(&self, name: &str) -> Result<(), HerderError> {
        self.request(|reply| Command::RestartConnector { name: name.to_owned(), reply }).await
    }

    /// Restarts the instance and tasks that the request selects. Returns the restart plan before the restart completes.
    pub async fn restart(&self, name: &str, request: RestartRequest) -> Result<ConnectorStatus, HerderError> {
        self.request(|reply| Command::Restart { name: name.to_owned(), request, reply }).await
    }

    /// Restarts one task.
    pub async fn restart_task(&self, name: &str, task: usize) -> Result<(), HerderError> {
        self.request(|reply| Command::RestartTask { name: name.to_owned(), task, reply }).await
    }

    /// Clears the set of topics that a connector has used.
    pub async fn reset_topics(&self, name: &str) -> Result<(), HerderError> {
        self.request(|reply| Command::ResetTopics { name: name.to_owned(), reply }).await
    }

    /// Ends the report of the lost records that a sink has skipped so far.
    pub fn acknowledge_lost_records(&self, name: &str) -> Result<(), HerderError> {
        self.view.config_of(name)?;
        if self.view.workload().write_mode().has_ended() {
            return Err(HerderError::Conflict);
        }
        for key in self.view.status_keys(|key| matches!(key, StatusKey::Lost { connector, .. } if connector == name)) {
            self.view.statuses.remove(key);
        }
        Ok(())
    }

    /// Succeeds if the herder is responsive.
    pub async fn ping(&self) -> Result<(), HerderError> {
        self.request(|reply| Command::Ping { reply }).await
    }

    /// Stops all tasks gracefully, with their offsets committed, and then the herder.
    pub async fn shutdown(&self) {
        if let Err(error) = self.request(|reply| Command::Shutdown { reply }).await {
            tracing::debug!(%error, "herder had already stopped");
        }
    }
}

/// Applies a patch to a configuration (KIP-477).
fn merge(known: &Config, patch: &RawConfig) -> RawConfig {
    let mut merged: RawConfig = known.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
    for (key, value) in patch {
        match value {
            Some(value) => drop(merged.insert(key.clone(), Some(value.clone()))),
            None => drop(merged.shift_remove(key)),
        }
    }
    merged
}
