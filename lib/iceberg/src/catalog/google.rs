//! Authenticates to a catalog with Google's access tokens, by the properties of Java's `GoogleAuthManager`.

use crate::{
    catalog_error::CatalogError,
    storage::{Observer, PropertyReader},
};
use levada_clouds::{
    GcsCredentials, check_gcs_json,
    identity::{AccessTokens, Audience},
};
use levada_connector_api::config::Secret;
use levada_http::Url;
use std::sync::Arc;

/// The other name of `rest.auth.type=google`.
pub(super) const MANAGER: &str = "org.apache.iceberg.gcp.auth.GoogleAuthManager";
const PATH: &str = "gcp.auth.credentials-path";
const JSON: &str = "gcp.auth.credentials-json";
const DEFAULT_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const NEEDS_TLS: &str = "Google's token is sent only over TLS; use an address that begins with https://";

/// The tokens of one configuration, which its clones share.
#[derive(Clone, Debug)]
pub(super) struct GoogleAuth(Arc<AccessTokens>);

impl GoogleAuth {
    pub(super) fn read(reader: &mut PropertyReader<'_>, uri: &Url) -> Self {
        if uri.scheme() != "https" {
            reader.reject("uri", NEEDS_TLS);
        }

        let path = reader.owned(PATH);
        let json = reader.secret(JSON);
        if path.is_some() && json.is_some() {
            reader.reject_secret(JSON, &format!("set either this key or iceberg.catalog.{PATH}"));
        } else if let Some(Err(error)) = json.as_ref().map(check_gcs_json) {
            reader.reject_secret(JSON, &error.to_string());
        }

        let credentials =
            path.map(GcsCredentials::File).or(json.map(GcsCredentials::Json)).unwrap_or(GcsCredentials::Default);
        let scopes: Vec<_> =
            reader.text("gcp.auth.scopes").unwrap_or(DEFAULT_SCOPE).split(',').map(str::trim).collect();
        Self(Arc::new(AccessTokens::new(Audience::Google { credentials, scopes: scopes.join(" ") })))
    }

    /// The token for one request. Each URL is checked, because a catalog can name another address for its routes.
    pub(super) fn token(
        &self,
        url: &Url,
        rejected: Option<&Secret>,
        observer: &dyn Observer,
    ) -> Result<Secret, CatalogError> {
        if url.scheme() != "https" {
            return Err(CatalogError::Config(format!("iceberg.catalog.uri: {NEEDS_TLS}")));
        }

        self.0.token_for(url.host_str().unwrap_or_default(), rejected, observer).map_err(|error| {
            let message = format!("no token for iceberg.catalog.rest.auth.type=google: {error}");
            if error.is_transient() { CatalogError::Unavailable(message) } else { CatalogError::Config(message) }
        })
    }
}
