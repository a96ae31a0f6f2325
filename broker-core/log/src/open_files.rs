//! Limits the open segment files of a node to a share of the process's file descriptors, however many partitions there
//! are.
//!
//! A segment opens its file on demand and keeps it open. Above the limit, files that were not used recently are closed,
//! and reopened on their next use. A file with unsynced data is synced before it is closed, because the system reports
//! a failed write only on descriptors that are open.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use levada_env::DiskFile;
use levada_env::process::open_files_limit;
use parking_lot::Mutex;

use crate::losses::Losses;
use crate::topic_partition::TopicPartition;

/// With a lower limit, files would be opened and closed constantly.
const MIN_FILES: usize = 16;

/// How the file descriptors of the process are divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescriptorShares {
    /// Segment files that stay open.
    pub segments: usize,
    /// Additional segment files that fetch responses keep open until they are sent.
    pub responses: usize,
    /// Connections of Kafka clients.
    pub clients: usize,
}

impl DescriptorShares {
    /// The shares of `limit` descriptors. Half is for clients, and an eighth is left for the rest: REST, connectors and
    /// briefly opened files.
    pub fn of(limit: u64) -> Self {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        Self { segments: (limit / 4).max(MIN_FILES), responses: (limit / 8).max(1), clients: (limit / 2).max(1) }
    }

    /// The shares of this process's limit.
    pub fn of_process() -> Self {
        Self::of(open_files_limit())
    }
}

/// The directory of a partition, and the resources that its segments share.
#[derive(Debug)]
pub(super) struct PartitionDir {
    path: PathBuf,
    name: TopicPartition,
    files: Arc<OpenFiles>,
    losses: Arc<Losses>,
}

impl PartitionDir {
    pub(super) fn new(path: PathBuf, name: TopicPartition, files: &Arc<OpenFiles>, losses: &Arc<Losses>) -> Self {
        Self { path, name, files: Arc::clone(files), losses: Arc::clone(losses) }
    }

    #[inline]
    pub(super) fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Where the partition's losses are reported.
    pub(super) fn losses(&self) -> &Losses {
        &self.losses
    }

    pub(super) fn files(&self) -> &Arc<OpenFiles> {
        &self.files
    }
}

impl std::ops::Deref for PartitionDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl AsRef<Path> for PartitionDir {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// The file of one segment, while it is open.
#[derive(Debug, Default)]
pub(super) struct FileSlot {
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Used since the last eviction scan.
    used: AtomicBool,
    /// In the list of open files.
    listed: AtomicBool,
    /// A write has begun and is not published yet.
    writing: AtomicBool,
    /// Written since the last sync began.
    dirty: AtomicBool,
    /// The file must stay open, because another file has replaced it under the same name.
    pinned: AtomicBool,
    /// A sync before closing failed. The system reports that only once, so this flag fails the next use of the file.
    lost: AtomicBool,
}

/// The result of an attempt to close a file.
enum Closing {
    Closed,
    InUse,
    /// It must be synced first.
    Dirty,
}

impl FileSlot {
    /// Marks the start of a write.
    pub(super) fn write_begins(&self) {
        self.writing.store(true, Ordering::Release);
    }

    /// Marks the end of a write. The file is now dirty.
    pub(super) fn written(&self) {
        self.dirty.store(true, Ordering::Release);
        self.writing.store(false, Ordering::Release);
    }

    /// Clears the dirty flag. Call it before a sync that covers all writes so far, and whose failure takes the log
    /// directory offline.
    pub(super) fn sync_begins(&self) {
        self.dirty.store(false, Ordering::Release);
    }

    /// Sets whether the file must stay open.
    pub(super) fn pin(&self, pinned: bool) {
        self.pinned.store(pinned, Ordering::Release);
    }

    /// Closes the file unless it is in use or has unsynced data.
    pub(super) fn close_if_unused(&self) {
        self.close();
    }

    fn close(&self) -> Closing {
        let Some(mut file) = self.file.try_lock() else { return Closing::InUse };
        let Some(open) = file.as_ref() else { return Closing::Closed };
        if Arc::strong_count(open) > 1 || [&self.pinned, &self.writing].iter().any(|flag| flag.load(Ordering::Acquire))
        {
            return Closing::InUse;
        }
        if self.dirty.load(Ordering::Acquire) {
            return Closing::Dirty;
        }
        *file = None;
        Closing::Closed
    }

    /// Syncs the file before it is closed. Only page-cache topics leave data unsynced for long.
    fn sync(&self) {
        let Some(file) = self.file.lock().clone() else { return };
        self.sync_begins();
        if let Err(error) = file.sync_data() {
            tracing::error!(%error, "a segment could not be synced before it was closed");
            self.lost.store(true, Ordering::Release);
        }
    }
}

/// Tracks the open segment files of a node, and closes idle ones to stay within the descriptor limit.
#[derive(Debug)]
pub(super) struct OpenFiles {
    shares: DescriptorShares,
    /// The open files, and some that were closed since. The one scanned last is at the back.
    open: Mutex<VecDeque<Weak<FileSlot>>>,
    leased: AtomicUsize,
}

impl OpenFiles {
    pub(super) fn new(shares: DescriptorShares) -> Arc<Self> {
        Arc::new(Self { shares, open: Mutex::default(), leased: AtomicUsize::new(0) })
    }

