//! Decides whether the copies of a source's tables are up to date, and how the worker corrects them (ADR 17). Pure.
//!
//! The worker gathers the [`Pipeline`] of a source, passes it to the [`Reconciler`], and executes the [`Command`]s that
//! it gets. Slow commands run in the background, and their [`Response`]s go into a later step.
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
//! | [`Audits`], [`Budget`] | The comparisons that run without a cause. Begin at `audit/mod.rs`. |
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

mod absence;
mod application;
mod audit;
mod audit_state;
mod cause;
mod changed_table;
mod closing;
mod command;
mod comparison;
mod conditions;
mod consumers;
mod doubt_signals;
mod dropped;
mod evidence;
mod forecast;
mod freshness;
mod machine;
mod moment;
mod new_target;
mod open_refills;
mod periods;
mod pipeline;
mod plan;
mod planning;
mod query;
mod refill;
mod refilling;
mod rejection;
mod report;
mod resumption;
mod run;
mod sampling;
mod schedule;
mod signal;
mod standing;
mod status;
mod survey;
mod table_index;
#[cfg(test)]
mod tests;
mod turn;
mod wall_clock;

pub use audit_state::{
    AuditOrder, AuditResult, AuditTask, Audits, Budget, Differences, Finding, ListedTable, RowsFinding, TableAudit,
};
pub use cause::{Cause, CauseKind};
pub use changed_table::{ChangedTable, OutdatedCopy};
pub use closing::Dismissal;
pub use command::{Command, CompareRequest, Compared, Publication, ReceiptRead, Response, Ticket};
pub use comparison::Baseline;
pub use consumers::Readers;
pub use forecast::forecast;
pub use freshness::{CopyFreshness, CopySample, Freshness, Sample, SinkPosition, Stage};
pub use machine::Reconciler;
pub use moment::{MomentError, MomentTable, Roster, SinkMoment, TopicState};
pub use periods::{CompletePeriods, CompleteTimes, Proof, Sighting, TablePeriods, UnknownTime, rfc_3339};
pub use pipeline::{
    Application, Connector, Halt, MAX_NOTED_TABLES, PartitionPosition, Pipeline, Positions, Role, Sink, SinkGaps,
    Source, Subscription,
};
pub use plan::{ResyncRequest, ResyncSink, ResyncTable, RunPhase, RunReport, StoppedRepair};
pub use planning::{
    AUTOMATIC_RESYNC_KEY, Assessment, Check, CopyFacts, Deletes, NeedsUser, Obstacle, SourceFacts, Step, TableFacts,
    TruncationReason, repair_with_limit,
};
pub use query::{Extent, FileFormat, FolderFormat, LogFolder, LogQuery, Past, Query};
pub use refill::{LogRepairs, Refill, RefillStage, RefilledTable};
pub use rejection::{Interruption, InvalidRequest, Rejection};
pub use report::{Report, Subject};
pub use sampling::{Samples, mirror_copy};
pub use schedule::{Batch, Schedule};
pub use signal::{Receipt, ResyncSignal};
pub use standing::{Content, Flow, Reason, TableStanding, condition, is_loss};
pub use status::{LastEqual, SinkFacts, TableStatus};
pub use survey::MAX_LOG_REPORTS;
pub use table_index::{Feed, TableIndex, is_usual_topic, usual_topic};
pub use wall_clock::WallClock;
