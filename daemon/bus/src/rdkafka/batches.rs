//! A producer's records from their append to their acknowledgement. Pure.
//!
//! librdkafka accepts and acknowledges single records. They are first collected in batches here, so that the owner
//! decides when they are sent (invariant 8) and acknowledgements are tracked per batch (invariant 7).

use crate::{
    AckReport, AckTracker, BusError, MetadataTracker, ProduceFailure, ProducerOptions, ProducerRecord, Result,
};
use levada_client::producer::partitioner;
use levada_connector_api::{RawHeader, TopicPartition};
use levada_env::Instant;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The maximum wire overhead in bytes of a record batch, a record and a header.
const BATCH_OVERHEAD: usize = 61;
const RECORD_OVERHEAD: usize = 26;
const HEADER_OVERHEAD: usize = 10;
/// The additional bytes of memory that librdkafka needs for a record.
const RECORD_MEMORY: usize = 150;

/// Records of one partition.
pub(super) struct Batch {
    /// The number of its first record, which is the batch's id.
    pub(super) first: u64,
    /// When its linger time ends. `None` means immediately.
    due: Option<Instant>,
    /// The concatenated keys and values.
    data: Vec<u8>,
    headers: Vec<RawHeader>,
    entries: Vec<Entry>,
    /// Bytes on the wire, at most.
    size: usize,
}

/// The lengths of a record's parts.
struct Entry {
    key: Option<u32>,
    value: Option<u32>,
    headers: u32,
    timestamp: Option<i64>,
}

impl Batch {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Its records in order.
    pub(super) fn records<'a>(&'a self, partition: &'a TopicPartition) -> impl Iterator<Item = ProducerRecord<'a>> {
        let (mut data, mut headers) = (&self.data[..], &self.headers[..]);
        self.entries.iter().map(move |entry| ProducerRecord {
            topic: &partition.topic,
            partition: Some(partition.partition),
            key: entry.key.and_then(|length| data.split_off(..length as usize)),
            value: entry.value.and_then(|length| data.split_off(..length as usize)),
            timestamp: entry.timestamp,
            headers: headers.split_off(..entry.headers as usize).unwrap_or_default(),
        })
    }
}

/// The batches of one partition.
#[derive(Default)]
struct PartitionBatches {
    open: Option<Batch>,
    /// Closed batches that have not been passed to librdkafka yet.
    closed: VecDeque<Batch>,
    /// The bytes that were passed to librdkafka and are in flight.
    sent: usize,
}

struct Topic {
    name: Arc<str>,
    /// `max.message.bytes`.
    limit: usize,
    places: Vec<PartitionBatches>,
    /// Where records without a key go until their batch is closed (KIP-480).
    sticky: usize,
}

/// A batch in flight.
struct Flight {
    topic: usize,
    partition: usize,
    size: usize,
    records: usize,
    /// The number of records without a delivery report.
    left: usize,
    /// How many records failed, and why the first one did.
    failed: Option<(usize, BusError)>,
}

/// Which open batches are closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Close {
    /// Batches whose linger time has passed, if their partition has nothing in flight.
    Idle,
    /// All batches whose linger time has passed.
    Lingered,
    All,
}

/// The open, closed and in-flight batches of one producer.
#[derive(Default)]
pub(super) struct Batches {
    batch_bytes: usize,
    linger: Duration,
    topics: Vec<Topic>,
    by_name: HashMap<Arc<str>, usize>,
    last_topic: usize,
    /// The topic and partition of each open batch, and of each partition with closed batches.
    open: Vec<(usize, usize)>,
    closed: Vec<(usize, usize)>,
    flights: HashMap<u64, Flight>,
    tracker: AckTracker,
    metadata: Option<MetadataTracker>,
    /// The next report. Its prefix is filled in when it is taken.
    report: AckReport,
    memory: usize,
}

impl Batches {
    pub(super) fn new(options: &ProducerOptions) -> Self {
        Self { batch_bytes: options.batch_bytes, linger: options.linger, ..Self::default() }
    }

    /// The partition count of a topic that was added.
    pub(super) fn partitions(&self, topic: &str) -> Option<i32> {
        self.by_name.get(topic).map(|index| self.topics[*index].places.len() as i32)
    }

    pub(super) fn add_topic(&mut self, name: Arc<str>, partitions: i32, limit: usize) {
        let places: Vec<_> = (0..partitions.max(1)).map(|_| PartitionBatches::default()).collect();
        self.by_name.insert(name.clone(), self.topics.len());
        self.topics.push(Topic { name, limit, sticky: self.topics.len() % places.len(), places });
    }

    /// Raises the partition count of a topic that was added.
    pub(super) fn grow_topic(&mut self, name: &str, partitions: i32) {
        if let Some(index) = self.by_name.get(name) {
            let places = &mut self.topics[*index].places;
            places.resize_with(places.len().max(partitions as usize), PartitionBatches::default);
        }
    }

