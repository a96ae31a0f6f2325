//! Records where the node runs, and applies the rules for a backup when it starts from a copy of its files.

use super::recovery::{Origin, worker_state};
use crate::config::Settings;
use levada_broker::{
    cluster::{LastRun, Recovery, RecoveryError},
    object_store::directory_identity,
};
use levada_env::{
    Env,
    time::{Duration, sleep},
};
use std::path::{Path, PathBuf};

/// The precision of a backup's age.
const INTERVAL: Duration = Duration::from_secs(3600);

/// Call it before the broker starts. A failure does not prevent that start, which reports or repairs damaged files.
pub(super) async fn check_copy(env: &Env, settings: &Settings, log_dir: &Path) {
    let is_copy =
        LastRun::read(env, log_dir).zip(directory_identity(log_dir)).is_some_and(|(last, here)| last.location != here);
    if is_copy && let Err(error) = Box::pin(skip_ids(env, settings, log_dir)).await {
        tracing::error!(%error, "the data directory is a copy, and may reuse ids; if it is a backup, run `levada cluster recover`");
    }
}

async fn skip_ids(env: &Env, settings: &Settings, log_dir: &Path) -> Result<(), RecoveryError> {
    let Some(mut recovery) = Recovery::of_copy(env.clone(), log_dir.to_owned()).await? else {
        tracing::warn!(
            "the data directory is a copy; if all nodes are from backups, run `levada cluster recover` on one"
        );
        return Ok(());
    };
    match worker_state(&recovery, settings, Origin::Copy).await {
        Ok(worker) => recovery.include(worker),
        Err(error) => {
            recovery.cancel().await;
            return Err(error);
        }
    }
    recovery.commit().await?;
    tracing::warn!(
        "the data directory is a copy: ids are skipped, and retention is suspended until `levada backup resume`"
    );
    Ok(())
}

/// Keeps the recorded time current.
pub(super) async fn renew(env: Env, log_dir: PathBuf) {
    loop {
        sleep(INTERVAL).await;
        record(&env, &log_dir).await;
    }
}

/// Call it once the broker has the directory's lock.
pub(super) async fn record(env: &Env, log_dir: &Path) {
    let Some(location) = directory_identity(log_dir) else { return };
    let run = LastRun { location, time_ms: env.clock.wall_ms() };
    if let Err(error) = run.write(env, log_dir).await {
        tracing::warn!(%error, "cannot record where this node runs");
    }
}
