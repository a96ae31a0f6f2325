//! Markers of transactions: written into the partitions that this broker leads, and sent to the leaders of the others. WriteTxnMarkers (key
//! 27), versions 1 and 2, is how they come from another coordinator, and from an administrator who ends a transaction that nobody coordinates.

use std::sync::Arc;

use levada_env::Env;
use levada_wire::ErrorCode;
use levada_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopic,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use levada_wire::records::control::{ControlType, EndTxnMarker};
use tokio::task::JoinSet;

use crate::api::context::RequestContext;
use crate::api::error_map::ToErrorCode;
use crate::api::peers::Peers;
use crate::api::services::Services;
use levada_broker_coordinator::group::{GroupCoordinator, OFFSETS_TOPIC};
use levada_broker_coordinator::runtime::TransactionalProducer;
use levada_broker_coordinator::transaction::machine::EPOCH_PER_TRANSACTION;
use levada_broker_coordinator::transaction::{Marker, MarkerWriter, Partitions, Producer};
use levada_broker_log::{AppendOrigin, FrameRoom, LogError};
use levada_broker_quorum::{BoxFuture, MetadataQuorum};
use levada_broker_replica::{AppendRules, ReplicaError, ReplicaManager, TopicRef};
use levada_broker_security::{Operation, Resource};

/// Everything that markers need.
pub(crate) struct Leaders {
    pub env: Env,
    /// This broker.
    pub node_id: i32,
    pub quorum: Arc<dyn MetadataQuorum>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub peers: Arc<Peers>,
}

/// Writes markers wherever their partitions are led. Cheap to clone.
#[derive(Clone)]
pub struct PartitionMarkers(Arc<Leaders>);

impl PartitionMarkers {
    pub(crate) fn new(leaders: Leaders) -> Self {
        Self(Arc::new(leaders))
    }

    /// Writes a marker into partitions that this broker leads, and answers once it is committed there.
    async fn write_here(&self, marker: Marker, partitions: Partitions) -> Vec<(String, i32, ErrorCode)> {
        let mut writes = JoinSet::new();
        for (topic, indexes) in partitions {
            for index in indexes {
                let (leaders, topic) = (self.0.clone(), topic.clone());
                writes.spawn(async move {
                    let code = leaders.write_one(marker, &topic, index).await;
                    (topic, index, code)
                });
            }
        }
        writes.join_all().await
    }

    /// The partitions of each broker that leads some. Of those that nobody leads, -1; deleted ones are left out.
    fn by_leader(&self, partitions: Partitions) -> Vec<(i32, Partitions)> {
        let image = self.0.quorum.image();
        let mut leaders: std::collections::BTreeMap<i32, Partitions> = std::collections::BTreeMap::new();
        for (topic, indexes) in partitions {
            let Some(topic_image) = image.topic(&topic) else { continue };
            for index in indexes {
                let Some(partition) = topic_image.partition(index) else { continue };
                leaders.entry(partition.leader).or_default().entry(topic.clone()).or_default().insert(index);
            }
        }
        leaders.into_iter().collect()
    }

    async fn write_at(self, broker: i32, marker: Marker, partitions: Partitions) -> Partitions {
        if broker < 0 {
            return partitions;
        }
        if broker == self.0.node_id {
            return missing(self.write_here(marker, partitions).await);
        }
        let request = WriteTxnMarkersRequest { markers: vec![wire_marker(marker, &partitions)] };
        match self.0.peers.ask(broker, request).await {
            Ok(answer) => {
                let topics = answer.markers.into_iter().flat_map(|marker| marker.topics);
                let codes = topics.flat_map(|topic| {
                    let code = |partition: WritableTxnMarkerPartitionResult| {
                        let code = ErrorCode::from_code_or_unknown(partition.error_code);
                        (topic.name.clone(), partition.partition_index, code)
                    };
                    topic.partitions.into_iter().map(code).collect::<Vec<_>>()
                });
                missing(codes.collect())
            }
            Err(error) => {
                tracing::debug!(broker, error, "markers of a transaction did not arrive");
                partitions
            }
        }
    }
}

/// Those in which the marker is still to be written.
fn missing(written: Vec<(String, i32, ErrorCode)>) -> Partitions {
    let mut left = Partitions::new();
    for (topic, index, code) in written {
        match code {
            ErrorCode::None => {}
            // A later transaction of the producer has begun there: this one ended before.
            ErrorCode::InvalidProducerEpoch => {
                tracing::warn!(topic, partition = index, "a marker came after a later transaction of its producer");
            }
            _ => _ = left.entry(topic).or_default().insert(index),
        }
    }
    left
}

fn wire_marker(marker: Marker, partitions: &Partitions) -> WritableTxnMarker {
    let topic = |(name, indexes): (&String, &std::collections::BTreeSet<i32>)| WritableTxnMarkerTopic {
        name: name.clone(),
        partition_indexes: indexes.iter().copied().collect(),
    };
    WritableTxnMarker {
        producer_id: marker.producer.id,
        producer_epoch: marker.producer.epoch,
        transaction_result: marker.commits,
        topics: partitions.iter().map(topic).collect(),
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.version as i8,
    }
}

