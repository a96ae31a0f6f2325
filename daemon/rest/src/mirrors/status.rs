//! Describes a mirror and its tables, from what its connectors report.

use super::{
    api::Api,
    endpoint::{self, SourceKind},
    lifecycle,
    name::MirrorName,
};
use crate::{
    RestState,
    error::RestError,
    v1::{ChangedTable, ConnectorHealth, Mirror, MirrorTable, Problem, TableState, VerificationSummary},
};
use axum::http::StatusCode;
use levada_connect::herder::Offsets;
use levada_connector_api::{Diagnostic, DiagnosticKind, Progress};
use levada_connector_cdc::{
    TABLE_KEY,
    mirror::{Phase, TableCopy},
};
use levada_verify::Verdict;
use serde_json::Value;
use std::collections::BTreeMap;

/// The healths from worst to best. In the first [`NOT_RUNNING`], no record moves.
const HEALTHS: [&str; 7] = ["FAILED", "STALLED", "STOPPED", "PAUSED", "DEGRADED", "STARTING", "HEALTHY"];
const NOT_RUNNING: usize = 4;
const SLOT_GAUGE: &str = "postgres_slot_retained_bytes";

/// What the connectors of a mirror report.
#[derive(Default)]
pub(super) struct Reports {
    pub is_running: bool,
    /// Whether the first part of a table's name is the source's only database.
    pub is_one_database: bool,
    pub offsets: Offsets,
    pub progress: Progress,
    pub changes: Vec<ChangedTable>,
    pub source_causes: Vec<Diagnostic>,
    pub sink_causes: Vec<Diagnostic>,
    /// The sink's lag by topic.
    pub lags: BTreeMap<String, u64>,
    /// The last verdicts by target table.
    pub verdicts: BTreeMap<String, Verdict>,
}

