//! Where a bucket is and how it is used, whatever the cloud and the dialect.

use levada_clouds::{Cloud, Network, Options};
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{ConfigErrors, KeyError, Secret},
};
use levada_connector_file_sink::sink::keys::FileCompression;
use levada_store::{Proxy, Retries, Store, TrustStoreFile, WriteOptions};
use std::{sync::Arc, time::Duration};

/// How long a task's request may make no progress.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The names of a class's keys, for error messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyNames {
    /// Name of the bucket.
    pub bucket: &'static str,
    /// What selects the store's address if there is no endpoint, such as the region or the account.
    pub region: &'static str,
    /// Address of the store.
    pub endpoint: &'static str,
    /// Who authenticates, such as the access key id.
    pub access_key: &'static str,
    /// Its secret.
    pub secret_key: &'static str,
}

/// Where a bucket is and how to authenticate.
#[derive(Clone, Debug)]
pub(crate) struct StoreSettings {
    /// Names of the keys.
    pub keys: KeyNames,
    /// The client's settings.
    pub options: Options,
}

impl StoreSettings {
    /// The bucket as users see it.
    pub(crate) fn address(&self) -> String {
        // An `abfss` URL would need the account's host.
        let scheme = match self.options.cloud() {
            levada_clouds::Cloud::Azure => "az",
            other => other.scheme(),
        };
        format!("{scheme}://{}", self.options.bucket())
    }

    /// A client for a task.
    pub(crate) fn client(&self) -> levada_store::Result<Arc<dyn Store>> {
        levada_clouds::open(self.options.clone())
    }

    /// A client that makes one short attempt, because a user is waiting.
    pub(crate) fn quick_client(&self) -> levada_store::Result<Arc<dyn Store>> {
        let mut options = self.options.clone();
        let (retries, timeout) = match &mut options {
            Options::S3(s3) => (&mut s3.retries, &mut s3.timeout),
            Options::Gcs(gcs) => (&mut gcs.network.retries, &mut gcs.network.timeout),
            Options::Azure(azure) => (&mut azure.network.retries, &mut azure.network.timeout),
        };

        retries.times = 0;
        *timeout = Duration::from_secs(10);
        levada_clouds::open(options)
    }

    /// The bucket's URL, as DuckDB and other readers take it.
    pub(crate) fn url(&self) -> String {
        let scheme = match self.options.cloud() {
            Cloud::S3 => "s3",
            Cloud::Gcs => "gs",
            // With `abfss`, readers would need a hierarchical account.
            Cloud::Azure => "az",
        };
        format!("{scheme}://{}", self.options.bucket())
    }
}

/// The keys by which a sink finds its bucket and writes objects. Those for formats and names belong to its dialect.
pub(crate) trait SinkKeys: ConnectorConfig {
    /// The cloud that has the bucket.
    const CLOUD: Cloud;

    /// Converts the keys to settings. `config` has them, and all others.
    fn destination(&self, config: &Config) -> Result<Destination, ConfigErrors>;
}

/// What [`SinkKeys`] select.
pub(crate) struct Destination {
    /// The bucket and its credentials.
    pub store: StoreSettings,
    /// How objects are written.
    pub objects: ObjectSettings,
    /// The beginning of all object names, unless the dialect's keys give it.
    pub prefix: Option<Prefix>,
    /// The compression of the objects.
    pub compression: FileCompression,
    /// The delay before a failed object write is retried.
    pub retry_backoff: Duration,
}

/// The beginning of object names, with the key that sets it.
pub(crate) struct Prefix {
    pub key: &'static str,
    pub value: String,
}

/// How objects are written.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectSettings {
    /// The storage class, the tags and the condition.
    pub write: WriteOptions,
    /// Whether each key has one object, which its next record replaces.
    pub replaces_by_key: bool,
    /// Whether a write is first tried on the condition that its object is new. That also finds one that another task
    /// writes at the same time.
    pub tries_condition: bool,
    /// Whether objects are tagged with their range of records.
    pub range_tags: bool,
    /// Whether an object is written without those tags if the store rejects them.
    pub ignore_tagging_errors: bool,
    /// Bytes of a part.
    pub part_size: usize,
}

impl ObjectSettings {
    /// Objects without tags or a condition.
    pub(super) fn plain(part_size: i32) -> Self {
        Self { part_size: part_size.max(0) as usize, ..Self::default() }
    }

    /// Objects that are written on the condition that they are new.
    pub(super) fn conditional(part_size: i32, storage_class: Option<&str>) -> Self {
        let write = WriteOptions { storage_class: given(storage_class), tags: Vec::new(), only_new: true };
        Self { write, tries_condition: true, ..Self::plain(part_size) }
    }
}

/// The keys by which a source finds its bucket and scans it. Those for formats and topics belong to its dialect.
pub(crate) trait SourceKeys: ConnectorConfig {
    /// The cloud that has the bucket.
    const CLOUD: Cloud;

    /// Converts the keys to settings.
    fn origin(&self) -> Result<Origin, ConfigErrors>;
}

/// What [`SourceKeys`] select.
pub(crate) struct Origin {
    /// The bucket and its credentials.
    pub store: StoreSettings,
    /// The beginning of all object names in Aiven's dialect.
    pub prefix: String,
    /// The interval between scans for new objects.
    pub interval: Duration,
}

/// Rejects a beginning of object names, which `key` sets, that the cloud's backend can't address.
pub(super) fn check_prefix(cloud: Cloud, key: &str, prefix: &str) -> Result<(), ConfigErrors> {
    if cloud == Cloud::S3 || !prefix.starts_with('/') {
        return Ok(());
    }

    let reason = format!("names in {} can't begin with a slash; remove it", cloud.name());
    Err(ConfigErrors(vec![KeyError::invalid(key, prefix, &reason)]))
}

/// A value that is set and not empty.
pub(super) fn given(value: Option<&str>) -> Option<String> {
    value.filter(|value| !value.is_empty()).map(str::to_owned)
}

/// A secret that is set and not empty.
pub(super) fn given_secret(value: Option<&Secret>) -> Option<Secret> {
    value.filter(|value| !value.reveal().is_empty()).cloned()
}

/// The proxy at `url`, unless that is empty.
pub(super) fn proxy(url: &str, user: Option<&str>, password: Option<&Secret>) -> Option<Proxy> {
    Some(Proxy::new(given(Some(url))?, user.map(str::to_owned), password.cloned()))
}

/// The trust store that `key` names, if any.
pub(super) fn trust_store(key: &'static str, path: Option<&str>, password: Option<&Secret>) -> Option<TrustStoreFile> {
    Some(TrustStoreFile { key, path: given(path)?, password: password.cloned().unwrap_or_default() })
}

/// How a task reaches Google Cloud Storage or Azure.
pub(super) fn network(retries: Retries, proxy: Option<Proxy>, trust_store: Option<TrustStoreFile>) -> Network {
    Network { proxy, trust_store, ..Network::new(retries, TIMEOUT) }
}
