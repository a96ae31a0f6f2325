//! Values during evaluation. Lists and maps of the record are borrowed, and an element is converted when it is read.

use crate::{
    decimal::Decimal,
    error::{Fault, UNAVAILABLE},
    eval::{Context, Dialect},
    kind::Kind,
    operators, time,
};
use chrono::TimeDelta;
use levada_connector_api::{Field, Header, Schema, Struct, Value};
use levada_formats::time_type::Encoding;
use levada_formats::typing::LongNumber;
use serde_json::Value as Json;
use std::{borrow::Cow, sync::Arc};

/// Bytes of a string that cost one step.
pub(crate) const BYTES_PER_STEP: usize = 64;
/// Entries that a search by name compares for one step.
const ENTRIES_PER_STEP: usize = 8;
/// Steps for a decimal that needs big integers.
const LARGE_DECIMAL_STEPS: usize = 200;

#[derive(Clone, Debug)]
pub(crate) enum Val<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Double(f64),
    Decimal(Decimal),
    String(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Timestamp(time::Timestamp),
    Duration(TimeDelta),
    List(List<'a>),
    Map(Map<'a>),
    /// A result of `type()`, by its [`Val::type_name`].
    Type(&'static str),
    Optional(Option<Arc<Val<'a>>>),
    /// A field that the CDC source did not receive, with what the record has in its place.
    Unavailable(&'a Value),
}

#[derive(Clone, Debug)]
pub(crate) enum List<'a> {
    /// A Connect array, with the schema of its elements.
    Connect(&'a [Value], Option<&'a Schema>),
    Json(&'a [Json]),
    Built(Arc<[Val<'a>]>),
}

#[derive(Clone, Debug)]
pub(crate) enum Map<'a> {
    Struct(&'a Struct),
    /// A Connect map, with its schema.
    Connect(&'a [(Value, Value)], Option<&'a Schema>),
    Headers(&'a [Header]),
    Json(&'a serde_json::Map<String, Json>),
    JsonHeaders(&'a [(String, Json)]),
    Built(Arc<[(Val<'a>, Val<'a>)]>),
}

/// Whether a map's key is this name.
#[inline]
pub fn is_name(key: &Value, name: &str) -> bool {
    matches!(key, Value::String(key) if *key == *name)
}

/// Milliseconds since the epoch, if the value is a finite timestamp or date of Connect or Debezium.
pub fn epoch_millis(value: &Value, schema: &Schema) -> Option<i64> {
    match Val::from_connect(value, Some(schema), Dialect::Cel) {
        Ok(Val::Timestamp(timestamp)) => time::timestamp_in(timestamp, Encoding::MILLIS).ok(),
        _ => None,
    }
}

impl<'a> Val<'a> {
    pub(crate) fn str(text: &'a str) -> Self {
        Self::String(Cow::Borrowed(text))
    }

    pub(crate) fn string(text: String) -> Self {
        Self::String(Cow::Owned(text))
    }

    pub(crate) fn list(items: Vec<Self>) -> Self {
        Self::List(List::Built(items.into()))
    }

    pub(crate) fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Arc::new))
    }

    /// The value of an optional, which is null if it has none. Other values are unchanged.
    pub(crate) fn unwrapped(self) -> Self {
        match self {
            Self::Optional(value) => value.map_or(Self::Null, Arc::unwrap_or_clone),
            other => other,
        }
    }

    pub(crate) fn from_connect(value: &'a Value, schema: Option<&'a Schema>, dialect: Dialect) -> Result<Self, Fault> {
        let logical = || schema.and_then(Kind::logical);
        // Debezium's scripts see times as the numbers and strings that encode them.
        let time_kind = || logical().filter(|_| dialect == Dialect::Cel);
        let integer = |number: i64| match time_kind() {
            Some(Kind::Timestamp(unit)) => Ok(Self::Timestamp(time::timestamp_from(number, unit))),
            Some(Kind::Duration(unit)) => {
                time::duration_from(number, unit).map(Self::Duration).ok_or(Fault::Range("duration"))
            }
            _ => Ok(Self::Int(number)),
        };
        Ok(match value {
            Value::Null => Self::Null,
            Value::Boolean(flag) => Self::Bool(*flag),
            Value::Int8(number) => Self::Int(i64::from(*number)),
            Value::Int16(number) => Self::Int(i64::from(*number)),
            Value::Int32(number) => integer(i64::from(*number))?,
            Value::Int64(number) => integer(*number)?,
            // Convert through the shortest decimal representation, so that a float of 0.1 equals the literal 0.1.
            Value::Float32(number) => Self::Double(number.to_string().parse().unwrap_or(f64::from(*number))),
            Value::Float64(number) => Self::Double(*number),
            Value::String(text) => match time_kind() {
                Some(Kind::Timestamp(Encoding::Iso)) => Self::Timestamp(time::parse_timestamp(text)?),
                _ => Self::str(text),
            },
            Value::Bytes(bytes) => match logical() {
                Some(Kind::Decimal(Some(scale))) => Self::Decimal(Decimal::from_bytes(bytes, scale)?),
                _ => Self::Bytes(Cow::Borrowed(bytes)),
            },
            Value::Array(items) => {
                Self::List(List::Connect(items, schema.and_then(|schema| schema.value_schema.as_deref())))
            }
            Value::Map(entries) => Self::Map(Map::Connect(entries, schema)),
            Value::Struct(fields) => match &fields.values[..] {
                [Value::Int32(scale), Value::Bytes(bytes)] if logical() == Some(Kind::Decimal(None)) => {
                    Self::Decimal(Decimal::from_bytes(bytes, *scale)?)
                }
                _ => match LongNumber::of(value) {
                    // Debezium's scripts get doubles from their converter.
                    Some(number) if number.is_float() && (dialect != Dialect::Cel || number.is_padded_double()) => {
                        Self::Double(number.nearest)
                    }
                    Some(number) => Self::Decimal(Decimal::parse(number.text)?),
                    None => Self::Map(Map::Struct(fields)),
                },
            },
        })
    }

    /// An element of a list or a map of the record.
    fn from_element(value: &'a Value, schema: Option<&'a Schema>, context: &Context) -> Result<Self, Fault> {
        if LongNumber::of(value).is_some() {
            context.has_long_numbers.set(true);
        }
        Self::from_connect(value, schema, context.dialect)
    }

    /// A null stays null where the schema allows it: an explicit NULL in a column is not the column's default.
    fn from_field(field: &'a Field, value: &'a Value, context: &Context) -> Result<Self, Fault> {
        if context.is_unavailable(&field.name, value) {
            return Ok(Self::Unavailable(value));
        }
        let dialect = context.dialect;
        let value = match &field.schema.default {
            Some(default) if value.is_null() && (!field.schema.optional || dialect != Dialect::Cel) => default,
            _ => value,
        };
        Self::from_connect(value, Some(&field.schema), dialect)
    }

    /// The value of a map's entry. Without a schema, a row is such a map.
    fn from_entry(key: &Value, value: &'a Value, schema: Option<&'a Schema>, context: &Context) -> Result<Self, Fault> {
        match key {
            Value::String(name) if context.is_unavailable(name, value) => Ok(Self::Unavailable(value)),
            _ => Self::from_element(value, schema, context),
        }
    }

    /// Converts a JSON value. A number that is not an integer becomes the exact decimal with the same digits.
    pub(crate) fn from_json(json: &'a Json) -> Result<Self, Fault> {
        Ok(match json {
            Json::Null => Self::Null,
            Json::Bool(flag) => Self::Bool(*flag),
            Json::Number(number) => match number.as_i64() {
                Some(integer) => Self::Int(integer),
                None => Self::Decimal(Decimal::parse(&number.to_string())?),
            },
            Json::String(text) => Self::str(text),
            Json::Array(items) => Self::List(List::Json(items)),
            Json::Object(members) => Self::Map(Map::Json(members)),
        })
    }

    /// The same value without copying a string.
    pub(crate) fn borrowed(&self) -> Val<'_> {
        match self {
            Self::String(text) => Val::str(text),
            Self::Bytes(bytes) => Val::Bytes(Cow::Borrowed(bytes)),
            other => other.clone(),
        }
    }

    /// An owned copy of a value that has no parts.
    pub(crate) fn to_constant(&self) -> Option<Val<'static>> {
        Some(match self {
            Self::Null => Val::Null,
            Self::Bool(flag) => Val::Bool(*flag),
            Self::Int(number) => Val::Int(*number),
            Self::Double(number) => Val::Double(*number),
            Self::Decimal(number) => Val::Decimal(number.clone()),
            Self::String(text) => Val::string(text.to_string()),
            Self::Bytes(bytes) => Val::Bytes(Cow::Owned(bytes.to_vec())),
            Self::Timestamp(timestamp) => Val::Timestamp(*timestamp),
            Self::Duration(duration) => Val::Duration(*duration),
            Self::Type(name) => Val::Type(name),
            Self::List(_) | Self::Map(_) | Self::Optional(_) | Self::Unavailable(_) => return None,
        })
    }

    /// The cost of producing the value, in steps. It also covers one traversal of the value.
    pub(crate) fn steps(&self) -> usize {
        match self {
            Self::String(text) => 1 + text.len() / BYTES_PER_STEP,
            Self::Bytes(bytes) => 1 + bytes.len() / BYTES_PER_STEP,
            Self::Decimal(number) if number.is_large() => LARGE_DECIMAL_STEPS,
            _ => 1,
        }
    }

    /// A number of any type as a decimal.
    pub(crate) fn to_decimal(&self) -> Option<Result<Decimal, Fault>> {
        match self {
            Self::Int(number) => Some(Ok(Decimal::from(*number))),
            Self::Double(number) => Some(Decimal::from_double(*number)),
            Self::Decimal(number) => Some(Ok(number.clone())),
            _ => None,
        }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Double(_) => "double",
            Self::Decimal(_) => "decimal",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Timestamp(_) => "timestamp",
            Self::Duration(_) => "duration",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Type(_) => "type",
            Self::Optional(_) => "optional",
            Self::Unavailable(_) => UNAVAILABLE,
        }
    }
}

impl<'a> List<'a> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Connect(items, _) => items.len(),
            Self::Json(items) => items.len(),
            Self::Built(items) => items.len(),
        }
    }

    pub(crate) fn get(&self, index: usize, context: &mut Context) -> Result<Val<'a>, Fault> {
        let item = match self {
            Self::Connect(items, schema) => items.get(index).map(|item| Val::from_element(item, *schema, context)),
            Self::Json(items) => items.get(index).map(Val::from_json),
            Self::Built(items) => items.get(index).cloned().map(Ok),
        };
        context.charged(item.ok_or(Fault::NoEntry)??)
    }

    pub(crate) fn to_vec(&self, context: &mut Context) -> Result<Vec<Val<'a>>, Fault> {
        (0..self.len()).map(|index| self.get(index, context)).collect()
    }
}

