//! Schedules the syncs of a log directory: each file individually, or all waiting files with one `syncfs`.
//!
//! A dirty file is synced at once and individually while fewer than `min_files` are being synced. Beyond that, files
//! wait, and one `syncfs` serves them all while the next ones gather. When fewer than `min_files` are waiting, they are
//! synced individually again. The number of threads and jobs does not grow with the number of partitions.
//!
//! A `syncfs` also writes unrelated dirty data on the file system. `pace` detects when that makes it slower.

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_env::disk::FileSystem;
use levada_env::time::Duration;
use levada_env::{Env, Instant, IoClass};
use parking_lot::{Mutex, MutexGuard};

use crate::error::LogError;
use crate::log_dir::LogDir;
use crate::sync::gather::Gather;
use crate::sync::job::{Covered, SyncJob};
use crate::sync::pace::{Pace, SyncStrategy};

/// Up to this many individual syncs may block their threads to gather appends. More would delay other work.
const MAY_HOLD: usize = 4;
/// A job yields its thread after this many consecutive syncs.
const ROUNDS: usize = 16;
/// How long after a `syncfs` new requests wait for another one.
const EXPECTED: Duration = super::gather::LONGEST;

/// The sync scheduler of one log directory.
#[derive(Debug)]
pub(crate) struct SyncQueue {
    env: Env,
    log_dir: Arc<LogDir>,
    shared: Option<Syncfs>,
    state: Mutex<QueueState>,
}

/// The state for `syncfs`, where it is enabled and supported.
#[derive(Debug)]
struct Syncfs {
    file_system: Arc<dyn FileSystem>,
    min_files: usize,
    gather: Gather,
    pace: Mutex<Pace>,
}

#[derive(Debug, Default)]
struct QueueState {
    /// The partitions that wait for the next `syncfs`.
    waiting: Vec<Arc<SyncJob>>,
    /// The number of partitions being synced individually.
    alone: usize,
    /// The job that syncs the file system has been submitted and has not ended.
    running: bool,
    /// When a `syncfs` last covered at least `min_files` files.
    served: Option<Instant>,
}

impl QueueState {
    fn expects_more(&self, env: &Env) -> bool {
        self.served.is_some_and(|at| env.clock.now().duration_since(at) < EXPECTED)
    }
}

impl SyncQueue {
    /// The queue of a log directory in which nothing has been written yet. `min_files` is `log.syncfs.min.files`.
    pub(crate) fn open(env: &Env, log_dir: &Arc<LogDir>, min_files: usize) -> Self {
        let shared = if min_files == 0 { None } else { Syncfs::open(env, log_dir.path(), min_files) };
        Self { env: env.clone(), log_dir: Arc::clone(log_dir), shared, state: Mutex::default() }
    }

    /// Records written batches whose acknowledgement waits for a sync.
    pub(super) fn written(&self, batches: u64) {
        if let Some(shared) = &self.shared {
            shared.gather.written(batches);
        }
    }

    /// Records bytes whose acknowledgement does not wait for a sync.
    pub(super) fn written_without_sync(&self, bytes: u64) {
        let Some(shared) = &self.shared else { return };
        shared.pace.lock().written_without_sync(bytes, || self.env.clock.now());
    }

    /// Schedules a sync of a partition that has none in flight.
    pub(super) fn request(self: &Arc<Self>, log: &Arc<SyncJob>) {
        let min_files = self.shared_by(log).map(|shared| shared.min_files);
        let mut state = self.state.lock();
        let together = min_files
            .is_some_and(|min_files| state.running || state.alone + 1 >= min_files || state.expects_more(&self.env));
        if together {
            self.wait_for_others(state, log);
        } else {
            state.alone += 1;
            drop(state);
            self.submit_alone(log);
        }
    }

    /// The `syncfs` state, if it covers `log` and is currently the faster strategy.
    fn shared_by(&self, log: &SyncJob) -> Option<&Syncfs> {
        let shared = self.shared.as_ref()?;
        (shared.holds(log) && shared.is_faster(&self.env)).then_some(shared)
    }

