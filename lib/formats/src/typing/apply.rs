//! Converts schemaless values to values of a schema.

use super::{Form, Node, Object, infer::position_from};
use crate::{FormatError, Result, embedded_json, json_value::type_name, limits::ValueCount};
use jiff::{Timestamp, civil::Date};
use levada_connector_api::{Schema, SchemaType, Str, Value, logical};
use std::sync::Arc;

/// Converts a schemaless value by a JSON Schema. Properties that the schema allows but does not declare are dropped.
pub(super) fn by_plan(node: &Node, value: &Value, count: &ValueCount) -> Result<Value> {
    Ok(match (&node.form, value) {
        (Form::Json, Value::Null) if node.schema.optional => Value::Null,
        (Form::Json, _) => Value::String(embedded_json::text_of(value, None)?),
        (Form::Object(object), Value::Map(entries)) => by_properties(&node.schema, object, entries, count)?,
        (Form::Array(item), Value::Array(items)) => {
            Value::Array(items.iter().map(|value| by_plan(item, value, count)).collect::<Result<_>>()?)
        }
        (Form::Map(item), Value::Map(entries)) => {
            let entry = |(key, value): &(Value, Value)| Ok((key.clone(), by_plan(item, value, count)?));
            Value::Map(entries.iter().map(entry).collect::<Result<_>>()?)
        }
        _ => typed(&node.schema, value)?,
    })
}

fn by_properties(
    schema: &Arc<Schema>,
    object: &Object,
    entries: &[(Value, Value)],
    count: &ValueCount,
) -> Result<Value> {
    count.add_struct(schema.fields.len()).map_err(|error| FormatError::record(error.to_string()))?;
    let mut values = vec![Value::Null; schema.fields.len()];
    for (name, value) in entries {
        let name = name_of(name)?;
        match object.properties.get_full(name) {
            Some((index, _, node)) => {
                values[index] = by_plan(node, value, count).map_err(|error| error.in_field(name))?;
            }
            None if object.open || value.is_null() || is_empty(value) => {}
            None => {
                let fix = "add it, or allow additionalProperties there to leave such fields out";
                return Err(FormatError::of_field(format!("{name:?} is not in the schema; {fix}")));
            }
        }
    }
    complete(schema, values)
}

/// Converts a schemaless value to `schema`, or fails if it does not match.
pub(super) fn typed(schema: &Arc<Schema>, value: &Value) -> Result<Value> {
    Ok(match (schema.kind, value) {
        (_, Value::Null) if schema.optional => Value::Null,
        (_, Value::Null) => return Err(FormatError::record("a value is missing, and its schema requires one")),
        (SchemaType::Struct, Value::Map(entries)) => structure(schema, entries)?,
        (SchemaType::Array, Value::Array(items)) => {
            let element = part(schema.value_schema.as_ref())?;
            Value::Array(items.iter().map(|item| typed(element, item)).collect::<Result<_>>()?)
        }
        (SchemaType::Map, Value::Map(entries)) => {
            let element = part(schema.value_schema.as_ref())?;
            let entry = |(key, value): &(Value, Value)| Ok((key.clone(), typed(element, value)?));
            Value::Map(entries.iter().map(entry).collect::<Result<_>>()?)
        }
        (SchemaType::Boolean, Value::Boolean(_)) | (SchemaType::Int64, Value::Int64(_)) => value.clone(),
        (SchemaType::Float64, Value::Float64(_)) | (SchemaType::String, Value::String(_)) => value.clone(),
        (SchemaType::Float64, Value::Int64(number)) => Value::Float64(*number as f64),
        // 7.0 is a whole number too.
        (SchemaType::Int64, Value::Float64(number)) if number.fract() == 0.0 && number.abs() < 9e15 => {
            Value::Int64(*number as i64)
        }
        (SchemaType::Int64, Value::String(text)) if schema.name.as_deref() == Some(logical::TIMESTAMP) => {
            let time: Timestamp =
                text.parse().map_err(|_| not(text, "a date and time with a zone, as 2024-02-29T12:00:00Z"))?;
            Value::Int64(time.as_millisecond())
        }
        (SchemaType::Int32, Value::String(text)) if schema.name.as_deref() == Some(logical::DATE) => {
            let date: Date = text.parse().map_err(|_| not(text, "a date, as 2024-02-29"))?;
            let days = date.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24;
            Value::Int32(days as i32)
        }
        // The field has had values of different kinds.
        (SchemaType::String, other) if schema.optional => Value::String(embedded_json::text_of(other, None)?),
        (kind, _) => {
            let (found, wanted) = (embedded_json::value_type(value), type_name(kind));
            return Err(FormatError::record(format!("the value is of type {found}, and its schema requires {wanted}")));
        }
    })
}

fn structure(schema: &Arc<Schema>, entries: &[(Value, Value)]) -> Result<Value> {
    let (mut values, mut next) = (vec![Value::Null; schema.fields.len()], 0);
    for (name, value) in entries {
        let name = name_of(name)?;
        match position_from(&schema.fields, next, |field| field.name == name) {
            Some(place) => {
                values[place] = typed(&schema.fields[place].schema, value).map_err(|error| error.in_field(name))?;
                next = place + 1;
            }
            None if value.is_null() || is_empty(value) => {}
            None => return Err(FormatError::of_field(format!("{name:?} is not in the schema"))),
        }
    }
    complete(schema, values)
}

fn name_of(key: &Value) -> Result<&str> {
    match key {
        Value::String(name) => Ok(name.as_str()),
        _ => Err(FormatError::record("the name of a field is not a string")),
    }
}

/// The struct of `values`, unless a required one is missing.
fn complete(schema: &Arc<Schema>, values: Vec<Value>) -> Result<Value> {
    let missing = schema.fields.iter().zip(&values).find(|(field, value)| value.is_null() && !field.schema.optional);
    if let Some((field, _)) = missing {
        return Err(FormatError::of_field(format!("{:?} is missing, and its schema requires it", field.name)));
    }
    Ok(Value::structure(Arc::clone(schema), values))
}

/// Whether an object has no field that an inferred schema would include.
fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Map(entries) if entries.iter().all(|(_, value)| value.is_null() || is_empty(value)))
}

fn part(schema: Option<&Arc<Schema>>) -> Result<&Arc<Schema>> {
    schema.ok_or_else(|| FormatError::record("the schema of a list or map does not say what is in it"))
}

fn not(text: &Str, what: &str) -> FormatError {
    FormatError::record(format!("{:?} is not {what}", text.as_str()))
}
