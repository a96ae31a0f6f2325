//! The offset and the time index of a segment as a pair: in memory, and as files.
//!
//! Index files are derived data: invalid ones are rebuilt in memory from the batch headers. They are written at the
//! segment's roll, a clean shutdown or the next maintenance run, so that a read needs no disk space. The files are
//! trusted only if their checksum matches: a wrong entry could expire a segment early, or hide records from a lookup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::{Disk, OpenOptions};

use super::names::CHECKSUMS_SUFFIX;
use super::scan::ScannedBatch;
use crate::index_checksums::{Covered, IndexChecksums};
use crate::offset_index::{ENTRY_LEN, OffsetIndex};
use crate::time_index::TimeIndex;

/// The number of entries buffered before a write.
const WRITE_BATCH: usize = 256;
/// Largest index file read.
const FILE_LIMIT: u64 = 256 << 20;

/// Both indexes in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Indexes {
    pub(super) offset: OffsetIndex,
    pub(super) time: TimeIndex,
    /// Whether the files hold exactly these entries, and are synced.
    stored: bool,
}

/// The paths of both index files.
pub(super) struct IndexFiles<'a> {
    disk: &'a Arc<dyn Disk>,
    offset: PathBuf,
    time: PathBuf,
}

impl<'a> IndexFiles<'a> {
    pub(super) fn new(disk: &'a Arc<dyn Disk>, offset: PathBuf, time: PathBuf) -> Self {
        Self { disk, offset, time }
    }

    pub(super) fn checksums(&self) -> IndexChecksums<'a> {
        IndexChecksums {
            disk: &**self.disk,
            path: self.offset.with_extension(CHECKSUMS_SUFFIX.trim_start_matches('.')),
        }
    }

    /// Removes both files, if they exist.
    pub(super) fn remove(&self) -> io::Result<()> {
        for path in [&self.offset, &self.time] {
            match self.disk.remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads both indexes of a log file of `log_size` bytes. Returns `None` if a file is missing or invalid.
    pub(super) fn read(&self, log_size: u64) -> io::Result<Option<Indexes>> {
        let read = |path: &Path| match self.disk.read_file(path, FILE_LIMIT) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::FileTooLarge) => Ok(None),
            Err(error) => Err(error),
        };
        let (Some(offset), Some(time)) = (read(&self.offset)?, read(&self.time)?) else { return Ok(None) };
        if !self.checksums().matches(Covered::Lookup, [&offset, &time]) {
            return Ok(None);
        }
        let Some(offset) = OffsetIndex::decode(&offset, log_size) else { return Ok(None) };
        let Some(time) = TimeIndex::decode(&time) else { return Ok(None) };
        Ok(Some(Indexes { offset, time, stored: true }))
    }

    /// Writes at `at`. A write at 0 replaces the file, whose earlier content belongs to another index.
    fn write(&self, path: &Path, bytes: &[u8], at: u64) -> io::Result<()> {
        let options = if at == 0 { OpenOptions::REPLACE } else { OpenOptions::CREATE };
        self.disk.open(path, options)?.write_all_at(bytes, at)
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        self.disk.open(path, OpenOptions::CREATE)?.sync_all()
    }
}

impl Indexes {
    /// Adds the entries of a batch at `position`.
    pub(super) fn push(&mut self, relative_offset: u32, position: u32, max_timestamp: i64) {
        self.offset.push(relative_offset, position);
        self.push_time(max_timestamp, relative_offset);
    }

    /// Adds an entry to the time index only.
    pub(super) fn push_time(&mut self, max_timestamp: i64, relative_offset: u32) {
        self.time.push(max_timestamp, relative_offset);
        self.stored = false;
    }

    /// Bytes of the offset index.
    pub(super) fn offset_bytes(&self) -> usize {
        self.offset.len() * ENTRY_LEN
    }

    /// Whether enough entries are buffered for a write.
    pub(super) fn wants_write(&self) -> bool {
        self.offset.len() - self.offset.written >= WRITE_BATCH
    }

    /// Whether the indexes can be dropped from memory: the files have all entries, or none and are rebuilt on demand.
    pub(super) fn can_be_unloaded(&self) -> bool {
        self.stored || (self.offset.written == 0 && self.time.written == 0)
    }

