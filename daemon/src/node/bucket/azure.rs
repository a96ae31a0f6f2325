//! Reads the settings of a container on Azure.

use super::{
    adapter::Hints,
    values::{NetworkKeys, conflict, endpoint, invalid, owned, secret},
};
use crate::{
    config::{Settings, keys::broker::azure},
    node::NodeError,
};
use levada_clouds::{AzureAccount, AzureCredentials, AzureOptions, Location, Token, check_account_key};
use std::sync::Arc;

pub(super) static HINTS: Hints = Hints {
    no_credentials: "no credentials were found: set the AZURE_* variables, rsm.config.storage.azure.account.key or \
        rsm.config.storage.azure.sas.token; to use the machine's managed identity, set \
        worker.cloud.instance.metadata=true",
    credentials: "rsm.config.storage.azure.account.key, rsm.config.storage.azure.sas.token or \
        rsm.config.storage.azure.connection.string",
    endpoint: "the account's name and rsm.config.storage.azure.endpoint.url",
};

const NETWORK: NetworkKeys = NetworkKeys {
    proxy_url: azure::PROXY_URL,
    proxy_user: azure::PROXY_USER,
    proxy_password: azure::PROXY_PASSWORD,
    trust_store: azure::TRUSTSTORE_LOCATION,
    trust_store_password: azure::TRUSTSTORE_PASSWORD,
};

/// `name` is what follows the scheme of `url`. It is only the container if Aiven's keys give the account.
pub(super) fn options(settings: &Settings, url: &str, name: String) -> Result<AzureOptions, NodeError> {
    let (container, account) = if name.contains('@') {
        let location =
            Location::parse(url).map_err(|error| NodeError::Config(format!("node.tiered.storage: {error}")))?;
        (location.bucket, location.account)
    } else {
        (name, None)
    };

    let options = of_keys(settings, container, account.as_ref())?;
    if let Some(account) = account.filter(|account| account.name != options.account) {
        return Err(NodeError::Config(format!(
            "node.tiered.storage names account {}, but {} or {} names account {}",
            account.name,
            azure::CONNECTION_STRING.name,
            azure::ACCOUNT_NAME.name,
            options.account
        )));
    }
    Ok(AzureOptions { encryption_scope: owned(settings, azure::ENCRYPTION_SCOPE), ..options })
}

fn of_keys(settings: &Settings, container: String, account: Option<&AzureAccount>) -> Result<AzureOptions, NodeError> {
    let network = NETWORK.read(settings)?;

    if let Some(text) = secret(settings, azure::CONNECTION_STRING) {
        let others = [azure::ACCOUNT_NAME, azure::ACCOUNT_KEY, azure::SAS_TOKEN, azure::ENDPOINT_URL];
        if let Some(other) = others.into_iter().find(|key| settings.get(*key).is_some()) {
            return Err(conflict(azure::CONNECTION_STRING, other));
        }
        return AzureOptions::from_connection_string(&text, container, network)
            .map_err(|error| invalid(azure::CONNECTION_STRING, &error));
    }

    let Some(name) = owned(settings, azure::ACCOUNT_NAME).or_else(|| Some(account?.name.clone())) else {
        return Err(NodeError::Config(format!(
            "the container has no account: set {}, or node.tiered.storage=abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PREFIX",
            azure::ACCOUNT_NAME.name
        )));
    };
    Ok(AzureOptions {
        endpoint: endpoint(settings, azure::ENDPOINT_URL)?.or_else(|| account.map(AzureAccount::blob_endpoint)),
        ..AzureOptions::new(name, container, credentials(settings)?, network)
    })
}

fn credentials(settings: &Settings) -> Result<AzureCredentials, NodeError> {
    match (secret(settings, azure::ACCOUNT_KEY), secret(settings, azure::SAS_TOKEN)) {
        (Some(_), Some(_)) => Err(conflict(azure::ACCOUNT_KEY, azure::SAS_TOKEN)),
        (Some(key), None) => {
            check_account_key(&key).map_err(|error| invalid(azure::ACCOUNT_KEY, &error))?;
            Ok(AzureCredentials::AccountKey(key))
        }
        (None, Some(value)) => Ok(AzureCredentials::Sas(Arc::new(Token { value, expiry: None }))),
        (None, None) => Ok(AzureCredentials::Default),
    }
}
