//! Decodes batches from untrusted bytes (invariant 9).

use super::{MAGIC, NO_TIMESTAMP, SINK, SOURCE, VERSION, read::Reader, read_schema::SchemaTable};
use crate::{
    Checkpoint, ConnectorError, Reach, Result, Schema, SinkRecord, SourceBatch, SourceOffset, SourceRecord,
    TimestampType, Value,
};
use bytes::Bytes;
use std::sync::Arc;

/// The minimum size of a record.
pub(super) const MIN_RECORD_BYTES: usize = 34;

/// Reads a source batch. Empty input is an empty batch.
pub fn read_source(bytes: Bytes) -> Result<SourceBatch> {
    if bytes.is_empty() {
        return Ok(SourceBatch::default());
    }
    let mut reader = Reader::new(bytes);
    header(&mut reader, SOURCE, VERSION)?;
    let tables = Tables::read(&mut reader)?;
    let count = reader.count(MIN_RECORD_BYTES)?;
    let mut records = Vec::with_capacity(count);
    for _ in 0..count {
        let end = reader.end()?;
        records.push(tables.source_record(&mut reader)?);
        reader.leave(end)?;
    }
    let checkpoints = checkpoints(&mut reader, records.len())?;
    finished(&reader)?;
    Ok(SourceBatch { records, checkpoints })
}

/// Reads a sink batch. Empty input is an empty batch.
pub fn read_sink(bytes: Bytes) -> Result<Vec<SinkRecord>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes);
    header(&mut reader, SINK, VERSION)?;
    let tables = Tables::read(&mut reader)?;
    let count = reader.count(MIN_RECORD_BYTES)?;
    let mut records = Vec::with_capacity(count);
    for _ in 0..count {
        let end = reader.end()?;
        records.push(tables.sink_record(&mut reader, end)?);
        reader.leave(end)?;
    }
    finished(&reader)?;
    Ok(records)
}

/// Reads the header of a batch, and returns the version of its layout.
pub(super) fn header(reader: &mut Reader, kind: u8, max_version: u8) -> Result<u8> {
    if reader.u32()? != u32::from_le_bytes(MAGIC) {
        return Err(reader.broken("it does not start with LVB1"));
    }
    if reader.u8()? != kind {
        return Err(reader.broken("it is for the other kind of connector"));
    }

    let version = reader.u8()?;
    if !(VERSION..=max_version).contains(&version) {
        return Err(ConnectorError::fatal(format!("record batches of layout version {version} are not supported")));
    }

    if [reader.u8()?, reader.u8()?] != [0, 0] {
        return Err(reader.broken("bytes that must be zero are not"));
    }
    Ok(version)
}

pub(super) fn timestamp_type(reader: &mut Reader) -> Result<TimestampType> {
    match reader.u8()? {
        0 => Ok(TimestampType::CreateTime),
        1 => Ok(TimestampType::LogAppendTime),
        _ => Err(reader.broken("a timestamp has an unknown type")),
    }
}

pub(super) fn finished(reader: &Reader) -> Result<()> {
    if reader.left() == 0 { Ok(()) } else { Err(reader.broken("there are bytes after its end")) }
}

/// The tables that all records of a batch share.
pub(super) struct Tables {
    topics: Vec<Arc<str>>,
    pub(super) schemas: SchemaTable,
}

impl Tables {
    pub(super) fn read(reader: &mut Reader) -> Result<Self> {
        let mut topics = Vec::new();
        for _ in 0..reader.count(4)? {
            topics.push(Arc::from(reader.text()?.as_str()));
        }
        Ok(Self { topics, schemas: SchemaTable::read(reader)? })
    }

    pub(super) fn topic(&self, reader: &mut Reader) -> Result<&Arc<str>> {
        let index = reader.u32()?;
        self.topics.get(index as usize).ok_or_else(|| reader.broken("there is no topic with that index"))
    }

    pub(super) fn source_record(&self, reader: &mut Reader) -> Result<SourceRecord> {
        let topic = Arc::clone(self.topic(reader)?);
        let partition = match reader.i32()? {
            -1 => None,
            partition if partition >= 0 => Some(partition),
            _ => return Err(reader.broken("a partition is below -1")),
        };
        let timestamp = Some(reader.i64()?).filter(|timestamp| *timestamp != NO_TIMESTAMP);
        let (key_schema, key) = self.valued(reader)?;
        let (value_schema, value) = self.valued(reader)?;
        let headers = reader.headers(&self.schemas)?;
        Ok(SourceRecord { topic, partition, key_schema, key, value_schema, value, timestamp, headers })
    }

    pub(super) fn sink_record(&self, reader: &mut Reader, end: usize) -> Result<SinkRecord> {
        let (topic, partition, timestamp) = (Arc::clone(self.topic(reader)?), reader.i32()?, reader.i64()?);
        let offset = reader.i64()?;
        let timestamp_type = timestamp_type(reader)?;
        let (key_schema, key) = self.valued(reader)?;
        let (value_schema, value) = self.valued(reader)?;
        let headers = reader.headers(&self.schemas)?;
        // Omitted if no transform has changed the topic, and by older writers.
        let original_topic = if reader.left_before(end) >= 4 { Some(Arc::clone(self.topic(reader)?)) } else { None };
        Ok(SinkRecord {
            topic,
            partition,
            offset,
            key_schema,
            key,
            value_schema,
            value,
            timestamp,
            timestamp_type,
            headers,
            original_topic,
        })
    }

    fn valued(&self, reader: &mut Reader) -> Result<(Option<Arc<Schema>>, Value)> {
        Ok((reader.schema(&self.schemas)?, reader.value(&self.schemas, 0)?))
    }
}

pub(super) fn checkpoints(reader: &mut Reader, records: usize) -> Result<Vec<Checkpoint>> {
    let mut partitions = Vec::new();
    for _ in 0..reader.count(4)? {
        partitions.push(Arc::new(object(reader)?));
    }
    let mut checkpoints: Vec<Checkpoint> = Vec::new();
    let mut last = 0;
    for _ in 0..reader.count(13)? {
        let (after, index) = (reader.u32()? as usize, reader.u32()?);
        if after < last || after > records {
            return Err(reader.broken("checkpoints are out of order or beyond the records"));
        }
        last = after;
        let partition = partitions.get(index as usize).cloned();
        let partition = partition.ok_or_else(|| reader.broken("there is no partition with that index"))?;
        let offset = object(reader)?;
        let reach = match reader.u8()? {
            0 => Reach::All,
            1 => Reach::Partition,
            _ => return Err(reader.broken("a checkpoint has an unknown reach")),
        };
        checkpoints.push(Checkpoint { after, partition, offset, reach });
    }
    Ok(checkpoints)
}

fn object(reader: &mut Reader) -> Result<SourceOffset> {
    let bytes = reader.bytes()?;
    serde_json::from_slice(&bytes).map_err(|_| reader.broken("a source partition or offset is not a JSON object"))
}
