//! Records and batches in which packed and plain records can be mixed.

use super::{RecordTemplate, Row};
use crate::{Checkpoint, SourceBatch, SourceRecord};
use std::sync::Arc;

/// A source record in either form.
#[derive(Clone, Debug)]
pub enum PolledRecord {
    /// A record with values of its own.
    Plain(SourceRecord),
    /// A template, and the values of its cells.
    Packed(Arc<RecordTemplate>, Row),
}

impl PolledRecord {
    /// A packed record.
    #[inline]
    pub fn packed(template: &Arc<RecordTemplate>, row: Row) -> Self {
        Self::Packed(Arc::clone(template), row)
    }

    /// Converts to the plain form.
    #[inline]
    pub fn unpack(self) -> SourceRecord {
        match self {
            Self::Plain(record) => record,
            Self::Packed(template, row) => template.record(row),
        }
    }

    /// Mutable access to the record, which is unpacked first. It is meant for the rare record that differs from its template.
    pub fn to_mut(&mut self) -> &mut SourceRecord {
        loop {
            match self {
                Self::Plain(record) => return record,
                Self::Packed(template, row) => *self = Self::Plain(template.record(std::mem::take(row))),
            }
        }
    }
}

impl From<SourceRecord> for PolledRecord {
    #[inline]
    fn from(record: SourceRecord) -> Self {
        Self::Plain(record)
    }
}

/// A [`SourceBatch`] whose records may be packed.
#[derive(Debug, Default)]
pub struct PackedBatch {
    /// Records in order.
    pub records: Vec<PolledRecord>,
    /// Offsets, ordered by `after`.
    pub checkpoints: Vec<Checkpoint>,
}

impl PackedBatch {
    /// Converts all records to the plain form.
    pub fn unpack(self) -> SourceBatch {
        let records = self.records.into_iter().map(PolledRecord::unpack).collect();
        SourceBatch { records, checkpoints: self.checkpoints }
    }
}

impl From<SourceBatch> for PackedBatch {
    fn from(batch: SourceBatch) -> Self {
        Self { records: batch.records.into_iter().map(PolledRecord::Plain).collect(), checkpoints: batch.checkpoints }
    }
}
