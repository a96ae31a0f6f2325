//! Compares a sink's target with its source while writes continue, and repairs it.
//!
//! The method needs no lock, because the topics show which keys changed during a run. `round` has its steps, `judge` decides
//! about one key, and `repair` sends the differing keys to the source task. Nothing here depends on a database: connectors
//! provide the calls of [`levada_connector_api::verify`], and the worker provides a [`Host`].
//!
//! [`run`] blocks, and belongs on a thread of its own.

mod arrays;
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
mod pipeline;
mod probe;
mod renames;
mod repair;
mod report;
mod round;
mod run;
mod spill;
mod tables;
mod written;

pub use control::Control;
pub use drain::{Drained, drain};
pub use host::{Host, Obstacle, Source, SpillFile};
pub use pipeline::Stages;
pub use report::{
    Completeness, Counts, Difference, IgnoredColumn, RepairReport, Report, Request, RowReport, State, TableReport,
    Values, Verdict,
};
pub use run::run;
