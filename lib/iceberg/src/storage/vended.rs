//! The storage settings and credentials that a catalog returns with a table, and their renewal.

use super::{
    azure_settings::AzureSettings,
    error::StorageError,
    gcs_settings::GcsSettings,
    properties::{Properties, PropertyReader},
    s3_settings::S3Settings,
};
use levada_clouds::{AzureAccount, Cloud, IssueToken, Location, Token};
use levada_connector_api::config::{ConfigErrors, KeyError};
use levada_http::Url;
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
    /// The settings for S3, of both the connector and the catalog.
    pub settings: S3Settings,
    /// Whether S3's keys are the catalog's rather than the connector's.
    pub is_vended: bool,
    /// Why S3 must not be used, if the catalog names one that the connector's credentials are not meant for.
    pub denial: Option<StorageError>,
    /// What the catalog says about Google Cloud Storage.
    pub gcs: GcsSettings,
    /// What the catalog says about Azure.
    pub azure: AzureSettings,
}

/// What one response of a catalog says about a table's storage.
#[derive(Debug)]
pub(crate) struct Grant {
    default: Scope,
    /// The longest prefix first.
    scopes: Vec<(Cloud, Scope)>,
}

impl Grant {
    /// The connector's own settings.
    pub(crate) fn configured(settings: S3Settings) -> Self {
        let default = Scope {
            prefix: String::new(),
            settings,
            is_vended: false,
            denial: None,
            gcs: GcsSettings::default(),
            azure: AzureSettings::default(),
        };
        Self { default, scopes: Vec::new() }
    }

    /// A table's `config` takes precedence over the catalog's properties, and its `credentials` over both. `own` are
    /// the connector's properties. Its credentials are only ever used with the store that they name.
    pub(crate) fn parse(
        own: &Properties,
        catalog: &Properties,
        config: &Properties,
        credentials: &[(String, Properties)],
        now: SystemTime,
    ) -> Result<Self, StorageError> {
        let scope = |prefix: &str, vended: &Properties| {
            let (mut properties, mut denial) = (catalog.overlaid(vended), None);
            let is_vended = vended.get("s3.access-key-id").is_some();
            let has_catalogs_keys = properties.get("s3.access-key-id") != own.get("s3.access-key-id")
                && own.get("client.assume-role.arn").is_none();
            if !is_vended && !has_catalogs_keys {
                denial = keep_own_store(own, &mut properties).err();
            }
            let mut reader = PropertyReader::new(&properties);
            let mut settings = S3Settings::read(&mut reader);
            reader.finish().map_err(invalid_settings)?;
            if let Some(keys) = settings.keys.as_mut().filter(|_| is_vended) {
                keys.expiry.get_or_insert(now + DEFAULT_LIFETIME);
            }

            let granted = properties.without(own);
            let mut reader = PropertyReader::new(&granted);
            let gcs = GcsSettings::read(&mut reader, Some(now + DEFAULT_LIFETIME));
            let azure = AzureSettings::read(&mut reader, Some(now + DEFAULT_LIFETIME));
            reader.finish().map_err(invalid_settings)?;

            let prefix = prefix.split_once("://").map_or("", |(_, rest)| rest).to_owned();
            Ok::<_, StorageError>(Scope { prefix, settings, is_vended, denial, gcs, azure })
        };

        let mut scopes = Vec::new();
        for (prefix, credential) in credentials {
            // A prefix may be a mere scheme.
            let scheme = prefix.split(':').next().unwrap_or_default();
            if let Some(cloud) = Cloud::of_location(&format!("{scheme}://")) {
                scopes.push((cloud, scope(prefix, &config.overlaid(credential))?));
            }
        }
        scopes.sort_by_key(|(_, scope)| std::cmp::Reverse(scope.prefix.len()));
        Ok(Self { default: scope("", config)?, scopes })
    }

    /// The scope of a location on `cloud`, which may lack its scheme.
    pub(super) fn scope(&self, cloud: Cloud, location: &str) -> &Scope {
        let path = location.split_once("://").map_or(location, |(_, path)| path);
        let fitting = self.scopes.iter().find(|(its, scope)| *its == cloud && path.starts_with(&scope.prefix));
        fitting.map_or(&self.default, |(_, scope)| scope)
    }
}

