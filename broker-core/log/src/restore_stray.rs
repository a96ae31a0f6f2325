//! Finds and restores partitions that were set aside (`-stray`) and turn out to be needed.

use std::path::PathBuf;

use levada_env::disk::FileKind;
use uuid::Uuid;

use crate::checkpoint::{self, PARTITION_METADATA_FILE};
use crate::checkpointed::Checkpointed;
use crate::config::LogConfig;
use crate::error::LogError;
use crate::load_dir::ManagedDir;
use crate::loader::load;
use crate::log_dir::STRAY_SUFFIX;
use crate::partition_log::PartitionLog;
use crate::topic_partition::TopicPartition;

/// A stray directory that still has its topic id.
#[derive(Debug, Clone)]
pub struct SetAside {
    pub path: PathBuf,
    /// The topic its records belong to.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: i32,
    /// The index of its log directory.
    pub(super) dir: usize,
}

/// The stray directories in the log directory `number`.
pub(super) fn list(number: usize, dir: &ManagedDir) -> Vec<SetAside> {
    let path = dir.shared.log_dir.path();
    let Ok(entries) = dir.shared.env.disk.read_dir(path) else { return Vec::new() };
    let found = entries.into_iter().filter(|entry| entry.kind == FileKind::Dir).filter_map(|entry| {
        // TOPIC-PARTITION.SOMETHING-stray, where the topic name may be truncated.
        let (name, _) = entry.name.strip_suffix(STRAY_SUFFIX)?.rsplit_once('.')?;
        let partition = TopicPartition::from_dir_name(name)?.partition();
        let path = path.join(&entry.name);
        let topic_id = checkpoint::read_topic_id(&*dir.shared.env.disk, &path.join(PARTITION_METADATA_FILE)).ok()??;
        Some(SetAside { path, topic_id, partition, dir: number })
    });
    found.collect()
}

/// Renames a stray directory back and opens its log.
pub(super) fn restore(
    dir: &ManagedDir,
    aside: &SetAside,
    partition: &TopicPartition,
    config: LogConfig,
) -> Result<PartitionLog, LogError> {
    dir.checkpoints.forget_deleted(partition)?;
    let log_dir = &dir.shared.log_dir;
    let to = log_dir.path().join(partition.dir_name());
    let renamed =
        dir.shared.env.disk.rename(&aside.path, &to).and_then(|()| dir.shared.env.disk.sync_dir(log_dir.path()));
    renamed.map_err(|error| log_dir.write_failed("restoring a partition", &error))?;
    let loaded = load(&dir.shared, partition.clone(), to.clone(), Checkpointed::default(), config, None);
    let log = loaded.inspect_err(|_| {
        // Rename it back, so that it is not mistaken for a new partition's directory.
        let _ = dir.shared.env.disk.rename(&to, &aside.path);
    })?;
    tracing::warn!(
        %partition, from = %aside.path.display(), records = log.log_end_offset() - log.local_start_offset(),
        "restored a partition that had been set aside"
    );

    Ok(log)
}
