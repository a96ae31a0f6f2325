//! Tests of the command tree: `docs/reference/cli.md` is generated from it, and former names still parse.

use super::args::Cli;
use clap::{Arg, Command, CommandFactory, Parser};
use std::{fmt::Write, fs, path::Path};

/// Set to write the reference instead of comparing it.
const WRITE: &str = "LEVADA_WRITE_README";
/// The rest of the page is generated.
const MARKER: &str = "<!-- Generated from the command definitions by daemon/src/cli/tests.rs. -->\n";
/// The options that are documented once: their heading, and the command whose flags they are taken from.
const SHARED: [(&str, &str); 2] = [("Connection options", "health"), ("Node options", "doctor")];

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set())
}

/// Escapes prose for a Markdown table. Code spans stay as they are.
fn escaped(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('\\', "\\\\").replace('*', "\\*").replace('<', "&lt;"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`").replace('|', "\\|")
}

fn row(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let value = argument.get_value_names().and_then(<[_]>::first).filter(|_| takes_value).map(ToString::to_string);
    let comma = if argument.get_long().is_some() { "," } else { "" };
    let short = argument.get_short().map(|short| format!("-{short}{comma}"));
    let long = argument.get_long().map(|long| format!("--{long}"));
    let name = [short, long, value].into_iter().flatten().collect::<Vec<_>>().join(" ");
    let mut text = escaped(&argument.get_help().map(ToString::to_string).unwrap_or_default());
    let choices = argument.get_possible_values();
    let choices =
        choices.iter().filter(|choice| !choice.is_hide_set()).map(|choice| format!("`{}`", choice.get_name()));
    let defaults = argument.get_default_values().iter().filter(|_| !argument.is_hide_default_value_set());
    let notes: [(&str, Vec<String>); 3] = [
        ("values", choices.collect()),
        ("default", defaults.map(|value| format!("`{}`", value.display())).collect()),
        ("variable", argument.get_env().iter().map(|name| format!("`{}`", name.display())).collect()),
    ];
    for (label, values) in notes.iter().filter(|(_, values)| takes_value && !values.is_empty()) {
        write!(text, " [{label}: {}]", values.join(", ")).unwrap();
    }
    format!("| `{name}` | {text} |\n")
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() { String::new() } else { format!("\n| Argument | Description |\n|---|---|\n{}", rows.concat()) }
}

fn section(page: &mut String, path: &str, command: &Command, shared: &[(&str, Vec<String>)]) {
    let level = if path.matches(' ').count() == 1 { "###" } else { "####" };
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let about = escaped(about.trim_end_matches('.')).replacen("\n\n", ". ", 1);
    write!(page, "\n{level} {path}\n{about}.").unwrap();
    let mut rows: Vec<String> = arguments(command).map(row).collect();
    for (heading, common) in
        shared.iter().filter(|(_, common)| common.iter().all(|row| rows.contains(row))).collect::<Vec<_>>()
    {
        rows.retain(|row| !common.contains(row));
        let heading = heading.to_lowercase();
        write!(page, " Takes the [{heading}](#{}).", heading.replace(' ', "-")).unwrap();
    }
    write!(page, "\n{}", table(&rows)).unwrap();
    let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    for paragraph in after.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
        match paragraph.strip_prefix("Examples:\n") {
            Some(lines) => write!(page, "\n```sh\n{}\n```\n", lines.trim_start().replace("\n  ", "\n")),
            None => write!(page, "\n{}\n", escaped(paragraph)),
        }
        .unwrap();
    }
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        section(page, &format!("{path} {}", child.get_name()), child, shared);
    }
}

fn reference() -> String {
    let root = Cli::command();
    let mut page = "\n## Commands\n| Command | Purpose |\n|---|---|\n".to_owned();
    let commands: Vec<&Command> = root.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    for command in &commands {
        let (name, about) = (command.get_name(), command.get_about().unwrap());
        writeln!(page, "| [`{name}`](#levada-{name}) | {} |", escaped(&about.to_string())).unwrap();
    }
    let shared = SHARED.map(|(heading, source)| {
        let is_own = |argument: &Arg| argument.is_positional() || argument.get_id() == "output";
        let all = arguments(root.find_subcommand(source).unwrap());
        let common =
            all.filter(|argument| if source == "health" { argument.is_global_set() } else { !is_own(argument) });
        (heading, common.map(row).collect::<Vec<_>>())
    });
    for (heading, rows) in &shared {
        write!(page, "\n### {heading}{}", table(rows)).unwrap();
    }
    for command in commands {
        section(&mut page, &format!("levada {}", command.get_name()), command, &shared);
    }
    page
}

#[test]
fn the_reference_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
    let page = fs::read_to_string(&path).unwrap();
    let expected = format!("{}{MARKER}{}", page.split_once(MARKER).unwrap().0, reference());
    if std::env::var_os(WRITE).is_some() {
        return fs::write(path, expected).unwrap();
    }
    assert!(page == expected, "docs/reference/cli.md is out of date; run this test with {WRITE}=1");
}

#[test]
fn the_command_tree_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn former_names_mean_the_same_and_are_hidden() {
    let parsed = |line: &str| format!("{:?}", Cli::try_parse_from(format!("levada {line}").split(' ')).unwrap());
    for (former, current) in [
        ("topics --login a --trust f", "topics --user a --ca-file f"),
        ("users list --login a --trust f", "users list --user a --ca-file f"),
        ("context add c --login a --trust f", "context add c --user a --ca-file f"),
        ("users rights", "users permissions"),
        ("dlq send c --all", "dlq resend c --all"),
        ("dlq show c --sent true", "dlq show c --resent true"),
        ("top --every 3", "top --interval 3"),
    ] {
        assert_eq!(parsed(former), parsed(current));
    }
    assert!(parsed("topics grow t -p 2").contains("Grow"));
    let reference = reference();
    for former in ["--login", "--trust", "rights", "dlq send", "--sent", "--every", "grow"] {
        assert!(!reference.contains(former), "{former}");
    }
}
