//! The background task. A tick every second runs timed flushes, retention and checkpoints, removes deleted files and
//! closes idle ones. Compaction runs beside it, so that a pass of minutes delays nothing else. The work runs on
//! maintenance threads, of which compaction takes one. The task ends when the manager shuts down.

use std::sync::Arc;

use levada_env::time::{Duration, MissedTickBehavior, interval, sleep};
use levada_env::{Env, Instant, IoClass};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::buf_pool::BufPool;
use crate::checkpoint::{CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, SYNCED_FILE};
use crate::cleaner::Cleaned;
use crate::error::LogError;
use crate::load_dir::{ManagedDir, write_checkpoints};
use crate::partition_log::PartitionLog;
use crate::partition_table::PartitionTable;
use crate::tail_cache::TailCache;

const TICK: Duration = Duration::from_secs(1);
/// Ticks between checkpoints of the high watermarks, log start offsets and synced ends.
const OFFSETS_EVERY: u64 = 5;
/// The pause between two rounds of compaction.
pub(super) const CLEAN_EVERY: Duration = Duration::from_secs(15);
/// Ticks between checkpoints of the recovery points, and closing of idle files.
const RECOVERY_EVERY: u64 = 60;

/// Starts and stops the background task.
#[derive(Debug)]
pub(super) struct Background {
    maintenance: Arc<Maintenance>,
    task: Mutex<Option<JoinHandle<()>>>,
}

/// The state of the background task.
#[derive(Debug)]
struct Maintenance {
    env: Env,
    dirs: Arc<[ManagedDir]>,
    partitions: Arc<PartitionTable>,
    tail_cache: Arc<TailCache>,
    pool: Arc<BufPool>,
    retention_check: Duration,
    stop: watch::Sender<bool>,
}

impl Background {
    pub(super) fn new(
        env: &Env,
        dirs: &Arc<[ManagedDir]>,
        partitions: &Arc<PartitionTable>,
        tail_cache: &Arc<TailCache>,
        pool: &Arc<BufPool>,
        retention_check: Duration,
    ) -> Self {
        let maintenance = Maintenance {
            env: env.clone(),
            dirs: Arc::clone(dirs),
            partitions: Arc::clone(partitions),
            tail_cache: Arc::clone(tail_cache),
            pool: Arc::clone(pool),
            retention_check,
            stop: watch::Sender::new(false),
        };
        Self { maintenance: Arc::new(maintenance), task: Mutex::new(None) }
    }

    pub(super) fn start(&self) {
        let mut task = self.task.lock();
        if task.is_none() {
            *task = Some(tokio::spawn(run(Arc::clone(&self.maintenance))));
        }
    }

    /// Ends the task and waits for it.
    pub(super) async fn stop(&self) {
        self.maintenance.stop.send_replace(true);
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = task.await;
        }
    }
}

impl Maintenance {
    /// Called once a second. Frees cached memory once the node is idle.
    fn release_idle_memory(&self) {
        if self.tail_cache.release_if_idle() {
            self.pool.release();
            levada_env::memory::release_memory();
        }
    }
}

async fn run(maintenance: Arc<Maintenance>) {
    tokio::join!(compact(Arc::clone(&maintenance)), run_ticks(maintenance));
}

