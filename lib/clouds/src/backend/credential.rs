//! Keeps a store's credential, and decides when it is loaded again.

use crate::Token;
use levada_store::{Error, Result};
use parking_lot::Mutex;
use std::{
    env,
    fmt::Display,
    fs,
    time::{Duration, SystemTime},
};

/// Time before its expiry at which a credential is loaded again.
const REFRESH_MARGIN: Duration = Duration::from_secs(300);
/// The limit of a file with credentials (invariant 9).
const MAX_FILE_BYTES: u64 = 1 << 20;

/// What authorizes a request.
#[derive(Clone, Debug)]
pub(crate) enum Credential {
    Bearer(Token),
    #[cfg(feature = "azure")]
    Sas(Token),
    #[cfg(feature = "azure")]
    AccountKey(levada_connector_api::config::Secret),
    Anonymous,
}

impl Credential {
    fn expiry(&self) -> Option<SystemTime> {
        match self {
            Self::Bearer(token) => token.expiry,
            #[cfg(feature = "azure")]
            Self::Sas(token) => token.expiry,
            #[cfg(feature = "azure")]
            Self::AccountKey(_) => None,
            Self::Anonymous => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct CredentialCache(Mutex<Option<Cached>>);

#[derive(Debug)]
struct Cached {
    credential: Credential,
    refresh_at: Option<SystemTime>,
}

impl Cached {
    /// A credential with a short life is kept for half of it, so that not every request loads one.
    fn new(credential: Credential, now: SystemTime) -> Self {
        let refresh_at = credential.expiry().map(|expiry| {
            let life = expiry.duration_since(now).unwrap_or_default();
            expiry - REFRESH_MARGIN.min(life / 2)
        });
        Self { credential, refresh_at }
    }
}

impl CredentialCache {
    /// The credential to use at `now`. Other threads wait while one of them loads it.
    pub(crate) fn get(&self, now: SystemTime, load: impl FnOnce() -> Result<Credential>) -> Result<Credential> {
        let mut cached = self.0.lock();
        if let Some(Cached { credential, refresh_at }) = &*cached
            && refresh_at.is_none_or(|at| now < at)
        {
            return Ok(credential.clone());
        }

        let credential = match load() {
            Ok(credential) => credential,
            // An outage of the token service does no harm while the old credential is valid.
            Err(error) => {
                let old = cached.take().map(|cached| cached.credential);
                old.filter(|old| old.expiry().is_some_and(|expiry| now < expiry)).ok_or(error)?
            }
        };
        *cached = Some(Cached::new(credential.clone(), now));
        Ok(credential)
    }

    pub(crate) fn invalidate(&self) {
        *self.0.lock() = None;
    }
}

/// An environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads a file with credentials or a token.
pub(crate) fn read_secret_file(path: &str) -> Result<String> {
    // Users put a file's content where its path belongs, and that must not reach a log.
    let is_content = path.contains(['{', '\n']);
    let shown = if is_content { "(not shown, because it is not a path)" } else { path };
    let unreadable = |cause: &dyn Display| {
        Error::credential_provider(format!("the credentials file {shown} can't be read: {cause}"), false)
    };

    // Reading a pipe or a device might never end.
    let metadata = fs::metadata(path).map_err(|cause| unreadable(&cause))?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(unreadable(&"it is not a regular file of at most 1 MiB"));
    }
    fs::read_to_string(path).map_err(|cause| unreadable(&cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(second)
    }

    /// The expiry of the credential in use at `now`, if loading gives one that expires at `next`, or fails without it.
    fn used(cache: &CredentialCache, now: u64, next: Option<u64>) -> Option<SystemTime> {
        let load = || {
            let expiry = next.ok_or_else(|| Error::credential_provider("offline".to_owned(), true))?;
            Ok(Credential::Bearer(Token { value: "token".to_owned().into(), expiry: Some(at(expiry)) }))
        };
        cache.get(at(now), load).ok()?.expiry()
    }

    #[test]
    fn a_token_is_renewed_before_it_expires() {
        let cache = CredentialCache::default();

        assert_eq!(used(&cache, 0, Some(3600)), Some(at(3600)));
        assert_eq!(used(&cache, 3299, Some(7000)), Some(at(3600)));
        assert_eq!(used(&cache, 3300, Some(3360)), Some(at(3360)));
        assert_eq!(used(&cache, 3329, Some(7000)), Some(at(3360)));
        assert_eq!(used(&cache, 3330, Some(7000)), Some(at(7000)));
    }

    #[test]
    fn a_valid_token_outlasts_an_outage_unless_it_was_rejected() {
        let cache = CredentialCache::default();

        used(&cache, 0, Some(3600));
        assert_eq!(used(&cache, 3500, None), Some(at(3600)));
        assert_eq!(used(&cache, 3600, None), None);

        used(&cache, 3600, Some(7200));
        cache.invalidate();
        assert_eq!(used(&cache, 3601, None), None);
    }

    #[test]
    fn credentials_in_place_of_a_path_are_not_shown() {
        let message = read_secret_file(r#"{"private_key": "hunter2"}"#).unwrap_err().to_string();
        assert!(!message.contains("hunter2"), "{message}");
    }
}
