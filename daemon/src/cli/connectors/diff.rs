//! `levada connectors diff`: compares connector files with a node.

use super::{
    DiffArgs,
    deployed::{self, Deployed},
    plan::{Action, Plan},
    reveals,
    secrets::Secrets,
};
use crate::cli::{
    CliError,
    output::{Format, Output, painted, say},
    remote::Rest,
};
use crate::connector_files::{self, Definition, EmptyFiles};
use levada_connect::validate::RawConfig;
use levada_telemetry::plural::counted;
use std::path::PathBuf;

pub(super) async fn run(rest: &Rest, arguments: &DiffArgs, format: Format) -> Result<(), CliError> {
    let definitions = load(&arguments.from.files, arguments.prune)?;
    let (plans, deletions) = plan_all(rest, &definitions, arguments.prune).await?;
    let mut plans: Vec<_> = plans.into_iter().map(|(plan, _)| plan).chain(deletions).collect();
    plans.retain(|plan| plan.action != Action::Keep);
    let text = plans.iter().map(|plan| plan.render(painted())).collect::<Vec<_>>().join("\n");
    let names = plans.iter().map(|plan| plan.name.clone()).collect();
    Output { data: plans.iter().map(Plan::to_json).collect(), names, text }.print(format)?;
    if plans.is_empty() {
        say("no drift");
        return Ok(());
    }
    Err(CliError::drift(format!("{} from the files", counted(plans.len(), "connector differs", "connectors differ"))))
}

/// Loads the files. With `prune`, an empty result is an error: a wrong path is more likely than a request to delete
/// every connector.
pub(super) fn load(paths: &[PathBuf], prune: bool) -> Result<Vec<Definition>, CliError> {
    let definitions = connector_files::load(paths, EmptyFiles::Reject)?;
    if definitions.is_empty() {
        let found =
            "the files define no connector; directories are searched for *.yaml, *.yml, *.json and *.properties";
        if prune {
            return Err(CliError::config(format!(
                "{found}\n--prune would delete every connector; use `connectors delete`"
            )));
        }
        say(found);
    }
    Ok(definitions)
}

/// The result of [`compare`] for each definition, and with `prune` the deletions.
pub(super) async fn plan_all(
    rest: &Rest,
    definitions: &[Definition],
    prune: bool,
) -> Result<(Vec<(Plan, RawConfig)>, Vec<Plan>), CliError> {
    let deletions = if prune { undefined(rest, definitions).await? } else { Vec::new() };

    let mut plans = Vec::new();
    for definition in definitions {
        let old = deployed::fetch(rest, &definition.name).await?;
        plans.push(compare(rest, definition, old).await?);
    }

    reveals::add_renames(rest, &mut plans, &deletions).await?;
    Ok((plans, deletions))
}

/// The plan for one definition, and the configuration to store.
pub(super) async fn compare(
    rest: &Rest,
    definition: &Definition,
    mut old: Option<Deployed>,
) -> Result<(Plan, RawConfig), CliError> {
    let name = definition.name.as_str();
    let config = definition.with_stored_secrets(old.as_ref().map(|old| &old.config))?;
    if let Some(old) = &mut old
        && !old.confirm_secrets(rest, name, &config).await?
    {
        say(&format!(
            "{name}: secrets count as changed; comparing them needs the role admin on a node of this release"
        ));
    }
    let configs: Vec<&RawConfig> = old.iter().map(|old| &old.config).chain([&config]).collect();
    let secrets = Secrets::of(rest, &configs).await?;
    let state = definition.state.or(definition.initial_state.filter(|_| old.is_none()));

    let mut plan = Plan::new(name, old.as_ref(), &config, state, &secrets);
    if plan.action == Action::Update {
        plan.reveals = reveals::of(rest, name, &config).await?;
    }
    Ok((plan, config))
}

/// Plans the deletion of the connectors that are not in `definitions`.
async fn undefined(rest: &Rest, definitions: &[Definition]) -> Result<Vec<Plan>, CliError> {
    let mut names = deployed::names(rest).await?;
    names.retain(|name| definitions.iter().all(|definition| definition.name != *name));
    Ok(names.iter().map(|name| Plan::delete(name)).collect())
}
