//! Validates, saves and deletes connectors, and dismisses their notes.

use super::{deleted, edited_rules::EditedRules, replication, table_collisions};
use crate::{
    health,
    kept_topics::reject_missed_topic,
    monitor::{Monitor, late_rules::LateRules, pipeline_checks},
    pipeline::{Conflict, End, Profile, imported_output, nested_warehouse, shared_output},
};
use levada_bus::BoxFuture;
use levada_connect::{
    herder::{ConnectorDescription, HerderError, HerderHandle, Precondition, View},
    store::{FormerDefaults, TargetState},
    validate::{self, FindingList, RawConfig, Validation},
};
use levada_connector_api::{Config, ConnectorKind};
use levada_env::time::{self, Duration};
use levada_table_format::records::keyed_rows;
use std::sync::Arc;

/// The maximum attempts of a patch's read-validate-write cycle.
const PATCH_TRIES: usize = 5;
/// The timeout of each request to the internal topics that follows a save or a deletion.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most dismissals that are stored for one connector (invariant 9). The oldest are dropped.
const MAX_DISMISSALS: usize = 1000;

/// How closely a configuration is examined.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scrutiny {
    /// Whether everything is an error that a save would reject, or that would keep the connector from being healthy.
    pub is_strict: bool,
    /// Whether the connector's advice accompanies errors, which takes another login.
    pub always_advises: bool,
}

/// Changes connectors after the checks that involve other connectors. Cheap to clone.
#[derive(Clone)]
pub struct Connectors {
    pub(super) monitor: Arc<Monitor>,
    /// Held while a dismissal is stored.
    dismissing: Arc<tokio::sync::Mutex<()>>,
    /// See [`Self::replacing`].
    replaced: Vec<String>,
}

impl Connectors {
    /// The connectors of a monitor's herder.
    pub fn new(monitor: Arc<Monitor>) -> Self {
        Self { monitor, dismissing: Arc::default(), replaced: Vec::new() }
    }

    /// The monitor that observes them.
    pub fn monitor(&self) -> &Arc<Monitor> {
        &self.monitor
    }

    /// The herder that runs them.
    pub fn herder(&self) -> &HerderHandle {
        self.monitor.herder()
    }

    pub(super) fn view(&self) -> &View {
        self.monitor.view()
    }

