//! Displays pipelines.

use super::tables::{self, labelled, number, states};
use crate::cli::{
    CliError,
    output::{Cell, Output, Table, units},
    problems,
    remote::{Rest, decode},
};
use clap::Args;
use levada_rest::v1::{ColumnState, Pipeline, PipelineConnector, PipelineSettings};

#[derive(Args, Clone, Debug)]
pub(super) struct ShowArgs {
    /// List all tables, instead of the 20 most urgent
    #[arg(long)]
    all: bool,
    /// Also list the tables that are left out and the hidden columns, for which the node asks the source's database
    #[arg(long)]
    settings: bool,
}

pub(super) async fn list(rest: &Rest) -> Result<Output, CliError> {
    let data = rest.get(&["v1", "pipelines"]).await?;

    let mut table = Table::new(["NAME", "HEALTH", "TABLES", "LAG", "SOURCE", "TARGETS"]);
    for pipeline in decode::<Vec<Pipeline>>(&data)? {
        let targets: Vec<_> = pipeline.sinks.iter().map(address).collect();
        table.row([
            pipeline.name.as_str().into(),
            Cell::state(&pipeline.health),
            states(&pipeline.tables, pipeline.sinks.len()).into(),
            number(pipeline.lag),
            pipeline.source.as_ref().map_or("-", address).into(),
            targets.join(", ").into(),
        ]);
    }
    Ok(Output::list(data, "name", &table))
}

pub(super) async fn one(rest: &Rest, name: &str, options: &ShowArgs) -> Result<Output, CliError> {
    let mut data = rest.get(&["v1", "pipelines", name]).await?;
    let pipeline: Pipeline = decode(&data)?;

    let mut lines = vec![format!("Pipeline {} is {}", pipeline.name, pipeline.health)];
    lines.extend(pipeline.notes.iter().map(|line| format!("  {line}")));
    lines.extend(problems::of_pipeline(&pipeline.explanations));
    lines.push(String::new());

    lines.extend(pipeline.source.iter().map(|source| labelled("Source", &described(source))));
    lines.extend(pipeline.sinks.iter().map(|sink| labelled("Sink", &described(sink))));
    lines.extend(pipeline.applications.iter().map(|application| labelled("Application", &application.to_string())));
    lines.extend(tables::facts([
        ("Tables", Some(states(&pipeline.tables, pipeline.sinks.len()))),
        ("WAL in the slot", pipeline.slot_bytes.map(|bytes| units::bytes(bytes as i64))),
    ]));

    if options.settings {
        data["settings"] = rest.get(&["v1", "pipelines", name, "settings"]).await?;
        lines.extend(hidden(&decode(&data["settings"])?));
    }

    let (names, text) = tables::status(&lines, pipeline.tables, options.all);
    Ok(Output { data, names, text })
}

/// What a connector reads or writes, or else its class.
fn address(connector: &PipelineConnector) -> &str {
    if connector.address.is_empty() { &connector.class } else { &connector.address }
}

fn described(connector: &PipelineConnector) -> String {
    let text = format!("{} ({}): {}", connector.name, connector.health, address(connector));
    if connector.shared_with.is_empty() {
        return text;
    }
    format!("{text}; shared with {}", connector.shared_with.join(", "))
}

/// The lines for what the source does not send in clear, with the names that an edit takes.
fn hidden(settings: &PipelineSettings) -> Vec<String> {
    let (selected, left_out): (Vec<_>, Vec<_>) = settings.tables.iter().partition(|table| table.is_selected);
    let columns = |wanted: ColumnState| {
        let mut names = Vec::new();
        for table in &selected {
            let matching = table.columns.iter().filter(|(_, state)| **state == wanted);
            names.extend(matching.map(|(column, _)| format!("{}.{column}", table.table)));
        }
        names.join(", ")
    };

    let left_out: Vec<_> = left_out.iter().map(|table| table.table.as_str()).collect();
    tables::facts([
        ("Settings unknown", settings.tables_error.clone()),
        ("Tables left out", Some(left_out.join(", "))),
        ("Excluded columns", Some(columns(ColumnState::Excluded))),
        ("Masked columns", Some(columns(ColumnState::Masked))),
    ])
}