    /// Copies a record into the open batch of its partition, and returns that batch's id.
    pub(super) fn append(&mut self, record: ProducerRecord<'_>) -> Result<u64> {
        let name = || record.topic.to_string();
        if self.topics.get(self.last_topic).is_none_or(|last| last.name != *record.topic) {
            self.last_topic =
                *self.by_name.get(record.topic).ok_or_else(|| BusError::UnknownTopic { topic: name() })?;
        }
        let (index, topic) = (self.last_topic, &self.topics[self.last_topic]);
        let partition = match (record.partition, record.key) {
            (Some(partition), _) => {
                let known = usize::try_from(partition).ok().filter(|index| *index < topic.places.len());
                known.ok_or_else(|| BusError::UnknownPartition { topic: name(), partition })?
            }
            (None, Some(key)) => partitioner::partition_of(key, topic.places.len() as i32) as usize,
            (None, None) => topic.sticky,
        };
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let header = |header: &RawHeader| HEADER_OVERHEAD + header.key.len() + length(header.value.as_deref());
        let size = length(record.key) + length(record.value) + record.headers.iter().map(header).sum::<usize>();
        if BATCH_OVERHEAD + RECORD_OVERHEAD + size > topic.limit {
            return Err(BusError::RecordTooLarge { topic: name(), size, limit: topic.limit });
        }
        let (size, full) = (size + RECORD_OVERHEAD, self.batch_bytes.min(topic.limit));
        if topic.places[partition].open.as_ref().is_some_and(|open| open.size + size > full) {
            self.open.retain(|open| *open != (index, partition));
            self.close_one(index, partition);
        }
        let first = self.tracker.next();
        let open = self.topics[index].places[partition].open.get_or_insert_with(|| {
            self.open.push((index, partition));
            self.memory += BATCH_OVERHEAD;
            let due = (!self.linger.is_zero()).then(|| Instant::now() + self.linger);
            Batch { first, due, data: Vec::new(), headers: Vec::new(), entries: Vec::new(), size: BATCH_OVERHEAD }
        });
        let mut keep = |bytes: &[u8]| {
            open.data.extend_from_slice(bytes);
            bytes.len() as u32
        };
        let (key, value) = (record.key.map(&mut keep), record.value.map(&mut keep));
        open.headers.extend_from_slice(record.headers);
        open.entries.push(Entry { key, value, headers: record.headers.len() as u32, timestamp: record.timestamp });
        open.size += size;
        self.memory += size + RECORD_MEMORY;
        self.tracker.appended(open.first == first);
        if let Some(metadata) = &mut self.metadata {
            metadata.appended(open.first, record.timestamp);
        }
        Ok(open.first)
    }

    pub(super) fn track_metadata(&mut self) {
        self.metadata = Some(MetadataTracker::default());
    }

    /// Notes the offsets of the next `records` of a batch, before [`Self::delivered`] counts them.
    pub(super) fn located(&mut self, first: u64, offset: i64, records: usize) {
        if let Some(partition) = self.partition_of(first) {
            self.report.end_offsets.push((partition.topic, (offset >= 0).then(|| offset + records as i64)));
        }
        if let Some(metadata) = &mut self.metadata {
            metadata.located(first, offset, records);
        }
    }

    pub(super) fn close(&mut self, which: Close) {
        for (topic, partition) in std::mem::take(&mut self.open) {
            let place = &self.topics[topic].places[partition];
            let has_lingered = place.open.as_ref().and_then(|open| open.due).is_none_or(|due| due <= Instant::now());
            if which == Close::All || has_lingered && (which == Close::Lingered || place.sent == 0) {
                self.close_one(topic, partition);
            } else {
                self.open.push((topic, partition));
            }
        }
    }

    fn close_one(&mut self, index: usize, partition: usize) {
        let topic = &mut self.topics[index];
        if topic.sticky == partition {
            topic.sticky = (partition + 1) % topic.places.len();
        }
        let place = &mut topic.places[partition];
        if place.closed.is_empty() {
            self.closed.push((index, partition));
        }
        place.closed.extend(place.open.take());
    }

    /// Whether any closed batch is waiting to be sent.
    pub(super) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Takes the closed batches that may be sent now, and marks them in flight. librdkafka merges a partition's records
    /// up to one size limit that applies to all topics. So if a topic has a lower limit, librdkafka gets at most one
    /// batch's worth of its records at a time.
    pub(super) fn take_closed(&mut self) -> Vec<(TopicPartition, Batch)> {
        let mut taken = Vec::new();
        self.closed.retain(|&(index, partition)| {
            let topic = &mut self.topics[index];
            let window = if topic.limit < self.batch_bytes { topic.limit } else { usize::MAX };
            let place = &mut topic.places[partition];
            while let Some(batch) = place.closed.pop_front_if(|batch| place.sent + batch.size <= window) {
                place.sent += batch.size;
                let (size, records) = (batch.size, batch.len());
                self.flights.insert(
                    batch.first,
                    Flight { topic: index, partition, size, records, left: records, failed: None },
                );
                taken.push((TopicPartition { topic: topic.name.clone(), partition: partition as i32 }, batch));
            }
            !place.closed.is_empty()
        });
        taken
    }

