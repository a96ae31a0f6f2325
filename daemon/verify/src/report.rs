//! What a verification is asked to do, and what it has found. These types are the bodies of the REST API.

use crate::audit::Audit;
use levada_connector_api::verify::KeyRange;
use levada_table_format::records::{DeleteLimit, TooManyDeletes};
pub use levada_table_sync::Verdict;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The options of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Request {
    /// Names of source or target tables. An empty list selects all.
    pub tables: Vec<String>,
    /// The source connector, instead of all that have written the sink's topics.
    pub source: Option<String>,
    /// Target columns that are not compared.
    pub ignore_columns: Vec<String>,
    /// Whether differing rows are repaired.
    pub repair: bool,
    /// The most rows that a repair may delete from a table, instead of 1 % of them.
    pub max_deletes: Option<u64>,
    /// Whether no user has confirmed the run. Its repair then keeps the extra rows that the source has not written, and
    /// a change log that cannot be read in full is not verifiable.
    #[serde(skip)]
    pub is_automatic: bool,
    /// Whether the report has the values of differing columns.
    pub show_values: bool,
    /// The most rows that are read from a database in a second.
    pub rows_per_second: Option<u64>,
    /// A further limit for the sources alone.
    #[serde(skip)]
    pub source_rows_per_second: Option<u64>,
    /// The time limit of the run.
    pub timeout_ms: Option<u64>,
    /// By the name of a source table, a range of its rows that the run may leave out.
    #[serde(skip)]
    pub unaffected: BTreeMap<String, KeyRange>,
    /// Set if the run is part of an audit.
    #[serde(skip)]
    pub audit: Option<Audit>,
}

/// Whether a run has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It is running.
    #[default]
    Running,
    /// It has a verdict.
    Finished,
    /// It was cancelled.
    Cancelled,
}

/// The progress or the result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The run's id.
    pub id: String,
    /// The sink.
    pub connector: String,
    /// Whether it has ended.
    pub state: State,
    /// The overall result, once it has ended.
    pub verdict: Option<Verdict>,
    /// Why no table could be compared.
    pub reason: Option<String>,
    /// What it is doing.
    pub phase: String,
    /// The rows read from both databases.
    pub rows_read: u64,
    /// An estimate of the rows that it has to read.
    pub rows_total: u64,
    /// Its start, in milliseconds since the epoch.
    pub started_ms: i64,
    /// Its end.
    pub finished_ms: Option<i64>,
    /// The source connectors.
    pub sources: Vec<String>,
    /// The other sinks of the same topics, which receive the events of a repair too.
    pub other_sinks: Vec<String>,
    /// The result for each table.
    pub tables: Vec<TableReport>,
}

/// The result for one target table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableReport {
    /// The target table; or the source table or topic, if its target is not known.
    pub table: String,
    /// The tables whose rows it receives.
    pub source_tables: Vec<String>,
    /// The result.
    pub verdict: Verdict,
    /// Why it is inconclusive or not verifiable.
    pub reason: Option<String>,
    /// The source's rows that belong in it.
    pub source_rows: u64,
    /// Its rows.
    pub target_rows: u64,
    /// The number of rows with each kind of difference.
    pub differences: Counts,
    /// The first 100 of these rows.
    pub rows: Vec<RowReport>,
    /// Settings that can cause these differences.
    pub causes: Vec<String>,
    /// Columns that were not compared with the source database.
    pub ignored_columns: Vec<IgnoredColumn>,
    /// How its definition differs from its source's, without an effect on the verdict.
    pub remarks: Vec<String>,
    /// Whether the run has seen everything that the sink has written to it.
    pub completeness: Completeness,
    /// Whether files are known to be gone: a later file names one, or they lack records that the sink has committed.
    #[serde(skip)]
    pub lacks_written_files: bool,
    /// Whether it refers to a missing or damaged file, so that its readers fail too.
    pub is_unreadable: bool,
    /// Whether it has no key or a hidden one, so that no repair can address its rows.
    #[serde(skip)]
    pub is_keyless: bool,
    /// The repair that preceded this result.
    pub repair: Option<RepairReport>,
    /// Whether only the number of its rows could be compared, because it has no key and has changed meanwhile.
    #[serde(skip)]
    pub is_only_counted: bool,
    /// Whether the run has left out a range of [`Request::unaffected`].
    #[serde(skip)]
    pub is_partial: bool,
}

