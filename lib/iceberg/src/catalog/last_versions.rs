//! The metadata files that a Hadoop catalog has last committed to an object store, so that it need not read them back.

use super::versions::{Listed, Sighting, Version};
use parking_lot::Mutex;
use std::{collections::HashMap, time::Instant};

/// Further tables are not remembered (invariant 9).
const MAX_BYTES: usize = 32 << 20;

/// The versions, by their table's location.
#[derive(Debug, Default)]
pub(super) struct LastVersions(Mutex<HashMap<String, Version>>);

impl LastVersions {
    /// Remembers a version that has just been found to be the newest, with the `versions` that are still to be deleted.
    pub(super) fn remember(&self, table: &str, version: &Version, versions: Listed) {
        let mut entries = self.0.lock();
        let used_bytes: usize = entries.values().map(|entry| entry.content.len()).sum();
        if used_bytes + version.content.len() <= MAX_BYTES {
            let entry = Version { seen: Some(Sighting { at: Instant::now(), versions }), ..version.clone() };
            entries.insert(table.to_owned(), entry);
        }
    }

    pub(super) fn get(&self, table: &str) -> Option<Version> {
        self.0.lock().get(table).cloned()
    }

    /// Notes that a version is still the newest.
    pub(super) fn confirm(&self, table: &str, number: u64) {
        let mut entries = self.0.lock();
        let entry = entries.get_mut(table).filter(|entry| entry.number == number);
        if let Some(seen) = entry.and_then(|entry| entry.seen.as_mut()) {
            seen.at = Instant::now();
        }
    }

    /// Forgets the version, and returns it.
    pub(super) fn take(&self, table: &str) -> Option<Version> {
        self.0.lock().remove(table)
    }
}
