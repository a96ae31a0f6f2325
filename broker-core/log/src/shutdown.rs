//! Clean shutdown: syncs everything, writes snapshots and checkpoints, and marks the directories as clean, so that the
//! next start reads little.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_env::{Env, IoClass};
use tokio::sync::oneshot;

use crate::checkpoint::CLEAN_MARK_FILE;
use crate::dir_checkpoints;
use crate::error::LogError;
use crate::load_dir::{ManagedDir, write_checkpoints};
use crate::partition_table::PartitionTable;

/// Syncs and closes every log, and releases the directories. The background task must have ended.
pub(super) async fn run(env: &Env, dirs: &Arc<[ManagedDir]>, partitions: &PartitionTable) {
    let mut stopping = Vec::new();
    for log in partitions.all() {
        let (tx, rx) = oneshot::channel();
        let parts = Arc::clone(&log.parts);
        let job = move || {
            let _ = tx.send(parts.stop());
        };
        env.disk.submit(IoClass::Sync, Box::new(job));
        stopping.push((log, rx));
    }
    let mut unclean: BTreeSet<u16> = BTreeSet::new();
    for (log, stopped) in stopping {
        if let Err(error) = stopped.await.unwrap_or(Err(LogError::Closed)) {
            tracing::error!(partition = %log.topic_partition(), %error, "the partition was not stopped cleanly");
            unclean.insert(log.log_dir().lane);
        }
    }
    let finishing = Arc::clone(dirs);
    let finish = move || finish(&finishing, &unclean);
    let _ = levada_env::disk::run(&*env.disk, IoClass::Maintenance, finish).await;
    for log in partitions.all() {
        log.parts.close();
    }
    for dir in dirs.iter() {
        dir.shared.log_dir.release();
    }
}

fn finish(dirs: &[ManagedDir], unclean: &BTreeSet<u16>) {
    write_checkpoints(dirs, &dir_checkpoints::ALL);
    for dir in dirs {
        let log_dir = &dir.shared.log_dir;
        if unclean.contains(&log_dir.lane) || log_dir.offline_cause().is_some() {
            continue;
        }
        let mark = log_dir.path().join(CLEAN_MARK_FILE);
        if let Err(error) = dir.shared.env.disk.write_file_atomic(&mark, b"version=1\n") {
            tracing::error!(path = %mark.display(), %error, "cannot mark the log directory clean, the next start verifies it");
        }
    }
}
