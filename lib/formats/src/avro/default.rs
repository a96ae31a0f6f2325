//! Defaults in Avro's JSON form.

use super::{
    AvroMapping,
    node::{Form, Node},
    schema::has_text_keys,
};
use crate::limits::{Expansion, VALUE_BYTES};
use levada_connector_api::{Bytes, Field, Schema, Value};
use serde_json::{Map, Value as Json, json};
use std::sync::Arc;

/// A default as JSON; `None` where JSON has no such value.
pub(super) fn to_json(schema: &Schema, value: &Value, mapping: AvroMapping) -> Option<Json> {
    let to_json = |schema: &Schema, value: &Value| to_json(schema, value, mapping);
    Some(match value {
        Value::Null => Json::Null,
        Value::Boolean(yes) => json!(yes),
        Value::Int8(number) => json!(number),
        Value::Int16(number) => json!(number),
        Value::Int32(number) => json!(number),
        Value::Int64(number) => json!(number),
        Value::Float32(number) if number.is_finite() => json!(number),
        Value::Float64(number) if number.is_finite() => json!(number),
        Value::Float32(_) | Value::Float64(_) => return None,
        Value::String(text) => json!(text.as_str()),
        // One character for each byte.
        Value::Bytes(bytes) => json!(bytes.iter().map(|byte| char::from(*byte)).collect::<String>()),
        Value::Array(items) => {
            let item = schema.value_schema.as_deref()?;
            Json::Array(items.iter().map(|value| to_json(item, value)).collect::<Option<_>>()?)
        }
        Value::Map(entries) => {
            let (key, item) = (schema.key_schema.as_deref()?, schema.value_schema.as_deref()?);
            if has_text_keys(schema, mapping) {
                let entry = |(name, value): &(Value, Value)| match name {
                    Value::String(name) => Some((name.as_str().to_owned(), to_json(item, value)?)),
                    _ => None,
                };
                Json::Object(entries.iter().map(entry).collect::<Option<_>>()?)
            } else {
                let entry = |(name, value): &(Value, Value)| {
                    Some(json!({ "key": to_json(key, name)?, "value": to_json(item, value)? }))
                };
                Json::Array(entries.iter().map(entry).collect::<Option<_>>()?)
            }
        }
        Value::Struct(structure) => {
            let mut fields = Map::new();
            for (field, value) in schema.fields.iter().zip(&structure.values) {
                fields.insert(field.name.clone(), to_json(&field.schema, value)?);
            }
            Json::Object(fields)
        }
    })
}

/// The bytes of a default, which has one character for each.
pub(super) fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|character| u8::try_from(character).ok()).collect()
}

/// A default of a type; `None` if it does not fit, or if it exceeds the limit of `expansion`.
pub(super) fn from_json(node: &Node, json: &Json, expansion: &mut Expansion) -> Option<Value> {
    expansion.add(VALUE_BYTES + json.as_str().map_or(0, str::len)).ok()?;
    let mut part = |node: &Node, json: &Json| from_json(node, json, expansion);
    let whole = || json.as_i64();
    Some(match &*node.form {
        Form::Boolean => Value::Boolean(json.as_bool()?),
        Form::Int8 => Value::Int8(whole()?.try_into().ok()?),
        Form::Int16 => Value::Int16(whole()?.try_into().ok()?),
        Form::Int32 => Value::Int32(whole()?.try_into().ok()?),
        Form::Int64 => Value::Int64(whole()?),
        Form::Float => Value::Float32(json.as_f64()? as f32),
        Form::Double => Value::Float64(json.as_f64()?),
        Form::Text | Form::Enum(_) => Value::string(json.as_str()?),
        Form::Bytes | Form::Fixed(_) => Value::Bytes(Bytes::from(latin1(json.as_str()?)?)),
        Form::Array(item) => Value::Array(json.as_array()?.iter().map(|json| part(item, json)).collect::<Option<_>>()?),
        Form::Map(item) => {
            let entry = |(name, json): (&String, &Json)| Some((Value::string(name.as_str()), part(item, json)?));
            Value::Map(json.as_object()?.iter().map(entry).collect::<Option<_>>()?)
        }
        Form::Entries(key, item) => {
            let entry = |json: &Json| Some((part(key, json.get("key")?)?, part(item, json.get("value")?)?));
            Value::Map(json.as_array()?.iter().map(entry).collect::<Option<_>>()?)
        }
        Form::Record(fields) => {
            let object = json.as_object()?;
            let field = |(node, field): (&Arc<Node>, &Field)| {
                if let Some(json) = object.get(&field.name) {
                    return from_json(node, json, expansion);
                }
                let default = node.default.as_ref().or(node.schema.optional.then_some(&Value::Null))?;
                expansion.add_value(default).ok().map(|()| default.clone())
            };
            let values = fields.iter().zip(&node.schema.fields).map(field).collect::<Option<_>>()?;
            Value::structure(Arc::clone(&node.schema), values)
        }
        Form::Optional(..) | Form::Null | Form::Union(_) if json.is_null() => Value::Null,
        Form::Optional(_, other) => part(other, json)?,
        Form::Union(_) | Form::Null | Form::Anything | Form::Recursive(_) => return None,
    })
}