    /// Whether a partition's job may briefly block its thread.
    fn may_hold_a_thread(&self) -> bool {
        self.state.lock().alone <= MAY_HOLD
    }

    /// Records an individual sync.
    fn covered_alone(&self, batches: u64) {
        self.log_dir.count_sync_alone();
        if let Some(shared) = &self.shared {
            shared.gather.covered_elsewhere(batches);
        }
    }

    /// Records that an individual sync finished `waited` after it was requested.
    fn durable_alone(&self, waited: Duration) {
        let Some(shared) = &self.shared else { return };
        // With few files there is nothing to compare.
        if self.state.lock().alone >= shared.min_files {
            shared.pace.lock().durable(SyncStrategy::Apart, 1, waited, self.env.clock.now());
        }
    }

    /// Records that a partition's individual sync job has ended.
    fn alone_ended(&self) {
        self.state.lock().alone -= 1;
    }

    /// Moves a partition with more to sync to the running `syncfs` job, if there is one. Returns whether it did.
    fn moved_together(self: &Arc<Self>, log: &Arc<SyncJob>) -> bool {
        if self.shared_by(log).is_none() {
            return false;
        }
        let mut state = self.state.lock();
        if !state.running {
            return false;
        }
        state.alone -= 1;
        self.wait_for_others(state, log);
        true
    }

    /// The partitions for the next `syncfs`. Returns `None` after scheduling them individually instead.
    fn take_batch(self: &Arc<Self>, shared: &Syncfs) -> Option<Vec<Arc<SyncJob>>> {
        let mut state = self.state.lock();
        let batch = std::mem::take(&mut state.waiting);
        if !batch.is_empty() && batch.len() + state.alone >= shared.min_files && shared.is_faster(&self.env) {
            return Some(batch);
        }
        state.running = false;
        state.served = None;
        state.alone += batch.len();
        drop(state);
        for log in &batch {
            self.submit_alone(log);
        }
        None
    }

    /// Removes and returns the waiting partitions, after a panic.
    fn abandon(&self) -> Vec<Arc<SyncJob>> {
        std::mem::take(&mut self.state.lock().waiting)
    }

    /// Requeues `again` after a `syncfs`. Returns whether any partition waits for the next one.
    fn next_waits(&self, again: Vec<Arc<SyncJob>>) -> bool {
        let mut state = self.state.lock();
        state.served = Some(self.env.clock.now());
        state.waiting.extend(again);
        state.running = !state.waiting.is_empty();
        state.running
    }

    /// Syncs one partition on the calling disk thread.
    pub(super) fn sync_alone(&self, log: &SyncJob) -> Result<(), LogError> {
        log.sync_once(|batches| self.covered_alone(batches))
    }

    /// The job that syncs one partition individually, on a disk thread.
    fn run_alone(self: &Arc<Self>, log: &Arc<SyncJob>) {
        let _guard = PanicGuard(self, std::slice::from_ref(log));
        for _ in 0..ROUNDS {
            if self.may_hold_a_thread() {
                log.state.gather.wait(&self.env);
            }
            if let Err(error) = self.sync_alone(log) {
                if error.is_shortage() {
                    // Waiters keep waiting: the records are written, and a descriptor will become available.
                    break;
                }
                log.sync_ended(&error);
                self.alone_ended();
                return;
            }
            let now = self.env.clock.now();
            self.durable_alone(log.state.waited(now));
            if !log.state.needs_another_sync(now) {
                self.alone_ended();
                return;
            }
            if self.moved_together(log) {
                return;
            }
        }
        self.submit_alone(log);
    }

    fn submit_alone(self: &Arc<Self>, log: &Arc<SyncJob>) {
        let (queue, log) = (Arc::clone(self), Arc::clone(log));
        self.env.disk.submit(IoClass::Sync, Box::new(move || queue.run_alone(&log)));
    }

    /// Queues `log` for the next `syncfs`.
    fn wait_for_others(self: &Arc<Self>, mut state: MutexGuard<'_, QueueState>, log: &Arc<SyncJob>) {
        state.waiting.push(Arc::clone(log));
        if !std::mem::replace(&mut state.running, true) {
            drop(state);
            self.submit_together();
        }
    }

