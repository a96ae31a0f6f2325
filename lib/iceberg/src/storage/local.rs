//! Files in local directories. Each file and its directory entry are synced before a write returns.

use super::{
    error::StorageError,
    interface::{
        Conditions, Directories, Listing, MAX_READ_BYTES, Storage, Upload, failed_earlier, too_large, too_short,
    },
    location::Location,
};
use bytes::Bytes;
use rustix::{
    fs::{Access, AtFlags, CWD, OFlags, RenameFlags, accessat, renameat_with},
    io::Errno,
};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, ErrorKind, Write},
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};
use uuid::Uuid;

/// The node's restrictions on local files. They apply to every path, also to those in a table's metadata.
#[derive(Clone, Copy, Debug)]
pub struct LocalAccess {
    /// Fails if a path may not be used.
    pub check: fn(&Path) -> io::Result<()>,
    /// Opens a path, unless it may not be used.
    pub open: fn(&Path, &OpenOptions) -> io::Result<File>,
    /// Adds the cause and the fix to the error of an operation on a path, and keeps its kind.
    pub explain: fn(&Path, io::Error) -> io::Error,
}

impl LocalAccess {
    /// Allows every path.
    pub const UNRESTRICTED: Self =
        Self { check: |_| Ok(()), open: |path, options| options.open(path), explain: |_, error| error };
}

/// Files in local directories.
#[derive(Clone, Copy, Debug)]
pub struct LocalStorage {
    access: LocalAccess,
}

impl LocalStorage {
    /// Uses the paths that `access` allows.
    pub fn new(access: LocalAccess) -> Self {
        Self { access }
    }

    /// Opens a regular file, and returns its size. A named pipe must not block the task.
    fn open(&self, path: &Path) -> io::Result<(File, u64)> {
        let file = (self.access.open)(path, File::options().read(true).custom_flags(OFlags::NONBLOCK.bits() as i32))?;
        let metadata = file.metadata()?;
        if metadata.is_file() { Ok((file, metadata.len())) } else { Err(io::Error::other("it is not a regular file")) }
    }

    fn begin(&self, path: &Path) -> io::Result<NewFile> {
        let create = || (self.access.open)(path, File::options().write(true).create_new(true));
        let file = match create() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.create_directory(parent(path))?;
                create()
            }
            other => other,
        }?;
        Ok(NewFile { file: BufWriter::new(file), path: path.to_owned(), size: 0, state: State::Open })
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        let missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
        for path in missing.into_iter().rev() {
            // Reject `..`, because creating `a/../b` would also create the directory `a`, which may be anywhere.
            if directory.components().any(|part| part == std::path::Component::ParentDir) {
                (self.access.check)(path)?;
            }
            match fs::create_dir(path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => sync_parent(path)?,
            }
        }
        Ok(())
    }

    /// Writes `content` under a temporary name, which `publish` turns into `path`.
    fn write_atomically(
        &self,
        path: &Path,
        content: &[u8],
        publish: impl Fn(&Path, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        (self.access.check)(path)?;
        let mut temporary = self.begin(&path.with_file_name(format!(".{}.tmp", Uuid::new_v4())))?;
        temporary.write_all(content)?;
        temporary.sync()?;
        publish(&temporary.path, path)?;
        drop(temporary);
        sync_parent(path)
    }

    /// Runs `action` on the path that `location` names.
    fn at<T>(&self, location: &str, action: impl FnOnce(&Path) -> io::Result<T>) -> Result<T, StorageError> {
        match Location::parse(location)? {
            Location::Local(path) => {
                action(path).map_err(|error| StorageError::from_io(location, (self.access.explain)(path, error)))
            }
            Location::Object(_) => Err(StorageError::Config(format!("{location} is not a local path"))),
        }
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent(path))?.sync_all()
}

fn read_at(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let mut content = vec![0; range.end.saturating_sub(range.start) as usize];
    file.read_exact_at(&mut content, range.start)?;
    Ok(content.into())
}

/// Renames a file, but fails with `AlreadyExists` if `to` exists. NFS does not support `RENAME_NOREPLACE`, so a hard
/// link is the fallback.
fn rename_unless_present(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => fs::hard_link(from, to),
        other => Ok(other?),
    }
}

impl Storage for LocalStorage {
    fn file_names(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        Ok(self.list(directory, "")?.files)
    }

    fn create(&self, location: &str) -> Result<Box<dyn Upload>, StorageError> {
        Ok(Box::new(self.at(location, |path| self.begin(path))?))
    }

    fn write(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        self.upload_file(location, &mut &*content).map(drop)
    }

    fn read(&self, location: &str) -> Result<Bytes, StorageError> {
        self.at(location, |path| {
            let (file, size) = self.open(path)?;
            if size > MAX_READ_BYTES { Err(too_large(location).into()) } else { read_at(&file, 0..size) }
        })
    }

    fn read_range(&self, location: &str, range: Range<u64>) -> Result<Bytes, StorageError> {
        self.at(location, |path| {
            let (file, size) = self.open(path)?;
            if range.end > size { Err(too_short(location, &range).into()) } else { read_at(&file, range) }
        })
    }

    fn size(&self, location: &str) -> Result<u64, StorageError> {
        self.at(location, |path| Ok(self.open(path)?.1))
    }

    fn check_writing(&self, directory: &str) -> Result<(), StorageError> {
        self.at(directory, |path| {
            (self.access.check)(path)?;

            let existing = path.ancestors().find(|path| path.exists()).unwrap_or(path);
            match accessat(CWD, existing, Access::WRITE_OK, AtFlags::EACCESS) {
                Err(denial @ (Errno::ACCESS | Errno::ROFS)) => Err(denial.into()),
                Ok(()) | Err(_) => Ok(()),
            }
        })
    }

