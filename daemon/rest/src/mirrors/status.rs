//! Describes a mirror and its tables, from what its connectors report.

use super::{api::Api, causes, lifecycle, name::MirrorName};
use crate::{
    RestState,
    error::RestError,
    v1::{ConnectorHealth, CopyFreshness, Mirror, Problem, TableState, VerificationSummary},
};
use axum::http::StatusCode;
use levada_connect::{facts::RunState, state_adapter::state_of_progress};
use levada_connector_api::{Activity, Progress, TaskState};
use levada_connector_mirror::{consistency::Applied, reconciler::MirrorFacts};
use serde::Deserialize;
use serde_json::Value;

/// The healths from worst to best.
const HEALTHS: [&str; 7] = ["FAILED", "STALLED", "STOPPED", "PAUSED", "DEGRADED", "STARTING", "HEALTHY"];

pub(super) async fn describe(rest: &RestState, api: &Api, name: &MirrorName) -> Result<Mirror, RestError> {
    let (source_config, sink_config) = lifecycle::stored(rest, name)?;
    let (source, sink, databases) = (name.source(), name.sink(), rest.mirrors.databases);
    let (of_source, of_sink) = (health(api, &source).await, health(api, &sink).await);
    let rank = |health: &ConnectorHealth| HEALTHS.iter().position(|known| *known == health.health).unwrap_or(0);
    let worst = rank(&of_source).min(rank(&of_sink));

    let view = rest.herder.view();
    let (source_facts, sink_facts) = (view.facts(&source), view.facts(&sink));
    let is_running = [(&source, source_facts.run), (&sink, sink_facts.run)]
        .into_iter()
        .all(|(name, run)| view.contains(name) && matches!(run, RunState::Starting | RunState::Working));
    let is_retired = sink_facts.is_retired();

    let (progress, source_state) = first_task(api, &source).await;
    let cuts = first_task(api, &sink).await.1.applied;
    let offsets = rest.herder.offsets(&source).await.unwrap_or_default();
    let changes = api.get(&format!("/v1/connectors/{source}/table-changes")).await.unwrap_or_default();
    let copies: Vec<CopyFreshness> = api.get(&format!("/v1/connectors/{source}/freshness")).await.unwrap_or_default();
    let (positions, verification) = (rest.herder.view().positions(&sink), rest.herder.stored_verification(&sink));
    let lags = positions.iter().flat_map(|all| {
        all.partitions.iter().map(|position| (position.partition.topic.to_string(), all.lag_of(position)))
    });
    let verdicts = verification.iter().flat_map(|report| &report.tables);
    let facts = MirrorFacts {
        is_running,
        name_format: databases.naming_keys().find_map(|key| sink_config.as_ref()?.get(key).cloned()),
        offsets,
        progress,
        changes,
        source_causes: causes_of(&of_source).map(|cause| cause.diagnostic.clone()).collect(),
        sink_causes: causes_of(&of_sink).map(|cause| cause.diagnostic.clone()).collect(),
        source_faults: source_facts.faults,
        sink_faults: sink_facts.faults,
        lags: lags.collect(),
        freshness: copies.into_iter().filter(|copy| copy.sink == sink).map(|copy| (copy.table.clone(), copy)).collect(),
        verdicts: verdicts.map(|table| (table.table.clone(), table.verdict)).collect(),
    };
    let slot = source_config.as_ref().and_then(|config| databases.source(config).ok()?.slot());
    let slot = slot.and_then(|slot| facts.progress.gauges.iter().find(|gauge| gauge.name == slot.gauge()));
    let mut tables = facts.tables();
    for table in &mut tables {
        table.in_step = cuts.as_ref().map(|cuts| table.topic.as_ref().is_some_and(|topic| cuts.is_in_step(topic)));
    }
    let ages: Option<Vec<_>> =
        tables.iter().filter(|table| table.state != TableState::Dropped).map(|table| table.age_ms).collect();
    Ok(Mirror {
        name: name.to_string(),
        source: source_config.as_ref().map(|config| databases.address(config)).unwrap_or_default(),
        target: sink_config.as_ref().map(|config| databases.address(config)).unwrap_or_default(),
        health: HEALTHS[worst].to_owned(),
        causes: causes::lines(&of_source, &of_sink),
        problems: causes_of(&of_source).chain(causes_of(&of_sink)).cloned().collect(),
        phase: if is_retired { "cut over".to_owned() } else { facts.progress.phase.clone() },
        activity: Some(if is_retired { Activity::Retired } else { source_state.activity }),
        lag: positions.map(|positions| positions.lag()),
        age_ms: ages.into_iter().flatten().max(),
        slot_bytes: slot.and_then(|gauge| u64::try_from(gauge.value).ok()),
        applied: cuts.map(|cuts| Applied { position: cuts.position, time_ms: cuts.time_ms }),
        verification: verification.map(|report| VerificationSummary {
            verdict: report.verdict.unwrap_or_default(),
            finished_ms: report.finished_ms.unwrap_or_default(),
        }),
        tables,
    })
}

/// The progress and the state of the task that runs on a connector's owner. The state lacks the faults.
async fn first_task(api: &Api, connector: &str) -> (Progress, TaskState) {
    let body: Value = api.get(&format!("/v1/connectors/{connector}/progress")).await.unwrap_or_default();
    let task = &body["tasks"][0];
    let progress = task["progress"].as_object().map(Progress::from_json).unwrap_or_default();

    // An older worker sends only the progress.
    let published = task.get("activity").and_then(|_| TaskState::deserialize(task).ok());
    let state = published.unwrap_or_else(|| state_of_progress(&progress));
    (progress, state)
}

async fn health(api: &Api, connector: &str) -> ConnectorHealth {
    api.get(&format!("/v1/connectors/{connector}/health"))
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
