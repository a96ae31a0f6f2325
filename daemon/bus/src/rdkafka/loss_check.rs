//! Finds the records that a Levada broker has lost (invariant 17).
//!
//! librdkafka skips a loss marker like any empty batch. So `levada-client` fetches the gaps between the delivered
//! records again. A partition without gaps costs no request, and other brokers than Levada get no fetch.

use super::positions::{self, Position};
use crate::LostRecords;
use levada_client::{ClientError, Cluster, call};
use levada_env::Instant;
use levada_kafka_wire::{
    ApiKey, ErrorCode,
    messages::{
        api_versions::ApiVersionsRequest,
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
    },
    records::{BatchHeader, BatchIter},
};
use std::time::Duration;

/// The timeout of a request, and the time after which a check sends no further one.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The limit for each partition in the first fetch. Most gaps are a single transaction marker.
const FIRST_FETCH_BYTES: i32 = 64 * 1024;
const MAX_FETCH_BYTES: i32 = 1024 * 1024;
/// A fetch waits only if the batches must come from tiered storage.
const MAX_WAIT_MS: i32 = 2000;

/// Checks the gaps of one consumer.
pub(super) struct LossCheck {
    shared: Cluster,
    /// Separate connections, so that no fetch waits behind another client's.
    own: Cluster,
    /// `None` until the first gap.
    is_levada: Option<bool>,
    lost: Vec<LostRecords>,
}

impl LossCheck {
    pub(super) fn new(cluster: &Cluster, client_id: &str) -> Self {
        Self { shared: cluster.clone(), own: cluster.for_client(client_id), is_levada: None, lost: Vec::new() }
    }

    pub(super) fn take_lost(&mut self) -> Vec<LostRecords> {
        std::mem::take(&mut self.lost)
    }

    /// Checks the gaps of `positions`. Those that the brokers do not serve in time stay unchecked.
    pub(super) async fn run(&mut self, positions: &mut [Position]) -> Result<(), ClientError> {
        if !positions.iter().any(has_gaps) {
            return Ok(());
        }
        if !self.is_levada().await? {
            for position in positions {
                position.gaps.clear();
            }
            return Ok(());
        }

        let deadline = Instant::now() + TIMEOUT;
        let mut partition_max_bytes = FIRST_FETCH_BYTES;
        while positions.iter().any(has_gaps) && Instant::now() < deadline {
            let response = call(&self.own, request(positions, partition_max_bytes), TIMEOUT).await?;
            if !self.apply(&response, positions) {
                break;
            }
            partition_max_bytes = MAX_FETCH_BYTES;
        }
        Ok(())
    }

    /// Levada advertises Envelope to clients, and Apache Kafka's brokers normally do not. A wrong guess only costs fetches.
    async fn is_levada(&mut self) -> Result<bool, ClientError> {
        if let Some(known) = self.is_levada {
            return Ok(known);
        }

        let request = ApiVersionsRequest {
            client_software_name: env!("CARGO_PKG_NAME").to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let response = call(&self.shared, request, TIMEOUT).await?;
        let has_envelope = response.api_keys.iter().any(|api| api.api_key == ApiKey::Envelope.code());
        Ok(*self.is_levada.insert(has_envelope))
    }

    /// Returns whether the response has advanced the check of any partition.
    fn apply(&mut self, response: &FetchResponse, positions: &mut [Position]) -> bool {
        let mut has_advanced = false;
        for topic in &response.responses {
            // From version 13 on, a response identifies a topic only by its id.
            let is_of_topic =
                |at: &&Position| at.topic_id == Some(topic.topic_id) || *at.partition.topic == *topic.topic;
            let Some(known) = positions.iter().find(is_of_topic) else { continue };
            let name = known.partition.topic.clone();

            for data in &topic.partitions {
                let Some(position) = positions::find(positions, name.as_bytes(), data.partition_index) else {
                    continue;
                };
                let before = position.gaps.first_unchecked();
                self.check(position, data);
                has_advanced |= position.gaps.first_unchecked() != before;
            }
        }
        has_advanced
    }

    fn check(&mut self, position: &mut Position, data: &PartitionData) {
        // Retention has deleted the batches since, so the polled records could not be read again.
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            position.gaps.clear();
            return;
        }

        let chunks = data.records.as_ref().and_then(|records| records.chunks()).unwrap_or_default();
        let batches = BatchIter::of_chunks(chunks.iter().cloned()).map_while(Result::ok);
        let headers: Vec<BatchHeader> = batches.map(|batch| batch.header).collect();

        for offsets in position.gaps.check(&headers) {
            let lost = LostRecords { partition: position.partition.clone(), from: offsets.start, to: offsets.end };
            tracing::warn!(
                topic = %lost.partition.topic, partition = lost.partition.partition, from = lost.from, to = lost.to,
                "skipping records that the broker's log has lost"
            );
            self.lost.push(lost);
        }
    }
}

fn has_gaps(position: &Position) -> bool {
    position.gaps.first_unchecked().is_some()
}

/// A fetch of each partition's first unchecked gap.
fn request(positions: &[Position], partition_max_bytes: i32) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for position in positions {
        let Some(fetch_offset) = position.gaps.first_unchecked() else { continue };
        let partition = FetchPartition {
            partition: position.partition.partition,
            current_leader_epoch: -1,
            fetch_offset,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            partition_max_bytes,
            ..Default::default()
        };

        match topics.last_mut() {
            Some(last) if *last.topic == *position.partition.topic => last.partitions.push(partition),
            _ => topics.push(FetchTopic {
                topic: position.partition.topic.to_string(),
                topic_id: position.topic_id.unwrap_or_default(),
                partitions: vec![partition],
            }),
        }
    }

    FetchRequest {
        replica_id: -1,
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: MAX_FETCH_BYTES,
        session_epoch: -1,
        topics,
        ..Default::default()
    }
}
