//! Where connectors keep what does not fit into memory, unless a key of theirs names a directory.
//!
//! The node names its data directory once, at its start. The system's temporary directory is the last resort: it is often
//! small, or made of memory.

use std::{path::PathBuf, sync::OnceLock};

static DATA_DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// Names the data directory of this process. The first call counts.
pub fn use_data_directory(directory: PathBuf) {
    DATA_DIRECTORY.get_or_init(|| directory);
}

/// The directory for files without a name: the data directory, or the system's temporary directory in a process that has
/// none, such as a worker on an external cluster.
pub fn spill_directory() -> PathBuf {
    DATA_DIRECTORY.get().filter(|directory| directory.is_dir()).cloned().unwrap_or_else(std::env::temp_dir)
}
