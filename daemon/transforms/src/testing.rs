//! What unit tests share: chains from pairs of keys, and records from the JSON of Connect's converter.

use crate::{Transform, chain};
use levada_connector_api::{Bytes, Config, Result, SourceRecord};
use levada_converters::{Converter, JsonConverter};
use serde_json::Value as Json;

pub(crate) fn config(pairs: &[(&str, &str)]) -> Config {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// One transform of a class, with its own keys.
pub(crate) fn transform(class: &str, keys: &[(&str, &str)]) -> Result<Box<dyn Transform<SourceRecord>>> {
    let mut all = config(&[("transforms", "t"), ("transforms.t.type", class)]);
    all.extend(keys.iter().map(|(key, value)| (format!("transforms.t.{key}"), (*value).to_owned())));
    Ok(chain(&all)?.remove(0))
}

fn converter(has_schema: bool) -> JsonConverter {
    let schemas = has_schema.to_string();
    let keys = [("schemas.enable", &*schemas), ("decimal.format", "NUMERIC"), ("replace.null.with.default", "false")];
    JsonConverter::from_config(&config(&keys).into_iter().collect()).unwrap()
}

/// A record of the topic `in` with a value: `{"schema": ..., "payload": ...}`, or plain JSON.
pub(crate) fn record(value: &Json) -> SourceRecord {
    let converter = converter(value.get("schema").is_some());
    let read = converter.to_connect("in", Some(Bytes::from(value.to_string()))).unwrap();
    SourceRecord { value_schema: read.schema, ..SourceRecord::new("in", read.value) }
}

/// The value of a record as plain JSON, with decimals as numbers.
pub(crate) fn payload(record: &SourceRecord) -> String {
    let mut scratch = Vec::new();
    let bytes = converter(false).from_connect("in", record.value_schema.as_ref(), &record.value, &mut scratch).unwrap();
    String::from_utf8(bytes.unwrap_or(b"null").to_vec()).unwrap()
}
