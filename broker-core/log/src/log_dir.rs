//! A log directory: its lock, its identity, its health, its free space.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use levada_env::disk::{DiskLock, FileKind};
use levada_env::process::is_out_of_descriptors;
use levada_env::time::Duration;
use levada_env::{Env, Instant, IoClass};
use parking_lot::{Mutex, RwLock};

use crate::byte_budget::ByteBudget;
use crate::cleaner_control::CleanerControl;
use crate::config::LogConfig;
use crate::error::LogError;
use crate::options::LogManagerOptions;
use crate::space_log::SpaceLog;
use crate::synced_ends::SyncedEnds;
use crate::topic_partition::TopicPartition;
use crate::trash::Trash;

/// Free space is checked again after at most this many appended bytes.
const RECHECK_BYTES: i64 = 64 << 20;
/// A lack of space closes no segment that is smaller than this.
const MIN_SEGMENT_LIMIT: u64 = 4 << 20;
/// The interval between checks of a full disk.
const RECHECK_FULL: Duration = Duration::from_millis(200);

/// The divisor for the part of the disk reserve that only the metadata log may use.
const METADATA_RESERVE_DIVISOR: u64 = 4;

/// How long the disk counts as full after a rejected write, whatever free space the system reports.
const FULL_AFTER_REJECTION: Duration = Duration::from_secs(5);

/// Internal topics get an additional append queue, whose size is the ordinary one's divided by this.
const RESERVED_QUEUE: usize = 4;

/// The directory suffix of a deleted partition.
pub(super) const DELETE_SUFFIX: &str = "-delete";

/// The suffix of a directory that belongs to no known topic. It is left for the operator.
pub(super) const STRAY_SUFFIX: &str = "-stray";

/// The syncs of a log directory, by kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncCounts {
    /// Syncs of a single partition.
    pub alone: u64,
    /// Syncs of the whole file system.
    pub together: u64,
    /// Partition syncs that the file system syncs replaced.
    pub covered: u64,
}

/// Returns the first offset that the node's own sinks still need in a partition, given its topic and number, or
/// `i64::MAX`. The default retention keeps the records from there on. It is called on disk threads, and must not block.
pub type RecordHold = Arc<dyn Fn(&str, i32) -> i64 + Send + Sync>;

/// Notifies the directory's partitions that it is offline, with the cause.
type OfflineListener = Box<dyn Fn(&str) + Send + Sync>;
/// Writes the directory's recovery points.
type Checkpointer = Box<dyn Fn(CheckpointScope<'_>) + Send + Sync>;

/// What a checkpoint outside of the schedule must cover.
#[derive(Debug, Clone, Copy)]
pub(super) enum CheckpointScope<'a> {
    /// The current offsets of all partitions.
    All,
    /// This partition now ends at the given offset, so nothing on disk may refer to a later one.
    Truncated(&'a TopicPartition, i64),
}

/// A log directory, shared by its partitions.
pub struct LogDir {
    path: Arc<PathBuf>,
    /// The index among the node's log directories, which selects the append thread.
    pub(super) lane: u16,
    env: Env,
    /// Bytes reserved for internal topics and the metadata log.
    reserve: u64,
    /// Cached free bytes minus what was appended since; may go negative.
    available: AtomicI64,
    /// The free bytes at the last check.
    last_free: AtomicU64,
    /// When free space was last checked, and whether the disk was full.
    checked: Mutex<Option<(Instant, bool)>>,
    offline: RwLock<Option<Arc<str>>>,
    offline_listener: OnceLock<OfflineListener>,
    rejected: AtomicU64,
    /// Append jobs that have ended.
    append_jobs: AtomicU64,
    /// When a write was last rejected for lack of space.
    last_rejected: Mutex<Option<Instant>>,
    space_log: Mutex<SpaceLog>,
    /// The byte budget for queued batches of ordinary topics. `reserved_queue` is the budget for topics that may use
    /// the disk reserve.
    queue: ByteBudget,
    reserved_queue: ByteBudget,
    pub(super) cleaning: CleanerControl,
    pub(super) synced_ends: SyncedEnds,
    hold: RwLock<RecordHold>,
    trash: Mutex<Trash>,
    syncs_alone: AtomicU64,
    syncs_together: AtomicU64,
    syncs_covered: AtomicU64,
    checkpointer: OnceLock<Checkpointer>,
    lock: Mutex<Option<Box<dyn DiskLock>>>,
}

impl fmt::Debug for LogDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogDir").field("path", &self.path).field("offline", &self.offline).finish_non_exhaustive()
    }
}