impl Leaders {
    async fn write_one(&self, marker: Marker, topic: &str, index: i32) -> ErrorCode {
        let control_type = if marker.commits { ControlType::Commit } else { ControlType::Abort };
        let end = EndTxnMarker { control_type, coordinator_epoch: marker.coordinator_epoch };
        let producer = TransactionalProducer { id: marker.producer.id, epoch: marker.producer.epoch };
        // The marker has the epoch of the next transaction. If that one is open, this is a late copy and must not end it (KIP-1228).
        if marker.version >= EPOCH_PER_TRANSACTION && producer.epoch < i16::MAX {
            let partition = self.replicas.partition(TopicRef::Name(topic), index).await;
            if partition.is_ok_and(|partition| partition.log().has_transaction(producer.id, producer.epoch)) {
                return ErrorCode::InvalidProducerEpoch;
            }
        }
        if topic == OFFSETS_TOPIC {
            // Through the coordinator of groups, which has the offsets count or forgotten.
            let written = self.groups.end_transaction(index, producer, end).await;
            return written.map_or_else(|error| error.error_code(), |()| ErrorCode::None);
        }
        match self.append(producer, end, topic, index).await {
            Ok(()) => ErrorCode::None,
            Err(error) => error.error_code(),
        }
    }

    async fn append(
        &self,
        producer: TransactionalProducer,
        end: EndTxnMarker,
        topic: &str,
        index: i32,
    ) -> Result<(), ReplicaError> {
        let topic = TopicRef::Name(topic);
        let partition = self.replicas.partition(topic, index).await?;
        let now_ms = self.env.clock.wall_ms();
        let batch = end.into_batch(now_ms, producer.id, producer.epoch).map_err(|error| {
            ReplicaError::Log(LogError::Corrupt {
                path: Arc::new(partition.log().dir().to_path_buf()),
                reason: error.to_string().into(),
            })
        })?;
        let config = self.replicas.topic_config(topic);
        let rules = AppendRules {
            now_ms,
            origin: AppendOrigin::Coordinator,
            acks: -1,
            min_insync_replicas: config.map_or(1, |config| config.min_insync_replicas.max(1) as usize),
            zstd_allowed: true,
            full_validation: false,
        };
        let pending = partition.append(batch.into(), rules, &mut FrameRoom::default()).await?;
        pending.acknowledged(-1).await.map(|_| ())
    }
}

impl MarkerWriter for PartitionMarkers {
    fn write(&self, marker: Marker, partitions: Partitions) -> BoxFuture<'static, Partitions> {
        let markers = self.clone();
        Box::pin(async move {
            let mut writes = JoinSet::new();
            for (broker, partitions) in markers.by_leader(partitions) {
                writes.spawn(markers.clone().write_at(broker, marker, partitions));
            }
            let mut left = Partitions::new();
            for (topic, indexes) in writes.join_all().await.into_iter().flatten() {
                left.entry(topic).or_default().extend(indexes);
            }
            left
        })
    }
}

pub(in crate::api) async fn handle(
    services: &Services,
    ctx: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let allowed = ctx.is_node()
        || services.authorizer.would_allow(&ctx.principal, Operation::ClusterAction, Resource::CLUSTER)
        || services.authorizer.allows(&ctx.principal, Operation::Alter, Resource::CLUSTER);
    let mut markers = Vec::with_capacity(request.markers.len());
    for wanted in request.markers {
        let mut partitions = Partitions::new();
        for topic in wanted.topics {
            partitions.entry(topic.name).or_default().extend(topic.partition_indexes);
        }
        let marker = Marker {
            producer: Producer { id: wanted.producer_id, epoch: wanted.producer_epoch },
            commits: wanted.transaction_result,
            coordinator_epoch: wanted.coordinator_epoch,
            version: i16::from(wanted.transaction_version),
        };
        let written = if allowed {
            services.markers.write_here(marker, partitions).await
        } else {
            let refused = ErrorCode::ClusterAuthorizationFailed;
            let all = partitions
                .into_iter()
                .flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic.clone(), index, refused)));
            all.collect()
        };
        markers.push(WritableTxnMarkerResult { producer_id: wanted.producer_id, topics: by_topic(written) });
    }
    WriteTxnMarkersResponse { markers }
}

fn by_topic(mut written: Vec<(String, i32, ErrorCode)>) -> Vec<WritableTxnMarkerTopicResult> {
    written.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    let mut topics: Vec<WritableTxnMarkerTopicResult> = Vec::new();
    for (name, partition_index, code) in written {
        let result = WritableTxnMarkerPartitionResult { partition_index, error_code: code.code() };
        match topics.last_mut().filter(|last| last.name == name) {
            Some(last) => last.partitions.push(result),
            None => topics.push(WritableTxnMarkerTopicResult { name, partitions: vec![result] }),
        }
    }
    topics
}
