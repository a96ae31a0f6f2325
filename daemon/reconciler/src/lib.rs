//! Decides whether the copies of a source's tables are up to date, and how the worker corrects them (ADR 17). Pure.
//!
//! The worker gathers the [`Pipeline`] of a source, passes it to the [`Reconciler`], and executes the [`Command`]s that
//! it gets. Slow commands run in the background, and their [`Response`]s go into a later step.
//!
//! | Module | Job |
//! |---|---|
//! | `pipeline`, `reports` | The input: connectors, tables, and what is reported about them |
//! | `planning` | Decides whether a table may be repaired, how, and what that may delete |
//! | `execution` | Schedules and follows comparisons, repairs, resynchronizations and audits |
//! | `completeness`, `standing` | Prove up to which time each copy is complete, and say why it is not |
//! | `audit_state`, `periods` | What is stored of audits and of past times |
//! | `query` | Generates the views of a change log |
//!
//! | Type | Role |
//! |---|---|
//! | `TableRecord` | The changes without row events that a source has stored in its offsets |
//! | `Review` | Up to which `Revision` they were sent again, compared or dismissed |
//! | [`TableFacts`] | Both, for one table and its sinks. They yield its [`ChangedTable`] report and its next [`Step`]s. |
//! | [`ResyncRequest`], [`RunReport`] | A user's resynchronization, and the progress of any |
//! | [`NeedsUser`], [`Deletes`] | Why a user has to decide on a repair, and what one may delete. Begin at `planning/planner.rs`. |
//! | [`Refill`] | The rows that are on their way to a change log again |
//! | [`Report`], [`TableIndex`] | Something that is wrong with a connector, and which tables that concerns |
//! | [`TableStanding`] | Whether a table flows, whether it is right and complete, and why not. Begin at `standing/mod.rs`. |
//! | [`Audits`], [`Budget`] | The comparisons that run without a cause. Begin at `execution/audit/mod.rs`. |
//! | [`Freshness`] | The proof of the time up to which each copy is complete |
//! | [`Roster`], [`SinkMoment`] | The commit of the database that a change log's tables show together |
//! | [`CompletePeriods`] | The past times for which a change log has the right rows |
//! | [`TableStatus`] | What REST, the CLI and the web UI display for a table |
//!
//! # From a migration to the end of its report
//! A migration fills a new column in every row of `orders`, and the database logs no row for that.
//! 1. The source's next scan of the catalog finds the column (`diff.rs` in `levada-table-sync`). It stores a `Change` with
//!    a new revision in the table's `TableRecord`.
//! 2. `survey` visits each table with a change that no `Review` has settled. `planning` finds the copies that are out of
//!    date, and chooses their repair, or the reason why a user has to decide.
//! 3. The result is the table's [`ChangedTable`] report, which degrades the sinks whose copies are out of date, and its
//!    next [`Step`]s.
//! 4. `schedule` and `machine` turn the steps into commands. `run` follows the rows that the source sends again, and
//!    `comparison` follows a comparison.
//! 5. The outcome is stored as a `Review` that settles the revision. The next step finds no open change, so the report
//!    ends. A dismissal ends it in the same way (`closing`).
//!
//! # Five ways in which rows are sent again
//! | Term | Who begins it | What is sent | What the sink does |
//! |---|---|---|---|
//! | load | The source, for a table that it has not read yet | All rows | It adds them. |
//! | reload | The source of a mirror | All rows, between two marks | It replaces its rows in one transaction. |
//! | refill | The worker, for a change log | All rows, after a truncation if necessary | It appends them, and they supersede the earlier ones. |
//! | resynchronization | A user | All rows, to every consumer | A change log is refilled. A repair removes the extra rows of a sink with keys. |
//! | repair | The worker or a user, after a comparison | The rows that differ, and deletes | It applies them by key. |
//!
//! # Crashes
//! A comparison covers the revision that its table had before it began. So no result depends on a clock, and since records,
//! reviews and refills are stored, any worker can continue after a crash. `tests/simulation` crashes after each command.

mod audit_state;
mod completeness;
mod execution;
mod periods;
mod pipeline;
mod planning;
mod query;
mod reports;
mod standing;
#[cfg(test)]
mod tests;

pub use audit_state::{
    AuditOrder, AuditResult, AuditTask, Audits, Budget, Differences, Finding, ListedTable, RowsFinding, TableAudit,
};
pub use completeness::{
    CopyFreshness, CopySample, Freshness, LastEqual, MomentError, MomentTable, Roster, Sample, Samples, SinkFacts,
    SinkMoment, Stage, TableStatus, TopicState, WallClock, mirror_copy,
};
pub use execution::{
    Baseline, Batch, Command, CompareRequest, Compared, Dismissal, Interruption, InvalidRequest, MAX_LOG_REPORTS,
    Publication, Receipt, ReceiptRead, Reconciler, Rejection, Response, ResyncRequest, ResyncSignal, ResyncSink,
    ResyncTable, RunPhase, RunReport, Schedule, StoppedRepair, Ticket,
};
pub use periods::{CompletePeriods, CompleteTimes, Proof, Sighting, TablePeriods, UnknownTime, rfc_3339};
pub use pipeline::{
    Application, Connector, Halt, LogRepairs, MAX_NOTED_TABLES, PartitionPosition, Pipeline, Positions, Refill,
    RefillStage, RefilledTable, Role, Sink, SinkGaps, SinkPosition, Source, Subscription,
};
pub use planning::{
    AUTOMATIC_RESYNC_KEY, Assessment, ChangedTable, Check, CopyFacts, Deletes, NeedsUser, Obstacle, OutdatedCopy,
    Readers, SourceFacts, Step, TableFacts, TruncationReason, forecast, repair_with_limit,
};
pub use query::{Extent, FileFormat, FolderFormat, LogFolder, LogQuery, Past, Query};
pub use reports::{Cause, CauseKind, Feed, Report, Subject, TableIndex, is_usual_topic, usual_topic};
pub use standing::{Content, Flow, Reason, TableStanding, condition, is_loss};