    fn submit_together(self: &Arc<Self>) {
        let queue = Arc::clone(self);
        self.env.disk.submit(IoClass::Sync, Box::new(move || queue.run_together()));
    }

    /// The job that syncs the file system, on a disk thread.
    fn run_together(self: &Arc<Self>) {
        let Some(shared) = &self.shared else { return };
        for _ in 0..ROUNDS {
            shared.gather.wait(&self.env);
            let Some(batch) = self.take_batch(shared) else { return };
            let _guard = PanicGuard(self, &batch);
            self.sync_together(shared, &batch);
            let again: Vec<_> =
                batch.iter().filter(|log| log.state.needs_another_sync(self.env.clock.now())).map(Arc::clone).collect();
            if !self.next_waits(again) {
                return;
            }
        }
        self.submit_together();
    }

    /// Runs one `syncfs`, and marks as durable everything that was written to these partitions before it began.
    fn sync_together(&self, shared: &Syncfs, batch: &[Arc<SyncJob>]) {
        let clock = &self.env.clock;
        let mut parts: Vec<(&Arc<SyncJob>, Covered<'_>)> = Vec::with_capacity(batch.len());
        for log in batch {
            match log.cover_together() {
                Some(Ok(covered)) => parts.push((log, covered)),
                Some(Err(error)) => log.sync_ended(&error),
                // Another sync of this partition is running. Writes that it does not cover stay requested for the next
                // round.
                None => {}
            }
        }
        let began = clock.now();
        // Sync only after capturing the covered offsets, so that all covered data was written before the sync began.
        let synced = shared.file_system.sync();
        let ended = clock.now();
        let batches = parts.iter().map(|(_, covered)| covered.batches()).sum();
        shared.gather.ended(batches, began, ended);
        let waited = parts.iter().map(|(log, _)| log.state.waited(ended)).sum();
        {
            let mut pace = shared.pace.lock();
            pace.durable(SyncStrategy::Together, parts.len() as u32, waited, ended);
            pace.synced_together(ended.duration_since(began), ended);
        }
        self.log_dir.count_sync_together(parts.len() as u64);
        // Partitions with closed segments need more work, and must not delay the others.
        parts.sort_by_key(|(_, covered)| covered.has_closed_segments());
        for (log, covered) in parts {
            log.state.gather.ended(covered.batches(), began, ended);
            let outcome = match &synced {
                Ok(()) => log.synced_together(covered),
                Err(error) => Err(self.log_dir.fail("syncfs", error)),
            };
            if let Err(error) = outcome
                && !error.is_shortage()
            {
                log.sync_ended(&error);
            }
        }
    }
}

impl Syncfs {
    fn open(env: &Env, dir: &Path, min_files: usize) -> Option<Self> {
        match env.disk.file_system(dir) {
            Ok(file_system) => Some(Self { file_system, min_files, gather: Gather::default(), pace: Mutex::default() }),
            Err(error) => {
                tracing::debug!(log_dir = %dir.display(), %error, "syncfs is not used, each file is synced individually");
                None
            }
        }
    }

    /// Whether `syncfs` is currently the faster strategy. Always true if `min_files` is 1.
    fn is_faster(&self, env: &Env) -> bool {
        self.min_files == 1 || self.pace.lock().strategy(|| env.clock.now()) == SyncStrategy::Together
    }

    /// Whether the partition is on this file system. Its directory may be the mount point of another one.
    fn holds(&self, log: &SyncJob) -> bool {
        *log.state.on_shared_file_system.get_or_init(|| self.file_system.holds(&log.context().dir).unwrap_or(false))
    }
}

/// Takes the log directory offline if a sync job panics, so that no caller hangs and nothing counts as synced.
struct PanicGuard<'a>(&'a SyncQueue, &'a [Arc<SyncJob>]);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let failed = self.0.log_dir.fail("sync", &io::Error::other("the sync thread panicked"));
            for log in self.1.iter().chain(&self.0.abandon()) {
                log.state.fail_waiters(&failed);
            }
        }
    }
}
