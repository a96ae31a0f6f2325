//! The command line. stdout is data, stderr is talk; exit codes: 0 fine, 1 a failure while running, 2 a wrong
//! configuration or command line, 3 the environment (address taken, directory not writable).

mod acls;
mod args;
mod cluster;
mod cluster_recover;
mod complete;
mod completions;
mod config;
mod connectors;
mod dlq;
mod doctor;
mod endpoint;
mod groups;
mod logs;
mod offsets;
mod output;
mod plugin_scan;
mod plugins;
mod records;
mod reload;
mod remote;
mod renamed_loggers;
mod schemas;
mod serve;
mod tasks;
mod top;
mod topics;
mod users;
mod why;

use args::{Cli, Command};
use clap::Parser;
use std::{ffi::OsString, io::Write, process::ExitCode};

/// Why a command failed: one line for each cause, and the exit code.
#[derive(Debug)]
pub struct CliError {
    code: u8,
    message: String,
}

impl CliError {
    /// A failure while running.
    pub fn runtime(message: impl Into<String>) -> Self {
        Self { code: 1, message: message.into() }
    }

    /// A wrong configuration.
    pub fn config(message: impl Into<String>) -> Self {
        Self { code: 2, message: message.into() }
    }

    /// Something outside of the process.
    pub(crate) fn environment(message: impl Into<String>) -> Self {
        Self { code: 3, message: message.into() }
    }

    /// Tells people, and gives the exit code.
    fn told(self) -> u8 {
        output::say(&self.message);
        self.code
    }
}

/// Runs the command line and gives the process's exit code.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    match completions::answer() {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        Err(error) => return ExitCode::from(error.told()),
    }
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version are answers, the rest are mistakes; clap knows where each is printed.
            let code = if error.use_stderr() { 2 } else { 0 };
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    let served = matches!(cli.command, Command::Serve(_));
    let outcome = match cli.command {
        Command::Serve(arguments) => {
            levada_env::process::raise_open_files_limit();
            serve::run(&arguments)
        }
        Command::Connectors(arguments) => connectors::run(&arguments),
        Command::Tasks(arguments) => tasks::run(&arguments),
        Command::Offsets(arguments) => offsets::run(&arguments),
        Command::Plugins(arguments) => plugins::run(&arguments),
        Command::Topics(arguments) => topics::run(&arguments),
        Command::Groups(arguments) => groups::run(&arguments),
        Command::Schemas(arguments) => schemas::run(&arguments),
        Command::Produce(arguments) => records::produce(&arguments),
        Command::Consume(arguments) => records::consume(&arguments),
        Command::Dlq(arguments) => dlq::run(&arguments),
        Command::Logs(arguments) => logs::run(&arguments),
        Command::Why(arguments) => why::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Context(arguments) => remote::run_context(&arguments),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Config(arguments) => config::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Users(arguments) => users::run(&arguments),
        Command::PluginScan(arguments) => plugin_scan::run(&arguments),
    };
    let code = outcome.err().map_or(0, CliError::told);
    if served {
        let _ = std::io::stdout().flush();
        // What hangs in plugin code must not hold up the end of the process (invariant 10): a library that hangs while
        // it is loaded holds a lock that the end routines of libraries wait for.
        levada_env::process::end(code);
    }
    ExitCode::from(code)
}
