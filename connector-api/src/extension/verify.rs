//! The calls of a verification. Each stands for the method of [`SourceCheck`](crate::verify::SourceCheck) or
//! [`TargetCheck`](crate::verify::TargetCheck) with its name.
//!
//! A connector instance holds one check, from [`Open`] until it is released. A scan is read in pages, so that no call
//! lasts as long as a table's scan: [`ScanSource`] or [`ScanTarget`], any number of [`NextPage`], and [`EndScan`].

use crate::{
    Config, SourceOffset, SourcePartition,
    verify::{
        CatalogFinding, Exception, FileCount, FileCoverage, Layout, LostPosition, Presence, ScanOptions, SourceTable,
        Symptom, Usage,
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

type Offsets = Vec<(SourcePartition, SourceOffset)>;

// The calls of both kinds of check.
crate::declare_extensions! {
    /// Calls the connector's `verifier`. `None` if it cannot be verified.
    pub Open = "verify.open" { config: Config } -> Option<Opened>;

    /// Sets how the following calls read.
    pub SetOptions = "verify.set_options" { options: ScanOptions } -> ();

    /// The settings that can cause `symptom`.
    pub Causes = "verify.causes" { symptom: Symptom } -> Vec<String>;

    /// The next rows of the scan, which may be none. The data has the rows, and then a source batch with their events if
    /// it is a source's scan.
    pub NextPage = "verify.next_page" {} -> Page;

    /// Ends the scan, whether or not it is complete.
    pub EndScan = "verify.end_scan" {} -> ();
}

// The calls of a source's check.
crate::declare_extensions! {
    /// The captured tables.
    pub Tables = "verify.tables" {} -> Vec<SourceTable>;

    /// The current position of the database's log.
    pub Barrier = "verify.barrier" {} -> Json;

    /// The signal that makes the task reach `barrier` sooner.
    pub BarrierSignal = "verify.barrier_signal" { barrier: Json } -> Option<String>;

    /// What the task has yet to do to reach `barrier`.
    pub PendingWork = "verify.pending_work" { barrier: Json, offsets: Offsets } -> String;

    /// Whether `offsets` cover all changes before `barrier`.
    pub HasReached = "verify.has_reached" { barrier: Json, offsets: Offsets } -> bool;

    /// Whether changes have cascaded to rows that the task has neither sent nor reported.
    pub HasPendingCascades = "verify.has_pending_cascades" { offsets: Offsets } -> bool;

    /// Begins the scan of a source's table.
    pub ScanSource = "verify.scan_source" { table: String, page_rows: usize } -> ();

    /// Narrows the running scan's [filter](crate::verify::EventFilter). Later pages may lack the events of other rows.
    pub NarrowEvents = "verify.narrow_events" { exceptions: Vec<(usize, Exception)> } -> ();

    /// The sampled tables, each with whether it has a row. The data is a source batch with the events of those rows.
    pub Samples = "verify.samples" { tables: Vec<String> } -> Vec<(String, bool)>;

    /// The data of the response is a source batch with the event of an invented row.
    pub Example = "verify.example" { table: String } -> ();

    /// The number of events of each key. The data is a source batch with all of them.
    pub Reread = "verify.reread" { table: String, keys: Vec<Vec<String>> } -> Vec<usize>;

    /// The signal that makes the task read `keys` again.
    pub RepairSignal = "verify.repair_signal" { id: String, table: String, keys: Vec<Vec<String>> } -> String;

    /// Whether `offsets` cover the events of the repair signal `id`.
    pub HasRepaired = "verify.has_repaired" { id: String, offsets: Offsets } -> bool;

    /// Why the database's log no longer continues at `offsets`.
    pub FindLostPosition = "verify.lost_position" { offsets: Offsets } -> Option<LostPosition>;
}

// The calls of a sink's check.
crate::declare_extensions! {
    /// The effects of the sink batch in the data. The response's data has a row for each write and each delete.
    pub Project = "verify.project" {} -> Projected;

    /// Begins the scan of a target's table: of its changes, or else of its rows.
    pub ScanTarget = "verify.scan_target" { layout: Layout, page_rows: usize, changes: bool } -> ();

    /// What the files of the last scan of changes prove.
    pub GetFileCoverage = "verify.file_coverage" {} -> FileCoverage;

    /// What the calls so far have cost the target's store.
    pub GetUsage = "verify.usage" {} -> Usage;

    /// Whether the files of a topic's table exist.
    pub CheckPresence = "verify.presence" { topic: String, earlier: Option<FileCount> } -> Option<Presence>;

    /// How the definition of a target's table differs from its source's.
    pub CompareCatalog = "verify.compare_catalog" { layout: Layout } -> Vec<CatalogFinding>;
}

/// The result of [`Open`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Opened {
    pub(crate) is_change_log: bool,
    pub(crate) sees_whole_target: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_current_rows: bool,
}

/// The result of [`NextPage`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Page {
    pub(crate) rows: usize,
    /// In a scan of changes, the position and the kind of each row. The row of a truncation is empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) changes: Vec<(i64, ChangeKind)>,
    /// In a source's scan, the ascending indexes of the rows that have no event.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) without_event: Vec<usize>,
    pub(crate) is_last: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ChangeKind {
    Write,
    Delete,
    Truncate,
}

/// The result of [`Project`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Projected {
    pub(crate) layouts: Vec<Layout>,
    /// Each with the index of its record.
    pub(crate) effects: Vec<(usize, EffectHead)>,
}

/// An [`Effect`](crate::verify::Effect) without its row, and with an index in place of its layout.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EffectHead {
    Write(usize),
    Delete(usize),
    Truncate(String),
    Rejected(Option<usize>, String),
    NotVerifiable(String, String),
}
