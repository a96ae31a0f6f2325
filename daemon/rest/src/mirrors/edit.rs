//! Checks, describes and applies an edit of a mirror. The source itself reads what its new configuration needs, so an edit has no
//! state, and one that was interrupted can be repeated.

use super::{
    api::Api,
    checks::{self, Concern, SOURCE, TARGET, error, warning},
    databases::Databases,
    effects::{self, qualified},
    lifecycle,
    name::MirrorName,
    revision::Revision,
    settings::{self, Patch},
};
use crate::{
    RestState,
    error::RestError,
    v1::{MirrorEdit, MirrorEditPlan, MirrorEffect, MirrorEffectKind, MirrorFinding},
};
use axum::http::{Method, StatusCode};
use levada_connect::herder::Precondition;
use levada_connector_api::Config;
use levada_connector_mirror::{
    setup::survey::{SourceSurvey, SourceTable, TargetTable},
    source::Phase,
};
use serde_json::json;
use std::collections::BTreeSet;

type Result<T, E = RestError> = std::result::Result<T, E>;

const RECREATE: &str = "To use another database, remove the mirror, and create it again";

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
    required_patterns: Vec<String>,
    /// What a conditional edit expects. The connectors' own routes can change them while the edit is checked.
    based_on: Option<Revision>,
}

impl Edit {
    pub(super) fn new(
        rest: &RestState,
        name: MirrorName,
        request: &MirrorEdit,
        expected: &Precondition,
    ) -> Result<Self> {
        let revision = Revision::of(rest, &name);
        let wanted = &request.settings;
        let ((source, sink), (of_source, of_sink)) = (lifecycle::complete(rest, &name)?, settings::patches(wanted)?);
        if request.based_on.as_ref().is_some_and(|seen| *seen != json!(settings::stored(&source, &sink))) {
            let text = format!("the settings of mirror {name} were changed meanwhile; begin the edit again");
            return Err(RestError::new(StatusCode::CONFLICT, text));
        }
        revision.check(&name, expected)?;
        let is_conditional = request.based_on.is_some() || matches!(expected, Precondition::OneOf(_));

        let databases = rest.mirrors.databases;
        let source = Change::new(name.source(), source, of_source, databases);
        let sink = Change::new(name.sink(), sink, of_sink, databases);
        if let Some(key) = databases.naming_keys().find(|key| sink.patch.contains_key(*key)) {
            return Err(RestError::bad_request(format!(
                "target: {key} names the copies, so it can be set only when a mirror is created"
            )));
        }
        let required_patterns = settings::required_patterns(&source.before, &source.after, wanted);
        Ok(Self { name, source, sink, required_patterns, based_on: is_conditional.then_some(revision) })
    }

    /// Runs the checks, and changes nothing.
    pub(super) async fn examine(&self, rest: &RestState) -> Result<MirrorEditPlan> {
        let mut plan = MirrorEditPlan { name: self.name.to_string(), ..MirrorEditPlan::default() };
        for (side, change) in [(SOURCE, &self.source), (TARGET, &self.sink)] {
            if !change.patch.is_empty() {
                rest.mirrors.databases.check_security(side, &change.after)?;
                let known = checks::doctor(rest, side, &change.connector, &change.before, Concern::default()).await?;
                let concern = Concern { explained: None, required_patterns: &self.required_patterns, known: &known };
                plan.findings.extend(checks::doctor(rest, side, &change.connector, &change.after, concern).await?);
            }
        }
        let Change { before, after, patch, .. } = &self.source;
        plan.findings.extend(checks::sharing_error(rest, &self.name, after).filter(|_| !patch.is_empty()));
        let changes_tables = patch.keys().any(|key| settings::selects(key));
        let compares = MirrorFinding::errors(&plan.findings).is_none() && (changes_tables || self.is_moved());
        let left_out = if compares { self.compare_tables(rest, &mut plan).await? } else { Vec::new() };
        if let Some(slot) = rest.mirrors.databases.source(after).ok().and_then(|origin| origin.slot()) {
            for note in slot.after_edit(before, after, &left_out, &checks::other_connectors(rest, &self.name)) {
                plan.effects.push(MirrorEffect {
                    kind: MirrorEffectKind::Remove,
                    table: None,
                    message: note.to_string(),
                });
            }
        }
        plan.effects.extend(self.source.effect().into_iter().chain(self.sink.effect()));
        plan.effects.sort_by_key(|effect| effect.kind);
        plan.findings.sort_by_key(|finding| !finding.is_error);
        Ok(plan)
    }

    fn is_moved(&self) -> bool {
        self.source.new_address().is_some() || self.sink.new_address().is_some()
    }

