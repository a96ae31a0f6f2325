//! The destination of a sink: appends whole records to a file and makes them durable.
//!
//! Invariant: the file never keeps part of a record. A partial write is undone, and the same bytes are written again
//! later. A failed sync is never retried, because the kernel may have dropped the dirty pages: the task fails and
//! restarts from the committed offsets. A crash can still leave part of a line, so the first write starts on a new line.

use super::recovery::{Mark, Present, TAIL, path_hash};
use crate::{
    hash::hash,
    tail::{FileId, id_of},
};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_support::{
    access::{Need, diagnose},
    local_files,
};
use std::{
    collections::HashMap,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, Mutex, PoisonError, Weak},
};

/// The lock that the tasks of this process hold while they write to a file. Without it, a task could take another
/// task's write in progress for a torn line, or two tasks could both end the same torn line.
fn write_lock(id: FileId) -> Arc<Mutex<()>> {
    static LOCKS: LazyLock<Mutex<HashMap<FileId, Weak<Mutex<()>>>>> = LazyLock::new(Mutex::default);
    let mut locks = LOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    locks.retain(|_, lock| lock.strong_count() > 0);
    let lock = locks.get(&id).and_then(Weak::upgrade).unwrap_or_default();
    locks.insert(id, Arc::downgrade(&lock));
    lock
}

/// Where lines go.
pub(super) enum Target {
    /// A file.
    File(Destination),
    /// The standard output.
    Standard(Box<dyn Write + Send>),
}

/// An open file that this task writes to, exclusively or together with other appenders.
pub(super) struct Destination {
    key: &'static str,
    path: PathBuf,
    file: File,
    id: FileId,
    /// The length that this task expects; `None` if others may append too.
    len: Option<u64>,
    write_lock: Arc<Mutex<()>>,
    /// Whether this task has yet to write to the file, whose last line may be torn.
    is_unwritten: bool,
    unsynced: bool,
    /// Whether the directory entry may not be durable yet, because the file's creator may not have synced it.
    entry_unsynced: bool,
    /// Whether it is a regular file. A device cannot be synced or truncated.
    regular: bool,
    /// Set once a sync failed.
    broken: Option<String>,
}

/// Whether an open file is still at its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileLocationStatus {
    /// It is at its path.
    Here,
    /// It was renamed.
    Moved,
    /// It was deleted.
    Deleted,
}

/// An error that names the key, the path, the cause and the fix.
pub(crate) fn file_error(key: &str, path: &Path, error: &io::Error) -> ConnectorError {
    let shown = path.display();
    let what = format!("`{key}` names {shown}");
    let cause = || diagnose(path, Need::Write).unwrap_or_else(|| error.to_string());
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ConnectorError::retriable(format!(
            "{what}, whose disk or quota is full; free some space, and the task resumes automatically"
        )),
        io::ErrorKind::NotFound => {
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            let directory = absolute.parent().unwrap_or(path).display();
            ConnectorError::config(format!("{what}, but the directory {directory} does not exist; create it"))
        }
        io::ErrorKind::IsADirectory => {
            ConnectorError::config(format!("{what}, which is a directory; name a file in it"))
        }
        io::ErrorKind::ReadOnlyFilesystem => ConnectorError::retriable(format!(
            "{what}, which can't be written: {}. The task then resumes automatically",
            cause()
        )),
        io::ErrorKind::PermissionDenied => {
            ConnectorError::config(format!("{what}, which can't be written: {}", cause()))
        }
        _ => ConnectorError::fatal(format!("{what}, which can't be written: {error}")),
    }
}

/// The current state of the file, or `None` if it does not exist. Creates nothing.
pub(super) fn inspect(key: &str, path: &Path) -> Result<Option<Present>> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => Err(file_error(key, path, &io::Error::from(io::ErrorKind::IsADirectory))),
        Ok(metadata) => Ok(Some(Present { id: id_of(&metadata), len: metadata.len() })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let directory = directory_of(path);
            match fs::metadata(&directory) {
                Ok(metadata) if metadata.is_dir() => Ok(None),
                _ => Err(file_error(key, path, &error)),
            }
        }
        Err(error) => Err(file_error(key, path, &error)),
    }
}

fn directory_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// The checksum of up to [`TAIL`] bytes before `len`.
pub(crate) fn tail_of(path: &Path, len: u64) -> io::Result<u64> {
    checksum(&local_files::open(path, File::options().read(true))?, len)
}

fn checksum(file: &File, len: u64) -> io::Result<u64> {
    let mut bytes = vec![0; len.min(TAIL) as usize];
    let start = len - bytes.len() as u64;
    file.read_exact_at(&mut bytes, start)?;
    Ok(hash(&bytes))
}

