//! The directory that holds the files, and the one in it for those that are not complete.

use super::file::OpenFile;
use crate::hash::hash;
use levada_connector_kit::{
    local_files,
    sink::{NameRange, Origin, Output, Target},
};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// Where files are until they are complete. They have the lock (flock) of the task that writes them.
const PARTS: &str = ".levada-parts";
/// Longest name of a file or directory, in bytes; file systems take 255.
const LONGEST: usize = 240;

/// A directory that files are written below.
pub(super) struct Directory {
    root: PathBuf,
}

/// Says what is wrong with a directory to write below.
pub(super) fn check(root: &Path) -> Result<(), String> {
    match fs::metadata(root) {
        Ok(metadata) if !metadata.is_dir() => return Err("it is not a directory; name one".to_owned()),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err("there is no such directory; create it".to_owned());
        }
        Err(error) => return Err(format!("it can't be read: {error}")),
    }
    let wanted = rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK;
    rustix::fs::access(root, wanted).map_err(|error| {
        format!("it can't be written ({error}); give the user that the daemon runs as permission to write to it")
    })
}

impl Directory {
    /// The directory at a path; an error says what is wrong with it.
    pub(super) fn open(root: &Path) -> Result<Self, String> {
        check(root)?;
        local_files::check(&root.join(PARTS)).map_err(|error| error.to_string())?;
        match fs::create_dir(root.join(PARTS)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(format!("a directory can't be created there: {error}"))
            }
            _ => Ok(Self { root: root.to_owned() }),
        }
    }
}

impl Target for Directory {
    fn begin(&self, name: String, origin: Origin) -> Box<dyn Output> {
        Box::new(OpenFile::new(self.root.join(PARTS), self.root.join(relative(&name)), origin))
    }

    /// What nobody holds was left behind by a crash, whoever's it was.
    fn clear(&self, _names: &[NameRange]) {
        let Ok(entries) = fs::read_dir(self.root.join(PARTS)) else { return };
        for path in entries.flatten().map(|entry| entry.path()) {
            let Ok(file) = File::open(&path) else { continue };
            if file.try_lock().is_ok() && fs::remove_file(&path).is_ok() {
                tracing::info!(path = %path.display(), "removing an incomplete file");
            }
        }
    }
}

/// Makes a file for what is not complete, which `clear` of another task leaves alone.
pub(super) fn part(parts: &Path) -> io::Result<(PathBuf, File)> {
    loop {
        let path = parts.join(format!("{}.part", uuid::Uuid::new_v4()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o644).open(&path)?;
        match file.try_lock() {
            // Without locks `clear` removes nothing either.
            Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::Unsupported => return Ok((path, file)),
            Err(TryLockError::Error(error)) => return Err(error),
            // Another task has found it before it had its lock.
            Err(TryLockError::WouldBlock) => {}
            Ok(()) if file.metadata()?.nlink() == 0 => {}
            Ok(()) => return Ok((path, file)),
        }
    }
}

/// The path of a name, which may have been made of what is in records: it never leads out of the directory.
pub(super) fn relative(name: &str) -> PathBuf {
    let component = |part: &str| match part {
        "." => "%2E".to_owned(),
        ".." => "%2E%2E".to_owned(),
        part if part.len() > LONGEST => {
            // Beginning and end tell people most: what it is, and its extension.
            let (start, end) =
                (part.floor_char_boundary(LONGEST / 2), part.ceil_char_boundary(part.len() - LONGEST / 3));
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
}
