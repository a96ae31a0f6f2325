//! `levada plugin-host`: the child process in which a library or a built-in connector runs.

use super::CliError;
use levada_connect::plugin::{Factory, Registry};
use levada_plugin_host::{NewConnector, Plugins};

pub(super) fn run() -> Result<(), CliError> {
    levada_plugin_host::serve(builtin).map_err(|cause| {
        CliError::runtime(format!("plugin-host has no working connection to a node, which runs it itself: {cause}"))
    })?;
    // Plugin code that hangs must not keep the process alive.
    levada_env::process::end(0)
}

fn builtin() -> Plugins {
    let mut registry = Registry::default();
    crate::node::builtin(&mut registry);
    let connectors = registry.plugins().iter().map(|plugin| {
        let new = match plugin.factory.clone() {
            Factory::Source(new) => NewConnector::Source(new),
            Factory::Sink(new) => NewConnector::Sink(new),
        };
        (plugin.info.clone(), new)
    });
    Plugins { connectors: connectors.collect(), stages: Vec::new() }
}
