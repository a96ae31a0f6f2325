//! `mirror.consistency=transaction`: a target shows its tables as they were after one commit of the source (ADR 24). Pure.
//!
//! A source marks each [`Boundary`] between two of its transactions. There the worker's [`Cutter`] writes a [`Cut`], which has the
//! end offset of each topic. The sink's [`Schedule`] applies all records up to a cut in one transaction (invariant 19).

pub mod config;
pub mod control;
mod cut;
mod cutter;
mod inbox;
mod lane;
mod report;
mod schedule;
#[cfg(test)]
mod tests;

pub use cut::{Boundary, Cut, Membership, RESELECTED_HEADER, Reason};
pub use cutter::Cutter;
pub use inbox::Bookmark;
pub use lane::{Flow, Record};
pub use report::Applied;
pub use schedule::{Action, Blame, Commit, Obstacles, Schedule, Slice, Stored, Wait};
