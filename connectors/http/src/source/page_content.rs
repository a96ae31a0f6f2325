//! Compares the records of pages. Pure.

use super::{config::Settings, response::Span};
use crate::pointer::Pointer;
use std::{
    collections::HashSet,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

/// A hash for each record of a page. It covers only the id of a record that has one, because other fields may change
/// with each request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content(Vec<u64>);

impl Content {
    pub(super) fn new(settings: &Settings, body: &str, rows: &[Span]) -> Self {
        // Without a preset, keys need not be unique.
        let key = settings.reading.key.as_ref().filter(|_| settings.sync.is_some());
        let configured = settings.id.as_ref().map(|(pointer, _)| pointer).or(key).cloned();
        let pointer = configured.or_else(|| Pointer::parse("/id").ok()).unwrap_or_default();

        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let hash = |row: &Span| {
            let id = row.json(body).and_then(|record| pointer.text(record));
            hasher.hash_one(id.as_deref().unwrap_or(row.text(body)))
        };
        Self(rows.iter().map(hash).collect())
    }

    pub(super) fn count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Whether the pages have a record in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let own: HashSet<_> = self.0.iter().collect();
        other.0.iter().any(|record| own.contains(record))
    }
}
