//! A whole-topic reader over librdkafka.

use super::{
    auth::Auth,
    client::{ConsumerClient, Event},
    error_map::Fault,
    properties,
};
use crate::{BoxFuture, BusError, ConsumedRecord, Result, TopicReader, TopicRecord, native::error_map::bus_error};
use bytes::Bytes;
use levada_client::admin::{EARLIEST, LATEST};
use levada_env::{Instant, time};
use rdkafka::{Offset, TopicPartitionList, consumer::Consumer, error::RDKafkaErrorCode as Code};
use std::{sync::Arc, time::Duration};

/// The maximum records of one call, so that copying them does not starve other tasks of the runtime.
const MAX_RECORDS: usize = 2000;

/// Reads all partitions of one topic.
pub(super) struct RdkafkaReader {
    access: Arc<Auth>,
    client: Arc<ConsumerClient>,
    topic: Arc<str>,
    partitions: TopicPartitionList,
    /// The next offset of each partition.
    positions: Vec<i64>,
    /// The error that ended reading. librdkafka would skip a batch that it cannot decode.
    failure: Option<BusError>,
}

impl RdkafkaReader {
    pub(super) async fn open(access: Arc<Auth>, topic: Arc<str>, group: &str) -> Result<Self> {
        let found = access.admin.topic(&topic).await.map_err(|error| bus_error(action(&topic), error))?;
        let count = found.ok_or_else(|| BusError::UnknownTopic { topic: topic.to_string() })?.partitions;
        let positions = offsets(&access, &topic, count, EARLIEST).await?;
        let start = |(partition, offset): (i32, &i64)| (topic.to_string(), partition, Offset::Offset(*offset.max(&0)));
        let partitions: TopicPartitionList = (0..).zip(&positions).map(start).collect();
        let client: Arc<ConsumerClient> = access.client(properties::reader(group))?;
        client.assign(&partitions).map_err(|error| Fault::from(error).of(action(&topic)))?;
        Ok(Self { access, client, topic, partitions, positions, failure: None })
    }

    /// Delivers the records that librdkafka has buffered, and returns their count.
    fn take(&mut self, each: &mut dyn FnMut(TopicRecord)) -> Result<usize> {
        let mut count = 0;
        let mut reach = |partition: i32, offset: i64| {
            if let Some(position) = self.positions.get_mut(partition as usize) {
                *position = offset;
            }
        };
        while count < MAX_RECORDS
            && self.failure.is_none()
            && let Some(event) = self.client.next()
        {
            match event {
                Event::Record(fetched) => {
                    let partition = fetched.place().1;
                    let ConsumedRecord { offset, timestamp, key, value, .. } = fetched.record(Bytes::copy_from_slice);
                    reach(partition, offset + 1);
                    each(TopicRecord { partition, offset, timestamp, key, value });
                    count += 1;
                }
                Event::End(partition, offset) => reach(partition.partition, offset),
                // The reader does not need its group.
                Event::Fault(fault, _) if fault.code != Code::GroupAuthorizationFailed => {
                    self.failure = Some(fault.of(action(&self.topic))).filter(|error| !error.is_retriable());
                }
                _ => {}
            }
        }
        if let Some(failure) = &self.failure {
            return if count == 0 { Err(failure.clone()) } else { Ok(count) };
        }
        // Advance past transaction markers at once. The end of a partition is reported only after a fetch has timed
        // out.
        self.client.read_positions(&mut self.partitions);
        for (position, found) in self.positions.iter_mut().zip(self.partitions.elements()) {
            if let Offset::Offset(offset) = found.offset() {
                *position = offset.max(*position);
            }
        }
        Ok(count)
    }
}

async fn offsets(access: &Auth, topic: &Arc<str>, partitions: i32, timestamp: i64) -> Result<Vec<i64>> {
    let partitions: Vec<_> = (0..partitions).map(|partition| (topic.clone(), partition)).collect();
    access.admin.list_offsets(&partitions, timestamp, false).await.map_err(|error| bus_error(action(topic), error))
}

fn action(topic: &str) -> String {
    format!("read of topic {topic}")
}

impl TopicReader for RdkafkaReader {
    fn next(&mut self, max_wait: Duration) -> BoxFuture<'_, Result<Vec<TopicRecord>>> {
        Box::pin(async move {
            let (deadline, mut records) = (Instant::now() + max_wait, Vec::new());
            tokio::task::yield_now().await;
            while self.take(&mut |record| records.push(record))? == 0 {
                if time::timeout_at(deadline, self.client.filled()).await.is_err() {
                    break;
                }
            }
            Ok(records)
        })
    }

    fn positions(&self) -> Vec<(i32, i64)> {
        (0..).zip(self.positions.iter().copied()).collect()
    }

    fn read_to_end<'a>(&'a mut self, each: &'a mut (dyn FnMut(TopicRecord) + Send)) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let ends = offsets(&self.access, &self.topic, self.positions.len() as i32, LATEST).await?;
            loop {
                let count = self.take(each)?;
                if self.positions.iter().zip(&ends).all(|(position, end)| position >= end) {
                    return Ok(());
                }
                if count == 0 { self.client.filled().await } else { tokio::task::yield_now().await }
            }
        })
    }
}
