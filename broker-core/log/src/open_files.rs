//! The open segment files of a node: at most a share of the file descriptors that the process may have, however many partitions there are.
//!
//! A segment opens its file when the file is needed and keeps it open. Where that makes too many, the files that were not used lately are
//! closed, and opened again by whoever needs them next. A file with data that was not synced is synced before it is closed: the system tells
//! of a failed write only those who have the file open.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use levada_env::DiskFile;
use levada_env::process::open_files_limit;
use parking_lot::Mutex;

use super::TopicPartition;
use super::losses::Losses;

/// Fewer open files than this would be opened and closed all the time.
const MIN_FILES: usize = 16;

/// How the file descriptors of the process are shared out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescriptorShares {
    /// Segment files that stay open.
    pub segments: usize,
    /// Further segment files that answers to fetches keep open until they are written.
    pub answers: usize,
    /// Connections of Kafka clients.
    pub clients: usize,
}

impl DescriptorShares {
    /// Of a process that may have `limit` descriptors. Half is for clients; an eighth is left to everything else: REST, connectors, files
    /// that are open for a moment.
    pub fn of(limit: u64) -> Self {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        Self { segments: (limit / 4).max(MIN_FILES), answers: (limit / 8).max(1), clients: (limit / 2).max(1) }
    }

    /// Of this process.
    pub fn of_process() -> Self {
        Self::of(open_files_limit())
    }
}

/// The directory of a partition, with what everything in it shares.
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

    /// Which partition it is of.
    pub(super) fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Where is reported what it should hold and does not.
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
    /// Used since it was last looked at for closing.
    used: AtomicBool,
    /// In the list of open files.
    listed: AtomicBool,
    /// A write is going on whose end was not announced yet.
    writing: AtomicBool,
    /// Written since the last sync began.
    dirty: AtomicBool,
    /// Stays open: its name is another file's by now.
    pinned: AtomicBool,
    /// A sync before closing failed. The system tells that once, so that whoever syncs next must hear it from here.
    lost: AtomicBool,
}

/// What became of a file that was to be closed.
enum Closing {
    Closed,
    InUse,
    /// It has to be synced before.
    Dirty,
}

impl FileSlot {
    /// A write is about to begin.
    pub(super) fn write_begins(&self) {
        self.writing.store(true, Ordering::Release);
    }

    /// The write is over.
    pub(super) fn written(&self) {
        self.dirty.store(true, Ordering::Release);
        self.writing.store(false, Ordering::Release);
    }

    /// A sync is about to begin that covers everything written so far, and whose failure takes the log directory out of service.
    pub(super) fn sync_begins(&self) {
        self.dirty.store(false, Ordering::Release);
    }

    /// Whether the file may not be closed.
    pub(super) fn pin(&self, pinned: bool) {
        self.pinned.store(pinned, Ordering::Release);
    }

    /// Closes the file unless somebody uses it or it has to be synced.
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

    /// Syncs what only page-cache topics leave unsynced for long.
    fn sync(&self) {
        let Some(file) = self.file.lock().clone() else { return };
        self.sync_begins();
        if let Err(error) = file.sync_data() {
            tracing::error!(%error, "a segment could not be synced before it was closed");
            self.lost.store(true, Ordering::Release);
        }
    }
}

/// See the module. One per node.
#[derive(Debug)]
pub(super) struct OpenFiles {
    shares: DescriptorShares,
    /// Those that are open, and some that were closed since; the one looked at last is the last.
    open: Mutex<VecDeque<Weak<FileSlot>>>,
    leased: AtomicUsize,
}

impl OpenFiles {
    pub(super) fn new(shares: DescriptorShares) -> Arc<Self> {
        Arc::new(Self { shares, open: Mutex::default(), leased: AtomicUsize::new(0) })
    }

    /// How many files may be open, as far as is known without looking at each.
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
        self.make_room();
        Ok(file)
    }

    /// Closes files until there are no more than there may be; what is in use stays.
    fn make_room(&self) {
        while let Some(dirty) = self.close_down_to(self.shares.segments) {
            dirty.sync();
            if matches!(dirty.close(), Closing::Closed) {
                continue;
            }
            return;
        }
    }

    /// Closes files that were not used lately until `most` are open. If that does not suffice: one that would do if it was synced.
    fn close_down_to(&self, most: usize) -> Option<Arc<FileSlot>> {
        let mut open = self.open.lock();
        let mut dirty = None;
        // Once around takes the marks of use away, once more finds those that got none.
        for _ in 0..open.len() * 2 {
            if open.len() <= most {
                return None;
            }
            let weak = open.pop_front()?;
            let Some(slot) = weak.upgrade() else { continue };
            // Taken off before it is closed: whoever opens it again from then on puts it on the list again.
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

    /// The process has no descriptor left: closes half of the files that nobody uses. False where there is none. Waits for no disk.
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

    /// Leave to hand an open file to an answer that is written later. `None` while too many answers hold one, unless it is `needed`.
    pub(super) fn lease(self: &Arc<Self>, needed: bool) -> Option<Lease> {
        let leased = self.leased.fetch_add(1, Ordering::AcqRel);
        let lease = Lease(Arc::clone(self));
        (needed || leased < self.shares.answers).then_some(lease)
    }
}

/// Counts an open file that an answer holds; given back when dropped.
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
            assert!(((shares.segments + shares.answers + shares.clients) as u64) < limit);
        }
    }

    #[test]
    fn what_is_dirty_is_synced_before_it_is_closed_and_a_failure_is_remembered() {
        let sim = SimEnv::new(1);
        let files = OpenFiles::new(DescriptorShares { segments: 2, answers: 1, clients: 1 });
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