/// Locks the file. On file systems without locks, the length check before each write is the only protection.
fn lock(file: &File, alone: bool) -> std::result::Result<(), TryLockError> {
    match if alone { file.try_lock() } else { file.try_lock_shared() } {
        Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        outcome => outcome,
    }
}

impl Destination {
    /// Opens or creates the file, and truncates it to `truncate_to` if that is set. With `alone`, this task is the only
    /// writer, and a lock (flock(2)) on a regular file excludes other exclusive writers and appenders.
    pub(super) fn open(key: &'static str, path: &Path, alone: bool, truncate_to: Option<u64>) -> Result<Self> {
        let fail = |error: io::Error| file_error(key, path, &error);
        let mut options = OpenOptions::new();
        options.create(true).read(alone).mode(0o644);
        if alone {
            options.write(true).truncate(false)
        } else {
            options.append(true)
        };
        let file = local_files::open(path, &options).map_err(fail)?;
        let metadata = file.metadata().map_err(fail)?;
        if alone && !metadata.is_file() {
            return Err(ConnectorError::config(format!(
                "`{key}` names {}, which is not a regular file; only those can be exactly-once",
                path.display()
            )));
        }
        if metadata.is_file() {
            lock(&file, alone).map_err(|error| match error {
                TryLockError::WouldBlock => ConnectorError::retriable(format!(
                    "`{key}` names {}, which another connector or program holds for writing; a file whose lines are written \
                     exactly once has one writer, so give this connector a file of its own",
                    path.display()
                )),
                TryLockError::Error(error) => fail(error),
            })?;
        }
        let mut len = metadata.len();
        let cut = truncate_to.filter(|to| *to < len);
        if let Some(to) = cut {
            file.set_len(to).map_err(fail)?;
            len = to;
        }
        Ok(Self {
            key,
            path: path.to_owned(),
            id: id_of(&metadata),
            file,
            len: alone.then_some(len),
            write_lock: write_lock(id_of(&metadata)),
            is_unwritten: true,
            unsynced: cut.is_some(),
            regular: metadata.is_file(),
            entry_unsynced: true,
            broken: None,
        })
    }

    /// Checks whether the file was renamed, as by a rotation, or deleted since it was opened.
    pub(crate) fn location_status(&self) -> Result<FileLocationStatus> {
        if !self.regular {
            return Ok(FileLocationStatus::Here);
        }
        match fs::metadata(&self.path) {
            Ok(metadata) if id_of(&metadata) == self.id => return Ok(FileLocationStatus::Here),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(self.error(&error)),
            _ => {}
        }
        let names = self.file.metadata().map_err(|error| self.error(&error))?.nlink();
        Ok(if names == 0 { FileLocationStatus::Deleted } else { FileLocationStatus::Moved })
    }

    /// Appends whole records to a file that others may append to. If the open file was renamed or deleted, the records
    /// go to the file at the path, which is created if necessary. Returns the status of the former file.
    pub(crate) fn write_at_path(&mut self, bytes: &[u8]) -> Result<FileLocationStatus> {
        let mut was = self.location_status()?;
        loop {
            if was != FileLocationStatus::Here {
                // Sync the old file before switching, because the next offset commit may cover its last lines.
                self.sync()?;
                *self = Self::open(self.key, &self.path, false, None)?;
            }
            self.write(bytes)?;
            // If the file was deleted during the write, no reader has seen these lines, so write them again.
            match self.location_status()? {
                FileLocationStatus::Deleted => was = FileLocationStatus::Deleted,
                _ => return Ok(was),
            }
        }
    }

    /// Opens the file that is now at the path.
    pub(crate) fn successor(&self) -> Result<Self> {
        Self::open(self.key, &self.path, true, None)
    }

