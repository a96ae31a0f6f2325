//! Notices that the path of an open SQLite database names another file, or none. SQLite would continue with the old one.

use crate::error::{Error, Result, URL_KEY};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The files that a connection has opened, each by its device and inode.
pub(crate) struct SqliteFile {
    path: PathBuf,
    database: Option<(u64, u64)>,
    wal_path: PathBuf,
    wal: Option<(u64, u64)>,
}

impl SqliteFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        let mut wal_path = fs::canonicalize(&path).unwrap_or_else(|_| path.clone()).into_os_string();
        wal_path.push("-wal");
        let wal_path = PathBuf::from(wal_path);
        Self { database: identity(&path), wal: identity(&wal_path), path, wal_path }
    }

    /// The database's inode. Unlike its device, it is the same after a reboot.
    pub(crate) fn inode(&self) -> Option<u64> {
        self.database.map(|(_, inode)| inode)
    }

    /// Fails if the file has been deleted or replaced.
    pub(crate) fn check(&self) -> Result<()> {
        if identity(&self.path) == self.database {
            return Ok(());
        }
        let has_content = |path: &Path| fs::metadata(path).is_ok_and(|file| file.len() > 0);
        // SQLite would apply the old file's log to the new one, and corrupt it.
        if identity(&self.wal_path) == self.wal && has_content(&self.wal_path) && has_content(&self.path) {
            let (path, wal) = (self.path.display(), self.wal_path.display());
            let message = format!(
                "{path} was replaced, but {wal} belongs to the former file; remove it and the -shm file, and restart the task"
            );
            return Err(Error::setup(URL_KEY, message));
        }
        Err(Error::Replaced(self.path.clone()))
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}
