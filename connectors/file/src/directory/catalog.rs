//! Reads what the output directory holds, and stores its target records.

use super::{
    file::{create_directory, existing},
    target::{Directory, PARTS, part, relative},
};
use levada_connector_api::{Bytes, ConnectorError};
use levada_connector_file_sink::sink::{Catalog, CatalogError, Existing, StoredRecord};
use levada_connector_support::local_files;
use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read, Write},
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::{Component, Path, PathBuf},
    time::UNIX_EPOCH,
};

impl Catalog for Directory {
    fn root(&self) -> String {
        normalized(&self.root)
    }

    fn first_used_ms(&self) -> Option<i64> {
        // Not every file system stores when a directory was created.
        let created = fs::metadata(self.root.join(PARTS)).and_then(|parts| parts.created());
        created.ok().or(self.first_used)?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
    }

    fn read_record(&self, name: &str, max_bytes: u64) -> Result<StoredRecord<Vec<u8>>, CatalogError> {
        let path = self.root.join(relative(name));
        let mut content = Vec::new();
        let opened = local_files::open(&path, File::options().read(true));

        match opened.and_then(|file| file.take(max_bytes).read_to_end(&mut content)) {
            Ok(_) => Ok(StoredRecord::Found(content)),
            Err(error) if !is_missing(&error) => Err(failed(&path, &error)),
            // A job that deletes old files leaves their directories.
            Err(_) if path.parent().is_some_and(Path::is_dir) => Ok(StoredRecord::Removed),
            Err(_) => Ok(StoredRecord::Absent),
        }
    }

    fn write_record(&self, name: &str, content: &[u8]) -> Result<(), CatalogError> {
        let path = self.root.join(relative(name));
        replace(&self.root.join(PARTS), &path, content).map_err(|error| failed(&path, &error))
    }

    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> ControlFlow<()>) -> Result<(), CatalogError> {
        let top = prefix.trim_end_matches(|letter| letter != '/');
        let path = self.root.join(relative(top));
        walk(&path, top, prefix, each).map_err(|error| failed(&path, &error))
    }

    fn inspect(&self, name: &str) -> Result<Option<Existing>, CatalogError> {
        let path = self.root.join(relative(name));
        existing(&path).map_err(|error| failed(&path, &error))
    }

    fn read_part(&self, name: &str, start: u64, end: u64) -> Result<Bytes, CatalogError> {
        let path = self.root.join(relative(name));
        let mut content = vec![0; end.saturating_sub(start) as usize];

        let opened = local_files::open(&path, File::options().read(true));
        opened.and_then(|file| file.read_exact_at(&mut content, start)).map_err(|error| failed(&path, &error))?;
        Ok(content.into())
    }
}

/// One spelling for `lake`, `./lake` and `lake/`.
pub(super) fn normalized(path: &Path) -> String {
    path.components().filter(|part| *part != Component::CurDir).collect::<PathBuf>().display().to_string()
}

/// Passes the names with `prefix` below `path`, whose own name is `top`. It follows no symbolic link below it.
fn walk(path: &Path, top: &str, prefix: &str, each: &mut dyn FnMut(&str) -> ControlFlow<()>) -> io::Result<()> {
    local_files::check(path)?;

    let mut directories = vec![(path.to_owned(), top.to_owned())];
    while let Some((path, directory)) = directories.pop() {
        let entries = match fs::read_dir(path) {
            Err(error) if is_missing(&error) => continue,
            other => other?,
        };

        for entry in entries {
            let entry = entry?;
            let name = format!("{directory}{}", entry.file_name().to_string_lossy());
            if !name.starts_with(prefix) {
                continue;
            }

            if entry.file_type()?.is_dir() {
                directories.push((entry.path(), name + "/"));
            } else if each(&name).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Replaces a file atomically and durably.
fn replace(parts: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    local_files::check(path)?;
    let directory = path.parent().unwrap_or(path);
    let (temporary, mut file) = part(parts)?;

    let mut write = || {
        file.write_all(content)?;
        file.sync_all()?;
        create_directory(directory)?;
        fs::rename(&temporary, path)?;
        File::open(directory)?.sync_all()
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn failed(path: &Path, error: &io::Error) -> CatalogError {
    let message = format!("{} can't be used: {error}", path.display());
    match error.kind() {
        ErrorKind::PermissionDenied => CatalogError::Denied,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            CatalogError::Failed(ConnectorError::retriable(format!("{message}; free some space")))
        }
        _ => CatalogError::Failed(ConnectorError::fatal(message)),
    }
}
