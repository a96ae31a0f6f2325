//! Adapts a blocking [`Store`] to the broker's [`ObjectStore`]. No request leaves the configured prefix.

use super::listing::{Depth, Lister};
use bytes::Bytes;
use levada_broker::object_store::{BlockingPool, Listing, ObjectStore, StoreError, StoreFuture};
use levada_clouds::Cloud;
use levada_store::{Error, ErrorKind, Listed, NextPage, Observer, Outage, Store, WriteOptions};
use std::{ops::Range, sync::Arc};

/// As many as the broker has requests in flight.
const THREADS: usize = 48;

/// What errors say about the node's keys for one cloud.
#[derive(Debug)]
pub(super) struct Hints {
    /// The error for a store without credentials.
    pub no_credentials: &'static str,
    /// What to check if the credentials are rejected.
    pub credentials: &'static str,
    /// What to check if no store responds.
    pub endpoint: &'static str,
}

impl Hints {
    fn explain(&self, key: String, error: Error) -> StoreError {
        let suspect = match error.kind() {
            ErrorKind::Exists => return StoreError::Exists(key),
            ErrorKind::NotFound => return StoreError::NotFound(key),
            ErrorKind::MissingCredentials => return StoreError::failed(self.no_credentials),
            ErrorKind::Unsupported => "that the store supports conditional writes (If-None-Match)",
            ErrorKind::NoBucket => "node.tiered.storage",
            ErrorKind::Unauthenticated(_) | ErrorKind::Forbidden | ErrorKind::CredentialProvider => self.credentials,
            ErrorKind::Transient(Outage::Unreachable | Outage::InvalidResponse) | ErrorKind::NoResource => {
                self.endpoint
            }
            _ => return StoreError::failed(error),
        };
        StoreError::failed(format!("{error}; check {suspect}"))
    }
}

/// A prefix of a bucket.
#[derive(Debug)]
pub(in crate::node) struct StoreAdapter {
    store: Arc<dyn Store>,
    prefix: String,
    /// Whether listings may be sorted only within each directory, as those of Azure's hierarchical accounts are.
    sorts_by_directory: bool,
    hints: &'static Hints,
    pool: BlockingPool,
}

/// Knows whether the broker has stopped waiting for a request.
struct Caller<'a>(&'a dyn Fn() -> bool);

impl Observer for Caller<'_> {
    fn cancelled(&self) -> bool {
        (self.0)()
    }
}

impl StoreAdapter {
    pub(super) fn new(store: Arc<dyn Store>, cloud: Cloud, prefix: String, hints: &'static Hints) -> Self {
        Self { store, prefix, sorts_by_directory: cloud == Cloud::Azure, hints, pool: BlockingPool::new(THREADS) }
    }

    /// Runs `request` with the whole key.
    fn run<T: Send + 'static>(
        &self,
        key: &str,
        request: impl FnOnce(&dyn Store, &Caller<'_>, &str) -> Result<T, Error> + Send + 'static,
    ) -> StoreFuture<T> {
        let store = Arc::clone(&self.store);
        let key = format!("{}{key}", self.prefix);
        let hints = self.hints;

        self.pool.run(move |is_abandoned| {
            request(&*store, &Caller(is_abandoned), &key).map_err(|error| hints.explain(key, error))
        })
    }
}

impl ObjectStore for StoreAdapter {
    fn create(&self, key: &str, content: Bytes) -> StoreFuture<()> {
        let options = WriteOptions { only_new: true, ..WriteOptions::default() };
        self.run(key, move |store, caller, key| store.put(caller, key, &content, &[], &options))
    }

    fn read(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        self.run(key, move |store, caller, key| store.read(caller, key, range))
    }

    fn list(&self, prefix: &str, after: &str) -> StoreFuture<Listing> {
        let own = self.prefix.clone();
        let sorts_by_directory = self.sorts_by_directory;
        let after = if after.is_empty() { String::new() } else { format!("{own}{after}") };

        self.run(prefix, move |store, caller, prefix| {
            let list = |depth: Depth, prefix: &str, page: &NextPage| match depth {
                Depth::All => store.list(caller, prefix, page),
                Depth::Directory => store.list_directory(caller, prefix, page),
            };
            let lister = Lister { list, caller, after: &after };
            let (objects, is_truncated) =
                if sorts_by_directory { lister.first_sorted(prefix)? } else { lister.first_page(prefix)? };

            let relative = |object: &Listed| Some((object.key.strip_prefix(&own)?.to_owned(), object.size));
            let (keys, sizes) = objects.iter().filter_map(relative).unzip();
            Ok(Listing { keys, sizes, is_truncated })
        })
    }

    fn delete(&self, key: &str) -> StoreFuture<()> {
        self.run(key, |store, caller, key| store.delete(caller, key))
    }
}
