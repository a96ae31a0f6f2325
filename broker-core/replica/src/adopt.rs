//! Recovers topics that the metadata log has lost from their partition directories, which have the name, number and
//! topic id.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_broker_config::BrokerConfig;
use levada_broker_log::{LogManager, PartitionLog};
use levada_broker_quorum::{METADATA_TOPIC, MetadataImage, MetadataQuorum, MetadataRecord, QuorumError, change};
use uuid::Uuid;

/// The properties of a topic that are inferred from its partition directories.
#[derive(Debug, Default)]
struct Found {
    partitions: i32,
    leader_epoch: i32,
}

/// If the metadata log has lost records, recreates the topics that have partitions on disk and are not known to be
/// deleted. Their configuration overrides are lost.
pub(super) async fn adopt_unknown(quorum: &dyn MetadataQuorum, logs: &LogManager, config: &BrokerConfig) {
    if !quorum.has_lost_records() {
        return;
    }
    let logs = logs.partitions();
    let adopted = change(quorum, |image| Ok::<_, QuorumError>(records_for(quorum, config, image, &logs))).await;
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

fn records_for(
    quorum: &dyn MetadataQuorum,
    config: &BrokerConfig,
    image: &MetadataImage,
    logs: &[PartitionLog],
) -> (Vec<MetadataRecord>, Vec<String>) {
    let mut topics: BTreeMap<(Arc<str>, Uuid), Found> = BTreeMap::new();
    for log in logs {
        let (name, Some(id)) = (log.topic_partition(), log.topic_id()) else { continue };
        let is_known = image.topic(name.topic()).is_some() || image.topic_by_id(id).is_some();
        if is_known || **name.topic() == *METADATA_TOPIC || quorum.was_removed(id) {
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
            // Another topic already has this name, so one of the two was deleted. The directories of this one are set
            // aside.
            continue;
        }
        let partitions = match &*name {
            // The partition count determines which partition holds a group's offsets.
            "__consumer_offsets" => found.partitions.max(config.offsets_topic_partitions),
            "__transaction_state" => found.partitions.max(config.transactions_topic_partitions),
            _ => found.partitions,
        };
        let node = config.node_id;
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
