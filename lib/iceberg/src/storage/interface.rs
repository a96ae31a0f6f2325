//! What tables and catalogs need from a file system or an object store.

use super::error::StorageError;
use bytes::Bytes;
use levada_store::OpenUpload;
use std::{
    fmt::Debug,
    io::{self, Read, Write},
    ops::Range,
};

/// Limit of a file that is read whole (invariant 9).
pub(super) const MAX_READ_BYTES: u64 = 256 * 1024 * 1024;

/// Reads, writes and deletes files by their location.
pub trait Storage: Debug + Send + Sync {
    /// Begins a new file.
    fn create(&self, location: &str) -> Result<Box<dyn Upload>, StorageError>;

    /// Writes a new file, which is durable on return.
    fn write(&self, location: &str, content: Bytes) -> Result<(), StorageError>;

    /// Reads a whole file of at most 256 MiB.
    fn read(&self, location: &str) -> Result<Bytes, StorageError>;

    /// Reads exactly these bytes of a file.
    fn read_range(&self, location: &str, range: Range<u64>) -> Result<Bytes, StorageError>;

    /// The size of a file in bytes.
    fn size(&self, location: &str) -> Result<u64, StorageError>;

    /// Deletes a file, if it exists.
    fn delete(&self, location: &str) -> Result<(), StorageError>;

    /// The names of the files directly in a directory. A missing directory has none.
    fn file_names(&self, directory: &str) -> Result<Vec<String>, StorageError>;

    /// An error for each permission that a table's writer lacks in a directory. Only an object store is tried.
    fn missing_permissions(&self, _directory: &str) -> Vec<StorageError> {
        Vec::new()
    }

    /// Fails if a new file in a directory would be denied. It creates none, and ignores any other error.
    fn check_writing(&self, _directory: &str) -> Result<(), StorageError> {
        Ok(())
    }

    /// Fails if the files in a directory could not be deleted now. Only an object store is tried.
    fn check_deletion(&self, _directory: &str) -> Result<(), StorageError> {
        Ok(())
    }

    /// The incomplete uploads in a directory, apart from those that this catalog's client is still writing. Only an
    /// object store has any.
    fn abandoned_uploads(&self, _directory: &str) -> Result<Vec<OpenUpload>, StorageError> {
        Ok(Vec::new())
    }

    /// Discards one of the [`Self::abandoned_uploads`] of a directory.
    fn abort_upload(&self, _directory: &str, _upload: &OpenUpload) -> Result<(), StorageError> {
        Ok(())
    }

    /// Copies `file` to a new file, and returns its size.
    fn upload_file(&self, location: &str, file: &mut dyn Read) -> Result<u64, StorageError> {
        let mut upload = self.create(location)?;
        io::copy(file, &mut upload).map_err(|error| StorageError::from_io(location, error))?;
        upload.finish()
    }
}

/// A file that is being written. Dropping it discards the file. After an error it can't be finished.
///
/// [`StorageError::from_io`] recovers the cause of a failed `write`.
pub trait Upload: Write + Send {
    /// Makes the file durable, and returns its size.
    fn finish(self: Box<Self>) -> Result<u64, StorageError>;
}

/// The names in a directory.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub files: Vec<String>,
    pub directories: Vec<String>,
}

/// What a catalog without a server needs beyond [`Storage`].
pub(crate) trait Directories: Storage {
    /// Writes a file atomically and durably, unless it exists. Returns whether it was written.
    fn write_if_absent(&self, location: &str, content: Bytes) -> Result<bool, StorageError>;

    /// Finds out whether [`Self::write_if_absent`] works in a directory. It may write a temporary file there.
    fn probe_conditions(&self, directory: &str) -> Result<Conditions, StorageError>;

    /// Writes a file atomically and durably, in place of an existing one.
    fn replace(&self, location: &str, content: Bytes) -> Result<(), StorageError>;

    /// The names that begin with `prefix`. A missing directory has none.
    fn list(&self, directory: &str, prefix: &str) -> Result<Listing, StorageError>;
}

/// What a store does with the condition that a file is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conditions {
    /// It leaves an existing file as it is.
    Honoured,
    /// It accepts the condition, and overwrites the file.
    Ignored,
    /// It rejects every write with the condition, as Backblaze B2 does.
    Unsupported,
}

pub(super) fn too_large(location: &str) -> StorageError {
    StorageError::Rejected(format!("{location} exceeds {MAX_READ_BYTES} bytes, the limit of a metadata file"))
}

pub(super) fn too_short(location: &str, range: &Range<u64>) -> StorageError {
    StorageError::Rejected(format!("{location} has fewer than the expected {} bytes", range.end))
}

pub(super) fn failed_earlier(location: &str) -> StorageError {
    StorageError::Unavailable(format!("{location} is incomplete after an earlier error"))
}
