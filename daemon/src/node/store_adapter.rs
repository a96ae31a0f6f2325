//! Adapts a blocking [`Store`] to the broker's [`ObjectStore`]. No request leaves the configured prefix.

use bytes::Bytes;
use levada_broker::object_store::{BlockingPool, Listing, ObjectStore, StoreError, StoreFuture};
use levada_store::{Error, ErrorKind, NextPage, Observer, Store, WriteOptions};
use std::{ops::Range, sync::Arc};

/// As many as the broker has requests in flight.
const THREADS: usize = 48;

/// A prefix of a bucket.
#[derive(Debug)]
pub(super) struct StoreAdapter {
    store: Arc<dyn Store>,
    prefix: String,
    /// The error for a store without credentials. It names the node's keys.
    no_credentials: &'static str,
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
    pub(super) fn new(store: Arc<dyn Store>, prefix: String, no_credentials: &'static str) -> Self {
        Self { store, prefix, no_credentials, pool: BlockingPool::new(THREADS) }
    }

    /// Runs `request` with the whole key.
    fn run<T: Send + 'static>(
        &self,
        key: &str,
        request: impl FnOnce(&dyn Store, &Caller<'_>, &str) -> Result<T, Error> + Send + 'static,
    ) -> StoreFuture<T> {
        let store = Arc::clone(&self.store);
        let key = format!("{}{key}", self.prefix);
        let no_credentials = self.no_credentials;

        self.pool.run(move |is_abandoned| {
            request(&*store, &Caller(is_abandoned), &key).map_err(|error| match error.kind() {
                ErrorKind::Exists => StoreError::Exists(key),
                ErrorKind::NotFound => StoreError::NotFound(key),
                ErrorKind::MissingCredentials => StoreError::failed(no_credentials),
                _ => StoreError::failed(error),
            })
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
        let mut page = NextPage::After(if after.is_empty() { String::new() } else { format!("{own}{after}") });
        self.run(prefix, move |store, caller, prefix| {
            loop {
                let listing = store.list(caller, prefix, &page)?;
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
        self.run(key, |store, caller, key| store.delete(caller, key))
    }
}
