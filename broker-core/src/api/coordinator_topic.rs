//! Gives coordinators access to their state topics: partitions through the replica layer, and names and leaders through
//! the metadata image.

use std::sync::Arc;

use bytes::Bytes;
use levada_env::Env;
use levada_kafka_wire::records::BatchIter;
use uuid::Uuid;

use super::topic_creation::TopicCreator;
use levada_broker_coordinator::group::{OFFSETS_TOPIC, TopicLookup, WeakGroupCoordinator};
use levada_broker_coordinator::runtime::{CoordinatorLog, LogChunk, LogFault};
use levada_broker_coordinator::transaction::{TRANSACTIONS_TOPIC, WeakTransactionCoordinator};
use levada_broker_log::{AppendOrigin, FrameReservation, ValidationError};
use levada_broker_quorum::{BoxFuture, ImageListener, MetadataImage, MetadataQuorum};
use levada_broker_replica::{AppendRules, Partition, ReadOptions, ReplicaError, ReplicaManager, TopicRef};

/// Bytes read at a time when groups are loaded.
const READ_BYTES: usize = 1 << 20;

/// A coordinator's state topic, for example `__consumer_offsets`.
pub(crate) struct CoordinatorTopic {
    pub name: &'static str,
    pub env: Env,
    /// This broker.
    pub node_id: i32,
    pub quorum: Arc<dyn MetadataQuorum>,
    pub replicas: Arc<ReplicaManager>,
    pub topics: TopicCreator,
}

impl CoordinatorTopic {
    async fn partition(&self, index: i32) -> Result<Arc<Partition>, LogFault> {
        self.replicas.partition(TopicRef::Name(self.name), index).await.map_err(unavailable)
    }

    async fn end_of(&self, index: i32) -> Result<i64, LogFault> {
        let image = self.quorum.image();
        if image.topic(self.name).is_none_or(|topic| !self.replicas.has_log(topic, index)) {
            // The partition has never been written to.
            return Ok(0);
        }
        Ok(self.partition(index).await?.log().log_end_offset())
    }

    async fn append_to(&self, index: i32, batch: Bytes) -> Result<i64, LogFault> {
        let partition = self.partition(index).await?;
        let config = self.replicas.topic_config(TopicRef::Name(self.name));
        let rules = AppendRules {
            now_ms: self.env.clock.wall_ms(),
            origin: AppendOrigin::Coordinator,
            acks: -1,
            min_insync_replicas: config.map_or(1, |config| config.min_insync_replicas.max(1) as usize),
            zstd_allowed: true,
            transparent_allowed: false,
            full_validation: false,
        };
        let pending = partition.append(batch, rules, &mut FrameReservation::default()).await.map_err(rejected)?;
        Ok(pending.acknowledged(-1).await.map_err(rejected)?.base_offset)
    }

    async fn read_from(&self, index: i32, offset: i64) -> Result<LogChunk, LogFault> {
        let partition = self.partition(index).await?;
        let position = partition.position();
        let offset = offset.max(position.log_start_offset);
        let options = ReadOptions { max_bytes: READ_BYTES, at_least_one: true, from_files: false };
        let Some(read) = partition.read(offset, options).await.map_err(unavailable)? else {
            return Ok(LogChunk { next_offset: offset, end_offset: position.high_watermark, ..Default::default() });
        };
        let batches = partition.log().materialise(read.data).await.map_err(|e| unavailable(e.into()))?;
        let last = BatchIter::of_chunks(batches.iter().cloned()).filter_map(Result::ok).last();
        let next_offset = last.map_or(offset, |batch| batch.header.next_offset());
        Ok(LogChunk { batches, next_offset, end_offset: partition.high_watermark() })
    }
}

/// The partitions of a coordinator's topic whose leadership changed. The flag is true if the same leader continues in a
/// later epoch.
fn other_leaders(topic: &str, old: &MetadataImage, new: &MetadataImage) -> Vec<(i32, bool)> {
    let partitions = |image: &MetadataImage| image.topic(topic).map_or(0, |topic| topic.partitions.len());
    let leader = |image: &MetadataImage, index| {
        image.topic(topic).and_then(|topic| topic.partition(index)).map(|partition| partition.leader)
    };
    // Compare only epochs of the same topic. A replacement topic starts from the state in memory.
    let epoch = |image: &MetadataImage, index| {
        let topic = image.topic(topic)?;
        Some((topic.id, topic.partition(index)?.leader_epoch))
    };
    let was_renewed = |index| match (epoch(old, index), epoch(new, index)) {
        (Some((former, before)), Some((id, now))) => former == id && now > before,
        _ => false,
    };
    let count = partitions(old).max(partitions(new)) as i32;
    let changed = |index| {
        if leader(old, index) == leader(new, index) {
            was_renewed(index).then_some((index, true))
        } else {
            Some((index, false))
        }
    };
    (0..count).filter_map(changed).collect()
}