    /// Returns the tables that the edit leaves out.
    async fn compare_tables(&self, rest: &RestState, plan: &mut MirrorEditPlan) -> Result<Vec<SourceTable>> {
        // The old selection is surveyed with the new credentials, because the old ones may have expired.
        let mut connection = self.source.patch.clone();
        connection.retain(|key, _| !settings::selects(key));
        let origin = rest.mirrors.databases.source(&self.source.after)?;
        let survey = move |config: &Config| origin.survey(config);
        let before = rest.herder.inspect(&settings::apply(self.source.before.clone(), &connection), survey).await?;
        let after = rest.herder.inspect(&self.source.after, survey).await?;
        if let Some((address, slot)) = self.source.new_address().zip(origin.slot()) {
            let mut offsets =
                rest.herder.offsets(&self.source.connector).await?.into_iter().filter_map(|(_, offset)| offset);
            if offsets.any(|offset| slot.is_foreign(&offset, &after.identity)) {
                plan.findings
                    .push(error(SOURCE, format!("{address} is not the database of the mirror's position. {RECREATE}")));
            }
        }
        if after.tables.is_empty() {
            plan.findings.push(error(SOURCE, "no table would be left; a pattern must match the whole of schema.table"));
        }
        let stored = lifecycle::copies(rest, &self.name).await?;
        let copies: BTreeSet<_> = stored.keys().cloned().collect();
        let [old, new] = [&before, &after].map(|survey| survey.tables.iter().map(qualified).collect::<BTreeSet<_>>());
        let abandoned = Vec::from_iter(&(&copies - &old) - &new);
        plan.effects = effects::of_tables(&before.tables, &after.tables, &copies, origin.keyless_cost());
        plan.effects.extend(effects::of_rules(&self.source.before, &self.source.after, &plan.effects, &abandoned));
        let added = &(&new - &old) - &copies;
        if self.is_moved() || !added.is_empty() {
            let read =
                stored.into_iter().filter(|(_, copy)| copy.phase() != Phase::Unread).map(|(name, _)| name).collect();
            plan.findings.extend(self.check_target(rest, &after, &added, &read).await?);
        }
        Ok(before.tables.into_iter().filter(|table| !new.contains(&qualified(table))).collect())
    }

    /// The copies of the `added` tables must be empty, and a new target must have those that were `read`.
    async fn check_target(
        &self,
        rest: &RestState,
        source: &SourceSurvey,
        added: &BTreeSet<String>,
        read: &BTreeSet<String>,
    ) -> Result<Vec<MirrorFinding>> {
        let (destination, tables) = (rest.mirrors.databases.target(&self.sink.after)?, source.tables.clone());
        let target = rest.herder.inspect(&self.sink.after, move |config| destination.survey(config, &tables)).await?;
        let (mut found, pairs) =
            (checks::target_errors(source, &target, true), source.tables.iter().zip(&target.tables));
        for (_, copy) in pairs.clone().filter(|(table, copy)| copy.rows > 0 && added.contains(&qualified(table))) {
            found.push(error(TARGET, format!("table {} already has rows; empty it first", copy.name)));
        }
        let copies: Vec<_> = pairs.filter(|(table, _)| read.contains(&qualified(table))).collect();
        found.extend(self.sink.new_address().and_then(|address| missing_copies(&address, &copies)));
        Ok(found)
    }

    /// The sink comes first, so that it is ready for what the source will send.
    pub(super) async fn apply(&self, api: &Api) -> Result<()> {
        let sink_api = api.based_on(self.based_on.as_ref().and_then(|revision| revision.sink.as_deref()));
        let source_api = api.based_on(self.based_on.as_ref().and_then(|revision| revision.source.as_deref()));

        for (Change { connector, patch, .. }, api) in [(&self.sink, sink_api), (&self.source, source_api)] {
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

/// A single empty copy proves nothing, because its source's rows are estimates.
fn missing_copies(address: &str, copies: &[(&SourceTable, &TargetTable)]) -> Option<MirrorFinding> {
    if !copies.is_empty() && copies.iter().all(|(_, copy)| copy.rows == 0) {
        return Some(error(
            TARGET,
            format!("{address} has no row of the mirror's copies; move them there first. {RECREATE}"),
        ));
    }
    let empty = copies.iter().filter(|(table, copy)| table.estimated_rows > 0 && copy.rows == 0);
    let names: Vec<_> = empty.map(|(_, copy)| copy.name.as_str()).collect();
    let text = format!("{address} has no row in {}, unlike the source; verify the mirror afterwards", names.join(", "));
    (!names.is_empty()).then(|| warning(TARGET, text))
}
