//! The child process of this crate's tests. Its built-in connectors are the file connectors and the probes.

mod probe;

use levada_connector_api::{SinkConnector, SourceConnector};
use levada_plugin_host::{NewConnector, Plugins};
use std::sync::Arc;

fn builtin() -> Plugins {
    let (mut sources, mut sinks) = (levada_connector_file::sources(), levada_connector_file::sinks());
    sources.push(|| Box::new(probe::Probe::default()) as Box<dyn SourceConnector>);
    sinks.push(|| Box::new(probe::Probe::default()) as Box<dyn SinkConnector>);
    let sources = sources.into_iter().map(|new| (new().info(), NewConnector::Source(Arc::new(move || Ok(new())))));
    let sinks = sinks.into_iter().map(|new| (new().info(), NewConnector::Sink(Arc::new(move || Ok(new())))));
    Plugins { connectors: sources.chain(sinks).collect(), stages: Vec::new() }
}

fn main() {
    levada_plugin_host::serve(builtin).expect("a connection to the test");
    levada_env::process::end(0)
}