impl LogDir {
    pub(super) fn new(
        env: Env,
        path: PathBuf,
        lane: u16,
        options: &LogManagerOptions,
        lock: Option<Box<dyn DiskLock>>,
    ) -> Self {
        let held_from = if options.awaits_hold { 0 } else { i64::MAX };

        Self {
            synced_ends: SyncedEnds::new(&env.disk, &path),
            path: Arc::new(path),
            lane,
            env,
            reserve: options.reserve_bytes,
            queue: ByteBudget::new(options.append_queue_bytes),
            reserved_queue: ByteBudget::new((options.append_queue_bytes / RESERVED_QUEUE).max(1 << 20)),
            available: AtomicI64::new(0),
            last_free: AtomicU64::new(u64::MAX),
            checked: Mutex::new(None),
            offline: RwLock::new(None),
            offline_listener: OnceLock::new(),
            rejected: AtomicU64::new(0),
            append_jobs: AtomicU64::new(0),
            last_rejected: Mutex::new(None),
            space_log: Mutex::default(),
            cleaning: CleanerControl::new(options.cleaner_bytes),
            hold: RwLock::new(Arc::new(move |_, _| held_from)),
            trash: Mutex::default(),
            syncs_alone: AtomicU64::new(0),
            syncs_together: AtomicU64::new(0),
            syncs_covered: AtomicU64::new(0),
            checkpointer: OnceLock::new(),
            lock: Mutex::new(lock),
        }
    }

    /// Its path.
    pub fn path(&self) -> &Arc<PathBuf> {
        &self.path
    }

    /// The cause, if the directory is offline.
    pub fn offline_cause(&self) -> Option<Arc<str>> {
        self.offline.read().clone()
    }

    /// Sets the listener that is called once when the directory goes offline. It runs on the disk thread that saw the
    /// failure, under any partition locks that this thread holds.
    pub(super) fn set_offline_listener(&self, listener: OfflineListener) {
        let _ = self.offline_listener.set(listener);
    }

    pub(super) fn check_online(&self) -> Result<(), LogError> {
        match self.offline_cause() {
            Some(cause) => Err(LogError::LogDirOffline { cause }),
            None => Ok(()),
        }
    }

    /// Takes the directory offline. A failed fsync may have lost data, and a retry would hide that. Only a restart,
    /// which verifies the logs, brings the directory back.
    pub(super) fn fail(&self, operation: &str, error: &io::Error) -> LogError {
        let mut offline = self.offline.write();
        if let Some(cause) = offline.as_ref() {
            return LogError::LogDirOffline { cause: Arc::clone(cause) };
        }
        let cause: Arc<str> = format!("{operation} failed in {}: {error}", self.path.display()).into();
        *offline = Some(Arc::clone(&cause));
        drop(offline);
        self.queue.close();
        self.reserved_queue.close();
        tracing::error!(log_dir = %self.path.display(), %cause, "log directory is offline until restart");
        if let Some(listener) = self.offline_listener.get() {
            listener(&cause);
        }
        LogError::LogDirOffline { cause }
    }

    /// Whether records of ordinary topics are rejected for lack of space.
    pub fn is_full(&self) -> bool {
        let now = self.env.clock.now();
        let lately = self.last_rejected.lock().is_some_and(|at| now.duration_since(at) < FULL_AFTER_REJECTION);
        lately || self.env.disk.available_space(&self.path).is_ok_and(|free| free < self.reserve)
    }

    pub(super) fn set_hold(&self, hold: RecordHold) {
        *self.hold.write() = hold;
    }

    /// The offset from which `retention.ms` deletes nothing in a partition. A full disk holds no record, even if the
    /// holder has stalled.
    pub(super) fn held_from(&self, partition: &TopicPartition, config: &LogConfig) -> i64 {
        if !config.has_default_retention || config.internal {
            return i64::MAX;
        }

        let hold = Arc::clone(&self.hold.read());
        let offset = hold(partition.topic(), partition.partition());
        if offset == i64::MAX || self.is_full() { i64::MAX } else { offset }
    }

    /// Checks for a full disk on the directory's append thread, so it does not return while a write hangs.
    pub async fn probe_is_full(self: Arc<Self>) -> bool {
        let (disk, class) = (self.env.disk.clone(), IoClass::Append { lane: self.lane });
        levada_env::disk::run(&*disk, class, move || self.is_full()).await.unwrap_or(false)
    }

