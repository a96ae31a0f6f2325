//! Creates, updates and prunes connectors. The diff is shown before anything is saved.

use super::{
    ApplyArgs, ConfigArgs, CreateArgs, Saving, Waiting, Wanted, deployed, diff,
    lifecycle::{self, Step},
    plan::{Action, Plan},
    wait,
};
use crate::cli::{
    CliError,
    output::{Cell, Format, Output, Table, Tone, clean, confirm, painted, print, say},
    remote::{Rest, decode},
};
use crate::connector_files::{Definition, parse_state, state_name};
use levada_connect::{store::TargetState, validate::RawConfig};
use levada_rest::v1::{ConnectorHealth, FindingList};
use levada_telemetry::plural::counted;
use reqwest::Method;
use serde_json::{Value as Json, json};

pub(super) async fn create(rest: &Rest, create: &CreateArgs, format: Format) -> Result<(), CliError> {
    let unknown = |name: &str| CliError::config(format!("--state {name} is unknown; use running, paused or stopped"));
    let state = create.state.as_deref().map(|name| parse_state(name).ok_or_else(|| unknown(name))).transpose()?;
    let mut created = Vec::new();
    for definition in diff::load(&create.from.files, false)? {
        let state = state.or(definition.state).or(definition.initial_state).unwrap_or_default();
        post(rest, &definition.name, &definition.with_stored_secrets(None)?, state).await?;
        created.push((definition.name, state));
    }
    wait_for_all(rest, &created, &create.waiting).await?;
    print_names(created.into_iter().map(|(name, _)| name).collect(), format)
}

pub(super) async fn apply(rest: &Rest, apply: &ApplyArgs, format: Format) -> Result<(), CliError> {
    let definitions = diff::load(&apply.from.files, apply.prune)?;
    let mut changed = Vec::new();
    for definition in &definitions {
        let state = reconcile(rest, definition, &apply.saving).await?;
        changed.extend(state.map(|state| (definition.name.clone(), state)));
    }
    let deleted = if apply.prune { prune(rest, &definitions, &apply.saving).await? } else { Vec::new() };
    wait_for_all(rest, &changed, &apply.waiting).await?;
    print_names(changed.into_iter().map(|(name, _)| name).chain(deleted).collect(), format)
}

pub(super) async fn config(rest: &Rest, arguments: &ConfigArgs, format: Format) -> Result<(), CliError> {
    let name = arguments.name.as_str();
    if arguments.set.is_empty() && arguments.remove.is_empty() {
        return show_config(rest, name, format).await;
    }
    let mut config = deployed::existing(rest, name).await?.config;
    for setting in &arguments.set {
        let (key, value) = setting
            .split_once('=')
            .ok_or_else(|| CliError::config(format!("--set {setting} has no value: write --set KEY=VALUE")))?;
        config.insert(key.trim().to_owned(), Some(value.to_owned()));
    }
    for key in &arguments.remove {
        if config.shift_remove(key.trim()).is_none() {
            return Err(CliError::config(format!("--remove {key}: {name} has no such key")));
        }
    }
    config.insert("name".to_owned(), Some(name.to_owned()));
    let definition = Definition { name: name.to_owned(), config, origin: "--set".to_owned(), ..Definition::default() };
    let Some(state) = reconcile(rest, &definition, &arguments.saving).await? else { return Ok(()) };
    wait_for_all(rest, &[(definition.name, state)], &arguments.waiting).await
}

async fn show_config(rest: &Rest, name: &str, format: Format) -> Result<(), CliError> {
    let data = rest.get(&["connectors", name, "config"]).await?;
    let mut table = Table::new(["KEY", "VALUE"]);
    for (key, value) in data.as_object().into_iter().flatten() {
        table.row([key.as_str().into(), value.as_str().unwrap_or_default().into()]);
    }
    Output { data, names: vec![name.to_owned()], text: table.render(painted()) }.print(format)
}

