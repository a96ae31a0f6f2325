//! Describes a pipeline and its tables, from what its connectors report.

use super::{
    api::{Api, path_of},
    causes,
    members::{Member, Members},
    pause,
};
use crate::{
    RestState,
    error::RestError,
    v1::{
        ConnectorHealth, CopyFreshness, Mirror, Pipeline, PipelineConnector, Problem, TableState, TableStatus,
        VerificationSummary,
    },
};
use axum::http::StatusCode;
use levada_connect::{facts::RunState, state_adapter::state_of_progress};
use levada_connector_api::{Activity, Config, Progress, TableCondition, TableFault, TaskState};
use levada_reconciler::MirrorFacts;
use levada_table_sync::{consistency::Applied, setup::url::for_display};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The healths from worst to best.
const HEALTHS: [&str; 7] = ["FAILED", "STALLED", "STOPPED", "PAUSED", "DEGRADED", "STARTING", "HEALTHY"];
/// The states of a table from worst to best.
const STATES: [TableState; 6] = [
    TableState::Dropped,
    TableState::Stopped,
    TableState::OutOfDate,
    TableState::Copying,
    TableState::Waiting,
    TableState::Streaming,
];

/// `existing` has the names of all topics.
pub(super) async fn of_pipeline(
    rest: &RestState,
    api: &Api,
    members: &Members,
    existing: &BTreeSet<String>,
) -> Pipeline {
    let mut pipeline = observe(rest, api, members, existing).await.0;

    let mut paused = members.connector_names();
    paused.retain(|connector| pause::is_paused(rest, connector));
    for table in pipeline.tables.iter_mut().filter(|table| table.details.is_empty()) {
        match table.state {
            TableState::Dropped => {
                table.details.push("it was dropped, renamed or left out; its data in the target stays".to_owned());
            }
            TableState::Stopped if !paused.is_empty() => {
                table.details.push(format!("a user has paused or stopped {}", paused.join(", ")));
            }
            _ => {}
        }
    }
    pipeline
}

/// The same as a mirror, with what only a mirror's sink reports.
pub(super) async fn of_mirror(rest: &RestState, api: &Api, members: &Members) -> Mirror {
    let (pipeline, phase) = observe(rest, api, members, &BTreeSet::new()).await;
    let sink = members.sink_names().pop().unwrap_or_default();
    let cuts = first_task(api, &sink).await.1.applied;

    let mut tables = pipeline.tables;
    for table in &mut tables {
        table.in_step = cuts.as_ref().map(|cuts| table.topic.as_ref().is_some_and(|topic| cuts.is_in_step(topic)));
    }
    let ages: Option<Vec<_>> =
        tables.iter().filter(|table| table.state != TableState::Dropped).map(|table| table.age_ms).collect();

    Mirror {
        name: pipeline.name,
        source: pipeline.source.map(|source| source.address).unwrap_or_default(),
        target: pipeline.sinks.into_iter().next().map(|sink| sink.address).unwrap_or_default(),
        health: pipeline.health,
        causes: pipeline.causes,
        problems: pipeline.problems,
        phase: if pipeline.activity == Activity::Retired { "cut over".to_owned() } else { phase },
        activity: Some(pipeline.activity),
        lag: rest.monitor.positions(&sink).map(|positions| positions.lag()),
        age_ms: ages.into_iter().flatten().max(),
        slot_bytes: pipeline.slot_bytes,
        applied: cuts.map(|cuts| Applied { position: cuts.position, time_ms: cuts.time_ms }),
        verification: rest.monitor.stored_verification(&sink).map(|report| VerificationSummary {
            verdict: report.verdict.unwrap_or_default(),
            finished_ms: report.finished_ms.unwrap_or_default(),
        }),
        tables,
    }
}

