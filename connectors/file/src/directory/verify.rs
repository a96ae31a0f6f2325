//! Opens the directory's files for a verification.

use super::target::{Directory, relative};
use levada_connector_api::{ConnectorError, Result};
use levada_connector_file_sink::sink::{Catalog, Existing, StoredFile, StoredFiles, StoredRecord};
use levada_connector_support::local_files;
use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    ops::ControlFlow,
    path::Path,
    time::UNIX_EPOCH,
};

impl StoredFiles for Directory {
    fn each_file(&self, prefix: &str, each: &mut dyn FnMut(StoredFile) -> Result<()>) -> Result<()> {
        // A directory that is not mounted must not look like empty tables.
        fs::metadata(&self.root).map_err(|error| unreadable(&self.root, &error))?;

        let mut outcome = Ok(());
        let listed = self.list(prefix, &mut |name| {
            let modified_ms = modified_ms(&self.root.join(relative(name)));
            outcome = each(StoredFile { name: name.to_owned(), modified_ms, ..StoredFile::default() });
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });

        listed.map_err(|error| ConnectorError::fatal(error.to_string()))?;
        outcome
    }

    fn open_file(&self, file: &StoredFile) -> Result<File> {
        open(&self.root.join(relative(&file.name)))
    }

    fn target_record(&self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>> {
        match self.read_record(name, max_bytes).map_err(|error| ConnectorError::fatal(error.to_string()))? {
            StoredRecord::Found(content) => Ok(Some(content)),
            StoredRecord::Removed | StoredRecord::Absent => Ok(None),
        }
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn attributes(&self, name: &str) -> Result<Option<Existing>> {
        self.inspect(name).map_err(|error| ConnectorError::fatal(error.to_string()))
    }
}

fn modified_ms(path: &Path) -> Option<i64> {
    let modified = fs::metadata(path).ok()?.modified().ok()?;
    i64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}

fn open(path: &Path) -> Result<File> {
    // Opening a named pipe would block (invariant 9).
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(ConnectorError::fatal(format!("{} is not a regular file", path.display())));
    }
    local_files::open(path, File::options().read(true)).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &io::Error) -> ConnectorError {
    let message = format!("{} can't be read: {error}", path.display());
    if error.kind() == ErrorKind::NotFound {
        ConnectorError::retriable(message)
    } else {
        ConnectorError::fatal(message)
    }
}
