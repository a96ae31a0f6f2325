//! The command line. Data goes to standard output and messages to standard error; [`CliError`] has the exit codes.

mod acls;
mod alerts;
mod args;
mod backup;
mod cluster;
mod cluster_recover;
mod complete;
mod completions;
mod config;
mod connectors;
mod cutover;
mod diagnosis;
mod dlq;
mod doctor;
mod duration;
mod endpoint;
mod freshness;
mod groups;
mod health;
mod help;
mod leftovers;
mod local_node;
mod logs;
mod mirror;
mod node_args;
mod offsets;
pub(crate) mod output;
mod pipelines;
mod plugin_host;
mod plugin_scan;
mod plugins;
mod pool;
mod prepare;
mod problems;
mod records;
mod reload;
mod remote;
mod repair;
mod restore;
mod resync;
mod schemas;
mod serve;
mod service;
mod support_bundle;
mod tasks;
#[cfg(test)]
mod tests;
mod top;
mod topics;
mod users;
mod verify;
mod verify_plan;
mod why;

use crate::connector_files::LoadError;
use args::Command;
use std::{ffi::OsString, io::Write, path::Path, process::ExitCode};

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

    /// An invalid configuration or command line.
    pub fn config(message: impl Into<String>) -> Self {
        Self { code: 2, message: message.into() }
    }

    /// A failure outside the process, such as an unreachable node.
    pub(crate) fn environment(message: impl Into<String>) -> Self {
        Self { code: 3, message: message.into() }
    }

    /// `connectors diff` or `verify` found a difference, `freshness` an incomplete table, or `repair` or `why` a problem for a person.
    fn drift(message: impl Into<String>) -> Self {
        Self { code: 4, message: message.into() }
    }

    fn unreadable(path: &Path, cause: &std::io::Error) -> Self {
        Self::config(format!("{} could not be read: {cause}", path.display()))
    }

    fn unwritable(path: &Path, cause: &dyn std::fmt::Display) -> Self {
        Self::environment(format!("{} could not be written: {cause}", path.display()))
    }

    /// Prints the message, and returns the exit code.
    fn report(self) -> u8 {
        output::say(&self.message);
        self.code
    }
}

impl From<LoadError> for CliError {
    fn from(error: LoadError) -> Self {
        Self::config(error.to_string())
    }
}

/// Runs the command line and returns the process's exit code. `--version` prints `version`.
pub fn main(arguments: impl IntoIterator<Item = OsString>, version: &'static str) -> ExitCode {
    match completions::respond() {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        Err(error) => return ExitCode::from(error.report()),
    }
    let cli = match help::parse(arguments, version) {
        Ok(cli) => cli,
        Err(error) => return help::report(&error),
    };
    // A node's catalogue depends on its settings.
    if !matches!(cli.command, Command::Serve(_)) {
        crate::catalogue::install();
    }

    let served =
        matches!(cli.command, Command::Serve(_)) || matches!(&cli.command, Command::Mirror(mirror) if mirror.serve);
    let outcome = match cli.command {
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Pipelines(arguments) => pipelines::run(&arguments),
        Command::Mirror(arguments) => mirror::run(&arguments),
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
        Command::Cutover(arguments) => cutover::run(&arguments),
        Command::Freshness(arguments) => freshness::run(&arguments),
        Command::Repair(arguments) => repair::run(&arguments),
        Command::Resync(arguments) => resync::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Health(arguments) => health::run(&arguments),
        Command::Acls(arguments) => acls::run(&arguments),
        Command::SupportBundle(arguments) => support_bundle::run(&arguments),
        Command::Context(arguments) => remote::run_context(&arguments),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Alerts(arguments) => alerts::run(&arguments),
        Command::Backup(arguments) => backup::run(&arguments),
        Command::Restore(arguments) => restore::run(&arguments),
        Command::Config(arguments) => {
            service::settings(&arguments.inputs).and_then(|settings| config::run(&arguments, &settings))
        }
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Prepare(arguments) => prepare::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Users(arguments) => users::run(&arguments),
        Command::PluginHost => plugin_host::run(),
        Command::PluginScan(arguments) => plugin_scan::run(&arguments),
    };
    let code = outcome.err().map_or(0, CliError::report);
    if served {
        let _ = std::io::stdout().flush();
        // Hung plugin code must not delay the exit (invariant 10). A library that hangs while loading holds a lock that
        // the libraries' finalizers wait for.
        levada_env::process::end(code);
    }
    ExitCode::from(code)
}
