//! The operations of an object store.

use crate::{
    error::{Error, ErrorKind, Result},
    objects::{Listed, Listing, NextPage, ObjectInfo, OpenUpload, WriteOptions},
    runtime::Observer,
};
use bytes::Bytes;
use std::{fmt::Debug, ops::Range, sync::Arc};

/// One bucket. The methods block, and threads may share a store.
///
/// Each call retries transient errors a few times, and reports stalls to its observer. Settings that apply to all
/// objects, such as encryption, belong to the backend's configuration. Names of metadata are in lower case and may have
/// hyphens; a backend that can't store those maps them in both directions.
pub trait Store: Debug + Send + Sync {
    /// What is known of the store without a request.
    fn capabilities(&self) -> Capabilities;

    /// Writes an object whole.
    fn put(
        &self,
        observer: &dyn Observer,
        key: &str,
        body: &Bytes,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<()>;

    /// Begins an object that is written in parts. Its condition is given to [`Upload::complete`].
    fn begin_upload(
        &self,
        observer: &dyn Observer,
        key: &str,
        metadata: &[(&str, String)],
        options: &WriteOptions,
    ) -> Result<Box<dyn Upload>>;

    /// Shows whether an object could be written, without creating it.
    fn try_writing(&self, observer: &dyn Observer, key: &str, options: &WriteOptions) -> Result<()> {
        self.begin_upload(observer, key, &[], options)?.abort(observer)
    }

    /// What is known of an object; `None` if it does not exist.
    fn head(&self, observer: &dyn Observer, key: &str) -> Result<Option<ObjectInfo>>;

    /// The bytes of an object in `range`. There are fewer only if the object ends earlier.
    fn read(&self, observer: &dyn Observer, key: &str, range: Range<u64>) -> Result<Bytes>;

    /// Opens the listed version of an object at `position`. Reading fails with [`ErrorKind::Changed`] once the object
    /// has another version.
    fn download(
        &self,
        observer: Arc<dyn Observer + Send + Sync>,
        object: &Listed,
        position: u64,
    ) -> Result<Box<dyn Download>>;

    /// A page of the objects whose keys begin with `prefix`.
    fn list(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing>;

    /// A page of the objects that have no slash after `prefix`, and of the directories that the others are in.
    fn list_directory(&self, observer: &dyn Observer, prefix: &str, page: &NextPage) -> Result<Listing>;

    /// Deletes an object, if it exists.
    fn delete(&self, observer: &dyn Observer, key: &str) -> Result<()>;

    /// Replaces the tags of an object. Not every backend has tags.
    fn tag(&self, _observer: &dyn Observer, key: &str, _tags: &[(String, String)]) -> Result<()> {
        Err(Error::new(ErrorKind::Unsupported, format!("tagging {key} failed: the store has no tags")))
    }

    /// The first page of the open uploads under `prefix`. A store that expires them itself lists none.
    fn open_uploads(&self, _observer: &dyn Observer, _prefix: &str) -> Result<Vec<OpenUpload>> {
        Ok(Vec::new())
    }

    /// Aborts one of [`Store::open_uploads`], if it still exists.
    fn abort_upload(&self, _observer: &dyn Observer, _upload: &OpenUpload) -> Result<()> {
        Ok(())
    }
}

/// What a store is known to do. A compatible store may do more, which only a probe can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether a conditional write or completion leaves an existing object as it is. Some stores ignore the condition.
    pub honours_conditions: bool,
    /// Whether the parts of an upload may differ in size, apart from the last.
    pub allows_unequal_parts: bool,
}

/// An object that is written in parts, and is invisible until it is completed. Dropping it sends no request.
pub trait Upload: Send {
    /// Writes the next part. After a transient error, the same part may be sent again.
    fn send_part(&mut self, observer: &dyn Observer, body: &Bytes) -> Result<()>;

    /// Makes the object visible.
    ///
    /// With `only_new`, an existing object makes it fail with [`ErrorKind::Exists`]. The caller then aborts the upload,
    /// or completes it without the condition. A backend whose store fixes the condition when an upload begins must
    /// therefore inspect the object then, and hold back the last bytes until this call. If another writer has changed
    /// the object since, a completion without the condition fails with [`ErrorKind::UploadLost`].
    ///
    /// After [`ErrorKind::UploadLost`] the object may exist anyway, because the response to an earlier attempt may have
    /// been lost.
    fn complete(&self, observer: &dyn Observer, only_new: bool) -> Result<()>;

    /// Discards the parts, if they still exist.
    fn abort(&self, observer: &dyn Observer) -> Result<()>;
}

/// An object that is being read. It resumes where a connection broke, and ends where the store's response ends,
/// regardless of its listed size.
pub trait Download: Send {
    /// Reads the next bytes into `out`, and returns their number: 0 at the end of the object.
    fn read(&mut self, out: &mut [u8]) -> Result<usize>;

    /// Whether the store decompresses the object, as Google Cloud Storage does for `Content-Encoding: gzip`.
    fn is_decompressed(&self) -> bool;
}
