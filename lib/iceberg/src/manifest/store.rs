//! Reads manifests and lists from storage, and caches those of the latest snapshot. The files never change.

use super::{
    Entry, Manifest,
    entries::{count, decode_entries},
    list::decode_list,
};
use crate::{Error, Result, Snapshot, TableMetadata, storage::Storage};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The cache.
#[derive(Default)]
pub(crate) struct ManifestCache {
    lists: Mutex<HashMap<String, Arc<[Manifest]>>>,
    entries: Mutex<HashMap<String, Arc<[Entry]>>>,
}

impl ManifestCache {
    pub(crate) fn has_all(&self, manifests: &[Manifest]) -> bool {
        let entries = self.entries.lock();
        manifests.iter().all(|manifest| entries.contains_key(&manifest.path))
    }

    pub(crate) fn remember_list(&self, path: &str, manifests: Arc<[Manifest]>) {
        self.lists.lock().insert(path.to_owned(), manifests);
    }

    pub(crate) fn remember_entries(&self, path: &str, entries: Arc<[Entry]>) {
        self.entries.lock().insert(path.to_owned(), entries);
    }
}

fn list_location(snapshot: &Snapshot) -> Result<&str> {
    snapshot.manifest_list.as_deref().ok_or_else(|| {
        Error::Unsupported(format!(
            "snapshot {} has no manifest list; commit to the table with another engine, and expire that snapshot",
            snapshot.snapshot_id
        ))
    })
}

/// The manifests of one version of a table.
pub(crate) struct ManifestStore<'a> {
    pub metadata: &'a TableMetadata,
    pub storage: &'a dyn Storage,
    pub cache: &'a ManifestCache,
}

impl ManifestStore<'_> {
    /// The manifests of a branch's head that have live files. The cache forgets all others.
    pub(crate) fn of_head(&self, head: Option<&Snapshot>) -> Result<Vec<Manifest>> {
        let Some(head) = head else { return Ok(Vec::new()) };
        let (location, list) = (list_location(head)?, self.read_list(head)?);
        *self.cache.lists.lock() = HashMap::from([(location.to_owned(), Arc::clone(&list))]);
        let paths: HashSet<&str> = list.iter().map(|manifest| manifest.path.as_str()).collect();
        self.cache.entries.lock().retain(|path, _| paths.contains(path.as_str()));
        let mut manifests = list.to_vec();
        for manifest in manifests.iter_mut().filter(|manifest| manifest.counts.is_none()) {
            manifest.counts = Some(count(&self.entries(manifest)?));
        }
        manifests.retain(|manifest| manifest.live_files() > 0);
        Ok(manifests)
    }

    /// The entries of a manifest with the row ids that they inherit. They stay in the cache.
    pub(crate) fn entries(&self, manifest: &Manifest) -> Result<Arc<[Entry]>> {
        let entries = self.read_entries(manifest)?;
        // The cache has them as stored, because after an upgrade each branch assigns its own ids to a manifest.
        self.cache.remember_entries(&manifest.path, Arc::clone(&entries));
        let inherits = |entry: &Entry| entry.is_live() && entry.file.first_row_id.is_none();
        let Some(mut next) = manifest.first_row_id.filter(|_| entries.iter().any(inherits)) else { return Ok(entries) };
        let mut entries = entries.to_vec();
        for entry in entries.iter_mut().filter(|entry| inherits(entry)) {
            Arc::make_mut(&mut entry.file).first_row_id = Some(next);
            next = next.saturating_add_unsigned(entry.file.record_count);
        }
        Ok(entries.into())
    }

    /// The manifests of any snapshot, without adding to the cache.
    pub(crate) fn read_list(&self, snapshot: &Snapshot) -> Result<Arc<[Manifest]>> {
        let location = list_location(snapshot)?;
        if let Some(list) = self.cache.lists.lock().get(location) {
            return Ok(Arc::clone(list));
        }
        Ok(decode_list(location, self.storage.read(location)?)?.into())
    }

    /// The entries of any manifest, without adding to the cache.
    pub(crate) fn read_entries(&self, manifest: &Manifest) -> Result<Arc<[Entry]>> {
        if let Some(entries) = self.cache.entries.lock().get(&manifest.path) {
            return Ok(Arc::clone(entries));
        }
        let partition = self.metadata.partition_fields(manifest.spec_id)?;
        let entries = decode_entries(manifest, &partition, self.storage.read(&manifest.path)?)?;
        // Detect a truncated manifest. One that is cut between two blocks is still valid Avro, and merging it would
        // permanently drop the files of the missing entries.
        let live = entries.iter().filter(|entry| entry.is_live()).count() as u64;
        if manifest.counts.is_some() && live < manifest.live_files() {
            return Err(Error::corrupt(&manifest.path, "it has fewer entries than its manifest list says"));
        }
        Ok(entries.into())
    }
}
