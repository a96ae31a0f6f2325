//! Detects that a file was replaced, even by one with the same length and modification time.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

/// Differs between two files, and changes with each write to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileIdentity {
    /// Device number. It may change when the machine restarts.
    pub device: u64,
    /// Inode number.
    pub inode: u64,
    /// Length in bytes.
    pub len: u64,
    /// Last change of the inode in nanoseconds. Unlike the modification time, `cp -p` and archives cannot set it.
    pub changed_ns: i128,
}

impl FileIdentity {
    /// The identity of what `path` refers to on the real disk, after symbolic links.
    pub fn of(path: &Path) -> io::Result<Self> {
        let metadata = fs::metadata(path)?;
        let changed_ns = i128::from(metadata.ctime()) * 1_000_000_000 + i128::from(metadata.ctime_nsec());
        Ok(Self { device: metadata.dev(), inode: metadata.ino(), len: metadata.len(), changed_ns })
    }
}
