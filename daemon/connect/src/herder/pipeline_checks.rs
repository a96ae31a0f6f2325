//! Keeps the findings of the [pipeline checks](crate::pipeline) current, and stores which findings users have dismissed.
//!
//! Every worker profiles every connector, because a sink and its source may have different owners. Only a connector's owner
//! contacts its servers, and it shares the warnings through the status topic.

use super::{edited_rules::EditedRules, error::HerderError, handle::HerderHandle, view::View};
use crate::{
    health,
    pipeline::{self, End, Profile},
    plugin::{Lifetime, Registry},
    store::{OffsetStore, State},
    validate::{self, FindingList, RawConfig},
    worker::VALIDATION_LABEL,
};
use levada_connector_api::{Config, ConnectorKind, Diagnostic, DiagnosticKind, Severity};
use levada_env::{
    Instant,
    crash::ThreadLabel,
    time::{self, Duration},
};
use levada_table_sync::TableRecord;
use levada_telemetry::secrets;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

/// The time between two comparisons while no configuration changes.
const PERIOD: Duration = Duration::from_secs(2);
/// The time between two runs of a connector's advice: while a warning is open, and otherwise.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
const ADVICE_INTERVAL: Duration = Duration::from_secs(300);
/// A pause is at least this many times as long as the work before it, which bounds the load on the node and on a database.
const PAUSE_FACTOR: u32 = 50;
/// How long a request that stores a configuration waits for the connector's advice.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a request to the internal topics.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limits on what is stored for one connector (invariant 9). The oldest dismissals are dropped.
const MAX_DISMISSALS: usize = 1000;
const MAX_WARNINGS: usize = 30;

impl View {
    /// All profiled connectors, with what has been observed of them.
    fn ends(&self) -> Vec<End> {
        let mut ends: Vec<_> = self.profiles.read().values().cloned().collect();
        for end in &mut ends {
            let name = &end.profile.name;
            end.warnings = self.statuses.notes.warnings.get(name).unwrap_or_default();
            end.warnings.extend(self.statuses.notes.inherited_offsets.get(name).map(|_| pipeline::old_offsets(name)));
            end.topics = match end.profile.kind {
                ConnectorKind::Source => Some(self.topics(name)),
                ConnectorKind::Sink => {
                    self.positions(name).map(|positions| positions.existing_topics(&end.profile.topics))
                }
            };
        }
        ends
    }

    /// All profiled connectors with `joining` last, in place of the one with its name.
    pub(super) fn ends_with(&self, joining: End) -> Vec<End> {
        let mut ends = self.ends();
        ends.retain(|end| end.profile.name != joining.profile.name);
        ends.push(joining);
        ends
    }

    /// The open findings that a connector would have if its configuration were stored.
    pub(super) fn findings_on_joining(&self, joining: End) -> Vec<Diagnostic> {
        let dismissed = self.dismissals(&joining.profile.name);
        let mut found = pipeline::check(&self.ends_with(joining)).pop().unwrap_or_default();
        found.retain(|one| !dismissed.contains(&one.id()));
        found
    }

    /// The sources that write a topic of a sink, or declare that they will.
    pub fn known_sources(&self, sink: &str) -> Vec<String> {
        pipeline::known_sources(&self.ends(), sink)
    }

    /// Which topics each connector writes or reads.
    pub fn wiring(&self) -> Vec<pipeline::Wiring> {
        let described = self.names().into_iter().filter_map(|name| self.describe(&name));
        let connectors = described.map(|connector| {
            let used = self.topics(&connector.name);
            pipeline::Wiring::new(connector.name, connector.config, connector.kind == "source", used)
        });
        pipeline::connect(connectors.collect(), &self.ends())
    }

    /// A corrected source does not correct the files that its sinks have already written (invariant 17).
    fn remember_incomplete_files(&self, before: &Profile, source: &Profile, offsets: &OffsetStore) {
        let is_corrected = source.declaration.change_log_needs.len() < before.declaration.change_log_needs.len();
        if !is_corrected || !source.is_declared {
            return;
        }

        let written = self.topics(&source.name);
        for sink in self.names().iter().filter_map(|name| self.profile(name)) {
            let read = self.topics(&sink.name);
            if !read.iter().any(|topic| written.contains(topic))
                || pipeline::incomplete_changes(before, &sink).is_none()
            {
                continue;
            }

            // Only the source's owner has its tables.
            let tables = offsets.tables.select(&source.name, |record| !record.is_gone && read.contains(&record.topic));
            for report in pipeline::earlier_files(&source.name, &tables, self.events.clock.wall_ms()) {
                self.statuses.put_gap(&sink.name, &report);
            }
        }
    }