    /// Appends whole records. After an error the file is as it was before.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.check()?;
        let lock = Arc::clone(&self.write_lock);
        let _writing = lock.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.file.metadata().map_err(|error| self.error(&error))?.len();
        if self.len.is_some_and(|len| len != before) {
            let expected = self.len.unwrap_or(0);
            let text = format!(
                "`{}` names {}, which another program changed: it has {before} bytes instead of {expected}; with \
                 `exactly.once` no other program may write to it",
                self.key,
                self.path.display()
            );
            self.broken = Some(text.clone());
            return Err(ConnectorError::fatal(text));
        }
        let on_new_line = (self.is_unwritten && self.ends_within_line(before)).then(|| [b"\n", bytes].concat());
        let bytes = on_new_line.as_deref().unwrap_or(bytes);
        self.unsynced = true;
        let mut written = 0;
        while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            let result = match self.len {
                Some(len) => self.file.write_at(rest, len + written as u64),
                None => self.file.write(rest),
            };
            match result {
                Ok(0) => {
                    return Err(self.undo_partial_write(before, written, &io::Error::from(io::ErrorKind::WriteZero)));
                }
                Ok(more) => written += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.undo_partial_write(before, written, &error)),
            }
        }
        self.len = self.len.map(|len| len + written as u64);
        self.is_unwritten = false;
        Ok(())
    }

    /// Whether the file, of `len` bytes, ends without a line feed. It is opened again, because an appender needs no
    /// permission to read; without that permission, the last line counts as complete.
    fn ends_within_line(&self, len: u64) -> bool {
        let last_byte = || {
            let (file, mut last) = (local_files::open(&self.path, File::options().read(true)).ok()?, [0]);
            (id_of(&file.metadata().ok()?) == self.id && file.read_exact_at(&mut last, len - 1).is_ok()).then_some(last)
        };
        self.regular && len > 0 && last_byte().is_some_and(|last| last != *b"\n")
    }

    /// Undoes a partial write, unless another writer has appended after it.
    fn undo_partial_write(&mut self, before: u64, written: usize, error: &io::Error) -> ConnectorError {
        let ours_is_last = self.file.metadata().is_ok_and(|metadata| metadata.len() == before + written as u64);
        if written > 0
            && ours_is_last
            && let Err(error) = self.file.set_len(before)
        {
            let error = self.error(&error);
            self.broken = Some(error.message.clone());
            return ConnectorError::fatal(error.message);
        }
        self.error(error)
    }

    /// Makes everything durable (invariant 7): the content, and the directory entry of a new file.
    pub(super) fn sync(&mut self) -> Result<()> {
        self.check()?;
        if self.unsynced && self.regular {
            self.file.sync_data().map_err(|error| self.sync_failed("the file", &error))?;
            self.unsynced = false;
        }
        if self.entry_unsynced && self.regular {
            let synced = File::open(directory_of(&self.path)).and_then(|directory| directory.sync_all());
            synced.map_err(|error| self.sync_failed("its directory", &error))?;
            self.entry_unsynced = false;
        }
        Ok(())
    }

    /// The state to store with the offsets.
    pub(super) fn mark(&self) -> Result<Option<Mark>> {
        let Some(len) = self.len else { return Ok(None) };
        let tail = checksum(&self.file, len).map_err(|error| self.error(&error))?;
        let path = path_hash(&self.path.to_string_lossy());
        Ok(Some(Mark { len, id: self.id, tail, path }))
    }

    fn check(&self) -> Result<()> {
        match &self.broken {
            Some(text) => Err(ConnectorError::fatal(text.clone())),
            None => Ok(()),
        }
    }

    fn sync_failed(&mut self, what: &str, error: &io::Error) -> ConnectorError {
        let text = format!(
            "`{}` names {}: {what} could not be synced to disk: {error}; restart the task once the disk is \
             healthy; it starts from what was committed last",
            self.key,
            self.path.display()
        );
        self.broken = Some(text.clone());
        ConnectorError::fatal(text)
    }

    fn error(&self, error: &io::Error) -> ConnectorError {
        file_error(self.key, &self.path, error)
    }
}

impl Target {
    /// Writes whole records. Returns whether the previously written file was still at its path, renamed or deleted.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<FileLocationStatus> {
        match self {
            Self::File(file) if file.len.is_none() => file.write_at_path(bytes),
            Self::File(file) => file.write(bytes).map(|()| FileLocationStatus::Here),
            Self::Standard(out) => {
                out.write_all(bytes).map(|()| FileLocationStatus::Here).map_err(|error| standard_error(&error))
            }
        }
    }

    /// The exactly-once file, if it is no longer at its path.
    pub(super) fn left(&self) -> Result<Option<(&Destination, FileLocationStatus)>> {
        match self {
            Self::File(file) if file.len.is_some() => {
                let location_status = file.location_status()?;
                Ok((location_status != FileLocationStatus::Here).then_some((file, location_status)))
            }
            _ => Ok(None),
        }
    }

    /// Makes the written records durable, if the target supports that.
    pub(super) fn sync(&mut self) -> Result<()> {
        match self {
            Self::File(file) => file.sync(),
            Self::Standard(out) => out.flush().map_err(|error| standard_error(&error)),
        }
    }

    /// The state to store with the offsets, if the target has one.
    pub(super) fn mark(&self) -> Result<Option<Mark>> {
        match self {
            Self::File(file) => file.mark(),
            Self::Standard(_) => Ok(None),
        }
    }
}

fn standard_error(error: &io::Error) -> ConnectorError {
    ConnectorError::fatal(format!("the standard output can't be written: {error}"))
}
