//! Builds the steps of an action.

use super::{report::Report, wording::capitalized};
use crate::v1::{Operation, Step};
use levada_connector_api::{Action, Fix, Remedy};

/// A step for which there is no command.
pub(super) fn advice(sentences: impl Into<String>) -> Step {
    Step { instruction: sentences.into(), ..Step::default() }
}

/// Adds a command or SQL to a step.
pub(super) fn running(step: Step, action: Action) -> Step {
    let text = Some(action.to_string());
    match action {
        Action::Sql(_) => Step { sql: text, ..step },
        Action::Command(words) => Step { command: text, words, ..step },
        _ => Step { command: text, ..step },
    }
}

/// A `levada` command for the connector of a report.
pub(super) fn command(instruction: &str, report: &Report<'_>, subcommand: &str, options: &[&str]) -> Step {
    running(advice(instruction), Action::levada(subcommand, &[report.connector.name], options))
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

/// Replaces the secret key of a pipeline's sink whose bucket denies access. The key may also come from elsewhere.
pub(super) fn new_secret_key(report: &Report<'_>) -> Option<Step> {
    let source = report.connector.circumstances.sources.first()?;
    let instruction = format!(
        "If the secret key in the configuration of {} has changed, write the new one to a file, and run",
        report.connector.name
    );

    let operation = Some(Operation::Edit(report.connector.name.to_owned()));
    Some(running(Step { operation, ..advice(instruction) }, setting_target_password(source, report)))
}

fn setting_target_password(source: &str, report: &Report<'_>) -> Action {
    let sink = format!("--sink={}", report.connector.name);
    Action::levada("pipelines edit", &[source], &[&sink, "--target-password-file", "FILE"])
}

/// Replaces the password in `key`. A pipeline reads it from a file, which keeps it out of the shell's history.
pub(super) fn new_password(report: &Report<'_>, key: &str) -> Step {
    let name = report.connector.name;
    let circumstances = report.connector.circumstances;

    let action = match circumstances.sources.first() {
        Some(source) => setting_target_password(source, report),
        None if circumstances.is_source => {
            Action::levada("pipelines edit", &[name], &["--source-password-file", "FILE"])
        }
        None => return edit("Put the right password in place of VALUE, and run", report, key),
    };

    let operation = Some(Operation::Edit(name.to_owned()));
    running(Step { operation, ..advice("Write the right password to a file, and run") }, action)
}

pub(super) fn dismissal(instruction: &str, report: &Report<'_>) -> Step {
    let operation = Some(Operation::Dismiss { connector: report.connector.name.to_owned(), id: report.id.clone() });
    running(Step { operation, ..advice(instruction) }, dismissing(report))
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

    running(step, remedy.fix.as_ref().map_or_else(|| remedy.action.clone(), Fix::short_action))
}