    /// Reports in each change log that a reconfigured connector now writes its rows differently.
    fn remember_mixed_formats(&self, before: &Profile, after: &Profile) {
        if before.stored == after.stored || !self.workload().share(&after.name).has_instance() {
            return;
        }

        for sink in self.names().iter().filter(|name| self.is_change_log(name) && !self.topics(name).is_empty()) {
            for source in self.known_sources(sink) {
                if (after.name == *sink || after.name == source)
                    && let Some(report) = pipeline::mixed_formats(before, after, &source)
                {
                    // Each source's tables are written again separately.
                    let occurrence = format!("{} {source}", self.events.clock.wall_ms());
                    self.statuses.put_gap(sink, &report.with_occurrence(occurrence));
                }
            }
        }
    }

    fn compare_pipelines(&self) {
        // Held throughout, so that an earlier comparison cannot overwrite a later one.
        let findings = self.pipeline_findings.upgradable_read();
        let ends = self.ends();
        let mut all = pipeline::check(&ends);
        for text in all.iter_mut().flatten().flat_map(Diagnostic::strings_mut) {
            *text = secrets::masked(text).into_owned();
        }
        *parking_lot::RwLockUpgradableReadGuard::upgrade(findings) =
            ends.iter().map(|end| end.profile.name.clone()).zip(all).collect();
    }

    /// The open findings about a connector's configuration, including those that it causes in its sinks. Each comes with the name
    /// of the connector that reports it.
    pub fn configuration_findings(&self, name: &str) -> Vec<(String, Diagnostic)> {
        let mut open = Vec::new();
        for (owner, all) in self.pipeline_findings.read().iter() {
            let related = all.iter().filter(|found| owner == name || found.occurrence.as_deref() == Some(name));
            let shown = related
                .filter(|found| validate::needs_attention(found) && !self.dismissals(owner).contains(&found.id()));
            open.extend(shown.map(|found| (owner.clone(), found.clone())));
        }
        open
    }
}

impl HerderHandle {
    /// `None` if this worker lacks the connector's class.
    pub(super) async fn profile(&self, stored: &Config, may_run_plugin: bool) -> Option<Arc<Profile>> {
        let plugin = self.view.registry().placed(stored, Lifetime::Request).ok()?;
        let (own, converters, options, config) =
            (Arc::clone(&plugin), Arc::clone(&self.converters), Arc::clone(&self.options), stored.clone());
        let declare = move || {
            let _label = ThreadLabel::new(config.get("name").map_or(VALIDATION_LABEL, String::as_str));
            Profile::declared(&own, &*converters, &options, &config)
        };
        let declared = if may_run_plugin { self.worker.calls().call("declare", declare).await.ok() } else { None };
        Some(Arc::new(
            declared.unwrap_or_else(|| Profile::undeclared(&plugin, &*self.converters, &self.options, stored)),
        ))
    }

    /// Profiles a connector now, unless its current configuration has been profiled.
    pub(super) async fn current_profile(&self, name: &str) -> Option<Arc<Profile>> {
        if let Some(known) = self.view.profile(name).filter(|known| self.is_current(known)) {
            return Some(known);
        }
        let stored = self.view.config_of(name).ok()?;
        self.profile(&stored, self.options.holds.check(name).is_ok()).await.inspect(|profile| self.install(profile))
    }

    /// Profiles the connectors whose configurations have just changed, so that [`View::wiring`] has them.
    pub async fn update_profiles(&self) {
        for name in self.view.names() {
            self.current_profile(&name).await;
        }
    }

    /// Runs a connector's advice, which may contact its servers.
    async fn advice(&self, stored: &Config) -> Result<Vec<Diagnostic>, HerderError> {
        let plugin = self
            .view
            .registry()
            .placed(stored, Lifetime::Request)
            .map_err(|error| HerderError::BadRequest(error.to_string()))?;
        let (options, mut stored) = (Arc::clone(&self.options), stored.clone());
        stored.extend(self.redaction_state(&stored).await.unwrap_or_default());
        let advise = move || {
            let _label = ThreadLabel::new(VALIDATION_LABEL);
            Ok(validate::advice(&plugin, &options.policy.presets(), &options.providers, &stored))
        };
        self.worker
            .calls()
            .call("validate", advise)
            .await
            .map_err(|failure| HerderError::Plugin(failure.text().to_owned()))
    }

    /// All validation errors, and warnings about the configuration and the pipeline that it would join.
    pub async fn findings(&self, config: &RawConfig) -> Result<FindingList, HerderError> {
        let validation = self.validate(config).await?;
        if validation.error_count() > 0 {
            return Ok(validation.findings(&[]));
        }
        let stored = validate::without_nulls(config);
        let advice = self.advice(&stored).await?;
        let Some(profile) = self.profile(&stored, true).await else { return Ok(validation.findings(&advice)) };
        if profile.declaration.monitors_advice {
            self.store_warnings(&profile, advice.clone()).await;
        }
        Ok(validation.findings(&self.view.findings_on_joining(End::new(profile, advice))))
    }

