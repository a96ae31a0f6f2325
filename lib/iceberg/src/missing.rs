//! Finds the data files that a table references and its storage no longer has, as after a lifecycle rule.

use crate::{DataFile, Result, Table, parallel, storage::StorageError};
use std::collections::{HashMap, HashSet};

impl Table {
    /// The missing data files of a branch's head. Every query that needs one of them fails.
    pub fn missing_files(&self, branch: &str) -> Result<Vec<DataFile>> {
        let live = self.live_files(branch)?;

        // A listing only saves requests, so it may fail.
        let list = |directory: &str| self.storage.file_names(directory).into_iter().flatten().collect();
        let mut listings = HashMap::<&str, HashSet<String>>::new();
        let mut unlisted = Vec::new();
        for file in live.data.iter().map(|live| &*live.file) {
            let Some((directory, name)) = file.path.rsplit_once('/') else { continue };
            if !listings.entry(directory).or_insert_with(|| list(directory)).contains(name) {
                unlisted.push(file);
            }
        }

        let missing = parallel::try_map(unlisted, parallel::REQUESTS, |file| match self.storage.size(&file.path) {
            Err(StorageError::NotFound { .. }) => Ok(Some(file.clone())),
            Err(error) if error.is_transient() => Err(error),
            _ => Ok(None),
        })?;
        Ok(missing.into_iter().flatten().collect())
    }
}
