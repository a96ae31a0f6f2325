//! Writes batches.

use super::{
    MAGIC, NO_TIMESTAMP, SINK, SOURCE, VERSION,
    schemas::{Schemas, Texts},
    write,
};
use crate::{
    Checkpoint, Reach, Result, SinkRecord, SourceBatch, SourcePartition, SourceRecord, TimestampType, block::RecordRef,
};
use serde_json::Value as Json;
use std::sync::Arc;

/// The maximum size to reserve based on the first record.
const MAX_RESERVED_BYTES: usize = 4 << 20;

/// Writes a batch up to the end of its records.
pub(super) struct Writer {
    /// What precedes the tables.
    pub(super) prefix: Vec<u8>,
    records: usize,
    tables: Tables,
    /// The records, after `head_bytes` of header and tables.
    rows: Vec<u8>,
    head_bytes: usize,
}

/// The tables that all records of a batch share.
#[derive(Default)]
pub(super) struct Tables {
    topics: Texts<*const u8>,
    pub(super) schemas: Schemas,
}

/// A source batch as bytes.
pub fn write_source(batch: &SourceBatch) -> Result<Vec<u8>> {
    write_source_records(&batch.records, &batch.checkpoints)
}

/// As [`write_source`], for borrowed parts.
pub(crate) fn write_source_records(records: &[SourceRecord], positions: &[Checkpoint]) -> Result<Vec<u8>> {
    let mut writer = Writer::new(SOURCE, VERSION, records.len());
    for record in records {
        writer.record(|out, tables| tables.source_record(out, record))?;
    }

    let mut out = writer.finish()?;
    checkpoints(&mut out, positions)?;
    Ok(out)
}

/// A sink batch as bytes.
pub fn write_sink(records: &[SinkRecord]) -> Result<Vec<u8>> {
    write_sink_records(&records.iter().map(RecordRef::from).collect::<Vec<_>>())
}

/// As [`write_sink`], for records in either form.
pub fn write_sink_records(records: &[RecordRef<'_>]) -> Result<Vec<u8>> {
    let mut writer = Writer::new(SINK, VERSION, records.len());
    for record in records {
        writer.record(|out, tables| tables.sink_record(out, *record))?;
    }
    writer.finish()
}

impl Tables {
    fn topic(&mut self, topic: &Arc<str>) -> Result<u32> {
        self.topics.intern(Arc::as_ptr(topic).cast::<u8>(), || topic.as_bytes().to_vec())
    }

    pub(super) fn source_record(&mut self, out: &mut Vec<u8>, record: &SourceRecord) -> Result<()> {
        let topic = self.topic(&record.topic)?;
        place(out, topic, record.partition.unwrap_or(-1), record.timestamp.unwrap_or(NO_TIMESTAMP));

        write::valued(out, &mut self.schemas, record.key_schema.as_ref(), (&record.key).into())?;
        write::valued(out, &mut self.schemas, record.value_schema.as_ref(), (&record.value).into())?;
        write::headers(out, &mut self.schemas, &record.headers)
    }

    fn sink_record(&mut self, out: &mut Vec<u8>, record: RecordRef<'_>) -> Result<()> {
        place(out, self.topic(record.topic())?, record.partition(), record.timestamp());
        out.extend_from_slice(&record.offset().to_le_bytes());
        out.push(match record.timestamp_type() {
            TimestampType::CreateTime => 0,
            TimestampType::LogAppendTime => 1,
        });

        write::valued(out, &mut self.schemas, record.key_schema(), record.key())?;
        write::valued(out, &mut self.schemas, record.value_schema(), record.value())?;
        write::headers(out, &mut self.schemas, record.headers())?;

        if record.is_routed() {
            out.extend_from_slice(&self.topic(record.original_topic())?.to_le_bytes());
        }
        Ok(())
    }
}

impl Writer {
    pub(super) fn new(kind: u8, version: u8, records: usize) -> Self {
        let prefix = [MAGIC, [kind, version, 0, 0]].concat();
        Self { prefix, records, tables: Tables::default(), rows: Vec::new(), head_bytes: 0 }
    }

    /// Adds the record that `body` writes.
    pub(super) fn record(&mut self, body: impl FnOnce(&mut Vec<u8>, &mut Tables) -> Result<()>) -> Result<()> {
        write::with_length(&mut self.rows, |out| body(out, &mut self.tables))?;

        // The first record usually introduces all topics and schemas, and predicts the size of the other records.
        // Reserving space now avoids moving or reallocating the batch later.
        if self.head_bytes == 0 {
            let expected = self.rows.len().saturating_mul(self.records - 1).min(MAX_RESERVED_BYTES);
            self.write_head()?;
            self.rows.reserve(expected + expected / 8);
        }
        Ok(())
    }

    /// Writes the header and tables in front of the records, replacing an earlier version.
    fn write_head(&mut self) -> Result<()> {
        let mut head = self.prefix.clone();
        self.tables.topics.write_list(&mut head)?;
        self.tables.schemas.write_list(&mut head)?;
        write::count(&mut head, self.records)?;
        let earlier = std::mem::replace(&mut self.head_bytes, head.len());
        self.rows.splice(..earlier, head);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>> {
        self.write_head()?;
        Ok(self.rows)
    }
}

fn place(out: &mut Vec<u8>, topic: u32, partition: i32, timestamp: i64) {
    out.extend_from_slice(&topic.to_le_bytes());
    out.extend_from_slice(&partition.to_le_bytes());
    out.extend_from_slice(&timestamp.to_le_bytes());
}

pub(super) fn checkpoints(out: &mut Vec<u8>, checkpoints: &[Checkpoint]) -> Result<()> {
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
