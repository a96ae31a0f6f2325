//! The manager's background task: timed flushes, retention, checkpoints, removal of deleted files, idle files closed, with a tick a second;
//! and beside that compaction, whose passes may take minutes and hold up nothing else. Work is done on maintenance threads, of which
//! compaction takes one. The task ends when the manager stops.

use std::sync::Arc;

use levada_env::time::{Duration, MissedTickBehavior, interval, sleep};
use levada_env::{Instant, IoClass};

use super::checkpoint::{CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE};
use super::cleaner::Cleaned;
use super::{LogError, LogManager, PartitionLog};

const TICK: Duration = Duration::from_secs(1);
/// Ticks between checkpoints of the high watermarks and log start offsets.
const OFFSETS_EVERY: u64 = 5;
/// Between two rounds of compaction.
pub(super) const CLEAN_EVERY: Duration = Duration::from_secs(15);
/// Ticks between checkpoints of the recovery points, and closing of idle files.
const RECOVERY_EVERY: u64 = 60;

pub(super) async fn run(manager: Arc<LogManager>) {
    tokio::join!(compact(Arc::clone(&manager)), tick_along(manager));
}

/// Rounds of compaction, without a pause while one leaves something over.
async fn compact(manager: Arc<LogManager>) {
    let mut stop = manager.stop.subscribe();
    let mut pause = CLEAN_EVERY;
    loop {
        tokio::select! {
            () = sleep(pause) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let work = {
            let manager = Arc::clone(&manager);
            move || manager.partitions().iter().fold(false, |more, log| compact_one(log) | more)
        };
        let round = levada_env::disk::run(&*manager.env.disk, IoClass::Maintenance, work);
        let ended = async {
            let _ = stop.wait_for(|stop| *stop).await;
            manager.dirs.iter().for_each(|dir| dir.context.log_dir.cleaning.stop());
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

/// One pass over a log where it is due. True if it has more to do.
fn compact_one(log: &PartitionLog) -> bool {
    if !log.config().compact {
        return false;
    }
    let cleaned = log.inner.clean_if_due();
    let more = matches!(cleaned, Ok(Cleaned { more: true, .. }));
    report(log, "compaction", cleaned.map(|_| ()));
    more
}

async fn tick_along(manager: Arc<LogManager>) {
    let mut stop = manager.stop.subscribe();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_retention = manager.env.clock.now();
    let mut count = 0u64;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        count += 1;
        let now = manager.env.clock.now();
        let retention = now.duration_since(last_retention) >= manager.options.retention_check;
        if retention {
            last_retention = now;
        }
        let work = {
            let manager = Arc::clone(&manager);
            move || tick(&manager, count, retention, now)
        };
        if levada_env::disk::run(&*manager.env.disk, IoClass::Maintenance, work).await.is_err() {
            tracing::error!("log maintenance pass failed");
        }
    }
}

fn tick(manager: &Arc<LogManager>, count: u64, retention: bool, now: Instant) {
    for log in manager.partitions() {
        flush_if_due(&log, now);
        if retention {
            enforce(&log);
        }
        if count.is_multiple_of(RECOVERY_EVERY) {
            upkeep(&log);
        }
    }
    if count.is_multiple_of(OFFSETS_EVERY) {
        manager.write_checkpoints(&[HIGH_WATERMARK_FILE, LOG_START_FILE]);
    }
    if count.is_multiple_of(RECOVERY_EVERY) {
        manager.write_checkpoints(&[RECOVERY_POINT_FILE, CLEANER_FILE]);
    }
    manager.empty_trash();
    manager.rest();
}

fn flush_if_due(log: &PartitionLog, now: Instant) {
    let flush_ms = log.config().flush_ms;
    if let Some(since) = log.inner.sync.unflushed_since()
        && now.duration_since(since).as_millis() as i64 >= flush_ms
    {
        log.inner.request_sync(log.log_end_offset());
    }
}

fn enforce(log: &PartitionLog) {
    report(log, "retention", log.inner.delete_old_segments().map(|_| ()));
    let kept_for = Duration::from_millis(u64::try_from(log.config().producer_expiration_ms).unwrap_or(0));
    if let Some(oldest) = log.inner.env.clock.now().checked_sub(kept_for) {
        log.inner.writer.lock().producers.expire(oldest);
    }
}

/// Stores indexes that were made anew for reads, then forgets what nobody uses.
fn upkeep(log: &PartitionLog) {
    let segments = log.inner.segments();
    if let Some((_, closed)) = segments.split_last() {
        for segment in closed {
            match segment.sync_indexes() {
                // Reads do without the files, and the next upkeep tries again.
                Err(error) if LogError::is_full(&error) => {}
                Err(error) => drop(log.inner.write_failed("storing indexes", &error)),
                Ok(()) => {}
            }
            segment.release_if_idle();
        }
    }
}

fn report(log: &PartitionLog, what: &str, result: Result<(), LogError>) {
    match result {
        Ok(()) | Err(LogError::Closed | LogError::LogDirOffline { .. }) => {}
        Err(error) => tracing::warn!(partition = %log.topic_partition(), %error, "{what} failed"),
    }
}
