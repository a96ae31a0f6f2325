//! Opens the stores of a catalog's buckets, with the connector's credentials or with vended ones.

use super::{
    recent::RecentFiles,
    s3_settings::{Connection, OwnAccess, credential_source},
    vended::{Grants, Issuer, Scope},
};
use levada_s3::{CredentialSource, Endpoint, Options, S3Store};
use levada_store::{Observer, Result, Retries, Store};
use parking_lot::Mutex;
use std::{fmt, sync::Arc, time::Duration};

const RETRIES: Retries =
    Retries { times: 5, first_wait: Duration::from_millis(200), longest_wait: Duration::from_secs(5) };
const TIMEOUT: Duration = Duration::from_secs(60);

/// Where credentials can be given, other than in the connector's keys.
pub(crate) const MISSING_CREDENTIALS: &str = "or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the worker's \
    environment, or a profile in ~/.aws; on an EC2 instance with a role, set aws.instance.metadata=true for the worker";

/// A store, with what it was opened for.
#[derive(Debug)]
struct OpenStore {
    connection: Connection,
    bucket: String,
    /// The prefix of its vended credentials.
    prefix: String,
    store: Arc<dyn Store>,
}

/// Stores that are in use. There are few, so a scan finds one.
#[derive(Debug, Default)]
pub(super) struct OpenStores(Mutex<Vec<OpenStore>>);

/// What the tables of one catalog share: a thread, and the stores that use the connector's own credentials.
pub(crate) struct Buckets {
    pub(super) observer: Arc<dyn Observer + Send + Sync>,
    pub(super) recent: Arc<RecentFiles>,
    access: OwnAccess,
    /// The first store, which owns the shared thread.
    first: Mutex<Option<S3Store>>,
    shared: OpenStores,
}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buckets").finish_non_exhaustive()
    }
}

impl Buckets {
    pub(crate) fn new(observer: Arc<dyn Observer + Send + Sync>, access: OwnAccess) -> Self {
        Self { observer, recent: Arc::default(), access, first: Mutex::new(None), shared: OpenStores::default() }
    }

    /// The store of a bucket for one scope of a table's `grants`. It is kept in `vended` if its credentials are the
    /// table's own.
    pub(super) fn store(
        &self,
        bucket: &str,
        scope: &Scope,
        grants: &Arc<Grants>,
        vended: &OpenStores,
    ) -> Result<Arc<dyn Store>> {
        let connection = &scope.settings.connection;
        let mut stores = if scope.is_vended { vended.0.lock() } else { self.shared.0.lock() };
        let fits =
            |open: &&OpenStore| open.bucket == bucket && open.prefix == scope.prefix && open.connection == *connection;
        if let Some(open) = stores.iter().find(fits) {
            return Ok(Arc::clone(&open.store));
        }

        let store = self.open(self.options(bucket, scope, grants))?;
        stores.push(OpenStore {
            connection: connection.clone(),
            bucket: bucket.to_owned(),
            prefix: scope.prefix.clone(),
            store: Arc::clone(&store),
        });
        Ok(store)
    }

    fn options(&self, bucket: &str, scope: &Scope, grants: &Arc<Grants>) -> Options {
        let OwnAccess { role, sts_endpoint, proxy, trust_store } = self.access.clone();
        let (credentials, role) = if scope.is_vended {
            let issuer = Issuer::new(Arc::clone(grants), scope.prefix.clone());
            (CredentialSource::Issued(Arc::new(issuer)), None)
        } else {
            (credential_source(scope.settings.keys.clone()), role)
        };

        let Connection { url, region, path_style, encryption, acl } = scope.settings.connection.clone();
        let endpoint = Endpoint { bucket: bucket.to_owned(), region, url, path_style, ..Endpoint::default() };
        Options {
            role,
            sts_endpoint,
            proxy,
            trust_store,
            encryption,
            acl,
            ..Options::new(endpoint, credentials, RETRIES, TIMEOUT)
        }
    }

    fn open(&self, options: Options) -> Result<Arc<dyn Store>> {
        let mut first = self.first.lock();
        let store = match &*first {
            Some(first) => first.sibling(options)?,
            None => first.insert(S3Store::new(options)?).clone(),
        };
        Ok(Arc::new(store))
    }
}
