//! Decodes the keys and values of fetched records into cells. That is pure, so chunks of a fetch are decoded on the pool.
//!
//! Only built-in converters get here, and only with schemas that they have cached. Transforms have state, and so stay on
//! the task's thread.

use crate::sink_task::SinkTaskSpec;
use levada_bus::ConsumedRecord;
use levada_connector_api::{
    Projection,
    block::{Cell, Cells, SinkBlock},
};
use levada_converters::{BatchReader, Converter, Picker};
use levada_pool::Job;
use std::sync::Arc;

/// How the records of one topic are decoded.
#[derive(Clone)]
pub(super) struct Decoding {
    topic: Arc<str>,
    keys: Arc<dyn Converter>,
    values: Arc<dyn Converter>,
    projection: Arc<Projection>,
}

/// The key and the value of a record.
#[derive(Clone, Copy)]
pub(super) struct Decoded {
    pub key: Cell,
    pub value: Cell,
}

/// The result of a job.
pub(super) struct Chunk {
    pub records: Vec<ConsumedRecord>,
    /// One for each record that has a value, up to the first that has failed. The task's thread continues from there,
    /// because it can load a schema and report an error.
    pub decoded: Vec<Decoded>,
    pub cells: Cells,
}

impl Decoding {
    pub(super) fn new(spec: &SinkTaskSpec, topic: &Arc<str>, projection: &Arc<Projection>) -> Self {
        Self {
            topic: Arc::clone(topic),
            keys: Arc::clone(&spec.key_converter),
            values: Arc::clone(&spec.value_converter),
            projection: Arc::clone(projection),
        }
    }

    pub(super) fn decoder(&self) -> Decoder<'_> {
        Decoder {
            decoding: self,
            keys: self.keys.batch_reader(&self.topic, Picker::keys(&self.projection)),
            values: self.values.batch_reader(&self.topic, Picker::values(&self.projection)),
        }
    }

    /// Whether the first record with a value can be decoded. Otherwise, as with JSON or a new schema, each job would fail at once.
    pub(super) fn reads_first(&self, records: &[ConsumedRecord]) -> bool {
        let first = records.iter().find(|record| record.value.is_some());
        first.is_some_and(|record| self.decoder().decode(record, &mut Cells::default()).is_some())
    }

    /// Starts a job for each chunk of `records`. They reuse the memory of `block`.
    pub(super) fn start(&self, records: Vec<ConsumedRecord>, block: &mut SinkBlock) -> Vec<Job<Chunk>> {
        let value_bytes = |record: &ConsumedRecord| record.value.as_deref().map_or(0, <[u8]>::len);
        let start = |(records, bytes)| {
            let decoding = self.clone();
            let cells = block.spare_cells();
            levada_pool::spawn(bytes, move || decoding.decode(records, cells))
        };
        levada_pool::chunks(records, value_bytes).map(start).collect()
    }

    fn decode(&self, records: Vec<ConsumedRecord>, mut cells: Cells) -> Chunk {
        let mut decoder = self.decoder();
        let with_values = records.iter().filter(|record| record.value.is_some());

        let mut decoded = Vec::with_capacity(records.len());
        decoded.extend(with_values.map_while(|record| decoder.decode(record, &mut cells)));
        Chunk { records, decoded, cells }
    }
}

/// The readers of consecutive records. They remember cells, so each [`Cells`] needs a new decoder.
pub(super) struct Decoder<'a> {
    decoding: &'a Decoding,
    pub keys: Option<Box<dyn BatchReader + 'a>>,
    pub values: Option<Box<dyn BatchReader + 'a>>,
}

impl Decoder<'_> {
    /// `None` if the record has to take the general path.
    pub(super) fn decode(&mut self, record: &ConsumedRecord, cells: &mut Cells) -> Option<Decoded> {
        let value = self.values.as_mut()?.read_cells(&record.headers, record.value.as_ref()?, cells)?;
        Some(Decoded { key: self.key(record, cells)?, value })
    }

    /// `None` unless the key is a struct of cells, or null, or valid and not read.
    fn key(&mut self, record: &ConsumedRecord, cells: &mut Cells) -> Option<Cell> {
        let mut tree = None;
        if let Some((reader, bytes)) = self.keys.as_mut().zip(record.key.as_ref()) {
            if let Some(cell) = reader.read_cells(&record.headers, bytes, cells) {
                return Some(cell);
            }
            tree = reader.read(&record.headers, bytes);
        }

        let Decoding { topic, keys: converter, projection, .. } = self.decoding;
        let key = match tree {
            Some(key) => key,
            None if record.key.is_some() && converter.may_wait() => return None,
            None => converter.to_connect_with(topic, &record.headers, record.key.clone()).ok()?,
        };

        let is_absent = key.value.is_null() && key.schema.is_none();
        (is_absent || !projection.has_key()).then(Cell::default)
    }
}
