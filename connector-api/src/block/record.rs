//! A sink record in either form.

use super::{Cell, Cells, ValueRef};
use crate::{Headers, Schema, SinkRecord, TimestampType};
use std::{borrow::Cow, sync::Arc};

/// The parts in which the packed records of one run differ.
#[derive(Clone, Copy, Debug)]
pub struct PackedRow {
    /// Offset in the partition.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// Key.
    pub key: Cell,
    /// Value.
    pub value: Cell,
}

/// A borrowed [`SinkRecord`], or a packed record of a [`SinkBlock`](super::SinkBlock).
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    /// The record itself, or the template of its run.
    head: &'a SinkRecord,
    packed: Option<(&'a PackedRow, &'a Cells)>,
}

impl<'a> From<&'a SinkRecord> for RecordRef<'a> {
    #[inline]
    fn from(record: &'a SinkRecord) -> Self {
        Self { head: record, packed: None }
    }
}

impl<'a> RecordRef<'a> {
    #[inline]
    pub(super) fn packed(template: &'a SinkRecord, row: &'a PackedRow, cells: &'a Cells) -> Self {
        Self { head: template, packed: Some((row, cells)) }
    }

    /// Topic.
    #[inline]
    pub fn topic(self) -> &'a Arc<str> {
        &self.head.topic
    }

    /// See [`SinkRecord::original_topic`].
    #[inline]
    pub fn original_topic(self) -> &'a Arc<str> {
        self.head.original_topic()
    }

    /// Whether a transform has changed the topic.
    pub(crate) fn is_routed(self) -> bool {
        self.head.original_topic.is_some()
    }

    /// Partition.
    #[inline]
    pub fn partition(self) -> i32 {
        self.head.partition
    }

    /// Whether both were read from the same topic partition.
    #[inline]
    pub fn shares_partition(self, other: Self) -> bool {
        let (topic, other_topic) = (self.original_topic(), other.original_topic());
        self.partition() == other.partition() && (Arc::ptr_eq(topic, other_topic) || topic == other_topic)
    }

    /// Offset in the partition.
    #[inline]
    pub fn offset(self) -> i64 {
        self.packed.map_or(self.head.offset, |(row, _)| row.offset)
    }

    /// Milliseconds since the epoch.
    #[inline]
    pub fn timestamp(self) -> i64 {
        self.packed.map_or(self.head.timestamp, |(row, _)| row.timestamp)
    }

    /// What the timestamp means.
    pub(crate) fn timestamp_type(self) -> TimestampType {
        self.head.timestamp_type
    }

    /// Schema of the key.
    #[inline]
    pub fn key_schema(self) -> Option<&'a Arc<Schema>> {
        self.head.key_schema.as_ref()
    }

    /// Key.
    #[inline]
    pub fn key(self) -> ValueRef<'a> {
        self.packed.map_or_else(|| (&self.head.key).into(), |(row, cells)| cells.get(row.key))
    }

    /// Schema of the value.
    #[inline]
    pub fn value_schema(self) -> Option<&'a Arc<Schema>> {
        self.head.value_schema.as_ref()
    }

    /// Value.
    #[inline]
    pub fn value(self) -> ValueRef<'a> {
        self.packed.map_or_else(|| (&self.head.value).into(), |(row, cells)| cells.get(row.value))
    }

    /// Headers.
    #[inline]
    pub fn headers(self) -> &'a Headers {
        &self.head.headers
    }

    /// The record with trees of values. This is free unless it is packed.
    #[inline]
    pub fn unpack(self) -> Cow<'a, SinkRecord> {
        let Some((row, cells)) = self.packed else { return Cow::Borrowed(self.head) };

        let mut record = self.head.clone();
        record.offset = row.offset;
        record.timestamp = row.timestamp;
        record.key = cells.unpack(row.key);
        record.value = cells.unpack(row.value);
        Cow::Owned(record)
    }
}
