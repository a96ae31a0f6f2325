//! Reads what the bucket holds, and stores its target records.

use super::{
    attempts::UntilStop,
    names::object_key,
    object::{BucketClient, existing, task_error},
    revision::Revision,
};
use crate::{config::StoreSettings, doctor};
use levada_connector_api::{Bytes, ConnectorError};
use levada_connector_file_sink::sink::{Catalog, CatalogError, Existing, StoredRecord};
use levada_store::{Error, ErrorKind, NextPage, Observer};
use std::{ops::ControlFlow, sync::PoisonError};

impl Catalog for BucketClient {
    fn root(&self) -> String {
        self.store.options.root()
    }

    fn read_record(&self, name: &str, max_bytes: u64) -> Result<StoredRecord<Vec<u8>>, CatalogError> {
        let revision = latest_revision(self, name)?.unwrap_or(Revision::ORIGINAL);
        match self.client.read(&UntilStop(&self.stop), &revision.key(name), 0..max_bytes) {
            Ok(content) => Ok(StoredRecord::Found(content.to_vec())),
            Err(error) if error.kind() == ErrorKind::NoBucket => Err(failed(&self.store, error)),
            // Every worker sees the same bucket, and its lifecycle rules also expire or archive the record.
            Err(error) if error.found_nothing() || error.kind() == ErrorKind::Archived => Ok(StoredRecord::Removed),
            Err(error) => Err(failed(&self.store, error)),
        }
    }

    fn write_record(&self, name: &str, content: &[u8]) -> Result<(), CatalogError> {
        let content = Bytes::copy_from_slice(content);
        let options = self.own_options(false);
        let put =
            |revision: Revision| self.client.put(&UntilStop(&self.stop), &revision.key(name), &content, &[], &options);

        let latest = latest_revision(self, name)?;
        let written = match put(latest.unwrap_or(Revision::ORIGINAL)) {
            // A sink that may not list the bucket could not find a later revision.
            Err(error) if error.kind() == ErrorKind::Immutable => put(latest.ok_or(CatalogError::Denied)?.next()),
            other => other,
        };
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

    fn has_omitted_range(&self, name: &str) -> bool {
        let key = object_key(self.store.options.cloud(), name);
        self.recent_uploads.lock().unwrap_or_else(PoisonError::into_inner).contains(&key)
    }

    fn inspect(&self, name: &str) -> Result<Option<Existing>, CatalogError> {
        let key = object_key(self.store.options.cloud(), name);
        let info = self.client.head(&UntilStop(&self.stop), &key);
        Ok(info.map_err(|error| failed(&self.store, error))?.as_ref().map(existing))
    }

    fn read_part(&self, name: &str, start: u64, end: u64) -> Result<Bytes, CatalogError> {
        let key = object_key(self.store.options.cloud(), name);
        self.client.read(&UntilStop(&self.stop), &key, start..end).map_err(|error| failed(&self.store, error))
    }
}

/// `None` if the sink may not list the bucket.
fn latest_revision(bucket: &BucketClient, name: &str) -> Result<Option<Revision>, CatalogError> {
    if !Revision::may_exist_in(bucket.store.options.cloud()) {
        return Ok(Some(Revision::ORIGINAL));
    }

    let mut latest = None;
    let listed = bucket.list(&Revision::prefix(name), &mut |key| {
        latest = Revision::of_key(name, key);
        if latest.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    match listed {
        Err(CatalogError::Denied) => Ok(None),
        other => other.map(|()| latest.or(Some(Revision::ORIGINAL))),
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
    CatalogError::Failed(task_error(store, error))
}
