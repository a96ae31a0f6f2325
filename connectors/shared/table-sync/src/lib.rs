//! The rules that keep a copy of a table equal to its source. Nothing here knows a database or does I/O.
//!
//! A migration can change a table's rows without a row event. A source reads the identity of each [`Table`] from its catalog,
//! and passes this [`Scan`] to [`Histories`], which records what has changed. The source stores each history as an offset, where
//! the worker's reconciler finds the changes (ADR 17).
//!
//! A module uses only those above it in this table. What travels in topics and in extension calls is in `levada-table-format`.
//!
//! | Module | Job |
//! |---|---|
//! | [`row_filter`] | Parses and compares the conditions that keep rows in the database |
//! | `table` | Describes one table as a scan of the catalog shows it |
//! | `stream` | Follows the position, the clock and the gaps of a source's stream |
//! | [`change`] | Compares two scans of a table, and says what the difference means for a copy |
//! | [`history`] | Keeps each table's changes, and stores them as source offsets |
//! | [`target`] | Decides what a sink does with a topic's records, and limits its deletes |
//! | [`source`] | Decides which table feeds which copy, and when a table is read |
//! | `review` | Shows the worker which changes are open, and which were compared, repaired or dismissed |
//! | [`consistency`] | Makes a target show all its tables at one commit of the source |
//! | [`cutover`] | Compares the objects and sequences of two databases before an application moves |
//! | [`setup`] | Parses the URLs of `levada mirror`, and lists what each database must provide for it |

pub mod change;
pub mod consistency;
pub mod cutover;
pub mod history;
pub mod kinds;
mod remedy;
mod review;
pub mod row_filter;
pub mod setup;
pub mod source;
mod stream;
mod table;
pub mod target;
#[cfg(test)]
mod tests;

pub use change::{
    LogRepair, StreamEvent, Unlogged,
    announcement_request::AnnouncementRequest,
    doubts::Doubts,
    forget_tables::ForgetTables,
    repair_end::RepairEnd,
    restore_suspicion::{RestoreSuspicion, SuspicionKind},
};
pub use history::{Continuity, Histories, Scan, TABLE_KEY};
pub use remedy::resync_remedy;
pub use review::{
    record::TableRecord,
    stored::{FailedAttempt, Outcome, Review, Verdict},
};
pub use source::topics::{ClusterTopics, FormerTables};
pub use stream::{
    clock_skew::ClockSkew,
    commit_clock::CommitClock,
    evidence::{Probes, SourceEvidence, Unread, UnreadTables},
    gap::{Resumption, StreamGap},
    server_run::ServerRun,
};
pub use table::{
    identity::{Column, ColumnId, ColumnRules, LogDetails, Table},
    outline::{ColumnNumbers, Outline, OutlineColumn},
    partitions::{NewFiles, ProbedFiles},
    renames::{Renames, ReportUnfilled, Unfilled},
    revision::Revision,
    topic_names::{UsedTopics, free_topic, hashed_topic},
    type_rules::{Conversion, TypeKind, TypeRules},
    written::{Fact, Written},
};
