//! An output file: written under a temporary name, synced, and renamed to its final path.

use super::target::{part, rejection};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_file_sink::sink::{Author, Conflict, Existing, Origin, Output, Overlap, Range, RetryPolicy};
use levada_connector_support::{
    access::{Need, diagnose},
    local_files,
};
use rustix::fs::{CWD, RenameFlags, XattrFlags};
use std::{
    fs::{self, File},
    io::{self, Read},
    mem,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// The extended attribute that identifies the first record of a file.
const ORIGIN: &str = "user.levada.origin";
/// The extended attribute with that record's topic. Files of earlier releases lack it.
const TOPIC: &str = "user.levada.topic";
/// The extended attributes with the sink that has written a file, and with its end. Earlier releases wrote neither.
const AUTHOR: &str = "user.levada.author";
const RANGE: &str = "user.levada.range";
/// Bytes that are buffered before a write. Many files may be open at once.
const CHUNK: usize = 32 * 1024;

/// A file that is being written.
pub(super) struct OpenFile {
    parts: PathBuf,
    place: PathBuf,
    origin: Origin,
    /// Created by the first write.
    part: Option<(PathBuf, File)>,
    length: u64,
}

impl OpenFile {
    /// Starts a file that is kept in the directory `parts` until it is renamed to `place`.
    pub(super) fn new(parts: PathBuf, place: PathBuf, origin: Origin) -> Self {
        Self { parts, place, origin, part: None, length: 0 }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (_, file) = match &self.part {
            Some(part) => part,
            None => self.part.insert(part(&self.parts)?),
        };
        // A retry overwrites what the failed attempt wrote.
        file.write_all_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Renames the file to its final path and makes that durable (invariant 7).
    fn publish(&self, range: Range) -> io::Result<()> {
        let Some((path, file)) = &self.part else { return Ok(()) };

        let Origin { topic, start, start_time, author, .. } = &self.origin;
        let attributes = [
            (ORIGIN, format!("{start} {start_time}")),
            (TOPIC, topic.to_string()),
            (AUTHOR, author.encode()),
            (RANGE, range.encode()),
        ];
        for (name, value) in attributes {
            // Not all file systems have extended attributes. Without them, the content is compared.
            let _ = rustix::fs::fsetxattr(file, name, value.as_bytes(), XattrFlags::empty());
        }
        file.sync_all()?;

        let directory = self.place.parent().unwrap_or(&self.place);
        local_files::check(&self.place)?;
        create_directory(directory)?;

        // Two tasks may publish one name at the same time. Not all file systems have this flag.
        if rustix::fs::renameat_with(CWD, path, CWD, &self.place, RenameFlags::NOREPLACE).is_err() {
            if self.replaces(path, range)? {
                fs::rename(path, &self.place)?;
            } else {
                tracing::warn!(path = %self.place.display(), "keeping a file that has these records and maybe later ones");
                self.remove();
            }
        }
        File::open(directory)?.sync_all()
    }

    /// Whether the file at `path` takes the place of an existing one, or that one has all its records (invariant 20).
    fn replaces(&self, path: &Path, range: Range) -> io::Result<bool> {
        let Some(there) = existing(&self.place)? else { return Ok(true) };
        let conflict = match there.overlap(&self.origin, range, self.length) {
            Ok(Overlap::Same | Overlap::Replace) => return Ok(true),
            Ok(Overlap::Keep) => return Ok(false),
            Ok(Overlap::Unmarked) if same(File::open(&self.place)?, File::open(path)?)? => return Ok(true),
            Ok(Overlap::Unmarked) => Conflict::OtherRecords,
            Err(conflict) => conflict,
        };
        Err(io::Error::new(io::ErrorKind::AlreadyExists, conflict))
    }

    fn failed(&self, error: &io::Error) -> ConnectorError {
        let place = self.place.display();
        match error.kind() {
            io::ErrorKind::AlreadyExists => ConnectorError::config(format!("{place} {error}")),
            io::ErrorKind::CrossesDevices => ConnectorError::config(format!(
                "{place} is on another file system than `path`; set `path` to a directory on that file system"
            )),
            _ => {
                let rejection = rejection(error);
                let diagnosis = rejection.and_then(|_| diagnose(&self.place, Need::Write));
                let cause = diagnosis.unwrap_or_else(|| error.to_string());
                ConnectorError::fatal(format!("{place} can't be written: {cause}")).with_rejection(rejection)
            }
        }
    }

    fn persist(
        &mut self,
        retry_policy: &RetryPolicy<'_>,
        mut step: impl FnMut(&mut Self) -> io::Result<()>,
    ) -> Result<()> {
        loop {
            match step(self) {
                Ok(()) => {
                    retry_policy.clear_error();
                    return Ok(());
                }
                Err(error) if is_transient(&error) => {
                    let message = format!("{} can't be written: {error}; free some space", self.place.display());
                    if !retry_policy.wait_before_retry(message.clone()) {
                        return Err(ConnectorError::retriable(message));
                    }
                }
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }
}

impl Output for OpenFile {
    fn write(&mut self, bytes: &mut Vec<u8>, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        if bytes.len() < CHUNK {
            return Ok(());
        }
        let ready = mem::take(bytes);
        self.persist(retry_policy, |file| file.append(&ready))
    }

    fn finish(mut self: Box<Self>, last: Vec<u8>, range: Range, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        self.persist(retry_policy, |file| file.append(&last))?;
        let published = self.persist(retry_policy, |file| file.publish(range));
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
    /// Removes the temporary file. If that fails, the next task start removes it.
    fn remove(&self) {
        if let Some((path, _)) = &self.part {
            let _ = fs::remove_file(path);
        }
    }
}

/// Whether files in the directory `parts` keep their [`Range`]. Not all file systems have extended attributes.
/// An error means that the test has no result, for example because the disk is full.
pub(super) fn stores_ranges(parts: &Path) -> io::Result<bool> {
    let (path, file) = part(parts)?;
    let stored = rustix::fs::fsetxattr(&file, RANGE, Range::default().encode().as_bytes(), XattrFlags::empty());

    // If this fails, the next task start removes the file.
    let _ = fs::remove_file(path);

    match stored.map_err(io::Error::from) {
        Err(error) if is_transient(&error) => Err(error),
        stored => Ok(stored.is_ok()),
    }
}

/// What is stored with the file at `path`; `None` if there is none.
pub(super) fn existing(path: &Path) -> io::Result<Option<Existing>> {
    let size = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?.len(),
    };
    let attribute = |name: &str| {
        let mut value = [0; 256];
        let length = rustix::fs::getxattr(path, name, &mut value).ok()?;
        Some(String::from_utf8_lossy(value.get(..length)?).into_owned())
    };

    Ok(Some(Existing {
        topic: attribute(TOPIC),
        start_time: attribute(ORIGIN).and_then(|first| first.split_once(' ')?.1.parse().ok()),
        author: attribute(AUTHOR).as_deref().and_then(Author::decode),
        range: attribute(RANGE).as_deref().and_then(Range::decode),
        size,
    }))
}

/// Whether a retry may succeed.
fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Creates a directory and its ancestors, and syncs the parent of each.
pub(super) fn create_directory(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    if let Some(above) = directory.parent() {
        create_directory(above)?;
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
