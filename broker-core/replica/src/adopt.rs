//! Topics that the metadata lost: their partitions are on the disk, with name, number and topic id.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::ReplicaManager;
use levada_broker_log::PartitionLog;
use levada_broker_quorum::{METADATA_TOPIC, MetadataImage, MetadataRecord, QuorumError, change};

/// What the directories say of a topic.
#[derive(Debug, Default)]
struct Found {
    partitions: i32,
    leader_epoch: i32,
}

impl ReplicaManager {
    /// Where records of the metadata log are lost: makes the topics known again whose partitions are on the disk and that nothing says were
    /// deleted. Their own settings are gone.
    pub(super) async fn adopt_unknown(self: &Arc<Self>) {
        if !self.quorum.has_lost_records() {
            return;
        }
        let logs = self.logs.partitions();
        let adopted = change(&*self.quorum, |image| Ok::<_, QuorumError>(self.records_for(image, &logs))).await;
        match adopted {
            Ok((topics, _)) if topics.is_empty() => {}
            Ok((topics, _)) => {
                let topics = topics.join(", ");
                tracing::error!(
                    topics,
                    "topics whose metadata was lost were recovered from their directories; their configuration \
                     overrides are lost, as are partitions that never had a record"
                );
            }
            Err(error) => tracing::error!(%error, "topics whose metadata was lost stay unknown"),
        }
    }

    fn records_for(&self, image: &MetadataImage, logs: &[PartitionLog]) -> (Vec<MetadataRecord>, Vec<String>) {
        let mut topics: BTreeMap<(Arc<str>, Uuid), Found> = BTreeMap::new();
        for log in logs {
            let (name, Some(id)) = (log.topic_partition(), log.topic_id()) else { continue };
            let is_known = image.topic(name.topic()).is_some() || image.topic_by_id(id).is_some();
            if is_known || **name.topic() == *METADATA_TOPIC || self.quorum.was_removed(id) {
                continue;
            }
            let found = topics.entry((name.topic().clone(), id)).or_default();
            found.partitions = found.partitions.max(name.partition() + 1);
            let epoch = log.latest_epoch().map_or(0, |latest| latest.epoch + 1);
            found.leader_epoch = found.leader_epoch.max(epoch);
        }
        let (mut records, mut names) = (Vec::new(), Vec::new());
        for ((name, id), found) in topics {
            if names.last().is_some_and(|last: &String| **last == *name) {
                // Another topic of the same name: one of the two was deleted. It is set aside.
                continue;
            }
            let partitions = match &*name {
                // A group's offsets lie where this number says.
                "__consumer_offsets" => found.partitions.max(self.config.offsets_topic_partitions),
                "__transaction_state" => found.partitions.max(self.config.transactions_topic_partitions),
                _ => found.partitions,
            };
            let node = self.config.node_id;
            records.push(MetadataRecord::Topic { name: name.to_string(), id });
            records.extend((0..partitions).map(|index| MetadataRecord::Partition {
                topic_id: id,
                index,
                replicas: vec![node],
                isr: vec![node],
                leader: node,
                leader_epoch: found.leader_epoch,
            }));
            names.push(name.to_string());
        }
        (records, names)
    }
}