/// Runs rounds of compaction, without a pause while work remains.
async fn compact(maintenance: Arc<Maintenance>) {
    let mut stop = maintenance.stop.subscribe();
    let mut pause = CLEAN_EVERY;
    loop {
        tokio::select! {
            () = sleep(pause) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let work = {
            let maintenance = Arc::clone(&maintenance);
            move || maintenance.partitions.all().iter().fold(false, |more, log| compact_one(log) | more)
        };
        let round = levada_env::disk::run(&*maintenance.env.disk, IoClass::Maintenance, work);
        let ended = async {
            let _ = stop.wait_for(|stop| *stop).await;
            maintenance.dirs.iter().for_each(|dir| dir.shared.log_dir.cleaning.stop());
            std::future::pending::<()>().await;
        };
        let done = tokio::select! {
            done = round => done,
            () = ended => return,
        };
        if done.is_err() {
            tracing::error!("compaction pass failed");
        }
        pause = if done.unwrap_or(false) { Duration::ZERO } else { CLEAN_EVERY };
    }
}

/// Compacts a log if that is due. Returns true if more work remains.
fn compact_one(log: &PartitionLog) -> bool {
    if !log.config().compact {
        return false;
    }
    let cleaned = log.parts.cleaner.clean_if_due();
    let more = matches!(cleaned, Ok(Cleaned { more: true, .. }));
    report(log, "compaction", cleaned.map(|_| ()));
    more
}

async fn run_ticks(maintenance: Arc<Maintenance>) {
    let mut stop = maintenance.stop.subscribe();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_retention = maintenance.env.clock.now();
    let mut count = 0u64;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        count += 1;
        let now = maintenance.env.clock.now();
        let retention = now.duration_since(last_retention) >= maintenance.retention_check;
        if retention {
            last_retention = now;
        }
        let work = {
            let maintenance = Arc::clone(&maintenance);
            move || tick(&maintenance, count, retention, now)
        };
        if levada_env::disk::run(&*maintenance.env.disk, IoClass::Maintenance, work).await.is_err() {
            tracing::error!("log maintenance pass failed");
        }
    }
}

fn tick(maintenance: &Maintenance, count: u64, retention: bool, now: Instant) {
    for log in maintenance.partitions.all() {
        flush_if_due(&log, now);
        if retention || log.parts.retention.take_deferred() {
            enforce(&log);
        }
        if count.is_multiple_of(RECOVERY_EVERY) {
            release_idle_segments(&log);
        }
    }
    if count.is_multiple_of(OFFSETS_EVERY) {
        write_checkpoints(&maintenance.dirs, &[HIGH_WATERMARK_FILE, LOG_START_FILE, SYNCED_FILE]);
    }
    if count.is_multiple_of(RECOVERY_EVERY) {
        write_checkpoints(&maintenance.dirs, &[RECOVERY_POINT_FILE, CLEANER_FILE]);
    }
    for dir in maintenance.dirs.iter() {
        dir.shared.log_dir.empty_trash();
    }
    maintenance.release_idle_memory();
}

fn flush_if_due(log: &PartitionLog, now: Instant) {
    let flush_ms = log.config().flush_ms;
    if let Some(since) = log.parts.syncer.unflushed_since()
        && now.duration_since(since).as_millis() as i64 >= flush_ms
    {
        log.parts.syncer.request_sync(log.log_end_offset());
    }
}

fn enforce(log: &PartitionLog) {
    report(log, "retention", log.parts.retention.delete_old_segments().map(|_| ()));
    log.parts.writer.expire_producers();
}

/// Stores the indexes that were rebuilt for reads, then releases idle files and indexes.
fn release_idle_segments(log: &PartitionLog) {
    let segments = log.parts.segments.all();
    if let Some((_, closed)) = segments.split_last() {
        for segment in closed {
            match segment.sync_indexes() {
                // Reads work without the files, and the next run retries.
                Err(error) if LogError::is_full(&error) => {}
                Err(error) => drop(log.parts.context.write_failed("storing indexes", &error)),
                Ok(()) => {}
            }
            segment.release_if_idle();
        }
    }
}

fn report(log: &PartitionLog, what: &str, result: Result<(), LogError>) {
    match result {
        Ok(()) | Err(LogError::Closed | LogError::LogDirOffline { .. }) => {}
        // The directory logs a full disk once for all its partitions.
        Err(LogError::StorageFull { .. }) if log.log_dir().is_full() => {}
        Err(error) => tracing::warn!(partition = %log.topic_partition(), %error, "{what} failed"),
    }
}
