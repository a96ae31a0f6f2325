//! What an audit adds to a verification: limits for its scans, and a check of files that reads no row.

use crate::{ConnectorError, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How the next scans of a check should read. They are hints, because the caller filters the rows itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanOptions {
    /// Whether the caller pauses after each page. The check should then read nothing ahead, give up a lock at once, and
    /// keep no other work waiting.
    pub is_background: bool,
    /// The rows that the caller needs.
    pub range: Option<KeyRange>,
    /// The most that one scan may read from a store.
    pub max_usage: Option<Usage>,
    /// The qualified names of the only source tables that the caller needs. The offsets that it passes then lack the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<BTreeSet<String>>,
}

impl ScanOptions {
    /// Whether the caller needs the source table with this qualified name.
    pub fn needs_table(&self, name: &impl ToString) -> bool {
        self.tables.as_ref().is_none_or(|tables| tables.contains(&name.to_string()))
    }

    /// Adds the `planned` usage of a scan to `total`, or fails if that scan must not begin.
    pub fn admit(&self, planned: Usage, total: &mut Usage) -> Result<()> {
        if self.max_usage.is_some_and(|limit| planned.bytes > limit.bytes || planned.requests > limit.requests) {
            total.has_exceeded_limit = true;
            return Err(ConnectorError::config("reading its files would exceed the budget of the audit"));
        }

        total.add(planned);
        Ok(())
    }
}

/// The rows in which an integer, date or timestamp column of the key lies between two bounds. Those of a date or a timestamp
/// are microseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyRange {
    /// The column's name in the scanned table.
    pub column: String,
    /// The inclusive lower bound.
    pub start: Option<i64>,
    /// The exclusive upper bound.
    pub end: Option<i64>,
}

impl KeyRange {
    /// The condition in SQL, given the quoted name of the column. `None` without bounds.
    pub fn condition(&self, quoted: &str) -> Option<String> {
        let start = self.start.map(|start| format!("{quoted} >= {start}"));
        let end = self.end.map(|end| format!("{quoted} < {end}"));
        start.into_iter().chain(end).reduce(|start, end| format!("{start} AND {end}"))
    }

    /// Whether any value from `least` to `greatest` is in it.
    pub fn overlaps(&self, least: i64, greatest: i64) -> bool {
        self.start.is_none_or(|start| greatest >= start) && self.end.is_none_or(|end| least < end)
    }
}

/// An estimate of what reads cost a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// The downloaded bytes.
    pub bytes: u64,
    /// The requests.
    pub requests: u64,
    /// Whether a scan was rejected for [`ScanOptions::max_usage`].
    pub has_exceeded_limit: bool,
}

impl Usage {
    /// The usage of reads that were not rejected.
    pub const fn new(bytes: u64, requests: u64) -> Self {
        Self { bytes, requests, has_exceeded_limit: false }
    }

    /// Adds the bytes and the requests of further reads.
    pub fn add(&mut self, more: Self) {
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.requests = self.requests.saturating_add(more.requests);
    }
}

/// How many plain files a table had up to a position in its history. A later listing should find as many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileCount {
    /// The position at which the last file begins.
    pub last_start: i64,
    /// The number of files.
    pub files: u64,
}

/// Whether a table's files exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Presence {
    /// The table's name in the target.
    pub table: String,
    /// A missing data file. The table cannot be read until that is back, or all rows are written again.
    pub lost_data_file: Option<String>,
    /// Whether a file is missing without which the table cannot be written either.
    pub has_lost_metadata: bool,
    /// Whether plain files of the earlier [`FileCount`] are gone. A loader may move them.
    pub has_moved_files: bool,
    /// The plain files that it has now.
    pub count: Option<FileCount>,
}
