//! A partition's durable offsets, its unsynced files, and the callers that wait for durability.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use levada_env::Instant;
use levada_env::time::Duration;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::LogError;
use crate::segment::Segment;
use crate::sync::gather::Gather;

type Waiter = oneshot::Sender<Result<(), LogError>>;

/// The sync progress of one partition.
#[derive(Debug)]
pub(super) struct SyncState {
    inner: Mutex<SyncInner>,
    /// Held by the running sync.
    pub(super) serial: Mutex<()>,
    /// Decides when the next sync begins.
    pub(super) gather: Gather,
    /// Whether the partition's files are on the file system of its log directory. Checked on first use.
    pub(super) on_shared_file_system: OnceLock<bool>,
    /// Exclusive end of what is durable under the topic's policy.
    durable_end: AtomicI64,
    /// Exclusive end of what is on disk.
    flushed: AtomicI64,
}

/// The data and directory entries that a sync must cover.
#[derive(Debug)]
pub(super) struct Dirty {
    pub(super) generation: u64,
    /// The log end offset when the sync began.
    pub(super) target: i64,
    /// Whether the entries of the partition's directory need a sync.
    pub(super) entries: bool,
    /// Whether the partition's directory itself and its `partition.metadata` need a sync.
    pub(super) new_partition: bool,
    /// Closed segments whose index files are not durable.
    pub(super) rolled: Vec<Arc<Segment>>,
}

#[derive(Debug, Default)]
struct SyncInner {
    /// A sync was requested and has not ended.
    in_flight: bool,
    /// When it was requested.
    requested: Option<Instant>,
    /// The offset up to which a sync is requested.
    wanted: i64,
    /// Incremented by each truncation, which invalidates the syncs that began before it.
    generation: u64,
    waiters: BTreeMap<(i64, u64), Waiter>,
    next_waiter: u64,
    /// Entries of the partition's directory that are not durable.
    dir_dirty: bool,
    /// The partition's directory itself and its `partition.metadata` are not durable.
    new_partition: bool,
    /// Rolled segments whose index files are not durable.
    rolled: Vec<Arc<Segment>>,
    /// When the oldest record that is not flushed was written.
    unflushed_since: Option<Instant>,
}

impl SyncState {
    pub(super) fn new(end: i64, new_partition: bool) -> Self {
        let inner = SyncInner { dir_dirty: new_partition, new_partition, wanted: end, ..SyncInner::default() };
        Self {
            inner: Mutex::new(inner),
            serial: Mutex::new(()),
            gather: Gather::default(),
            on_shared_file_system: OnceLock::new(),
            durable_end: AtomicI64::new(end),
            flushed: AtomicI64::new(end),
        }
    }

    #[inline]
    pub(super) fn durable_end(&self) -> i64 {
        self.durable_end.load(Ordering::Acquire)
    }

    pub(super) fn flushed(&self) -> i64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Records a new segment, and the one that was closed for it, if any.
    pub(super) fn segment_rolled(&self, before: Option<Arc<Segment>>) {
        let mut inner = self.inner.lock();
        inner.dir_dirty = true;
        inner.rolled.extend(before);
    }

    /// When the oldest unflushed record was written.
    pub(super) fn unflushed_since(&self) -> Option<Instant> {
        self.inner.lock().unflushed_since
    }

    /// Takes what is dirty, for a sync that begins now.
    pub(super) fn take_dirty(&self, log_end: impl FnOnce() -> i64) -> Dirty {
        let mut inner = self.inner.lock();
        // Read the log end offset before taking the flags. A roll sets its flags before the log end moves into the new
        // segment. So for every segment below `target`, this sync covers its directory entry and its predecessor's
        // indexes.
        let target = log_end();
        inner.unflushed_since = None;
        Dirty {
            generation: inner.generation,
            target,
            entries: std::mem::take(&mut inner.dir_dirty),
            new_partition: std::mem::take(&mut inner.new_partition),
            rolled: std::mem::take(&mut inner.rolled),
        }
    }

    /// Restores the dirty flags of a sync that did not complete.
    pub(super) fn not_covered(&self, dirty: Dirty) {
        let mut inner = self.inner.lock();
        if inner.generation == dirty.generation {
            inner.dir_dirty |= dirty.entries;
            inner.new_partition |= dirty.new_partition;
            inner.rolled.splice(0..0, dirty.rolled);
        }
    }

