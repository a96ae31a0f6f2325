//! `levada config`: every key with its effective value and its origin.

use super::{
    CliError,
    node_args::{ConfigArgs, Inputs as Flags, Output},
    output,
};
use crate::{
    config::{ConfigFile, Inputs, Settings, Source, USUAL_FILE, all_keys, redacted},
    input_file::{not_utf8, read_regular},
};
use serde_json::json;
use std::{
    fmt::Write as _,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

pub(super) fn run(arguments: &ConfigArgs, settings: &Settings) -> Result<(), CliError> {
    for warning in settings.warnings() {
        eprintln!("levada: {warning}");
    }
    print(settings, arguments.output, arguments.changed)
}

/// The effective configuration from flags, environment and file.
pub(super) fn settings(flags: &Flags) -> Result<Settings, CliError> {
    let environment: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("LEVADA_"))
        .collect();
    let mut named = flags.config.clone();
    if named.is_empty() {
        named.extend(
            environment.iter().filter(|(name, _)| name == "LEVADA_CONFIG").map(|(_, path)| PathBuf::from(path)),
        );
    }
    let mut files = Vec::new();
    for path in &named {
        files.push(config_file(path).map_err(|cause| CliError::unreadable(path, &cause))?);
    }
    if named.is_empty() {
        match config_file(Path::new(USUAL_FILE)) {
            Ok(file) => files.push(file),
            Err(cause) if cause.kind() == ErrorKind::NotFound => {}
            Err(cause) => return Err(CliError::unreadable(Path::new(USUAL_FILE), &cause)),
        }
    }
    let inputs = Inputs { files, environment, flags: flag_values(flags)? };
    Settings::resolve(&all_keys(), &inputs).map_err(|error| CliError::config(error.to_string()))
}

/// Java writes properties files in ISO 8859-1.
fn config_file(path: &Path) -> io::Result<ConfigFile> {
    let text = match String::from_utf8(read_regular(path)?) {
        Ok(text) => text,
        Err(other) if path.extension().is_some_and(|extension| extension == "properties") => {
            other.as_bytes().iter().copied().map(char::from).collect()
        }
        Err(_) => return Err(not_utf8()),
    };
    Ok(ConfigFile { name: path.display().to_string(), text })
}

fn flag_values(flags: &Flags) -> Result<Vec<(String, String, String)>, CliError> {
    let mut values = Vec::new();
    for setting in &flags.set {
        let (key, value) = setting
            .split_once('=')
            .ok_or_else(|| CliError::config(format!("--set {setting} has no value: write --set KEY=VALUE")))?;
        values.push(("--set".to_owned(), key.trim().to_owned(), value.to_owned()));
    }
    // The dedicated flags come last, so that they override --set.
    let mut own = |flag: &str, key: &str, value: Option<&String>| {
        values.extend(value.map(|value| (flag.to_owned(), key.to_owned(), value.clone())));
    };
    own("--data-dir", "node.data.dir", flags.data_dir.as_ref());
    own("--kafka-listen", "broker.listeners", flags.kafka_listen.as_ref());
    own("--rest-listen", "worker.listeners", flags.rest_listen.as_ref());
    own("--join", "node.join", flags.join.as_ref());
    own("--initial-nodes", "node.initial.nodes", flags.initial_nodes.as_ref());
    own("--connectors", "node.connectors.dir", flags.connectors.as_ref());
    own("--tiered-storage", "node.tiered.storage", flags.tiered_storage.as_ref());
    own("--join-secret", "node.join.secret", flags.join_secret.as_ref());
    let plugin_path = (!flags.plugin_path.is_empty()).then(|| flags.plugin_path.join(","));
    own("--plugin-path", "worker.plugin.path", plugin_path.as_ref());
    Ok(values)
}

/// Writes the configuration to stdout.
pub(super) fn print(settings: &Settings, output: Output, changed: bool) -> Result<(), CliError> {
    let shown: Vec<_> = settings
        .iter()
        .filter(|(_, _, setting)| !changed || setting.source != Source::Default)
        .map(|(table, name, setting)| {
            (format!("{table}.{name}"), redacted(name, &setting.value), setting.source.to_string())
        })
        .collect();
    let mut text = String::new();
    match output {
        Output::Json => {
            let all: serde_json::Map<_, _> = shown
                .into_iter()
                .map(|(key, value, source)| (key, json!({ "value": value, "source": source })))
                .collect();
            text = format!("{:#}\n", serde_json::Value::Object(all));
        }
        Output::Table => {
            let widest = |of: fn(&(String, &str, String)) -> usize| shown.iter().map(of).max().unwrap_or_default();
            let keys = widest(|(key, ..)| key.chars().count());
            let values = widest(|(_, value, _)| value.chars().count()).min(60);
            for (key, value, source) in &shown {
                // Writing to a String cannot fail.
                let _ = writeln!(text, "{key:keys$}  {value:values$}  {source}");
            }
        }
    }
    output::print(&text)
}
