//! The connectors that this node knows: those compiled in, and those of `plugin.path`.

use super::NodeError;
use crate::config::{Key, List, Settings, keys};
use levada_connect::{
    plugin::{Factory, Hangs, Origin, Placement, Plugin, Registry, Scanned, Scanner, add_libraries},
    task::AbandonedThreads,
    worker::PluginCalls,
};
#[cfg(any(feature = "postgres", feature = "sql"))]
use levada_connector_kit::jdbc;
use levada_env::{Disk, Env};
use std::{path::PathBuf, sync::Arc, time::Duration};

/// The key that keeps libraries which hang from being loaded again.
const HANGS: &str = keys::worker::PLUGIN_PATH_HANGS.name;

/// Fills the registry once, at start. A library gets its time to be looked at and its time to be loaded; when one hangs
/// in this process, the process starts anew without it. So this comes before anything that a start would have to undo.
pub(super) async fn registry(env: &Env, settings: &Settings) -> Result<Registry, NodeError> {
    let mut registry = Registry::default();
    builtin(&mut registry);
    levada_connector_kit::use_data_directory(PathBuf::from(settings.get(keys::node::DATA_DIR)));
    #[cfg(feature = "s3")]
    levada_connector_s3::use_instance_metadata(settings.get(keys::worker::AWS_INSTANCE_METADATA));
    let paths = |key: Key<List>| -> Vec<PathBuf> { settings.get(key).into_iter().map(PathBuf::from).collect() };
    let directories = paths(keys::worker::PLUGIN_PATH);
    if !directories.is_empty() {
        let (disk, timeout) = (env.disk.clone(), settings.get(keys::worker::PLUGIN_SCAN_TIMEOUT_MS));
        let dylib = settings.get(keys::worker::PLUGIN_PLACEMENT) == "dylib";
        let placement = if dylib { Placement::Dylib } else { Placement::Unset };
        let found = tokio::task::spawn_blocking(move || libraries(&*disk, &directories, timeout)).await;
        let found = found.unwrap_or_else(|cause| {
            tracing::error!(%cause, "plugin.path could not be looked through");
            Vec::new()
        });
        let mut known = paths(keys::worker::PLUGIN_PATH_HANGS);
        // No thread of a hanging load is left behind: it ends with the process.
        let calls = PluginCalls::of_scan(Arc::new(AbandonedThreads::new(usize::MAX)), timeout);
        if let Err(hangs) = add_libraries(&mut registry, found, placement, &known, &calls).await {
            known.push(hangs.0.clone());
            return Err(start_anew(&known, &hangs));
        }
    }
    tell(&registry);
    // A misspelled name would leave the class on.
    let key = keys::worker::CONNECTOR_CLASSES_DISABLED;
    let is_known = |name: &String| registry.plugins().iter().any(|plugin| plugin.is_called(name));
    if let Some(unknown) = settings.get(key).into_iter().find(|name| !is_known(name)) {
        let text =
            format!("worker.{} has `{unknown}`, which is not a connector class; `levada plugins` lists them", key.name);
        return Err(NodeError::Config(text));
    }
    Ok(registry)
}

/// Replaces this process by a new one that does not load `known`; comes back only when that can't be done. Must not log
/// before it has: see [`Hangs`].
fn start_anew(known: &[PathBuf], hangs: &Hangs) -> NodeError {
    let fix = "take the library out of plugin.path";
    // A list's items are parted by commas.
    let names: Option<Vec<&str>> = known.iter().map(|path| path.to_str().filter(|path| !path.contains(','))).collect();
    let Some(names) = names else { return NodeError::Environment(format!("{hangs}; {fix}")) };
    let cause = levada_env::process::start_anew(["--set".to_owned(), format!("worker.{HANGS}={}", names.join(","))]);
    NodeError::Environment(format!("{hangs}, and the process could not restart without it: {cause}; {fix}"))
}

fn libraries(disk: &dyn Disk, directories: &[PathBuf], timeout: Duration) -> Vec<Scanned> {
    match levada_env::process::current_program() {
        Ok(program) => Scanner { program, timeout }.scan(disk, directories),
        Err(cause) => {
            tracing::error!(%cause, "plugin.path is not looked through: this program is not found");
            Vec::new()
        }
    }
}

fn tell(registry: &Registry) {
    for plugin in registry.plugins() {
        if let Origin::Library(path) = &plugin.origin {
            tracing::info!(class = plugin.info.class, version = plugin.info.version, path = %path.display(), "plugin");
        }
    }
    for other in registry.superseded() {
        tracing::info!(class = other.class, version = other.version, origin = ?other.origin, by = ?other.by, "superseded plugin");
    }
    for skipped in registry.refused() {
        tracing::warn!(path = %skipped.path.display(), reason = skipped.reason, "skipped a library that is not a plugin");
    }
}

/// The databases of the JDBC-compatible classes in this build.
#[cfg(any(feature = "postgres", feature = "sql"))]
struct Databases;

#[cfg(any(feature = "postgres", feature = "sql"))]
impl jdbc::Drivers for Databases {
    const ALL: &'static [&'static dyn jdbc::Driver] = &[
        #[cfg(feature = "postgres")]
        &levada_connector_postgres::PostgresDriver,
        #[cfg(feature = "sql")]
        &levada_connector_sql::SqlDriver,
    ];
}

pub(crate) fn builtin(registry: &mut Registry) {
    let sources = levada_connector_file::sources().into_iter();
    let sinks = levada_connector_file::sinks().into_iter();
    #[cfg(feature = "http")]
    let (sources, sinks) =
        (sources.chain(levada_connector_http::sources()), sinks.chain(levada_connector_http::sinks()));
    #[cfg(feature = "iceberg")]
    let sinks = sinks.chain(levada_connector_iceberg::sinks());
    #[cfg(feature = "postgres")]
    let sources =
        sources.chain([(|| Box::new(levada_connector_postgres::PostgresSource::default())) as jdbc::NewSource]);
    #[cfg(any(feature = "postgres", feature = "sql"))]
    let (sources, sinks) = (sources.chain(jdbc::sources::<Databases>()), sinks.chain(jdbc::sinks::<Databases>()));
    #[cfg(feature = "s3")]
    let (sources, sinks) = (sources.chain(levada_connector_s3::sources()), sinks.chain(levada_connector_s3::sinks()));
    for make in sources {
        let (info, factory) = (make().info(), Factory::Source(Arc::new(move || Ok(make()))));
        registry.add(Plugin { info, factory, origin: Origin::Static });
    }
    for make in sinks {
        let (info, factory) = (make().info(), Factory::Sink(Arc::new(move || Ok(make()))));
        registry.add(Plugin { info, factory, origin: Origin::Static });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_alias_finds_its_connector() {
        let mut registry = Registry::default();
        builtin(&mut registry);
        for plugin in registry.plugins() {
            for alias in &plugin.info.aliases {
                let found = registry.find(alias).map(|found| &found.info.class);
                assert_eq!(found, Some(&plugin.info.class), "{alias}");
            }
        }
    }
}
