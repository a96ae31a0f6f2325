//! Decides whether a mirror can be created.

use super::definition::{Definition, differing_keys};
use crate::{
    checks::{
        Concern, NAMED_TABLES, SOURCE, TARGET, doctor, error, finding, other_connectors, sharing_error, target_errors,
        warning,
    },
    context::Context,
    effects::{hidden_key, qualified},
    error::Result,
    mirror_name::MirrorName,
    settings::TABLES_KEY,
    v1::{MirrorFinding, MirrorPlan, PlannedTable},
};
use levada_connector_api::{Diagnostic, Preset, Remedy};
use levada_table_sync::setup::{
    database::SourceDatabase,
    survey::{SourceSurvey, SourceTable},
};

fn error_with_remedy(side: &str, message: String, remedy: Remedy) -> MirrorFinding {
    finding(side, Diagnostic::stalled(message).with_remedy(remedy))
}

pub(super) fn planned(table: &SourceTable) -> PlannedTable {
    PlannedTable {
        table: qualified(table),
        estimated_rows: table.estimated_rows,
        access: table.access,
        ..PlannedTable::default()
    }
}

/// Runs all checks, and changes no database. A new mirror's definition gets the keys that depend on its server.
pub(super) async fn examine(cx: &Context, definition: &mut Definition) -> Result<MirrorPlan> {
    let databases = cx.databases();
    let (origin, destination) = (databases.source(&definition.source)?, databases.target(&definition.sink)?);
    let (name, mut plan) = (&definition.name, definition.plan());
    let (source_name, sink_name) = (name.source(), name.sink());
    plan.findings = conflicts(cx, definition);
    let source = cx.herder.inspect(&definition.source, move |config| origin.survey(config)).await;
    plan.tables = source.iter().flat_map(|source| &source.tables).map(planned).collect();
    // A creation or removal that was interrupted leaves a sink alone, or a stopped source without a position.
    let has_no_position = match origin.slot() {
        Some(_) => source.as_ref().is_ok_and(|source| source.slot_bytes.is_none()),
        None => cx.connectors.offsets(&source_name).await.is_ok_and(|offsets| offsets.is_empty()),
    };
    let view = cx.herder.view();
    let is_stopped = view.target_state(&source_name) == Some(levada_connect::store::TargetState::Stopped);
    if !plan.findings.is_empty() {
        return Ok(plan);
    }
    if view.contains(&source_name) && !(is_stopped && has_no_position) {
        plan.exists = view.contains(&sink_name);
        let text = format!("connector {source_name} exists without its sink");
        plan.findings.extend((!plan.exists).then(|| error_with_remedy(SOURCE, text, name.removal("first run"))));
        return Ok(plan);
    }
    for (key, value) in source.iter().flat_map(|source| origin.server_defaults(source)) {
        definition.source.entry(key).or_insert(value);
    }
    plan.connectors = definition.plan().connectors;
    plan.advice = databases.creation_advice(&definition.source).map(str::to_owned);
    // The source's own message about an empty selection names keys that the user has not written.
    let is_empty = source.as_ref().is_ok_and(|source| source.tables.is_empty());
    let concern =
        Concern { explained: is_empty.then_some(TABLES_KEY), is_strict: definition.is_strict, ..Concern::default() };
    let (of_source, of_sink) = tokio::join!(
        doctor(cx, SOURCE, &source_name, &definition.source, concern),
        doctor(cx, TARGET, &sink_name, &definition.sink, Concern::default())
    );
    let (mut of_source, mut of_sink) = (of_source?, of_sink?);
    let is_usable = |findings: &[MirrorFinding]| !findings.iter().any(|finding| finding.is_error);
    match &source {
        Err(cause) if is_usable(&of_source) => of_source = vec![error(SOURCE, cause.to_string())],
        Err(_) => {}
        Ok(source) => of_source.extend(source_findings(cx, definition, origin, source)),
    }
    of_source.extend(sharing_error(cx, &source_name, &definition.source));
    if is_usable(&of_sink) {
        let tables = source.as_ref().map(|source| source.tables.clone()).unwrap_or_default();
        let sink = definition.identified_sink(&cx.cluster_id);
        match cx.herder.inspect(&sink, move |config| destination.survey(config, &tables)).await {
            Err(cause) => of_sink = vec![error(TARGET, cause.to_string())],
            Ok(target) => {
                // The survey's statements cover what the sink's own check of privileges has found.
                of_sink.retain(|_| target.obstacles.is_empty());
                of_sink.extend(target_errors(&source.unwrap_or_default(), &target, definition.adopts()));
                for (table, copy) in plan.tables.iter_mut().zip(target.tables) {
                    (table.target_table, table.target_has_rows) = (Some(copy.name), copy.rows > 0);
                    (table.target_rows, table.target_has_more_rows) = (copy.rows, copy.has_more_rows);
                }
            }
        }
    }
    plan.findings = [definition.url_findings.clone(), of_source, of_sink, topic_errors(cx, name).await?].concat();
    plan.findings.sort_by_key(|finding| !finding.is_error);
    Ok(plan)
}

