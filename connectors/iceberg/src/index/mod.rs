//! The key index: in which file and at which position the row with a key is.
//!
//! Data files are immutable, so the index is a cache of their keys that no commit can invalidate. Each lookup takes the
//! live files of a snapshot, indexes the files that are new, and filters out the positions that the snapshot deletes.
//! This one rule covers the task's own commits, commits of other tasks, compaction and rollbacks.
//!
//! Entries take 24 bytes each and lie in sorted runs in a spill file. Memory holds one key for each page of a run, and a
//! bitmap of the deleted positions of each file.

mod difference;
mod key_index;
mod pages;
mod runs;

pub(crate) use difference::count_missing;
pub(crate) use key_index::{KeyIndex, Lookup};
pub(crate) use pages::Pages;
pub(crate) use runs::{Entry, Location};