/// Notifies the transaction coordinator of metadata changes to its topic.
pub(crate) struct TransactionsListener(pub WeakTransactionCoordinator);

impl ImageListener for TransactionsListener {
    fn on_image(&self, old: &MetadataImage, new: &Arc<MetadataImage>) {
        let Some(transactions) = self.0.upgrade() else { return };
        for (index, is_renewed) in other_leaders(TRANSACTIONS_TOPIC, old, new) {
            if is_renewed {
                transactions.leadership_renewed(index);
            } else {
                transactions.leadership_changed(index);
            }
        }
    }
}

/// Notifies the group coordinator of metadata changes to its topic, and of deleted topics.
pub(crate) struct OffsetsListener(pub WeakGroupCoordinator);

impl ImageListener for OffsetsListener {
    fn on_image(&self, old: &MetadataImage, new: &Arc<MetadataImage>) {
        let Some(groups) = self.0.upgrade() else { return };
        for (index, is_renewed) in other_leaders(OFFSETS_TOPIC, old, new) {
            if is_renewed {
                groups.leadership_renewed(index);
            } else {
                groups.leadership_changed(index);
            }
        }
        // The broker that handled DeleteTopics removes its own offsets before it responds. The other brokers remove
        // theirs here.
        let removed: Vec<String> = old.removed_topics(new).map(|topic| topic.name.to_string()).collect();
        if new.brokers.len() > 1 && !removed.is_empty() {
            tokio::spawn(async move {
                if let Err(error) = groups.topics_deleted(removed).await {
                    tracing::warn!(%error, "could not delete the committed offsets of deleted topics");
                }
            });
        }
    }
}

fn is_only_broker(image: &MetadataImage, node_id: i32) -> bool {
    image.brokers.keys().all(|broker| *broker == node_id)
}

fn unavailable(error: ReplicaError) -> LogFault {
    match error {
        ReplicaError::NotLeader => LogFault::NotLeader,
        error => LogFault::Unavailable(error.to_string()),
    }
}

fn rejected(error: ReplicaError) -> LogFault {
    match error {
        ReplicaError::Invalid(ValidationError::MessageTooLarge { .. } | ValidationError::RecordListTooLarge { .. }) => {
            LogFault::TooLarge
        }
        error => unavailable(error),
    }
}

impl CoordinatorLog for CoordinatorTopic {
    fn partition_count(&self) -> Option<i32> {
        Some(self.quorum.image().topic(self.name)?.partitions.len() as i32)
    }

    fn led_epoch(&self, partition: i32) -> Option<i32> {
        let image = self.quorum.image();
        match image.topic(self.name) {
            Some(topic) => {
                topic.partition(partition).filter(|led| led.leader == self.node_id).map(|led| led.leader_epoch)
            }
            None => is_only_broker(&image, self.node_id).then_some(0),
        }
    }

    fn is_current(&self) -> bool {
        self.replicas.holds_lease()
    }

    fn is_only_broker(&self) -> bool {
        is_only_broker(&self.quorum.image(), self.node_id)
    }

    fn create(&self) -> BoxFuture<'_, Result<i32, LogFault>> {
        Box::pin(async {
            let topic = self.topics.ensure(self.name).await;
            topic.map(|topic| topic.partitions.len() as i32).map_err(|error| LogFault::Unavailable(error.to_string()))
        })
    }

    fn append(&self, partition: i32, batch: Bytes) -> BoxFuture<'_, Result<i64, LogFault>> {
        Box::pin(self.append_to(partition, batch))
    }

    fn end(&self, partition: i32) -> BoxFuture<'_, Result<i64, LogFault>> {
        Box::pin(self.end_of(partition))
    }

    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'_, Result<LogChunk, LogFault>> {
        Box::pin(self.read_from(partition, offset))
    }
}

/// Names and ids of all topics.
pub(crate) struct TopicNames(pub Arc<dyn MetadataQuorum>);

impl TopicLookup for TopicNames {
    fn id_of(&self, name: &str) -> Option<Uuid> {
        self.0.image().topic(name).map(|topic| topic.id)
    }

    fn name_of(&self, id: Uuid) -> Option<String> {
        self.0.image().topic_by_id(id).map(|topic| topic.name.to_string())
    }

    fn id_and_size(&self, name: &str) -> Option<(Uuid, i32)> {
        self.0.image().topic(name).map(|topic| (topic.id, topic.partitions.len() as i32))
    }

    fn names(&self) -> Vec<String> {
        self.0.image().topics().map(|topic| topic.name.to_string()).collect()
    }

    fn version(&self) -> i64 {
        self.0.image().offset
    }

    fn has_partition(&self, name: &str, index: i32) -> bool {
        self.0.image().topic(name).is_some_and(|topic| topic.partition(index).is_some())
    }
}
