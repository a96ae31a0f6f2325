//! Writes transaction markers into the partitions that this broker leads, and sends them to the leaders of the others.

use std::sync::Arc;

use levada_env::Env;
use levada_kafka_wire::ErrorCode;
use levada_kafka_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use levada_kafka_wire::records::control::{ControlType, EndTxnMarker};
use tokio::task::JoinSet;

use super::error_map::ToErrorCode;
use super::peers::Peers;
use levada_broker_coordinator::group::{GroupCoordinator, OFFSETS_TOPIC};
use levada_broker_coordinator::runtime::TransactionalProducer;
use levada_broker_coordinator::transaction::machine::EPOCH_PER_TRANSACTION;
use levada_broker_coordinator::transaction::{Marker, MarkerWriter, Partitions, Producer, Unmarked};
use levada_broker_log::{AppendOrigin, FrameReservation, LogError, LossKind};
use levada_broker_quorum::{BoxFuture, MetadataQuorum};
use levada_broker_replica::{AppendRules, Partition, ReplicaError, ReplicaManager, TopicRef};

/// The dependencies of the marker writer.
pub(crate) struct Leaders {
    pub env: Env,
    /// This broker.
    pub node_id: i32,
    pub quorum: Arc<dyn MetadataQuorum>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub peers: Arc<Peers>,
}

/// Writes markers to the leaders of their partitions, local or remote. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PartitionMarkers(Arc<Leaders>);

impl PartitionMarkers {
    pub(crate) fn new(leaders: Leaders) -> Self {
        Self(Arc::new(leaders))
    }

    /// Writes a marker to partitions that this broker leads, and returns once it is committed there.
    pub(super) async fn write_here(&self, marker: Marker, partitions: Partitions) -> Vec<(String, i32, ErrorCode)> {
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

    /// Aborts and reports a transaction of an earlier epoch than that of `next`, which the coordinator has just verified.
    /// Its marker is lost, and it must not take the outcome of the new one (invariant 6).
    pub(super) async fn abort_orphan(self, partition: Arc<Partition>, next: Producer) -> Result<(), ErrorCode> {
        // A replaced leader lacks the marker too.
        partition.check_end_is_current().await.map_err(|error| error.error_code())?;
        let mut producers = partition.log().producers().await.map_err(|error| error.error_code())?.into_iter();
        let orphan = producers.find(|it| it.id == next.id && it.epoch < next.epoch && it.transaction_start.is_some());
        let Some(orphan) = orphan else { return Ok(()) };
        // In the earlier epoch, so that the log rejects the marker once the new transaction has begun.
        let producer = TransactionalProducer { id: orphan.id, epoch: orphan.epoch };
        let end = EndTxnMarker { control_type: ControlType::Abort, coordinator_epoch: orphan.coordinator_epoch.max(0) };
        self.0.end(producer, end, partition.topic(), partition.index()).await?;
        partition.log().report_transaction(LossKind::Orphaned, orphan).await.map_err(|error| error.error_code())
    }

    /// Groups partitions by leader. Leaderless ones are under -1, and deleted ones are omitted. An unknown
    /// partition was deleted, because a transaction includes only partitions that its coordinator knew.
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

    async fn write_at(self, broker: i32, marker: Marker, partitions: Partitions) -> Unmarked {
        if broker < 0 {
            return Unmarked { failed: partitions, ..Unmarked::default() };
        }
        if broker == self.0.node_id {
            return unmarked(self.write_here(marker, partitions).await);
        }
        let request = WriteTxnMarkersRequest { markers: vec![wire_marker(marker, &partitions)] };
        match self.0.peers.ask(broker, request).await {
            Ok(response) => {
                let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
                let codes = topics.flat_map(|topic| {
                    let code = |partition: WritableTxnMarkerPartitionResult| {
                        let code = ErrorCode::from_code_or_unknown(partition.error_code);
                        (topic.name.clone(), partition.partition_index, code)
                    };
                    topic.partitions.into_iter().map(code).collect::<Vec<_>>()
                });
                unmarked(codes.collect())
            }
            Err(error) => {
                tracing::debug!(broker, error = error.to_string(), "markers of a transaction did not arrive");
                Unmarked { failed: partitions, ..Unmarked::default() }
            }
        }
    }
}

fn unmarked(written: Vec<(String, i32, ErrorCode)>) -> Unmarked {
    let mut unmarked = Unmarked::default();
    for (topic, index, code) in written {
        let partitions = match code {
            ErrorCode::None => continue,
            ErrorCode::InvalidProducerEpoch => {
                tracing::info!(topic, partition = index, "a marker came after a later transaction of its producer");
                &mut unmarked.continued
            }
            _ => &mut unmarked.failed,
        };
        partitions.entry(topic).or_default().insert(index);
    }
    unmarked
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
        // The marker has the epoch of the next transaction. If that transaction is already open, the marker is a late
        // duplicate and must not end it (KIP-1228).
        if marker.version >= EPOCH_PER_TRANSACTION && producer.epoch < i16::MAX {
            match self.has_begun(producer, topic, index).await {
                Ok(false) => {}
                Ok(true) => return ErrorCode::InvalidProducerEpoch,
                Err(error) => return error.error_code(),
            }
        }
        self.end(producer, end, topic, index).await.err().unwrap_or(ErrorCode::None)
    }

    /// Whether the producer has a transaction of this epoch in a partition. If not, none begins without the coordinator.
    async fn has_begun(&self, producer: TransactionalProducer, topic: &str, index: i32) -> Result<bool, ReplicaError> {
        let partition = self.replicas.partition(TopicRef::Name(topic), index).await?;
        let log = partition.log();

        // The usual case needs no disk thread. The next transaction cannot begin before this marker ends the open one.
        if log.has_earlier_transaction(producer.id, producer.epoch) {
            return Ok(false);
        }
        Ok(log.has_transaction(producer.id, producer.epoch)
            || log.seal_transaction(producer.id, producer.epoch).await?)
    }

    async fn end(
        &self,
        producer: TransactionalProducer,
        end: EndTxnMarker,
        topic: &str,
        index: i32,
    ) -> Result<(), ErrorCode> {
        if topic == OFFSETS_TOPIC {
            // The group coordinator writes this marker, and applies or discards the pending offsets.
            return self.groups.end_transaction(index, producer, end).await.map_err(|error| error.error_code());
        }
        self.append(producer, end, topic, index).await.map_err(|error| error.error_code())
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
            transparent_allowed: false,
            full_validation: false,
        };
        let pending = partition.append(batch.into(), rules, &mut FrameReservation::default()).await?;
        pending.acknowledged(-1).await.map(|_| ())
    }
}

impl MarkerWriter for PartitionMarkers {
    fn write(&self, marker: Marker, partitions: Partitions) -> BoxFuture<'static, Unmarked> {
        let markers = self.clone();
        Box::pin(async move {
            let mut writes = JoinSet::new();
            for (broker, partitions) in markers.by_leader(partitions) {
                writes.spawn(markers.clone().write_at(broker, marker, partitions));
            }

            let mut unmarked = Unmarked::default();
            for of_broker in writes.join_all().await {
                unmarked.merge(of_broker);
            }
            unmarked
        })
    }
}
