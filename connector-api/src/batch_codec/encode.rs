//! Writes batches.

use super::{
    MAGIC, NO_TIMESTAMP, SINK, SOURCE, VERSION,
    schemas::{Schemas, Texts},
    write,
};
use crate::{
    Checkpoint, Header, Reach, Result, Schema, SinkRecord, SourceBatch, SourcePartition, SourceRecord, TimestampType,
    Value,
};
use serde_json::Value as Json;
use std::sync::Arc;

/// The maximum size to reserve based on the first record.
const MAX_RESERVED_BYTES: usize = 4 << 20;

/// The tables a batch starts with, and its rows.
#[derive(Default)]
struct Writer {
    kind: u8,
    records: usize,
    topics: Texts<*const u8>,
    schemas: Schemas,
    /// The records, after `head_bytes` of header and tables.
    rows: Vec<u8>,
    head_bytes: usize,
}

/// A source batch as bytes.
pub fn write_source(batch: &SourceBatch) -> Result<Vec<u8>> {
    write_source_records(&batch.records, &batch.checkpoints)
}

/// As [`write_source`], for borrowed parts.
pub(crate) fn write_source_records(records: &[SourceRecord], positions: &[Checkpoint]) -> Result<Vec<u8>> {
    let mut writer = Writer { kind: SOURCE, records: records.len(), ..Writer::default() };
    for record in records {
        let topic = writer.topic(&record.topic)?;
        let partition = record.partition.unwrap_or(-1);
        let timestamp = record.timestamp.unwrap_or(NO_TIMESTAMP);
        let Writer { schemas, rows, .. } = &mut writer;
        write::with_length(rows, |out| {
            place(out, topic, partition, timestamp);
            valued(out, schemas, record.key_schema.as_ref(), &record.key)?;
            valued(out, schemas, record.value_schema.as_ref(), &record.value)?;
            headers(out, schemas, &record.headers)
        })?;
        writer.record_written()?;
    }
    let mut out = writer.finish()?;
    checkpoints(&mut out, positions)?;
    Ok(out)
}

/// A sink batch as bytes.
pub fn write_sink(records: &[SinkRecord]) -> Result<Vec<u8>> {
    let mut writer = Writer { kind: SINK, records: records.len(), ..Writer::default() };
    for record in records {
        let topic = writer.topic(&record.topic)?;
        let original = record.original_topic.as_ref().map(|topic| writer.topic(topic)).transpose()?;
        let Writer { schemas, rows, .. } = &mut writer;
        write::with_length(rows, |out| {
            place(out, topic, record.partition, record.timestamp);
            out.extend_from_slice(&record.offset.to_le_bytes());
            out.push(match record.timestamp_type {
                TimestampType::CreateTime => 0,
                TimestampType::LogAppendTime => 1,
            });
            valued(out, schemas, record.key_schema.as_ref(), &record.key)?;
            valued(out, schemas, record.value_schema.as_ref(), &record.value)?;
            headers(out, schemas, &record.headers)?;
            if let Some(original) = original {
                out.extend_from_slice(&original.to_le_bytes());
            }
            Ok(())
        })?;
        writer.record_written()?;
    }
    writer.finish()
}

impl Writer {
    fn topic(&mut self, topic: &Arc<str>) -> Result<u32> {
        self.topics.intern(Arc::as_ptr(topic).cast::<u8>(), || topic.as_bytes().to_vec())
    }

    /// Called after each record. The first record usually introduces all topics and schemas, and predicts the size of
    /// the other records. Reserving space at that point avoids moving or reallocating the batch later.
    fn record_written(&mut self) -> Result<()> {
        if self.head_bytes == 0 {
            let expected = self.rows.len().saturating_mul(self.records - 1).min(MAX_RESERVED_BYTES);
            self.write_head()?;
            self.rows.reserve(expected + expected / 8);
        }
        Ok(())
    }

    /// Writes the header and tables in front of the records, replacing an earlier version.
    fn write_head(&mut self) -> Result<()> {
        let mut head = [MAGIC, [self.kind, VERSION, 0, 0]].concat();
        self.topics.write_list(&mut head)?;
        self.schemas.write_list(&mut head)?;
        write::count(&mut head, self.records)?;
        let earlier = std::mem::replace(&mut self.head_bytes, head.len());
        self.rows.splice(..earlier, head);
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<u8>> {
        self.write_head()?;
        Ok(self.rows)
    }
}

fn place(out: &mut Vec<u8>, topic: u32, partition: i32, timestamp: i64) {
    out.extend_from_slice(&topic.to_le_bytes());
    out.extend_from_slice(&partition.to_le_bytes());
    out.extend_from_slice(&timestamp.to_le_bytes());
}

fn valued(out: &mut Vec<u8>, schemas: &mut Schemas, schema: Option<&Arc<Schema>>, value: &Value) -> Result<()> {
    let index = schemas.index(schema)?;
    out.extend_from_slice(&index.to_le_bytes());
    write::value(out, schemas, value, 0)
}

fn headers(out: &mut Vec<u8>, schemas: &mut Schemas, headers: &[Header]) -> Result<()> {
    write::count(out, headers.len())?;
    for header in headers {
        write::bytes(out, header.key.as_bytes())?;
        valued(out, schemas, header.schema.as_ref(), &header.value)?;
    }
    Ok(())
}

fn checkpoints(out: &mut Vec<u8>, checkpoints: &[Checkpoint]) -> Result<()> {
    let text = |map: &SourcePartition| Json::Object(map.clone()).to_string().into_bytes();
    let mut partitions = Texts::<*const SourcePartition>::default();
    let mut rows = Vec::new();
    for checkpoint in checkpoints {
        let key = Arc::as_ptr(&checkpoint.partition);
        let partition = partitions.intern(key, || text(&checkpoint.partition))?;
        write::count(&mut rows, checkpoint.after)?;
        rows.extend_from_slice(&partition.to_le_bytes());
        write::bytes(&mut rows, &text(&checkpoint.offset))?;
        rows.push(match checkpoint.reach {
            Reach::All => 0,
            Reach::Partition => 1,
        });
    }
    partitions.write_list(out)?;
    write::count(out, checkpoints.len())?;
    out.extend_from_slice(&rows);
    Ok(())
}
