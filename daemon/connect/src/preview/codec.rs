//! A connector's converters for a preview. The built-in converters never register a schema here.

use super::{
    PreviewError,
    model::{JsonHeader, JsonRecord},
};
use crate::{
    stages::PluginStages,
    worker::{WorkerOptions, converter_of},
};
use bytes::Bytes;
use levada_bus::ConsumedRecord;
use levada_connector_api::{Config, Header, RawHeader, Schema, SinkRecord, SourceRecord, TopicPartition, Value};
use levada_converters::{BuiltinRegistry, ConvertError, Converter, HeaderConverter, RecordPart, SchemaAndValue};
use std::sync::Arc;

const KEY: &str = "key.converter";
const VALUE: &str = "value.converter";
const HEADER: &str = "header.converter";

/// A failed conversion, with the key that selects the converter.
#[derive(Debug, thiserror::Error)]
#[error("{0}: {1}")]
pub(super) struct CodecError(&'static str, ConvertError);

impl From<CodecError> for PreviewError {
    fn from(error: CodecError) -> Self {
        Self::Invalid(error.to_string())
    }
}

pub(super) struct Codec {
    key: Arc<dyn Converter>,
    value: Arc<dyn Converter>,
    header: Arc<dyn HeaderConverter>,
}

impl Codec {
    pub(super) fn new(
        config: &Config,
        options: &WorkerOptions,
        schemas: &BuiltinRegistry,
        plugins: &PluginStages<'_>,
    ) -> Result<Self, CodecError> {
        let create = |key, part, default| -> Result<Arc<dyn Converter>, CodecError> {
            let (class, own) = converter_of(config, key, default);
            if let Some(converter) = plugins.converter(config, part, &class, &own) {
                return Ok(converter);
            }
            levada_converters::create_dry_run(&class, key == KEY, &own, schemas).map_err(|error| CodecError(key, error))
        };
        let (class, own) = converter_of(config, HEADER, &options.header_converter);
        let header: Arc<dyn HeaderConverter> = match plugins.converter(config, RecordPart::Headers, &class, &own) {
            Some(converter) => converter,
            None => levada_converters::create_header(&class, &own).map_err(|error| CodecError(HEADER, error))?,
        };
        Ok(Self {
            key: create(KEY, RecordPart::Key, &options.key_converter)?,
            value: create(VALUE, RecordPart::Value, &options.value_converter)?,
            header,
        })
    }

    /// The key, value and headers that would be produced, one on each line.
    pub(super) fn serialize(&self, record: &SourceRecord) -> Result<String, CodecError> {
        let (topic, mut headers) = (&*record.topic, Vec::new());
        for header in &record.headers {
            let value = self.header.from_connect_header(topic, header).map_err(|error| CodecError(HEADER, error))?;
            headers.push(RawHeader { key: header.key.clone(), value });
        }
        let mut part = |converter: &dyn Converter, schema: Option<&Arc<Schema>>, value: &Value| {
            if let Some(plugin) = converter.as_plugin() {
                return plugin
                    .serialize_one(topic, (schema, value), &mut headers)
                    .map(|bytes| readable(bytes.as_deref()));
            }
            headers.extend(converter.header(topic, schema, value)?);
            converter.from_connect(topic, schema, value, &mut Vec::new()).map(readable)
        };
        let key = part(&*self.key, record.key_schema.as_ref(), &record.key).map_err(|error| CodecError(KEY, error))?;
        let value = part(&*self.value, record.value_schema.as_ref(), &record.value)
            .map_err(|error| CodecError(VALUE, error))?;
        let mut lines = vec![format!("key: {key}"), format!("value: {value}")];
        lines.extend(
            headers.iter().map(|header| format!("header {}: {}", header.key, readable(header.value.as_deref()))),
        );
        Ok(lines.join("\n"))
    }

    pub(super) fn deserialize(&self, from: &TopicPartition, raw: &ConsumedRecord) -> Result<SinkRecord, CodecError> {
        let topic = &from.topic;
        let key =
            self.key.to_connect_with(topic, &raw.headers, raw.key.clone()).map_err(|error| CodecError(KEY, error))?;
        let value = self
            .value
            .to_connect_with(topic, &raw.headers, raw.value.clone())
            .map_err(|error| CodecError(VALUE, error))?;
        let mut headers = Vec::new();
        for RawHeader { key, value } in raw.headers.iter().cloned() {
            let SchemaAndValue { schema, value } =
                self.header.to_connect_header(topic, &key, value).map_err(|error| CodecError(HEADER, error))?;
            headers.push(Header { key, schema, value });
        }
        Ok(SinkRecord {
            topic: Arc::clone(topic),
            partition: from.partition,
            offset: raw.offset,
            key_schema: key.schema,
            key: key.value,
            value_schema: value.schema,
            value: value.value,
            timestamp: raw.timestamp,
            timestamp_type: raw.timestamp_type,
            headers: headers.into(),
            original_topic: None,
        })
    }
}

/// A record that the converters reject, with its parts as strings.
pub(super) fn unconverted(from: &TopicPartition, raw: &ConsumedRecord) -> JsonRecord {
    let json = |bytes: &Option<Bytes>| bytes.as_deref().map(|bytes| readable(Some(bytes))).into();
    let header = |header: &RawHeader| JsonHeader { key: header.key.to_string(), value: json(&header.value) };
    JsonRecord {
        topic: Some(from.topic.to_string()),
        partition: Some(from.partition),
        timestamp: Some(raw.timestamp),
        key: json(&raw.key),
        value: json(&raw.value),
        headers: raw.headers.iter().map(header).collect(),
    }
}

/// Returns text unchanged. For binary data returns only the size, because a secret inside it could not be masked.
fn readable(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "(null)".to_owned() };
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()) => text.to_owned(),
        _ => format!("({} bytes of binary data)", bytes.len()),
    }
}