fn invalid_settings(errors: Vec<KeyError>) -> StorageError {
    StorageError::Config(format!("the catalog returns invalid storage settings: {}", ConfigErrors(errors)))
}

/// Restores the connector's endpoint in `properties`. Without one, its credentials are taken to be for AWS.
fn keep_own_store(own: &Properties, properties: &mut Properties) -> Result<(), StorageError> {
    if own.get("s3.endpoint").is_some() {
        let kept = ["s3.endpoint", "s3.path-style-access"].map(|name| Some((name, own.get(name)?)));
        properties.0.extend(kept.into_iter().flatten().map(|(name, value)| (name.to_owned(), value.to_owned())));
        return Ok(());
    }
    let Some(url) = properties.get("s3.endpoint").and_then(|url| Url::parse(url).ok()) else { return Ok(()) };
    // Other hosts below this domain belong to AWS's customers.
    let region = url.host_str().and_then(|host| host.strip_prefix("s3.")?.strip_suffix("amazonaws.com"));
    let is_aws =
        region.is_some_and(|region| region.is_empty() || (region.ends_with('.') && region.matches('.').count() == 1));
    if is_aws && url.scheme() == "https" {
        return Ok(());
    }
    let store = url.origin().ascii_serialization();
    Err(StorageError::Config(format!(
        "the catalog names the store {store} and returns no credentials for it; if the connector's credentials are \
         meant for that store, set iceberg.catalog.s3.endpoint={store}"
    )))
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

/// Gives one client the credentials of one scope.
#[derive(Debug)]
pub(super) struct Issuer {
    grants: Arc<Grants>,
    cloud: Cloud,
    /// Only a client of Azure has one.
    account: Option<AzureAccount>,
    prefix: String,
    /// The grant whose credentials the client has.
    issued: Mutex<Weak<Grant>>,
}

impl Issuer {
    pub(super) fn new(grants: Arc<Grants>, location: &Location, prefix: String) -> Self {
        Self { grants, cloud: location.cloud, account: location.account.clone(), prefix, issued: Mutex::default() }
    }

    /// Returns fresh credentials, which `pick` takes from a scope with their expiry. Each load of the table yields a
    /// grant, so a new one is requested only if the latest has expired or was already issued.
    fn next<T>(&self, pick: impl Fn(&Scope) -> Option<(Option<SystemTime>, T)>) -> levada_store::Result<T> {
        let of = |grant: &Grant| pick(grant.scope(self.cloud, &self.prefix));
        let mut grant = self.grants.latest().map_err(not_renewed)?;
        let mut issued = self.issued.lock();

        let has_expired = of(&grant).and_then(|(expiry, _)| expiry).is_none_or(|end| end <= SystemTime::now());
        if has_expired || issued.ptr_eq(&Arc::downgrade(&grant)) {
            grant = self.grants.renewed().map_err(not_renewed)?;
        }

        *issued = Arc::downgrade(&grant);
        let withdrawn = || not_renewed(StorageError::Unavailable("the catalog no longer returns any".to_owned()));
        of(&grant).map(|(_, credentials)| credentials).ok_or_else(withdrawn)
    }
}

fn not_renewed(error: StorageError) -> levada_store::Error {
    let message = format!("the storage credentials can't be renewed: {error}");
    levada_store::Error::credential_provider(message, error.is_transient())
}

impl IssueKeys for Issuer {
    fn issue(&self) -> levada_store::Result<SessionKeys> {
        self.next(|scope| scope.settings.keys.clone().map(|keys| (keys.expiry, keys)))
    }
}

impl IssueToken for Issuer {
    fn issue(&self) -> levada_store::Result<Token> {
        self.next(|scope| {
            let token = match &self.account {
                Some(account) => scope.azure.signature(account),
                None => scope.gcs.token.as_ref(),
            };
            token.map(|token| (token.expiry, token.clone()))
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
        let grant = Grant::parse(&own, &own, &Properties::default(), &credentials, SystemTime::now()).unwrap();
        let chosen = ["b/t/metadata/m", "b/t/data/d", "c/t"].map(|path| {
            let keys = grant.scope(Cloud::S3, path).settings.keys.as_ref().unwrap();
            (keys.access_key.reveal(), keys.session_token.is_some(), grant.scope(Cloud::S3, path).is_vended)
        });
        assert_eq!(chosen, [("table", false, true), ("data", false, true), ("own", true, false)]);
    }

    #[test]
    fn tokens_are_issued_and_renewed_for_their_cloud_and_prefix() {
        let renewals = AtomicU32::new(0);
        let grants = Arc::new(Grants::new(move || {
            let number = renewals.fetch_add(1, Ordering::Relaxed);
            let credentials = [
                ("gs", format!("gcs.oauth2.token=any{number}")),
                ("gs://b/t", format!("gcs.oauth2.token=table{number}")),
                ("abfss://b@a.dfs.core.windows.net/t", format!("adls.sas-token.a.dfs.core.windows.net=sas{number}")),
            ];
            let credentials = credentials.map(|(prefix, pairs)| (prefix.to_owned(), Properties::of(&pairs)));
            let none = Properties::default();
            Grant::parse(&none, &none, &none, &credentials, SystemTime::now())
        }));
        let issuer = |text: &str| {
            let location = Location::parse(text).unwrap();
            let prefix = grants.latest().unwrap().scope(location.cloud, text).prefix.clone();
            Issuer::new(Arc::clone(&grants), &location, prefix)
        };
        let next = |issuer: &Issuer| IssueToken::issue(issuer).unwrap().value.reveal().to_owned();

        let issuers = ["gs://b/t/f", "gs://c/f", "abfss://b@a.dfs.core.windows.net/t/f"].map(issuer);
        assert_eq!(issuers.each_ref().map(next), ["table0", "any0", "sas0"]);
        assert_eq!(issuers.each_ref().map(next), ["table1", "any1", "sas1"]);
    }

    #[test]
    fn the_connectors_credentials_go_only_to_its_own_store() {
        let endpoint = |url: &str| Properties([("s3.endpoint".to_owned(), url.to_owned())].into());
        let store = |own: &Properties, config: &Properties| {
            let scope = Grant::parse(own, own, config, &[], SystemTime::now()).unwrap().default;
            scope.denial.is_none().then(|| scope.settings.connection.url.unwrap())
        };
        let (other, aws) = ("http://other.invalid", "https://s3.eu-west-1.amazonaws.com");
        let placed = keys("own", &[("s3.endpoint", "http://own.invalid")]);
        assert_eq!(store(&placed, &endpoint(other)).unwrap(), "http://own.invalid");
        assert_eq!(store(&placed, &keys("vended", &[("s3.endpoint", other)])).unwrap(), other);
        for own in [keys("own", &[]), Properties::default()] {
            assert_eq!([other, aws].map(|url| store(&own, &endpoint(url))), [None, Some(aws.to_owned())]);
        }
    }

    #[test]
    fn the_catalog_is_asked_only_without_a_newer_valid_grant() {
        let grant = |config: Properties| {
            Grant::parse(&Properties::default(), &Properties::default(), &config, &[], SystemTime::now())
        };
        let renewals = AtomicU32::new(0);
        let grants = Arc::new(Grants::new(move || {
            grant(keys(&format!("renewed {}", renewals.fetch_add(1, Ordering::Relaxed)), &[]))
        }));
        let issuer = Issuer::new(Arc::clone(&grants), &Location::parse("s3://b").unwrap(), String::new());
        let next = || IssueKeys::issue(&issuer).unwrap().access_key.reveal().to_owned();
        grants.set(grant(keys("loaded", &[])).unwrap());
        assert_eq!([next(), next()], ["loaded", "renewed 0"]);
        grants.set(grant(keys("expired", &[("s3.session-token-expires-at-ms", "1")])).unwrap());
        assert_eq!(next(), "renewed 1");
    }
}