    /// Whether the files lack entries or are not synced.
    pub(super) fn wants_store(&self) -> bool {
        !self.stored && self.offset.len() + self.time.len() > 0
    }

    /// Writes the entries the files do not have yet, without syncing.
    pub(super) fn write(&mut self, files: &IndexFiles<'_>) -> io::Result<()> {
        self.write_time(files)?;
        self.write_offset(files)
    }

    fn write_time(&mut self, files: &IndexFiles<'_>) -> io::Result<()> {
        let (bytes, at) = self.time.unwritten();
        if !bytes.is_empty() {
            files.write(&files.time, &bytes, at)?;
            self.time.written = self.time.len();
        }
        Ok(())
    }

    fn write_offset(&mut self, files: &IndexFiles<'_>) -> io::Result<()> {
        let (bytes, at) = self.offset.unwritten();
        if !bytes.is_empty() {
            files.write(&files.offset, &bytes, at)?;
            self.offset.written = self.offset.len();
        }
        Ok(())
    }

    /// Writes and syncs both index files, unless they are up to date or the indexes are empty.
    pub(super) fn store(&mut self, files: &IndexFiles<'_>) -> io::Result<()> {
        if !self.wants_store() {
            return Ok(());
        }
        self.write_time(files)?;
        files.sync(&files.time)?;
        self.write_offset(files)?;
        files.sync(&files.offset)?;
        self.stored =
            files.checksums().write(Covered::Lookup, [&self.offset.encode_from(0), &self.time.encode_from(0)]);
        Ok(())
    }
}

/// Builds indexes from batches in order.
#[derive(Debug)]
pub(crate) struct IndexBuilder {
    pub(super) indexes: Indexes,
    base_offset: i64,
    interval: u64,
    since_entry: u64,
    pub(super) max_timestamp: i64,
    pub(super) first_timestamp: i64,
}

impl IndexBuilder {
    /// A builder for the segment at `base_offset`, with an entry every `interval` bytes.
    pub(crate) fn new(base_offset: i64, interval: u64) -> Self {
        let indexes = Indexes::default();
        Self { indexes, base_offset, interval, since_entry: 0, max_timestamp: -1, first_timestamp: i64::MIN }
    }

    pub(crate) fn add(&mut self, found: &ScannedBatch) {
        self.max_timestamp = self.max_timestamp.max(found.header.max_timestamp);
        if self.first_timestamp == i64::MIN {
            self.first_timestamp = found.header.max_timestamp;
        }
        if self.since_entry > self.interval {
            let offset = relative(self.base_offset, found.header.last_offset());
            self.indexes.push(offset, found.position as u32, self.max_timestamp);
            self.since_entry = 0;
        }
        self.since_entry += found.header.size() as u64;
    }
}

/// An offset as indexes keep it: relative to the segment's base offset.
pub(super) fn relative(base_offset: i64, offset: i64) -> u32 {
    u32::try_from(offset.saturating_sub(base_offset).max(0)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use levada_env::sim::SimEnv;

    use super::*;

    #[test]
    fn a_full_disk_never_leaves_an_inconsistent_index_pair() {
        for capacity in 0..2200 {
            let sim = SimEnv::new(1);
            let disk: Arc<dyn Disk> = sim.disk.clone();
            disk.create_dir_all(Path::new("/d")).unwrap();
            let files = IndexFiles::new(&disk, "/d/0.index".into(), "/d/0.timeindex".into());
            let mut indexes = Indexes::default();
            (0..100).for_each(|i| indexes.push(i, i * 100, i64::from(i)));
            sim.disk.faults(|faults| faults.capacity = Some(capacity));
            let stored = indexes.store(&files);
            assert_eq!(stored.is_ok(), capacity >= 2000);
            if let Some(found) = files.read(10_000).unwrap() {
                assert_eq!(found.time.len(), 100, "with room for {capacity}");
                assert!(found.offset.len() <= 100);
            }
            sim.disk.faults(|faults| faults.capacity = None);
            indexes.store(&files).unwrap();
            let found = files.read(10_000).unwrap().unwrap();
            assert_eq!((found.offset.len(), found.time.len()), (100, 100));
        }
    }
}
