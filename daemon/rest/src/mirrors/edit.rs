//! Checks, describes and applies an edit of a mirror. The source itself reads what its new configuration needs, so an edit has no
//! state, and one that was interrupted can be repeated.

use super::{
    api::Api,
    checks::{self, Concern, SOURCE, TARGET, error},
    databases::Databases,
    effects::{self, qualified},
    lifecycle,
    name::MirrorName,
    settings::{self, Patch},
};
use crate::{
    RestState,
    error::RestError,
    v1::{MirrorEditPlan, MirrorEffect, MirrorEffectKind, MirrorFinding, MirrorSettings},
};
use axum::http::Method;
use levada_connector_api::Config;
use serde_json::json;
use std::collections::BTreeSet;

type Result<T, E = RestError> = std::result::Result<T, E>;

/// The change of one connector.
struct Change {
    connector: String,
    before: Config,
    after: Config,
    /// Only the keys that differ.
    patch: Patch,
    databases: Databases,
}

impl Change {
    fn new(connector: String, before: Config, mut patch: Patch, databases: Databases) -> Self {
        patch.retain(|key, value| before.get(key) != value.as_ref());
        Self { connector, after: settings::apply(before.clone(), &patch), before, patch, databases }
    }

    fn new_address(&self) -> Option<String> {
        Some(self.databases.address(&self.after)).filter(|address| *address != self.databases.address(&self.before))
    }

    /// It names no value, because one may be a password.
    fn effect(&self) -> Option<MirrorEffect> {
        let keys: Vec<_> = self.patch.keys().map(|key| settings::shown(key)).collect();
        let moved =
            self.new_address().map(|address| format!(". It continues at {address}, which must have the same data"));
        let message = format!(
            "connector {} restarts with a change of {}{}",
            self.connector,
            keys.join(", "),
            moved.unwrap_or_default()
        );
        (!keys.is_empty()).then_some(MirrorEffect { kind: MirrorEffectKind::Restart, table: None, message })
    }
}

pub(super) struct Edit {
    name: MirrorName,
    source: Change,
    sink: Change,
    hides_columns: bool,
}

impl Edit {
    pub(super) fn new(rest: &RestState, name: MirrorName, wanted: &MirrorSettings) -> Result<Self> {
        let ((source, sink), (of_source, of_sink)) = (lifecycle::complete(rest, &name)?, settings::patches(wanted)?);
        let databases = rest.mirrors.databases;
        let source = Change::new(name.source(), source, of_source, databases);
        let sink = Change::new(name.sink(), sink, of_sink, databases);
        if let Some(key) = databases.naming_keys().find(|key| sink.patch.contains_key(*key)) {
            return Err(RestError::bad_request(format!(
                "target: {key} names the copies, so it can be set only when a mirror is created"
            )));
        }
        Ok(Self { name, source, sink, hides_columns: settings::hides_columns(wanted) })
    }

    /// Runs the checks, and changes nothing.
    pub(super) async fn examine(&self, rest: &RestState) -> Result<MirrorEditPlan> {
        let mut plan = MirrorEditPlan { name: self.name.to_string(), ..MirrorEditPlan::default() };
        let concern = Concern { hides_columns: self.hides_columns, explained: None };
        for (side, change) in [(SOURCE, &self.source), (TARGET, &self.sink)] {
            if !change.patch.is_empty() {
                let found = checks::doctor(rest, side, &change.connector, &change.after, concern).await?;
                let known = checks::doctor(rest, side, &change.connector, &change.before, concern).await?;
                plan.findings.extend(found.into_iter().filter(|one| one.is_error || !known.contains(one)));
            }
        }
        let changes_tables = self.source.patch.keys().any(|key| settings::selects(key));
        if MirrorFinding::errors(&plan.findings).is_none() && (changes_tables || self.is_moved()) {
            self.compare_tables(rest, &mut plan).await?;
        }
        plan.effects.extend(self.source.effect().into_iter().chain(self.sink.effect()));
        plan.findings.sort_by_key(|finding| !finding.is_error);
        Ok(plan)
    }

    fn is_moved(&self) -> bool {
        self.source.new_address().is_some() || self.sink.new_address().is_some()
    }

    async fn compare_tables(&self, rest: &RestState, plan: &mut MirrorEditPlan) -> Result<()> {
        // The old selection is surveyed with the new credentials, because the old ones may have expired.
        let mut connection = self.source.patch.clone();
        connection.retain(|key, _| !settings::selects(key));
        let origin = rest.mirrors.databases.source(&self.source.after)?;
        let survey = move |config: &Config| origin.survey(config);
        let before = rest.herder.inspect(&settings::apply(self.source.before.clone(), &connection), survey).await?;
        let after = rest.herder.inspect(&self.source.after, survey).await?;
        let mut copies: BTreeSet<_> = lifecycle::copies(rest, &self.name).await?.into_keys().collect();
        plan.effects = effects::of_tables(&before.tables, &after.tables, &copies);
        if after.tables.is_empty() {
            plan.findings.push(error(SOURCE, "no table would be left; a pattern must match the whole of schema.table"));
        }
        copies.extend(before.tables.iter().map(qualified));
        if !self.is_moved() && after.tables.iter().all(|table| copies.contains(&qualified(table))) {
            return Ok(());
        }
        let (destination, tables) = (rest.mirrors.databases.target(&self.sink.after)?, after.tables.clone());
        let target = rest.herder.inspect(&self.sink.after, move |config| destination.survey(config, &tables)).await?;
        plan.findings.extend(checks::target_errors(&after, &target, true));
        for (table, copy) in after.tables.iter().zip(&target.tables) {
            if copy.rows > 0 && !copies.contains(&qualified(table)) {
                plan.findings.push(error(TARGET, format!("table {} already has rows; empty it first", copy.name)));
            }
        }
        Ok(())
    }

    /// The sink comes first, so that it is ready for what the source will send.
    pub(super) async fn apply(&self, api: &Api) -> Result<()> {
        for Change { connector, patch, .. } in [&self.sink, &self.source] {
            if !patch.is_empty() {
                let changed =
                    api.change(Method::PATCH, &format!("/connectors/{connector}/config"), Some(&json!(patch))).await;
                changed.map_err(|cause| {
                    RestError::new(
                        cause.status(),
                        format!("connector {connector} was not changed: {}", cause.message()),
                    )
                })?;
            }
        }
        Ok(())
    }
}
