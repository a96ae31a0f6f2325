//! The identity of a row: a 128-bit hash of its id columns.
//!
//! Among ten billion keys, two collide with a probability below 10^-18. The seed comes from the table's UUID.

use super::{Row, codec};
use levada_connector_api::block::ValueRef;
use std::{
    collections::HashMap,
    hash::{BuildHasherDefault, Hash, Hasher},
    num::NonZeroU64,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

/// The hash of a row's id columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(pub u64, pub u64);

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.1);
    }
}

/// Identifies a key change. Its delete event and its insert event have the same id.
pub(crate) type MoveId = NonZeroU64;

/// A map that does not hash its keys a second time.
pub(crate) type KeyMap<V> = HashMap<Key, V, BuildHasherDefault<PassThrough>>;

/// The hasher of [`KeyMap`].
#[derive(Default)]
pub(crate) struct PassThrough(u64);

impl Hasher for PassThrough {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = number;
    }
}

/// Computes keys. All tasks get the same ones for a table.
#[derive(Clone, Debug)]
pub(crate) struct KeyHasher {
    seed: u64,
    bytes: Vec<u8>,
}

impl KeyHasher {
    pub(crate) fn new(table_uuid: &str) -> Self {
        Self { seed: xxh3_64(table_uuid.as_bytes()), bytes: Vec::new() }
    }

    /// `source` is the event's position in the source database, which distinguishes repetitions of a change.
    pub(crate) fn move_id(&mut self, from: Key, to: Key, source: ValueRef<'_>) -> MoveId {
        let halves = [from.0, from.1, to.0, to.1].map(|half| ValueRef::Int64(half as i64));
        MoveId::new(self.key(halves.into_iter().chain([source])).0).unwrap_or(MoveId::MIN)
    }

    /// The key of the values of the id columns.
    pub(crate) fn key<'a>(&mut self, values: impl IntoIterator<Item: Into<ValueRef<'a>>>) -> Key {
        self.begin();
        for value in values {
            self.add(|out| codec::put_value(value.into(), out));
        }
        self.finish()
    }

    /// The key of a converted row.
    pub(super) fn key_of_columns(&mut self, row: &Row, id_columns: &[usize]) -> Key {
        self.begin();
        for column in id_columns {
            self.add(|out| row.encode_column(*column, out));
        }
        self.finish()
    }

    /// Begins a key whose values are [added](Self::add) one by one.
    pub(super) fn begin(&mut self) {
        self.bytes.clear();
    }

    /// Adds the value that `put` encodes. The key stays the same when its column is widened.
    pub(super) fn add<T>(&mut self, put: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        codec::begin_row(1, &mut self.bytes);
        let start = self.bytes.len();

        let outcome = put(&mut self.bytes);
        codec::widen(&mut self.bytes, start);
        outcome
    }

    pub(super) fn finish(&self) -> Key {
        let hash = xxh3_128_with_seed(&self.bytes, self.seed);
        Key((hash >> 64) as u64, hash as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Value;

    /// Snapshots store the ids of key changes, so the hashed bytes must stay the same in all releases.
    #[test]
    fn a_key_hashes_the_same_bytes_for_values_and_for_a_row() {
        let values = [Value::Int32(-2), Value::string("a"), Value::Float32(0.0), Value::Null];
        let mut hasher = KeyHasher::new("table");
        let key = hasher.key(&values);
        assert_eq!(hasher.bytes, [1, 4, 3, 1, 7, 1, b'a', 1, 6, 0, 1, 0]);

        let mut row = Row::default();
        row.reset(values.len());
        (0..3).rev().for_each(|column| row.set_value(column, &values[column]));
        assert_eq!(hasher.key_of_columns(&row, &[0, 1, 2, 3]), key);
    }
}
