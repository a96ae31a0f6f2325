//! One topic of a sink: its records that wait for a cut, and what its consumer has to do.

use crate::target::follower::is_announcement;
use levada_connector_api::{SinkRecord, Value};
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// A topic whose waiting records have this size is paused.
pub(super) const LANE_BYTES: usize = 2 << 20;

/// What a schedule needs to know of a record.
pub trait Record {
    /// Its offset.
    fn offset(&self) -> i64;

    /// Its approximate memory.
    fn bytes(&self) -> usize;

    /// Whether it may need DDL, which cannot run in a cut's transaction.
    fn alters_table(&self) -> bool;
}

impl Record for SinkRecord {
    #[inline]
    fn offset(&self) -> i64 {
        self.offset
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + value_bytes(&self.key) + value_bytes(&self.value)
    }

    #[inline]
    fn alters_table(&self) -> bool {
        is_announcement(self)
    }
}

fn value_bytes(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(values) => values.iter().map(value_bytes).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| value_bytes(key) + value_bytes(value)).sum(),
            Value::Struct(fields) => fields.values.iter().map(value_bytes).sum(),
            _ => 0,
        }
}

/// A command for the consumer of one topic. It must take effect before the next record is received.
#[derive(Debug, PartialEq, Eq)]
pub struct Flow {
    /// The topic.
    pub topic: Arc<str>,
    /// Where it continues, if not at its position.
    pub seek: Option<i64>,
    /// Whether it is paused from now on.
    pub is_paused: bool,
}

#[derive(Debug)]
pub(super) struct Lane<R> {
    /// Records with their sizes, which are 0 until [`Self::measure`].
    records: VecDeque<(R, usize)>,
    pub bytes: usize,
    /// All records below this offset were received.
    pub position: i64,
    /// The id of its topic, if that is known.
    pub topic_id: Option<String>,
    /// Its end in the current cut, if that lists it.
    pub limit: Option<i64>,
    /// No record from this offset on was written.
    pub written_end: i64,
    /// Whether it is written in the cuts' transactions.
    pub is_member: bool,
    /// Where the open transaction has begun to write it.
    pub rollback_offset: Option<i64>,
    /// Whether the sink takes none of its records at present.
    pub is_blocked: bool,
    /// Whether its records were dropped to free memory. It stays paused until a cut needs them.
    pub is_evicted: bool,
    /// How long it has had records that no cut covers.
    pub uncovered_for: Duration,
    seek: Option<i64>,
    is_paused: bool,
}

impl<R: Record> Lane<R> {
    pub(super) fn new(position: i64, written_end: i64, is_member: bool) -> Self {
        Self {
            records: VecDeque::new(),
            bytes: 0,
            position,
            topic_id: None,
            limit: None,
            written_end,
            is_member,
            rollback_offset: None,
            is_blocked: false,
            is_evicted: false,
            uncovered_for: Duration::ZERO,
            seek: None,
            is_paused: false,
        }
    }

    pub(super) fn push(&mut self, record: R) {
        if record.offset() >= self.position {
            self.position = record.offset() + 1;
            self.records.push_back((record, 0));
        }
    }

    /// Counts the new records. That visits all their values, so it is left out for records that are written without waiting.
    pub(super) fn measure(&mut self) {
        for (record, bytes) in self.records.iter_mut().rev().take_while(|(_, bytes)| *bytes == 0) {
            *bytes = record.bytes().max(1);
            self.bytes += *bytes;
        }
    }

    /// The first offset that was not taken.
    pub(super) fn next_offset(&self) -> i64 {
        self.records.front().map_or(self.position, |(record, _)| record.offset())
    }

    /// Whether all records of the current cut were taken.
    pub(super) fn is_caught_up(&self) -> bool {
        self.limit.is_some_and(|limit| self.next_offset() >= limit)
    }

    /// Whether the current cut has records that were not received.
    pub(super) fn is_incomplete(&self) -> bool {
        Some(self.position) < self.limit
    }

    pub(super) fn has_uncovered(&self) -> bool {
        (self.is_evicted || !self.records.is_empty()) && Some(self.next_offset()) >= self.limit
    }

    /// The received records of the current cut, with their sizes.
    pub(super) fn ready(&self) -> impl ExactSizeIterator<Item = &(R, usize)> {
        self.records.range(..self.records.partition_point(|(record, _)| Some(record.offset()) < self.limit))
    }

    pub(super) fn take_ready(&mut self) -> Vec<R> {
        let count = self.ready().len();
        let take = |(record, bytes): (R, usize)| {
            self.bytes -= bytes;
            self.written_end = self.written_end.max(record.offset() + 1);
            self.uncovered_for = Duration::ZERO;
            record
        };
        let taken = self.records.drain(..count).map(take).collect();
        self.records.shrink_to(self.records.len() * 2);
        taken
    }

    /// Drops the waiting records, and reads on at `offset`.
    pub(super) fn seek(&mut self, offset: i64) {
        (self.records, self.bytes, self.is_evicted) = (VecDeque::new(), 0, false);
        (self.position, self.seek) = (offset, Some(offset));
    }

    /// Drops the records that the current transaction does not need. The log is the buffer.
    pub(super) fn evict(&mut self) {
        let kept = if self.is_member { self.ready().len() } else { 0 };
        let Some(offset) = self.records.get(kept).map(|(first, _)| first.offset()) else { return };
        self.bytes -= self.records.drain(kept..).map(|(_, bytes)| bytes).sum::<usize>();
        self.records.shrink_to_fit();
        (self.position, self.seek, self.is_evicted) = (offset, Some(offset), true);
    }

    pub(super) fn take_flow(&mut self, topic: &Arc<str>) -> Option<Flow> {
        let seek = self.seek.take();
        let is_paused = self.is_blocked || self.is_evicted || self.bytes >= LANE_BYTES;
        (std::mem::replace(&mut self.is_paused, is_paused) != is_paused || seek.is_some()).then(|| Flow {
            topic: Arc::clone(topic),
            seek,
            is_paused,
        })
    }
}
