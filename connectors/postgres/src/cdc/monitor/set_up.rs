//! Runs the doctor's checks for a task: at each start, and again when the catalog has changed.

use super::provider_tables;
use crate::{
    cdc::{machine::Restart, settings::Settings},
    doctor::{self, Facts, Finding, Severity},
    error::Result,
    filter::Filters,
    net::{SourceServer, Sql},
};
use levada_connector_api as api;

/// The part of the task's problems that is about how the server is set up.
pub(super) const SET_UP: &str = "set-up";

/// Checks the server's setup at a start, and reports all problems at once. A reader that starts again does not repeat
/// the warnings.
pub(crate) async fn examine(
    settings: &Settings,
    server: &SourceServer,
    sql: &Sql,
    filters: &Filters,
    restart: &Restart,
) -> Result<()> {
    let mut facts =
        Facts { has_position: restart.position.is_some(), ..Facts::load(sql, &settings.config, filters).await? };
    settings.restriction.apply(&mut facts.access);
    doctor::try_permissions(server, sql, &settings.config, &mut facts).await?;

    let rules = doctor::RuleCheck::load(sql, &settings.raw).await?;
    settings.problems.set("rules", rules.stop_tables(filters));

    let masks = rules.findings(filters);
    settings.problems.set("masks", masks.iter().map(|mask| problem(mask, api::Severity::Note)).collect());
    let mut findings = [doctor::evaluate(&settings.config, &facts), masks].concat();
    findings.extend(doctor::unmatched(sql, &settings.raw, &findings).await?);
    let warnings = findings.iter().filter(|finding| matches!(finding.severity, Severity::Warning | Severity::Missing));
    for finding in warnings.filter(|_| !restart.again) {
        settings.context.warn(&finding.to_string());
    }
    report(settings, &findings);
    provider_tables::report(settings, facts.provider);
    examine_money(settings, server, sql, filters).await;
    doctor::failure(&findings)
}

/// Checks the setup of a running task.
pub(super) async fn reexamine(settings: &Settings, sql: &Sql, filters: &Filters) -> Result<()> {
    let mut facts = Facts::load(sql, &settings.config, filters).await?;
    settings.restriction.apply(&mut facts.access);

    report(settings, &doctor::evaluate(&settings.config, &facts));
    Ok(())
}

/// Reports amounts that are sent wrong. If the check fails, its last result stays.
pub(super) async fn examine_money(settings: &Settings, server: &SourceServer, sql: &Sql, filters: &Filters) {
    if settings.config.preset.is_mirror() {
        return;
    }

    let connector = settings.context.connector();
    match Box::pin(doctor::wrong_money_scale(server, sql, &settings.config, filters, connector)).await {
        Ok(found) => {
            let problems = found.iter().map(|finding| problem(finding, api::Severity::Degraded)).collect();
            settings.problems.set("money", problems);
        }
        Err(error) => tracing::debug!(%error, "the currency of money columns can't be checked"),
    }
}

/// Reports the findings that cause missing changes as the task's problems.
fn report(settings: &Settings, findings: &[Finding]) {
    let missing = findings.iter().filter(|finding| matches!(finding.severity, Severity::Missing | Severity::Unfit));
    settings.problems.set(SET_UP, missing.map(|finding| problem(finding, api::Severity::Degraded)).collect());
}

fn problem(finding: &Finding, severity: api::Severity) -> api::Diagnostic {
    let mut problem = finding.diagnostic.clone().with_severity(severity);
    problem.message = format!("{}: {}", finding.key, problem.message);
    problem
}
