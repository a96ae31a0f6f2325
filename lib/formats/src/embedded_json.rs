//! JSON text as a Connect value, for what Connect's schemas cannot describe, such as the recursive part of a record.

use crate::{DecimalFormat, FormatError, NESTED_JSON, Result, write_json};
use levada_connector_api::{Schema, SchemaType, Str, Value};
use serde_json::Value as Json;

const NAME: &str = "io.debezium.data.Json";

/// The schema of such text.
pub fn schema() -> Schema {
    let mut schema = Schema { version: Some(1), ..Schema::new(SchemaType::String).named(NAME) };
    schema.parameters.insert(NESTED_JSON.to_owned(), "true".to_owned());
    schema
}

/// Whether values of `schema` are such text.
pub fn is_nested(schema: &Schema) -> bool {
    schema.parameters.get(NESTED_JSON).is_some_and(|nested| nested == "true")
}

/// Whether strings of `schema` hold JSON, nested or not.
pub(crate) fn holds_json(schema: &Schema) -> bool {
    schema.name.as_deref() == Some(NAME)
}

/// The JSON that a value holds as text, or else the value itself as JSON.
pub fn to_json(value: &Value, schema: Option<&Schema>) -> Result<Json> {
    let parsed = match value {
        Value::String(text) if schema.is_some_and(holds_json) => serde_json::from_str(text),
        _ => serde_json::from_str(&text_of(value, schema)?),
    };
    parsed.map_err(|cause| FormatError::record(format!("the value is not valid JSON: {cause}")))
}

/// A value as JSON text.
pub(crate) fn text_of(value: &Value, schema: Option<&Schema>) -> Result<Str> {
    let mut text = Vec::new();
    write_json(schema, value, DecimalFormat::default(), &mut text)?;
    Str::from_utf8(text.into()).map_err(|_| FormatError::record("the value is not valid UTF-8"))
}

/// A floating-point number, which JSON has as a string unless it is finite.
pub fn float_of(json: &Json) -> Option<f64> {
    match json.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => json.as_f64(),
    }
}

/// The type of a JSON value, for messages, which never show the value (invariant 12).
pub fn json_type(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

/// The same for a Connect value.
pub fn value_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Boolean(_) => "boolean",
        Value::Int8(_) => "int8",
        Value::Int16(_) => "int16",
        Value::Int32(_) => "int32",
        Value::Int64(_) => "int64",
        Value::Float32(_) => "float",
        Value::Float64(_) => "double",
        Value::String(_) => "string",
        Value::Bytes(_) => "bytes",
        Value::Array(_) => "array",
        Value::Map(_) => "map",
        Value::Struct(_) => "struct",
    }
}
