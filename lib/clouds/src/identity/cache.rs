//! Shares one access token among many connections, and spares a token service that is failing.

use crate::backend::{Credential, CredentialCache, TokenClient, direct_token_client};
use levada_connector_api::config::Secret;
use levada_store::{Error, ErrorKind, Result, Runtime};
use parking_lot::Mutex;
use std::time::{Duration, Instant, SystemTime};

/// The longest wait for a token, which may take several requests.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a failure stands in for further requests. Callers that have queued behind a timeout then don't repeat it.
const FAILURE_LIFE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct TokenCache {
    credential: CredentialCache,
    /// Locked for a whole call, so that connections which are rejected together cause one renewal.
    failure: Mutex<Option<(Instant, ErrorKind, String)>>,
}

impl TokenCache {
    pub(super) fn get(
        &self,
        rejected: Option<&Secret>,
        request: impl Fn(&TokenClient) -> Result<Credential>,
    ) -> Result<Secret> {
        let mut failure = self.failure.lock();
        let mut load = || {
            if let Some((at, kind, message)) = &*failure
                && at.elapsed() < FAILURE_LIFE
            {
                return Err(Error::new(*kind, message.clone()));
            }

            let loaded = request(&direct_token_client(Runtime::new(TIMEOUT)?));
            *failure = loaded.as_ref().err().map(|error| (Instant::now(), error.kind(), error.to_string()));
            loaded
        };

        let token = bearer(self.credential.get(SystemTime::now(), &mut load)?)?;
        if rejected != Some(&token) {
            return Ok(token);
        }

        // Other servers may still accept the old token, so it stays until there is a new one.
        let renewed = load()?;
        self.credential.invalidate();
        bearer(self.credential.get(SystemTime::now(), || Ok(renewed))?)
    }
}

fn bearer(credential: Credential) -> Result<Secret> {
    let Credential::Bearer(token) = credential else {
        return Err(Error::config("these credentials give no access token".to_owned()));
    };
    Ok(token.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Token;
    use std::cell::Cell;

    #[test]
    fn a_hundred_connections_cause_one_request_and_their_rejection_one_more() {
        let cache = TokenCache::default();
        let requests = Cell::new(0);
        let issue = |_: &TokenClient| {
            requests.set(requests.get() + 1);
            Ok(Credential::Bearer(Token { value: requests.get().to_string().into(), expiry: None }))
        };

        let tokens: Vec<_> = (0..100).map(|_| cache.get(None, issue).unwrap()).collect();
        assert_eq!(requests.get(), 1);

        for rejected in &tokens {
            assert_eq!(cache.get(Some(rejected), issue).unwrap().reveal(), "2");
        }

        let offline = |_: &TokenClient| Err(Error::credential_provider("offline".to_owned(), true));
        assert!(cache.get(Some(&"2".to_owned().into()), offline).unwrap_err().is_transient());
        assert_eq!(cache.get(None, offline).unwrap().reveal(), "2");
    }
}
