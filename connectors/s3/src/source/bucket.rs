//! The source's requests to its bucket, and what their errors mean for the task.

use super::{
    digest::{Digest, LastDigest},
    health::Health,
};
use crate::{config::SourceSettings, doctor};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_importer::growing;
use levada_store::{Access, Download, Error, ErrorKind, Listed, Listing, NextPage, Store};
use std::{fmt::Display, sync::Arc};

/// The limit on the objects and the pages of a listing that should be short (invariant 9).
const MAX_FEW: usize = 1000;

/// The bucket that a task reads.
#[derive(Clone)]
pub(super) struct Bucket {
    client: Arc<dyn Store>,
    settings: Arc<SourceSettings>,
    /// Where stalled requests are reported.
    pub health: Arc<Health>,
    last_digest: LastDigest,
}

impl Bucket {
    pub(super) fn new(settings: Arc<SourceSettings>, health: Health) -> Result<Self> {
        Ok(Self {
            client: settings.store.client()?,
            settings,
            health: Arc::new(health),
            last_digest: LastDigest::default(),
        })
    }

    /// A page of the objects whose keys begin with `prefix`.
    pub(super) fn list(&self, prefix: &str, page: &NextPage) -> Result<Listing> {
        let listing = self.client.list(&*self.health, prefix, page);
        listing.map_err(|error| doctor::explained(&self.settings.store, error))
    }

    /// The objects whose keys begin with `prefix`, of which few are expected. A store may return less than a page at a time.
    pub(super) fn list_few(&self, prefix: &str) -> Result<Vec<Listed>> {
        let mut listing = Listing { next: Some(NextPage::After(String::new())), ..Listing::default() };
        for _ in 0..MAX_FEW {
            let Some(page) = listing.next.filter(|_| listing.objects.len() < MAX_FEW) else { break };
            let more = self.list(prefix, &page)?;
            listing.objects.extend(more.objects);
            listing.next = more.next;
        }
        Ok(listing.objects)
    }

    /// Opens an object at a byte position.
    pub(super) fn open(&self, object: &Listed, position: u64) -> Result<Box<dyn Download>> {
        let health = Arc::clone(&self.health);
        let download = self.client.download(health, object, position);
        let download = download.map_err(|error| self.read_error(&object.key, error))?;

        let is_hashed = position == 0 && self.settings.has_mutable_objects();
        Ok(if is_hashed { self.last_digest.watch(object, download) } else { download })
    }

    /// The digest of at most `max_bytes` of an object.
    pub(super) fn digest(&self, object: &Listed, max_bytes: u64) -> Result<Digest> {
        if let Some(known) = self.last_digest.of(object).filter(|known| known.size <= max_bytes) {
            return Ok(known);
        }

        let health = Arc::clone(&self.health);
        let digest = self.client.download(health, object, 0).and_then(|mut bytes| Digest::of(&mut *bytes, max_bytes));
        digest.map_err(|error| self.read_error(&object.key, error))
    }

    /// Whether an object ends within a line of text, or its end can't be read now.
    pub(super) fn may_end_within_line(&self, object: &Listed) -> bool {
        let size = object.size.unwrap_or_default();
        let end = self.client.read(&*self.health, &object.key, size.saturating_sub(growing::END_BYTES)..size);
        end.map_or(true, |end| growing::ends_within_line(&end))
    }

    /// Classifies a request that failed while an object was read.
    pub(super) fn read_error(&self, key: &str, error: Error) -> ConnectorError {
        match error.kind() {
            // The object was deleted or replaced. The next listing finds its current state.
            kind if kind == ErrorKind::Changed || error.found_nothing() => {
                ConnectorError::retriable(format!("{key} was removed or overwritten while it was read"))
            }
            ErrorKind::Archived => unreadable(&self.settings, key, "it is archived", "restore"),
            // The object has its own ACL or encryption key. If the credentials may read nothing, no object is skipped.
            ErrorKind::Denied(_) if self.may_read() => unreadable(&self.settings, key, error, "grant access to"),
            ErrorKind::InvalidKey => unreadable(&self.settings, key, error, "rename"),
            _ => doctor::explained(&self.settings.store, error),
        }
    }

    fn may_read(&self) -> bool {
        Access::Read.check(&*self.client, &*self.health, &self.settings.prefix).is_empty()
    }
}

/// The error of a single object, which `behavior.on.error` may skip. `remedy` says what to do with the object.
pub(super) fn unreadable(settings: &SourceSettings, what: &str, cause: impl Display, remedy: &str) -> ConnectorError {
    let message = format!("{what} can't be read: {cause}");
    if settings.ignore_errors {
        return ConnectorError::data(message);
    }
    ConnectorError::data(format!(
        "{message}; {remedy} the object, or set behavior.on.error=ignore to skip such objects"
    ))
}
