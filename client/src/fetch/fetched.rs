//! The records of one partition's fetch response, decompressed as they are delivered.

use crate::{ClientError, TopicName};
use levada_kafka_wire::{
    messages::fetch::{AbortedTransaction, PartitionData},
    records::{Batch, BatchHeader, BatchIter, RecordError, RecordRef, RecordStream, StreamedRecord, TimestampType},
};
use levada_pool::Job;
use std::{
    collections::{HashSet, VecDeque},
    ops::Range,
};

/// The size limit of one record of a compressed batch (invariant 9). A batch is never decompressed as a whole.
/// A stored record above it blocks its partition for good, so it covers the largest records that sources emit by
/// default, and equals the limit of a response, which bounds a record that is not compressed.
const RECORD_LIMIT: usize = 256 * 1024 * 1024;

/// The memory that a record needs besides its bytes.
const RECORD_OVERHEAD: usize = 64;

/// The batches whose decompression starts before their turn. Each has at most 2 MiB.
const BATCHES_AHEAD: usize = 4;

/// The remaining budget of a delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Left {
    pub(crate) records: usize,
    /// Decompressed bytes. The last record may exceed them.
    pub(crate) bytes: usize,
}

impl Left {
    pub(crate) fn is_nothing(self) -> bool {
        self.records == 0 || self.bytes == 0
    }

    #[inline]
    fn take(&mut self, record: &RecordRef<'_>) {
        let part = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
        let size = part(record.key) + part(record.value) + record.header_bytes().len() + RECORD_OVERHEAD;
        self.records = self.records.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(size);
    }
}

/// A batch that waits for its turn.
struct Upcoming {
    header: BatchHeader,
    /// Checks and decompresses the batch. `None` if it is hidden from consumers.
    records: Option<Job<Result<RecordStream, RecordError>>>,
}

/// Fetched and not yet delivered records of one partition.
pub(crate) struct Fetched {
    pub(crate) topic: TopicName,
    pub(crate) partition: i32,
    batches: BatchIter,
    /// Those between `current` and `batches`. An error waits for its turn too.
    upcoming: VecDeque<Result<Upcoming, RecordError>>,
    current: Option<(RecordStream, TimestampType, i64)>,
    aborted: VecDeque<AbortedTransaction>,
    aborting: HashSet<i64>,
    /// The next offset to deliver.
    pub(crate) position: i64,
    /// The offsets that delivery has passed although the broker's log has lost their records.
    pub(crate) unrecoverable: Vec<Range<i64>>,
}

impl Fetched {
    pub(crate) fn new(topic: TopicName, data: PartitionData, position: i64) -> Self {
        let batches = match &data.records {
            Some(records) => BatchIter::of_chunks(records.chunks().unwrap_or_default().iter().cloned()),
            None => BatchIter::default(),
        };
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        aborted.sort_by_key(|transaction| transaction.first_offset);
        Self {
            topic,
            partition: data.partition_index,
            batches,
            upcoming: VecDeque::new(),
            current: None,
            aborted: aborted.into(),
            aborting: HashSet::new(),
            position,
            unrecoverable: Vec::new(),
        }
    }

    /// Whether these are records of that partition.
    pub(crate) fn is_of(&self, topic: &str, partition: i32) -> bool {
        self.partition == partition && *self.topic.name == *topic
    }

