//! A container's settings, and what its requests share.

use super::dialect::AzureDialect;
use crate::{
    AzureCredentials, AzureOptions,
    backend::{Call, Client, base_url, build_service, check_untagged, invalid_key},
    check_account_key,
    location::is_account_name,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use levada_store::{
    Content, ContentRequest, ContentSource, Error, Observer, Permission, Result, Runtime, WriteOptions,
};
use opendal_core::options;
use opendal_service_azblob::Azblob;
use std::sync::Arc;

/// The first version of the API that knows `startFrom` in a listing.
pub(super) const API_VERSION: &str = "2023-05-03";

#[derive(Debug)]
pub(super) struct Container {
    pub client: Client,
    pub name: String,
    /// It has no trailing slash.
    pub endpoint: String,
    encryption_scope: Option<HeaderValue>,
}

impl Container {
    pub(super) fn new(runtime: Arc<Runtime>, options: AzureOptions) -> Result<Self> {
        let AzureOptions { account, container: name, endpoint, credentials, encryption_scope, network } = options;
        if !is_account_name(&account) {
            return Err(Error::config("the name of a storage account may have only letters and digits".to_owned()));
        }
        if let AzureCredentials::AccountKey(key) = &credentials {
            check_account_key(key)?;
        }
        let encryption_scope = encryption_scope.map(|scope| header_value("encryption scope", &scope)).transpose()?;

        let endpoint = endpoint.unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
        let endpoint = blob_service(base_url(&endpoint, &name)?, &account);
        let service = build_service(Azblob::default().endpoint(&endpoint).container(&name).skip_signature())?;
        let client = Client::new(runtime, service, &endpoint, AzureDialect { account, credentials }, network)?;
        Ok(Self { client, name, endpoint, encryption_scope })
    }

    /// A call that writes, with these further headers.
    pub(super) fn write_call(&self, operation: String, mut headers: HeaderMap) -> Call {
        if let Some(scope) = &self.encryption_scope {
            headers.insert("x-ms-encryption-scope", scope.clone());
        }
        Call::new(operation, Permission::Write).amended(move |request| request.headers.extend(headers.clone()))
    }
}

impl ContentSource for Container {
    fn fetch(&self, observer: &dyn Observer, wanted: &ContentRequest<'_>) -> Result<Option<Content>> {
        check_name(wanted.key)?;

        let call = Call::new(format!("reading {}", wanted.key), Permission::Read);
        let if_match = (!wanted.version.is_empty()).then(|| wanted.version.to_owned());
        self.client.fetch(observer, call, wanted, options::ReaderOptions { if_match, ..Default::default() })
    }

    fn runtime(&self) -> &Runtime {
        self.client.runtime()
    }

    fn peer(&self) -> &str {
        self.client.peer()
    }
}

/// Configurations for Java's Data Lake client name the account's `dfs` host, which does not serve the Blob API.
fn blob_service(endpoint: String, account: &str) -> String {
    if endpoint.contains(&format!("://{account}.")) { endpoint.replacen(".dfs.", ".blob.", 1) } else { endpoint }
}

pub(super) fn check_name(key: &str) -> Result<()> {
    if key.contains('\\') {
        return Err(invalid_key(key, "Azure would replace its backslash with a slash"));
    }
    Client::check_key(key)
}

/// The headers with a new blob's metadata and access tier.
pub(super) fn metadata_headers(key: &str, metadata: &[(&str, String)], options: &WriteOptions) -> Result<HeaderMap> {
    check_name(key)?;
    check_untagged(key, options)?;

    let mut headers = HeaderMap::new();
    for (name, value) in metadata {
        // Azure rejects hyphens in the names of metadata, so they are stored as underscores.
        let header = HeaderName::try_from(format!("x-ms-meta-{}", name.replace('-', "_")));
        let header = header.map_err(|_| Error::config(format!("Azure does not accept the metadata name {name:?}")))?;
        headers.insert(header, header_value("metadata value", value)?);
    }
    if let Some(tier) = &options.storage_class {
        headers.insert("x-ms-access-tier", header_value("access tier", tier)?);
    }
    Ok(headers)
}

fn header_value(what: &str, value: &str) -> Result<HeaderValue> {
    let valid = HeaderValue::from_str(value).ok().filter(|_| value.is_ascii());
    valid.ok_or_else(|| Error::config(format!("Azure accepts only printable ASCII in the {what} {value:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accounts_data_lake_endpoint_stands_for_its_blob_service() {
        let service = |endpoint: &str| blob_service(endpoint.to_owned(), "sales");

        assert_eq!(service("https://sales.dfs.core.windows.net"), "https://sales.blob.core.windows.net");
        for other in ["https://sales.blob.core.windows.net", "https://gateway.dfs.invalid", "http://127.0.0.1:1/sales"]
        {
            assert_eq!(service(other), other);
        }
    }
}
