//! The uncommitted operations of one table, in the order of their records. Pure state.

use crate::{
    assignment::Slot,
    row::{Key, MoveId, Row, codec, project},
};
use levada_connector_api::{Bytes, ConnectorError, Header, SinkRecord, Str, Value};
use levada_formats::ValueSize;
use levada_iceberg::{Cell, Schema};
use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

/// The size from which a chunk of encoded rows is sealed, and its capacity, which leaves room for the last row.
const CHUNK_BYTES: usize = 248 * 1024;
const CHUNK_CAPACITY: usize = 256 * 1024;
/// Memory of an operation, including what its commit needs for sorting.
const OPERATION_BYTES: usize = 96;
/// What the commit of a keyed operation needs in addition, for its lookup, plan and index entry.
const KEY_BYTES: usize = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Append,
    Upsert,
    Delete,
    /// Deletes one of the rows with its key, in a table whose rows may be equal.
    DeleteOne,
    Truncate,
    /// The record was passed to the error handling during a commit. Only its offset is stored.
    Rejected,
}

/// The unchanged values that an event omitted from its row.
#[derive(Debug)]
pub(super) struct Incomplete {
    /// The field ids of the omitted columns.
    pub columns: Vec<i32>,
    pub buffered_at: Instant,
    /// The original record. It goes to the dead letter queue if no previous version of the row is found.
    pub record: SinkRecord,
}

#[derive(Debug)]
pub(super) struct Operation {
    pub kind: Kind,
    pub key: Key,
    pub slot: Slot,
    pub offset: i64,
    /// Set for both the delete and the insert of a key change.
    pub move_id: Option<MoveId>,
    pub incomplete: Option<Box<Incomplete>>,
    /// The chunk of its row, and the row's start in it.
    row: (u32, u32),
}

impl Operation {
    pub(super) fn new(kind: Kind, key: Key, move_id: Option<MoveId>, slot: Slot, offset: i64) -> Self {
        Self { kind, key, slot, offset, move_id, incomplete: None, row: (u32::MAX, 0) }
    }

    /// Whether it is incomplete and has been buffered for `limit`.
    pub(super) fn has_waited(&self, limit: Duration) -> bool {
        self.incomplete.as_ref().is_some_and(|incomplete| incomplete.buffered_at.elapsed() >= limit)
    }
}

/// Rows are encoded, so that they take little memory and do not keep the consumer's buffers alive.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    pub operations: Vec<Operation>,
    chunks: Vec<(Bytes, Arc<Schema>)>,
    open: Option<(Vec<u8>, Arc<Schema>)>,
    memory_bytes: usize,
}

impl Buffer {
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The number of operations before an offset. Those of one partition are in the order of their offsets.
    pub(super) fn count_below(&self, end_offset: Option<i64>) -> usize {
        let operations = &self.operations;
        end_offset.map_or(operations.len(), |end| operations.partition_point(|operation| operation.offset < end))
    }

    /// Adds an operation without a row.
    pub(super) fn push(&mut self, operation: Operation) {
        self.memory_bytes += OPERATION_BYTES + if operation.kind == Kind::Append { 0 } else { KEY_BYTES };
        if let Some(incomplete) = &operation.incomplete {
            let size = ValueSize::of(&incomplete.record.key) + ValueSize::of(&incomplete.record.value);
            self.memory_bytes += size_of::<Incomplete>() + size.memory();
        }
        self.operations.push(operation);
    }

    pub(super) fn push_row(&mut self, operation: Operation, row: &Row, schema: &Arc<Schema>) {
        self.push_encoded(operation, schema, |out| row.encode(out));
    }

    fn push_encoded(&mut self, mut operation: Operation, schema: &Arc<Schema>, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.open.as_ref().is_some_and(|(bytes, own)| bytes.len() >= CHUNK_BYTES || !Arc::ptr_eq(own, schema)) {
            self.seal();
        }
        let (bytes, _) = self.open.get_or_insert_with(|| {
            // A table with few rows takes little memory, and one with many does not copy its chunks as they grow.
            let follows_full = self.chunks.last().is_some_and(|(bytes, _)| bytes.len() >= CHUNK_BYTES);
            (Vec::with_capacity(if follows_full { CHUNK_CAPACITY } else { 0 }), Arc::clone(schema))
        });
        let start = bytes.len();
        encode(bytes);
        self.memory_bytes += bytes.len() - start;
        operation.row = (self.chunks.len() as u32, start as u32);
        self.push(operation);
    }

