//! Reads what the bucket holds, and stores its target records.

use super::{
    attempts::UntilStop,
    names::object_key,
    object::{BucketClient, existing},
};
use crate::{config::StoreSettings, doctor};
use levada_connector_api::{Bytes, ConnectorError};
use levada_connector_file_sink::sink::{Catalog, CatalogError, Existing, MAX_RECORD_BYTES, StoredRecord};
use levada_store::{Error, ErrorKind, NextPage, Observer};
use std::ops::ControlFlow;

impl Catalog for BucketClient {
    fn root(&self) -> String {
        self.store.options.root()
    }

    fn read_record(&self, name: &str) -> Result<StoredRecord<Vec<u8>>, CatalogError> {
        match self.client.read(&UntilStop(&self.stop), name, 0..MAX_RECORD_BYTES) {
            Ok(content) => Ok(StoredRecord::Found(content.to_vec())),
            // Every worker sees the same bucket, and its lifecycle rules also expire or archive the record.
            Err(error) if error.found_nothing() || error.kind() == ErrorKind::Archived => Ok(StoredRecord::Removed),
            Err(error) => Err(failed(&self.store, error)),
        }
    }

    fn write_record(&self, name: &str, content: &[u8]) -> Result<(), CatalogError> {
        let content = Bytes::copy_from_slice(content);
        let written = self.client.put(&UntilStop(&self.stop), name, &content, &[], &self.own_options(false));
        written.map_err(|error| failed(&self.store, error))
    }

    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> ControlFlow<()>) -> Result<(), CatalogError> {
        let observer = UntilStop(&self.stop);
        let mut next = Some(NextPage::After(String::new()));

        while let Some(page) = next {
            if observer.cancelled() {
                return Err(CatalogError::Failed(ConnectorError::cancelled()));
            }

            let listing = self.client.list(&observer, prefix, &page).map_err(|error| failed(&self.store, error))?;
            if listing.objects.iter().any(|object| each(&object.key).is_break()) {
                break;
            }
            next = listing.next;
        }
        Ok(())
    }

    fn inspect(&self, name: &str) -> Result<Option<Existing>, CatalogError> {
        let key = object_key(self.store.options.cloud(), name);
        let info = self.client.head(&UntilStop(&self.stop), &key);
        Ok(info.map_err(|error| failed(&self.store, error))?.as_ref().map(existing))
    }
}

fn failed(store: &StoreSettings, error: Error) -> CatalogError {
    if error.is_transient() {
        return CatalogError::Failed(ConnectorError::retriable(doctor::with_fix(store, &error)));
    }

    // Only a missing permission admits a partition without its check. Wrong credentials must not.
    if matches!(error.kind(), ErrorKind::Denied(_)) {
        return CatalogError::Denied;
    }
    CatalogError::Failed(doctor::explained(store, error))
}
