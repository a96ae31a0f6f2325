//! The aborted transactions of a segment: `%020d.txnindex` in Kafka's format. Who reads committed records only leaves out what they wrote.
//!
//! ```text
//! int16 version = 0 | int64 producer id | int64 first offset | int64 offset of the marker | int64 last stable offset then
//! ```
//! An entry is in the segment of its marker. Like the other indexes this one is in memory and written when the segment is closed, at an
//! orderly stop and by the upkeep; a start that was not orderly makes the entries past the recovery point again from the batches.

use std::io;
use std::path::Path;

use levada_env::{Disk, IoClass, OpenOptions};

use super::LogError;
use super::partition_log::{Inner, PartitionLog};
use super::segment::Segment;

const ENTRY_LEN: usize = 34;
const VERSION: [u8; 2] = [0, 0];
/// Largest file read.
const FILE_LIMIT: u64 = 1 << 30;

/// A transaction whose records in this partition do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Who wrote it.
    pub producer_id: i64,
    /// Its first offset.
    pub first_offset: i64,
    /// Offset of the marker.
    pub last_offset: i64,
    /// Up to where reads were stable after it: no transaction that ended later has a record in front of that.
    pub last_stable_offset: i64,
}

/// Entries in the order of their markers, and how many of them the file has.
#[derive(Debug, Clone, Default)]
pub(super) struct AbortedIndex {
    entries: Vec<AbortedTransaction>,
    written: usize,
    /// The file holds exactly this, durably; also where there is neither an entry nor a file.
    is_stored: bool,
}

impl AbortedIndex {
    /// The index of a segment that has no file of it.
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
        // What is cut off at the end was never synced.
        let is_stored = entries.len() * ENTRY_LEN == bytes.len();
        Self { written: entries.len(), is_stored, entries }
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

    /// Reads the file of a segment; none is an index without entries.
    pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        match disk.read_file(path, FILE_LIMIT) {
            Ok(bytes) => Ok(Self::decode(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::empty()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn push(&mut self, entry: AbortedTransaction) {
        self.entries.push(entry);
        self.is_stored = false;
    }

    /// Forgets those whose marker is at `offset` or later.
    pub(super) fn cut(&mut self, offset: i64) {
        let kept = self.entries.partition_point(|entry| entry.last_offset < offset);
        if kept < self.entries.len() {
            self.entries.truncate(kept);
            // The file is written anew.
            (self.written, self.is_stored) = (0, false);
        }
    }

    /// Forgets the transactions whose markers are at these offsets, given in ascending order.
    pub(super) fn remove(&mut self, markers: &[i64]) {
        self.entries.retain(|entry| markers.binary_search(&entry.last_offset).is_err());
        (self.written, self.is_stored) = (0, false);
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether memory may forget it.
    pub(super) fn may_be_forgotten(&self) -> bool {
        self.is_stored && !self.entries.is_empty()
    }

    /// Writes what the file does not have, without syncing.
    pub(super) fn write(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        if self.is_stored || (self.written > 0 && self.written == self.entries.len()) {
            return Ok(());
        }
        let new = Self::encode(self.entries.get(self.written..).unwrap_or_default());
        if self.written == 0 {
            // A file that is there has entries that nothing else has any more.
            disk.write_file_atomic(path, &new)?;
        } else {
            disk.open(path, OpenOptions::CREATE)?.write_all_at(&new, (self.written * ENTRY_LEN) as u64)?;
        }
        self.written = self.entries.len();
        Ok(())
    }

    /// Makes the file complete and durable.
    pub(super) fn store(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        if !self.is_stored {
            self.write(disk, path)?;
            disk.open(path, OpenOptions::CREATE)?.sync_all()?;
            self.is_stored = true;
        }
        Ok(())
    }

    /// Adds those that wrote between `start` and `end` to `found`. True if no later one can have.
    fn collect(&self, start: i64, end: i64, found: &mut Vec<AbortedTransaction>) -> bool {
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

impl PartitionLog {
    /// The aborted transactions that wrote something between `start` and `end`, by the offset of their markers.
    pub async fn aborted_transactions(&self, start: i64, end: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        match self.inner.aborted(start, end, |segment, collect| Ok(segment.with_known_aborted(collect))) {
            Ok(Some(found)) => Ok(found),
            // Some are on the disk only.
            _ => self.run(IoClass::Read, move |inner| inner.aborted_on_disk(start, end)).await?,
        }
    }
}

/// Looks at the index of a segment.
type Collect<'a> = &'a mut dyn FnMut(&AbortedIndex) -> bool;

impl Inner {
    pub(super) fn aborted_on_disk(&self, start: i64, end: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        let found = self.aborted(start, end, |segment, collect| segment.with_aborted(|index| collect(index)).map(Some));
        found.map(Option::unwrap_or_default).map_err(LogError::io("reading aborted transactions"))
    }

    /// `None` where `look` cannot see an index.
    fn aborted(
        &self,
        start: i64,
        end: i64,
        look: impl Fn(&Segment, Collect<'_>) -> io::Result<Option<bool>>,
    ) -> io::Result<Option<Vec<AbortedTransaction>>> {
        let segments = self.segments();
        let first = segments.partition_point(|segment| segment.base_offset <= start).saturating_sub(1);
        let mut found = Vec::new();
        for segment in segments.iter().skip(first) {
            match look(segment, &mut |index| index.collect(start, end, &mut found))? {
                None => return Ok(None),
                Some(true) => break,
                Some(false) => {}
            }
        }
        Ok(Some(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(first_offset: i64, last_offset: i64, last_stable_offset: i64) -> AbortedTransaction {
        AbortedTransaction { producer_id: 9, first_offset, last_offset, last_stable_offset }
    }

    #[test]
    fn the_layout_is_kafkas_and_what_is_cut_off_is_left_out() {
        let bytes = AbortedIndex::encode(&[entry(1, 2, 3), entry(4, 5, 6)]);
        assert_eq!(bytes[..18], [0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 1]);
        let read = AbortedIndex::decode(&bytes);
        assert_eq!((read.entries, read.is_stored), (vec![entry(1, 2, 3), entry(4, 5, 6)], true));
        let read = AbortedIndex::decode(&bytes[..60]);
        assert_eq!((read.entries, read.is_stored), (vec![entry(1, 2, 3)], false));
    }

    #[test]
    fn a_range_gets_those_that_wrote_into_it_and_no_more_are_looked_at_than_can_have() {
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
