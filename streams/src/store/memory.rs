//! A store in memory: a sorted map. After a restart it is filled from the changelog.

use super::{ByteStore, Order, StoreError, Value};
use std::{collections::BTreeMap, ops::Bound};

/// A store in memory: a sorted map. After a restart it is filled from the changelog.
#[derive(Debug, Default)]
pub struct MemoryStore {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl ByteStore for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Value<'_>>, StoreError> {
        Ok(self.rows.get(key).map(|value| Value::Borrowed(value)))
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if let Some(old) = self.rows.get_mut(key) {
            old.clear();
            old.extend_from_slice(value);
        } else {
            self.rows.insert(key.to_vec(), value.to_vec());
        }
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.rows.remove(key);
        Ok(())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        if from >= to {
            return Ok(());
        }
        let mut rows = self.rows.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        let next = || match order {
            Order::Forward => rows.next(),
            Order::Backward => rows.next_back(),
        };
        std::iter::from_fn(next).all(|(key, value)| visit(key, value));
        Ok(())
    }

    fn clear(&mut self) -> Result<(), StoreError> {
        self.rows.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_in_both_directions_and_stops_early() {
        let mut store = MemoryStore::default();
        for key in [b"a", b"c", b"b", b"d"] {
            store.put(key, b"1").unwrap();
        }
        let keys = |from: &[u8], to: &[u8], order, limit: usize| {
            let mut found = Vec::new();
            let visit = &mut |key: &[u8], _: &[u8]| {
                found.extend_from_slice(key);
                found.len() < limit
            };
            store.scan(from, to, order, visit).unwrap();
            String::from_utf8(found).unwrap()
        };
        assert_eq!(keys(b"a", b"d", Order::Forward, 9), "abc");
        assert_eq!(keys(b"a", b"d", Order::Backward, 2), "cb");
        assert_eq!(keys(b"d", b"a", Order::Forward, 9), "");
    }
}