    /// Makes all rows readable.
    pub(super) fn seal(&mut self) {
        self.chunks.extend(self.open.take().map(|(bytes, schema)| (bytes.into_boxed_slice().into(), schema)));
    }

    /// Keeps the operations that `keep` selects. Row memory is released only when no operation is left.
    pub(super) fn retain(&mut self, keep: impl FnMut(&Operation) -> bool) {
        self.operations.retain(keep);
        if self.operations.is_empty() {
            *self = Self::default();
        }
    }

    /// Keeps only these operations of a sealed buffer, and releases the memory of the others.
    pub(super) fn keep(&mut self, kept: Range<usize>) {
        let Self { operations, chunks, .. } = std::mem::take(self);
        for operation in operations.into_iter().take(kept.end).skip(kept.start) {
            let chunk =
                chunks.get(operation.row.0 as usize).filter(|_| matches!(operation.kind, Kind::Append | Kind::Upsert));
            match chunk.and_then(|(bytes, schema)| Some((codec::decode(bytes, operation.row.1 as usize)?, schema))) {
                Some((row, schema)) => self.push_encoded(operation, schema, |out| codec::encode(&row, out)),
                None => self.push(operation),
            }
        }
    }

    /// The chunk and the start of a sealed row, if the row is complete and was checked against `schema`.
    fn final_row(&self, index: u32, schema: &Arc<Schema>) -> Option<(&Bytes, usize)> {
        let (chunk, start) = self.operations.get(index as usize).filter(|it| it.incomplete.is_none())?.row;
        let (bytes, _) = self.chunks.get(chunk as usize).filter(|(_, own)| Arc::ptr_eq(own, schema))?;
        Some((bytes, start as usize))
    }

    /// The values of a [final row](Self::final_row) of a flat table.
    pub(super) fn cells(&self, index: u32, schema: &Arc<Schema>) -> Option<impl Iterator<Item = Cell<'_>>> {
        let (bytes, start) = self.final_row(index, schema)?;
        codec::cells(bytes, start)
    }

    /// Reads some columns of a [final row](Self::final_row), as [`codec::decode_columns`] does.
    pub(super) fn columns(
        &self,
        index: u32,
        schema: &Arc<Schema>,
        wanted: impl Fn(usize) -> bool,
        row: &mut Vec<Value>,
    ) -> Option<usize> {
        let (bytes, start) = self.final_row(index, schema)?;
        codec::decode_columns(bytes, start, wanted, row)
    }

    /// The sealed row of an operation, with the columns of `schema`.
    pub(super) fn row(&self, index: u32, schema: &Arc<Schema>) -> Result<Vec<Value>, ConnectorError> {
        let read = || {
            let (chunk, start) = self.operations.get(index as usize)?.row;
            let (bytes, own) = self.chunks.get(chunk as usize)?;
            let row = codec::decode(bytes, start as usize)?;
            Some(if Arc::ptr_eq(own, schema) { row } else { project(&row, &own.fields, &schema.fields) })
        };
        read().ok_or_else(|| ConnectorError::fatal("a buffered row is damaged"))
    }
}

/// A copy that shares no buffer with the original.
pub(crate) fn detached(record: &SinkRecord) -> SinkRecord {
    let header = |header: &Header| Header {
        key: Str::from(header.key.as_str()),
        schema: header.schema.clone(),
        value: copy(&header.value),
    };
    SinkRecord {
        key: copy(&record.key),
        value: copy(&record.value),
        headers: record.headers.iter().map(header).collect(),
        ..record.clone()
    }
}

fn copy(value: &Value) -> Value {
    match value {
        Value::String(text) => Value::string(text.as_str()),
        Value::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes)),
        Value::Array(items) => Value::Array(items.iter().map(copy).collect()),
        Value::Map(entries) => Value::Map(entries.iter().map(|(key, value)| (copy(key), copy(value))).collect()),
        Value::Struct(value) => Value::structure(Arc::clone(&value.schema), value.values.iter().map(copy).collect()),
        other => other.clone(),
    }
}
