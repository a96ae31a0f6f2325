//! Sample input: records that a user wrote as JSON.

use super::{
    PreviewError,
    model::JsonRecord,
    record::{PLAIN_JSON, json_converter},
};
use crate::guesses::SOURCE_TOPIC_KEYS;
use levada_connector_api::{Config, Header, SinkRecord, SourceRecord, TimestampType};
use levada_converters::{ConvertError, Converter, SchemaAndValue};
use levada_env::{Clock, RealClock};
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::HashMap;

pub(super) fn source_records(config: &Config, input: &[Json]) -> Result<Vec<SourceRecord>, PreviewError> {
    // The first topic of the configuration is the default for a sample without one.
    let configured = ["topics"]
        .iter()
        .chain(&SOURCE_TOPIC_KEYS)
        .filter_map(|key| config.get(*key)?.split(',').next())
        .map(str::trim);
    let topic = configured.into_iter().find(|topic| !topic.is_empty()).unwrap_or("sample");
    let read = |(index, sample): (usize, &Json)| {
        record(topic, sample).map_err(|error| PreviewError::Invalid(format!("input record {}: {error}", index + 1)))
    };
    input.iter().enumerate().map(read).collect()
}

/// Offsets count from 0 in each partition, and a missing timestamp is the current time.
pub(super) fn sink_records(config: &Config, input: &[Json]) -> Result<Vec<SinkRecord>, PreviewError> {
    let (now, mut next_offsets) = (RealClock.wall_ms(), HashMap::new());
    let as_consumed = |record: SourceRecord| {
        let partition = record.partition.unwrap_or(0);
        let next = next_offsets.entry((record.topic.clone(), partition)).or_insert(0);
        *next += 1;
        SinkRecord {
            topic: record.topic,
            partition,
            offset: *next - 1,
            key_schema: record.key_schema,
            key: record.key,
            value_schema: record.value_schema,
            value: record.value,
            timestamp: record.timestamp.unwrap_or(now),
            timestamp_type: TimestampType::CreateTime,
            headers: record.headers,
            original_topic: None,
        }
    };
    Ok(source_records(config, input)?.into_iter().map(as_consumed).collect())
}

fn record(default_topic: &str, sample: &Json) -> Result<SourceRecord, ConvertError> {
    if sample.get("value").is_none() {
        return Err(ConvertError::new("\"value\" is missing; write {\"value\": {...}}"));
    }
    let sample = JsonRecord::deserialize(sample).map_err(|error| ConvertError::new(error.to_string()))?;
    if sample.partition.is_some_and(|partition| partition < 0) {
        return Err(ConvertError::new("\"partition\" must be 0 or more"));
    }
    let (key, value) = (part("key", &sample.key)?, part("value", &sample.value)?);
    let mut headers = Vec::new();
    for header in sample.headers {
        let SchemaAndValue { schema, value } = part("headers", &header.value)?;
        headers.push(Header { key: header.key.into(), schema, value });
    }
    Ok(SourceRecord {
        topic: sample.topic.as_deref().unwrap_or(default_topic).into(),
        partition: sample.partition,
        key_schema: key.schema,
        key: key.value,
        value_schema: value.schema,
        value: value.value,
        timestamp: sample.timestamp,
        headers: headers.into(),
    })
}

/// A value has a schema if it is in `JsonConverter`'s envelope.
fn part(name: &str, json: &Json) -> Result<SchemaAndValue, ConvertError> {
    let is_envelope = json
        .as_object()
        .is_some_and(|members| members.len() == 2 && members.contains_key("schema") && members.contains_key("payload"));
    let bytes = Some(json.to_string().into());
    let read = if is_envelope { json_converter(true).to_connect("", bytes) } else { PLAIN_JSON.to_connect("", bytes) };
    read.map_err(|error| error.within(name))
}