    /// Examines a valid configuration before its tasks can change anything on its servers. No result rejects it.
    pub(super) async fn examine(&self, stored: &Config) -> Option<End> {
        let profile = self.profile(stored, true).await?;
        let mut warnings = Vec::new();
        if profile.declaration.monitors_advice
            && let Ok(Ok(found)) = time::timeout(ADVICE_TIMEOUT, self.advice(stored)).await
        {
            warnings = found;
        }
        Some(End::new(profile, warnings))
    }

    /// Compares a configuration that was just stored with the rest of its pipeline.
    pub(super) async fn adopt(&self, end: Option<End>) {
        let Some(End { profile, warnings, .. }) = end else { return };
        self.install(&profile);
        self.store_warnings(&profile, warnings).await;
        let _ = time::timeout(STORE_TIMEOUT, EditedRules::of(&self.view, &profile.name).prune()).await;
    }

    fn is_current(&self, profile: &Profile) -> bool {
        self.view.config.read().config(&profile.name) == Some(&profile.stored)
    }

    fn install(&self, profile: &Arc<Profile>) {
        if !self.is_current(profile) {
            return;
        }

        let end = End::new(Arc::clone(profile), Vec::new());
        let before = self.view.profiles.write().insert(profile.name.clone(), end);
        if let Some(before) = before {
            self.view.remember_incomplete_files(&before.profile, profile, &self.offset_store);
            self.view.remember_mixed_formats(&before.profile, profile);
        }
    }

    async fn store_warnings(&self, profile: &Profile, mut warnings: Vec<Diagnostic>) {
        if !self.is_current(profile) {
            return;
        }
        warnings.retain(|warning| warning.has_impact() || warning.kind == DiagnosticKind::NULLABLE_DEFAULT);
        warnings.sort_by_key(Diagnostic::has_impact);
        // Only a running task knows whether a problem of its server blocks records.
        let warnings: Vec<_> =
            warnings.into_iter().take(MAX_WARNINGS).map(|warning| warning.with_severity(Severity::Note)).collect();
        let record =
            self.view.statuses.notes.warnings.change(&profile.name, (!warnings.is_empty()).then_some(warnings));
        self.view.compare_pipelines();
        self.write_findings(&profile.name, record.into_iter().collect()).await;
    }

    pub(super) async fn write_findings(&self, name: &str, records: Vec<levada_bus::WriteRecord>) {
        if !records.is_empty()
            && !matches!(time::timeout(STORE_TIMEOUT, self.view.statuses.write_notes(records)).await, Ok(Ok(())))
        {
            tracing::warn!(connector = name, "its findings could not be written to the status topic");
        }
    }

    /// Removes what was stored for a connector that has been deleted.
    pub(super) async fn forget_findings(&self, name: &str) {
        let notes = &self.view.statuses.notes;
        self.view.profiles.write().remove(name);
        let records = notes.warnings.change(name, None).into_iter().chain(notes.dismissals.change(name, None));
        let records = records.chain(notes.log_reports.change(name, None)).chain(notes.log_repairs.change(name, None));
        let records = records.chain(notes.edited_rules.change(name, None));
        let records = records.chain(notes.inherited_offsets.change(name, None));
        let records = records.chain(notes.slots.change(name, None));
        self.write_findings(name, records.chain(notes.outdated.change(name, None)).collect()).await;

        // If this fails, the claims are ignored while no connector has the name.
        let release: levada_bus::BoxFuture<'_, _> = Box::pin(super::remains::release_topics(self, name));
        let _ = time::timeout(STORE_TIMEOUT, release).await;
    }

