//! Where connectors keep what does not fit into memory, unless a key of theirs names a directory.
//!
//! The node names its data directory once, at its start. The system's temporary directory is the last resort: it is often
//! small, or made of memory.

use levada_connector_api::NodeSettings;
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

static DATA_DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// Names the data directory of this process. The first call counts.
pub fn use_data_directory(directory: PathBuf) {
    DATA_DIRECTORY.get_or_init(|| directory);
}

/// The directory for files without a name: the data directory, or the system's temporary directory in a process that has
/// none, such as a worker on an external cluster.
pub fn spill_directory() -> PathBuf {
    // In a library or a plugin process, the directory comes with the node's settings.
    let of_node = || NodeSettings::installed()?.data_directory.as_ref();
    DATA_DIRECTORY
        .get()
        .or_else(of_node)
        .filter(|directory| directory.is_dir())
        .cloned()
        .unwrap_or_else(std::env::temp_dir)
}

/// A file in `directory` that only this process can see, gone when it is closed. `purpose` is in the name that it has for a moment.
///
/// # Errors
/// If the file can't be made, or its name can't be removed.
pub fn nameless_file(directory: &Path, purpose: &str) -> io::Result<File> {
    let path = directory.join(format!("levada-{purpose}-{}", uuid::Uuid::new_v4()));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}
