//! Creates connectors from files, and changes configurations; people see the difference before it is saved.

use super::{ApplyArgs, ConfigArgs, CreateArgs, Files, Saving, Wanted, diff::difference, file, wait};
use crate::cli::{
    CliError, config as configuration,
    output::{Cell, Format, Output, Table, Tone, clean, painted, print, say},
    remote::{Rest, decode},
};
use levada_connect::validate::RawConfig;
use levada_rest::{
    parse_config,
    v1::{ConnectorHealth, FindingList},
};
use levada_telemetry::plural::counted;
use reqwest::Method;
use serde_json::{Value as Json, json};
use std::io::{self, IsTerminal, Read, Write};

/// Configurations larger than this are none.
const LARGEST: u64 = 16 << 20;

pub(super) async fn create(rest: &Rest, create: &CreateArgs, format: Format) -> Result<(), CliError> {
    let mut made = Vec::new();
    for (name, config) in read(&create.from)? {
        let mut body = json!({ "name": name, "config": config });
        if let Some(state) = &create.state {
            body["initial_state"] = json!(state.to_uppercase());
        }
        rest.call(Method::POST, &["connectors"], &[], Some(&body)).await?;
        say(&format!("{name} is created"));
        warn_of_unknown_keys(rest, &name).await;
        made.push(name);
    }
    let rests = create.state.as_ref().is_some_and(|state| !state.eq_ignore_ascii_case("running"));
    if create.waiting.wait && !rests {
        for name in &made {
            wait(rest, name, Wanted::Running, &create.waiting).await?;
        }
    }
    names(&made, format)
}

pub(super) async fn apply(rest: &Rest, apply: &ApplyArgs, format: Format) -> Result<(), CliError> {
    let mut changed = Vec::new();
    for (name, config) in read(&apply.from)? {
        let old = stored(rest, &name).await?;
        if save(rest, &name, old.as_ref(), &config, &apply.saving).await? {
            changed.push(name);
        }
    }
    if apply.waiting.wait && !apply.saving.dry_run {
        for name in &changed {
            wait(rest, name, Wanted::Running, &apply.waiting).await?;
        }
    }
    names(&changed, format)
}

pub(super) async fn config(rest: &Rest, config: &ConfigArgs, format: Format) -> Result<(), CliError> {
    let name = config.name.as_str();
    if config.set.is_empty() && config.remove.is_empty() {
        return show_config(rest, name, format).await;
    }
    let old = stored(rest, name).await?;
    let old = old.ok_or_else(|| CliError::runtime(format!("there is no connector {name}")))?;
    let mut new = old.clone();
    for setting in &config.set {
        let (key, value) = setting
            .split_once('=')
            .ok_or_else(|| CliError::config(format!("--set {setting} has no value: write --set KEY=VALUE")))?;
        new.insert(key.trim().to_owned(), Some(value.to_owned()));
    }
    for key in &config.remove {
        if new.shift_remove(key.trim()).is_none() {
            return Err(CliError::config(format!("--remove {key}: {name} has no such key")));
        }
    }
    if save(rest, name, Some(&old), &new, &config.saving).await? && config.waiting.wait && !config.saving.dry_run {
        wait(rest, name, Wanted::Running, &config.waiting).await?;
    }
    Ok(())
}

async fn show_config(rest: &Rest, name: &str, format: Format) -> Result<(), CliError> {
    let data = rest.get(&["connectors", name, "config"]).await?;
    let mut table = Table::new(["KEY", "VALUE"]);
    for (key, value) in data.as_object().into_iter().flatten() {
        table.row([key.as_str().into(), value.as_str().unwrap_or_default().into()]);
    }
    Output { data, names: vec![name.to_owned()], text: table.render(painted()) }.print(format)
}

async fn stored(rest: &Rest, name: &str) -> Result<Option<RawConfig>, CliError> {
    match rest.get(&["connectors", name, "config"]).await {
        Err(failure) if failure.is_not_found() => Ok(None),
        Err(failure) => Err(failure.into()),
        Ok(config) => parse_config(config).map(Some).map_err(|error| CliError::runtime(error.message())),
    }
}

