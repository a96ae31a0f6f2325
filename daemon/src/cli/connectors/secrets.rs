//! Decides which values of a configuration the CLI must not print (invariant 12).

use crate::cli::{
    CliError,
    remote::{Rest, RestFailure},
};
use levada_connect::validate::RawConfig;
use levada_connector_api::config::HIDDEN;
use levada_telemetry::credentials::is_hidden;
use std::collections::BTreeSet;

/// The keys that plugins declare as passwords.
#[derive(Debug, Default)]
pub(in crate::cli) struct Secrets {
    pub(in crate::cli) declared: BTreeSet<String>,
}

impl Secrets {
    /// Asks the node for the password keys of the classes in `configs`. A class that the node lacks contributes no
    /// keys.
    pub(in crate::cli) async fn of(rest: &Rest, configs: &[&RawConfig]) -> Result<Self, CliError> {
        let classes = configs.iter().filter_map(|config| config.get("connector.class")?.as_deref());
        let mut declared = BTreeSet::new();
        for class in classes.map(str::trim).collect::<BTreeSet<_>>() {
            let keys = match rest.get(&["connector-plugins", class, "config"]).await {
                Err(RestFailure::Rejected { status, .. }) if matches!(status.as_u16(), 400 | 404) => continue,
                response => response?,
            };
            let passwords = keys.as_array().into_iter().flatten().filter(|key| key["type"] == "PASSWORD");
            declared.extend(passwords.filter_map(|key| key["name"].as_str()).map(str::to_owned));
        }
        Ok(Self { declared })
    }

    /// The value, or `[hidden]`. A config provider's placeholder is not a secret.
    pub(super) fn shown(&self, key: &str, value: &str) -> String {
        if is_hidden(key, value, self.declared.contains(key)) { HIDDEN } else { value }.to_owned()
    }

    /// The configuration with its secrets hidden.
    pub(in crate::cli) fn masked(&self, config: &RawConfig) -> RawConfig {
        config.iter().map(|(key, value)| (key.clone(), value.as_deref().map(|value| self.shown(key, value)))).collect()
    }
}
