//! The payloads for which the plugin ABI has no encoding.

use super::message::decode;
use bytes::{Buf, BufMut, Bytes};
use levada_connector_api::{
    ConnectorError, Header, OutputRecord, PlannedWrite, RawHeader, RecordMetadata, Result, SourceBatch, SourceOffset,
    SourcePartition, SourceRecord, TransactionEnd, Value,
    abi::{batch, json},
};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::{collections::HashMap, sync::Arc};

/// The size of one record of `records_committed`.
pub(crate) const METADATA_BYTES: usize = 24;
const DROPPED: u32 = u32::MAX;

pub(crate) fn of_offsets(offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Json {
    json::of_offsets(offsets.iter().map(|(partition, offset)| (&**partition, Some(offset))))
}

/// Pairs without an offset are skipped.
pub(crate) fn to_offsets<P: From<SourcePartition>>(offsets: Json) -> Result<Vec<(P, SourceOffset)>> {
    let pairs = json::to_offsets(offsets)?.into_iter();
    Ok(pairs.filter_map(|(partition, offset)| Some((partition.into(), offset?))).collect())
}

/// The topics and the data of `records_committed`.
pub(crate) fn of_metadata(records: &[Option<RecordMetadata>]) -> (Vec<&str>, Vec<u8>) {
    let (mut topics, mut indexes) = (Vec::new(), HashMap::new());
    let mut data = Vec::with_capacity(records.len() * METADATA_BYTES);
    let mut last: Option<(&Arc<str>, u32)> = None;
    for record in records {
        let Some(record) = record else {
            data.put_u32_le(DROPPED);
            data.put_bytes(0, METADATA_BYTES - 4);
            continue;
        };
        let index = match last {
            Some((topic, index)) if Arc::ptr_eq(topic, &record.topic) => index,
            _ => *indexes.entry(&*record.topic).or_insert_with(|| {
                topics.push(&*record.topic);
                topics.len() as u32 - 1
            }),
        };
        last = Some((&record.topic, index));
        data.put_u32_le(index);
        data.put_i32_le(record.partition);
        data.put_i64_le(record.offset);
        data.put_i64_le(record.timestamp);
    }
    (topics, data)
}

pub(crate) fn to_metadata(topics: Vec<String>, data: &[u8]) -> Vec<Option<RecordMetadata>> {
    let topics: Vec<Arc<str>> = topics.into_iter().map(Arc::from).collect();
    let record = |mut bytes: &[u8]| {
        let topic = Arc::clone(topics.get(bytes.get_u32_le() as usize)?);
        Some(RecordMetadata::new(topic, bytes.get_i32_le(), bytes.get_i64_le(), bytes.get_i64_le()))
    };
    data.chunks_exact(METADATA_BYTES).map(record).collect()
}

/// The result of `poll`.
pub(crate) fn of_transaction_ends(ends: &[TransactionEnd]) -> Json {
    if ends.is_empty() {
        return Json::Null;
    }
    let ends: Json = ends.iter().map(|end| json!({ "after": end.after, "abort": end.is_abort })).collect();
    json!({ "transaction_ends": ends })
}

/// Reads the result of a `poll` that returned the given number of `records`.
pub(crate) fn to_transaction_ends(mut result: Json, records: usize) -> Result<Vec<TransactionEnd>> {
    #[derive(Deserialize)]
    struct End {
        after: usize,
        #[serde(default)]
        abort: bool,
    }
    let Some(ends) = result.get_mut("transaction_ends") else { return Ok(Vec::new()) };
    let ends = decode::<Option<Vec<End>>>(ends.take(), "poll")?.unwrap_or_default();
    if !ends.is_sorted_by_key(|end| end.after) || ends.last().is_some_and(|end| end.after > records) {
        return Err(ConnectorError::fatal("the transaction ends of a poll are out of order or beyond its records"));
    }
    let end = |end: End| if end.abort { TransactionEnd::abort(end.after) } else { TransactionEnd::commit(end.after) };
    Ok(ends.into_iter().map(end).collect())
}

pub(crate) fn of_planned_writes(writes: &[PlannedWrite]) -> Json {
    let one = |write: &PlannedWrite| json!({ "records": write.records, "target": write.target, "detail": write.detail, "error": write.error });
    writes.iter().map(one).collect()
}

/// Reads the result of a sink's `preview` of the given number of `records`.
pub(crate) fn to_planned_writes(result: Json, records: usize) -> Result<Option<Vec<PlannedWrite>>> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Write {
        records: Vec<usize>,
        target: String,
        detail: String,
        error: Option<String>,
    }
    let one = |mut write: Write| {
        write.records.retain(|index| *index < records);
        let mut planned = PlannedWrite::new(write.records, write.target, write.detail);
        planned.error = write.error;
        planned
    };
    Ok(decode::<Option<Vec<Write>>>(result, "preview")?.map(|writes| writes.into_iter().map(one).collect()))
}

/// The data of `publish`.
pub(crate) fn of_output_records(topic: &str, records: &[OutputRecord]) -> Result<Vec<u8>> {
    let topic: Arc<str> = topic.into();
    let value = |bytes: &Option<Bytes>| bytes.clone().map_or(Value::Null, Value::Bytes);
    let header = |header: &RawHeader| Header { key: header.key.clone(), schema: None, value: value(&header.value) };
    let record = |record: &OutputRecord| SourceRecord {
        key: value(&record.key),
        headers: record.headers.iter().map(header).collect(),
        ..SourceRecord::new(Arc::clone(&topic), value(&record.value))
    };
    batch::write_source(&SourceBatch { records: records.iter().map(record).collect(), checkpoints: Vec::new() })
}

pub(crate) fn to_output_records(data: Bytes) -> Result<Vec<OutputRecord>> {
    let bytes = |value: &Value| match value {
        Value::Null => Ok(None),
        Value::Bytes(bytes) => Ok(Some(bytes.clone())),
        _ => Err(ConnectorError::fatal("the keys, values and headers of published records must be bytes or null")),
    };
    let header = |header: &Header| Ok(RawHeader { key: header.key.clone(), value: bytes(&header.value)? });
    let record = |record: &SourceRecord| {
        let headers = record.headers.iter().map(header).collect::<Result<_>>()?;
        Ok(OutputRecord { key: bytes(&record.key)?, value: bytes(&record.value)?, headers })
    };
    batch::read_source(data)?.records.iter().map(record).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_ends_must_be_ordered_and_within_the_batch() {
        let ends = [TransactionEnd::abort(1), TransactionEnd::commit(3)];
        assert_eq!(to_transaction_ends(of_transaction_ends(&ends), 3).unwrap(), ends);
        assert!(to_transaction_ends(of_transaction_ends(&ends), 2).is_err());
        assert!(to_transaction_ends(of_transaction_ends(&[ends[1], ends[0]]), 3).is_err());
    }
}