/// Shows the difference and saves the new configuration; whether there was anything to save, and nobody said no.
async fn save(
    rest: &Rest,
    name: &str,
    old: Option<&RawConfig>,
    new: &RawConfig,
    saving: &Saving,
) -> Result<bool, CliError> {
    // The worker adds the name by itself.
    let mut new = new.clone();
    new.insert("name".to_owned(), Some(name.to_owned()));
    let changes = difference(old.unwrap_or(&RawConfig::new()), &new, painted());
    if changes.is_empty() {
        say(&format!("{name} is unchanged"));
        return Ok(false);
    }
    if saving.dry_run {
        print(&format!("{name}\n{changes}"))?;
        return check(rest, &new).await.map(|()| false);
    }
    if old.is_some() {
        eprint!("{changes}");
        if !saving.yes && !agrees(&format!("Save this configuration of {name}?"))? {
            return Err(CliError::runtime(format!("nothing was saved of {name}")));
        }
    }
    rest.put(&["connectors", name, "config"], Some(&json!(new))).await?;
    say(&format!("{name} is {}", if old.is_some() { "changed" } else { "created" }));
    warn_of_unknown_keys(rest, name).await;
    Ok(true)
}

/// Connect's API accepts unknown keys without a word. A worker of Apache Kafka does not report them either.
async fn warn_of_unknown_keys(rest: &Rest, name: &str) {
    let response = rest.get(&["v1", "connectors", name, "health"]).await.unwrap_or_default();
    let findings = decode::<ConnectorHealth>(&response).unwrap_or_default().findings;
    for finding in findings.iter().filter(|finding| finding.starts_with("unknown configuration key")) {
        say(&format!("warning: {}", clean(finding)));
    }
}

/// Asks the node what it makes of a configuration; errors end the command.
async fn check(rest: &Rest, config: &RawConfig) -> Result<(), CliError> {
    let class = config.get("connector.class").cloned().flatten();
    let class = class.ok_or_else(|| CliError::config("the configuration has no connector.class"))?;
    let found =
        rest.put(&["v1", "connector-plugins", class.trim(), "config", "validate"], Some(&json!(config))).await?;
    let mut table = Table::new(["FINDING", "KEY", "MESSAGE"]);
    let FindingList { findings, error_count, .. } = decode(&found)?;
    for finding in &findings {
        let tone = if finding.severity == "error" { Tone::Bad } else { Tone::Warning };
        let key = finding.key.as_deref().unwrap_or("-");
        table.row([Cell::toned(&finding.severity, tone), key.into(), finding.message.as_str().into()]);
    }
    if !findings.is_empty() {
        print(&table.render(painted()))?;
    }
    match error_count {
        0 => Ok(()),
        count => Err(CliError::config(format!("{}; nothing would be saved", counted(count, "error", "errors")))),
    }
}

/// Asks a person. Programs are not asked: they have said what they want.
fn agrees(question: &str) -> Result<bool, CliError> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(true);
    }
    eprint!("{question} [y/N] ");
    let _ = io::stderr().flush();
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|cause| CliError::runtime(format!("standard input: {cause}")))?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

fn read(from: &Files) -> Result<Vec<(String, RawConfig)>, CliError> {
    let mut all = Vec::new();
    for path in &from.files {
        let (shown, text) = if path.as_os_str() == "-" {
            let mut text = String::new();
            let read = io::stdin().lock().take(LARGEST).read_to_string(&mut text);
            ("standard input".to_owned(), read.map(|_| text))
        } else {
            (path.display().to_string(), configuration::read(path))
        };
        let text = text.map_err(|cause| CliError::config(format!("{shown} could not be read: {cause}")))?;
        let found = file::parse_all(&text).map_err(|reason| CliError::config(format!("{shown}: {reason}")))?;
        all.extend(found);
    }
    Ok(all)
}

/// Programs get the names; people have been told already.
fn names(names: &[String], format: Format) -> Result<(), CliError> {
    if format == Format::Table {
        return Ok(());
    }
    let data: Vec<Json> = names.iter().map(|name| json!({ "name": name })).collect();
    Output { data: data.into(), names: names.to_vec(), text: String::new() }.print(format)
}
