//! A connector's transforms and converters, applied as its tasks apply them.

use crate::key_names::KeyNames;
use levada_bus::ConsumedRecord;
use levada_connector_api::{
    Bytes, Header, Headers, RawHeader, Result, Schema, SinkRecord, SourceRecord, TimestampType, TopicPartition, Value,
};
use levada_converters::{Converter, HeaderConverter, SchemaAndValue};
use levada_transforms::Transform;
use std::sync::Arc;

const CHANGE_ROWS: &str = "ChangeRows";

/// The stages of a source or a sink.
pub struct Stages<R> {
    key: Arc<dyn Converter>,
    value: Arc<dyn Converter>,
    header: Arc<dyn HeaderConverter>,
    transforms: Vec<Box<dyn Transform<R>>>,
    /// The headers of the last record in both forms. Most records of a scan have the same.
    headers: (Headers, Vec<RawHeader>),
    /// Set if events become the rows of a change log.
    key_names: Option<KeyNames>,
    scratch: Vec<u8>,
}

/// A serialized record.
pub(crate) type Wire = (TopicPartition, ConsumedRecord);

impl<R> Stages<R> {
    /// Creates the stages from the key, value and header converters and the transforms.
    pub fn new(
        key: Arc<dyn Converter>,
        value: Arc<dyn Converter>,
        header: Arc<dyn HeaderConverter>,
        transforms: Vec<Box<dyn Transform<R>>>,
    ) -> Self {
        let logs_changes = transforms.iter().any(|transform| transform.class().ends_with(CHANGE_ROWS));
        let key_names = logs_changes.then(KeyNames::default);
        Self { key, value, header, transforms, headers: Default::default(), key_names, scratch: Vec::new() }
    }

    pub(crate) fn has_transforms(&self) -> bool {
        !self.transforms.is_empty()
    }

    /// Whether a transform may drop or reroute a row.
    pub(crate) fn may_filter(&self) -> bool {
        self.transforms.iter().any(|transform| !transform.class().ends_with(CHANGE_ROWS))
    }

    /// Whether events become plain rows, which may then have a mark for deletions.
    pub(crate) fn flattens_events(&self) -> bool {
        self.transforms.iter().any(|transform| transform.class().ends_with("ExtractNewRecordState"))
    }

    /// Whether the rows are an outbox, whose table is not meant to be copied.
    pub(crate) fn is_outbox(&self) -> bool {
        self.transforms.iter().any(|transform| transform.class().ends_with("outbox.EventRouter"))
    }

    pub(crate) fn transform(&mut self, mut record: R) -> Result<Option<R>> {
        for transform in &mut self.transforms {
            let Some(next) = transform.apply(record)? else { return Ok(None) };
            record = next;
        }
        Ok(Some(record))
    }
}

impl Stages<SourceRecord> {
    /// Transforms and serializes a record.
    pub(crate) fn send(&mut self, record: SourceRecord) -> Result<Option<Wire>> {
        self.transform(record)?.map(|record| self.serialize(record)).transpose()
    }

    /// Serializes a transformed record.
    pub(crate) fn serialize(&mut self, record: SourceRecord) -> Result<Wire> {
        let topic = &*record.topic;
        if !record.headers.is_shared_with(&self.headers.0) && record.headers != self.headers.0 {
            let raw = |header: &Header| {
                Ok(RawHeader { key: header.key.clone(), value: self.header.from_connect_header(topic, header)? })
            };
            self.headers = (record.headers.clone(), record.headers.iter().map(raw).collect::<Result<_>>()?);
        }
        let (mut headers, scratch) = (self.headers.1.clone(), &mut self.scratch);
        let mut part = |converter: &dyn Converter, schema: Option<&Arc<Schema>>, value: &Value| -> Result<_> {
            if let Some(plugin) = converter.as_plugin() {
                return Ok(plugin.serialize_one(topic, (schema, value), &mut headers)?);
            }
            headers.extend(converter.header(topic, schema, value)?);
            Ok(converter.from_connect(topic, schema, value, scratch)?.map(Bytes::copy_from_slice))
        };
        let key = part(&*self.key, record.key_schema.as_ref(), &record.key)?;
        let value = part(&*self.value, record.value_schema.as_ref(), &record.value)?;
        let (timestamp, timestamp_type) = (record.timestamp.unwrap_or(0), TimestampType::CreateTime);
        let raw = ConsumedRecord { offset: 0, timestamp, timestamp_type, key, value, headers: headers.into() };
        Ok((TopicPartition { topic: record.topic, partition: 0 }, raw))
    }
}

impl Stages<SinkRecord> {
    /// Deserializes only the key of a record.
    pub(crate) fn key_of(&self, topic: &str, raw: &ConsumedRecord) -> Result<Value> {
        Ok(self.key.to_connect_with(topic, &raw.headers, raw.key.clone())?.value)
    }

    /// Transforms a record that needs no deserialization.
    pub(crate) fn receive_direct(&mut self, mut record: SinkRecord) -> Result<Option<SinkRecord>> {
        if let Some(names) = &mut self.key_names {
            names.add(&mut record.key, &record.value);
        }
        self.transform(record)
    }

    /// Deserializes and transforms a record.
    pub(crate) fn receive(&mut self, from: &TopicPartition, raw: ConsumedRecord) -> Result<Option<SinkRecord>> {
        let topic = &from.topic;
        let key = self.key.to_connect_with(topic, &raw.headers, raw.key)?;
        let value = self.value.to_connect_with(topic, &raw.headers, raw.value)?;
        if *raw.headers != *self.headers.1 {
            let typed = |RawHeader { key, value }: RawHeader| {
                let SchemaAndValue { schema, value } = self.header.to_connect_header(topic, &key, value)?;
                Ok(Header { key, schema, value })
            };
            self.headers = (raw.headers.iter().cloned().map(typed).collect::<Result<_>>()?, raw.headers.to_vec());
        }
        let headers = self.headers.0.clone();
        self.receive_direct(SinkRecord {
            topic: Arc::clone(topic),
            partition: from.partition,
            offset: raw.offset,
            key_schema: key.schema,
            key: key.value,
            value_schema: value.schema,
            value: value.value,
            timestamp: raw.timestamp,
            timestamp_type: raw.timestamp_type,
            headers,
            original_topic: None,
        })
    }
}

/// A source's record as a sink would receive it if no converter lay in between.
pub(crate) fn unconverted(record: SourceRecord) -> SinkRecord {
    let SourceRecord { topic, key_schema, key, value_schema, value, timestamp, headers, .. } = record;
    SinkRecord {
        topic,
        partition: 0,
        offset: 0,
        key_schema,
        key,
        value_schema,
        value,
        timestamp: timestamp.unwrap_or(0),
        timestamp_type: TimestampType::CreateTime,
        headers,
        original_topic: None,
    }
}
