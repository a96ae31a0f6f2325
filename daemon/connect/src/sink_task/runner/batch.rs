//! The records that a sink task gets in one put.

use levada_bus::PartitionRecords;
use levada_connector_api::{ConnectorError, SinkRecord, SinkTask, TopicPartition, block::SinkBlock};
use levada_env::Instant;
use std::time::Duration;

/// The converted records of one poll, or of several that were merged.
pub(super) struct Batch {
    pub records: SinkBlock,
    /// The next offset of each partition.
    pub ends: Vec<(TopicPartition, i64)>,
    /// How many records were read, including those that were dropped.
    pub read: u64,
    pub attempts: u32,
    /// The duration of its failed puts.
    pub spent: Duration,
}

/// A finished call of `put`.
pub(super) struct Put {
    pub batch: Batch,
    pub result: Result<(), ConnectorError>,
    pub took: Duration,
}

impl Batch {
    /// Whether the batch has one partition, and `fetched` has only later records of that partition.
    pub(super) fn is_continued_by(&self, fetched: &[PartitionRecords]) -> bool {
        let ([(partition, end)], [next]) = (&self.ends[..], fetched) else { return false };
        *partition == next.partition && next.records.first().map_or(next.next_offset, |record| record.offset) >= *end
    }

    pub(super) fn put(self, task: &mut dyn SinkTask) -> Put {
        let started = Instant::now();
        let result = if self.records.is_empty() { Ok(()) } else { task.put_block(&self.records) };
        Put { batch: self, result, took: started.elapsed() }
    }

    /// Moves a partition's records into a batch of their own.
    pub(super) fn split_off(&mut self, partition: &TopicPartition) -> Option<Self> {
        let ends: Vec<_> = self.ends.extract_if(.., |(known, _)| known == partition).collect();
        if ends.is_empty() {
            return None;
        }
        let records: Vec<_> = self
            .records
            .to_mut()
            .extract_if(.., |record| {
                record.partition == partition.partition && *record.original_topic() == partition.topic
            })
            .collect();
        let read = self.read.min(records.len() as u64);
        self.read -= read;
        Some(Self { records: records.into(), ends, read, attempts: 0, spent: Duration::ZERO })
    }

    /// Moves the records beyond `limit` into a batch of their own. A batch that is being retried stays whole.
    pub(super) fn split_after(&mut self, limit: usize) -> Option<Self> {
        if self.records.len() <= limit || self.attempts > 0 {
            return None;
        }
        let records = self.records.to_mut().split_off(limit);
        // Records are in the order of `ends`, so the first one that moves decides which partitions are unfinished.
        let first: &SinkRecord = records.first()?;
        let partition = TopicPartition { topic: first.original_topic().clone(), partition: first.partition };
        let unfinished = self.ends.iter().position(|(known, _)| *known == partition).unwrap_or(0);
        let ends = self.ends.split_off(unfinished);
        self.ends.push((partition, first.offset));
        let read = self.read.min(records.len() as u64);
        self.read -= read;
        Some(Self { records: records.into(), ends, read, attempts: 0, spent: Duration::ZERO })
    }
}
