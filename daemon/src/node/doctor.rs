//! Checks connector configurations without running a node: for `levada doctor`.

use super::{NodeError, external, plugins, worker};
use crate::config::Settings;
use levada_connect::{
    config_provider::Providers,
    plugin::Registry,
    validate::{self, FindingList, Policy, RawConfig},
};
use levada_env::Env;

/// Validates configurations as a node with these settings would.
pub(crate) struct Doctor {
    registry: Registry,
    providers: Providers,
    policy: Policy,
}

impl Doctor {
    /// Loads the plugins and config providers of the settings.
    pub(crate) async fn open(env: &Env, settings: &Settings) -> Result<Self, NodeError> {
        let registry = plugins::registry(env, settings).await?;
        let providers = worker::providers(env, settings)?;
        let has_broker = external::servers(env, settings).is_none();
        let policy = worker::options(env, settings, String::new(), providers.clone(), None, has_broker)?.policy;
        Ok(Self { registry, providers, policy })
    }

    /// All findings, as `/v1/connectors/{connector}/findings` returns them. It blocks on external systems, so it must
    /// not run on a runtime thread.
    pub(crate) fn examine(&self, config: &RawConfig) -> Result<FindingList, NodeError> {
        let checked =
            validate::validate(&self.registry, &worker::ConverterCatalog, &self.policy, &self.providers, config);
        let validation = checked.map_err(|error| NodeError::Config(error.to_string()))?;
        let advice = match validation.error_count() {
            0 => validate::advice(&validation.plugin, self.policy.presets(), &self.providers, config),
            _ => Vec::new(),
        };
        Ok(validation.findings(&advice))
    }
}
