//! Parses the command line, and prints its help with the commands in groups and the lines wrapped at words.

use super::{args::Cli, output};
use clap::{Command, CommandFactory, FromArgMatches, error::ErrorKind};
use std::{ffi::OsString, fmt::Write, process::ExitCode};

/// A command that no group names is listed under the last one.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Everyday commands", &["serve", "pipelines", "why", "repair", "verify"]),
    ("Set up pipelines", &["mirror", "connectors", "tasks", "offsets", "plugins", "cutover", "doctor", "prepare"]),
    ("Look closer and correct", &["dlq", "logs", "resync", "freshness", "top", "health"]),
    ("Work with topics", &["topics", "groups", "schemas", "produce", "consume"]),
    ("Manage nodes", &["config", "cluster", "alerts", "backup", "restore", "users", "acls", "support-bundle"]),
    ("Other commands", &[]),
];
/// The width without the variable `COLUMNS`, and the least one.
const DEFAULT_WIDTH: usize = 80;
const MIN_WIDTH: usize = 60;

pub(super) fn parse(arguments: impl IntoIterator<Item = OsString>, version: &'static str) -> Result<Cli, clap::Error> {
    let command = Cli::command().version(version);
    let template =
        format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}Options:\n{{options}}{{after-help}}", grouped(&command));
    Cli::from_arg_matches(&command.help_template(template).try_get_matches_from(arguments)?)
}

/// Prints an error of [`parse`], which includes a request for the help or the version.
pub(super) fn report(error: &clap::Error) -> ExitCode {
    let width = levada_env::process::variable("COLUMNS").and_then(|columns| columns.parse().ok());
    let help = wrapped(&error.render().to_string(), width.unwrap_or(DEFAULT_WIDTH).max(MIN_WIDTH));
    match error.kind() {
        ErrorKind::DisplayHelp => drop(output::print(&help)),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => eprint!("{help}"),
        _ => drop(error.print()),
    }
    ExitCode::from(if error.use_stderr() { 2 } else { 0 })
}

fn grouped(root: &Command) -> String {
    let mut groups = GROUPS.map(|(heading, _)| format!("{heading}:\n"));
    let visible = || root.get_subcommands().filter(|command| !command.is_hide_set());
    let width = visible().map(|command| command.get_name().len()).max().unwrap_or(0);
    for command in visible() {
        let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
        let group = GROUPS.iter().position(|(_, names)| names.contains(&name)).unwrap_or(GROUPS.len() - 1);
        let _ = writeln!(groups[group], "  {name:width$}  {about}");
    }
    groups.join("\n") + "\n"
}

/// Continues each long line below the start of its description. Examples stay whole, so that they can be pasted; clap's own
/// wrapping would break them.
fn wrapped(help: &str, width: usize) -> String {
    let (mut text, mut is_example) = (String::new(), false);
    for line in help.lines().map(str::trim_end) {
        is_example = line == "Examples:" || (is_example && !line.is_empty());
        let (lead, description) = line.split_at(line.rfind("  ").map_or(0, |gap| gap + 2));
        let indent = lead.chars().count();
        let mut column = indent;
        text.push_str(lead);
        for word in description.split(' ') {
            if column > indent && column + word.chars().count() > width && !is_example {
                let _ = write!(text, "\n{:indent$}", "");
                column = indent;
            } else if column > indent {
                text.push(' ');
            }
            text.push_str(word);
            column += word.chars().count() + 1;
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_every_visible_command_once_even_without_a_group() {
        let root = Cli::command().subcommand(Command::new("ungrouped"));
        let text = grouped(&root);
        for command in root.get_subcommands() {
            assert_eq!(
                text.matches(&format!("\n  {} ", command.get_name())).count(),
                usize::from(!command.is_hide_set())
            );
        }
    }

    #[test]
    fn begins_with_the_commands_for_someone_on_call() {
        let text = grouped(&Cli::command());
        let first_group = text.lines().skip(1).map_while(|line| line.split_whitespace().next());

        assert_eq!(first_group.collect::<Vec<_>>(), ["serve", "pipelines", "why", "repair", "verify"]);
    }

    #[test]
    fn wraps_descriptions_and_leaves_examples_whole() {
        let examples = "\nExamples:\n  levada one two three\n";
        assert_eq!(
            wrapped(&format!("  -a  one two three\n{examples}"), 13),
            format!("  -a  one two\n      three\n{examples}")
        );
    }
}
