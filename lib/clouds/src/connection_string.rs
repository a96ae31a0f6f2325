//! Parses the connection strings of Azure Storage.

use crate::{
    AzureCredentials, AzureOptions, Network, Token, check_account_key, location::is_account_name,
    values::parse_endpoint,
};
use levada_connector_api::config::Secret;
use levada_store::{Error, Result};
use reqwest::Url;
use std::{collections::HashMap, sync::Arc};

/// What `UseDevelopmentStorage=true` stands for. Microsoft publishes this key with Azurite.
const DEVELOPMENT: &str = "AccountName=devstoreaccount1;BlobEndpoint=http://127.0.0.1:10000/devstoreaccount1;\
    AccountKey=Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";

impl AzureOptions {
    /// Takes the account, the endpoint and the credentials from a connection string.
    pub fn from_connection_string(text: &Secret, container: String, network: Network) -> Result<Self> {
        let ConnectionString { account, endpoint, credentials } = ConnectionString::parse(text.reveal())?;
        Ok(Self { endpoint: Some(endpoint), ..Self::new(account, container, credentials, network) })
    }
}

/// What a connection string says about the Blob service.
#[derive(Debug)]
pub(crate) struct ConnectionString {
    pub account: String,
    pub endpoint: String,
    pub credentials: AzureCredentials,
}

impl ConnectionString {
    /// An error repeats no part of the text.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let invalid = |reason: &str| Error::config(format!("the connection string is not valid: {reason}"));

        let mut fields = HashMap::new();
        for field in text.split(';').map(str::trim).filter(|field| !field.is_empty()) {
            let (name, value) = field.split_once('=').ok_or_else(|| invalid("use NAME=VALUE;NAME=VALUE"))?;
            fields.insert(name.trim().to_ascii_lowercase(), value.trim());
        }
        let field = |name: &str| fields.get(name).copied().filter(|value| !value.is_empty());

        if field("usedevelopmentstorage").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Self::parse(DEVELOPMENT);
        }

        let name = field("accountname");
        if name.is_some_and(|name| !is_account_name(name)) {
            return Err(invalid("AccountName may have only letters and digits"));
        }

        let endpoint = match (field("blobendpoint"), name) {
            (Some(endpoint), _) => endpoint.to_owned(),
            (None, Some(name)) => {
                let scheme = field("defaultendpointsprotocol").unwrap_or("https");
                format!("{scheme}://{name}.blob.{}", field("endpointsuffix").unwrap_or("core.windows.net"))
            }
            (None, None) => return Err(invalid("it needs AccountName or BlobEndpoint")),
        };
        let url = parse_endpoint(&endpoint).map_err(|error| invalid(&error.to_string()))?;

        let credentials = match (field("accountkey"), field("sharedaccesssignature")) {
            (Some(key), _) => {
                let key = Secret::from(key.to_owned());
                check_account_key(&key).map_err(|error| invalid(&error.to_string()))?;
                AzureCredentials::AccountKey(key)
            }
            (None, Some(sas)) => AzureCredentials::Sas(Arc::new(Token { value: sas.to_owned().into(), expiry: None })),
            (None, None) => AzureCredentials::Default,
        };

        let account = name.map_or_else(|| account_in(&url), str::to_owned);
        Ok(Self { account, endpoint, credentials })
    }
}

/// Azurite has the account in the path, and Azure in the host.
fn account_in(url: &Url) -> String {
    let in_path = url.path().split('/').find(|segment| !segment.is_empty());
    let in_host = url.host_str().and_then(|host| host.split('.').next());
    in_path.or(in_host).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_and_the_endpoint_follow_from_each_other() {
        for (text, account, endpoint) in [
            ("AccountName=a;AccountKey=YQ==;", "a", "https://a.blob.core.windows.net"),
            ("accountname=a; DefaultEndpointsProtocol=http;EndpointSuffix=x.cn", "a", "http://a.blob.x.cn"),
            ("BlobEndpoint=https://a.blob.x.cn/;SharedAccessSignature=sv=1&sig=2", "a", "https://a.blob.x.cn/"),
            ("BlobEndpoint=http://127.0.0.1:1/a;SharedAccessSignature=sig=2", "a", "http://127.0.0.1:1/a"),
            ("UseDevelopmentStorage=true", "devstoreaccount1", "http://127.0.0.1:10000/devstoreaccount1"),
        ] {
            let parsed = ConnectionString::parse(text).unwrap();
            assert_eq!((parsed.account.as_str(), parsed.endpoint.as_str()), (account, endpoint));
        }
    }

    #[test]
    fn an_error_names_the_field_and_no_value() {
        for (text, named) in [
            ("hunter2", "NAME=VALUE"),
            ("AccountKey=hunter2=", "AccountName or BlobEndpoint"),
            ("AccountName=a;AccountKey=hunter2!", "base64"),
            ("AccountName=a,AccountKey=hunter2", "AccountName"),
            ("BlobEndpoint=https://a.blob.x.cn/?sig=hunter2", "query"),
        ] {
            let message = ConnectionString::parse(text).unwrap_err().to_string();
            assert!(message.contains(named), "{message}");
            assert!(!message.contains("hunter2"), "{message}");
        }
    }
}
