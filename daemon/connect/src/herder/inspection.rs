//! Runs a connector's function outside its tasks.

use super::{error::HerderError, handle::HerderHandle};
use crate::{
    config_provider::Resolved,
    plugin::{Factory, Lifetime},
};
use levada_connector_api::{Config, ConnectorError};
use levada_telemetry::secrets::{self, Masks};

impl HerderHandle {
    /// Passes `call` the configuration as a task would get it, after the same checks. The call may block, and has the timeout of
    /// a plugin call. The error has no secret (invariant 12).
    pub async fn inspect<T: Send + 'static>(
        &self,
        stored: &Config,
        call: impl FnOnce(&Config) -> Result<T, ConnectorError> + Send + 'static,
    ) -> Result<T, HerderError> {
        let plugin = self.view.registry().placed(stored, Lifetime::Request);
        let plugin = plugin.map_err(|error| HerderError::BadRequest(error.to_string()))?;
        let (providers, policy, mut stored) =
            (self.options.providers.clone(), self.options.policy.clone(), stored.clone());
        stored.extend(self.redaction_state(&stored).await?);
        let calls = self.worker.calls().in_placement(plugin.placement);
        let body = move || {
            let config = match providers.resolve(&stored) {
                Ok(resolved) => resolved.config,
                Err(error) => return Ok(Err(HerderError::BadRequest(error.to_string()))),
            };
            let masks = Masks::of_config(&plugin.info.config_def, &config);
            let outcome = policy.admit(&plugin, &stored, config).and_then(|effective| call(&effective.config));
            Ok(outcome.map_err(|error| HerderError::Plugin(masks.masked(&error.message).into_owned())))
        };
        let outcome = calls.call("inspect", body).await;
        outcome.map_err(|failure| HerderError::Plugin(failure.text().to_owned()))?
    }

    /// Runs connector code with the configuration that its tasks would get. `None` if it lacks the extension calls.
    pub(super) async fn call_connector<T: Send + 'static>(
        &self,
        name: &str,
        read: impl FnOnce(&Factory, &Config, &Resolved) -> Result<Option<T>, ConnectorError> + Send + 'static,
    ) -> Result<Option<T>, HerderError> {
        let stored = self.view.config_of(name)?;
        let plugin = self.view.registry().for_checks(&stored).ok();
        let Some(plugin) = plugin.filter(|plugin| plugin.has_extensions()) else { return Ok(None) };

        let calls = self.worker.calls().in_placement(plugin.placement);
        let options = self.options.clone();
        let run = move || {
            let resolved =
                options.providers.resolve(&stored).map_err(|error| ConnectorError::config(error.to_string()))?;
            secrets::add_config(&plugin.info.config_def, &resolved.config);
            let admitted = options.policy.admit(&plugin, &stored, resolved.config.clone())?;
            read(&plugin.factory, &admitted.config, &resolved)
        };
        let outcome = calls.call("check", run).await;
        outcome.map_err(|failure| HerderError::Plugin(secrets::masked(failure.text()).into_owned()))
    }
}
