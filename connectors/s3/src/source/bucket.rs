//! The source's requests to its bucket, and what their errors mean for the task.

use super::health::Health;
use crate::{config::SourceSettings, doctor};
use levada_connector_api::{ConnectorError, Result};
use levada_s3::{Client, Download, Error, Listed, Listing, NextPage};
use std::{fmt::Display, sync::Arc};

/// The number of objects in a page of a listing.
const PAGE_SIZE: i32 = 1000;

/// The bucket that a task reads.
#[derive(Clone)]
pub(super) struct Bucket {
    client: Arc<Client>,
    settings: Arc<SourceSettings>,
    /// Where stalled requests are reported.
    pub health: Arc<Health>,
}

impl Bucket {
    pub(super) fn new(settings: Arc<SourceSettings>, health: Health) -> Result<Self> {
        Ok(Self { client: Arc::new(settings.store.client()?), settings, health: Arc::new(health) })
    }

    /// A page of the objects whose keys begin with `prefix`.
    pub(super) fn list(&self, prefix: &str, page: &NextPage) -> Result<Listing> {
        let listing = self.client.list(&*self.health, prefix, page, PAGE_SIZE);
        listing.map_err(|error| doctor::explained(&self.settings.store, error))
    }

    /// The objects whose keys begin with `prefix`, of which few are expected. A store may return less than a page at a time.
    pub(super) fn list_few(&self, prefix: &str) -> Result<Vec<Listed>> {
        let mut listing = Listing { next: Some(NextPage::After(String::new())), ..Listing::default() };
        for _ in 0..PAGE_SIZE {
            let Some(page) = listing.next.filter(|_| listing.objects.len() < PAGE_SIZE as usize) else { break };
            let more = self.list(prefix, &page)?;
            listing.objects.extend(more.objects);
            listing.next = more.next;
        }
        Ok(listing.objects)
    }

    /// Opens an object at a byte position.
    pub(super) fn open(&self, object: &Listed, position: u64) -> Result<Download> {
        let (client, health) = (Arc::clone(&self.client), Arc::clone(&self.health));
        Download::open(client, health, object.clone(), position, self.settings.customer_key.clone())
            .map_err(|error| self.read_error(&object.key, error))
    }

    /// Classifies a request that failed while an object was read.
    pub(super) fn read_error(&self, key: &str, error: Error) -> ConnectorError {
        match error {
            // The object was deleted or replaced. The next listing finds its current state.
            _ if matches!(error.status(), Some(404 | 412)) => {
                ConnectorError::retriable(format!("{key} was removed or overwritten while it was read"))
            }
            _ if error.is_archived() => unreadable(&self.settings, key, "it is archived", "restore"),
            Error::InvalidKey(_) => unreadable(&self.settings, key, error, "rename"),
            _ => doctor::explained(&self.settings.store, error),
        }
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
