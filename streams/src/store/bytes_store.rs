//! The storage interface beneath a state store.

use bytes::Bytes;
use std::ops::Deref;

/// A store could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(pub String);

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Smallest key first.
    Forward,
    /// Largest key first.
    Backward,
}

/// A value that is borrowed where the store allows that.
#[derive(Debug)]
pub enum Value<'a> {
    /// Borrowed from the store.
    Borrowed(&'a [u8]),
    /// Shared with the store's cache, or read from disk.
    Shared(Bytes),
}

impl Deref for Value<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

/// A map that is ordered by the bytes of its keys. Only one thread writes to it.
pub trait ByteStore: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Value<'_>>, StoreError>;
    /// Writes a value, in place of an earlier one.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError>;
    /// Removes a key, if it exists.
    fn remove(&mut self, key: &[u8]) -> Result<(), StoreError>;
    /// Calls `visit` for the keys from `from` up to `to`, which is excluded, until it returns false.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError>;

    /// The offset in the changelog up to which a restarted store has all records; `None` for a store that begins empty.
    fn position(&self) -> Result<Option<i64>, StoreError> {
        Ok(None)
    }

    /// Persists all writes since the last commit, together with the changelog offset that they reach.
    fn commit(&mut self, position: i64) -> Result<(), StoreError> {
        let _ = position;
        Ok(())
    }

    /// Memory held by writes that wait for the next commit.
    fn uncommitted_bytes(&self) -> usize {
        0
    }

    /// Removes all rows and the changelog offset.
    fn clear(&mut self) -> Result<(), StoreError>;
}

impl From<crate::serde::SerdeError> for StoreError {
    fn from(error: crate::serde::SerdeError) -> Self {
        Self(error.to_string())
    }
}
