//! Reads partitions that its owner names, outside of any group: what Kafka's consumers do after `assign`. To restore state, to keep a
//! copy of a topic, to look at records.

use crate::{
    ClientError, TopicName, Transport,
    admin::{Admin, EARLIEST, LATEST},
    consumer::{Lost, Taken, assignor::TopicPartition},
    fetch::{Fetcher, Position},
    metadata,
};
use levada_wire::records::{Record, TimestampType};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How a [`PartitionReader`] reads.
#[derive(Clone, Copy, Debug)]
pub struct ReaderOptions {
    /// `fetch.max.bytes`; also the most that is handed out at once.
    pub fetch_bytes: usize,
    /// `isolation.level`.
    pub read_committed: bool,
    /// Deadline of a request, beside what it waits for records.
    pub request_timeout: Duration,
}

impl Default for ReaderOptions {
    fn default() -> Self {
        Self { fetch_bytes: 1024 * 1024, read_committed: false, request_timeout: Duration::from_secs(30) }
    }
}

/// See the module's documentation.
pub struct PartitionReader {
    transport: Arc<dyn Transport>,
    admin: Admin,
    fetcher: Fetcher,
    options: ReaderOptions,
}

impl PartitionReader {
    /// A reader of nothing yet.
    pub fn new(transport: Arc<dyn Transport>, options: ReaderOptions) -> Self {
        Self {
            admin: Admin::new(transport.clone(), options.request_timeout),
            fetcher: Fetcher::new(transport.clone(), options.fetch_bytes, options.read_committed),
            transport,
            options,
        }
    }

    /// Reads these partitions instead of those before, each from an offset or, with `None`, from its start.
    pub async fn assign(&mut self, partitions: &[(Arc<str>, i32, Option<i64>)]) -> Result<(), ClientError> {
        let names: BTreeSet<&str> = partitions.iter().map(|(topic, ..)| &**topic).collect();
        let names: Vec<&str> = names.into_iter().collect();
        let found = if names.is_empty() {
            Vec::new()
        } else {
            metadata::topics(&*self.transport, &names, false, self.options.request_timeout).await?
        };
        let mut positions = Vec::with_capacity(partitions.len());
        for (topic, partition, offset) in partitions {
            let known = found.iter().find(|known| known.name == *topic);
            let known = known.ok_or_else(|| ClientError::UnknownTopic { topic: topic.to_string() })?;
            if !(0..known.partitions).contains(partition) {
                return Err(ClientError::UnknownPartition { topic: topic.to_string(), partition: *partition });
            }
            let name = TopicName { name: topic.clone(), id: known.id };
            positions.push(Position::new(name, *partition, *offset));
        }
        self.fetcher.assign(positions);
        Ok(())
    }

    /// Hands out records in order per partition: those of the last fetch that are left, or of a new one, which waits up to `max_wait`
    /// for some. Says where each partition is after them. An error that [`ClientError::is_retriable`] passes by itself.
    pub async fn next(
        &mut self,
        max_wait: Duration,
        each: impl FnMut(&Arc<str>, i32, TimestampType, Record),
    ) -> Result<Vec<Taken>, ClientError> {
        if !self.fetcher.has_records() {
            self.fetcher.look_up(&self.admin, EARLIEST).await?;
            let failed = self.fetcher.fetch(max_wait, self.options.request_timeout).await?;
            if let Some(error) = failed.filter(|_| !self.fetcher.has_records()) {
                return Err(error);
            }
        }
        self.fetcher.take(usize::MAX, each)
    }

    /// Moves a partition that is read; false where it is not.
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> bool {
        self.fetcher.seek(topic, partition, offset)
    }

    /// The offset of the next record of each partition; `None` until its start is looked up.
    pub fn positions(&self) -> Vec<(Arc<str>, i32, Option<i64>)> {
        let positions = self.fetcher.positions().iter();
        positions.map(|position| (position.topic.name.clone(), position.partition, position.offset)).collect()
    }

    /// End offset (exclusive) of each partition, in the order of [`PartitionReader::positions`].
    pub async fn end_offsets(&self) -> Result<Vec<i64>, ClientError> {
        let partitions: Vec<TopicPartition> = self.fetcher.positions().iter().map(Position::key).collect();
        self.admin.list_offsets(&partitions, LATEST, self.options.read_committed).await
    }

    /// As [`PartitionReader::end_offsets`], but open transactions count. A `read_committed` reader that gets there has every record that was
    /// committed before this call, also those behind another producer's open transaction.
    pub async fn high_watermarks(&self) -> Result<Vec<i64>, ClientError> {
        let partitions: Vec<TopicPartition> = self.fetcher.positions().iter().map(Position::key).collect();
        self.admin.list_offsets(&partitions, LATEST, false).await
    }

    /// Takes the ranges that were deleted before they were read, since the last call.
    pub fn take_lost(&mut self) -> Vec<Lost> {
        self.fetcher.take_lost()
    }
}
