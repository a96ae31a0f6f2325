//! Adapts [`Store`] to a table's files.

use super::{
    buckets::{Buckets, OpenStores, translate},
    error::StorageError,
    interface::{
        Conditions, Directories, Listing, MAX_READ_BYTES, Storage, Upload, failed_earlier, too_large, too_short,
    },
    location::Location,
    recent::RecentFiles,
    vended::Grants,
};
use bytes::Bytes;
use levada_clouds::Cloud;
use levada_store::{
    Access, Cleanup, ErrorKind, NextPage, Observer, OpenUpload, Permission, Store, WriteOptions, try_deleting,
};
use std::{
    io::{self, Write},
    mem,
    ops::Range,
    sync::Arc,
};
use uuid::Uuid;

/// The objects of one table.
#[derive(Debug)]
pub(super) struct ObjectStorage {
    buckets: Arc<Buckets>,
    grants: Arc<Grants>,
    /// The stores that use credentials which the catalog has vended for this table.
    vended: OpenStores,
}

impl ObjectStorage {
    pub(super) fn new(buckets: Arc<Buckets>, grants: Arc<Grants>) -> Self {
        Self { buckets, grants, vended: OpenStores::default() }
    }

    fn object(&self, location: &str) -> Result<Object, StorageError> {
        let Location::Object(parsed) = Location::parse(location)? else {
            return Err(StorageError::Config(format!("{location} is not in object storage")));
        };

        let grant = self.grants.latest()?;
        let scope = grant.scope(parsed.cloud, location);
        // Tags and storage classes have S3's names.
        let options = if parsed.cloud == Cloud::S3 { scope.settings.write.clone() } else { WriteOptions::default() };

        Ok(Object {
            store: self.buckets.store(&parsed, scope, &self.grants, &self.vended)?,
            observer: Arc::clone(&self.buckets.observer),
            recent: Arc::clone(&self.buckets.recent),
            location: location.to_owned(),
            key: parsed.path,
            options,
            part_bytes: scope.settings.part_bytes,
        })
    }
}

/// An object, with the store that may access it.
struct Object {
    store: Arc<dyn Store>,
    observer: Arc<dyn Observer + Send + Sync>,
    recent: Arc<RecentFiles>,
    location: String,
    key: String,
    options: WriteOptions,
    part_bytes: usize,
}

impl Object {
    fn checked<T>(&self, result: levada_store::Result<T>) -> Result<T, StorageError> {
        result.map_err(|error| translate(&self.location, &error))
    }

    fn put(&self, content: &Bytes) -> levada_store::Result<()> {
        self.store.put(&*self.observer, &self.key, content, &[], &self.options)?;
        self.recent.remember(&self.location, content);
        Ok(())
    }

    /// Writes this object, which must not exist, to see what the store does with the condition that it is new.
    fn probe_conditions(&self) -> levada_store::Result<Conditions> {
        let put = |only_new| {
            let options = WriteOptions { only_new, ..self.options.clone() };
            self.store.put(&*self.observer, &self.key, &Bytes::from_static(b"probe"), &[], &options)
        };
        let create = || match put(true) {
            Err(error) if error.kind() == ErrorKind::Exists => Ok(false),
            other => other.map(|()| true),
        };

        match levada_store_probe::honours_conditions_blocking(create) {
            Ok(true) => Ok(Conditions::Honoured),
            Ok(false) => Ok(Conditions::Ignored),
            // Only a write without the condition shows that the store does not lack another feature, such as tags.
            Err(error) if error.kind() == ErrorKind::Unsupported => put(false).map(|()| Conditions::Unsupported),
            Err(error) => Err(error),
        }
    }

    fn read(&self, range: Range<u64>) -> Result<Bytes, StorageError> {
        if let Some(content) = self.recent.get(&self.location) {
            let end = range.end.min(content.len() as u64);
            return Ok(content.slice(range.start.min(end) as usize..end as usize));
        }
        self.checked(self.store.read(&*self.observer, &self.key, range))
    }