pub(super) async fn describe(rest: &RestState, api: &Api, name: &MirrorName) -> Result<Mirror, RestError> {
    let (source_config, sink_config) = lifecycle::stored(rest, name)?;
    let (source, sink) = (name.source(), name.sink());
    let (of_source, of_sink) = (health(api, &source).await, health(api, &sink).await);
    let rank = |health: &ConnectorHealth| HEALTHS.iter().position(|known| *known == health.health).unwrap_or(0);
    let worst = rank(&of_source).min(rank(&of_sink));
    let progress: Option<Value> = api.get(&format!("/v1/connectors/{source}/progress")).await.ok();
    let offsets = rest.herder.offsets(&source).await.unwrap_or_default();
    let changes = api.get(&format!("/v1/connectors/{source}/table-changes")).await.unwrap_or_default();
    let (positions, verification) = (rest.herder.view().positions(&sink), rest.herder.stored_verification(&sink));
    let lags = positions.iter().flat_map(|all| {
        all.partitions.iter().map(|position| (position.partition.topic.to_string(), all.lag_of(position)))
    });
    let verdicts = verification.iter().flat_map(|report| &report.tables);
    let reports = Reports {
        is_running: worst >= NOT_RUNNING,
        is_one_database: source_config.as_ref().is_some_and(|config| SourceKind::of(config) == SourceKind::MySql),
        offsets,
        progress: progress
            .and_then(|body| body["tasks"][0]["progress"].as_object().map(Progress::from_json))
            .unwrap_or_default(),
        changes,
        source_causes: causes_of(&of_source).map(|cause| cause.diagnostic.clone()).collect(),
        sink_causes: causes_of(&of_sink).map(|cause| cause.diagnostic.clone()).collect(),
        lags: lags.collect(),
        verdicts: verdicts.map(|table| (table.table.clone(), table.verdict)).collect(),
    };
    let slot = reports.progress.gauges.iter().find(|gauge| gauge.name == SLOT_GAUGE);
    let causes = [&of_source, &of_sink]
        .into_iter()
        .flat_map(|health| health.causes.iter().map(|cause| format!("{}: {cause}", health.name)));
    Ok(Mirror {
        name: name.to_string(),
        source: source_config.as_ref().map(endpoint::address).unwrap_or_default(),
        target: sink_config.as_ref().map(endpoint::address).unwrap_or_default(),
        health: HEALTHS[worst].to_owned(),
        causes: causes.collect(),
        problems: causes_of(&of_source).chain(causes_of(&of_sink)).cloned().collect(),
        phase: reports.progress.phase.clone(),
        lag: positions.map(|positions| positions.lag()),
        slot_bytes: slot.and_then(|gauge| u64::try_from(gauge.value).ok()),
        verification: verification.map(|report| VerificationSummary {
            verdict: report.verdict.unwrap_or_default(),
            finished_ms: report.finished_ms.unwrap_or_default(),
        }),
        tables: tables(&reports),
    })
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

/// The names that a target can give the copy of a table.
fn target_names(table: &str, is_one_database: bool) -> [String; 2] {
    let bare = table.split_once('.').filter(|(schema, _)| *schema == "public" || is_one_database);
    [table.to_owned(), bare.map_or_else(|| table.replacen('.', "_", 1), |(_, name)| name.to_owned())]
}

pub(super) fn tables(reports: &Reports) -> Vec<MirrorTable> {
    let histories = reports.offsets.iter().filter_map(|(partition, history)| {
        Some((partition.get(TABLE_KEY)?.as_str()?, TableCopy::from_offset(history.clone()?)))
    });
    let mut copies: BTreeMap<_, _> = histories.filter(|(_, copy)| copy.phase != Phase::Vacated).collect();
    let reading = || reports.progress.items.iter().filter(|item| !item.finished);
    for item in reading() {
        copies.entry(&item.name).or_default();
    }
    let describe = |(table, copy): (&&str, &TableCopy)| {
        let topic = Some(copy.topic()).filter(|topic| !topic.is_empty());
        let (names, change) = (
            target_names(table, reports.is_one_database),
            reports.changes.iter().find(|change| change.table == *table),
        );
        let is_about = |cause: &&Diagnostic| match &cause.topic {
            Some(own) => topic == Some(own),
            None => cause.table.as_ref().is_some_and(|own| names.contains(own)),
        };
        let of_sink: Vec<_> = reports.sink_causes.iter().filter(is_about).collect();
        // The source names a table that it does not follow if it holds the table, or cannot read it.
        let is_unread = |cause: &&Diagnostic| copy.phase != Phase::Following && cause.table.as_deref() == Some(*table);
        let of_source = reports.source_causes.iter().rfind(is_unread);
        let is_stopped = of_source.is_some() || of_sink.iter().any(|cause| cause.kind == DiagnosticKind::TABLE_STOPPED);
        let rows_read = reading().find(|item| item.name == *table).map(|item| item.rows.done);
        let lag = topic.and_then(|topic| reports.lags.get(topic)).copied();
        let state = match () {
            () if matches!(copy.phase, Phase::Gone | Phase::Superseded) => TableState::Dropped,
            () if is_stopped || !reports.is_running => TableState::Stopped,
            () if rows_read.is_some() => TableState::Copying,
            () if change.is_some_and(|change| !change.causes.is_empty()) => TableState::OutOfDate,
            () if of_sink.iter().any(|cause| cause.has_impact()) => TableState::OutOfDate,
            () if lag.is_none() || copy.phase != Phase::Following => TableState::Waiting,
            () => TableState::Streaming,
        };
        let remarks = change.into_iter().flat_map(|change| change.causes.iter().chain(&change.notices));
        MirrorTable {
            table: (*table).to_owned(),
            topic: topic.map(str::to_owned),
            state,
            details: of_source.into_iter().chain(of_sink).map(ToString::to_string).chain(remarks.cloned()).collect(),
            rows_read,
            lag,
            verdict: names.iter().find_map(|name| reports.verdicts.get(name)).copied(),
        }
    };
    copies.iter().map(describe).collect()
}