    /// Delivers records within the budget `left`, and returns whether all have been delivered.
    pub(crate) fn deliver(
        &mut self,
        left: &mut Left,
        each: &mut impl FnMut(TimestampType, StreamedRecord<'_>),
    ) -> Result<bool, ClientError> {
        while !left.is_nothing() {
            let Some((records, timestamp_type, next)) = &mut self.current else {
                if !self.next_batch()? {
                    return Ok(true);
                }
                continue;
            };
            match records.next_borrowed() {
                Some(Ok(record)) if record.offset() < self.position => {}
                Some(Ok(record)) => {
                    self.position = record.offset() + 1;
                    left.take(&record.parts);
                    each(*timestamp_type, record);
                }
                Some(Err(error)) => return Err(self.corrupt(&error)),
                None => {
                    self.position = self.position.max(*next);
                    self.current = None;
                }
            }
        }
        Ok(false)
    }

    /// Opens the next batch that has records for a consumer.
    fn next_batch(&mut self) -> Result<bool, ClientError> {
        while let Some(upcoming) = self.next_upcoming() {
            let Upcoming { header, records } = upcoming.map_err(|error| self.corrupt(&error))?;
            let next = header.next_offset();
            let Some(records) = records else {
                self.position = self.position.max(next);
                continue;
            };

            let records = records.join().map_err(|error| self.corrupt(&error))?;
            if header.is_loss_marker() && next > self.position {
                self.unrecoverable.push(header.base_offset.max(self.position)..next);
            }
            self.current = Some((records, header.timestamp_type(), next));
            return Ok(true);
        }
        Ok(false)
    }

    fn next_upcoming(&mut self) -> Option<Result<Upcoming, RecordError>> {
        while self.upcoming.len() <= BATCHES_AHEAD
            && let Some(batch) = self.batches.next()
        {
            let upcoming = batch.map(|batch| self.start(batch));
            self.upcoming.push_back(upcoming);
        }
        self.upcoming.pop_front()
    }

    fn start(&mut self, batch: Batch) -> Upcoming {
        let header = batch.header;
        if self.is_hidden(&batch) {
            return Upcoming { header, records: None };
        }

        let records = levada_pool::spawn(RecordStream::eager_bytes(&batch), move || {
            batch.verify_crc()?;
            RecordStream::new(&batch, RECORD_LIMIT)
        });
        Upcoming { header, records: Some(records) }
    }

    /// Whether consumers must skip the batch: true for control batches and batches of aborted transactions.
    fn is_hidden(&mut self, batch: &Batch) -> bool {
        let header = &batch.header;
        while let Some(transaction) = self.aborted.front()
            && transaction.first_offset <= header.last_offset()
        {
            self.aborting.insert(transaction.producer_id);
            self.aborted.pop_front();
        }
        if header.is_control() {
            // The marker that ends the transaction.
            self.aborting.remove(&header.producer_id);
            return true;
        }
        header.is_transactional() && self.aborting.contains(&header.producer_id)
    }

    fn corrupt(&self, error: &RecordError) -> ClientError {
        ClientError::CorruptRecords {
            topic: self.topic.name.to_string(),
            partition: self.partition,
            offset: self.position,
            cause: error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use levada_kafka_wire::{
        codec::RecordSet,
        records::{Compression, RecordBatchBuilder},
    };

    fn batch(base: i64, values: &[&str], producer: Option<i64>, control: bool) -> Vec<u8> {
        let mut builder = RecordBatchBuilder::new(Vec::new());
        builder.set_position(base, 0);
        if let Some(producer) = producer {
            builder.set_producer(producer, 0, 0);
            builder.set_transactional(true);
        }
        builder.set_control(control);
        for value in values {
            builder.append(0, None, Some(value.as_bytes()), []).unwrap();
        }
        builder.finish()
    }

    fn fetched(bytes: Vec<u8>, position: i64, aborted: Vec<AbortedTransaction>) -> Fetched {
        let topic = TopicName { name: "t".into(), id: uuid::Uuid::nil() };
        let data = PartitionData {
            records: Some(RecordSet::Bytes(Bytes::from(bytes))),
            aborted_transactions: Some(aborted),
            ..Default::default()
        };
        Fetched::new(topic, data, position)
    }

    fn take(fetched: &mut Fetched, max: usize) -> Vec<(i64, String)> {
        let mut got = Vec::new();
        let mut each = |_, record: StreamedRecord<'_>| {
            got.push((record.offset(), String::from_utf8(record.parts.value.unwrap().to_vec()).unwrap()));
        };
        fetched.deliver(&mut Left { records: max, bytes: usize::MAX }, &mut each).unwrap();
        got
    }

    #[test]
    fn delivery_starts_inside_a_batch_and_stops_at_the_limit() {
        let mut bytes = batch(10, &["a", "b", "c"], None, false);
        bytes.extend(batch(13, &["d"], None, false));
        let mut fetched = fetched(bytes, 11, Vec::new());
        assert_eq!(take(&mut fetched, 1), [(11, "b".to_owned())]);
        assert_eq!(fetched.position, 12);
        assert_eq!(take(&mut fetched, 10), [(12, "c".to_owned()), (13, "d".to_owned())]);
        assert_eq!(fetched.position, 14);
    }

    #[test]
    fn skips_control_and_aborted_batches() {
        let mut bytes = batch(0, &["bad"], Some(7), false);
        bytes.extend(batch(1, &["good"], Some(8), false));
        bytes.extend(batch(2, &["m"], Some(7), true));
        bytes.extend(batch(3, &["later"], Some(7), false));
        bytes.extend(batch(4, &["m"], Some(7), true));
        let mut fetched = fetched(bytes, 0, vec![AbortedTransaction { producer_id: 7, first_offset: 0 }]);
        assert_eq!(take(&mut fetched, 10), [(1, "good".to_owned()), (3, "later".to_owned())]);
        assert_eq!(fetched.position, 5);
    }

    #[test]
    fn only_a_loss_marker_counts_as_lost_records() {
        let mut bytes = levada_kafka_wire::records::BatchHeader::loss_marker(0..5, 0).to_bytes().to_vec();
        bytes.extend(batch(5, &["m"], Some(7), true));
        // Compaction leaves gaps and empty batches.
        bytes.extend(batch(8, &[], None, false));
        bytes.extend(batch(12, &["a"], None, false));
        let mut fetched = fetched(bytes, 2, Vec::new());
        assert_eq!(take(&mut fetched, 10), [(12, "a".to_owned())]);
        assert_eq!(fetched.unrecoverable, vec![Range { start: 2, end: 5 }]);
    }

    /// A batch that expands a thousandfold is delivered in parts of bounded size.
    #[test]
    fn a_delivery_is_bounded_in_decompressed_bytes() {
        let mut builder = RecordBatchBuilder::new(Vec::new());
        for _ in 0..100 {
            builder.append(0, None, Some(&vec![0; 100_000]), []).unwrap();
        }
        let bytes = builder.finish_with(Compression::Zstd, None, &mut Vec::new()).unwrap();
        assert!(bytes.len() < 100_000);
        let mut fetched = fetched(bytes, 0, Vec::new());
        let (mut delivered, mut rounds, mut done) = (0, 0, false);
        while !done {
            let mut bytes = 0;
            let mut each = |_, record: StreamedRecord<'_>| bytes += record.parts.value.unwrap().len();
            done = fetched.deliver(&mut Left { records: usize::MAX, bytes: 1_000_000 }, &mut each).unwrap();
            assert!(bytes <= 1_100_000, "{bytes}");
            delivered += bytes;
            rounds += 1;
        }
        assert_eq!((delivered, fetched.position), (10_000_000, 100));
        assert!(rounds >= 10);
    }

    /// The topics of a mirror accept records of 100 MB, and its source compresses them.
    #[test]
    fn delivers_a_compressed_record_of_100_mb() {
        let mut builder = RecordBatchBuilder::new(Vec::new());
        builder.append(0, None, Some(&vec![0; 100_000_000]), []).unwrap();
        let bytes = builder.finish_with(Compression::Zstd, Some(1), &mut Vec::new()).unwrap();
        let mut fetched = fetched(bytes, 0, Vec::new());
        let mut sizes = Vec::new();
        let mut each = |_, record: StreamedRecord<'_>| sizes.push(record.parts.value.unwrap().len());
        fetched.deliver(&mut Left { records: usize::MAX, bytes: 1 }, &mut each).unwrap();
        assert_eq!((sizes, fetched.position), (vec![100_000_000], 1));
    }

    #[test]
    fn later_batches_have_no_effect_before_their_turn() {
        let mut bytes =
            [batch(0, &["a"], None, false), batch(1, &["m"], Some(7), true), batch(2, &["b"], None, false)].concat();
        *bytes.last_mut().unwrap() ^= 1;
        let mut fetched = fetched(bytes, 0, Vec::new());

        assert_eq!(take(&mut fetched, 1), [(0, "a".to_owned())]);
        assert_eq!(fetched.position, 1);

        let failed = fetched.deliver(&mut Left { records: 1, bytes: 1 }, &mut |_, _| ());
        assert!(matches!(failed, Err(ClientError::CorruptRecords { offset: 2, .. })));
    }

    #[test]
    fn damaged_records_are_an_error_and_move_nothing() {
        let mut bytes = batch(0, &["a"], None, false);
        let last = bytes.len() - 2;
        bytes[last] ^= 1;
        let mut fetched = fetched(bytes, 0, Vec::new());
        let failed = fetched.deliver(&mut Left { records: 1, bytes: 1 }, &mut |_, _| ());
        assert!(matches!(failed, Err(ClientError::CorruptRecords { offset: 0, .. })));
    }
}
