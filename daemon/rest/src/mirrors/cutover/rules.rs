//! What prevents a cutover. Pure.

use crate::v1::{Mirror, TableState};
use levada_connect::herder::CutoverCheck;
use levada_connector_api::{Action, Impact};
use levada_connector_cdc::mirror::cutover::{Activity, Finding};
use levada_verify::{Report, State, Verdict};
use std::collections::BTreeSet;

/// The items that a message names.
const NAMED: usize = 10;

/// A sentence that lists `items`, if there are any.
pub(super) fn listing(subject: &str, items: impl IntoIterator<Item = String>) -> Option<String> {
    let mut items = items.into_iter().fuse();
    let named: Vec<_> = items.by_ref().take(NAMED).collect();
    let more = Some(items.count()).filter(|more| *more > 0).map(|more| format!(" and {more} more")).unwrap_or_default();
    (!named.is_empty()).then(|| format!("{subject}: {}{more}", named.join(", ")))
}

/// The tables that the source still has.
pub(super) fn tables(mirror: &Mirror) -> BTreeSet<String> {
    mirror.tables.iter().filter(|table| table.state != TableState::Dropped).map(|table| table.table.clone()).collect()
}

/// What the mirror's status holds against a cutover.
pub(super) fn out_of_step(mirror: &Mirror) -> Vec<String> {
    let tables =
        mirror.tables.iter().filter(|table| !matches!(table.state, TableState::Streaming | TableState::Dropped));
    let tables =
        listing("tables are out of step", tables.map(|table| format!("{} ({})", table.table, table.state.name())));
    let reports = mirror.problems.iter().map(|problem| &problem.diagnostic);
    let losses = reports.filter(|report| matches!(report.kind.impact(), Impact::MissingData | Impact::WrongData));
    let empty = mirror.tables.is_empty().then(|| "the mirror has no table yet".to_owned());
    tables.into_iter().chain(empty).chain(losses.take(NAMED).map(ToString::to_string)).collect()
}

/// What shows that the application still uses the source.
pub(super) fn in_use(before: &Activity, now: &Activity) -> Vec<String> {
    let moved = now.positions.iter().filter(|(name, position)| before.positions.get(name) != Some(position));
    let signs = now.writers.iter().cloned().chain(moved.map(|(name, _)| format!("sequence {name} has advanced")));
    Vec::from_iter(listing("the source is still being written to", signs))
}

/// Why a verification does not show that all rows are equal.
pub(super) fn unverified(mirror: &Mirror, report: &Report) -> Vec<String> {
    if report.state != State::Finished {
        return vec!["the verification has not finished".to_owned()];
    }
    let unequal = report.tables.iter().filter(|table| table.verdict != Verdict::Equal);
    let unequal = unequal.map(|table| format!("{} ({})", table.table, table.verdict.name()));
    let compared: BTreeSet<_> = report.tables.iter().flat_map(|table| &table.source_tables).collect();
    let left_out = tables(mirror).into_iter().filter(|table| !compared.contains(table));
    let found = [listing("rows are not verified as equal", unequal), listing("tables were not compared", left_out)];
    report.reason.iter().cloned().chain(found.into_iter().flatten()).collect()
}

/// The columns that a verification has left out.
pub(super) fn uncompared(report: &Report) -> Vec<Finding> {
    let columns =
        report.tables.iter().flat_map(|table| table.ignored_columns.iter().map(move |column| (table, column)));
    let findings = columns.map(|(table, column)| Finding {
        object: format!("{}.{}", table.table, column.column),
        message: format!("its values were not compared: {}", column.reason),
        ..Finding::default()
    });
    findings.collect()
}

fn table_id(mirror: &Mirror, table: &str) -> u32 {
    const_fnv1a_hash::fnv1a_hash_str_32(&format!("{} {} {table}", mirror.source, mirror.target))
}

fn finding_id(finding: &Finding) -> u32 {
    const_fnv1a_hash::fnv1a_hash_str_32(&format!("{} {}", finding.kind.name(), finding.object))
}

/// What is stored of a check without obstacles.
pub(super) fn stored(mirror: &Mirror, findings: &[Finding], has_uncompared: bool) -> CutoverCheck {
    let tables = tables(mirror).iter().map(|table| table_id(mirror, table)).collect();
    CutoverCheck { tables, findings: findings.iter().map(finding_id).collect(), has_uncompared }
}

/// What the last check, and the user's acceptance of it, do not cover.
pub(super) fn unchecked(
    mirror: &Mirror,
    check: Option<&CutoverCheck>,
    findings: &[Finding],
    accepts: bool,
) -> Vec<String> {
    let command = Action::levada("cutover", &[&mirror.name], &["--check"]);
    let Some(check) = check else { return vec![format!("no check has verified the rows; run `{command}`")] };
    let name = |finding: &Finding| format!("{} {}", finding.kind.name(), finding.object);
    let (listed, new): (Vec<_>, Vec<_>) =
        findings.iter().partition(|finding| check.findings.contains(&finding_id(finding)));
    let tables = tables(mirror).into_iter().filter(|table| !check.tables.contains(&table_id(mirror, table)));
    let new = listing(
        "the last check does not cover",
        tables.map(|table| format!("table {table}")).chain(new.into_iter().map(name)),
    );
    let columns = check.has_uncompared.then(|| "columns that were not compared".to_owned());
    let listed = listing("the check has listed", listed.into_iter().map(name).chain(columns)).filter(|_| !accepts);
    let new = new.map(|text| format!("{text}; run `{command}` again"));
    new.into_iter().chain(listed.map(|text| format!("{text}; correct the target, or pass --accept"))).collect()
}
