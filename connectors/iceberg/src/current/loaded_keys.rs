//! Remembers the keys that a table has got since it was empty, so that its first read needs no key index.
//!
//! A source may repeat rows of a read, so only this proves that a row replaces none. Dropping it is always correct.

use crate::row::Key;
use roaring::RoaringBitmap;
use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

/// A read has ended when it adds fewer than `MIN_KEYS` keys within this time.
const PERIOD: Duration = Duration::from_secs(30);
const MIN_KEYS: u64 = 10_000;
/// A further hash would double the set to 38 MB (invariant 9).
const MAX_HASHES: usize = 7 << 18;

/// A superset of a table's keys.
#[derive(Debug, Default)]
pub(crate) struct LoadedKeys {
    /// The keys that are small integers. Those of a sequence take one bit each.
    integers: RoaringBitmap,
    /// Half of each other key. A collision only costs a lookup.
    hashes: HashSet<u64>,
    /// When the present period began, and the number of keys at that time.
    period: Option<(Instant, u64)>,
}

impl LoadedKeys {
    /// Notes a key, which has the value `integer` if it is one. Returns whether it is certainly new.
    #[inline]
    pub(crate) fn insert(&mut self, key: Key, integer: Option<u32>) -> bool {
        match integer {
            Some(integer) => self.integers.insert(integer),
            None => self.hashes.len() < MAX_HASHES && self.hashes.insert(key.0),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.integers.serialized_size() + self.hashes.capacity() * (size_of::<u64>() + 1)
    }

    /// Whether keys still arrive at the rate of a read.
    pub(crate) fn is_useful(&mut self, now: Instant) -> bool {
        let count = self.integers.len() + self.hashes.len() as u64;
        let (start, earlier) = *self.period.get_or_insert((now, count));
        if now < start + PERIOD {
            return true;
        }

        self.period = Some((now, count));
        count - earlier >= MIN_KEYS
    }
}
