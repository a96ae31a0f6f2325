//! Downloads the bucket's objects for a verification.

use super::{
    object::{existing, task_error},
    revision::Revision,
};
use crate::{config::StoreSettings, doctor};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_file_sink::sink::{Existing, StoredFile, StoredFiles};
use levada_connector_support::{disk_space::free_bytes, spill_directory};
use levada_store::{Error, ErrorKind, Listed, NextPage, Store};
use std::{
    fs::File,
    io::{self, Seek, Write},
    sync::Arc,
};

const BUFFER_BYTES: usize = 256 << 10;

/// The objects of a sink.
pub(super) struct StoredObjects {
    client: Arc<dyn Store>,
    store: StoreSettings,
}

impl StoredObjects {
    pub(super) fn new(store: StoreSettings) -> Result<Self> {
        Ok(Self { client: store.client()?, store })
    }

    /// Copies an object to a temporary file, because Parquet is read from the end.
    fn download(&self, object: &Listed) -> Result<File> {
        let key = &object.key;
        let unreadable = |error: Error| {
            if error.kind() == ErrorKind::Changed || error.found_nothing() {
                return ConnectorError::retriable(format!("{key} was removed or overwritten while it was read"));
            }
            doctor::explained(&self.store, error)
        };
        let unwritable =
            |error: io::Error| ConnectorError::fatal(format!("{key} can't be copied to the data directory: {error}"));

        // The broker's logs are on the same disk (invariant 10).
        let directory = spill_directory();
        let mut room = free_bytes(&directory).unwrap_or(u64::MAX) / 2;
        let mut file = tempfile::tempfile_in(&directory).map_err(unwritable)?;

        let mut download = self.client.download(Arc::new(()), object, 0).map_err(unreadable)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        while let length @ 1.. = download.read(&mut buffer).map_err(unreadable)? {
            room = room.checked_sub(length as u64).ok_or_else(|| unwritable(io::ErrorKind::StorageFull.into()))?;
            file.write_all(buffer.get(..length).unwrap_or_default()).map_err(unwritable)?;
        }

        file.rewind().map_err(unwritable)?;
        Ok(file)
    }
}

impl StoredFiles for StoredObjects {
    fn each_file(&self, prefix: &str, each: &mut dyn FnMut(StoredFile) -> Result<()>) -> Result<()> {
        let mut next = Some(NextPage::After(String::new()));
        while let Some(page) = next {
            let listing = self.client.list(&(), prefix, &page);
            let listing = listing.map_err(|error| task_error(&self.store, error))?;

            for Listed { key, size, version, modified } in listing.objects {
                each(StoredFile { name: key, size, version, modified_ms: (modified > 0).then_some(modified) })?;
            }
            next = listing.next;
        }
        Ok(())
    }

    fn open_file(&self, file: &StoredFile) -> Result<File> {
        let StoredFile { name, size, version, .. } = file.clone();
        self.download(&Listed { key: name, size, version, modified: 0 })
    }

    fn target_record(&self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>> {
        let mut revision = Revision::ORIGINAL;
        if Revision::may_exist_in(self.store.options.cloud()) {
            let listing = self.client.list(&(), &Revision::prefix(name), &NextPage::After(String::new()));
            let objects = listing.map_err(|error| task_error(&self.store, error))?.objects;
            revision = objects.iter().find_map(|object| Revision::of_key(name, &object.key)).unwrap_or(revision);
        }

        match self.client.read(&(), &revision.key(name), 0..max_bytes) {
            Ok(content) => Ok(Some(content.to_vec())),
            // The sink has no history either then. The listing of the files reports a missing bucket.
            Err(error) if error.found_nothing() => Ok(None),
            Err(error) if matches!(error.kind(), ErrorKind::Archived | ErrorKind::Denied(_) | ErrorKind::NoBucket) => {
                Ok(None)
            }
            Err(error) => Err(task_error(&self.store, error)),
        }
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn attributes(&self, name: &str) -> Result<Option<Existing>> {
        let info = self.client.head(&(), name).map_err(|error| doctor::explained(&self.store, error))?;
        Ok(info.as_ref().map(existing))
    }
}
