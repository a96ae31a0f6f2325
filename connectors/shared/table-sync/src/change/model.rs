//! A change of a table that no row event has carried. The worker reads its stored form, so members must keep their names.

use super::{ChangeSubject, RowScope};
use crate::table::{revision::Revision, written::Fact};
use levada_connector_api::verify::KeyRange;
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// How sure it is that a copy of the table is wrong after a change. A full history drops the least one first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Certainty {
    /// The rows may be the same as before. Only a comparison that finds differences is reported.
    Possible = 0,
    /// A copy is wrong unless a comparison finds it equal.
    Likely = 2,
    /// A copy is wrong.
    Certain = 3,
    /// Users should know of it, but reading the table again would not help. A certainty of a later release counts as this.
    #[serde(other)]
    Notice = 1,
}

/// What corrects a change log. Each one also corrects what those before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogRepair {
    /// Each row is sent again, and supersedes the earlier one with its key. The log never has only a part of the table.
    Overwrite,
    /// Each log is compared with the table, and the differing rows are sent. Earlier releases read this as `Resync`.
    Compare,
    /// A truncation is sent, and then all rows.
    #[serde(rename = "reload", other)]
    Resync,
}

impl LogRepair {
    const SIGNAL_MEMBER: &str = "levada-log-repair";

    /// Adds it to the data of a signal.
    pub fn attach(self, data: &mut Value) {
        data[Self::SIGNAL_MEMBER] = json!(self);
    }

    /// Reads what [`Self::attach`] has added to the data of a signal.
    pub fn of(data: &Value) -> Option<Self> {
        Self::deserialize(data.get(Self::SIGNAL_MEMBER)?).ok()
    }
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// What it is about. It replaces an earlier change with the same subject and certainty.
    pub subject: ChangeSubject,
    /// How sure it is that a copy is wrong.
    pub certainty: Certainty,
    /// The revision of its table's history that added it.
    #[serde(rename = "at_ms")]
    pub revision: Revision,
    /// The cause, as a clause about the table.
    pub text: String,
    /// Whether it is evidence that any number of rows may be gone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removes_rows: bool,
    /// Whether a copy has rows that a row filter rejects, until it is corrected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exposes_rows: bool,
    /// Whether only a user's resynchronization may fix it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub needs_confirmation: bool,
    /// Whether it affects few rows, so that a repair corrects a mirror's copies without sending all rows again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_sparse: bool,
    /// Whether it has only given the rows a further value. Once a mirror has sent them again, its copies need no repair.
    #[serde(default, skip_serializing_if = "is_default")]
    pub only_adds_values: bool,
    /// Whether the added value is a constant which the source has announced, so that a sink can fill it in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_constant: bool,
    /// Whether it is a rename that an announcement carries with the column's number. Only a sink that binds columns by name
    /// then needs a repair.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_announced_rename: bool,
    /// How the worker may correct a change log by itself. `None` if a user decides, as for earlier releases' changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub log_repair: Option<LogRepair>,
    /// Whether its revision is part of its report's id. Earlier releases left it out, and their dismissals must stay valid.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_own_id: bool,
    /// Set if only some rows have to be sent again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scope: Option<RowScope>,
    /// Set if it has left the rows in a range of a column alone, so that only the others have to be compared.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unaffected: Option<RowScope<KeyRange>>,
    /// Whether every row still has its key, and every column name its type.
    #[serde(skip)]
    pub keeps_rows: bool,
    /// The relation that must have rows for the change to matter.
    #[serde(skip)]
    pub needs_rows_in: Option<u64>,
}

impl Change {
    /// A change without a revision, which its history assigns.
    pub fn new(certainty: Certainty, subject: ChangeSubject, text: impl Into<String>) -> Self {
        Self {
            subject,
            certainty,
            revision: 0,
            text: text.into(),
            removes_rows: false,
            exposes_rows: false,
            needs_confirmation: false,
            is_sparse: false,
            only_adds_values: false,
            is_constant: false,
            is_announced_rename: false,
            log_repair: None,
            has_own_id: true,
            scope: None,
            unaffected: None,
            keeps_rows: false,
            needs_rows_in: None,
        }
    }

    /// The rows of the other partitions are unchanged.
    pub fn detached_partition() -> Self {
        Self::new(Certainty::Likely, ChangeSubject::DetachedPartition, "a partition was detached or dropped")
            .sparse()
            .removing_rows()
    }

    /// Only a comparison shows whether the server is an older one. Its copies may then have the only good rows, so it
    /// names no repair (invariant 15).
    pub fn suspected_restore(certainty: Certainty) -> Self {
        let text = "its server may have been restored from an older copy, so its copies may have the only good rows";
        Self::new(certainty, ChangeSubject::SuspectedRestore, text)
    }

    /// The source no longer reads a table with its children.
    pub(crate) fn inherited_rows() -> Self {
        let text = "its copies may have rows of the tables that inherit from it, which got none of their later changes. \
                    Each of those tables has its own copy if it is captured, and a resynchronization removes their rows \
                    from this one";
        Self::new(Certainty::Likely, ChangeSubject::InheritedRows, text).removing_rows()
    }

    /// Events do not say which rows they have replaced.
    pub(crate) fn unidentified_rows() -> Self {
        let text = "the updates and deletes of a partition may lack the old values that identify their rows";
        Self::new(Certainty::Likely, ChangeSubject::Unidentified, text).removing_rows()
    }

    /// Marks it as affecting few rows.
    pub fn sparse(self) -> Self {
        Self { is_sparse: true, ..self }
    }

