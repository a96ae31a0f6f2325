//! Time-ordered queues in a pattern's store: buffered records, and the timers of keys.

use crate::store::{Order, StateStore, StoreError};

/// A row that is due.
pub(super) struct Due {
    /// In ms.
    pub time: i64,
    pub name: Vec<u8>,
    pub value: Vec<u8>,
}

/// The rows whose keys consist of one prefix byte, a time and a name.
pub(super) struct Queue {
    prefix: u8,
    /// No row sorts before this key; `None` if there is no row. Scans start here, so they do not step over tombstones.
    first: Option<Vec<u8>>,
}

fn time_of(key: &[u8]) -> i64 {
    key.get(1..).and_then(|rest| rest.first_chunk()).map_or(0, |time| i64::from_be_bytes(*time))
}

impl Queue {
    pub(super) fn new(prefix: u8) -> Self {
        Self { prefix, first: Some(vec![prefix]) }
    }

    pub(super) fn push(
        &mut self,
        store: &mut StateStore,
        time: i64,
        name: &[u8],
        value: &[u8],
        timestamp: i64,
    ) -> Result<(), StoreError> {
        let key = [&[self.prefix], time.max(0).to_be_bytes().as_slice(), name].concat();
        store.key_values_mut()?.put_deferred(&key, Some(value), timestamp)?;
        if self.first.as_ref().is_none_or(|first| key < *first) {
            self.first = Some(key);
        }
        Ok(())
    }

    /// Removes and returns the first row, if its time is at most `until`.
    pub(super) fn pop(&mut self, store: &mut StateStore, until: i64) -> Result<Option<Due>, StoreError> {
        let Some(from) = self.first.take_if(|first| time_of(first) <= until) else { return Ok(None) };
        let mut value = Vec::new();
        store.rows().range(&from, Some(&[self.prefix + 1]), Order::Forward, &mut |key, row| {
            (self.first, value) = (Some(key.to_vec()), row.value().to_vec());
            Ok(false)
        })?;
        let Some(key) = self.first.as_ref().filter(|key| time_of(key) <= until) else { return Ok(None) };
        store.key_values_mut()?.put_deferred(key, None, until)?;
        Ok(Some(Due { time: time_of(key), name: key.get(9..).unwrap_or_default().to_vec(), value }))
    }
}
