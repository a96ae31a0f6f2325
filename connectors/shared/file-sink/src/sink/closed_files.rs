//! The files of a partition between their closing and their completion.

use super::{boundary::Boundary, chain::Chain, open_files::OpenFile};
use std::sync::{Arc, atomic::AtomicUsize};

/// Files that were closed together.
#[derive(Debug)]
pub(super) struct Closed {
    pub boundary: Boundary,
    pub files: Vec<OpenFile>,
    /// The name of the last file with values, without its extension, and its first offset.
    pub last_name: Option<(Arc<str>, i64)>,
    /// The refill that is unfinished at the boundary.
    pub refill: Option<i64>,
    /// Whether it has only a [notice](super::refill::Role::Notice), which marks no refill.
    pub is_notice: bool,
    pub stage: Stage,
}

#[derive(Debug)]
pub(super) enum Stage {
    /// The boundary is not committed.
    Decided,
    /// The boundary is committed, and this many files are still incomplete.
    Released(Arc<AtomicUsize>),
}

/// Files that may be completed. The thread that completes one decrements the counter.
#[derive(Debug)]
pub(super) struct Release {
    /// The files.
    pub files: Vec<OpenFile>,
    /// All earlier records are in complete files.
    pub complete_below: i64,
    /// See [`Stamp::repeatable_from`](super::stamp::Stamp::repeatable_from).
    pub repeatable_from: Option<i64>,
    /// No record before this offset is left for a later file.
    pub read_end_offset: i64,
    /// Set if the files appear in order.
    pub chain: Option<Arc<Chain>>,
    /// How many of them are not complete.
    pub left: Arc<AtomicUsize>,
}
