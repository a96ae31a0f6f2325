//! Converts schemaless values to values of a schema.

use super::{Form, INSTANT, Node, Object, Times};
use crate::{
    FormatError, Result, embedded_json, exact_number::verbatim_text, json_value::type_name, limits::ValueCount,
};
use jiff::{Timestamp, civil::Date};
use levada_connector_api::{Schema, SchemaType, Str, Value, logical};
use std::{collections::BTreeSet, sync::Arc};

/// The limits on the omitted properties that are remembered (invariant 9).
const MAX_OMITTED: usize = 20;
const MAX_NAME_BYTES: usize = 100;

/// The state of one value's conversion.
pub(super) struct Walk<'a> {
    pub count: ValueCount,
    /// The properties around the current value.
    pub path: Vec<&'a str>,
    pub omitted: &'a mut BTreeSet<String>,
    pub times: Times,
}

impl Walk<'_> {
    fn omit(&mut self, name: &str) {
        if self.omitted.len() < MAX_OMITTED {
            let name = &name[..name.floor_char_boundary(MAX_NAME_BYTES)];
            self.omitted.insert([&self.path[..], &[name]].concat().join("."));
        }
    }
}

/// Converts a schemaless value by a JSON Schema. Properties that the schema allows but does not declare are dropped.
pub(super) fn by_plan<'a>(node: &'a Node, value: &Value, walk: &mut Walk<'a>) -> Result<Value> {
    Ok(match (&node.form, value) {
        (Form::Json, Value::Null) if node.schema.optional => Value::Null,
        (Form::Json, _) => Value::String(embedded_json::text_of(value, None)?),
        (Form::Object(object), Value::Map(entries)) => by_properties(&node.schema, object, entries, walk)?,
        (Form::Array(item), Value::Array(items)) => {
            Value::Array(items.iter().map(|value| by_plan(item, value, walk)).collect::<Result<_>>()?)
        }
        (Form::Map(item), Value::Map(entries)) => {
            let entry = |(key, value): &(Value, Value)| Ok((key.clone(), by_plan(item, value, walk)?));
            Value::Map(entries.iter().map(entry).collect::<Result<_>>()?)
        }
        _ => typed(&node.schema, value, walk.times)?,
    })
}

fn by_properties<'a>(
    schema: &Arc<Schema>,
    object: &'a Object,
    entries: &[(Value, Value)],
    walk: &mut Walk<'a>,
) -> Result<Value> {
    walk.count.add_struct(schema.fields.len()).map_err(|error| FormatError::record(error.to_string()))?;
    let mut values = vec![Value::Null; schema.fields.len()];
    for (name, value) in entries {
        let name = name_of(name)?;
        match object.properties.get_full(name) {
            Some((index, property, node)) => {
                walk.path.push(property);
                values[index] = by_plan(node, value, walk).map_err(|error| error.in_field(name))?;
                walk.path.pop();
            }
            None if value.is_null() || is_empty(value) => {}
            None if object.open => walk.omit(name),
            None => {
                let fix = "add it, or allow additionalProperties there to leave such fields out";
                return Err(FormatError::of_field(format!("{name:?} is not in the schema; {fix}")));
            }
        }
    }
    complete(schema, values)
}

/// Converts a schemaless value to `schema`, or fails if it does not match.
fn typed(schema: &Arc<Schema>, value: &Value, times: Times) -> Result<Value> {
    Ok(match (schema.kind, value) {
        (_, Value::Null) if schema.optional => Value::Null,
        (_, Value::Null) => return Err(FormatError::record("a value is missing, and its schema requires one")),
        (SchemaType::Boolean, Value::Boolean(_)) | (SchemaType::Int64, Value::Int64(_)) => value.clone(),
        (SchemaType::Float64, Value::Float64(_)) | (SchemaType::String, Value::String(_)) => value.clone(),
        (SchemaType::Float64, Value::Int64(number)) => Value::Float64(*number as f64),
        (SchemaType::Float64, Value::Struct(long))
            if let Some(Ok(number)) = verbatim_text(long).map(|text| text.parse::<f64>())
                && number.is_finite() =>
        {
            Value::Float64(number)
        }
        // 7.0 is a whole number too.
        (SchemaType::Int64, Value::Float64(number)) if number.fract() == 0.0 && number.abs() < 9e15 => {
            Value::Int64(*number as i64)
        }
        (SchemaType::Int64, Value::String(text))
            if matches!(schema.name.as_deref(), Some(INSTANT | logical::TIMESTAMP)) =>
        {
            let time: Timestamp =
                text.parse().map_err(|_| not(text, "a date and time with a zone, as 2024-02-29T12:00:00Z"))?;
            if times == Times::Exact && time.subsec_nanosecond() % 1000 != 0 {
                return Err(FormatError::record(
                    "the time has nanoseconds, and its column keeps microseconds; remove its format from the schema, or set \
                     schemaless.schema.times=micros",
                ));
            }
            Value::Int64(if times == Times::Millis { time.as_millisecond() } else { time.as_microsecond() })
        }
        (SchemaType::Int32, Value::String(text)) if schema.name.as_deref() == Some(logical::DATE) => {
            let date: Date = text.parse().map_err(|_| not(text, "a date, as 2024-02-29"))?;
            let days = date.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24;
            Value::Int32(days as i32)
        }
        (SchemaType::String, other) if schema.optional => Value::String(embedded_json::text_of(other, None)?),
        (kind, _) => {
            let (found, wanted) = (embedded_json::value_type(value), type_name(kind));
            return Err(FormatError::record(format!("the value is of type {found}, and its schema requires {wanted}")));
        }
    })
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

/// Whether an object has nothing but nulls.
fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Map(entries) if entries.iter().all(|(_, value)| value.is_null() || is_empty(value)))
}

fn not(text: &Str, what: &str) -> FormatError {
    FormatError::record(format!("{:?} is not {what}", text.as_str()))
}
