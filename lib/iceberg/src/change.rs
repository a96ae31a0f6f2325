//! The content of a commit, before it is based on a version of the table.

use crate::DataFile;
use std::collections::BTreeMap;

/// A random id for [`Change::snapshot_id`].
pub fn new_snapshot_id() -> i64 {
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    ((high ^ low) >> 1).max(1) as i64
}

/// What a writer commits.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The id of the new snapshot, by which an unknown outcome can be resolved.
    pub snapshot_id: i64,
    /// New data and delete files. There may be none.
    pub added: Vec<DataFile>,
    /// The snapshot of another branch that has the added files already, if they are not new.
    pub published_from: Option<i64>,
    /// Earlier files that are removed together with their rows.
    pub removed: Vec<DataFile>,
    /// Whether all earlier files are removed.
    pub remove_all: bool,
    /// Entries for the snapshot's summary.
    pub summary: BTreeMap<String, String>,
    /// Table properties to set in the same commit.
    pub set_properties: BTreeMap<String, String>,
    /// Table properties to remove in the same commit.
    pub remove_properties: Vec<String>,
}
