//! Remembers what each Java plugin contains, so that a restart of the node starts no JVM for a scan.
//!
//! The file is only a cache: if it is missing, damaged or cannot be written, plugins are scanned again.

use super::revision::Revision;
use levada_env::Disk;
use levada_plugin_host::Description;
use std::{collections::BTreeMap, path::Path};

const MAX_FILE_BYTES: u64 = 64 << 20;

/// Descriptions by the revision of plugin, host and JVM together.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct JarCache(pub(super) BTreeMap<Revision, Description>);

impl JarCache {
    pub(super) fn read(disk: &dyn Disk, file: &Path) -> Self {
        let bytes = disk.read_file(file, MAX_FILE_BYTES).unwrap_or_default();
        let entries: Vec<(Revision, Description)> = serde_json::from_slice(&bytes).unwrap_or_default();
        Self(entries.into_iter().collect())
    }

    /// Creates no directory: a worker on an external cluster may have none.
    pub(super) fn write(&self, disk: &dyn Disk, file: &Path) {
        if *self == Self::read(disk, file) {
            return;
        }
        let bytes = serde_json::to_vec(&self.0.iter().collect::<Vec<_>>()).unwrap_or_default();
        if let Err(cause) = disk.write_file_atomic(file, &bytes) {
            tracing::info!(%cause, file = %file.display(), "Java plugins will be scanned again at the next start");
        }
    }
}