    /// The partition of a batch in flight.
    pub(super) fn partition_of(&self, first: u64) -> Option<TopicPartition> {
        let flight = self.flights.get(&first)?;
        Some(TopicPartition { topic: self.topics[flight.topic].name.clone(), partition: flight.partition as i32 })
    }

    /// Counts the delivery report for `records` records of a batch. Returns true if that completes the batch.
    pub(super) fn delivered(&mut self, first: u64, records: usize, error: Option<BusError>) -> bool {
        let Some(flight) = self.flights.get_mut(&first) else { return false };
        flight.left = flight.left.saturating_sub(records);
        if let Some(error) = error {
            flight.failed.get_or_insert((0, error)).0 += records;
        }
        if flight.left > 0 {
            return false;
        }
        let Some((partition, flight)) = self.partition_of(first).zip(self.flights.remove(&first)) else { return false };
        self.topics[flight.topic].places[flight.partition].sent -= flight.size;
        self.memory -= flight.size + flight.records * RECORD_MEMORY;
        self.report.written += (flight.records - flight.failed.as_ref().map_or(0, |(failed, _)| *failed)) as u64;
        match flight.failed {
            None => {
                self.done(first);
                if let Some(metadata) = &mut self.metadata {
                    metadata.written(first, partition);
                }
            }
            Some((records, error)) => self.report.failures.push(ProduceFailure { first, records, partition, error }),
        }
        true
    }

    /// Counts a rejected batch as done.
    pub(super) fn accept_failure(&mut self, first: u64) {
        self.done(first);
        if let Some(metadata) = &mut self.metadata {
            metadata.skipped(first);
        }
    }

    /// Marks a batch as done, so that the acknowledged prefix can advance past it.
    fn done(&mut self, first: u64) {
        self.tracker.done(first);
        self.report.done.push(first);
    }

    /// Drops the batches that were not passed to librdkafka. The acknowledged prefix never advances past them.
    pub(super) fn discard(&mut self) {
        self.close(Close::All);
        for (topic, partition) in self.closed.drain(..) {
            for batch in self.topics[topic].places[partition].closed.drain(..) {
                self.memory -= batch.size + batch.len() * RECORD_MEMORY;
            }
        }
    }

    pub(super) fn report(&mut self) -> AckReport {
        let metadata = self.metadata.as_mut().map(MetadataTracker::take).unwrap_or_default();
        AckReport { acknowledged: self.tracker.acknowledged(), metadata, ..std::mem::take(&mut self.report) }
    }

    pub(super) fn has_flights(&self) -> bool {
        !self.flights.is_empty()
    }

    /// Bytes of memory that open batches and those in flight take.
    pub(super) fn memory(&self) -> usize {
        self.memory
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(partitions: i32, limit: usize) -> Batches {
        let mut batches = Batches::new(&ProducerOptions::default());
        batches.add_topic("t".into(), partitions, limit);
        batches
    }

    fn append(batches: &mut Batches, partition: i32, value: &[u8]) -> u64 {
        let (topic, partition) = ("t".into(), Some(partition));
        let record =
            ProducerRecord { topic: &topic, partition, key: None, value: Some(value), timestamp: None, headers: &[] };
        batches.append(record).unwrap()
    }

    #[test]
    fn unordered_delivery_reports_advance_the_prefix_by_batch() {
        let mut batches = batches(2, 1 << 20);
        assert_eq!([0, 1, 0, 1].map(|partition| append(&mut batches, partition, b"x")), [0, 1, 0, 1]);
        batches.close(Close::All);
        assert_eq!(batches.take_closed().len(), 2);
        assert!(batches.delivered(1, 2, None) && !batches.delivered(0, 1, None));
        assert_eq!(batches.report().acknowledged, 0);
        assert!(batches.delivered(0, 1, Some(BusError::Closed)));
        let report = batches.report();
        assert_eq!((report.acknowledged, report.written, report.failures[0].records), (0, 1, 1));
        batches.accept_failure(0);
        assert_eq!((batches.report().acknowledged, batches.memory()), (4, 0));
    }

    #[test]
    fn a_topic_with_a_low_limit_has_no_more_in_flight_than_that() {
        let mut batches = batches(1, 1000);
        assert_eq!([1, 2, 3].map(|byte| append(&mut batches, 0, &[byte; 600])), [0, 1, 2]);
        batches.close(Close::All);
        for first in 0..3 {
            let [(partition, batch)] = &batches.take_closed()[..] else { panic!("not one batch") };
            assert_eq!(batch.records(partition).next().unwrap().value, Some(&[first as u8 + 1; 600][..]));
            assert!(batches.take_closed().is_empty() && batches.delivered(first, 1, None));
        }
        assert!(!batches.has_closed());
    }
}