/// Makes a connector match its definition. Returns its state if anything was saved.
async fn reconcile(rest: &Rest, definition: &Definition, saving: &Saving) -> Result<Option<TargetState>, CliError> {
    let (plan, config) = diff::compare(rest, definition).await?;
    let name = plan.name.as_str();
    let named = |error: CliError| CliError { message: format!("{name}: {}", error.message), ..error };
    if plan.action == Action::Keep {
        say(&format!("{name} is unchanged"));
        return Ok(None);
    }
    if saving.dry_run {
        print(&plan.render(painted()))?;
        return check(rest, &config).await.map(|()| None).map_err(named);
    }
    if plan.action == Action::Create {
        post(rest, name, &config, plan.state).await.map_err(named)?;
    } else {
        approve(&plan.render(painted()), &format!("Update {name}?"), saving)?;
        update(rest, &plan, &config).await.map_err(named)?;
    }
    Ok(Some(plan.state))
}

async fn post(rest: &Rest, name: &str, config: &RawConfig, state: TargetState) -> Result<(), CliError> {
    let mut body = json!({ "name": name, "config": config });
    // Kafka Connect before 3.7 rejects the member.
    if state != TargetState::Started {
        body["initial_state"] = json!(state_name(state).to_uppercase());
    }
    rest.call(Method::POST, &["connectors"], &[], Some(&body)).await?;
    say(&format!("{name} is created"));
    warn_of_unknown_keys(rest, name).await;
    Ok(())
}

/// Updates a connector. Pauses or stops it before the configuration changes, and resumes it afterwards, so that no
/// record is processed with the wrong configuration.
async fn update(rest: &Rest, plan: &Plan, config: &RawConfig) -> Result<(), CliError> {
    let name = plan.name.as_str();
    let step = plan.state_change().map(Step::towards);
    if let Some(step) = step.filter(|step| *step != Step::Resume) {
        lifecycle::perform(rest, step, name).await?;
    }
    if !plan.changes.is_empty() {
        rest.put(&["connectors", name, "config"], Some(&json!(config))).await?;
        say(&format!("{name} is changed"));
        warn_of_unknown_keys(rest, name).await;
    }
    if step == Some(Step::Resume) {
        lifecycle::perform(rest, Step::Resume, name).await?;
    }
    Ok(())
}

/// Deletes the connectors that no file defines, and returns their names.
async fn prune(rest: &Rest, definitions: &[Definition], saving: &Saving) -> Result<Vec<String>, CliError> {
    let plans = diff::undefined(rest, definitions).await?;
    let text: String = plans.iter().map(|plan| plan.render(painted())).collect();
    if saving.dry_run || plans.is_empty() {
        return print(&text).map(|()| Vec::new());
    }
    approve(&text, &format!("Delete {}?", counted(plans.len(), "connector", "connectors")), saving)?;
    for plan in &plans {
        lifecycle::perform(rest, Step::Delete, &plan.name).await?;
    }
    Ok(plans.into_iter().map(|plan| plan.name).collect())
}

/// Shows a diff on standard error, and asks for confirmation at a terminal.
pub(super) fn approve(diff: &str, question: &str, saving: &Saving) -> Result<(), CliError> {
    eprint!("{diff}");
    if saving.yes || confirm(question)? { Ok(()) } else { Err(CliError::runtime("cancelled")) }
}

pub(super) async fn wait_for_all(
    rest: &Rest,
    connectors: &[(String, TargetState)],
    waiting: &Waiting,
) -> Result<(), CliError> {
    for (name, state) in connectors.iter().filter(|_| waiting.wait) {
        wait(rest, name, Wanted::from(*state), waiting).await?;
    }
    Ok(())
}

/// The REST API reports findings as strings without a code, so this is the one place that decodes their kind.
fn is_unknown_key(finding: &str) -> bool {
    finding.starts_with("unknown configuration key")
}

/// Connect's API silently accepts unknown keys, so Levada reports them as findings.
async fn warn_of_unknown_keys(rest: &Rest, name: &str) {
    let response = rest.get(&["v1", "connectors", name, "health"]).await.unwrap_or_default();
    let findings = decode::<ConnectorHealth>(&response).unwrap_or_default().findings;
    for finding in findings.iter().filter(|finding| is_unknown_key(finding)) {
        say(&format!("warning: {}", clean(finding)));
    }
}

/// Has the node validate a configuration, and prints the findings.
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

/// Prints the connector names in the machine-readable formats. In the table format, the messages were already printed.
fn print_names(names: Vec<String>, format: Format) -> Result<(), CliError> {
    let data: Vec<Json> = names.iter().map(|name| json!({ "name": name })).collect();
    Output { data: data.into(), names, text: String::new() }.print(format)
}
