//! Turns each group of reports into an explanation.

use super::{
    actions,
    combining::combined,
    grouping::{Group, group},
    report::{ConnectorReports, Report},
    wording::{STUCK_REFILL, UNERASED_IN_OUTAGE, consequence, headline},
};
use crate::v1::{Explanation, ReportSummary};
use levada_connector_api::Impact;
use levada_table_sync::kinds::NEEDS_RESYNC;
use std::collections::BTreeSet;

/// The problems of these connectors, the most urgent first. Each report belongs to exactly one.
pub fn explain(connectors: &[ConnectorReports<'_>]) -> Vec<Explanation> {
    let reports: Vec<_> = connectors.iter().flat_map(Report::all_of).collect();

    let mut explanations: Vec<_> = group(&reports).iter().map(|group| of_group(group, connectors)).collect();
    explanations.sort_by_key(|explanation| explanation.level);
    explanations
}

fn of_group(group: &Group<'_>, connectors: &[ConnectorReports<'_>]) -> Explanation {
    let lead = group.lead;
    let summary = lead.diagnostic.message.clone();
    let action = actions::recommended(group);

    let mut checked = BTreeSet::new();
    let halts = group.leads().filter(|report| report.is_halt() || report.outage().is_some());
    let errors =
        halts.filter(|report| checked.insert(report.connector.name)).flat_map(|report| report.connector.check_errors);
    let errors = errors.map(|error| error.summary.as_deref().unwrap_or(&error.message));

    // Only its sinks report why a waiting source does not continue by itself.
    let reasons = group.all_symptoms().filter(|report| lead.is_halt() && report.diagnostic.kind == NEEDS_RESYNC);
    let details = group.leads().skip(1).chain(reasons).map(|report| report.diagnostic.message.as_str()).chain(errors);

    let named = |report: &Report<'_>| ReportSummary {
        connector: report.connector.name.to_owned(),
        id: report.id.clone(),
        message: report.diagnostic.message.clone(),
    };
    let tables = tables_of(group);
    let reporters = distinct(group.leads().map(|report| report.connector.name));

    Explanation {
        kind: lead.diagnostic.kind.clone(),
        headline: headline(lead, &reporters, &tables),
        tables,
        level: group.reports().map(Report::level).min().unwrap_or_default(),
        connectors: distinct(group.reports().map(|report| report.connector.name)),
        details: distinct(details.filter(|detail| !summary.contains(detail))),
        summary,
        consequence: consequence_of(group).to_owned(),
        alternatives: actions::alternatives(group, &action),
        combined_action: combined(lead, &action),
        action,
        reports: group.reports().map(named).collect(),
        traits: super::traits::of(group, connectors),
    }
}

fn consequence_of(group: &Group<'_>) -> &'static str {
    let exposes_data = |report: &Report<'_>| report.diagnostic.kind.impact() == Impact::ExposedData;

    if has_stuck_refill(group) {
        STUCK_REFILL
    } else if group.lead.outage().is_some() && group.leads().any(exposes_data) {
        UNERASED_IN_OUTAGE
    } else {
        consequence(group.lead)
    }
}

/// Whether a change log waits for rows that its source cannot read.
fn has_stuck_refill(group: &Group<'_>) -> bool {
    let is_in_other_connector = |report: &Report<'_>| report.connector.name != group.lead.connector.name;
    group.lead.is_stop() && group.all_symptoms().any(|report| report.awaits_rows() && is_in_other_connector(report))
}

/// A sink may know only the topic of a table, which must not count twice.
fn tables_of(group: &Group<'_>) -> Vec<String> {
    let names =
        group.leads().filter_map(|report| report.diagnostic.table.as_ref().or(report.diagnostic.topic.as_ref()));
    distinct(names.map(String::as_str))
}

fn distinct<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    texts.filter(|text| seen.insert(*text)).map(str::to_owned).collect()
}
