//! Checks single values of a configuration. No error repeats its value, which may be or hold a secret.

use crate::google_file::GoogleFile;
use base64::{Engine, prelude::BASE64_STANDARD};
use levada_connector_api::config::Secret;
use levada_store::{Error, Result};
use reqwest::Url;

/// Checks the address of GCS, of Azure's Blob service, or of a token service.
pub fn check_endpoint(given: &str) -> Result<()> {
    parse_endpoint(given).map(drop)
}

pub(crate) fn parse_endpoint(given: &str) -> Result<Url> {
    let invalid = |reason: &str| Error::config(format!("the endpoint is not valid: {reason}"));

    let url = Url::parse(given.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| invalid("use http://HOST:PORT or https://HOST:PORT"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("it must not contain a user or a password"));
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("it must not contain a query; give a SAS with the credentials"));
    }
    Ok(url)
}

/// Checks the key of an Azure storage account.
pub fn check_account_key(key: &Secret) -> Result<()> {
    match BASE64_STANDARD.decode(key.reveal().trim()) {
        Ok(bytes) if !bytes.is_empty() => Ok(()),
        _ => {
            Err(Error::config("the account key is not valid base64; copy it from the account's access keys".to_owned()))
        }
    }
}

/// Checks Google credentials that are given as JSON in a configuration.
pub fn check_gcs_json(json: &Secret) -> Result<()> {
    GoogleFile::parse_inline(json).map(drop)
}
