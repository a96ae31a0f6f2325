//! Decodes and transforms a fetched record as cells of its block, for a task that reads blocks (ADR 20).
//!
//! Any record that cannot be packed takes the general path instead. So errors, retries and waits exist only there.

use super::{Readers, decode::Decoded};
use crate::sink_task::SinkTaskSpec;
use levada_bus::ConsumedRecord;
use levada_connector_api::{
    SinkTask, TopicPartition,
    block::{PackedRow, SinkBlock},
};
use std::vec;

/// How many more records of a chunk may fail to be packed than have succeeded. Each may have been decoded in vain.
const TOLERATED_MISSES: isize = 8;

/// Whether the started task and all its transforms take packed records.
pub(super) fn is_supported(spec: &mut SinkTaskSpec, task: &dyn SinkTask) -> bool {
    task.reads_blocks() && spec.transforms.iter_mut().all(|transform| transform.as_packed().is_some())
}

/// Packs the records of one chunk.
pub(super) struct Packer<'a> {
    place: &'a TopicPartition,
    /// What the chunk's job has decoded of the remaining records.
    decoded: vec::IntoIter<Decoded>,
    /// Once this is used up, the other records are not tried.
    credit: isize,
}

impl<'a> Packer<'a> {
    pub(super) fn new(place: &'a TopicPartition, decoded: Vec<Decoded>) -> Self {
        Self { place, decoded: decoded.into_iter(), credit: TOLERATED_MISSES }
    }

    /// Adds the chunk's next record to the block. Returns false if it has to take the general path.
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
        &mut self,
        spec: &mut SinkTaskSpec,
        record: &ConsumedRecord,
        readers: &mut Readers<'_>,
        block: &mut SinkBlock,
    ) -> Option<()> {
        let cells = block.cells_mut();
        let Decoded { key, value } = self.decoded.next().or_else(|| readers.decoder.decode(record, cells))?;
        let headers = readers.headers.read(&*spec.header_converter, &self.place.topic, &record.headers).ok()?;

        let mut row = PackedRow { offset: record.offset, timestamp: record.timestamp, key, value };
        for transform in &mut spec.transforms {
            transform.as_packed()?.apply_packed(self.place, &mut row, cells)?;
        }

        block.push_row(self.place, record.timestamp_type, headers, row);
        Some(())
    }
}