    fn delete(&self, location: &str) -> Result<(), StorageError> {
        match self.at(location, |path| (self.access.check)(path).and_then(|()| fs::remove_file(path))) {
            Err(StorageError::NotFound { .. }) => Ok(()),
            other => other,
        }
    }
}

impl Directories for LocalStorage {
    fn write_if_absent(&self, location: &str, content: Bytes) -> Result<bool, StorageError> {
        self.at(location, |path| match self.write_atomically(path, &content, rename_unless_present) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            other => other.map(|()| true),
        })
    }

    fn probe_conditions(&self, _directory: &str) -> Result<Conditions, StorageError> {
        Ok(Conditions::Honoured)
    }

    fn replace(&self, location: &str, content: Bytes) -> Result<(), StorageError> {
        self.at(location, |path| {
            self.write_atomically(path, &content, |from, to| {
                // Remove the stale checksum file, against which Hadoop's local file system would verify the new
                // content.
                let name = to.file_name().unwrap_or_default().to_string_lossy();
                let _ = fs::remove_file(to.with_file_name(format!(".{name}.crc")));
                fs::rename(from, to)
            })
        })
    }

    fn list(&self, directory: &str, prefix: &str) -> Result<Listing, StorageError> {
        self.at(directory, |path| {
            (self.access.check)(path)?;
            let entries = match fs::read_dir(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Listing::default()),
                other => other?,
            };
            let mut listing = Listing::default();
            for entry in entries {
                let entry = entry?;
                let Some(name) = entry.file_name().into_string().ok().filter(|name| name.starts_with(prefix)) else {
                    continue;
                };
                let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
                if is_directory { listing.directories.push(name) } else { listing.files.push(name) }
            }
            Ok(listing)
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    Failed,
    Finished,
}

/// A file that is removed unless it is finished.
struct NewFile {
    file: BufWriter<File>,
    path: PathBuf,
    size: u64,
    state: State,
}

impl NewFile {
    fn sync(&mut self) -> io::Result<()> {
        self.file.flush()?;
        self.file.get_ref().sync_all()
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes).inspect_err(|_| self.state = State::Failed)?;
        self.size += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewFile {
    fn finish(mut self: Box<Self>) -> Result<u64, StorageError> {
        let location = self.path.to_string_lossy().into_owned();
        if self.state == State::Failed {
            return Err(failed_earlier(&location));
        }
        let synced = self.sync().and_then(|()| sync_parent(&self.path));
        synced.map_err(|error| StorageError::from_io(&location, error))?;
        self.state = State::Finished;
        Ok(self.size)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if self.state != State::Finished {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> (tempfile::TempDir, String) {
        let home = tempfile::tempdir().unwrap();
        let root = format!("file://{}", home.path().display());
        (home, root)
    }

    #[test]
    fn files_are_written_once_and_read_by_range() {
        let ((_home, root), storage) = (directory(), LocalStorage::new(LocalAccess::UNRESTRICTED));
        let file = format!("{root}/a b/%41/f");
        storage.write(&file, "0123456789".into()).unwrap();
        assert!(matches!(storage.write(&file, "other".into()), Err(StorageError::Rejected(_))));
        assert_eq!((storage.read(&file).unwrap(), storage.size(&file).unwrap()), ("0123456789".into(), 10));
        assert_eq!(storage.read_range(&file, 7..10).unwrap(), "789");
        assert!(storage.read_range(&file, 7..u64::MAX).unwrap_err().to_string().contains("fewer than"));
        assert!(storage.read(&root).unwrap_err().to_string().contains("not a regular file"));
        storage.delete(&file).unwrap();
        storage.delete(&file).unwrap();
        assert_eq!(storage.read(&file), Err(StorageError::NotFound { location: file }));
    }

    #[test]
    fn unfinished_and_temporary_files_are_removed() {
        let ((_home, root), storage) = (directory(), LocalStorage::new(LocalAccess::UNRESTRICTED));
        storage.create(&format!("{root}/dropped")).unwrap().write_all(b"x").unwrap();
        let file = format!("{root}/once");
        let written = ["first", "second"].map(|content| storage.write_if_absent(&file, content.into()).unwrap());
        assert_eq!((written, storage.read(&file).unwrap()), ([true, false], "first".into()));
        storage.write(&format!("{root}/.once.crc"), "stale".into()).unwrap();
        storage.replace(&file, "third".into()).unwrap();
        assert_eq!(storage.read(&file).unwrap(), "third");
        assert_eq!(storage.list(&root, "").unwrap().files, ["once"]);
    }

    #[test]
    fn every_operation_obeys_the_restrictions() {
        fn deny(_: &Path) -> io::Result<()> {
            Err(io::Error::new(ErrorKind::PermissionDenied, "not allowed"))
        }
        let (home, root) = directory();
        fs::write(home.path().join("f"), "x").unwrap();
        let open = |path: &Path, options: &OpenOptions| deny(path).and_then(|()| options.open(path));
        let storage = LocalStorage::new(LocalAccess { check: deny, open, ..LocalAccess::UNRESTRICTED });
        let (old, new) = (format!("{root}/f"), format!("{root}/d/g"));
        let errors = [
            storage.read(&old).err(),
            storage.read_range(&old, 0..1).err(),
            storage.size(&old).err(),
            storage.delete(&old).err(),
            storage.replace(&old, Bytes::new()).err(),
            storage.list(&root, "").err(),
            storage.write(&new, Bytes::new()).err(),
            storage.write_if_absent(&new, Bytes::new()).err(),
        ];
        assert!(errors.iter().all(|error| error.as_ref().unwrap().to_string().contains("not allowed")), "{errors:?}");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }
}
