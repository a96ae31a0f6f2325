//! Runs a built-in connector's function on a configuration that need not be stored.

use super::{error::HerderError, handle::HerderHandle};
use crate::plugin::Lifetime;
use levada_connector_api::{Config, ConnectorError};
use levada_telemetry::secrets::Masks;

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
        let body = move || {
            let config = match providers.resolve(&stored) {
                Ok(resolved) => resolved.config,
                Err(error) => return Ok(Err(HerderError::BadRequest(error.to_string()))),
            };
            let masks = Masks::of_config(&plugin.info.config_def, &config);
            let outcome = policy.admit(&plugin, &stored, config).and_then(|effective| call(&effective.config));
            Ok(outcome.map_err(|error| HerderError::Plugin(masks.masked(&error.message).into_owned())))
        };
        let outcome = self.worker.calls().call("inspect", body).await;
        outcome.map_err(|failure| HerderError::Plugin(failure.text().to_owned()))?
    }
}
