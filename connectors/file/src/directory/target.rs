//! The output directory, and its subdirectory for incomplete files.

use super::{
    file::{OpenFile, create_directory, stores_ranges},
    leftovers,
};
use crate::hash::hash;
use levada_connector_api::Rejection;
use levada_connector_file_sink::sink::{Catalog, ColumnStore, NameRange, Origin, Output, Target};
use levada_connector_support::{
    access::{Need, diagnose},
    local_files,
};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::SystemTime,
};

/// The subdirectory for incomplete files. The task that writes a file holds a lock (flock) on it.
pub(super) const PARTS: &str = ".levada-parts";
/// The maximum length of a file or directory name in bytes. File systems allow 255.
const MAX_NAME_BYTES: usize = 240;

/// The root directory of the output.
pub(super) struct Directory {
    pub(super) root: PathBuf,
    /// When this task created [`PARTS`], unless that existed.
    pub(super) first_used: Option<SystemTime>,
    /// Tested when it is first needed.
    stores_ranges: Arc<OnceLock<bool>>,
}

/// Why files cannot be written below a directory.
#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryError {
    #[error("it is not a directory; name one")]
    NotADirectory,
    #[error("there is no such directory; create it, or set path.create=true")]
    Missing,
    #[error("it can't be read: {0}")]
    Unreadable(#[source] io::Error),
    /// A permission or a read-only mount prevents it.
    #[error("it can't be written: {0}")]
    Blocked(String),
    #[error("it can't be written: {0}")]
    Unwritable(#[source] rustix::io::Errno),
    /// The worker's file policy forbids the path.
    #[error(transparent)]
    Forbidden(io::Error),
    #[error("a directory can't be created there: {0}")]
    CreateParts(#[source] io::Error),
}

impl DirectoryError {
    /// Set if a permission or a read-only mount is the cause.
    pub(super) fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Blocked(_) | Self::Unwritable(_) => Some(Rejection::Access),
            Self::Unreadable(error) | Self::CreateParts(error) => rejection(error),
            _ => None,
        }
    }
}

/// Set if a permission or a read-only mount has caused `error`.
pub(super) fn rejection(error: &io::Error) -> Option<Rejection> {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
        .then_some(Rejection::Access)
}

/// The configured directory.
pub(super) struct Root {
    pub(super) path: PathBuf,
    pub(super) may_create: bool,
}

impl Root {
    /// Checks that it is a writable directory, or that it can be created. Changes nothing.
    pub(super) fn check(&self) -> Result<(), DirectoryError> {
        let path = self.absolute()?;
        let mut checked = path.ancestors().map(check);
        let decisive = checked.find(|result| !(self.may_create && matches!(result, Err(DirectoryError::Missing))));
        decisive.unwrap_or(Err(DirectoryError::Missing)).map_err(|error| match error {
            DirectoryError::Unreadable(_) | DirectoryError::Unwritable(_) => {
                diagnose(&path, Need::Write).map_or(error, DirectoryError::Blocked)
            }
            other => other,
        })
    }

    pub(super) fn absolute(&self) -> Result<PathBuf, DirectoryError> {
        std::path::absolute(&self.path).map_err(DirectoryError::Unreadable)
    }
}

/// Checks that `root` is a writable directory.
fn check(root: &Path) -> Result<(), DirectoryError> {
    match fs::metadata(root) {
        Ok(metadata) if !metadata.is_dir() => return Err(DirectoryError::NotADirectory),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(DirectoryError::Missing),
        Err(error) => return Err(DirectoryError::Unreadable(error)),
    }
    let access = rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK;
    rustix::fs::access(root, access).map_err(DirectoryError::Unwritable)
}

impl Directory {
    /// The directory as it is, for use outside of a task.
    pub(super) fn at(root: PathBuf) -> Self {
        Self { root, first_used: None, stores_ranges: Arc::default() }
    }

