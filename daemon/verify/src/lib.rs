//! Compares a sink's target with its source while writes continue, and repairs it.
//!
//! The method needs no lock, because the topics show which keys changed during a run. `round` has its steps, `judge` decides
//! about one key, and `repair` sends the differing keys to the source task. Nothing here depends on a database: connectors
//! provide the calls of [`levada_connector_api::verify`], and the worker provides a [`Host`].
//!
//! An [`Audit`] is the same run within limits: `pace` makes it rest, and `reach` gives it a range of a large table.
//!
//! [`run`] blocks, and belongs on a thread of its own.

mod arrays;
mod audit;
mod change_log;
mod control;
mod coverage;
mod drain;
mod entry;
mod failure;
mod feed;
mod host;
mod json;
mod judge;
mod key_names;
mod log;
mod meaning;
mod pace;
mod pipeline;
mod probe;
mod reach;
mod renames;
mod repair;
mod repair_signals;
mod report;
mod round;
mod run;
mod spill;
mod tables;
mod unaffected;
mod verbatim;
mod written;

pub use audit::{Audit, Audited};
pub use control::Control;
pub use drain::{Drained, drain};
pub use host::{Host, Obstacle, Source, SpillFile};
pub use pipeline::Stages;
pub use report::{
    Completeness, Counts, Difference, IgnoredColumn, RepairReport, Report, Request, RowReport, State, TableReport,
    Values, Verdict,
};
pub use run::run;
pub use tables::names_of;
