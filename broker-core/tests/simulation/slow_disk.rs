//! A simulated disk whose syncs can be slow.

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_env::disk::{DirEntry, DiskLock, FileSystem, Gate, Job, Metadata, Relief};
use levada_env::sim::SimDisk;
use levada_env::time::{Duration, sleep};
use levada_env::{Disk, DiskFile, IoClass, OpenOptions};
use parking_lot::Mutex;

/// Delays each job that syncs records or the metadata log.
#[derive(Debug)]
pub(crate) struct SlowDisk {
    pub disk: Arc<SimDisk>,
    pub sync_time: Arc<Mutex<Duration>>,
}

impl Disk for SlowDisk {
    fn submit(&self, class: IoClass, job: Job) {
        let (disk, sync_time) = (self.disk.clone(), *self.sync_time.lock());
        if sync_time.is_zero() || !matches!(class, IoClass::Sync | IoClass::Consensus) {
            return disk.submit(class, job);
        }
        tokio::spawn(async move {
            sleep(sync_time).await;
            disk.submit(class, job);
        });
    }

    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path, options)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }

    fn available_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.available_space(path)
    }

    fn lock_exclusive(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock_exclusive(path)
    }

    fn file_system(&self, dir: &Path) -> io::Result<Arc<dyn FileSystem>> {
        self.disk.file_system(dir)
    }

    fn set_relief(&self, relief: Relief) {
        self.disk.set_relief(relief);
    }

    fn wait_at(&self, gate: &Gate, limit: Duration) {
        self.disk.wait_at(gate, limit);
    }
}
