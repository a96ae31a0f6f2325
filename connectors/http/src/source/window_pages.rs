//! Remembers the pages of a time window that were read so far. Pure.

use super::{position::Position, response::Span};
use std::hash::{DefaultHasher, Hash, Hasher};

/// What precedes the next page of a window. A restart within the window forgets it.
#[derive(Debug, Default)]
pub(super) struct WindowPages {
    /// The start of the window, and its next page.
    next: (Option<String>, Option<String>),
    /// The number of the window's records before that page, if all were seen.
    records: Option<u64>,
    /// The digest of the page before it.
    last_digest: u64,
}

/// A digest of a page's records.
pub(super) fn digest(body: &str, rows: &[Span]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for row in rows {
        row.text(body).hash(&mut hasher);
    }
    hasher.finish()
}

impl WindowPages {
    fn precedes(&self, position: &Position) -> bool {
        position.page.is_some() && (&position.at, &position.page) == (&self.next.0, &self.next.1)
    }

    /// The number of the window's records before the page at `position`, if it is known.
    pub(super) fn records_before(&self, position: &Position) -> Option<u64> {
        if position.page.is_none() { Some(0) } else { self.records.filter(|_| self.precedes(position)) }
    }

    /// Whether a page equals the one before it. A server then ignores the page's number, or limits it to the last page.
    pub(super) fn is_repeated(&self, position: &Position, digest: u64) -> bool {
        self.precedes(position) && self.last_digest == digest
    }

    /// Notes the page at `position`, which has `count` records and is followed by `next`.
    pub(super) fn note(&mut self, position: &Position, next: &Position, count: u64, digest: u64) {
        let records = self.records_before(position).map(|before| before + count);
        *self = Self { next: (next.at.clone(), next.page.clone()), records, last_digest: digest };
    }
}
