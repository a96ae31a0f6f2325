//! How the partitions of this broker follow the metadata: who leads, which replicas come and which go.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use levada_env::time::{Duration, sleep};

use super::manager::Topic;
use super::roles::Step;
use super::{Partition, ReplicaError, ReplicaManager, TopicRef};
use levada_broker_log::TopicPartition;
use levada_broker_quorum::{MetadataImage, PartitionImage, TopicImage};

/// How often the replicas are looked after, beside every change of the metadata.
const TENDING: Duration = Duration::from_secs(1);

impl ReplicaManager {
    /// Has every partition that differs between the images take its new role.
    pub(super) fn follow_partitions(self: &Arc<Self>, old: &MetadataImage, new: &Arc<MetadataImage>) {
        // A leader waits for no follower that has stopped, also where nothing else of the partition changes.
        let all = old.brokers != new.brokers;
        let tables = self.tables.load_full();
        for topic in new.topics() {
            let before = old.topic_by_id(topic.id);
            if !all && before.is_some_and(|before| Arc::ptr_eq(before, topic)) {
                continue;
            }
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
            self.tend();
        }
        let loaded = known.partitions.read().get(index as usize).cloned().flatten();
        match loaded {
            Some(loaded) if is_held => match loaded.notice(partition, image) {
                Step::None => loaded.consider_isr(),
                Step::Follow(leader) => self.fetchers.follow(&loaded, leader),
                Step::Lead => {
                    let manager = self.clone();
                    tokio::spawn(async move {
                        if let Err(error) = manager.take_over(&loaded).await {
                            tracing::warn!(partition = %loaded.log().topic_partition(), %error, "cannot take over as leader yet");
                        }
                    });
                }
            },
            Some(loaded) => self.give_up(known, &loaded),
            // A leader's log is made on first use, a follower's at once: it may have much to copy.
            None if is_held && partition.leader != self.config.node_id => self.load_follower(topic, index),
            None => {}
        }
    }

    /// Loads what this broker has to copy and has no log of yet.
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

    /// Has a partition take the role that the metadata gives it.
    pub(super) async fn carry_out(
        &self,
        partition: &Arc<Partition>,
        new: &PartitionImage,
        image: &MetadataImage,
    ) -> Result<(), ReplicaError> {
        match partition.notice(new, image) {
            Step::None => {}
            Step::Follow(leader) => self.fetchers.follow(partition, leader),
            Step::Lead => partition.lead(new).await?,
        }
        partition.consider_isr();
        Ok(())
    }

    /// Leads a partition if the metadata says so, and fails if it does not.
    pub(super) async fn take_over(&self, partition: &Arc<Partition>) -> Result<(), ReplicaError> {
        let image = self.quorum.image();
        let new = image.topic_by_id(partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        if let Some(new) = new.filter(|new| new.leader == self.config.node_id) {
            partition.lead(new).await?;
            // Nothing is committed before the former leader has been dropped from the eligible replicas.
            partition.consider_isr();
        }
        if partition.leads() { Ok(()) } else { Err(ReplicaError::NotLeader) }
    }

    /// The partition is other brokers' now: its log goes.
    pub(super) fn give_up(self: &Arc<Self>, known: &Topic, partition: &Arc<Partition>) {
        known.unload(partition);
        let (manager, partition) = (self.clone(), partition.clone());
        tokio::spawn(async move {
            let _one_at_a_time = manager.loading.lock().await;
            // It may have come back meanwhile.
            let is_back = manager.loaded(TopicRef::Id(partition.topic_id()), partition.index()).is_some();
            let name = TopicPartition::new(partition.topic().clone(), partition.index());
            let same_log = manager.logs.get(&name).is_some_and(|log| log.topic_id() == Some(partition.topic_id()));
            if is_back || !same_log {
                return;
            }
            tracing::info!(partition = %name, "removing a replica that other brokers have taken over");
            if let Err(error) = manager.logs.delete(&name).await {
                tracing::warn!(partition = %name, %error, "cannot delete log");
            }
        });
    }

    /// Begins to look after replicas regularly, unless that has begun.
    pub(super) fn tend(self: &Arc<Self>) {
        if !self.is_tended.swap(true, Ordering::AcqRel) {
            tokio::spawn(tend(Arc::downgrade(self)));
            tokio::spawn(super::scrubber::run(Arc::downgrade(self)));
        }
    }
}

/// Has leaders drop followers that fall behind, replaces incomplete replicas, and loads followers that could not be loaded before.
async fn tend(manager: Weak<ReplicaManager>) {
    loop {
        sleep(TENDING).await;
        let Some(manager) = manager.upgrade().filter(|manager| !manager.closed.load(Ordering::Acquire)) else { return };
        let loaded = manager.all_loaded();
        for partition in &loaded {
            // A silent follower outside of the in-sync set stops counting by time alone.
            partition.update(|_| {}, None);
            partition.consider_isr();
        }
        manager.repair(&loaded).await;
        manager.load_followers(&manager.quorum.image());
    }
}
