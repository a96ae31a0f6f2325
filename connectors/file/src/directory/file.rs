//! A file on its way: written aside, synced, and renamed to its place.

use super::target::part;
use levada_connector_api::{ConnectorError, Result};
use levada_connector_kit::{
    local_files,
    sink::{Origin, Output, Patience, Range},
};
use std::{
    fs::{self, File},
    io::{self, Read},
    mem,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// Attribute of a file that says which record it begins with.
const ORIGIN: &str = "user.levada.origin";
/// Bytes that are gathered before they are written.
const CHUNK: usize = 1024 * 1024;

/// A file that is being written.
pub(super) struct OpenFile {
    parts: PathBuf,
    place: PathBuf,
    origin: String,
    /// Made with the first bytes.
    part: Option<(PathBuf, File)>,
    length: u64,
}

impl OpenFile {
    /// Begins the file that will be at `place`; until then it is in the directory `parts`.
    pub(super) fn new(parts: PathBuf, place: PathBuf, origin: Origin) -> Self {
        let origin = format!("{} {}", origin.start, origin.start_time);
        Self { parts, place, origin, part: None, length: 0 }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (_, file) = match &self.part {
            Some(part) => part,
            None => self.part.insert(part(&self.parts)?),
        };
        // A second try writes over what the first one has written.
        file.write_all_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Puts the file in its place, durable (invariant 7).
    fn publish(&self) -> io::Result<()> {
        let Some((path, file)) = &self.part else { return Ok(()) };
        // Not all file systems have attributes; without them content is compared.
        let _ = rustix::fs::fsetxattr(file, ORIGIN, self.origin.as_bytes(), rustix::fs::XattrFlags::empty());
        file.sync_all()?;
        let directory = self.place.parent().unwrap_or(&self.place);
        local_files::check(&self.place)?;
        make_directory(directory)?;
        if !self.may_replace(path)? {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        fs::rename(path, &self.place)?;
        File::open(directory)?.sync_all()
    }

    /// Whether there is no file in its place, or one with the same first record, from before a crash or before offsets were
    /// set back.
    fn may_replace(&self, path: &Path) -> io::Result<bool> {
        let there = match File::open(&self.place) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            other => other?,
        };
        let mut origin = [0; 64];
        match rustix::fs::fgetxattr(&there, ORIGIN, &mut origin) {
            Ok(length) => Ok(origin.get(..length) == Some(self.origin.as_bytes())),
            Err(_) => same(there, File::open(path)?),
        }
    }

    fn failed(&self, error: &io::Error) -> ConnectorError {
        let place = self.place.display();
        match error.kind() {
            io::ErrorKind::AlreadyExists => ConnectorError::config(format!(
                "{place} exists, and has other records: those of another topic of that name, or of another connector; set \
                 `topics.dir` to another directory, or move that file away"
            )),
            io::ErrorKind::CrossesDevices => ConnectorError::config(format!(
                "{place} is on another file system than `path`; set `path` to a directory on that file system"
            )),
            _ => ConnectorError::fatal(format!("{place} can't be written: {error}")),
        }
    }

    fn persist(&mut self, patience: &Patience<'_>, mut step: impl FnMut(&mut Self) -> io::Result<()>) -> Result<()> {
        loop {
            match step(self) {
                Ok(()) => {
                    patience.is_well();
                    return Ok(());
                }
                Err(error) if passes(&error) => {
                    let trouble = format!("{} can't be written: {error}; free some space", self.place.display());
                    if !patience.again(trouble.clone()) {
                        return Err(ConnectorError::retriable(trouble));
                    }
                }
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }
}

impl Output for OpenFile {
    fn write(&mut self, bytes: &mut Vec<u8>, patience: &Patience<'_>) -> Result<()> {
        if bytes.len() < CHUNK {
            return Ok(());
        }
        let ready = mem::take(bytes);
        self.persist(patience, |file| file.append(&ready))
    }

    fn finish(mut self: Box<Self>, last: Vec<u8>, _range: Range, patience: &Patience<'_>) -> Result<()> {
        self.persist(patience, |file| file.append(&last))?;
        let published = self.persist(patience, |file| file.publish());
        if published.is_err() {
            self.remove();
        }
        published
    }

    fn abort(self: Box<Self>) -> Result<()> {
        self.remove();
        Ok(())
    }
}

impl OpenFile {
    /// What stays is removed at the next start.
    fn remove(&self) {
        if let Some((path, _)) = &self.part {
            let _ = fs::remove_file(path);
        }
    }
}

/// Whether the file system may take it later.
fn passes(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Makes a directory and those above it, each durable in its own.
fn make_directory(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    if let Some(above) = directory.parent() {
        make_directory(above)?;
        match fs::create_dir(directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => File::open(above)?.sync_all()?,
        }
    }
    Ok(())
}

/// Whether two files have the same content.
fn same(mut one: File, mut other: File) -> io::Result<bool> {
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let (mut first, mut second) = (vec![0; 64 * 1024], vec![0; 64 * 1024]);
    loop {
        let read = one.read(&mut first)?;
        if read == 0 {
            return Ok(true);
        }
        let (first, second) = (first.get(..read).unwrap_or_default(), second.get_mut(..read).unwrap_or_default());
        other.read_exact(second)?;
        if first != second {
            return Ok(false);
        }
    }
}