    /// The number of finished append jobs. If it grows while a probe waits, the probe is queued and the disk is not
    /// hung.
    pub fn append_jobs(&self) -> u64 {
        self.append_jobs.load(Ordering::Relaxed)
    }

    pub(super) fn count_append_job(&self) {
        self.append_jobs.fetch_add(1, Ordering::Relaxed);
    }

    /// Fails unless `bytes` more may be written. Ordinary topics cannot use the reserve, and internal topics cannot use
    /// its last part. A transaction's marker counts as internal: until it is written, no consumer can advance, and so
    /// nothing can be trimmed.
    pub(super) fn admit(&self, bytes: usize, config: &LogConfig, is_marker: bool) -> Result<(), LogError> {
        let is_internal = config.internal || is_marker;
        let floor = match config {
            LogConfig { metadata: true, .. } => 0,
            _ if is_internal => (self.reserve / METADATA_RESERVE_DIVISOR) as i64,
            _ => self.reserve as i64,
        };
        let left = self.available.fetch_sub(bytes as i64, Ordering::Relaxed) - bytes as i64;
        if left >= floor {
            return Ok(());
        }
        // The allowance is used up or unknown. A full disk is not checked on every append.
        let mut checked = self.checked.lock();
        let now = self.env.clock.now();
        let found_full_lately = checked.is_some_and(|(at, full)| full && now.duration_since(at) < RECHECK_FULL);
        if !found_full_lately && let Ok(free) = self.env.disk.available_space(&self.path) {
            self.last_free.store(free, Ordering::Relaxed);
            let free = i64::try_from(free).unwrap_or(i64::MAX);
            // Only part of the free space is granted before the next check, since others write to the disk too.
            let allowance = free.min(self.reserve as i64 + RECHECK_BYTES + bytes as i64);
            self.available.store(allowance - bytes as i64, Ordering::Relaxed);
            let fits = allowance - bytes as i64 >= floor;
            *checked = Some((now, !fits));
            if fits {
                if !is_internal && self.space_log.lock().admits_recovery(now) {
                    tracing::info!(dir = %self.path.display(), "disk space is available again; accepting records");
                }
                return Ok(());
            }
        }
        self.available.fetch_add(bytes as i64, Ordering::Relaxed);
        Err(self.storage_full())
    }

    /// The largest segment that suits the free space. Only whole segments are deleted, so one that filled the disk could
    /// not be freed while a single record in it is needed.
    pub(super) fn segment_limit(&self) -> u64 {
        (self.last_free.load(Ordering::Relaxed) / 4).max(MIN_SEGMENT_LIMIT)
    }

    /// The append queue budget for internal or for ordinary topics.
    pub(super) fn queue_share(&self, internal: bool) -> &ByteBudget {
        if internal { &self.reserved_queue } else { &self.queue }
    }

    /// Bytes of batches that wait to be written.
    pub fn queued_bytes(&self) -> usize {
        self.queue.used() + self.reserved_queue.used()
    }

    /// Fails unless a file of `bytes` may be written beside the one that it will replace. Internal topics may use half
    /// of the reserve, since this shrinks them; the other half is left for their appends. Call
    /// [`LogDir::space_changed`] afterwards.
    pub(super) fn admit_rewrite(&self, bytes: u64, internal: bool) -> Result<(), LogError> {
        let floor = if internal { self.reserve / 2 } else { self.reserve };
        match self.env.disk.available_space(&self.path) {
            Ok(free) if free < bytes.saturating_add(floor) => {
                Err(LogError::StorageFull { dir: Arc::clone(&self.path) })
            }
            Ok(free) => {
                // Concurrent appends may use the remainder.
                let left = i64::try_from(free - bytes).unwrap_or(i64::MAX);
                self.available.fetch_min(left, Ordering::Relaxed);
                Ok(())
            }
            Err(_) => Ok(()),
        }
    }

    /// Makes the next append check the free space, after files were added or removed.
    pub(super) fn space_changed(&self) {
        self.available.store(0, Ordering::Relaxed);
        *self.checked.lock() = None;
    }

    /// Notes a write that has found no space, and returns whether to log it.
    pub(super) fn admits_full_warning(&self) -> bool {
        self.space_log.lock().admits_warning(self.env.clock.now())
    }

