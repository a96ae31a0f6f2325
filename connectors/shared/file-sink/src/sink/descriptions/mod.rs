//! Follows the columns of a change log by their numbers, so that each keeps its first name in the files. Pure.
//!
//! A table's [`history`] is stored beside its target record. Each of its descriptions begins a [`Period`], and no file spans
//! two of them. The [`tracker`] applies a partition's records to the history, and [`renames`] gives rows their stored names.
//!
//! The files cannot follow if a column takes a [name that another one has had](taken_names), or if a rename changes what the
//! [transforms](deviation) do. The sink then reports a gap, and the next truncation gives all columns their present names.
//!
//! The history is stored before an offset or a boundary is committed that follows its last change. A replay finds it ahead
//! of its records, and so writes the same files (invariant 7).

mod deviation;
mod history;
mod renames;
mod summary;
mod taken_names;
#[cfg(test)]
mod tests;
mod tracker;

pub(super) use history::{History, MAX_HISTORY_BYTES, Period};
pub(super) use renames::Renamer;
pub(super) use summary::Summary;
pub(super) use tracker::Tracker;
