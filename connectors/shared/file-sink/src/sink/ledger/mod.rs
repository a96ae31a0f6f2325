//! Compares a partition's offset with what the target holds, before any of its records is written (invariant 20).
//!
//! [`tracker`] holds each partition's state in the task, and runs an [`admission`] on a writer thread. That reads the
//! target record, finds where the files end ([`survey`]), and applies the rules of [`decision`].
//! The table's [`histories`] are read with it, and written before the offset passes their last change.
//! `docs/adr/0025-file-targets.md` gives the reasons.

mod admission;
mod bucket_watch;
mod decision;
mod end_record;
mod folders;
mod forecast;
mod histories;
mod replaced_root;
mod reports;
mod sink;
mod survey;
mod tracker;

pub use folders::Folders;
pub use forecast::occupied_target;
pub(super) use tracker::Ledger;
