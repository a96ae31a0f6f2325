//! Reads the kinds of setting that all clouds have.

use crate::{
    config::{Key, Settings, Text},
    node::NodeError,
};
use levada_clouds::{Network, check_endpoint};
use levada_connector_api::config::Secret;
use levada_store::{Proxy, Retries, TrustStoreFile};
use std::time::Duration;

/// The broker repeats its work itself, so a failure is reported early.
const RETRIES: Retries =
    Retries { times: 2, first_wait: Duration::from_millis(100), longest_wait: Duration::from_secs(1) };
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) type TextKey = Key<Option<Text>>;

/// One cloud's keys for the proxy and the trust store.
pub(super) struct NetworkKeys {
    pub proxy_url: TextKey,
    pub proxy_user: TextKey,
    pub proxy_password: TextKey,
    pub trust_store: TextKey,
    pub trust_store_password: TextKey,
}

impl NetworkKeys {
    pub(super) fn read(self, settings: &Settings) -> Result<Network, NodeError> {
        let proxy = address(settings, self.proxy_url, self.proxy_password)?
            .map(|url| Proxy::new(url, owned(settings, self.proxy_user), secret(settings, self.proxy_password)));
        let trust_store = owned(settings, self.trust_store).map(|path| TrustStoreFile {
            key: self.trust_store.name,
            path,
            password: secret(settings, self.trust_store_password).unwrap_or_default(),
        });

        Ok(Network { proxy, trust_store, ..Network::new(RETRIES, TIMEOUT) })
    }
}

pub(super) fn owned(settings: &Settings, key: TextKey) -> Option<String> {
    settings.get(key).map(str::to_owned)
}

pub(super) fn secret(settings: &Settings, key: TextKey) -> Option<Secret> {
    owned(settings, key).map(Secret::from)
}

/// An address, which must not hold credentials because DescribeConfigs shows it (invariant 12).
pub(super) fn address(settings: &Settings, key: TextKey, password: TextKey) -> Result<Option<String>, NodeError> {
    let url = owned(settings, key);
    if url.as_ref().is_some_and(|url| url.contains('@')) {
        return Err(NodeError::Config(format!(
            "{} must not contain a user or a password: use {}",
            key.name, password.name
        )));
    }
    Ok(url)
}

/// The address of Google Cloud Storage or of Azure's Blob service.
pub(super) fn endpoint(settings: &Settings, key: TextKey) -> Result<Option<String>, NodeError> {
    settings.get(key).map_or(Ok(()), check_endpoint).map_err(|error| invalid(key, &error))?;
    Ok(owned(settings, key))
}

/// The error of a key's value.
pub(super) fn invalid(key: TextKey, error: &levada_store::Error) -> NodeError {
    NodeError::Config(format!("{}: {error}", key.name))
}

/// The error of two keys that exclude each other.
pub(super) fn conflict(one: TextKey, other: TextKey) -> NodeError {
    NodeError::Config(format!("set only one of {} and {}", one.name, other.name))
}