    /// Hides a connector's finding or gap, or shows it again (invariant 17).
    pub async fn set_dismissed(&self, name: &str, id: &str, is_dismissed: bool) -> Result<(), HerderError> {
        let (view, _guard) = (&self.view, self.view.dismissing.lock().await);
        view.config_of(name)?;
        let mut ids = view.dismissals(name);
        if ids.iter().all(|known| known != id) {
            let health = view.shown_health(name);
            let found = health.diagnostics().find(|found| found.id() == id);
            let found = found.ok_or_else(|| {
                HerderError::NotFound(format!(
                    "connector {name} has no finding {id}; `levada why` lists the current ones"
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
        view.statuses.write_notes(vec![view.statuses.notes.set_dismissals(name, ids)]).await?;
        view.events.add(name, "request", None, format!("{id} {}", if is_dismissed { "dismissed" } else { "restored" }));
        Ok(())
    }

    /// Starts the background checks, which end with the herder.
    pub fn watch_pipelines(&self) {
        tokio::spawn(self.clone().follow_configurations());
        tokio::spawn(self.clone().follow_servers());
    }

    async fn follow_configurations(self) {
        let (view, mut plugins) = (&self.view, Weak::<Registry>::new());
        view.wait_ready().await;
        let (mut changes, mut retried) = (view.config_changed.subscribe(), BTreeSet::<String>::new());
        let mut other_formats = BTreeSet::<String>::new();
        while !self.has_stopped() {
            let is_reloaded = !std::mem::replace(&mut plugins, Arc::downgrade(&view.registry())).ptr_eq(&plugins);
            let names = view.names();
            view.profiles.write().retain(|name, _| view.contains(name));
            retried.retain(|name| view.profiles.read().get(name).is_some_and(|end| !end.profile.is_declared));
            other_formats.retain(|name| view.presets.keeps_other_format(name));
            for name in names {
                let known = view.profile(&name);
                // A connector that could not be asked gets one more call once it runs. Each call that hangs costs a thread.
                let is_retry = known.as_ref().is_some_and(|profile| !profile.is_declared)
                    && view.status(&name).is_some_and(|status| status.connector.state == State::Running)
                    && retried.insert(name.clone());
                // A new source learns the format of its topics only when it starts.
                let has_new_format = view.presets.keeps_other_format(&name) && other_formats.insert(name.clone());
                // The code of a connector that is held in a crash loop must not run (invariant 10).
                if (is_reloaded
                    || has_new_format
                    || is_retry
                    || !known.is_some_and(|profile| self.is_current(&profile)))
                    && let Ok(stored) = view.config_of(&name)
                    && let Some(profile) = self.profile(&stored, self.options.holds.check(&name).is_ok()).await
                {
                    self.install(&profile);
                }
            }
            let began = Instant::now();
            view.compare_pipelines();
            time::sleep((began.elapsed() * PAUSE_FACTOR).min(RECHECK_INTERVAL)).await;
            let _ = time::timeout(PERIOD, changes.changed()).await;
        }
    }

    /// Repeats the advice of this worker's connectors, and looks up the tables of sources while a sink lacks a topic.
    async fn follow_servers(self) {
        let view = &self.view;
        let (mut advised, mut listed) =
            (BTreeMap::<String, (Instant, usize)>::new(), BTreeMap::<String, Instant>::new());
        while !self.has_stopped() {
            time::sleep(PERIOD).await;
            advised.retain(|name, _| view.contains(name));
            listed.retain(|name, due| view.contains(name) && *due > Instant::now());
            let lacks_topic =
                view.positions.read().values().any(|sink| !sink.missing.is_empty() || sink.partitions.is_empty());
            let mut profiles: Vec<_> = view.profiles.read().values().map(|end| Arc::clone(&end.profile)).collect();
            profiles.retain(|profile| profile.declaration.monitors_advice);
            for profile in profiles {
                let name = &profile.name;
                if !view.facts(name).is_working() {
                    continue;
                }
                if lacks_topic && !listed.contains_key(name) {
                    let pause = if self.list_tables(name).await { RECHECK_INTERVAL } else { STORE_TIMEOUT };
                    listed.insert(name.clone(), Instant::now() + pause);
                }
                // When a task's problem ends, the warning that predicted it is out of date.
                let tasks = view.running_tasks().into_iter().filter(|(id, _)| *id.connector == **name);
                let reported =
                    tasks.flat_map(|(_, task)| task.health().problems).filter(Diagnostic::has_impact).count();
                let (due, before) =
                    advised.entry(name.clone()).or_insert((Instant::now() + RECHECK_INTERVAL, reported));
                let (began, has_fewer) = (Instant::now(), reported < std::mem::replace(before, reported));
                if !(began >= *due || has_fewer) || !view.workload().share(name).has_instance() {
                    continue;
                }
                if let Ok(warnings) = self.advice(&profile.stored).await {
                    self.store_warnings(&profile, warnings).await;
                }
                let (dismissed, warnings) = (view.dismissals(name), view.statuses.notes.warnings.get(name));
                let is_open = warnings.iter().flatten().any(|one| one.has_impact() && !dismissed.contains(&one.id()));
                *due = began
                    + (began.elapsed() * PAUSE_FACTOR).max(if is_open { RECHECK_INTERVAL } else { ADVICE_INTERVAL });
            }
        }
    }

    /// Notes the topics of the tables in a source's offsets. Returns whether the source has stored any offset yet.
    async fn list_tables(&self, source: &str) -> bool {
        let Ok(offsets) = self.offset_store.all(source).await else { return false };
        if let Some(end) = self.view.profiles.write().get_mut(source) {
            end.table_topics =
                TableRecord::all(&offsets).filter(|table| !table.is_gone).map(|table| table.topic).collect();
        }
        !offsets.is_empty()
    }
}
