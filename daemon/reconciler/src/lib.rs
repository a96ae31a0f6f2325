//! Decides whether the copies of a source's tables are up to date, and how the worker corrects them (ADR 17). Pure.
//!
//! The worker gathers the [`Pipeline`] of a source, passes it to the [`Reconciler`], and executes the [`Command`]s that
//! it gets. Slow commands run in the background, and their [`Response`]s go into a later step.
//!
//! **To learn when Levada deletes a row from a copy, begin at `planning/planner.rs`.**
//!
//! | Module | Job |
//! |---|---|
//! | `pipeline` | The input: a source, its tables and all sinks |
//! | `planning` | Decides whether a table may be repaired, how, and what that may delete |
//! | `execution` | Schedules and follows comparisons, repairs, resynchronizations and audits |
//! | `completeness` | Proves up to which time each copy is complete, and says why it is not |
//!
//! What workers store or exchange is in `levada-status`: reports, standings, audits, refills and past times.
//!
//! | Type | Role |
//! |---|---|
//! | `TableRecord` | The changes without row events that a source has stored in its offsets |
//! | `Review` | Up to which `Revision` they were sent again, compared or dismissed |
//! | [`TableFacts`] | Both, for one table and its sinks. They yield its [`ChangedTable`] report and its next [`Step`]s. |
//! | [`NeedsUser`], [`Deletes`] | Why a user has to decide on a repair, and what one may delete |
//! | [`ResyncRequest`], [`RunReport`] | A user's resynchronization, and the progress of any |
//! | [`Freshness`] | The proof of the time up to which each copy is complete |
//! | [`Roster`] | Chooses the commit of the database that a change log's tables show together |
//! | [`Hold`] | Decides whether the catalog waits for a table that cannot show that commit, or fails it |
//! | [`TableStatus`] | What REST, the CLI and the web UI display for a table |
//!
//! # From a migration to the end of its report
//! A migration fills a new column in every row of `orders`, and the database logs no row for that.
//! 1. The source's next scan of the catalog finds the column (`change/diff.rs` in `levada-table-sync`). It stores a `Change` with
//!    a new revision in the table's `TableRecord`.
//! 2. `survey` visits each table with a change that no `Review` has settled. `planning` finds the copies that are out of
//!    date, and chooses their repair, or the reason why a user has to decide.
//! 3. The result is the table's [`ChangedTable`] report, which degrades the sinks whose copies are out of date, and its
//!    next [`Step`]s.
//! 4. `schedule` and `machine` turn the steps into commands. `run` follows the rows that the source sends again, and
//!    `comparison` follows a comparison.
//! 5. The outcome is stored as a `Review` that settles the revision. The next step finds no open change, so the report
//!    ends. A dismissal ends it in the same way (`closing`).
//! 6. After a change of existing values, the change logs have kept the previous table for their readers. The worker now has
//!    the source write the end marker (`planning/repair_end.rs`), and the report lasts until each log has committed that.
//!
//! # How rows are sent again
//! | Term | Who begins it | What is sent | What the sink does |
//! |---|---|---|---|
//! | load | The source, for a table that it has not read yet | All rows | It adds them. |
//! | a mirror's resynchronization | The mirror's source | All rows, between two marks | It replaces its rows in one transaction. |
//! | refill | The worker, for a change log | All rows, after a truncation if necessary | It appends them, and they supersede the earlier ones. |
//! | a user's resynchronization | `levada resync` | All rows, to every consumer | A change log is refilled. A repair removes the extra rows of a sink with keys. |
//! | repair | The worker or a user, after a comparison | The rows that differ, and deletes | It applies them by key. |
//!
//! # Crashes
//! A comparison covers the revision that its table had before it began. So no result depends on a clock, and since records,
//! reviews and refills are stored, any worker can continue after a crash. `tests/simulation` crashes after each command.

mod completeness;
mod execution;
mod pipeline;
mod planning;
#[cfg(test)]
mod tests;

pub use completeness::{
    Candidate, CopyFreshness, CopySample, Decision, Fit, Freshness, Hold, Laggard, LastEqual, Roster, Sample, Samples,
    Service, SinkFacts, Stage, TableFit, TableStatus, TopicState, Wait, WallClock, mirror_copy,
};
pub use execution::{
    Baseline, Batch, Command, Dismissal, FirstRows, Interruption, InvalidRequest, MAX_LOG_REPORTS, Publication,
    ReceiptRead, Reconciler, Rejection, Response, ResyncRequest, ResyncSink, ResyncTable, RunPhase, RunReport,
    Schedule, StoppedRepair,
};
pub use pipeline::{Application, Connector, Halt, Pipeline, Role, Router, Sink, SinkGaps, Source, Subscription};
pub use planning::{
    Assessment, ChangedTable, Check, CopyFacts, Deletes, NeedsUser, Obstacle, Readers, SourceFacts, Step, TableFacts,
    TruncationReason, forecast, outdated_copies, outdated_copy_report, repair_with_limit,
};
