//! A preview without a node: sample records through the transforms.

use super::{PreviewError, chain::Chain, record::Record, redact::Redactor, report::Report, sample};
use crate::{stages::PluginStages, validate};
use levada_connector_api::{Config, ConfigDef, ConnectorKind};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// Runs `input` through the transforms of `config`, and returns what `POST /v1/preview` would, without `writes`.
///
/// The connector, its converters, plugins and config providers are not used. A configuration with `topics` or `topics.regex` is a sink's.
pub fn offline(config: &BTreeMap<String, String>, input: &[Json]) -> Result<Json, PreviewError> {
    let config: Config = config.clone().into_iter().collect();
    let redactor = Redactor::new(&ConfigDef::default(), &config);
    run(&config, input, &redactor).map_err(|error| redactor.error(error))
}

fn run(config: &Config, input: &[Json], redactor: &Redactor) -> Result<Json, PreviewError> {
    let (errors, warnings) = validate::check_chain(config);
    if !errors.is_empty() {
        return Err(PreviewError::Invalid(errors.join("\n")));
    }
    let is_sink = config.contains_key("topics") || config.contains_key("topics.regex");
    let kind = if is_sink { ConnectorKind::Sink } else { ConnectorKind::Source };
    let mut report = Report::new(kind, redactor, usize::MAX);
    for warning in warnings {
        report.note(warning);
    }
    if is_sink {
        trace_all(config, sample::sink_records(config, input)?, &mut report)?;
    } else {
        trace_all(config, sample::source_records(config, input)?, &mut report)?;
    }
    serde_json::to_value(report.finish()).map_err(|error| PreviewError::Failed(error.to_string()))
}

fn trace_all<R: Record>(config: &Config, records: Vec<R>, report: &mut Report<'_>) -> Result<(), PreviewError> {
    let mut chain = Chain::new(config, &PluginStages::default())?;
    for (trace, _) in records.into_iter().filter_map(|record| chain.trace(record, usize::MAX)) {
        report.record(trace);
    }
    Ok(())
}