/// Returns the pipeline, and the phase in its source's own words.
async fn observe(rest: &RestState, api: &Api, members: &Members, existing: &BTreeSet<String>) -> (Pipeline, String) {
    let source = members.source_name();
    let path = format!("/v1{}", path_of(&source));

    let of_source = health(api, &source).await;
    let mut of_sinks = Vec::new();
    for sink in members.sink_names() {
        of_sinks.push(health(api, &sink).await);
    }

    let (progress, state) = first_task(api, &source).await;
    let copies: Vec<CopyFreshness> = api.get(&format!("{path}/freshness")).await.unwrap_or_default();
    let mut facts = MirrorFacts {
        is_running: is_running(rest, &source),
        offsets: rest.connectors.offsets(&source).await.unwrap_or_default(),
        progress,
        changes: api.get(&format!("{path}/table-changes")).await.unwrap_or_default(),
        source_causes: causes_of(&of_source).map(|cause| cause.diagnostic.clone()).collect(),
        source_faults: rest.monitor.facts(&source).faults,
        ..MirrorFacts::default()
    };

    let topics: Vec<_> = existing.iter().filter(|topic| members.has_topic(topic)).cloned().collect();
    let mut tables = BTreeMap::new();
    for sink in &of_sinks {
        add_sink_facts(&mut facts, rest, members, sink, &copies);
        let mut found = tables_of(&facts, members, &topics, state.activity);
        found.retain(|table| table.topic.as_ref().is_none_or(|topic| members.is_read_by(&sink.name, topic)));
        for table in found {
            merge(&mut tables, table);
        }
    }

    // The tables that no sink reads show the source's side alone.
    let mut facts = MirrorFacts {
        is_running: is_running(rest, &source),
        offsets: facts.offsets,
        progress: facts.progress,
        changes: facts.changes,
        source_causes: facts.source_causes,
        source_faults: facts.source_faults,
        ..MirrorFacts::default()
    };
    for table in tables_of(&facts, members, &topics, state.activity) {
        tables.entry(table.table.clone()).or_insert(table);
    }

    let healths = || [&of_source].into_iter().chain(&of_sinks);
    let rank = |health: &ConnectorHealth| HEALTHS.iter().position(|known| *known == health.health).unwrap_or(0);
    let shown = |member: &Member| connector(rest, members, member, healths().find(|health| health.name == member.name));
    let sinks: Vec<_> = members.sinks.iter().map(shown).collect();
    let is_retired = members.mirror.as_ref().is_some_and(|mirror| rest.monitor.facts(&mirror.sink()).is_retired());
    let slot = members.source.as_ref().and_then(|source| rest.databases().slot(&source.config));
    let gauge = slot.and_then(|slot| facts.progress.gauges.iter().find(|gauge| gauge.name == slot.gauge()));

    let pipeline = Pipeline {
        name: members.name.clone(),
        kind: members.kind,
        health: HEALTHS[healths().map(rank).min().unwrap_or(0)].to_owned(),
        causes: causes::lines(&of_source, &of_sinks),
        problems: healths().flat_map(causes_of).cloned().collect(),
        activity: if is_retired { Activity::Retired } else { state.activity },
        source: members.source.as_ref().map(shown),
        lag: sinks.iter().filter_map(|sink| sink.lag).max(),
        sinks,
        topics,
        slot_bytes: gauge.and_then(|gauge| u64::try_from(gauge.value).ok()),
        notes: Vec::new(),
        tables: tables.into_values().collect(),
    };
    (pipeline, std::mem::take(&mut facts.progress.phase))
}

fn is_running(rest: &RestState, connector: &str) -> bool {
    let view = rest.herder.view();
    view.contains(connector) && matches!(rest.monitor.facts(connector).run, RunState::Starting | RunState::Working)
}

/// Replaces the sink's part of the `facts`.
fn add_sink_facts(
    facts: &mut MirrorFacts,
    rest: &RestState,
    members: &Members,
    sink: &ConnectorHealth,
    copies: &[CopyFreshness],
) {
    let view = rest.herder.view();
    let own_copies = copies.iter().filter(|copy| copy.sink == sink.name);
    let verdicts = rest.monitor.stored_verification(&sink.name).into_iter().flat_map(|report| report.tables);

    facts.is_running = is_running(rest, &members.source_name()) && is_running(rest, &sink.name);
    facts.name_format = rest.databases().naming_keys().find_map(|key| view.setting(&sink.name, key));
    facts.sink_causes = causes_of(sink).map(|cause| cause.diagnostic.clone()).collect();
    facts.sink_faults = rest.monitor.facts(&sink.name).faults;
    facts.lags = lags(rest, &sink.name).unwrap_or_default();
    facts.freshness = own_copies.map(|copy| (copy.table.clone(), copy.clone())).collect();
    facts.verdicts = verdicts.map(|table| (table.table, table.verdict)).collect();
}

/// A sink's lag by topic.
fn lags(rest: &RestState, sink: &str) -> Option<BTreeMap<String, u64>> {
    let positions = rest.monitor.positions(sink)?;
    let mut lags = BTreeMap::new();
    for position in &positions.partitions {
        *lags.entry(position.partition.topic.to_string()).or_default() += positions.lag_of(position);
    }
    Some(lags)
}

