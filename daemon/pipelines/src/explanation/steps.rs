//! Builds the steps of an action.

use super::{report::Report, wording::capitalized};
use crate::v1::{Operation, Step};
use levada_connector_api::{Action, Fix, Remedy};

/// A step for which there is no command.
pub(super) fn advice(sentences: impl Into<String>) -> Step {
    Step { instruction: sentences.into(), ..Step::default() }
}

/// A `levada` command for the connector of a report.
pub(super) fn command(instruction: &str, report: &Report<'_>, subcommand: &str, options: &[&str]) -> Step {
    let action = Action::levada(subcommand, &[report.connector.name], options);
    Step { command: Some(action.to_string()), ..advice(instruction) }
}

pub(super) fn restart(instruction: &str, report: &Report<'_>, options: &[&str]) -> Step {
    let operation = Some(Operation::Restart(report.connector.name.to_owned()));
    Step { operation, ..command(instruction, report, "connectors restart", options) }
}

/// Sets a key to a value that only the user knows.
pub(super) fn edit(instruction: &str, report: &Report<'_>, key: &str) -> Step {
    let operation = Some(Operation::Edit(report.connector.name.to_owned()));
    Step { operation, ..command(instruction, report, "connectors config", &["--set", &format!("{key}=VALUE")]) }
}

pub(super) fn dismissal(instruction: &str, report: &Report<'_>) -> Step {
    let operation = Some(Operation::Dismiss { connector: report.connector.name.to_owned(), id: report.id.clone() });
    Step { operation, command: Some(dismissing(report).to_string()), ..advice(instruction) }
}

/// The command that dismisses a report.
pub(super) fn dismissing(report: &Report<'_>) -> Action {
    Action::levada("connectors dismiss", &[report.connector.name, &report.id], &[])
}

/// The step for one of a report's remedies.
pub(super) fn of_remedy(remedy: &Remedy) -> Step {
    let mut step = advice(capitalized(&remedy.instruction));
    step.caution = remedy.caution.as_ref().map(|caution| format!("{caution}."));
    step.operation = remedy.fix.clone().map(|fix| match fix {
        Fix::Restart { connector } => Operation::Restart(connector),
        fix => Operation::Fix(fix),
    });

    match remedy.fix.as_ref().map_or_else(|| remedy.action.clone(), Fix::short_action) {
        Action::Sql(sql) => step.sql = Some(sql),
        action => step.command = Some(action.to_string()),
    }
    step
}
