//! Converters and header converters of plugins. They convert a batch at a time, since each call is a round trip to another
//! process.
//!
//! A record holds a serialized key or value as bytes or null without a schema, and serialized headers in the same way.

use crate::{ConvertError, Converter, HeaderConverter, SchemaAndValue};
use bytes::Bytes;
use levada_connector_api::{
    ConnectorError, Header, Headers, RawHeader, Result, Schema, SinkRecord, SourceRecord, TimestampType, Value,
    abi::stage::{Outcome, Stage},
};
use parking_lot::Mutex;
use std::{slice, sync::Arc};

/// The part of a record that a converter is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPart {
    /// The key.
    Key,
    /// The value.
    Value,
    /// The headers.
    Headers,
}

/// A plugin's converter for one part of records.
///
/// Both directions return the outcomes of a non-empty prefix of the records. An outcome is `Changed` with that part
/// converted, `Unchanged` if there is nothing to convert, or `Failed`. An error means that the plugin itself is broken.
pub struct PluginConverter {
    class: String,
    part: RecordPart,
    stage: Mutex<Stage>,
}

impl PluginConverter {
    /// `stage` is a header converter if `part` is the headers, and a converter otherwise.
    pub fn new(stage: Stage, part: RecordPart) -> Self {
        Self { class: stage.class().to_owned(), part, stage: Mutex::new(stage) }
    }

    /// Serializes the part. Serialize the headers first: a converter of keys or values sees them, and may change them.
    pub fn serialize(&self, records: &[SourceRecord]) -> Result<Vec<Outcome<SourceRecord>>> {
        if self.part == RecordPart::Headers && records.iter().all(|record| record.headers.is_empty()) {
            return Ok(records.iter().map(|_| Outcome::Unchanged).collect());
        }
        let request = |record: &SourceRecord| {
            let (value_schema, value) =
                self.datum((record.key_schema.as_ref(), &record.key), (record.value_schema.as_ref(), &record.value));
            let headers = record.headers.clone();
            SourceRecord { value_schema, headers, ..SourceRecord::new(Arc::clone(&record.topic), value) }
        };
        let outcomes = self.stage.lock().apply(&records.iter().map(request).collect::<Vec<_>>())?;
        merged(outcomes, records, |before, after| {
            let is_serialized = |value: &Value| matches!(value, Value::Bytes(_) | Value::Null);
            if !is_serialized(&after.value) || !after.headers.iter().all(|header| is_serialized(&header.value)) {
                return Err(ConnectorError::fatal("the converter returned something other than bytes"));
            }
            let record = SourceRecord { headers: after.headers, ..before.clone() };
            Ok(match self.part {
                RecordPart::Key => SourceRecord { key_schema: None, key: after.value, ..record },
                RecordPart::Value => SourceRecord { value_schema: None, value: after.value, ..record },
                RecordPart::Headers => record,
            })
        })
    }

    /// Serializes a single key or value, given the record's serialized headers, which the converter may change.
    pub fn serialize_one(
        &self,
        topic: &str,
        (schema, value): (Option<&Arc<Schema>>, &Value),
        headers: &mut Vec<RawHeader>,
    ) -> Result<Option<Bytes>, ConvertError> {
        let record = SourceRecord {
            value_schema: schema.cloned(),
            headers: headers.iter().map(serialized_header).collect(),
            ..SourceRecord::new(topic, value.clone())
        };
        let converted = only(self.stage.lock().apply(slice::from_ref(&record)))?;
        *headers = raw_headers(&converted.headers);
        Ok(serialized_bytes(&converted.value).cloned())
    }

    /// Deserializes the part. Deserialize the headers last: a converter of keys or values sees their bytes.
    pub fn deserialize(&self, records: &[SinkRecord]) -> Result<Vec<Outcome<SinkRecord>>> {
        if self.part == RecordPart::Headers && records.iter().all(|record| record.headers.is_empty()) {
            return Ok(records.iter().map(|_| Outcome::Unchanged).collect());
        }
        let request = |record: &SinkRecord| {
            let (_, value) = self.datum((None, &record.key), (None, &record.value));
            serialized_sink_record(Arc::clone(&record.topic), value, record.headers.clone())
        };
        let outcomes = self.stage.lock().apply(&records.iter().map(request).collect::<Vec<_>>())?;
        merged(outcomes, records, |before, after| {
            let record = before.clone();
            Ok(match self.part {
                RecordPart::Key => SinkRecord { key_schema: after.value_schema, key: after.value, ..record },
                RecordPart::Value => SinkRecord { value_schema: after.value_schema, value: after.value, ..record },
                RecordPart::Headers => SinkRecord { headers: after.headers, ..record },
            })
        })
    }

    /// The datum that a request to the plugin carries as its value.
    fn datum(&self, key: Datum<'_>, value: Datum<'_>) -> (Option<Arc<Schema>>, Value) {
        match self.part {
            RecordPart::Key => (key.0.cloned(), key.1.clone()),
            RecordPart::Value => (value.0.cloned(), value.1.clone()),
            RecordPart::Headers => (None, Value::Null),
        }
    }
}

