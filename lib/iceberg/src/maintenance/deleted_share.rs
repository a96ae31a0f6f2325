//! Decides when a data file has enough deleted rows to be rewritten. Pure.

use super::plan::deleted_rows;
use crate::{LiveFile, file_name};

/// A file is old from this age.
const OLD_MS: i64 = 3_600_000;

/// The share of deleted rows from which a data file is rewritten. A higher one saves writes, and slows queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedShare {
    /// For a file that this crate has written within the last hour.
    pub young_percent: u64,
    /// For any other file.
    pub old_percent: u64,
}

impl DeletedShare {
    /// From when a file is due, unless more of its rows are deleted.
    pub(super) fn due_ms(self, file: &LiveFile, table_uuid: &str) -> Option<i64> {
        let reaches =
            |percent| u128::from(deleted_rows(file)) * 100 >= u128::from(file.file.record_count) * u128::from(percent);
        if reaches(self.young_percent) {
            return Some(i64::MIN);
        }

        let created_ms = || file_name::created_ms(&file.file.path, table_uuid).unwrap_or(i64::MIN);
        reaches(self.old_percent).then(|| created_ms().saturating_add(OLD_MS))
    }
}