    /// A handle that saves a source although these sources have the topics of its tables, because the caller is about to
    /// delete or change them. The tables wait until then.
    #[must_use]
    pub fn replacing<'a>(&self, sources: impl Iterator<Item = &'a str>) -> Self {
        Self { replaced: sources.map(str::to_owned).collect(), ..self.clone() }
    }

    async fn checked(
        &self,
        name: &str,
        raw: &RawConfig,
    ) -> Result<(Config, Option<End>, Option<LateRules>), HerderError> {
        let validation = self.herder().validate(raw).await?;
        if let Some(rejection) = validation.rejection() {
            return Err(HerderError::BadRequest(rejection));
        }
        for warning in &validation.warnings {
            tracing::warn!(connector = name, "{warning}");
            self.view().events.add(name, "warning", None, warning.clone());
        }
        let config = validate::without_nulls(raw);
        let examined = pipeline_checks::examine(&self.monitor, &config).await;
        let mut late_rules = None;
        if let Some(end) = &examined {
            self.reject_misfit(validation, &end.profile).await?;
            late_rules = LateRules::of_save(&self.monitor, &end.profile).await;
        }
        Ok((config, examined, late_rules))
    }

    /// Rejects a valid configuration that does not fit the other connectors, its own earlier one, or the cluster.
    async fn reject_misfit(&self, validation: Validation, profile: &Arc<Profile>) -> Result<(), HerderError> {
        self.reject_conversion(profile)?;
        self.reject_collision(profile)?;
        self.reject_wrong_data(profile)?;
        table_collisions::reject(&self.monitor, profile, &self.replaced).await?;
        Box::pin(reject_missed_topic(&self.monitor, profile)).await?;
        replication::reject_excess(self.herder(), validation, profile).await
    }

    /// Creates a connector.
    pub async fn create(
        &self,
        name: &str,
        config: &RawConfig,
        target: Option<TargetState>,
    ) -> Result<ConnectorDescription, HerderError> {
        let (config, examined, late_rules) = self.checked(name, config).await?;
        let inherited = deleted::inherited_offsets(self.herder(), name, examined.as_ref()).await;

        let saved = self.herder().insert(name, config, target).await?;
        deleted::note_inheritance(self.view(), name, inherited).await;
        self.adopt(examined, late_rules).await;
        self.describe_saved(name, saved.revision)
    }

    /// Creates a connector or replaces its configuration, apart from the former defaults that it keeps. The flag is true if
    /// it was created.
    pub async fn put_config(
        &self,
        name: &str,
        config: &RawConfig,
        expected: Precondition,
    ) -> Result<(bool, ConnectorDescription), HerderError> {
        // An outdated configuration may be invalid by now, which would hide the actual cause.
        expected.check(name, self.view().revision(name))?;

        let config = self.view().former_defaults(name).completed(config.clone());
        let (config, examined, late_rules) = self.checked(name, &config).await?;
        let inherited = deleted::inherited_offsets(self.herder(), name, examined.as_ref()).await;

        let saved = self.herder().upsert(name, config, expected).await?;
        deleted::note_inheritance(self.view(), name, inherited).await;
        self.adopt(examined, late_rules).await;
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

            // A former default ends if the patch names it, or adds a key with which it never applied, such as a preset.
            let former = self.view().former_defaults(name);
            let unnamed: FormerDefaults = former.iter().filter(|default| !patch.contains_key(default.key)).collect();
            let merged = unnamed.completed(merge(&former.removed_from(known.config), patch));
            let (config, examined, late_rules) = self.checked(name, &merged).await?;

            match self.herder().upsert(name, config, expected.after_merge(known.revision)).await {
                Err(HerderError::Changed(_)) => {}
                Err(error) => return Err(error),
                Ok(saved) => {
                    self.adopt(examined, late_rules).await;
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
        self.view().describe(name).ok_or_else(|| HerderError::connector_not_found(name))
    }

    /// All validation errors, and warnings about the configuration and the pipeline that it would join.
    pub async fn findings(&self, config: &RawConfig) -> Result<FindingList, HerderError> {
        self.findings_with(config, Scrutiny::default()).await
    }

    /// Like [`Self::findings`], as closely as `scrutiny` asks.
    pub async fn findings_with(&self, config: &RawConfig, scrutiny: Scrutiny) -> Result<FindingList, HerderError> {
        let config = &self.view().with_former_defaults(config);
        let validation = self.herder().validate(config).await?;
        let is_valid = validation.error_count() == 0;
        if validation.lacks_endpoint || (!is_valid && !scrutiny.always_advises) {
            return Ok(validation.findings(&[]));
        }

        let mut stored = validate::without_nulls(config);
        let profile = if is_valid { self.monitor.profiles.build(&stored, true).await } else { None };
        if let Some(profile) = profile.as_ref().filter(|_| scrutiny.is_strict)
            && self.begins_table(profile).await?
        {
            keyed_rows::mark_new_topics(&mut stored);
        }

        let mut warnings = self.herder().advice(&stored).await?;
        if let Some(profile) = &profile {
            if profile.declaration.monitors_advice {
                pipeline_checks::store_warnings(&self.monitor, profile, warnings.clone()).await;
            }
            warnings = pipeline_checks::notes_on_joining(&self.monitor, &End::new(Arc::clone(profile), warnings));
        }

        let mut findings = validation.findings(&warnings);
        if !scrutiny.is_strict {
            return Ok(findings);
        }

        findings.reject_obstacles();

        // A save's rejection would mostly repeat those errors.
        if let Some(profile) = profile.filter(|_| findings.error_count == 0) {
            let checked: BoxFuture<'_, _> = Box::pin(self.reject_misfit(validation, &profile));
            match checked.await {
                Err(HerderError::BadRequest(message)) => findings.reject(message),
                other => other?,
            }
        }
        Ok(findings)
    }

    /// Whether it is a sink with `preset=table`, none of whose topics exists yet.
    async fn begins_table(&self, sink: &Profile) -> Result<bool, HerderError> {
        if sink.kind != ConnectorKind::Sink || sink.topics.is_empty() || !keyed_rows::is_selected(&sink.stored) {
            return Ok(false);
        }

        let existing = self.herder().bus.list_topics().await?;
        Ok(!sink.topics.iter().any(|topic| existing.contains(topic)))
    }

    /// Hides a connector's note or gap, or shows it again (invariant 17).
    pub async fn set_dismissed(&self, name: &str, id: &str, is_dismissed: bool) -> Result<(), HerderError> {
        let view = self.view();
        let _guard = self.dismissing.lock().await;
        view.config_of(name)?;
        let mut ids = view.dismissals(name);
        if ids.iter().all(|known| known != id) {
            let health = self.monitor.shown_health(name);
            let found = health.diagnostics().find(|found| found.id() == id);
            let found = found.ok_or_else(|| {
                HerderError::NotFound(format!(
                    "connector {name} has no problem or note {id}; `levada why --all` lists the current ones"
                ))
            })?;
            if !health::is_dismissible(found) {
                return Err(HerderError::BadRequest(format!(
                    "{id} affects the health, so it ends only when it is fixed: {found}"
                )));
            }
        }
        ids.retain(|known| known != id);
        ids.extend(is_dismissed.then(|| id.to_owned()));
        ids.drain(..ids.len().saturating_sub(MAX_DISMISSALS));
        view.status_records.write(vec![view.status_records.dismissals.set(name, Some(ids))]).await?;
        view.events.add(name, "request", None, format!("{id} {}", if is_dismissed { "dismissed" } else { "restored" }));
        Ok(())
    }

    /// Removes a connector; its offsets stay.
    pub async fn delete(&self, name: &str, expected: Precondition) -> Result<(), HerderError> {
        let view = self.view();
        let is_sink = view.describe(name).is_some_and(|connector| connector.kind == "sink");
        self.herder().remove(name, expected).await?;
        self.monitor.forget(name);

        // A source's reviews last as long as its offsets.
        let mut records = view.status_records.remove_connector(name);
        if is_sink {
            records.extend(view.status_records.reviews.remove(name));
            view.status_records.remove_descriptions(name);
        }
        if !records.is_empty()
            && let Err(error) = view.status_records.write(records).await
        {
            tracing::warn!(connector = name, %error, "its findings could not be removed from the status topic");
        }

        // If this fails, the claims are ignored while no connector has the name.
        let release: BoxFuture<'_, _> = Box::pin(deleted::release_topics(self.herder(), name));
        let _ = time::timeout(STORE_TIMEOUT, release).await;
        Ok(())
    }

    /// Passes a configuration that was just stored to the monitor.
    async fn adopt(&self, examined: Option<End>, late_rules: Option<LateRules>) {
        if let Some(late_rules) = late_rules {
            late_rules.store(&self.monitor).await;
        }

        let Some(end) = examined else { return };
        let name = end.profile.name.clone();

        pipeline_checks::adopt(&self.monitor, end).await;
        let _ = time::timeout(STORE_TIMEOUT, EditedRules::of(self.view(), &name).prune()).await;
    }

    /// A sink converts no history to current tables or back, so such an edit would stop all its tables. A stopped sink
    /// may change, because the user may have dropped its tables, or have created it with the wrong kind.
    fn reject_conversion(&self, sink: &Profile) -> Result<(), HerderError> {
        let Some(before) = self.monitor.profiles.get(&sink.name) else { return Ok(()) };
        let output = &sink.declaration.exclusive_output;
        let has_same_tables = output.is_some() && *output == before.declaration.exclusive_output;
        let is_active = self.view().target_state(&sink.name).is_some_and(|state| state != TargetState::Stopped);
        if !has_same_tables || !is_active {
            return Ok(());
        }

        let reason = match (before.declaration.rows.keeps_current_rows, sink.declaration.rows.keeps_current_rows) {
            (true, false) => "current tables cannot become a history; keep iceberg.tables.upsert-mode-enabled=true",
            (false, true) => "a history cannot become current tables; remove iceberg.tables.upsert-mode-enabled",
            _ => return Ok(()),
        };
        Err(HerderError::BadRequest(format!(
            "{reason}, or also change iceberg.catalog.warehouse or iceberg.tables.name-template. If the tables do not \
             exist or already have the new kind, stop connector {} before this change",
            sink.name
        )))
    }

    /// Rejects a configuration that would give wrong data, alone or with another connector. One that already does may still
    /// be changed.
    fn reject_wrong_data(&self, saved: &Arc<Profile>) -> Result<(), HerderError> {
        let profiles = &self.monitor.profiles;

        let known = profiles.get(&saved.name).map(|before| before.faults.clone()).unwrap_or_default();
        if let Some(fault) = saved.faults.iter().find(|fault| known.iter().all(|known| known.id() != fault.id())) {
            return Err(HerderError::BadRequest(format!("values would be wrong, because {fault}")));
        }

        let exists = |name: &str| name == saved.name || self.view().contains(name);
        let conflicts = Conflict::added_by(&profiles.topology(), saved);
        match conflicts.iter().find(|conflict| exists(&conflict.source) && exists(&conflict.sink)) {
            Some(conflict) => Err(HerderError::BadRequest(conflict.to_string())),
            None => Ok(()),
        }
    }

    /// Rejects a second sink on a folder, and a source that would import its own records. Connectors that already
    /// collide may still be changed, and the sink stays DEGRADED.
    fn reject_collision(&self, connector: &Arc<Profile>) -> Result<(), HerderError> {
        let view = self.view();
        let profiles = &self.monitor.profiles;
        let before = profiles.get(&connector.name);
        let own_topics = view.topics(&connector.name);

        let topology = profiles.topology();
        let neighbours = topology.neighbours(&profiles.observe(connector));
        for other in neighbours.iter().map(|end| &end.profile).filter(|other| view.contains(&other.name)) {
            let topics = view.topics(&other.name);
            let collision = |own: &Profile| {
                // A connector is a source or a sink, so at most one direction calls a library.
                let imported = imported_output(other, &topics, own)?.or(imported_output(own, &own_topics, other)?);
                let nested = nested_warehouse(own, other).or_else(|| nested_warehouse(other, own));
                Ok::<_, HerderError>(shared_output(own, other, &topics).or(nested).or(imported))
            };
            if let Some(report) = collision(connector)?
                && before.as_deref().map(collision).transpose()?.flatten().is_none()
            {
                return Err(HerderError::BadRequest(report.to_string()));
            }
        }
        Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{pipeline::lookups, testing::herder_with, tests::config};
    use levada_connect::testing::{MemoryBus, options};

    /// Creates a source and its sink, and then edits the source.
    async fn save_pipeline(connectors: &Connectors, number: usize) {
        let source = format!("source-{number}");
        let sink = format!("sink-{number}");
        let writes = config(&source, &[("topic", &format!("p{number}.rows"))]);
        let reads = config(&sink, &[("connector.class", "FakeSink"), ("topics.regex", &format!(r"p{number}\..*"))]);

        connectors.create(&source, &writes, Some(TargetState::Stopped)).await.unwrap();
        connectors.create(&sink, &reads, Some(TargetState::Stopped)).await.unwrap();
        let edit = config(&source, &[("file", "/b")]);
        connectors.patch_config(&source, &edit, Precondition::Unconditional).await.unwrap();

        connectors.monitor.configuration_notes(&source);
        assert_eq!(connectors.monitor.profiles.known_sources(&sink), [source]);
    }

    #[tokio::test]
    async fn a_save_looks_at_no_connector_of_another_pipeline() {
        let (herder, _) = herder_with(&MemoryBus::new(), options()).await;
        let alone = lookups::of(Box::pin(save_pipeline(&herder.connectors, 0))).await;
        assert_ne!(alone, 0);

        for number in 1..50 {
            assert_eq!(lookups::of(Box::pin(save_pipeline(&herder.connectors, number))).await, alone);
        }
    }
}
