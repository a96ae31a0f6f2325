//! A current table: a table with `preset=changes` that keeps only the last change of each row.
//!
//! `changes` buffers them, `former_columns` drops what its source has lost, and `writer` serves the task's moments and its
//! upkeep. `crate::current` has the rules.

mod changes;
mod former_columns;
mod state;
mod writer;

pub(crate) use writer::CurrentWriter;