    /// Checks `root` and creates the directory for incomplete files in it.
    pub(super) fn open(root: &Root) -> Result<Self, DirectoryError> {
        root.check()?;
        let parts = root.absolute()?.join(PARTS);
        // With `..` in the path, a missing parent may lie outside of the directory that the policy allows.
        let mut created = parts.ancestors().filter(|path| *path == parts || !path.exists());
        created.try_for_each(local_files::check).map_err(DirectoryError::Forbidden)?;

        let first_used = (!parts.exists()).then(SystemTime::now);
        create_directory(&parts).map_err(DirectoryError::CreateParts)?;
        Ok(Self { root: root.path.clone(), first_used, stores_ranges: Arc::default() })
    }
}

impl Target for Directory {
    fn begin(&self, name: String, origin: Origin) -> Box<dyn Output> {
        Box::new(OpenFile::new(
            self.root.join(PARTS),
            self.root.join(relative(&name)),
            origin,
            Arc::clone(&self.stores_ranges),
        ))
    }

    fn takes_early_row_groups(&self) -> bool {
        if let Some(known) = self.stores_ranges.get() {
            return *known;
        }

        // A test without a result is repeated at the next call.
        stores_ranges(&self.root.join(PARTS)).is_ok_and(|stores| *self.stores_ranges.get_or_init(|| stores))
    }

    fn catalog(&self) -> Option<&dyn Catalog> {
        Some(self)
    }

    fn column_store(&self) -> Option<&dyn ColumnStore> {
        Some(self)
    }

    fn clear(&self, _names: &[NameRange]) {
        for path in leftovers::remove(&self.root.join(PARTS)) {
            tracing::info!(path = %path.display(), "removing an incomplete file");
        }
    }
}

/// Creates and locks an incomplete file, so that `clear` in another task does not remove it.
pub(super) fn part(parts: &Path) -> io::Result<(PathBuf, File)> {
    loop {
        let path = parts.join(format!("{}.part", uuid::Uuid::new_v4()));
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o644).open(&path)?;
        match file.try_lock() {
            // If locks are unsupported, `clear` removes nothing either.
            Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::Unsupported => return Ok((path, file)),
            Err(TryLockError::Error(error)) => return Err(error),
            // Another task's `clear` locked the file first.
            Err(TryLockError::WouldBlock) => {}
            Ok(()) if file.metadata()?.nlink() == 0 => {}
            Ok(()) => return Ok((path, file)),
        }
    }
}

/// Converts a name to a relative path. The name may contain record data, so it is escaped to keep the path inside the
/// directory.
pub(super) fn relative(name: &str) -> PathBuf {
    let component = |part: &str| match part {
        "." => "%2E".to_owned(),
        ".." => "%2E%2E".to_owned(),
        part if part.len() > MAX_NAME_BYTES => {
            // Keep the start and the end of the name: the start identifies the file, and the end has the extension.
            let (start, end) = (
                part.floor_char_boundary(MAX_NAME_BYTES / 2),
                part.ceil_char_boundary(part.len() - MAX_NAME_BYTES / 3),
            );
            let (start, end) = (part.get(..start).unwrap_or_default(), part.get(end..).unwrap_or_default());
            format!("{start}~{:016x}~{end}", hash(part.as_bytes()))
        }
        part => part.replace('\0', "%00"),
    };
    name.split('/').filter(|part| !part.is_empty()).map(component).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_below_the_directory() {
        assert_eq!(relative("topics/t/partition=0/t+0+0.json"), Path::new("topics/t/partition=0/t+0+0.json"));
        assert_eq!(relative("/a//../.\0/./b"), Path::new("a/%2E%2E/.%00/%2E/b"));
        let long = relative(&format!("a/{}.json", "ü".repeat(300)));
        let last = long.file_name().unwrap().to_str().unwrap();
        assert!(last.len() <= 255 && last.starts_with('ü') && last.ends_with("ü.json"), "{last}");
    }

    #[test]
    fn a_failed_test_of_extended_attributes_is_repeated() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::at(root.path().to_owned());
        assert!(!directory.takes_early_row_groups());
        assert_eq!(directory.stores_ranges.get(), None);

        let parts = root.path().join(PARTS);
        create_directory(&parts).unwrap();
        let stores = stores_ranges(&parts).unwrap();
        assert_eq!(directory.takes_early_row_groups(), stores);
        assert_eq!(directory.stores_ranges.get(), Some(&stores));
    }
}