    /// An upper bound of the number of open files.
    pub(super) fn count(&self) -> usize {
        self.open.lock().len()
    }

    /// The file of a slot, opened with `open` if need be.
    pub(super) fn file(
        &self,
        slot: &Arc<FileSlot>,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        if slot.lost.load(Ordering::Acquire) {
            return Err(io::Error::other("data of the file was lost when it was synced before"));
        }
        slot.used.store(true, Ordering::Relaxed);
        let file = {
            let mut held = slot.file.lock();
            match held.as_ref() {
                Some(file) => return Ok(Arc::clone(file)),
                None => Arc::clone(held.insert(open()?)),
            }
        };
        if !slot.listed.swap(true, Ordering::AcqRel) {
            self.open.lock().push_back(Arc::downgrade(slot));
        }
        self.enforce_limit();
        Ok(file)
    }

    /// Closes files until the limit is met. Files in use stay open.
    fn enforce_limit(&self) {
        while let Some(dirty) = self.close_down_to(self.shares.segments) {
            dirty.sync();
            if matches!(dirty.close(), Closing::Closed) {
                continue;
            }
            return;
        }
    }

    /// Closes files that were not used recently until at most `limit` are open. If that is not enough, returns one that
    /// can be closed after a sync.
    fn close_down_to(&self, limit: usize) -> Option<Arc<FileSlot>> {
        let mut open = self.open.lock();
        let mut dirty = None;
        // The first round clears the `used` flags, and the second finds the files that were not used since.
        for _ in 0..open.len() * 2 {
            if open.len() <= limit {
                return None;
            }
            let weak = open.pop_front()?;
            let Some(slot) = weak.upgrade() else { continue };
            // Unlist it before closing it, so that a concurrent open lists it again.
            slot.listed.store(false, Ordering::Release);
            let closing = if slot.used.swap(false, Ordering::Relaxed) { Closing::InUse } else { slot.close() };
            if !matches!(closing, Closing::Closed) && !slot.listed.swap(true, Ordering::AcqRel) {
                open.push_back(weak);
            }
            if matches!(closing, Closing::Dirty) && dirty.is_none() {
                dirty = Some(slot);
            }
        }
        dirty
    }

    /// Closes idle files until half of the open files remain. Called when the process has run out of descriptors.
    /// Returns false if none was closed. Never waits for the disk.
    pub(super) fn relieve(&self) -> bool {
        let Some(mut open) = self.open.try_lock() else { return false };
        let (before, enough) = (open.len(), open.len() / 2);
        for _ in 0..before {
            let Some(weak) = open.pop_front() else { break };
            let Some(slot) = weak.upgrade() else { continue };
            slot.listed.store(false, Ordering::Release);
            if !matches!(slot.close(), Closing::Closed) && !slot.listed.swap(true, Ordering::AcqRel) {
                open.push_back(weak);
            }
            if open.len() <= enough {
                break;
            }
        }
        open.len() < before
    }

    /// Permission for a response to hold an open file until it is sent. Returns `None` while too many responses hold
    /// one, unless it is `needed`.
    pub(super) fn lease(self: &Arc<Self>, needed: bool) -> Option<Lease> {
        let leased = self.leased.fetch_add(1, Ordering::AcqRel);
        let lease = Lease(Arc::clone(self));
        (needed || leased < self.shares.responses).then_some(lease)
    }
}

/// Counts an open file that a response holds, until it is dropped.
#[derive(Debug)]
pub(super) struct Lease(Arc<OpenFiles>);

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.leased.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use levada_env::sim::SimEnv;
    use levada_env::{Disk as _, OpenOptions};

    use super::*;

    #[test]
    fn clients_have_half_of_any_limit() {
        for limit in [256, 1024, 4096, 1 << 20] {
            let shares = DescriptorShares::of(limit);
            assert_eq!(shares.clients as u64, limit / 2);
            assert!(((shares.segments + shares.responses + shares.clients) as u64) < limit);
        }
    }

    #[test]
    fn syncs_a_dirty_file_before_closing_it_and_remembers_a_failure() {
        let sim = SimEnv::new(1);
        let files = OpenFiles::new(DescriptorShares { segments: 2, responses: 1, clients: 1 });
        sim.disk.create_dir_all(Path::new("/d")).unwrap();
        let slots: Vec<Arc<FileSlot>> = (0..4).map(|_| Arc::default()).collect();
        let open = |i: usize| {
            files.file(&slots[i], || sim.disk.open(Path::new(&format!("/d/{i}")), OpenOptions::CREATE)).map(|file| {
                slots[i].write_begins();
                file.write_all_at(b"x", 0).unwrap();
                slots[i].written();
            })
        };
        (0..3).for_each(|i| open(i).unwrap());
        assert_eq!(sim.disk.open_files(), 2);
        sim.disk.faults(|faults| faults.fail_syncs = 1);
        open(3).unwrap();
        assert_eq!((0..4).filter(|i| open(*i).is_err()).count(), 1, "whoever syncs it next hears of it");
    }
}
