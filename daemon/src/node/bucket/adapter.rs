//! Adapts a blocking [`Store`] to the broker's [`ObjectStore`]. No request leaves the configured prefix.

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
        let first = NextPage::After(if after.is_empty() { String::new() } else { format!("{own}{after}") });

        self.run(prefix, move |store, caller, prefix| {
            let list = |page: &NextPage| store.list(caller, prefix, page);
            let (objects, is_truncated) = first_objects(list, caller, prefix, first, sorts_by_directory)?;

            let relative = |object: &Listed| Some((object.key.strip_prefix(&own)?.to_owned(), object.size));
            let (keys, sizes) = objects.iter().filter_map(relative).unzip();
            Ok(Listing { keys, sizes, is_truncated })
        })
    }

    fn delete(&self, key: &str) -> StoreFuture<()> {
        self.run(key, |store, caller, key| store.delete(caller, key))
    }
}

/// The first objects from `page` on, in the order of their keys, and whether more follow.
fn first_objects(
    list: impl Fn(&NextPage) -> Result<levada_store::Listing, Error>,
    caller: &dyn Observer,
    prefix: &str,
    mut page: NextPage,
    sorts_by_directory: bool,
) -> Result<(Vec<Listed>, bool), Error> {
    let is_nested = |object: &Listed| object.key.strip_prefix(prefix).is_some_and(|name| name.contains('/'));
    let mut objects = Vec::new();
    let mut needs_sorting = false;

    loop {
        let listing = list(&page)?;
        // A later page may then have earlier keys. Such listings are short, because data objects share one directory.
        needs_sorting |= sorts_by_directory && listing.objects.iter().any(is_nested);
        objects.extend(listing.objects);

        match listing.next {
            // A page may be empty although more keys follow.
            Some(next) if (objects.is_empty() || needs_sorting) && !caller.cancelled() => page = next,
            next => {
                if needs_sorting {
                    objects.sort_by(|one, other| one.key.cmp(&other.key));
                }
                return Ok((objects, next.is_some()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The broker's first page of a store that lists these keys in pages of two.
    fn first_page(keys: &[&str]) -> (Vec<String>, bool) {
        let list = |page: &NextPage| {
            let start = if let NextPage::Token(token) = page { token.parse().unwrap() } else { 0 };
            let listed =
                |key: &&str| Listed { key: (*key).to_owned(), size: None, version: String::new(), modified: 0 };
            Ok(levada_store::Listing {
                objects: keys.iter().skip(start).take(2).map(listed).collect(),
                directories: Vec::new(),
                next: (start + 2 < keys.len()).then(|| NextPage::Token((start + 2).to_string())),
            })
        };

        let (objects, is_truncated) = first_objects(list, &(), "p/", NextPage::After(String::new()), true).unwrap();
        (objects.into_iter().map(|object| object.key).collect(), is_truncated)
    }

    #[test]
    fn a_hierarchical_listing_is_sorted_across_its_pages() {
        let (keys, is_truncated) = first_page(&["p/a/1", "p/a/2", "p/a-b/1"]);

        assert_eq!(keys, ["p/a-b/1", "p/a/1", "p/a/2"]);
        assert!(!is_truncated);
    }

    #[test]
    fn one_directory_is_listed_page_by_page() {
        let (keys, is_truncated) = first_page(&["p/1", "p/2", "p/3"]);

        assert_eq!(keys, ["p/1", "p/2"]);
        assert!(is_truncated);
    }
}
