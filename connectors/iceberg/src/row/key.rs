//! The identity of a row: a 128-bit hash of its id columns.
//!
//! Among ten billion keys, two collide with a probability below 10^-18. The seed comes from the table's UUID.

use super::codec;
use levada_connector_api::Value;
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
    pub(crate) fn move_id(&mut self, from: Key, to: Key, source: &Value) -> MoveId {
        let keys = [from.0, from.1, to.0, to.1].map(|half| Value::Int64(half as i64));
        MoveId::new(self.key(keys.iter().chain([source])).0).unwrap_or(MoveId::MIN)
    }

    /// The key stays the same when a column is widened.
    pub(crate) fn key<'a>(&mut self, values: impl IntoIterator<Item = &'a Value>) -> Key {
        self.bytes.clear();
        for value in values {
            match *value {
                Value::Int32(number) => codec::encode(&[Value::Int64(number.into())], &mut self.bytes),
                Value::Float32(number) => codec::encode(&[Value::Float64(number.into())], &mut self.bytes),
                _ => codec::encode(std::slice::from_ref(value), &mut self.bytes),
            }
        }
        let hash = xxh3_128_with_seed(&self.bytes, self.seed);
        Key((hash >> 64) as u64, hash as u64)
    }
}
