//! Produces records that a user has entered.

use crate::admin::{AdminError, ClusterAdmin, InternalTopics, Result};
use levada_client::{Producer, ProducerRecord};
use serde::Serialize;
use std::sync::Arc;

/// A record to write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NewRecord {
    /// Key.
    pub key: Option<Vec<u8>>,
    /// Value; `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// Headers in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// The partition; `None` chooses it by the key.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch; `None` is now.
    pub timestamp: Option<i64>,
}

/// The position of a written record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Written {
    /// Partition.
    pub partition: i32,
    /// Offset.
    pub offset: i64,
}

/// Produces records on behalf of a user.
pub(crate) struct RecordWriter {
    cluster: Arc<ClusterAdmin>,
    internal: Arc<InternalTopics>,
}

impl RecordWriter {
    pub(in crate::admin) fn new(cluster: Arc<ClusterAdmin>, internal: Arc<InternalTopics>) -> Self {
        Self { cluster, internal }
    }

    /// Writes records in order, and waits until each is on disk on every in-sync replica. Never creates a topic.
    pub(crate) async fn produce(&self, topic: &str, records: &[NewRecord]) -> Result<Vec<Written>> {
        self.internal.may_write(topic)?;
        let mut producer = self.cluster.producer(true).await?;
        if producer.load_topic(topic, false).await?.is_none() {
            return Err(AdminError::no_topic(topic));
        }
        let (mut batches, mut written) = (Vec::with_capacity(records.len()), Vec::with_capacity(records.len()));
        for record in records {
            batches.push(send(&mut producer, topic, record).await?);
        }
        producer.finish().await?;
        let deliveries = producer.take_deliveries();
        for batch in batches {
            let delivery = deliveries.iter().find(|delivery| delivery.first == batch);
            let delivery = delivery.ok_or_else(|| AdminError::Log("a record was not acknowledged".to_owned()))?;
            let first = delivery.result.clone()?;
            let before = records_before(&written, batch);
            written.push((batch, Written { partition: delivery.partition, offset: first + before }));
        }
        Ok(written.into_iter().map(|(_, written)| written).collect())
    }
}

/// How many records of `batch` are already in `written`.
fn records_before(written: &[(u64, Written)], batch: u64) -> i64 {
    written.iter().filter(|(known, _)| *known == batch).count() as i64
}

/// Passes a record to the producer, and returns the id of its batch.
pub(in crate::admin) async fn send(producer: &mut Producer, topic: &str, record: &NewRecord) -> Result<u64> {
    let outgoing = ProducerRecord {
        topic,
        partition: record.partition,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        timestamp: record.timestamp,
    };
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    Ok(producer.send_with_headers(outgoing, headers).await?)
}