/// The tables as one sink has them. If the source stores nothing about tables, its `topics` take their place.
fn tables_of(facts: &MirrorFacts, members: &Members, topics: &[String], activity: Activity) -> Vec<TableStatus> {
    let mut tables = facts.tables();
    if members.mirror.is_some() {
        return tables;
    }

    // Only a mirror writes a record for a table without rows, so other sinks may have no topic to find.
    for table in tables.iter_mut().filter(|table| table.state == TableState::Waiting && activity == Activity::Streaming)
    {
        table.state = TableState::Streaming;
    }
    if tables.iter().any(|table| table.topic.is_some()) {
        return tables;
    }

    let of_topic = |topic: &String| {
        let causes = facts.sink_causes.iter().filter(|cause| cause.topic.as_ref() == Some(topic));
        let is_stopped =
            |fault: &TableFault| fault.topic.as_ref() == Some(topic) && fault.condition == TableCondition::Stopped;
        let flows = facts.is_running && !facts.sink_faults.iter().any(is_stopped);
        TableStatus {
            table: topic.clone(),
            topic: Some(topic.clone()),
            state: if flows { TableState::Streaming } else { TableState::Stopped },
            details: causes.map(ToString::to_string).collect(),
            lag: facts.lags.get(topic).copied(),
            ..TableStatus::default()
        }
    };
    topics.iter().filter(|topic| !topic.starts_with("__")).map(of_topic).collect()
}

/// A table that several sinks read shows the one that is furthest behind.
fn merge(tables: &mut BTreeMap<String, TableStatus>, table: TableStatus) {
    let badness = |table: &TableStatus| (STATES.iter().rev().position(|state| *state == table.state), table.lag);
    if tables.get(&table.table).is_none_or(|known| badness(&table) > badness(known)) {
        tables.insert(table.table.clone(), table);
    }
}

fn connector(
    rest: &RestState,
    members: &Members,
    member: &Member,
    health: Option<&ConnectorHealth>,
) -> PipelineConnector {
    let own_lag = |lags: BTreeMap<String, u64>| {
        lags.iter().filter(|(topic, _)| members.has_topic(topic)).map(|(_, lag)| lag).sum()
    };
    PipelineConnector {
        name: member.name.clone(),
        class: member.config.get("connector.class").cloned().unwrap_or_default(),
        address: address(rest, &member.config),
        health: health.map(|health| health.health.clone()).unwrap_or_default(),
        lag: lags(rest, &member.name).map(own_lag),
        shared_with: member.shared_with.clone(),
    }
}

/// The keys that name a connector's bucket, each with the scheme of its cloud.
const BUCKET_KEYS: [(&str, &str); 5] = [
    ("s3.bucket.name", "s3"),
    ("aws.s3.bucket.name", "s3"),
    ("gcs.bucket.name", "gs"),
    ("azblob.container.name", "az"),
    ("azure.storage.container.name", "az"),
];

/// The database, bucket or directory of a connector, without credentials.
pub(super) fn address(rest: &RestState, config: &Config) -> String {
    let database = Some(rest.databases().address(config)).filter(|address| !address.is_empty());
    let bucket =
        || BUCKET_KEYS.iter().find_map(|(key, scheme)| Some(format!("{scheme}://{}", config.get(*key)?.trim())));
    let path =
        || ["path", "file", "input.path"].iter().find_map(|key| config.get(*key)).map(|path| for_display(path.trim()));
    database.or_else(bucket).or_else(path).unwrap_or_default()
}

/// The progress and the state of the task that runs on a connector's owner. The state lacks the faults.
async fn first_task(api: &Api, connector: &str) -> (Progress, TaskState) {
    let body: Value = api.get(&format!("/v1{}/progress", path_of(connector))).await.unwrap_or_default();
    let task = &body["tasks"][0];
    let progress = task["progress"].as_object().map(Progress::from_json).unwrap_or_default();

    // An older worker sends only the progress.
    let published = task.get("activity").and_then(|_| TaskState::deserialize(task).ok());
    let state = published.unwrap_or_else(|| state_of_progress(&progress));
    (progress, state)
}

async fn health(api: &Api, connector: &str) -> ConnectorHealth {
    api.get(&format!("/v1{}/health", path_of(connector)))
        .await
        .unwrap_or_else(|error| unknown_health(connector, &error))
}

/// Stands in for a health that could not be read. Only a 404 shows that the connector is gone; a rebalance also fails a request.
pub(super) fn unknown_health(connector: &str, error: &RestError) -> ConnectorHealth {
    let (health, cause) = if error.status() == StatusCode::NOT_FOUND {
        ("FAILED", "the connector does not exist; remove the mirror, and create it again".to_owned())
    } else {
        ("STALLED", format!("its health cannot be read at present: {}", error.message()))
    };
    ConnectorHealth {
        name: connector.to_owned(),
        health: health.to_owned(),
        causes: vec![cause],
        ..ConnectorHealth::default()
    }
}

fn causes_of(health: &ConnectorHealth) -> impl Iterator<Item = &Problem> {
    health.problems.iter().take(health.causes.len())
}