    /// Whether it is a mere risk, which the source of a change log calls likely only because it is not always compared.
    pub fn is_suspicion(&self) -> bool {
        use ChangeSubject::{Cascade, Converted, Indirect, InexactRead, Interim, Redefined, RewrittenPartition};

        matches!(self.subject, Cascade | Indirect | InexactRead | RewrittenPartition | Converted | Interim | Redefined)
    }

    /// The new column, if a change log lacks nothing but its values.
    pub fn unfilled_column(&self) -> Option<&str> {
        let (ChangeSubject::AddedColumn(column) | ChangeSubject::CapturedColumn(column)) = &self.subject else {
            return None;
        };
        (self.log_repair == Some(LogRepair::Overwrite)).then_some(column.as_str())
    }

    /// Whether its cause concerns all tables of the source, as a lost slot, a failover or a restore does.
    pub fn concerns_source(&self) -> bool {
        use ChangeSubject::{Diverged, Gap, Restored, SuspectedRestore};

        matches!(self.subject, Diverged | Gap | Restored | SuspectedRestore)
    }

    /// Whether it says that the table or a column is gone, while the consumers keep what they have.
    pub fn is_about_drop(&self) -> bool {
        matches!(self.subject, ChangeSubject::Gone | ChangeSubject::DroppedColumn(_))
    }

    /// Marks it as evidence that rows may be gone.
    pub fn removing_rows(self) -> Self {
        Self { removes_rows: true, ..self }
    }

    pub(crate) fn keeping_rows(self, keeps_rows: bool) -> Self {
        Self { keeps_rows, ..self }
    }

    pub(crate) fn unless_empty(self, relation: u64) -> Self {
        Self { needs_rows_in: Some(relation), ..self }
    }
}

/// What only a source's stream shows about a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamEvent {
    /// The next rows are written like this.
    Written(Vec<Fact>),
    /// The source has sent a truncation.
    Truncated {
        /// The log position of its statement. `None` for the source's own truncation, which precedes a read.
        position: Option<u64>,
    },
    /// The source has sent the truncation of a refill, whose consumers keep the old rows until its end.
    RefillBegun,
    /// A row of one of its partitions was updated or deleted.
    PartitionRowChanged,
    /// It was truncated, and the source is configured to send no event for that.
    SkippedTruncation,
    /// An update has changed a row's key.
    KeyUpdated,
    /// Rows may have changed without events.
    Unlogged(Unlogged),
    /// It has no key, and rows may have been sent twice, as after an interrupted snapshot. No consumer can recognize them.
    RepeatedRead,
    /// An update got its unchanged large value from the table, which may already have had a later one.
    LaterValue,
    /// The source has left out a row that it cannot send, so that its other tables continue.
    Unsendable {
        /// What is wrong with the row, and the fix.
        cause: String,
        /// Whether a read has found the row, and not the stream.
        is_read: bool,
    },
}

/// A way in which a database changes rows without logging them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlogged {
    /// The action of a foreign key.
    Cascade,
    /// A statement on another table that is logged without its rows, which hides those of its triggers too.
    Indirect,
    /// A statement that adds or removes rows in bulk, such as the import of a tablespace.
    MovedRows,
    /// A partition has left the table with its rows.
    DetachedPartition,
    /// A partition has joined the table with its rows.
    AttachedPartition,
    /// Some partitions have lost rows, as by a truncation.
    ShrunkPartition,
    /// The table was replaced or was not captured for a while, and no truncation follows, because its copies keep further rows.
    Rejoined,
    /// A change that the log does not have in a readable form.
    Skipped,
    /// A change that lacks a value which its table's row filter tests.
    Unfiltered,
    /// A read whose place in the log is not proven, so that changes may be missing or repeated.
    InexactRead,
    /// A generated column has got its expression after a change that is sent only now, and so lacks its value.
    Regenerated,
}

impl Unlogged {
    /// The change that a history records for it.
    pub fn change(self) -> Change {
        let change = match self {
            Self::Cascade => {
                let text = "a foreign key may have deleted or updated rows";
                Change { is_sparse: true, ..Change::new(Certainty::Possible, ChangeSubject::Cascade, text) }
            }
            Self::Indirect => {
                let text =
                    "a statement that was logged without its rows may have changed it through a trigger or a view";
                Change::new(Certainty::Possible, ChangeSubject::Indirect, text)
            }
            Self::MovedRows => {
                Change::new(Certainty::Likely, ChangeSubject::MovedRows, "an ALTER TABLE has added or removed rows")
            }
            Self::Rejoined => {
                Change::new(Certainty::Likely, ChangeSubject::Rejoined, "it was replaced, or not captured for a while")
            }
            Self::DetachedPartition => Change::detached_partition(),
            Self::AttachedPartition => {
                return Change::new(
                    Certainty::Likely,
                    ChangeSubject::ExchangedPartition,
                    "a table has become one of its partitions",
                )
                .sparse();
            }
            Self::ShrunkPartition => Change::new(
                Certainty::Likely,
                ChangeSubject::ShrunkPartition,
                "a partition was truncated or reorganized",
            )
            .sparse(),
            Self::InexactRead => {
                return Change::new(
                    Certainty::Possible,
                    ChangeSubject::InexactRead,
                    "it may have changed while its read began",
                );
            }
            Self::Regenerated => {
                let text = "some of its events lack a generated value, because they are older than its expression";
                return Change::new(Certainty::Likely, ChangeSubject::Converted, text);
            }
            Self::Unfiltered => Change::new(
                Certainty::Likely,
                ChangeSubject::Unfiltered,
                "some of its changes were dropped, because they lack a value that its row filter tests",
            ),
            Self::Skipped => Change::new(
                Certainty::Likely,
                ChangeSubject::Skipped,
                "some of its changes could not be read from the log",
            ),
        };
        change.removing_rows()
    }
}
