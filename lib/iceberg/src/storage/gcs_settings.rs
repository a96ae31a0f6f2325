//! The properties of Java's `GCSFileIO`. Pure.

use super::{
    error::StorageError,
    network::{self, cloud_endpoint},
    properties::PropertyReader,
};
use levada_clouds::{GcsCredentials, GcsOptions, IssueToken, Network, Token, check_gcs_json};
use std::{sync::Arc, time::SystemTime};

const GOOGLE: &str = "https://storage.googleapis.com";
const PATH: &str = "gcs.credentials.path";
const JSON: &str = "gcs.credentials.json";
const TOKEN: &str = "gcs.oauth2.token";
/// The properties that give the connector credentials of its own.
pub(super) const CREDENTIALS: [&str; 3] = [PATH, JSON, TOKEN];

/// The settings that a catalog may also return.
#[derive(Clone, Debug, Default)]
pub(super) struct GcsSettings {
    endpoint: Option<String>,
    pub token: Option<Token>,
}

impl GcsSettings {
    /// A token without a stated expiry gets `default_expiry`.
    pub(super) fn read(reader: &mut PropertyReader<'_>, default_expiry: Option<SystemTime>) -> Self {
        let expiry = reader.time("gcs.oauth2.token-expires-at").or(default_expiry);
        Self {
            endpoint: cloud_endpoint(reader, "gcs.service.host"),
            token: reader.secret(TOKEN).map(|value| Token { value, expiry }),
        }
    }
}

/// The store that has a bucket, and whose credentials it gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GcsConnection {
    endpoint: Option<String>,
    pub is_vended: bool,
}

/// The connector's own settings.
#[derive(Clone, Debug)]
pub(super) struct OwnGcs {
    endpoint: Option<String>,
    credentials: GcsCredentials,
    kms_key: Option<String>,
    network: Network,
}

impl OwnGcs {
    pub(super) fn read(reader: &mut PropertyReader<'_>) -> Self {
        // Ignoring it would write the files without the encryption that the user relies on.
        if reader.text("gcs.encryption-key").is_some() {
            reader
                .reject_secret("gcs.encryption-key", "customer-supplied keys are not supported; use gcs.kms-key-name");
        }

        let GcsSettings { endpoint, token } = GcsSettings::read(reader, None);
        Self {
            endpoint,
            credentials: credentials(reader, token),
            kms_key: reader.owned("gcs.kms-key-name"),
            network: network::read(reader, "gcs", "iceberg.catalog.gcs.ssl.truststore.location"),
        }
    }

    /// Selects the store, given what the catalog has returned. The connector's credentials go only to its own store.
    pub(super) fn connection(&self, granted: &GcsSettings) -> Result<GcsConnection, StorageError> {
        if granted.token.is_some() {
            let endpoint = granted.endpoint.clone().or_else(|| self.endpoint.clone());
            return Ok(GcsConnection { endpoint, is_vended: true });
        }

        if self.endpoint.is_none()
            && let Some(store) = granted.endpoint.as_ref().filter(|url| url.trim_end_matches('/') != GOOGLE)
        {
            return Err(StorageError::Config(format!(
                "the catalog names the store {store} and returns no credentials for it; if the connector's credentials \
                 are meant for that store, set iceberg.catalog.gcs.service.host={store}"
            )));
        }
        Ok(GcsConnection { endpoint: self.endpoint.clone(), is_vended: false })
    }

    /// `vended` issues the catalog's tokens.
    pub(super) fn options(&self, connection: &GcsConnection, bucket: &str, vended: Arc<dyn IssueToken>) -> GcsOptions {
        let credentials = if connection.is_vended { GcsCredentials::Token(vended) } else { self.credentials.clone() };
        GcsOptions {
            endpoint: connection.endpoint.clone(),
            kms_key: self.kms_key.clone(),
            ..GcsOptions::new(bucket.to_owned(), credentials, self.network.clone())
        }
    }
}

fn credentials(reader: &mut PropertyReader<'_>, token: Option<Token>) -> GcsCredentials {
    let json = reader.secret(JSON);
    if let Some(Err(error)) = json.as_ref().map(check_gcs_json) {
        reader.reject_secret(JSON, &error.to_string());
    }

    let sources = [
        (PATH, reader.owned(PATH).map(GcsCredentials::File)),
        (JSON, json.map(GcsCredentials::Json)),
        (TOKEN, token.map(|token| GcsCredentials::Token(Arc::new(token)))),
        ("gcs.no-auth", reader.flag("gcs.no-auth").then_some(GcsCredentials::Anonymous)),
    ];
    let mut given = sources.into_iter().filter_map(|(name, credentials)| Some((name, credentials?)));
    let Some((first, credentials)) = given.next() else { return GcsCredentials::Default };

    if let Some((second, _)) = given.next() {
        reader.reject_secret(second, &format!("set either this key or iceberg.catalog.{first}"));
    }
    credentials
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Properties;

    #[test]
    fn the_connectors_credentials_go_only_to_its_own_store() {
        let store = |own: &str, granted: &str| {
            let own = OwnGcs::read(&mut PropertyReader::new(&Properties::of(own)));
            let granted = GcsSettings::read(&mut PropertyReader::new(&Properties::of(granted)), None);
            own.connection(&granted).ok().map(|it| (it.endpoint.unwrap_or_default(), it.is_vended))
        };
        let own = "gcs.service.host=http://own.invalid";
        let other = "gcs.service.host=http://other.invalid";

        assert_eq!(store("", other), None);
        assert_eq!(store("", &format!("gcs.service.host={GOOGLE}/")), Some((String::new(), false)));
        assert_eq!(store(own, other), Some(("http://own.invalid".to_owned(), false)));
        assert_eq!(store(own, "gcs.oauth2.token=t"), Some(("http://own.invalid".to_owned(), true)));
        assert_eq!(store(own, &format!("{other} gcs.oauth2.token=t")), Some(("http://other.invalid".to_owned(), true)));
    }
}
