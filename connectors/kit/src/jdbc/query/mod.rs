//! The query source, without a database: its keys in two dialects, its modes, offsets and tasks.
//!
//! The connector divides the tables over tasks and watches for new ones. A task hands over what a [`QueryDriver`] reads.
//!
//! Invariants: an offset stands for no row that was not handed over before it (rows of one timestamp come whole before it);
//! partitions and offsets are those of the Java connectors, byte for byte; memory does not grow with a table.

mod batch;
mod check;
mod columns;
mod config;
mod connector;
mod driver;
mod instant;
mod job;
mod monitor;
mod offset;
mod statement;
mod tables;
mod task;

pub use batch::{Batch, Gathering};
pub use check::{check_tables, target_key};
pub use columns::{Candidate, Finding, Role, keys};
pub use config::{
    ColumnNames, Dialect, Granularity, Initial, Isolation, Mode, NumericForm, NumericMapping, Other, Settings,
    TableChoice, UnboundNumeric, is_match,
};
pub(super) use connector::QuerySource;
pub use driver::{Pending, QueryDriver, ReaderInput, Sample};
pub use instant::Instant;
pub use job::Job;
pub use offset::Position;
pub use statement::{Keys, TimeColumn, Upper, conditions};
pub use tables::Target;
