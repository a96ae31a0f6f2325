//! OAuth access tokens from Google and from Microsoft Entra ID.

use super::{hosts, missing};
use crate::{Cloud, GcsCredentials};
use levada_connector_api::config::Secret;
use levada_store::{Observer, Result};
use levada_telemetry::secrets;

/// Who issues a token, and for what.
#[derive(Clone, Debug)]
pub enum Audience {
    /// A service of Google Cloud.
    Google {
        /// Where the credentials come from.
        credentials: GcsCredentials,
        /// The OAuth scopes, separated by spaces.
        scopes: String,
    },
    /// The URI of a resource in Azure, for the node's own identity.
    Entra(&'static str),
}

impl Audience {
    fn cloud(&self) -> Cloud {
        match self {
            Self::Google { .. } => Cloud::Gcs,
            Self::Entra(_) => Cloud::Azure,
        }
    }
}

/// The tokens for one audience. Threads may share it.
#[derive(Debug)]
pub struct AccessTokens {
    audience: Audience,
    #[cfg(any(feature = "azure", feature = "gcs"))]
    cache: super::cache::TokenCache,
}

impl AccessTokens {
    /// Requests nothing before the first token is needed.
    pub fn new(audience: Audience) -> Self {
        Self {
            audience,
            #[cfg(any(feature = "azure", feature = "gcs"))]
            cache: super::cache::TokenCache::default(),
        }
    }

    /// A token that may be sent to `host`, whose identity the caller verifies with TLS. If the cached token is the `rejected`
    /// one, it is renewed.
    pub fn token_for(&self, host: &str, rejected: Option<&Secret>, observer: &dyn Observer) -> Result<Secret> {
        // A key in a configuration belongs to that configuration's author.
        if !matches!(self.audience, Audience::Google { credentials: GcsCredentials::Json(_), .. }) {
            hosts::check(host)?;
        }

        let token = self.current(rejected, observer).map_err(|error| missing::explain(error, self.audience.cloud()))?;
        secrets::add_token(token.reveal());
        Ok(token)
    }

    #[cfg(any(feature = "azure", feature = "gcs"))]
    fn current(&self, rejected: Option<&Secret>, observer: &dyn Observer) -> Result<Secret> {
        let watch = levada_store::Watch::new(observer);
        let token = self.cache.get(rejected, |client| match &self.audience {
            #[cfg(feature = "gcs")]
            Audience::Google { credentials, scopes } => {
                crate::gcs::load_scoped(credentials, Some(scopes), client, &watch)
            }
            #[cfg(feature = "azure")]
            Audience::Entra(resource) => crate::azure::load_identity(resource, client, &watch),
            #[cfg(not(all(feature = "azure", feature = "gcs")))]
            other => Err(other.cloud().not_built()),
        })?;

        watch.resumed();
        Ok(token)
    }

    #[cfg(not(any(feature = "azure", feature = "gcs")))]
    fn current(&self, _: Option<&Secret>, _: &dyn Observer) -> Result<Secret> {
        Err(self.audience.cloud().not_built())
    }
}