    fn size(&self) -> Result<u64, StorageError> {
        let info = self.checked(self.store.head(&*self.observer, &self.key))?;
        info.map(|info| info.size).ok_or_else(|| StorageError::NotFound { location: self.location.clone() })
    }
}

impl Storage for ObjectStorage {
    fn file_names(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        Ok(self.list(directory, "")?.files)
    }

    fn create(&self, location: &str) -> Result<Box<dyn Upload>, StorageError> {
        let object = self.object(location)?;
        let buckets = Arc::clone(&self.buckets);
        buckets.unfinished.lock().insert(object.key.clone());
        Ok(Box::new(NewObject { object, buckets, buffer: Vec::new(), size: 0, upload: None, failed: false }))
    }

    fn write(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        let object = self.object(location)?;
        object.checked(object.put(&content))
    }

    fn read(&self, location: &str) -> Result<Bytes, StorageError> {
        let content = self.object(location)?.read(0..MAX_READ_BYTES + 1)?;
        if content.len() as u64 > MAX_READ_BYTES { Err(too_large(location)) } else { Ok(content) }
    }

    fn read_range(&self, location: &str, range: Range<u64>) -> Result<Bytes, StorageError> {
        let content = self.object(location)?.read(range.clone())?;
        let is_whole = content.len() as u64 == range.end.saturating_sub(range.start);
        if is_whole { Ok(content) } else { Err(too_short(location, &range)) }
    }

    fn size(&self, location: &str) -> Result<u64, StorageError> {
        self.object(location)?.size()
    }

    fn delete(&self, location: &str) -> Result<(), StorageError> {
        let object = self.object(location)?;
        object.recent.forget(location);
        object.checked(object.store.delete(&*object.observer, &object.key))
    }

    fn missing_permissions(&self, directory: &str) -> Vec<StorageError> {
        let Object { store, observer, key, options, .. } = match self.object(&format!("{directory}/")) {
            Ok(object) => object,
            Err(error) => return vec![error],
        };

        let errors = Access::Delete(&options).check(&*store, &*observer, &key);
        errors.iter().map(|error| translate(directory, error)).collect()
    }

