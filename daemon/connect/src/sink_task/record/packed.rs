//! Decodes and transforms a fetched record as cells of its block, for a task that reads blocks (ADR 20).
//!
//! Any record that cannot be packed takes the general path instead. So errors, retries and waits exist only there.

use super::Readers;
use crate::sink_task::SinkTaskSpec;
use levada_bus::ConsumedRecord;
use levada_connector_api::{
    Projection, SinkTask, TopicPartition,
    block::{Cell, Cells, PackedRow, SinkBlock},
};

/// How many more records of a fetch may fail to be packed than have succeeded. Each may have been decoded in vain.
const TOLERATED_MISSES: isize = 8;

/// Whether the started task and all its transforms take packed records.
pub(super) fn is_supported(spec: &mut SinkTaskSpec, task: &dyn SinkTask) -> bool {
    task.reads_blocks() && spec.transforms.iter_mut().all(|transform| transform.as_packed().is_some())
}

/// Packs the fetched records of one partition.
pub(super) struct Packer<'a> {
    place: &'a TopicPartition,
    reads_keys: bool,
    /// Once this is used up, the other records are not tried.
    credit: isize,
}

impl<'a> Packer<'a> {
    pub(super) fn new(place: &'a TopicPartition, projection: &Projection) -> Self {
        Self { place, reads_keys: projection.has_key(), credit: TOLERATED_MISSES }
    }

    /// Adds a record to the block. Returns false if it has to take the general path.
    pub(super) fn push(
        &mut self,
        spec: &mut SinkTaskSpec,
        record: &ConsumedRecord,
        readers: &mut Readers<'_>,
        block: &mut SinkBlock,
    ) -> bool {
        if self.credit <= 0 || record.value.is_none() {
            return false;
        }

        let is_packed = self.pack(spec, record, readers, block).is_some();
        self.credit += if is_packed { 1 } else { -1 };
        is_packed
    }

    fn pack(
        &self,
        spec: &mut SinkTaskSpec,
        record: &ConsumedRecord,
        readers: &mut Readers<'_>,
        block: &mut SinkBlock,
    ) -> Option<()> {
        let cells = block.cells_mut();
        let value = readers.values.as_mut()?.read_cells(&record.headers, record.value.as_ref()?, cells)?;
        let key = self.key(spec, record, readers, cells)?;
        let headers = readers.headers.read(&*spec.header_converter, &self.place.topic, &record.headers).ok()?;

        let mut row = PackedRow { offset: record.offset, timestamp: record.timestamp, key, value };
        for transform in &mut spec.transforms {
            transform.as_packed()?.apply_packed(self.place, &mut row, cells)?;
        }

        block.push_row(self.place, record.timestamp_type, headers, row);
        Some(())
    }

    /// `None` unless the key is a struct of cells, or null, or valid and not read.
    fn key(
        &self,
        spec: &SinkTaskSpec,
        record: &ConsumedRecord,
        readers: &mut Readers<'_>,
        cells: &mut Cells,
    ) -> Option<Cell> {
        let mut tree = None;
        if let Some((reader, bytes)) = readers.keys.as_mut().zip(record.key.as_ref()) {
            if let Some(cell) = reader.read_cells(&record.headers, bytes, cells) {
                return Some(cell);
            }
            tree = reader.read(&record.headers, bytes);
        }

        let converter = &spec.key_converter;
        let key = match tree {
            Some(key) => key,
            None if record.key.is_some() && converter.may_wait() => return None,
            None => converter.to_connect_with(&self.place.topic, &record.headers, record.key.clone()).ok()?,
        };

        let is_absent = key.value.is_null() && key.schema.is_none();
        (is_absent || !self.reads_keys).then(Cell::default)
    }
}
