//! An output file: written under a temporary name, synced, and renamed to its final path.

use super::target::{part, rejection};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_file_sink::sink::{Author, Conflict, Existing, Origin, Output, Overlap, Range, RetryPolicy};
use levada_connector_support::{
    access::{Need, diagnose},
    local_files,
};
use rustix::{
    fs::{CWD, RenameFlags, XattrFlags},
    io::Errno,
};
use std::{
    fs::{self, File},
    io::{self, Read, Seek},
    mem,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// The extended attribute that identifies the first record of a file.
const ORIGIN: &str = "user.levada.origin";
/// The extended attribute with that record's topic. Files of earlier releases lack it.
const TOPIC: &str = "user.levada.topic";
/// The extended attributes with the sink that has written a file, and with its end. Earlier releases wrote neither.
const AUTHOR: &str = "user.levada.author";
const RANGE: &str = "user.levada.range";
/// The error for an attribute that a file lacks.
#[cfg(target_os = "linux")]
const NO_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(not(target_os = "linux"))]
const NO_ATTRIBUTE: Errno = Errno::NOATTR;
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
    /// The result of [`stores_ranges`], once the sink relies on it.
    stores_ranges: Arc<OnceLock<bool>>,
}

impl OpenFile {
    /// Starts a file that is kept in the directory `parts` until it is renamed to `place`.
    pub(super) fn new(parts: PathBuf, place: PathBuf, origin: Origin, stores_ranges: Arc<OnceLock<bool>>) -> Self {
        Self { parts, place, origin, part: None, length: 0, stores_ranges }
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

    /// Publishes the file, even if another task has removed it. A lock may not reach other machines or containers.
    fn publish(&mut self, range: Range) -> io::Result<()> {
        let outcome = self.rename(range);
        let is_missing = outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        let Some((_, removed)) = self.part.as_mut().filter(|(path, _)| is_missing && !path.exists()) else {
            return outcome;
        };

        let (path, mut copy) = part(&self.parts)?;
        removed.rewind()?;
        io::copy(removed, &mut copy).inspect_err(|_| drop(fs::remove_file(&path)))?;

        self.part = Some((path, copy));
        self.rename(range)
    }

    /// Renames the file to its final path and makes that durable (invariant 7).
    fn rename(&self, range: Range) -> io::Result<()> {
        let Some((path, file)) = &self.part else { return Ok(()) };

        let Origin { topic, start, start_time, author, .. } = &self.origin;
        let attributes = [
            (ORIGIN, format!("{start} {start_time}")),
            (TOPIC, topic.to_string()),
            (AUTHOR, author.encode()),
            (RANGE, range.encode()),
        ];
        for (name, value) in attributes {
            match rustix::fs::fsetxattr(file, name, value.as_bytes(), XattrFlags::empty()) {
                // The content is compared instead, which fails for a file with early row groups.
                Err(error) if lacks_attributes(error) && self.stores_ranges.get() != Some(&true) => {}
                other => other?,
            }
        }
        file.sync_all()?;

        let directory = self.place.parent().unwrap_or(&self.place);
        local_files::check(&self.place)?;
        create_directory(directory)?;

        // Two tasks may publish one name at the same time. Not all file systems have this flag.
        if rustix::fs::renameat_with(CWD, path, CWD, &self.place, RenameFlags::NOREPLACE).is_err() {
            if self.replaces(file, range)? {
                fs::rename(path, &self.place)?;
            } else {
                tracing::warn!(path = %self.place.display(), "keeping a file that has these records and maybe later ones");
                self.remove();
            }
        }
        File::open(directory)?.sync_all()
    }

    /// Whether `file` takes the place of an existing one, or that one has all its records (invariant 20).
    fn replaces(&self, file: &File, range: Range) -> io::Result<bool> {
        let Some(there) = existing(&self.place)? else { return Ok(true) };
        let conflict = match there.overlap(&self.origin, range, self.length) {
            Ok(Overlap::Same | Overlap::Replace) => return Ok(true),
            Ok(Overlap::Keep) => return Ok(false),
            // On CIFS, the file's lock keeps any other descriptor from reading it.
            Ok(Overlap::Unmarked) if same(File::open(&self.place)?, file)? => return Ok(true),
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

    match stored {
        Err(error) if !lacks_attributes(error) => Err(error.into()),
        stored => Ok(stored.is_ok()),
    }
}

/// Whether an error means that the file system or a security policy offers no extended attributes.
fn lacks_attributes(error: Errno) -> bool {
    [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS, Errno::INVAL, Errno::PERM, Errno::ACCESS].contains(&error)
}

/// What is stored with the file at `path`; `None` if there is none.
pub(super) fn existing(path: &Path) -> io::Result<Option<Existing>> {
    let size = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?.len(),
    };
    let attribute = |name: &str| {
        let mut value = [0; 256];
        match rustix::fs::getxattr(path, name, &mut value) {
            Ok(length) => Ok(value.get(..length).map(|value| String::from_utf8_lossy(value).into_owned())),
            // No sink has written a longer value, and a loader may just have moved the file away.
            Err(error) if lacks_attributes(error) || [NO_ATTRIBUTE, Errno::RANGE, Errno::NOENT].contains(&error) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    };

    Ok(Some(Existing {
        topic: attribute(TOPIC)?,
        start_time: attribute(ORIGIN)?.and_then(|first| first.split_once(' ')?.1.parse().ok()),
        author: attribute(AUTHOR)?.as_deref().and_then(Author::decode),
        range: attribute(RANGE)?.as_deref().and_then(Range::decode),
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
fn same(mut one: File, mut other: &File) -> io::Result<bool> {
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }

    other.rewind()?;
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