type Datum<'a> = (Option<&'a Arc<Schema>>, &'a Value);

/// Puts the converted parts into their records.
fn merged<R>(outcomes: Vec<Outcome<R>>, records: &[R], merge: impl Fn(&R, R) -> Result<R>) -> Result<Vec<Outcome<R>>> {
    let outcome = |(outcome, before): (Outcome<R>, &R)| match outcome {
        Outcome::Changed(after) => merge(before, after).map(Outcome::Changed),
        Outcome::Failed(error) => Ok(Outcome::Failed(error)),
        Outcome::Unchanged | Outcome::Dropped => Err(ConnectorError::fatal("the converter did not convert a record")),
    };
    outcomes.into_iter().zip(records).map(outcome).collect()
}

fn serialized_sink_record(topic: Arc<str>, value: Value, headers: Headers) -> SinkRecord {
    SinkRecord {
        topic,
        partition: 0,
        offset: 0,
        key_schema: None,
        key: Value::Null,
        value_schema: None,
        value,
        timestamp: -1,
        timestamp_type: TimestampType::CreateTime,
        headers,
        original_topic: None,
    }
}

/// Bytes in their serialized form within a record.
pub fn serialized_value(bytes: Option<Bytes>) -> Value {
    bytes.map_or(Value::Null, Value::Bytes)
}

/// The bytes of a serialized key, value or header value.
pub fn serialized_bytes(value: &Value) -> Option<&Bytes> {
    match value {
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// A header in its serialized form within a record.
pub fn serialized_header(header: &RawHeader) -> Header {
    Header { key: header.key.clone(), schema: None, value: serialized_value(header.value.clone()) }
}

/// Serialized headers in the log's format.
pub fn raw_headers(headers: &[Header]) -> Vec<RawHeader> {
    let raw = |header: &Header| RawHeader { key: header.key.clone(), value: serialized_bytes(&header.value).cloned() };
    headers.iter().map(raw).collect()
}

/// The result of a batch of one record.
fn only<R>(outcomes: Result<Vec<Outcome<R>>>) -> Result<R, ConvertError> {
    match outcomes.map(|mut outcomes| outcomes.pop()) {
        Ok(Some(Outcome::Changed(record))) => Ok(record),
        Ok(Some(Outcome::Failed(error))) | Err(error) => Err(ConvertError::new(error.message)),
        Ok(_) => Err(ConvertError::new("the converter did not convert the record")),
    }
}

/// One round trip for each call, which suits a preview. Tasks use [`Converter::as_plugin`].
impl Converter for PluginConverter {
    fn class(&self) -> &str {
        &self.class
    }

    fn from_connect<'a>(
        &self,
        topic: &str,
        schema: Option<&Arc<Schema>>,
        value: &'a Value,
        scratch: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, ConvertError> {
        let Some(bytes) = self.serialize_one(topic, (schema, value), &mut Vec::new())? else { return Ok(None) };
        scratch.clear();
        scratch.extend_from_slice(&bytes);
        Ok(Some(scratch))
    }

    fn to_connect(&self, topic: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        self.to_connect_with(topic, &[], bytes)
    }

    fn to_connect_with(
        &self,
        topic: &str,
        headers: &[RawHeader],
        bytes: Option<Bytes>,
    ) -> Result<SchemaAndValue, ConvertError> {
        let headers = headers.iter().map(serialized_header).collect();
        let record = serialized_sink_record(topic.into(), serialized_value(bytes), headers);
        let converted = only(self.stage.lock().apply(slice::from_ref(&record)))?;
        Ok(SchemaAndValue { schema: converted.value_schema, value: converted.value })
    }

    fn as_plugin(&self) -> Option<&PluginConverter> {
        Some(self)
    }
}

/// One round trip for each call, as above.
impl HeaderConverter for PluginConverter {
    fn class(&self) -> &str {
        &self.class
    }

    fn from_connect_header(&self, topic: &str, header: &Header) -> Result<Option<Bytes>, ConvertError> {
        let record = SourceRecord { headers: vec![header.clone()].into(), ..SourceRecord::new(topic, Value::Null) };
        let converted = only(self.stage.lock().apply(slice::from_ref(&record)))?;
        Ok(converted.headers.first().and_then(|header| serialized_bytes(&header.value)).cloned())
    }

    fn to_connect_header(&self, topic: &str, key: &str, bytes: Option<Bytes>) -> Result<SchemaAndValue, ConvertError> {
        let header = Header { key: key.into(), schema: None, value: serialized_value(bytes) };
        let record = serialized_sink_record(topic.into(), Value::Null, vec![header].into());
        let converted = only(self.stage.lock().apply(slice::from_ref(&record)))?;
        let header = converted.headers.first().ok_or_else(|| ConvertError::new("the converter lost the header"))?;
        Ok(SchemaAndValue { schema: header.schema.clone(), value: header.value.clone() })
    }

    fn as_plugin(&self) -> Option<&PluginConverter> {
        Some(self)
    }
}
