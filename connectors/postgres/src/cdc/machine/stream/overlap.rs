//! Skips the changes that the initial snapshot already contains. A slot that is older than the snapshot delivers such
//! changes.
//!
//! Deletes are never skipped. A consumer may have received the row from an earlier snapshot or from a crashed attempt
//! of this one, and a later snapshot does not report deleted rows. After a delete, all changes of the same key are
//! sent, so that the last event is the row's final state. If the key is unknown, all further changes of the table are
//! sent.

use crate::{
    cdc::machine::{changes::Change, state::commits::DatabaseSnapshot},
    offset::Covered,
    pgoutput::Tuple,
    table::Table,
};
use std::collections::HashSet;

/// The maximum bytes of remembered keys (invariant 9).
const MAX_KEY_BYTES: usize = 16 << 20;

/// The changes that both the snapshot and the stream have.
#[derive(Debug, Default)]
pub(super) struct Overlap {
    covered: Option<(Covered, DatabaseSnapshot)>,
    /// Whether the snapshot saw the open transaction.
    saw_transaction: bool,
    /// Tables and keys whose changes are never skipped.
    excepted_keys: HashSet<(u32, Vec<u8>)>,
    bytes: usize,
    /// Tables whose changes are never skipped.
    excepted_tables: HashSet<u32>,
}

impl Overlap {
    /// For a stream whose upcoming changes are `covered` by the snapshot.
    pub(crate) fn new(covered: Option<&Covered>) -> Self {
        let covered = covered.and_then(|covered| Some((covered.clone(), DatabaseSnapshot::parse(&covered.snapshot)?)));
        Self { covered, ..Self::default() }
    }

    /// A transaction begins.
    pub(crate) fn begin(&mut self, xid: u32, commit: u64) {
        let saw = |(covered, snapshot): &(Covered, DatabaseSnapshot)| commit <= covered.until && snapshot.sees(xid);
        self.saw_transaction = self.covered.as_ref().is_some_and(saw);
    }

    /// Whether a change is skipped.
    pub(crate) fn skips(&mut self, oid: u32, table: &Table, change: &Change<'_>) -> bool {
        let covers = || self.covered.as_ref().is_some_and(|(covered, _)| covered.tables.contains(&oid));
        if !self.saw_transaction || !covers() || self.excepted_tables.contains(&oid) {
            return false;
        }
        let has_key = table.key_schema().is_some();
        let before = change.before().map(|row| key(table, row));
        let Some(after) = change.after().map(|row| key(table, row)) else {
            // The change is a delete or a truncate.
            self.except(oid, before.flatten());
            return false;
        };
        if before.as_ref().is_some_and(|before| has_key && (before.is_none() || *before != after)) {
            self.except(oid, before.flatten());
            self.except(oid, after);
            return false;
        }
        match after {
            Some(key) => !self.excepted_keys.contains(&(oid, key)),
            None if has_key && self.has_exceptions() => {
                self.except(oid, None);
                false
            }
            None => true,
        }
    }

    /// Whether a change was sent although the snapshot contains it.
    pub(crate) fn has_exceptions(&self) -> bool {
        !self.excepted_keys.is_empty() || !self.excepted_tables.is_empty()
    }

    fn except(&mut self, oid: u32, key: Option<Vec<u8>>) {
        match key {
            Some(key) if self.bytes < MAX_KEY_BYTES => {
                self.bytes += key.len() + 64;
                self.excepted_keys.insert((oid, key));
            }
            _ => drop(self.excepted_tables.insert(oid)),
        }
    }
}

/// The key of a row; `None` if the table has none, or a part of it was not sent.
fn key(table: &Table, row: Tuple<'_>) -> Option<Vec<u8>> {
    let places = table.row_key(true);
    let mut key = Vec::new();
    for (place, _) in places {
        let text = row.text(*place)?;
        key.extend_from_slice(&text.len().to_be_bytes());
        key.extend_from_slice(text);
    }
    (!places.is_empty()).then_some(key)
}