/// Whether a table's target still has everything that its sink has written since the last truncation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Completeness {
    /// No file has been moved away. That holds for every target other than plain files.
    #[default]
    Whole,
    /// A file names an earlier one that is gone.
    LacksFiles,
    /// Files may be gone.
    Unproven,
}

impl TableReport {
    /// Whether it differs only in ways that files which were moved away can explain. A loader may do that.
    pub fn is_explained_by_moved_files(&self) -> bool {
        self.lacks_written_files
            && !self.differences.is_empty()
            && self.differences.keys().all(|kind| kind.is_about_stored_rows())
    }

    /// Decides whether a repair with this `max_deletes` may delete the extra rows (invariant 15).
    pub fn check_deletes(&self, max_deletes: Option<u64>) -> Result<(), TooManyDeletes> {
        let extra = self.differences.get(&Difference::Extra).copied().unwrap_or(0);
        DeleteLimit::new(max_deletes, false).check(self.target_rows, extra)
    }
}

/// How a row or a table differs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Difference {
    /// The target lacks it.
    Missing,
    /// Only the target has it.
    Extra,
    /// It has other values.
    #[default]
    Different,
    /// The target has it more than once.
    Duplicated,
    /// Several source rows have its key in the target.
    Merged,
    /// A converter, a transform or the sink rejects it.
    Rejected,
    /// A column that the transforms leave unchanged arrives with another value.
    Altered,
    /// The target lacks the whole table.
    MissingTable,
    /// The target lacks a column.
    MissingColumn,
}

impl Difference {
    /// Whether the target's rows cause it. The other kinds recur however often the rows are written again.
    pub fn is_about_stored_rows(self) -> bool {
        matches!(self, Self::Missing | Self::Extra | Self::Different | Self::Duplicated)
    }

    /// The name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Extra => "extra",
            Self::Different => "different",
            Self::Duplicated => "duplicated",
            Self::Merged => "merged",
            Self::Rejected => "rejected",
            Self::Altered => "altered by the pipeline",
            Self::MissingTable => "missing table",
            Self::MissingColumn => "missing column",
        }
    }
}

/// The number of rows with each kind of difference that occurs.
pub type Counts = BTreeMap<Difference, u64>;

/// A differing row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RowReport {
    /// How it differs.
    pub kind: Difference,
    /// The values of its key columns.
    pub key: BTreeMap<String, Option<String>>,
    /// The differing columns.
    pub columns: Vec<String>,
    /// Their values, if they were requested.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, Values>,
    /// Why it is rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The two values of a differing column.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Values {
    /// The value that the target should have.
    pub expected: Option<String>,
    /// The value that it has.
    pub actual: Option<String>,
}

/// A column that was not compared with the source database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IgnoredColumn {
    /// Its name.
    pub column: String,
    /// Why.
    pub reason: String,
    /// Whether it was compared with the values that the source connector reads from that database.
    #[serde(default)]
    pub is_compared_as_sent: bool,
}

impl IgnoredColumn {
    /// What has happened to it, and why. It follows "was".
    pub fn treatment(&self) -> String {
        let treatment = if self.is_compared_as_sent { "compared as the source sends it" } else { "not compared" };
        format!("{treatment}: {}", self.reason)
    }
}

/// The repair of a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairReport {
    /// The differences before it.
    pub found: Counts,
    /// The keys that the source task has read again.
    pub sent: u64,
    /// The differing rows that no event can correct.
    pub not_repairable: u64,
    /// The extra rows, if only the limit on deletes has prevented it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excess_deletes: Option<u64>,
    /// Why it was not done or not completed.
    pub reason: Option<String>,
}
