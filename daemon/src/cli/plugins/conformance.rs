//! `levada plugins test`: loads a copy of a plugin as a node would, and runs the conformance suite on one class.

use super::{
    package::Package,
    suite::{self, SuiteArgs},
};
use crate::{
    cli::{CliError, output::Output, remote::block_on},
    config::{Inputs, Settings, all_keys},
    node,
};
use clap::Args;
use levada_connect::plugin::{Component, ComponentKind, Loader, Plugin, PluginSettings, Registry};
use levada_env::RealDisk;
use serde_json::json;
use std::{
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    sync::Arc,
};

/// `levada plugins test`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "The plugin runs with this configuration, and a sink writes test records. No node is needed.
With --set preset=changes, a Python sink gets them as inserts into a table.

Examples:
  levada plugins test . --set file=/tmp/in --set topic=t --feed 'date >> /tmp/in'
  levada plugins test libacme.so --class acme.Sink --set file=/tmp/out --read 'cat /tmp/out'")]
pub(in crate::cli) struct TestArgs {
    /// Anything that `levada plugins install` accepts
    #[arg(default_value = ".")]
    pub plugin: PathBuf,

    /// The source, sink or transform to test, if the plugin has several
    #[arg(long)]
    pub class: Option<String>,

    #[command(flatten)]
    pub suite: SuiteArgs,
}

enum Subject<'a> {
    Connector(&'a Plugin),
    Transform(&'a Component),
}

pub(super) fn run(arguments: &TestArgs) -> Result<Output, CliError> {
    let directory = tempfile::tempdir()
        .map_err(|cause| CliError::environment(format!("could not create a temporary directory: {cause}")))?;
    let registry = load(&arguments.plugin, directory.path())?;
    let (class, subject) = select(&registry, arguments.class.as_deref())?;

    // The suite is the one of Rust tests, so it reports a failure by panicking.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| match subject {
        Subject::Connector(plugin) => suite::connector(plugin, &arguments.suite),
        Subject::Transform(component) => Ok(suite::transform(component, &arguments.suite)),
    }));
    panic::set_hook(hook);

    let notes = outcome.map_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let reason = formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or_default();
        CliError::runtime(format!("{class} failed: {reason}"))
    })??;

    let text = format!("{class} passed.\n  {}\n", notes.join("\n  "));
    Ok(Output { data: json!({ "class": class, "notes": notes }), names: vec![class.to_owned()], text })
}

fn load(plugin: &Path, directory: &Path) -> Result<Registry, CliError> {
    let unusable = |reason: String| CliError::runtime(format!("{} cannot be loaded: {reason}", plugin.display()));
    let disk = Arc::new(RealDisk::new());
    let package = Package::open(&*disk, plugin)?;
    package.copy_to(&*disk, &directory.join(&package.name)).map_err(|error| unusable(error.to_string()))?;

    let inputs = Inputs { environment: java_variables(), ..Inputs::default() };
    let defaults = Settings::resolve(&all_keys(), &inputs).map_err(|error| CliError::config(error.to_string()))?;
    let settings = PluginSettings {
        path: vec![directory.to_owned()],
        cache_file: directory.join(".cache"),
        ..node::plugin_settings(&defaults)
    };
    let loader = Loader::new(settings, disk, &Registry::default());
    let (registry, _) = block_on(async { loader.load(Arc::default()).await.map_err(|it| unusable(it.to_string())) })?;

    let is_empty = registry.plugins().is_empty() && registry.components().is_empty();
    match registry.skipped().first() {
        Some(skipped) if is_empty => Err(unusable(skipped.reason.clone())),
        _ => Ok(registry),
    }
}

/// The variables that choose a JVM and its host, as they would for a node.
fn java_variables() -> Vec<(String, String)> {
    let names = ["COMMAND", "HOST", "OPTIONS"].map(|setting| format!("LEVADA_WORKER_PLUGIN_JAVA_{setting}"));
    names.into_iter().filter_map(|name| levada_env::process::variable(&name).map(|value| (name, value))).collect()
}

fn select<'a>(registry: &'a Registry, wanted: Option<&str>) -> Result<(&'a str, Subject<'a>), CliError> {
    let connectors = registry.plugins().iter().map(|plugin| (plugin.info.class.as_str(), Subject::Connector(plugin)));
    let transforms = registry.components().iter().filter(|component| component.kind == ComponentKind::Transformation);
    let transforms = transforms.map(|component| (component.class.as_str(), Subject::Transform(component)));

    let mut subjects: Vec<_> = connectors.chain(transforms).collect();
    let classes: Vec<_> = subjects.iter().map(|(class, _)| *class).collect();
    subjects.retain(|(class, _)| wanted.is_none_or(|wanted| *class == wanted));

    match subjects.pop() {
        Some(only) if subjects.is_empty() => Ok(only),
        _ if classes.is_empty() => Err(CliError::runtime("the plugin has no source, sink or transform".to_owned())),
        _ => Err(CliError::config(format!("pass --class with one of {}", classes.join(", ")))),
    }
}
