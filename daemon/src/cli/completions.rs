//! `levada completions`: shell completion. The script calls this program for each completion, so that it offers the
//! current names of connectors and topics.

use super::{
    CliError,
    args::{Cli, CompletionsArgs},
    output::print,
};
use clap::{Command, CommandFactory, ValueEnum};
use clap_complete::{CompleteEnv, env::Shells};

/// The environment variable that the completion script sets. Its name is specific to Levada, because a generic name may
/// be left in a node's environment by other programs.
const VARIABLE: &str = "LEVADA_COMPLETE";

pub(super) fn run(arguments: &CompletionsArgs) -> Result<(), CliError> {
    let shell = arguments.shell.to_possible_value();
    let shells = Shells::builtins();
    let completer = shell.as_ref().and_then(|shell| shells.completer(shell.get_name()));
    let completer = completer.ok_or_else(|| CliError::config("there are no completions for this shell"))?;
    let mut script = Vec::new();
    let written = completer.write_registration(VARIABLE, "levada", "levada", "levada", &mut script);
    written.map_err(|cause| CliError::runtime(format!("the completions could not be written: {cause}")))?;
    print(&String::from_utf8_lossy(&script))
}

/// Handles a completion request from the shell. Returns false for any other invocation.
pub(super) fn respond() -> Result<bool, CliError> {
    let directory = std::env::current_dir().ok();
    let completed =
        CompleteEnv::with_factory(offered).var(VARIABLE).try_complete(std::env::args_os(), directory.as_deref());
    completed.map_err(|error| CliError::runtime(error.to_string()))
}

/// The command line without its hidden commands.
fn offered() -> Command {
    let whole = Cli::command();
    let commands: Vec<Command> = whole.get_subcommands().filter(|command| !command.is_hide_set()).cloned().collect();
    Command::new("levada").version(env!("CARGO_PKG_VERSION")).disable_help_subcommand(true).subcommands(commands)
}
