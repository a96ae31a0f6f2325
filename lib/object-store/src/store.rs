//! The operations of an object store, and their errors.

use std::error::Error;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

/// A request to a store.
pub type StoreFuture<T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send>>;

/// Why a request failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// An object with this key exists. The store may have written it in an earlier attempt of the same request.
    #[error("the object {0} exists already")]
    Exists(String),
    /// No object has this key.
    #[error("the object {0} does not exist")]
    NotFound(String),
    /// Any other failure. A write or a deletion may have taken effect, or may still do so.
    #[error(transparent)]
    Failed(Arc<dyn Error + Send + Sync>),
}

impl StoreError {
    /// A failure with this cause.
    pub fn failed(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Failed(cause.into().into())
    }
}

/// One page of a listing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// Whole keys, in ascending order.
    pub keys: Vec<String>,
    /// The size in bytes for each key, if the store lists it.
    pub sizes: Vec<Option<u64>>,
    /// Whether more keys follow the last one.
    pub is_truncated: bool,
}

/// A store of immutable objects. Keys are relative paths with `/` between their parts.
///
/// Every request sees the effects of all requests that succeeded before it began. A request may never complete, so the
/// caller needs a timeout. A request that was dropped may still take effect at any later time.
pub trait ObjectStore: Send + Sync + Debug + 'static {
    /// Durably creates an object, whole or not at all. Fails with [`StoreError::Exists`] if the key is taken.
    fn create(&self, key: &str, content: Bytes) -> StoreFuture<()>;

    /// The bytes of an object in `range`. There are fewer only if the object ends earlier.
    fn read(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes>;

    /// The first keys after `after` that begin with `prefix`, which ends with a slash.
    fn list(&self, prefix: &str, after: &str) -> StoreFuture<Listing>;

    /// Deletes an object, if it exists.
    fn delete(&self, key: &str) -> StoreFuture<()>;
}
