//! Applies metadata changes to this broker's partitions: leadership, and added and removed replicas.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use levada_broker_log::TopicPartition;
use levada_broker_quorum::{MetadataImage, PartitionImage, TopicImage};
use levada_env::time::{Duration, sleep};

use crate::error::ReplicaError;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::roles::RoleChange;
use crate::topics::{Topic, TopicRef};
use crate::{resume, scrubber};

/// The interval of replica maintenance, which runs in addition to the handling of metadata changes.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

impl ReplicaManager {
    /// Applies the new role of every partition that differs between the images.
    pub(super) fn follow_partitions(self: &Arc<Self>, old: &MetadataImage, new: &Arc<MetadataImage>) {
        // A leader must not wait for a stopped follower, even if the partition itself is unchanged.
        let all = old.brokers != new.brokers;
        let tables = self.topics.snapshot();
        for topic in if all { new.topics().collect() } else { old.changed_topics(new) } {
            let before = old.topic_by_id(topic.id);
            let Some(known) = tables.by_id.get(&topic.id) else { continue };
            for (index, partition) in (0..).zip(&topic.partitions) {
                if all || before.and_then(|before| before.partition(index)) != Some(partition) {
                    self.follow_partition(known, topic, index, partition, new);
                }
            }
        }
    }

    fn follow_partition(
        self: &Arc<Self>,
        known: &Topic,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionImage,
        image: &Arc<MetadataImage>,
    ) {
        let is_held = partition.replicas.contains(&self.config.node_id);
        if is_held && partition.replicas.len() > 1 {
            self.start_maintenance();
        }
        let loaded = known.partitions.read().get(index as usize).cloned().flatten();
        match loaded {
            Some(loaded) if is_held => match loaded.roles.apply_metadata(partition, image) {
                RoleChange::None => loaded.roles.consider_isr(),
                RoleChange::Follow(leader) => self.fetchers.follow(&loaded, leader),
                RoleChange::Lead => {
                    let manager = self.clone();
                    tokio::spawn(async move {
                        if let Err(error) = manager.take_over(&loaded).await {
                            tracing::warn!(partition = %loaded.log().topic_partition(), %error, "cannot take over as leader yet");
                        }
                    });
                }
            },
            Some(loaded) => self.remove_reassigned(known, &loaded),
            // A leader's log is created on first use, but a follower's at once: it may have much to replicate.
            None if is_held && partition.leader != self.config.node_id => self.load_follower(topic, index),
            None => {}
        }
    }

    /// Loads the partitions that this broker follows and has not loaded yet.
    pub(super) fn load_followers(self: &Arc<Self>, image: &MetadataImage) {
        let me = self.config.node_id;
        for topic in image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let follows = partition.replicas.contains(&me) && partition.leader != me;
                if follows && self.loaded(TopicRef::Id(topic.id), index).is_none() {
                    self.load_follower(topic, index);
                }
            }
        }
    }

    fn load_follower(self: &Arc<Self>, topic: &TopicImage, index: i32) {
        if self.closed.load(Ordering::Acquire) {
            return;
        }
        let (manager, id, name) = (self.clone(), topic.id, topic.name.clone());
        tokio::spawn(async move {
            match manager.load(id, index).await {
                // The topic or the assignment has changed again.
                Ok(_)
                | Err(ReplicaError::UnknownTopicId | ReplicaError::UnknownPartition | ReplicaError::NotLeader) => {}
                Err(error) => tracing::warn!(topic = %name, partition = index, %error, "a replica cannot be loaded"),
            }
        });
    }

    /// Applies the role that the metadata assigns to a partition.
    pub(super) async fn apply_role(
        &self,
        partition: &Arc<Partition>,
        new: &PartitionImage,
        image: &MetadataImage,
    ) -> Result<(), ReplicaError> {
        match partition.roles.apply_metadata(new, image) {
            RoleChange::None => {}
            RoleChange::Follow(leader) => self.fetchers.follow(partition, leader),
            RoleChange::Lead => resume::lead(partition, new).await?,
        }
        partition.roles.consider_isr();
        Ok(())
    }

    /// Becomes the partition's leader if the metadata assigns that, and fails otherwise.
    pub(super) async fn take_over(&self, partition: &Arc<Partition>) -> Result<(), ReplicaError> {
        let image = self.quorum.image();
        let new = image.topic_by_id(partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        if let Some(new) = new.filter(|new| new.leader == self.config.node_id) {
            resume::lead(partition, new).await?;
            // Nothing is committed before the former leader has been dropped from the eligible replicas.
            partition.roles.consider_isr();
        }
        if partition.leads() { Ok(()) } else { Err(ReplicaError::NotLeader) }
    }

    /// Unloads a partition that was reassigned to other brokers, and deletes its log.
    pub(super) fn remove_reassigned(self: &Arc<Self>, known: &Topic, partition: &Arc<Partition>) {
        known.unload(partition);
        let (manager, partition) = (self.clone(), partition.clone());
        tokio::spawn(async move {
            let _one_at_a_time = manager.loading.lock().await;
            // The partition may have been assigned back to this broker meanwhile.
            let is_back = manager.loaded(TopicRef::Id(partition.topic_id()), partition.index()).is_some();
            let name = TopicPartition::new(partition.topic().clone(), partition.index());
            let same_log = manager.logs.get(&name).is_some_and(|log| log.topic_id() == Some(partition.topic_id()));
            if is_back || !same_log {
                return;
            }
            tracing::info!(partition = %name, "removing a replica that other brokers have taken over");
            if let Err(error) = manager.logs.delete_moved(&name).await {
                tracing::warn!(partition = %name, %error, "cannot delete log");
            }
        });
    }

    /// Starts the periodic maintenance and the scrubber, unless they are running.
    pub(super) fn start_maintenance(self: &Arc<Self>) {
        if !self.is_maintained.swap(true, Ordering::AcqRel) {
            tokio::spawn(maintain(Arc::downgrade(self)));
            tokio::spawn(scrubber::run(Arc::downgrade(self)));
        }
    }
}

/// Shrinks the ISR of partitions with lagging followers, replaces incomplete replicas, and retries loading followers.
async fn maintain(manager: Weak<ReplicaManager>) {
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let Some(manager) = manager.upgrade().filter(|manager| !manager.closed.load(Ordering::Acquire)) else { return };
        let loaded = manager.all_loaded();
        for partition in &loaded {
            // Recompute the high watermark. A silent follower outside the ISR stops holding it back after the lag time,
            // and no event reports that.
            partition.roles.update(|_| {}, None);
            partition.roles.consider_isr();
        }
        manager.repair().run(&loaded).await;
        manager.load_followers(&manager.quorum.image());
    }
}
