//! The aborted transactions of a segment: `%020d.txnindex` in Kafka's format. `read_committed` consumers skip their
//! records.
//!
//! ```text
//! int16 version = 0 | int64 producer id | int64 first offset | int64 offset of the marker | int64 last stable offset then
//! ```
//! An entry is in the segment of its marker. Like the other indexes, this one is kept in memory and written when the
//! segment is closed, at a clean shutdown and by background maintenance. The file, or its absence, counts only if a
//! checksum confirms it for the segment's size. Otherwise the index is rebuilt from the batches (invariant 6).

use std::io;
use std::path::Path;

use levada_env::{Disk, OpenOptions};

use crate::index_checksums::{Covered, IndexChecksums};

const ENTRY_LEN: usize = 34;
const VERSION: [u8; 2] = [0, 0];
/// The maximum size of a file that is read.
pub(super) const FILE_LIMIT: u64 = 1 << 30;

/// A transaction that wrote to this partition and was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The id of the producer.
    pub producer_id: i64,
    /// Its first offset.
    pub first_offset: i64,
    /// Offset of the marker.
    pub last_offset: i64,
    /// The last stable offset after the abort: no transaction that ended later has a record below it.
    pub last_stable_offset: i64,
}

/// The index entries, ordered by marker offset, and how many of them are written to the file.
#[derive(Debug, Clone, Default)]
pub(super) struct AbortedIndex {
    entries: Vec<AbortedTransaction>,
    written: usize,
    /// Whether the file holds exactly these entries, durably. Also true if there are no entries and no file.
    is_stored: bool,
    /// The size of the segment for which the checksum of these entries was written.
    checked_size: Option<u64>,
    /// Whether an entry only presumes an abort. The index then stays in memory, so that a restored segment corrects it.
    is_presumed: bool,
}

impl AbortedIndex {
    /// The index of a segment that has no index file.
    pub(super) fn empty() -> Self {
        Self { is_stored: true, ..Self::default() }
    }

    fn decode(bytes: &[u8]) -> Self {
        let number = |entry: &[u8], at: usize| {
            let bytes = entry.get(at..at + 8).and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
            bytes.map_or(-1, i64::from_be_bytes)
        };
        let entry = |entry: &[u8]| AbortedTransaction {
            producer_id: number(entry, 2),
            first_offset: number(entry, 10),
            last_offset: number(entry, 18),
            last_stable_offset: number(entry, 26),
        };
        let entries: Vec<_> =
            bytes.chunks_exact(ENTRY_LEN).take_while(|entry| entry.starts_with(&VERSION)).map(entry).collect();
        // A partial entry at the end was never synced.
        let is_stored = entries.len() * ENTRY_LEN == bytes.len();
        Self { written: entries.len(), is_stored, entries, ..Self::default() }
    }

    fn encode(entries: &[AbortedTransaction]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(entries.len() * ENTRY_LEN);
        for entry in entries {
            bytes.extend_from_slice(&VERSION);
            for number in [entry.producer_id, entry.first_offset, entry.last_offset, entry.last_stable_offset] {
                bytes.extend_from_slice(&number.to_be_bytes());
            }
        }
        bytes
    }

    /// Reads a segment's index file. The result is only a hint before [`Self::verified`].
    pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        match disk.read_file(path, FILE_LIMIT) {
            Ok(bytes) => Ok(Self::decode(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::empty()),
            Err(error) => Err(error),
        }
    }

    /// This index, if it is the complete one of a segment of `size` bytes.
    pub(super) fn verified(self, checksums: &IndexChecksums<'_>, size: u64) -> Option<Self> {
        let is_complete =
            self.is_stored && checksums.matches(Covered::Aborted, [&self.to_bytes(), &size.to_be_bytes()]);
        is_complete.then_some(Self { checked_size: Some(size), ..self })
    }

    /// Replaces the entries of a file with those from the batches.
    pub(super) fn corrected(self, entries: Vec<AbortedTransaction>, is_presumed: bool) -> Self {
        // The file may not be synced.
        let is_stored = self.is_stored && self.entries.is_empty() && entries.is_empty();
        Self { entries, written: 0, is_stored, checked_size: None, is_presumed }
    }

    /// The index for a rewritten segment, which has no checksum yet.
    pub(super) fn for_replacement(&self) -> Self {
        Self { checked_size: None, ..self.clone() }
    }

    pub(super) fn entries(&self) -> &[AbortedTransaction] {
        &self.entries
    }

