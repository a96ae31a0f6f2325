//! Adapts the blocking S3 client to the broker's [`ObjectStore`]. No request leaves the configured prefix.

use super::NodeError;
use crate::config::{
    Settings,
    keys::{self, broker::s3},
};
use bytes::Bytes;
use levada_broker::object_store::{BlockingPool, Listing, ObjectStore, StoreError, StoreFuture};
use levada_s3::{Client, CredentialSource, Endpoint, Error, NextPage, Observer, Options, Retries, WriteOptions};
use std::{ops::Range, sync::Arc, time::Duration};

/// As many as the broker has requests in flight.
const THREADS: usize = 48;
/// The broker repeats its work itself, so a failure is reported early.
const RETRIES: Retries =
    Retries { times: 2, first_wait: Duration::from_millis(100), longest_wait: Duration::from_secs(1) };
const TIMEOUT: Duration = Duration::from_secs(15);
const PAGE_KEYS: i32 = 1000;
/// Amazon reserves this ending for directory buckets (S3 Express One Zone).
const DIRECTORY_BUCKET_SUFFIX: &str = "--x-s3";

const NO_CREDENTIALS: &str = "no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile in ~/.aws, or \
    rsm.config.storage.aws.access.key.id and rsm.config.storage.aws.secret.access.key; on an EC2 instance with a role, set \
    worker.aws.instance.metadata=true";

/// A prefix of a bucket.
#[derive(Debug)]
pub(super) struct S3Store {
    client: Arc<Client>,
    prefix: String,
    pool: BlockingPool,
}

/// Knows whether the broker has stopped waiting for a request.
struct Caller<'a>(&'a dyn Fn() -> bool);

impl Observer for Caller<'_> {
    fn cancelled(&self) -> bool {
        (self.0)()
    }
}

fn setting_or_variable(setting: Option<&str>, variables: [&str; 2]) -> Option<String> {
    let inherited =
        || variables.into_iter().filter_map(|name| std::env::var(name).ok()).find(|value| !value.is_empty());
    setting.map(str::to_owned).or_else(inherited)
}

impl S3Store {
    pub(super) fn new(settings: &Settings, bucket: String, prefix: String) -> Result<Self, NodeError> {
        if bucket.ends_with(DIRECTORY_BUCKET_SUFFIX) {
            return Err(NodeError::Config(format!(
                "node.tiered.storage: {bucket} is an S3 directory bucket, whose listings are not sorted; use a general purpose bucket"
            )));
        }
        let credentials = match (settings.get(s3::ACCESS_KEY_ID), settings.get(s3::SECRET_ACCESS_KEY)) {
            (Some(id), Some(secret)) => {
                CredentialSource::Keys { access_key: id.to_owned().into(), secret_key: secret.to_owned().into() }
            }
            (None, None) => CredentialSource::Chain,
            _ => {
                let (id, secret) = (s3::ACCESS_KEY_ID.name, s3::SECRET_ACCESS_KEY.name);
                return Err(NodeError::Config(format!("set both {id} and {secret}, or neither")));
            }
        };
        // DescribeConfigs shows the address (invariant 12).
        if settings.get(s3::ENDPOINT_URL).is_some_and(|url| url.contains('@')) {
            let (url, secret) = (s3::ENDPOINT_URL.name, s3::SECRET_ACCESS_KEY.name);
            return Err(NodeError::Config(format!("{url} must not contain a user or a password: use {secret}")));
        }
        levada_s3::use_instance_metadata(settings.get(keys::worker::AWS_INSTANCE_METADATA));
        let region = setting_or_variable(settings.get(s3::REGION), ["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let endpoint = Endpoint {
            bucket,
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            url: setting_or_variable(settings.get(s3::ENDPOINT_URL), ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
            path_style: settings.get(s3::PATH_STYLE),
            ..Endpoint::default()
        };
        let options = Options {
            endpoint,
            credentials,
            role: None,
            sts_endpoint: None,
            retries: RETRIES,
            proxy: None,
            timeout: TIMEOUT,
        };
        let client =
            Client::new(options).map_err(|error| NodeError::Config(format!("{}: {error}", s3::ENDPOINT_URL.name)))?;
        Ok(Self { client: Arc::new(client), prefix, pool: BlockingPool::new(THREADS) })
    }

    /// Runs `request` with the whole key.
    fn run<T: Send + 'static>(
        &self,
        key: &str,
        request: impl FnOnce(&Client, &Caller<'_>, &str) -> Result<T, Error> + Send + 'static,
    ) -> StoreFuture<T> {
        let (client, key) = (Arc::clone(&self.client), format!("{}{key}", self.prefix));
        self.pool.run(move |is_abandoned| {
            request(&client, &Caller(is_abandoned), &key).map_err(|error| match error {
                error if error.is_existing() => StoreError::Exists(key),
                error if error.code() == "NoSuchKey" => StoreError::NotFound(key),
                error if error.is_missing_credentials() => StoreError::failed(NO_CREDENTIALS),
                error => StoreError::failed(error),
            })
        })
    }
}

impl ObjectStore for S3Store {
    fn create(&self, key: &str, content: Bytes) -> StoreFuture<()> {
        let options = WriteOptions { only_new: true, ..WriteOptions::default() };
        self.run(key, move |client, caller, key| client.put(caller, key, &content, &[], &options))
    }

    fn read(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        self.run(key, move |client, caller, key| client.read(caller, key, range, None))
    }

    fn list(&self, prefix: &str, after: &str) -> StoreFuture<Listing> {
        let own = self.prefix.clone();
        let mut page = NextPage::After(if after.is_empty() { String::new() } else { format!("{own}{after}") });
        self.run(prefix, move |client, caller, prefix| {
            loop {
                let listing = client.list(caller, prefix, &page, PAGE_KEYS)?;
                match listing.next {
                    // A page may be empty although more keys follow.
                    Some(next) if listing.objects.is_empty() && !caller.cancelled() => page = next,
                    next => {
                        let objects = listing.objects.iter();
                        let (keys, sizes) =
                            objects.filter_map(|it| Some((it.key.strip_prefix(&own)?.to_owned(), it.size))).unzip();
                        return Ok(Listing { keys, sizes, is_truncated: next.is_some() });
                    }
                }
            }
        })
    }

    fn delete(&self, key: &str) -> StoreFuture<()> {
        self.run(key, |client, caller, key| client.delete(caller, key))
    }
}
