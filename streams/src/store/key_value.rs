//! A key-value store: plain [`Rows`], and changes that are logged only at the next commit.

use super::{
    StoreError,
    rows::{Rows, Stamped},
};
use crate::outputs::Outputs;
use std::collections::BTreeMap;

/// A row that has changed since the last commit.
struct Deferred {
    /// Whether the changelog has a value for it.
    is_logged: bool,
    timestamp: i64,
}

/// The state of a key-value store.
pub(crate) struct KeyValueRows {
    pub(super) rows: Rows,
    deferred: BTreeMap<Vec<u8>, Deferred>,
}

impl KeyValueRows {
    pub(super) fn new(rows: Rows) -> Self {
        Self { rows, deferred: BTreeMap::new() }
    }

    /// [`Rows::put`], but only the row's last value before a commit reaches the changelog.
    pub(crate) fn put_deferred(&mut self, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        if let Some(known) = self.deferred.get_mut(key) {
            known.timestamp = timestamp;
        } else {
            let before = self.rows.get(key)?;
            if before.as_ref().map(Stamped::value) == value {
                return Ok(());
            }
            let is_logged = before.is_some();
            drop(before);
            if self.rows.changelog.is_some() {
                self.deferred.insert(key.to_vec(), Deferred { is_logged, timestamp });
            }
        }
        self.rows.write(key, value, timestamp)
    }

    /// Logs values in key order, and then deletions in reverse key order. A row refers only to rows with smaller keys,
    /// so its references stay valid if a crash truncates the changelog.
    pub(super) fn flush(&mut self, log: &mut Outputs) -> Result<(), StoreError> {
        let mut deleted = Vec::new();
        for (key, Deferred { is_logged, timestamp }) in std::mem::take(&mut self.deferred) {
            match self.rows.get(&key)? {
                Some(row) => self.rows.log(log, &key, Some(row.value()), timestamp),
                None if is_logged => deleted.push((key, timestamp)),
                None => {}
            }
        }
        for (key, timestamp) in deleted.into_iter().rev() {
            self.rows.log(log, &key, None, timestamp);
        }
        Ok(())
    }
}