    /// Confirms a stored index for a segment of `size` bytes.
    pub(super) fn write_checksum(&mut self, checksums: &IndexChecksums<'_>, size: u64) {
        if self.is_stored && size > 0 && self.checked_size != Some(size) {
            self.checked_size =
                checksums.write(Covered::Aborted, [&self.to_bytes(), &size.to_be_bytes()]).then_some(size);
        }
    }

    pub(super) fn push(&mut self, entry: AbortedTransaction) {
        self.entries.push(entry);
        self.is_stored = false;
    }

    /// Removes the transactions whose marker is at `offset` or later.
    pub(super) fn cut(&mut self, offset: i64) {
        self.checked_size = None;
        let kept = self.entries.partition_point(|entry| entry.last_offset < offset);
        if kept < self.entries.len() {
            self.entries.truncate(kept);
            // The whole file must be rewritten.
            (self.written, self.is_stored) = (0, false);
        }
    }

    /// Removes the transactions whose markers are at these offsets, given in ascending order.
    pub(super) fn remove(&mut self, markers: &[i64]) {
        self.entries.retain(|entry| markers.binary_search(&entry.last_offset).is_err());
        (self.written, self.is_stored) = (0, false);
    }

    /// The content of the index file.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        Self::encode(&self.entries)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the index can be dropped from memory.
    pub(super) fn can_be_unloaded(&self) -> bool {
        self.is_stored && self.checked_size.is_some() && !self.entries.is_empty()
    }

    /// Writes the entries that the file lacks, without syncing.
    pub(super) fn write(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        if self.is_stored || self.is_presumed || (self.written > 0 && self.written == self.entries.len()) {
            return Ok(());
        }
        let new = Self::encode(self.entries.get(self.written..).unwrap_or_default());
        if self.written == 0 {
            // An existing file may hold entries that are stored nowhere else, so it is replaced atomically.
            disk.write_file_atomic(path, &new)?;
        } else {
            disk.open(path, OpenOptions::CREATE)?.write_all_at(&new, (self.written * ENTRY_LEN) as u64)?;
        }
        self.written = self.entries.len();
        Ok(())
    }

    /// Makes the file complete and durable.
    pub(super) fn store(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        if !self.is_stored && !self.is_presumed {
            self.write(disk, path)?;
            disk.open(path, OpenOptions::CREATE)?.sync_all()?;
            (self.is_stored, self.checked_size) = (true, None);
        }
        Ok(())
    }

    /// Adds the transactions that overlap `start..end` to `found`. Returns true if no later one can overlap.
    pub(super) fn collect(&self, start: i64, end: i64, found: &mut Vec<AbortedTransaction>) -> bool {
        let first = self.entries.partition_point(|entry| entry.last_offset < start);
        for entry in self.entries.iter().skip(first) {
            if entry.first_offset < end {
                found.push(*entry);
            }
            if entry.last_stable_offset >= end {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(first_offset: i64, last_offset: i64, last_stable_offset: i64) -> AbortedTransaction {
        AbortedTransaction { producer_id: 9, first_offset, last_offset, last_stable_offset }
    }

    #[test]
    fn uses_kafkas_layout_and_ignores_a_partial_entry() {
        let bytes = AbortedIndex::encode(&[entry(1, 2, 3), entry(4, 5, 6)]);
        assert_eq!(bytes[..18], [0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 1]);
        let read = AbortedIndex::decode(&bytes);
        assert_eq!((read.entries, read.is_stored), (vec![entry(1, 2, 3), entry(4, 5, 6)], true));
        let read = AbortedIndex::decode(&bytes[..60]);
        assert_eq!((read.entries, read.is_stored), (vec![entry(1, 2, 3)], false));
    }

    #[test]
    fn collects_overlapping_transactions_and_stops_early() {
        let mut index = AbortedIndex::empty();
        for entry in [entry(0, 5, 2), entry(2, 9, 10), entry(12, 14, 15)] {
            index.push(entry);
        }
        let collect = |start, end| {
            let mut found = Vec::new();
            let ended = index.collect(start, end, &mut found);
            (found.iter().map(|entry| entry.first_offset).collect::<Vec<_>>(), ended)
        };
        assert_eq!(collect(0, 2), (vec![0], true));
        assert_eq!(collect(3, 10), (vec![0, 2], true));
        assert_eq!(collect(6, 13), (vec![2, 12], true));
        assert_eq!(collect(15, 20), (vec![], false));
        index.cut(9);
        assert_eq!((index.len(), index.written), (1, 0));
    }
}
