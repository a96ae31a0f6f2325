//! Selects local or object storage by a location's scheme.

use super::{
    buckets::Buckets,
    error::StorageError,
    interface::{Conditions, Directories, Listing, Storage, Upload},
    local::{LocalAccess, LocalStorage},
    location::Location,
    objects::ObjectStorage,
    vended::Grants,
};
use bytes::Bytes;
use levada_store::OpenUpload;
use std::{ops::Range, sync::Arc};

/// The storage of a table, whose files may be in both places.
#[derive(Debug)]
pub(crate) struct Router {
    local: LocalStorage,
    objects: ObjectStorage,
}

impl Router {
    pub(crate) fn new(local: LocalAccess, buckets: Arc<Buckets>, grants: Arc<Grants>) -> Self {
        Self { local: LocalStorage::new(local), objects: ObjectStorage::new(buckets, grants) }
    }

    fn of(&self, location: &str) -> Result<&dyn Directories, StorageError> {
        Ok(match Location::parse(location)? {
            Location::Local(_) => &self.local,
            Location::Object(_) => &self.objects,
        })
    }
}

impl Storage for Router {
    fn file_names(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        Ok(self.list(directory, "")?.files)
    }

    fn create(&self, location: &str) -> Result<Box<dyn Upload>, StorageError> {
        self.of(location)?.create(location)
    }

    fn write(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        self.of(location)?.write(location, content)
    }

    fn read(&self, location: &str) -> Result<Bytes, StorageError> {
        self.of(location)?.read(location)
    }

    fn read_range(&self, location: &str, range: Range<u64>) -> Result<Bytes, StorageError> {
        self.of(location)?.read_range(location, range)
    }

    fn size(&self, location: &str) -> Result<u64, StorageError> {
        self.of(location)?.size(location)
    }

    fn delete(&self, location: &str) -> Result<(), StorageError> {
        self.of(location)?.delete(location)
    }

    fn missing_permissions(&self, directory: &str) -> Vec<StorageError> {
        self.of(directory).map_or_else(|error| vec![error], |storage| storage.missing_permissions(directory))
    }

    fn check_writing(&self, directory: &str) -> Result<(), StorageError> {
        self.of(directory)?.check_writing(directory)
    }

    fn check_deletion(&self, directory: &str) -> Result<(), StorageError> {
        self.of(directory)?.check_deletion(directory)
    }

    fn abandoned_uploads(&self, directory: &str) -> Result<Vec<OpenUpload>, StorageError> {
        self.of(directory)?.abandoned_uploads(directory)
    }

    fn abort_upload(&self, directory: &str, upload: &OpenUpload) -> Result<(), StorageError> {
        self.of(directory)?.abort_upload(directory, upload)
    }
}

impl Directories for Router {
    fn write_if_absent(&self, location: &str, content: Bytes) -> Result<bool, StorageError> {
        self.of(location)?.write_if_absent(location, content)
    }

    fn probe_conditions(&self, directory: &str) -> Result<Conditions, StorageError> {
        self.of(directory)?.probe_conditions(directory)
    }

    fn replace(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        self.of(location)?.replace(location, content)
    }

    fn list(&self, directory: &str, prefix: &str) -> Result<Listing, StorageError> {
        self.of(directory)?.list(directory, prefix)
    }
}
