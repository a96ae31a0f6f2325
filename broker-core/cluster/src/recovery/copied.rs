//! A single node that starts from a copy of its files, without a recovery. It may be a backup, or may just have been moved.
//!
//! So it gets the rules that harm neither: the gaps, and suspended retention. It fences no other node, and leaves the object store
//! and its tiered topics alone, so that a later recovery can still continue after their uploaded records.

use std::collections::BTreeSet;

use levada_broker_log::{LogError, LogManager, TopicPartition};
use levada_broker_quorum::{
    METADATA_TOPIC, MetadataImage, MetadataQuorum, MetadataRecord, QuorumOpenError, QuorumOptions, SingleNodeQuorum,
    metadata_log_config, recovered,
};

use super::error::RecoveryError;

/// Whether a record of a recovery of `image` also applies to a copy.
pub(super) fn applies(image: &MetadataImage, record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::ProducerIds { .. } => true,
        MetadataRecord::PartitionState { topic_id, .. } => !image.has_remote_prefix(*topic_id),
        MetadataRecord::FeatureLevel { .. } => *record != recovered::count_recovery(image),
        _ => false,
    }
}

/// Appends records to the metadata log of a node that is not a member of a quorum.
pub(super) async fn append_metadata(
    logs: &LogManager,
    node_id: i32,
    records: Vec<MetadataRecord>,
) -> Result<(), RecoveryError> {
    let log = logs.get(&TopicPartition::new(METADATA_TOPIC, 0)).ok_or(LogError::Closed)?;
    // The start that follows registers the node again.
    let options = QuorumOptions {
        node_id,
        cluster_id: logs.cluster_id().to_owned(),
        rack: None,
        endpoints: Vec::new(),
        on_disk: BTreeSet::new(),
    };
    log.update_config(metadata_log_config());
    let quorum = SingleNodeQuorum::open(logs.env(), log, options).await?;
    let offset = quorum.image().offset;
    Ok(quorum.submit(offset, records).await.map(drop).map_err(QuorumOpenError::from)?)
}
