//! The storage settings and credentials that a catalog returns with a table, and their renewal.

use super::{
    error::StorageError,
    properties::{Properties, PropertyReader},
    s3_settings::S3Settings,
};
use levada_connector_api::config::ConfigErrors;
use levada_s3::{IssueKeys, SessionKeys};
use parking_lot::Mutex;
use std::{
    fmt,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

/// Assumed lifetime of vended credentials whose expiry the catalog does not state.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(600);

/// The settings for the locations that begin with `prefix`.
#[derive(Debug)]
pub(super) struct Scope {
    /// Without its scheme, so that `s3://` also covers `s3a://`.
    pub prefix: String,
    pub settings: S3Settings,
    /// Whether the keys are the catalog's rather than the connector's.
    pub is_vended: bool,
}

/// What one response of a catalog says about a table's storage.
#[derive(Debug)]
pub(crate) struct Grant {
    default: Scope,
    /// The longest prefix first.
    scopes: Vec<Scope>,
}

impl Grant {
    /// The connector's own settings.
    pub(crate) fn configured(settings: S3Settings) -> Self {
        Self { default: Scope { prefix: String::new(), settings, is_vended: false }, scopes: Vec::new() }
    }

    /// A table's `config` takes precedence over the catalog's properties, and its `credentials` over both.
    pub(crate) fn parse(
        catalog: &Properties,
        config: &Properties,
        credentials: &[(String, Properties)],
        now: SystemTime,
    ) -> Result<Self, StorageError> {
        let scope = |prefix: &str, vended: &Properties| {
            let properties = catalog.overlaid(vended);
            let mut reader = PropertyReader::new(&properties);
            let mut settings = S3Settings::read(&mut reader);
            reader.finish().map_err(|errors| {
                StorageError::Config(format!("the catalog returns invalid storage settings: {}", ConfigErrors(errors)))
            })?;
            let is_vended = vended.get("s3.access-key-id").is_some();
            if let Some(keys) = settings.keys.as_mut().filter(|_| is_vended) {
                keys.expiry.get_or_insert(now + DEFAULT_LIFETIME);
            }
            let prefix = prefix.split_once("://").map_or("", |(_, rest)| rest).to_owned();
            Ok::<_, StorageError>(Scope { prefix, settings, is_vended })
        };
        let for_s3 = credentials.iter().filter(|(prefix, _)| prefix.starts_with("s3"));
        let scopes = for_s3.map(|(prefix, credential)| scope(prefix, &config.overlaid(credential)));
        let mut scopes = scopes.collect::<Result<Vec<_>, _>>()?;
        scopes.sort_by_key(|scope| std::cmp::Reverse(scope.prefix.len()));
        Ok(Self { default: scope("", config)?, scopes })
    }

    /// `path` is a bucket, a slash and a key.
    pub(super) fn scope(&self, path: &str) -> &Scope {
        self.scopes.iter().find(|scope| path.starts_with(&scope.prefix)).unwrap_or(&self.default)
    }
}

type Renew = dyn Fn() -> Result<Grant, StorageError> + Send + Sync;

/// A table's latest grant.
pub(crate) struct Grants {
    latest: Mutex<Option<Arc<Grant>>>,
    renew: Box<Renew>,
}

impl fmt::Debug for Grants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Grants").finish_non_exhaustive()
    }
}

impl Grants {
    /// `renew` asks the catalog for a new grant.
    pub(crate) fn new(renew: impl Fn() -> Result<Grant, StorageError> + Send + Sync + 'static) -> Self {
        Self { latest: Mutex::new(None), renew: Box::new(renew) }
    }

    pub(crate) fn set(&self, grant: Grant) -> Arc<Grant> {
        Arc::clone(self.latest.lock().insert(Arc::new(grant)))
    }

    pub(super) fn latest(&self) -> Result<Arc<Grant>, StorageError> {
        let latest = self.latest.lock().clone();
        latest.map_or_else(|| self.renewed(), Ok)
    }

    fn renewed(&self) -> Result<Arc<Grant>, StorageError> {
        Ok(self.set((self.renew)()?))
    }
}

/// Gives one client the keys of one scope.
#[derive(Debug)]
pub(super) struct Issuer {
    grants: Arc<Grants>,
    prefix: String,
    /// The grant whose keys the client has.
    issued: Mutex<Weak<Grant>>,
}

impl Issuer {
    pub(super) fn new(grants: Arc<Grants>, prefix: String) -> Self {
        Self { grants, prefix, issued: Mutex::new(Weak::new()) }
    }

    /// Returns fresh keys. Each load of the table yields a grant, so a new one is requested only if the latest has
    /// expired or was already issued.
    fn next_keys(&self) -> Result<SessionKeys, StorageError> {
        let keys_of = |grant: &Grant| grant.scope(&self.prefix).settings.keys.clone();
        let (mut grant, mut issued) = (self.grants.latest()?, self.issued.lock());
        let has_expired = keys_of(&grant).and_then(|keys| keys.expiry).is_none_or(|end| end <= SystemTime::now());
        if has_expired || issued.ptr_eq(&Arc::downgrade(&grant)) {
            grant = self.grants.renewed()?;
        }
        *issued = Arc::downgrade(&grant);
        keys_of(&grant).ok_or_else(|| StorageError::Unavailable("the catalog no longer returns any".to_owned()))
    }
}

impl IssueKeys for Issuer {
    fn issue(&self) -> levada_s3::Result<SessionKeys> {
        self.next_keys().map_err(|error| levada_s3::Error::Credentials {
            message: format!("the storage credentials can't be renewed: {error}"),
            transient: error.is_transient(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    fn keys(id: &str, more: &[(&str, &str)]) -> Properties {
        let pairs = [("s3.access-key-id", id), ("s3.secret-access-key", "secret")].into_iter();
        Properties(pairs.chain(more.iter().copied()).map(|(name, value)| (name.into(), value.into())).collect())
    }

    #[test]
    fn the_longest_prefix_selects_the_credentials() {
        let own = keys("own", &[("s3.session-token", "own token")]);
        let credentials = [("s3://b/t", "table"), ("s3a://b/t/data", "data"), ("gs://b/t/metadata", "other")]
            .map(|(prefix, id)| (prefix.to_owned(), keys(id, &[])));
        let grant = Grant::parse(&own, &Properties::default(), &credentials, SystemTime::now()).unwrap();
        let chosen = ["b/t/metadata/m", "b/t/data/d", "c/t"].map(|path| {
            let keys = grant.scope(path).settings.keys.as_ref().unwrap();
            (keys.access_key.reveal(), keys.session_token.is_some(), grant.scope(path).is_vended)
        });
        assert_eq!(chosen, [("table", false, true), ("data", false, true), ("own", true, false)]);
    }

    #[test]
    fn the_catalog_is_asked_only_without_a_newer_valid_grant() {
        let grant = |config: Properties| Grant::parse(&Properties::default(), &config, &[], SystemTime::now());
        let renewals = AtomicU32::new(0);
        let grants = Arc::new(Grants::new(move || {
            grant(keys(&format!("renewed {}", renewals.fetch_add(1, Ordering::Relaxed)), &[]))
        }));
        let issuer = Issuer::new(Arc::clone(&grants), String::new());
        let next = || issuer.issue().unwrap().access_key.reveal().to_owned();
        grants.set(grant(keys("loaded", &[])).unwrap());
        assert_eq!([next(), next()], ["loaded", "renewed 0"]);
        grants.set(grant(keys("expired", &[("s3.session-token-expires-at-ms", "1")])).unwrap());
        assert_eq!(next(), "renewed 1");
    }
}