impl<'a> Map<'a> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Struct(fields) => fields.values.len(),
            Self::Connect(entries, _) => entries.len(),
            Self::Headers(headers) => headers.len(),
            Self::Json(members) => members.len(),
            Self::JsonHeaders(headers) => headers.len(),
            Self::Built(entries) => entries.len(),
        }
    }

    /// The value of a name. Of several headers with one name, the last counts.
    pub(crate) fn field(&self, name: &str, context: &mut Context) -> Result<Option<Val<'a>>, Fault> {
        context.charge(self.len() / ENTRIES_PER_STEP * (1 + name.len() / BYTES_PER_STEP))?;
        let dialect = context.dialect;
        match self {
            Self::Struct(fields) => {
                let found =
                    fields.schema.field(name).and_then(|(index, field)| Some((field, fields.values.get(index)?)));
                found.map(|(field, value)| Val::from_field(field, value, context))
            }
            Self::Connect(entries, schema) => {
                let schema = schema.and_then(|schema| schema.value_schema.as_deref());
                let found = entries.iter().find(|(key, _)| is_name(key, name));
                found.map(|(key, value)| Val::from_entry(key, value, schema, context))
            }
            Self::Headers(headers) => {
                let found = headers.iter().rfind(|header| header.key == *name);
                found.map(|header| Val::from_connect(&header.value, header.schema.as_deref(), dialect))
            }
            Self::Json(members) => members.get(name).map(Val::from_json),
            Self::JsonHeaders(headers) => {
                headers.iter().rfind(|(key, _)| key == name).map(|(_, value)| Val::from_json(value))
            }
            Self::Built(entries) => {
                let found = entries.iter().find(|(key, _)| matches!(key, Val::String(key) if key == name));
                found.map(|(_, value)| Ok(value.clone()))
            }
        }
        .transpose()
    }

    pub(crate) fn get(&self, key: &Val<'_>, context: &mut Context) -> Result<Option<Val<'a>>, Fault> {
        match key {
            Val::String(name) => return self.field(name, context),
            Val::Unavailable(_) => return Err(Fault::Unavailable),
            _ => {}
        }
        for (candidate, value) in self.entries(context)? {
            if operators::equal(&candidate, key, context, 0)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    pub(crate) fn entries(&self, context: &mut Context) -> Result<Vec<(Val<'a>, Val<'a>)>, Fault> {
        let dialect = context.dialect;
        let charged =
            |context: &mut Context, key: Val<'a>, value: Val<'a>| Ok((context.charged(key)?, context.charged(value)?));
        match self {
            Self::Struct(fields) => (fields.schema.fields.iter().zip(&fields.values))
                .map(|(field, value)| {
                    let value = Val::from_field(field, value, context)?;
                    charged(context, Val::str(&field.name), value)
                })
                .collect(),
            Self::Connect(entries, schema) => {
                let keys = schema.and_then(|schema| schema.key_schema.as_deref());
                let values = schema.and_then(|schema| schema.value_schema.as_deref());
                let entry = |(key, value): &'a (Value, Value)| {
                    let value = Val::from_entry(key, value, values, context)?;
                    charged(context, Val::from_connect(key, keys, dialect)?, value)
                };
                entries.iter().map(entry).collect()
            }
            Self::Headers(headers) => {
                let read = |header: &'a Header| Val::from_connect(&header.value, header.schema.as_deref(), dialect);
                headers.iter().map(|header| charged(context, Val::str(&header.key), read(header)?)).collect()
            }
            Self::Json(members) => {
                members.iter().map(|(key, value)| charged(context, Val::str(key), Val::from_json(value)?)).collect()
            }
            Self::JsonHeaders(headers) => {
                headers.iter().map(|(key, value)| charged(context, Val::str(key), Val::from_json(value)?)).collect()
            }
            Self::Built(entries) => {
                entries.iter().map(|(key, value)| charged(context, key.clone(), value.clone())).collect()
            }
        }
    }
}
