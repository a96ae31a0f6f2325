//! The newest offset per key of a part of the log, within a bound of memory: what compaction holds records against.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::ops::Range;

use levada_wire::records::{Batch, RecordRefIter};

use super::clean_segment::damaged;
use super::cleaner::DECOMPRESSED_LIMIT;

/// A 128-bit hash of a key, in halves so that an entry takes no padding.
type Hash = [u64; 2];

/// Bytes of an entry with the byte that the table has for it.
const ENTRY_BYTES: usize = size_of::<(Hash, i64)>() + 1;

/// How many keys a table of at most `bytes` holds: it has a power of two of places, an eighth of which stay free.
pub(super) fn keys_in(bytes: usize) -> usize {
    let places = (bytes / ENTRY_BYTES).max(8);
    let places = if places.is_power_of_two() { places } else { places.next_power_of_two() / 2 };
    places / 8 * 7
}

/// Newest offset per key, keys as 128-bit hashes under random keys.
pub(super) struct KeyMap {
    hashers: (RandomState, RandomState),
    offsets: HashMap<Hash, i64>,
    /// Records from here on are not in the map.
    pub(super) end: i64,
    /// Most keys it may hold.
    room: usize,
    /// Of the log when the work began.
    pub(super) truncations: u64,
}

impl KeyMap {
    /// An empty map for the records of `range`, of at most `room` keys. It has its memory from the start: a table that grows needs half as
    /// much again.
    pub(super) fn new(range: Range<i64>, room: usize, truncations: u64) -> Self {
        let records = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(0);
        let hashers = (RandomState::new(), RandomState::new());
        Self { hashers, offsets: HashMap::with_capacity(room.min(records)), end: range.start, room, truncations }
    }

    fn hash(&self, key: &[u8]) -> Hash {
        [self.hashers.0.hash_one(key), self.hashers.1.hash_one(key)]
    }

    /// Adds the keys of the batch's records from the map's end on; false when there is no room for more.
    pub(super) fn add_keys(&mut self, batch: &Batch) -> io::Result<bool> {
        let block = batch.decompressed(DECOMPRESSED_LIMIT).map_err(damaged)?;
        for record in RecordRefIter::new(&block, batch.header.records_count) {
            let record = record.map_err(damaged)?;
            let offset = batch.header.base_offset.saturating_add(i64::from(record.offset_delta));
            let Some(key) = record.key.filter(|_| offset >= self.end) else { continue };
            let hash = self.hash(key);
            if self.offsets.len() >= self.room && !self.offsets.contains_key(&hash) {
                return Ok(false);
            }
            self.offsets.insert(hash, offset);
            self.end = offset.saturating_add(1);
        }
        Ok(true)
    }

    /// Whether there is a later record with the key.
    pub(super) fn outdates(&self, key: &[u8], offset: i64) -> bool {
        self.offsets.get(&self.hash(key)).is_some_and(|newest| *newest > offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_has_the_memory_it_was_given() {
        for bytes in [1 << 20, 3 << 20, 32 << 20, 128 << 20] {
            let keys = keys_in(bytes);
            let table: HashMap<Hash, i64> = HashMap::with_capacity(keys);
            // The table's own account of its places.
            let places = (table.capacity() / 7 * 8).next_power_of_two();
            assert!(places * ENTRY_BYTES <= bytes, "{bytes} bytes: {keys} keys");
            assert!(places * ENTRY_BYTES * 2 > bytes, "and uses them");
        }
    }
}
