//! Whether a source connector writes in transactions. Validation and the start of a task decide it by the same rule.

use super::{Items, Policy};
use crate::connect::plugin::{Factory, Plugin};
use levada_connector_api::{Config, ExactlyOnceSupport, SourceConnector};

const SUPPORT: &str = "exactly.once.support";
const BOUNDARY: &str = "transaction.boundary";

impl Policy {
    /// Whether the connector's tasks write in transactions. Fails with the reason when the configuration asks for transactions
    /// that it can't have. Runs plugin code.
    pub fn uses_transactions(&self, connector: &dyn SourceConnector, config: &Config) -> Result<bool, String> {
        let reason = if !self.exactly_once_sources {
            "This worker does not have exactly-once source support enabled. Set exactly.once.source.support=enabled for the worker"
        } else if connector.exactly_once_support(config) != ExactlyOnceSupport::Supported {
            "The connector does not support exactly-once semantics with the provided configuration. Change the configuration"
        } else {
            return Ok(true);
        };
        demanding_key(config).map_or(Ok(false), |key| Err(format!("{reason}, or remove {key}.")))
    }
}

/// The key whose value can't be honoured without transactions.
fn demanding_key(config: &Config) -> Option<&'static str> {
    let demands = [(SUPPORT, "required"), (BOUNDARY, "interval"), (BOUNDARY, "connector")];
    let is_set = |key: &str, value: &str| config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value));
    demands.into_iter().find_map(|(key, value)| is_set(key, value).then_some(key))
}

/// Refuses a configuration that asks for transactions that it can't have.
pub(super) fn check(items: &mut Items, plugin: &Plugin, config: &Config, policy: &Policy) {
    let Some(key) = demanding_key(config) else { return };
    let refusal = match &plugin.factory {
        Factory::Sink(_) => Some(format!("Only source connectors have {key}; remove the key.")),
        Factory::Source(make) => match make() {
            Ok(connector) => policy.uses_transactions(&*connector, config).err(),
            Err(error) => Some(format!("The connector could not be asked about {key}: {error}")),
        },
    };
    if let Some(refusal) = refusal {
        items.error(key, config.get(key).map(String::as_str), refusal);
    }
}