    fn check_writing(&self, directory: &str) -> Result<(), StorageError> {
        // A policy may allow only the names of data files.
        let object = self.object(&format!("{directory}/levada-check.parquet"))?;

        // A writer needs no permission to abort the upload with which it is tried.
        match object.store.try_writing(&*object.observer, &object.key, &object.options) {
            Err(error) if error.kind() == ErrorKind::Denied(Permission::Write) => Err(translate(directory, &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn check_deletion(&self, directory: &str) -> Result<(), StorageError> {
        let object = self.object(&format!("{directory}/"))?;
        object.checked(try_deleting(&*object.store, &*object.observer, &object.key))
    }

    fn abandoned_uploads(&self, directory: &str) -> Result<Vec<OpenUpload>, StorageError> {
        let object = self.object(&format!("{directory}/"))?;
        let mut uploads = object.checked(object.store.open_uploads(&*object.observer, &object.key))?;

        let unfinished = self.buckets.unfinished.lock();
        uploads.retain(|upload| !unfinished.contains(&upload.key));
        Ok(uploads)
    }

    fn abort_upload(&self, directory: &str, upload: &OpenUpload) -> Result<(), StorageError> {
        let object = self.object(&format!("{directory}/"))?;
        object.checked(object.store.abort_upload(&*object.observer, upload))
    }
}

impl Directories for ObjectStorage {
    fn write_if_absent(&self, location: &str, content: Bytes) -> Result<bool, StorageError> {
        let mut object = self.object(location)?;
        object.options.only_new = true;
        match object.put(&content) {
            Err(error) if error.kind() == ErrorKind::Exists => Ok(false),
            other => object.checked(other).map(|()| true),
        }
    }

    fn probe_conditions(&self, directory: &str) -> Result<Conditions, StorageError> {
        let probe = self.object(&format!("{directory}/.{}.tmp", Uuid::new_v4()))?;
        if probe.store.capabilities().honours_conditions {
            return Ok(Conditions::Honoured);
        }

        let conditions = probe.probe_conditions();
        if let Err(error) = self.delete(&probe.location) {
            tracing::debug!(%error, "a temporary file remains");
        }
        probe.checked(conditions)
    }

    fn replace(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        self.write(location, content)
    }

    fn list(&self, directory: &str, prefix: &str) -> Result<Listing, StorageError> {
        let object = self.object(&format!("{directory}/"))?;
        let name_of = |key: &str| Some(key.strip_prefix(&object.key)?.trim_end_matches('/').to_owned());
        let (prefix, mut listing) = (format!("{}{prefix}", object.key), Listing::default());
        let mut next = Some(NextPage::After(String::new()));
        while let Some(page) = next {
            let page = object.checked(object.store.list_directory(&*object.observer, &prefix, &page))?;
            listing.files.extend(page.objects.iter().filter_map(|listed| name_of(&listed.key)));
            listing.directories.extend(page.directories.iter().filter_map(|key| name_of(key)));
            next = page.next;
        }
        // Some tools create a marker object with the directory's own name. Omit it.
        listing.files.retain(|name| !name.is_empty());
        listing.directories.retain(|name| !name.is_empty());
        Ok(listing)
    }
}

/// An object that is written with one request, or in parts once it exceeds one.
struct NewObject {
    object: Object,
    buckets: Arc<Buckets>,
    buffer: Vec<u8>,
    size: u64,
    /// While the object is being written in parts.
    upload: Option<Box<dyn levada_store::Upload>>,
    failed: bool,
}

impl NewObject {
    /// Sends the buffer as the next part.
    fn send_part(&mut self) -> levada_store::Result<()> {
        let Object { store, observer, key, options, .. } = &self.object;
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => store.begin_upload(&**observer, key, &[], options)?,
        };

        let body = Bytes::from(mem::take(&mut self.buffer));
        self.upload.insert(upload).send_part(&**observer, &body)
    }

    /// Writes the rest of the content, and makes the object visible.
    fn complete(&mut self) -> levada_store::Result<()> {
        let rest = Bytes::from(mem::take(&mut self.buffer));
        let Some(upload) = &mut self.upload else { return self.object.put(&rest) };

        let observer = &*self.object.observer;
        upload.send_part(observer, &rest)?;
        match upload.complete(observer, false) {
            // The object exists, so an earlier attempt completed the upload and its response was lost.
            Err(error) if error.kind() == ErrorKind::UploadLost && self.object.size() == Ok(self.size) => {}
            other => other?,
        }

        self.upload = None;
        Ok(())
    }
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.failed {
            return Err(failed_earlier(&self.object.location).into());
        }
        // A full buffer waits for more bytes, so that the last part is never empty.
        if self.buffer.len() == self.object.part_bytes && !bytes.is_empty() {
            let sent = self.send_part();
            self.failed = sent.is_err();
            self.object.checked(sent)?;
            self.buffer.reserve_exact(self.object.part_bytes);
        }
        let length = bytes.len().min(self.object.part_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..length]);
        self.size += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewObject {
    fn finish(mut self: Box<Self>) -> Result<u64, StorageError> {
        if self.failed {
            return Err(failed_earlier(&self.object.location));
        }
        let written = self.complete();
        self.object.checked(written).map(|()| self.size)
    }
}

impl Drop for NewObject {
    fn drop(&mut self) {
        if let Some(upload) = &self.upload
            && let Err(error) = upload.abort(&Cleanup)
        {
            tracing::warn!(%error, "an unfinished upload remains in the bucket");
        }
        self.buckets.unfinished.lock().remove(&self.object.key);
    }
}
