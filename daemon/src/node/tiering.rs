//! Builds the broker's tiered storage from the settings.

use super::NodeError;
use crate::config::{
    Key, Settings, StoreLocation,
    keys::{broker, node},
};
use levada_broker::{
    config::{CheckpointKey, CheckpointSettings, TieredStorage},
    object_store::{DirectoryStore, ObjectStore, directory_identity},
};
use std::{
    path::{Path, absolute},
    sync::Arc,
    time::Duration,
};

/// Aiven's cache may be on disk, so a size from its configuration can be far too much memory.
const CACHE_BYTES: (usize, usize) = (8 << 20, 1 << 30);
/// The least size of a checkpoint key.
const KEY_BYTES: usize = 32;
/// A longer time would overflow the clock.
const MAX_TIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// `None` if the node has no tiered storage. It sends no request, because a start must not need the store.
pub(crate) fn tiered_storage(settings: &Settings) -> Result<Option<TieredStorage>, NodeError> {
    let store: Arc<dyn ObjectStore> = match StoreLocation::of(settings)
        .map_err(|error| NodeError::Config(error.to_string()))?
    {
        None if settings.get(node::CHECKPOINT_KEY_FILE).is_some() => {
            return Err(NodeError::Config(
                "node.checkpoint.key.file needs a store: set node.tiered.storage".to_owned(),
            ));
        }
        None => return Ok(None),
        Some(StoreLocation::Directory(root)) => Arc::new(DirectoryStore::new(root)),
        #[cfg(feature = "s3")]
        Some(StoreLocation::Bucket { url, prefix }) => Arc::new(super::bucket::open(settings, &url, prefix)?),
        #[cfg(not(feature = "s3"))]
        Some(StoreLocation::Bucket { .. }) => {
            return Err(NodeError::Config(
                    "node.tiered.storage: this build has no client for object storage; run `make build PROFILE=quick`, or use file://DIRECTORY"
                        .to_owned(),
                ));
        }
    };
    let defaults = TieredStorage::new(store);
    let rate = |key: Key<i64>| u64::try_from(settings.get(key)).unwrap_or(u64::MAX);
    let cache_bytes = usize::try_from(settings.get(broker::REMOTE_CACHE_BYTES)).unwrap_or(defaults.cache_bytes);
    Ok(Some(TieredStorage {
        task_interval: settings.get(broker::REMOTE_TASK_INTERVAL_MS).min(MAX_TIME),
        cache_bytes: cache_bytes.clamp(CACHE_BYTES.0, CACHE_BYTES.1),
        copy_rate: rate(broker::REMOTE_COPY_RATE),
        fetch_rate: rate(broker::REMOTE_FETCH_RATE),
        list_offsets_timeout: settings.get(broker::REMOTE_LIST_OFFSETS_TIMEOUT_MS).min(MAX_TIME),
        followers_skip_uploaded: settings.get(broker::FOLLOWERS_SKIP_UPLOADED),
        min_leader_epoch: settings.get(broker::REMOTE_MIN_LEADER_EPOCH) as i32,
        location: directory_identity(&Path::new(settings.get(node::DATA_DIR)).join("log")),
        checkpoints: checkpoints(settings)?,
        ..defaults
    }))
}

fn checkpoints(settings: &Settings) -> Result<Option<CheckpointSettings>, NodeError> {
    let Some(file) = settings.get(node::CHECKPOINT_KEY_FILE) else { return Ok(None) };
    let invalid = |problem: &str| NodeError::Config(format!("node.checkpoint.key.file: {file} {problem}"));
    let is_in = |dir: &Path| matches!((absolute(file), absolute(dir)), (Ok(file), Ok(dir)) if file.starts_with(&dir));
    if matches!(StoreLocation::of(settings), Ok(Some(StoreLocation::Directory(root))) if is_in(&root)) {
        return Err(invalid("is in the object store; keep the key outside of it"));
    }
    if is_in(Path::new(settings.get(node::DATA_DIR))) {
        return Err(invalid("is in the data directory, and would be lost with it; keep the key outside of it"));
    }
    let content = crate::input_file::read_regular(Path::new(file))
        .map_err(|cause| invalid(&format!("cannot be read: {cause}")))?;
    let key = content.trim_ascii();
    if key.len() < KEY_BYTES {
        return Err(invalid("has fewer than 32 characters; create it with `openssl rand -base64 32`"));
    }
    Ok(Some(CheckpointSettings {
        key: CheckpointKey(key.into()),
        interval: settings.get(node::CHECKPOINT_INTERVAL_MS).min(MAX_TIME),
        retention: settings.get(node::CHECKPOINT_RETENTION_MS),
    }))
}
