//! Finds for which connectors this worker has all plugins, for its claims in a rebalance. It runs no plugin code.

use super::{handle::HerderHandle, plan::TaskSet};
use crate::{
    plugin::{Origin, Registry},
    stages,
    store::State,
    validate::Restrictions,
};
use levada_connector_api::Config;
use levada_env::time::{self, Duration};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The time within which a reload of the plugins is noticed.
const RELOAD_POLL: Duration = Duration::from_secs(1);

/// Whether a worker has the classes of a connector, its converters, its transforms and its predicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PluginSupport {
    /// It lacks one, or the connector's class is turned off.
    Missing,
    /// It has them, and one is in a library, a program or a jar.
    Installed,
    /// They are compiled into it. A later release's further values mean no less.
    #[serde(other)]
    BuiltIn,
}

impl PluginSupport {
    fn of(registry: &Registry, restrictions: &Restrictions, connector: &Config) -> Self {
        let plugin = registry.lookup(connector).filter(|plugin| !restrictions.disables(plugin));
        let Some(plugin) = plugin else { return Self::Missing };

        let stages = stages::external_classes(registry, connector);
        if stages.iter().any(|(kind, name)| !stages::is_installed(registry, *kind, name)) {
            return Self::Missing;
        }
        if plugin.origin == Origin::Static && stages.is_empty() { Self::BuiltIn } else { Self::Installed }
    }
}

/// This worker's support of each connector.
pub(crate) fn plugin_support(herder: &HerderHandle) -> BTreeMap<String, PluginSupport> {
    let registry = herder.view.registry();
    let support = |name: String| {
        let config = herder.view.config_of(&name).ok()?;
        Some((name, PluginSupport::of(&registry, &herder.options.policy.restrictions, &config)))
    };
    herder.view.names().into_iter().filter_map(support).collect()
}

/// Waits until `condition` holds for [`plugin_support`].
pub(crate) async fn wait_for_plugin_support(
    herder: &HerderHandle,
    condition: impl Fn(&BTreeMap<String, PluginSupport>) -> bool,
) {
    let mut configs = herder.view.config_changed.subscribe();
    loop {
        let registry = Arc::downgrade(&herder.view.registry());
        if condition(&plugin_support(herder)) {
            return;
        }

        let is_same = || registry.ptr_eq(&Arc::downgrade(&herder.view.registry()));
        while time::timeout(RELOAD_POLL, configs.changed()).await.is_err() && is_same() {}
    }
}

/// Those of `tasks` that have failed, or whose connector has.
pub(crate) fn failed_tasks(herder: &HerderHandle, tasks: &TaskSet) -> TaskSet {
    let has_failed = |(connector, number): &&(String, usize)| {
        herder.view.status(connector).is_some_and(|status| {
            let own = status.tasks.iter().filter(|(own, _)| own == number).map(|(_, task)| task);
            own.chain((*number == 0).then_some(&status.connector)).any(|one| one.state == State::Failed)
        })
    };
    tasks.iter().filter(has_failed).cloned().collect()
}