    pub(super) fn storage_full(&self) -> LogError {
        let rejected = self.rejected.fetch_add(1, Ordering::Relaxed) + 1;
        *self.last_rejected.lock() = Some(self.env.clock.now());
        if self.admits_full_warning() {
            let (dir, reserve) = (self.path.display(), self.reserve);
            tracing::warn!(
                %dir, reserve, "refused" = rejected,
                "no disk space left except the reserve; records are rejected until space is freed. Enlarge the \
                 disk, or set topic.trim.consumed=true on the source connectors"
            );
        }
        LogError::StorageFull { dir: Arc::clone(&self.path) }
    }

    /// Handles a failed write or directory operation. A full disk and too many open files are transient; anything else
    /// takes the directory offline.
    pub(super) fn write_failed(&self, operation: &str, error: &io::Error) -> LogError {
        if LogError::is_full(error) {
            return self.storage_full();
        }
        if is_out_of_descriptors(error) {
            tracing::warn!(operation, %error, "too many open files; raise the limit of open files (ulimit -n)");
            let code = error.raw_os_error().unwrap_or_default();
            return LogError::io("opening a file")(io::Error::from_raw_os_error(code));
        }
        self.fail(operation, error)
    }

    /// The number of syncs so far, by kind.
    pub fn sync_counts(&self) -> SyncCounts {
        let [alone, together, covered] =
            [&self.syncs_alone, &self.syncs_together, &self.syncs_covered].map(|count| count.load(Ordering::Relaxed));
        SyncCounts { alone, together, covered }
    }

    pub(super) fn count_sync_alone(&self) {
        self.syncs_alone.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts one `syncfs` that covered `partitions` partitions.
    pub(super) fn count_sync_together(&self, partitions: u64) {
        self.syncs_together.fetch_add(1, Ordering::Relaxed);
        self.syncs_covered.fetch_add(partitions, Ordering::Relaxed);
    }

    /// A unique name for the directory of a partition that is deleted or set aside.
    pub(super) fn name_aside(&self, partition: &TopicPartition, suffix: &str) -> PathBuf {
        let suffix = format!("-{}.{:016x}{suffix}", partition.partition(), self.env.rng.next_u64());
        // A file name has at most 255 bytes; topic names are ASCII.
        let topic: String = partition.topic().chars().take(255 - suffix.len()).collect();
        self.path.join(format!("{topic}{suffix}"))
    }

    /// The number of writes rejected for lack of space.
    pub fn rejected_writes(&self) -> u64 {
        self.rejected.load(Ordering::Relaxed)
    }

    pub(super) fn set_checkpointer(&self, checkpointer: Checkpointer) {
        let _ = self.checkpointer.set(checkpointer);
    }

    /// Writes the recovery points now, on the calling disk thread. Call it before deleting files that recovery would
    /// report as lost.
    pub(super) fn checkpoint_now(&self) {
        self.checkpoint(CheckpointScope::All);
    }

    /// Writes the checkpoints that `scope` needs, on the calling disk thread.
    pub(super) fn checkpoint(&self, scope: CheckpointScope<'_>) {
        if let Some(checkpointer) = self.checkpointer.get() {
            checkpointer(scope);
        }
    }

    /// Unlocks the directory for another process or a new manager. Nothing may be written afterwards.
    pub(super) fn release(&self) {
        *self.lock.lock() = None;
    }

    /// Schedules files or directories for removal at `at`.
    pub(super) fn remove_later(&self, paths: Vec<PathBuf>, at: Instant) {
        let mut trash = self.trash.lock();
        for path in paths {
            trash.add(path, at);
        }
    }

    /// Removes the deleted files whose delay has expired, or all of them if the disk is full. Files that cannot be
    /// removed are left for the next start.
    pub(super) fn empty_trash(&self) {
        if self.trash.lock().is_empty() {
            return;
        }
        let at_once = if self.is_full() { Duration::from_secs(1 << 30) } else { Duration::ZERO };
        let due = self.trash.lock().due(self.env.clock.now() + at_once);
        for path in due {
            let removed = match self.env.disk.metadata(&path) {
                Ok(found) if found.kind == FileKind::Dir => self.env.disk.remove_dir_all(&path),
                Ok(_) => self.env.disk.remove_file(&path),
                Err(_) => continue,
            };
            if let Err(error) = removed {
                tracing::warn!(path = %path.display(), %error, "cannot remove a deleted file");
            }
        }
        self.space_changed();
    }
}
