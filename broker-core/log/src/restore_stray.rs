//! Partitions that were set aside (`-stray`) and turn out to be wanted: finding them, and taking them into use again.

use std::path::PathBuf;
use std::sync::Arc;

use levada_env::IoClass;
use levada_env::disk::FileKind;
use uuid::Uuid;

use super::checkpoint::{self, PARTITION_METADATA_FILE};
use super::loader::{Checkpointed, load};
use super::manager::{DirState, STRAY_SUFFIX};
use super::{LogConfig, LogError, LogManager, PartitionLog, TopicPartition};

/// A directory that was set aside and says whose it is.
#[derive(Debug, Clone)]
pub struct SetAside {
    /// Where it is.
    pub path: PathBuf,
    /// The topic its records belong to.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: i32,
    /// Number of its log directory.
    dir: usize,
}

impl LogManager {
    /// Every partition that was set aside, here or by Kafka, and still has its topic's id.
    pub async fn all_set_aside(self: &Arc<Self>) -> Vec<SetAside> {
        let manager = Arc::clone(self);
        let list = move || manager.dirs.iter().enumerate().flat_map(|(i, dir)| manager.set_aside_in(i, dir)).collect();
        // Without an answer the disk is stopping.
        levada_env::disk::run(&*self.env.disk, IoClass::Maintenance, list).await.unwrap_or_default()
    }

    fn set_aside_in(&self, number: usize, dir: &DirState) -> Vec<SetAside> {
        let path = dir.context.log_dir.path();
        let Ok(entries) = self.env.disk.read_dir(path) else { return Vec::new() };
        let found = entries.into_iter().filter(|entry| entry.kind == FileKind::Dir).filter_map(|entry| {
            // TOPIC-PARTITION.SOMETHING-stray, the topic's name perhaps cut off.
            let (name, _) = entry.name.strip_suffix(STRAY_SUFFIX)?.rsplit_once('.')?;
            let partition = TopicPartition::from_dir_name(name)?.partition();
            let path = path.join(&entry.name);
            let topic_id = checkpoint::read_topic_id(&*self.env.disk, &path.join(PARTITION_METADATA_FILE)).ok()??;
            Some(SetAside { path, topic_id, partition, dir: number })
        });
        found.collect()
    }

    /// Takes a partition into use again that was set aside. There must be no log of that name; all of it is verified, since the checkpoints
    /// know nothing of it any more.
    pub async fn restore_stray(
        self: &Arc<Self>,
        aside: SetAside,
        partition: TopicPartition,
        config: LogConfig,
    ) -> Result<PartitionLog, LogError> {
        let manager = Arc::clone(self);
        let work = move || manager.restore_stray_now(&aside, partition, config);
        levada_env::disk::run(&*self.env.disk, IoClass::Maintenance, work).await.map_err(|_| LogError::Closed)?
    }

    fn restore_stray_now(
        &self,
        aside: &SetAside,
        partition: TopicPartition,
        config: LogConfig,
    ) -> Result<PartitionLog, LogError> {
        let _creating = self.creating.lock();
        let Some(dir) = self.dirs.get(aside.dir) else { return Err(LogError::Closed) };
        if let Some(log) = self.get(&partition) {
            return Ok(log);
        }
        self.forget_deleted(dir, &partition)?;
        let log_dir = &dir.context.log_dir;
        let to = log_dir.path().join(partition.dir_name());
        let renamed = self.env.disk.rename(&aside.path, &to).and_then(|()| self.env.disk.sync_dir(log_dir.path()));
        renamed.map_err(|error| log_dir.write_failed("restoring a partition", &error))?;
        let loaded = load(&dir.context, partition.clone(), to.clone(), Checkpointed::default(), config, None);
        let log = loaded.inspect_err(|_| {
            // Under its old name nobody takes it for a new partition's.
            let _ = self.env.disk.rename(&to, &aside.path);
        })?;
        tracing::warn!(
            %partition, from = %aside.path.display(), records = log.log_end_offset() - log.log_start_offset(),
            "restored a partition that had been set aside"
        );
        self.partitions.write().insert(partition, log.clone());
        Ok(log)
    }
}
