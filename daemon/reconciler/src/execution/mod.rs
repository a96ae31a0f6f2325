//! Carries out what `planning` decides, and what users request. It is a state machine that returns commands.
//!
//! Begin at `Reconciler::step` in `machine.rs`, which does this for one source:
//!
//! 1. `survey.rs` has each changed table planned, and publishes the reports. `readers.rs` stops the copies that stay wrong.
//! 2. `schedule.rs` batches and paces the tables' steps.
//! 3. `comparison.rs` follows a comparison or a repair by key, and `run.rs` the rows that the source sends again.
//! 4. `logs` follows those rows until each change log has them.
//! 5. `audit` compares other tables while nothing else runs.
//! 6. `signals.rs` tells the source of the repairs that have ended, so that the sinks publish those tables.
//!
//! A user's resynchronization enters through `request.rs`, and a dismissal through `closing.rs`.

mod audit;
mod changed_key;
mod closing;
mod command;
mod comparison;
mod logs;
mod machine;
mod readers;
mod rejection;
mod request;
mod run;
mod run_report;
mod schedule;
mod signals;
mod survey;
mod turn;

pub use closing::Dismissal;
pub use command::{Command, FirstRows, Publication, ReceiptRead, Response};
pub use comparison::Baseline;
#[cfg(test)]
pub(crate) use logs::{new_target::adopt_gaps, refilling};
pub use machine::Reconciler;
pub use rejection::{Interruption, InvalidRequest, Rejection};
pub use request::ResyncRequest;
pub use run_report::{ResyncSink, ResyncTable, RunPhase, RunReport, StoppedRepair};
pub use schedule::{Batch, Schedule};
pub use survey::MAX_LOG_REPORTS;
