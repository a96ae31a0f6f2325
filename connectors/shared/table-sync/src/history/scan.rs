//! One scan of a source's catalog.

use crate::table::{
    identity::{ColumnId, Table},
    partitions::ProbedFiles,
};
use std::collections::{BTreeMap, BTreeSet};

/// How a scan relates to the events that were sent before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Continuity {
    /// The stream has sent every change, or will.
    #[default]
    Streamed,
    /// As `Streamed`, and a snapshot of all tables follows.
    Snapshot,
    /// Changes are missing, or the server is another one.
    Gap,
}

/// The captured tables at one moment.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// The topic of each table's name and the table's identity, by that qualified name.
    pub tables: BTreeMap<String, (String, Table)>,
    /// The names that other tables have taken from captured ones, although they are not published yet.
    pub unpublished: BTreeSet<String>,
    /// The database's time, in milliseconds since the epoch. Only a change log needs it.
    pub time_ms: i64,
    /// The ids of the tables whose changes are sent only since someone has added them to the stream.
    pub added_later: BTreeSet<u64>,
    /// The ids of the added tables that were probed and are empty, but have had rows.
    pub emptied: BTreeSet<u64>,
    /// The columns of [`Histories::columns_to_probe`](super::Histories::columns_to_probe) that may have values.
    pub filled: BTreeSet<ColumnId>,
    /// What is known of [`Histories::files_to_probe`](super::Histories::files_to_probe).
    pub probed: ProbedFiles,
    /// Whether the source reads each table that takes a name in full, after a truncation. That is then no change to report.
    pub resyncs_new: bool,
    /// Whether the source reads each table without the tables that inherit from it.
    pub omits_children: bool,
    /// How it relates to earlier events.
    pub continuity: Continuity,
    /// A log position after all commits that it has seen, if it can be ahead of the stream. Only an archive needs it.
    pub position: u64,
}
