//! Sends the requests of `levada mirror`, and prints their results.

use super::{args::MirrorArgs, files, wait};
use crate::cli::{
    CliError,
    output::{Format, Output, say},
    remote::{Rest, RestFailure, block_on, decode},
};
use levada_rest::{
    mirrors::{Definition, InvalidMirror, MirrorName},
    v1::{MirrorPlan, MirrorRemoval, MirrorRequest},
};
use levada_telemetry::plural::counted;
use reqwest::Method;
use serde_json::json;

const PATH: [&str; 2] = ["v1", "mirrors"];

fn invalid(error: InvalidMirror) -> CliError {
    CliError::config(error.to_string())
}

/// Runs `levada mirror`.
pub(in crate::cli) fn run(arguments: &MirrorArgs) -> Result<(), CliError> {
    let (rest, format) = (Rest::new(&arguments.access.target()?)?, arguments.access.output);
    if let Some(name) = &arguments.remove {
        return block_on(remove(&rest, &MirrorName::new(name).map_err(invalid)?, format));
    }
    let request = arguments.request()?;
    let unchecked = Definition::new(&request).map_err(invalid)?.plan();
    if let Some(directory) = &arguments.print {
        block_on(check(&rest, request))?;
        return files::write(directory, &unchecked, format);
    }
    let data = block_on(async { Ok(rest.call(Method::POST, &PATH, &[], Some(&json!(request))).await?) })?;
    let plan: MirrorPlan = decode(&data)?;
    say_warnings(&plan);
    let MirrorPlan { name, source, target, .. } = &plan;
    let (tables, verb) =
        (counted(plan.tables.len(), "table", "tables"), if plan.exists { "exists" } else { "was created" });
    let text = format!("Mirror {name} {verb}: {tables} from {source} to {target}\n");
    if !arguments.wait {
        let names = plan.connectors.iter().map(|connector| connector.name.clone()).collect();
        Output { data, names, text }.print(format)?;
        say(&format!("add --wait to follow it, or open {}/ui/#/mirror/{name}", rest.address()));
        return Ok(());
    }
    say(&text);
    wait::run(&rest, &plan, format)
}

fn say_warnings(plan: &MirrorPlan) {
    plan.findings.iter().filter(|finding| !finding.is_error).for_each(|finding| say(&format!("warning: {finding}")));
}

/// Runs the checks without creating anything. Files can be written without a node.
async fn check(rest: &Rest, request: MirrorRequest) -> Result<(), CliError> {
    let body = json!(MirrorRequest { dry_run: true, ..request });
    let plan: MirrorPlan = match rest.call(Method::POST, &PATH, &[], Some(&body)).await {
        Err(RestFailure::Unreachable(cause)) => {
            say(&format!("warning: the databases were not checked: {cause}"));
            return Ok(());
        }
        response => decode(&response?)?,
    };
    let errors: Vec<_> = plan.errors().map(ToString::to_string).collect();
    if !errors.is_empty() {
        return Err(CliError::config(errors.join("\n")));
    }
    say_warnings(&plan);
    Ok(())
}

async fn remove(rest: &Rest, name: &MirrorName, format: Format) -> Result<(), CliError> {
    let data = rest.call(Method::DELETE, &["v1", "mirrors", &name.to_string()], &[], None).await?;
    let removal: MirrorRemoval = decode(&data)?;
    removal.leftovers.iter().for_each(|leftover| say(&format!("warning: {leftover}")));
    let text = format!("Mirror {name} was removed; its target keeps its tables\n");
    Output { data, names: vec![removal.name], text }.print(format)
}