/// The connectors that have this mirror's names or topic prefix, and are something else.
fn conflicts(cx: &Context, definition: &Definition) -> Vec<MirrorFinding> {
    let (view, name, mut found) = (cx.herder.view(), &definition.name, Vec::new());
    for (side, connector, wanted) in
        [(SOURCE, name.source(), &definition.source), (TARGET, name.sink(), &definition.sink)]
    {
        let Some(stored) = view.describe(&connector).map(|stored| stored.config) else { continue };
        let keys = differing_keys(wanted, &stored, &definition.incidental_keys);
        if !Preset::Mirror.is_selected(&stored) {
            found.push(error(side, format!("connector {connector} exists and is not a mirror's; choose another name")));
        } else if !keys.is_empty() {
            let keys = keys.join(", ");
            let text = format!("mirror {name} exists with another {keys}; choose another name, or edit the mirror");
            found.push(error_with_remedy(side, text, name.removal("To replace the mirror, first run")));
        }
    }
    for other in cx.monitor.profiles.wiring().iter().filter(|other| name.is_taken_by(other)) {
        let text = format!("connector {} writes the topics {}.*; choose another name", other.name, name.topic_prefix());
        found.push(error(SOURCE, text));
    }
    found
}

/// The topics of a mirror that exist, and the consumer groups other than its sink's that have read them.
pub(super) async fn topics(cx: &Context, name: &MirrorName) -> Result<(Vec<String>, Vec<String>)> {
    let topics: Vec<_> = cx.log.topics().await?.into_iter().filter(|topic| name.owns_topic(topic)).collect();
    let mut readers = if topics.is_empty() { Vec::new() } else { cx.log.readers_of(&topics).await? };
    readers.retain(|group| *group != format!("connect-{}", name.sink()));
    Ok((topics, readers))
}

/// The records of an earlier mirror would be applied to the target, and may be deleted only if nobody else reads them.
async fn topic_errors(cx: &Context, name: &MirrorName) -> Result<Vec<MirrorFinding>> {
    let (_, readers) = topics(cx, name).await?;
    let text = format!(
        "the topics {}.* of an earlier mirror are read by the consumer groups {}; choose another name, or delete the topics",
        name.topic_prefix(),
        readers.join(", ")
    );
    Ok(Vec::from_iter((!readers.is_empty()).then(|| error(SOURCE, text))))
}

fn source_findings(
    cx: &Context,
    definition: &Definition,
    origin: &dyn SourceDatabase,
    source: &SourceSurvey,
) -> Vec<MirrorFinding> {
    let taken = origin.slot().filter(|_| source.slot_bytes.is_some());
    let conflict =
        taken.map(|slot| slot.conflict(&definition.source, &other_connectors(cx, &definition.name.source())));
    let mut found = Vec::from_iter(conflict.map(|conflict| finding(SOURCE, conflict)));
    for table in source.tables.iter().filter(|table| table.hides_key).take(NAMED_TABLES) {
        found.push(warning(SOURCE, format!("{}: {}", qualified(table), hidden_key(origin.keyless_cost()))));
    }
    if source.tables.is_empty() {
        let text = if definition.source.contains_key(TABLES_KEY) {
            let (qualifier, example) = if origin.has_schemas() { ("schema", "public") } else { ("database", "shop") };
            format!(
                "no table is selected; a pattern must match the whole of {qualifier}.table, as '{example}\\.(orders|items)' does"
            )
        } else {
            "the database has no table; name another database, or create a table first".to_owned()
        };
        found.push(error(SOURCE, text));
    }
    found
}
