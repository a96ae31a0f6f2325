//! What a query reads: how a folder stores its records, which of them count, and which state of the table is wanted.

use levada_status::time::Proof;
use levada_table_format::FileFormat;

/// The columns that a change log adds to every table.
pub(crate) const ADDED: [&str; 3] = ["__op", "__commit_time", "__offset"];
/// The further column of a table without a key.
pub(crate) const OLD_ROW: &str = "__before";

/// Where the records of a topic are.
#[derive(Clone, Copy, Debug)]
pub struct LogFolder<'a> {
    /// Its path or URL.
    pub path: &'a str,
    /// How it stores them.
    pub format: FolderFormat,
    /// Whether it is known to have files. DuckDB fails on a folder without any, so otherwise the query checks first.
    pub has_data: bool,
    /// Whether a query for the current rows of Parquet files checks that anyway. If all are gone, its view can then be created,
    /// and fails only when it is read.
    pub defers_failure: bool,
    /// Whether the script must not open it, because its query will be [deferred](crate::Query::deferred).
    pub is_deferred: bool,
    /// The name of the newest file that its sink is known to have completed.
    pub last_file: Option<&'a str>,
    /// Which of its records count.
    pub extent: Extent,
    /// Distinguishes the query's variables from those of other queries, regardless of case.
    pub label: &'a str,
}

/// How a folder stores its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderFormat {
    /// In files at any depth.
    Files(FileFormat),
    /// As an Iceberg table.
    Iceberg,
}

/// Which of a folder's records a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All that it has when the query runs.
    Latest,
    /// None, because its table was empty at the query's moment.
    Empty,
    /// Those of one moment.
    Pinned {
        /// The snapshot of an Iceberg table.
        snapshot_id: Option<i64>,
        /// Only the changes with a lower `__offset` count.
        end_position: Option<i64>,
    },
}

impl Extent {
    pub(crate) fn end_position(self) -> Option<i64> {
        if let Self::Pinned { end_position, .. } = self { end_position } else { None }
    }
}

/// What a view shows in place of a table's current rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Its rows at one time. All times are milliseconds since the epoch.
    AsOf {
        /// The commits up to this time count.
        time_ms: i64,
        /// How it is known that its changes give those rows.
        proof: Proof,
        /// The nearest time that suits all tables, which the view names if it fails.
        nearest_ms: Option<i64>,
    },
    /// Each state that a key has had, with its period.
    Versions,
    /// Each key with its last values, and the time of its deletion.
    WithDeleted,
}
