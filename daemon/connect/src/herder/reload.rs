//! Reloads `plugin.path`, and restarts this worker's instances and tasks of the connectors whose code has changed.

use super::{command::Command, error::HerderError, handle::HerderHandle};
use crate::{
    plugin::{Change, ComponentKind, Registry},
    stages,
    worker::{WorkerOptions, converter_of},
};
use levada_connector_api::Config;
use std::sync::Arc;

/// The result of a reload.
#[derive(Clone, Debug, Default)]
pub struct Reloaded {
    /// The libraries and Java plugins that have changed.
    pub changes: Vec<Change>,
    /// The connectors that restart on this worker.
    pub restarted: Vec<String>,
}

/// Scans `plugin.path` again. Returns when the restarts have begun.
pub async fn reload_plugins(herder: &HerderHandle) -> Result<Reloaded, HerderError> {
    // Run in a separate task, so that a cancelled caller cannot leave the new plugins installed without the
    // restarts.
    let herder = herder.clone();
    let reloaded = tokio::spawn(async move { reload(&herder).await }).await;
    reloaded.map_err(|cause| HerderError::Plugin(format!("the reload failed: {cause}")))?
}

async fn reload(herder: &HerderHandle) -> Result<Reloaded, HerderError> {
    let view = herder.view();
    view.wait_ready().await;
    let _turn = view.reloading.lock().await;
    let previous = view.registry();
    let Some(loader) = view.loader().cloned() else { return Ok(Reloaded::default()) };
    let loaded = Arc::clone(&loader).load(Arc::clone(&previous)).await;
    let (next, changes) = loaded.map_err(|error| HerderError::Plugin(error.to_string()))?;
    let next = Arc::new(next);
    *view.registry.write() = Arc::clone(&next);
    for Change { path, kind, reason, .. } in &changes {
        tracing::info!(path = %path.display(), change = kind.name(), reason, "plugin reloaded");
    }
    // List the connectors after the swap, so that none starts from the old registry unnoticed.
    let mut names = view.names();
    names.retain(|name| {
        view.config_of(name)
            .is_ok_and(|config| previous.differs_for(&next, &config, &components(&next, &config, &herder.options)))
    });
    let restarted = herder.request(|reply| Command::PluginsChanged { names, reply }).await?;
    let _ = tokio::task::spawn_blocking(move || loader.save_cache()).await;
    Ok(Reloaded { changes, restarted })
}

/// The classes of a connector's transforms, predicates and converters that are not built in.
fn components(registry: &Registry, config: &Config, options: &WorkerOptions) -> Vec<(ComponentKind, String)> {
    let config = &stages::selected(registry, config);
    let mut classes = Vec::new();
    for (list, kind) in [("transforms", ComponentKind::Transformation), ("predicates", ComponentKind::Predicate)] {
        let types = levada_transforms::aliases(config, list).into_iter();
        let types = types.filter_map(|alias| config.get(&format!("{list}.{alias}.type")));
        classes.extend(types.map(|class| (kind, class.trim().to_owned())));
    }
    for (key, default, kind) in [
        ("key.converter", &options.key_converter, ComponentKind::Converter),
        ("value.converter", &options.value_converter, ComponentKind::Converter),
        ("header.converter", &options.header_converter, ComponentKind::HeaderConverter),
    ] {
        let (class, own) = converter_of(config, key, default);
        classes.push((kind, stages::selected_converter(registry, kind, &class, &own).0));
    }
    classes.retain(|(kind, class)| !stages::is_built_in(*kind, class));
    classes
}
