//! What a committed offset says about its table's history, which is too large for it. It is a stored format.
//!
//! A lifecycle rule or a cleanup job may delete the history, and a sink may lack the permission to store it. The summary
//! shows that loss, and whether the files can continue without a resynchronization.

use const_fnv1a_hash::fnv1a_hash_str_32;
use levada_table_format::records::{Descriptions, StoredColumn, StoredDescription};
use serde::{Deserialize, Serialize};

/// The last description of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::sink) struct Summary {
    pub(super) position: i64,
    /// Whether any column is stored under another name than its present one.
    pub(super) has_renames: bool,
    /// The highest number of its columns.
    last_number: i32,
    /// The hash of the columns' numbers and stored names.
    digest: u32,
}

impl Summary {
    pub(super) fn of(descriptions: &Descriptions) -> Option<Self> {
        let stored = descriptions.last_with_columns()?;

        Some(Self {
            position: descriptions.last()?.offset,
            has_renames: stored.columns.iter().any(|column| column.stored_as != column.field),
            last_number: stored.columns.iter().map(|column| column.number).max().unwrap_or(0),
            digest: digest(stored.columns.iter()),
        })
    }

    /// Whether `next` stores each of the summarized columns under the same name.
    pub(super) fn is_continued_by(self, next: &StoredDescription) -> bool {
        self.digest == digest(next.columns.iter().filter(|column| column.number <= self.last_number))
    }
}

fn digest<'a>(columns: impl Iterator<Item = &'a StoredColumn>) -> u32 {
    let lines: Vec<_> = columns.map(|column| format!("{} {}", column.number, column.stored_as)).collect();
    fnv1a_hash_str_32(&lines.join("\n"))
}