    /// Records that everything below `target` is on disk. Returns false, and records nothing, if the log was truncated
    /// since `generation`.
    pub(super) fn flushed_to(&self, target: i64, generation: u64) -> bool {
        let inner = self.inner.lock();
        if inner.generation == generation {
            self.flushed.fetch_max(target, Ordering::AcqRel);
        }
        inner.generation == generation
    }

    /// Requests a sync up to `end`. Returns true if none is in flight, so that the caller must schedule one.
    pub(super) fn want(&self, end: i64, now: impl FnOnce() -> Instant) -> bool {
        let mut inner = self.inner.lock();
        inner.wanted = inner.wanted.max(end);
        if inner.in_flight {
            return false;
        }
        inner.in_flight = true;
        inner.requested = Some(now());
        true
    }

    /// How long ago the sync in flight was requested.
    pub(super) fn waited(&self, now: Instant) -> Duration {
        self.inner.lock().requested.map_or(Duration::ZERO, |requested| now.saturating_duration_since(requested))
    }

    /// Returns whether more must be synced after a successful sync. If not, no sync is in flight any more.
    pub(super) fn needs_another_sync(&self, now: Instant) -> bool {
        let mut inner = self.inner.lock();
        inner.in_flight &= inner.wanted > self.flushed();
        inner.requested = Some(now);
        inner.in_flight
    }

    /// Clears the in-flight flag after a failed sync.
    pub(super) fn none_in_flight(&self) {
        self.inner.lock().in_flight = false;
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.inner.lock().in_flight
    }

    /// Records that a write is not followed by a sync.
    pub(super) fn written_without_sync(&self, now: impl FnOnce() -> Instant) {
        self.inner.lock().unflushed_since.get_or_insert_with(now);
    }

    /// Advances the durable end and releases the waiters up to it. Returns whether it advanced.
    pub(super) fn advance_durable(&self, end: i64) -> bool {
        if self.durable_end.fetch_max(end, Ordering::AcqRel) >= end {
            return false;
        }
        for waiter in self.take_waiters(end) {
            let _ = waiter.send(Ok(()));
        }
        true
    }

    /// Waits until the durable end reaches `end_offset`. `check_usable` runs under the lock, so no waiter misses a close.
    pub(super) async fn wait_durable(
        &self,
        end_offset: i64,
        check_usable: impl FnOnce() -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        if self.durable_end() >= end_offset {
            return Ok(());
        }
        let (tx, rx) = oneshot::channel();
        let _registered = {
            let mut inner = self.inner.lock();
            if self.durable_end() >= end_offset {
                return Ok(());
            }
            check_usable()?;
            inner.next_waiter += 1;
            let key = (end_offset, inner.next_waiter);
            inner.waiters.insert(key, tx);
            Registered { sync: self, key }
        };
        rx.await.unwrap_or(Err(LogError::Closed))
    }

    fn take_waiters(&self, upto: i64) -> Vec<Waiter> {
        let mut inner = self.inner.lock();
        let later = inner.waiters.split_off(&(upto, u64::MAX));
        std::mem::replace(&mut inner.waiters, later).into_values().collect()
    }

    /// Fails all waiters, because the log is closed or its directory is offline.
    pub(super) fn fail_waiters(&self, error: &LogError) {
        for waiter in self.take_waiters(i64::MAX) {
            let _ = waiter.send(Err(error.clone()));
        }
    }

    /// Lowers the durable offsets to `end` after a truncation, and fails the waiters above it.
    pub(super) fn truncated(&self, end: i64, error: &LogError) {
        let failed = {
            let mut inner = self.inner.lock();
            inner.generation += 1;
            inner.wanted = inner.wanted.min(end);
            self.durable_end.fetch_min(end, Ordering::AcqRel);
            self.flushed.fetch_min(end, Ordering::AcqRel);
            inner.waiters.split_off(&(end, u64::MAX))
        };
        for waiter in failed.into_values() {
            let _ = waiter.send(Err(error.clone()));
        }
    }

    /// Records that the log was emptied and now starts at `end`. Nothing below that offset needs a sync.
    pub(super) fn restarted(&self, end: i64) {
        self.flushed.fetch_max(end, Ordering::AcqRel);
        self.durable_end.fetch_max(end, Ordering::AcqRel);
    }
}

/// Removes a waiter from the list when its future is dropped.
struct Registered<'a> {
    sync: &'a SyncState,
    key: (i64, u64),
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.sync.inner.lock().waiters.remove(&self.key);
    }
}
