//! The keys of the records that the source has sent, which a tombstone needs. Pure.
//!
//! They are stored in chunks, so that a new key rewrites little, and no offset exceeds the size of a record.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::collections::BTreeSet;

const TERMINATOR: char = ',';
const ENCODED: &AsciiSet = &CONTROLS.add(b',').add(b'%').add(b'"').add(b'\\');

const CHUNK_BYTES: usize = 32 * 1024;
/// The longest key that is stored.
const MAX_KEY_BYTES: usize = 1024;
/// The space for each of `sync.records.kept` keys, on average (invariant 9).
const AVERAGE_KEY_BYTES: usize = 64;

/// Keys in one string, which takes a fraction of the memory of a string for each.
#[derive(Clone, Debug, Default)]
pub(in crate::source) struct KeyList(String);

impl KeyList {
    pub(in crate::source) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::source) fn pop(&mut self) -> Option<String> {
        let last = self.0.split_terminator(TERMINATOR).next_back()?;
        let key = decoded(last);

        let start = self.0.strip_suffix(TERMINATOR).unwrap_or(&self.0).len() - last.len();
        self.0.truncate(start);
        Some(key)
    }

    fn push(&mut self, key: &str) {
        self.0.extend(utf8_percent_encode(key, ENCODED));
        self.0.push(TERMINATOR);
    }

    fn iter(&self) -> impl Iterator<Item = String> {
        self.0.split_terminator(TERMINATOR).map(decoded)
    }
}

impl FromIterator<String> for KeyList {
    fn from_iter<I: IntoIterator<Item = String>>(keys: I) -> Self {
        let mut list = Self::default();
        for key in keys {
            list.push(&key);
        }
        list
    }
}

fn decoded(key: &str) -> String {
    percent_decode_str(key).decode_utf8_lossy().into_owned()
}

/// All keys, by chunk. A chunk that becomes empty is reused, so their numbers have no gaps.
#[derive(Debug)]
pub(super) struct SentKeys {
    chunks: Vec<KeyList>,
    /// No earlier chunk has room.
    open: usize,
    unstored: BTreeSet<usize>,
    bytes: usize,
    max_bytes: usize,
}

impl SentKeys {
    pub(super) fn new(stored: Vec<String>, kept: usize) -> Self {
        Self {
            bytes: stored.iter().map(String::len).sum(),
            chunks: stored.into_iter().map(KeyList).collect(),
            open: 0,
            unstored: BTreeSet::new(),
            max_bytes: kept.saturating_mul(AVERAGE_KEY_BYTES),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = String> {
        self.chunks.iter().flat_map(KeyList::iter)
    }

    pub(super) fn has_room_for(&self, key: &str) -> bool {
        key.len() <= MAX_KEY_BYTES && self.bytes < self.max_bytes
    }

    pub(super) fn add(&mut self, key: &str) {
        while self.chunks.get(self.open).is_some_and(|chunk| chunk.0.len() >= CHUNK_BYTES) {
            self.open += 1;
        }
        if self.open == self.chunks.len() {
            self.chunks.push(KeyList::default());
        }

        let chunk = &mut self.chunks[self.open];
        let before = chunk.0.len();
        chunk.push(key);
        if chunk.0.len() >= CHUNK_BYTES {
            chunk.0.shrink_to_fit();
        }

        self.bytes += chunk.0.len() - before;
        self.unstored.insert(self.open);
    }

    pub(super) fn remove(&mut self, is_deleted: impl Fn(&str) -> bool) {
        for (number, chunk) in self.chunks.iter_mut().enumerate() {
            let kept: KeyList = chunk.iter().filter(|key| !is_deleted(key)).collect();
            if kept.0.len() != chunk.0.len() {
                *chunk = kept;
                self.unstored.insert(number);
            }
        }

        self.open = 0;
        self.bytes = self.chunks.iter().map(|chunk| chunk.0.len()).sum();
    }

    /// Passes each changed chunk to `store`, in ascending order. After an error, the next call continues there.
    pub(super) fn store<E>(&mut self, mut store: impl FnMut(usize, &str) -> Result<(), E>) -> Result<(), E> {
        while let Some(&number) = self.unstored.first() {
            store(number, &self.chunks[number].0)?;
            self.unstored.remove(&number);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_survives_a_list() {
        let keys = ["", "a,b", "%2C", "é\"\n", ""].map(str::to_owned);
        let mut list: KeyList = keys.iter().cloned().collect();

        assert!(list.iter().eq(keys.iter().cloned()));
        assert!(std::iter::from_fn(|| list.pop()).eq(keys.into_iter().rev()));
    }

    #[test]
    fn only_changed_chunks_are_stored_and_their_room_is_reused() {
        let changed = |keys: &mut SentKeys| {
            let mut numbers = Vec::new();
            let note = |number, _: &str| {
                numbers.push(number);
                Ok::<_, ()>(())
            };
            keys.store(note).unwrap();
            numbers
        };

        let mut keys = SentKeys::new(Vec::new(), 100_000);
        for number in 0..15_000 {
            keys.add(&number.to_string());
        }
        assert_eq!(changed(&mut keys), [0, 1, 2]);

        keys.remove(|key| key.len() == 2);
        keys.add("new");
        assert_eq!(changed(&mut keys), [0]);
        assert_eq!(keys.iter().count(), 14_911);
    }
}
