//! The parts of a record that a file holds.

use super::headers::{header_text, stored_headers};
use crate::partition::DatePattern;
use base64::{Engine, prelude::BASE64_STANDARD};
use levada_connector_api::{Bytes, Schema, SchemaType, SinkRecord, Str, Value};
use levada_formats::{Datum, DecimalFormat, FormatError, Result, write_json};
use std::sync::{Arc, LazyLock};

/// A part of a record that Aiven's keys name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// Its key.
    Key,
    /// Its value.
    Value,
    /// Its offset.
    Offset,
    /// Its timestamp.
    Timestamp,
    /// Its headers.
    Headers,
}

impl Field {
    /// The field of that name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Key, Self::Value, Self::Offset, Self::Timestamp, Self::Headers]
            .into_iter()
            .find(|field| field.name() == name)
    }

    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
            Self::Offset => "offset",
            Self::Timestamp => "timestamp",
            Self::Headers => "headers",
        }
    }
}

/// The parts of a record that a file holds.
#[derive(Clone, Debug)]
pub enum Content {
    /// The value.
    Value,
    /// The key.
    Key,
    /// The headers, as `{"headers":[{"key":..,"value":..}]}`.
    Headers,
    /// The timestamp, in milliseconds since the epoch.
    Timestamp,
    /// Fields as one comma-separated line.
    Line {
        /// The fields to include.
        fields: Vec<Field>,
        /// Whether values are in base64.
        base64: bool,
    },
    /// Fields as a JSON object. A single field may be written without the object.
    Document {
        /// The fields to include.
        fields: Vec<Field>,
        /// Whether they are wrapped in an object.
        envelope: bool,
    },
    /// Fields as a struct, whose schema is that of the record's parts.
    Row {
        /// The fields to include.
        fields: Vec<Field>,
        /// Whether they are wrapped in a struct.
        envelope: bool,
    },
}

/// The schemas of a key and a value, and the row schema that is built from them.
type Row = (Option<Arc<Schema>>, Option<Arc<Schema>>, Arc<Schema>);

/// Caches the row schema for records that share their schemas.
#[derive(Debug, Default)]
pub struct Rows {
    last: Option<Row>,
}

impl Content {
    /// Whether files hold this part of a record.
    pub(crate) fn has(&self, field: Field) -> bool {
        match self {
            Self::Value => field == Field::Value,
            Self::Key => field == Field::Key,
            Self::Headers => field == Field::Headers,
            Self::Timestamp => field == Field::Timestamp,
            Self::Line { fields, .. } | Self::Document { fields, .. } | Self::Row { fields, .. } => {
                fields.contains(&field)
            }
        }
    }

    /// Whether a record can be written only with the schema of its value, which a tombstone lacks.
    pub(crate) fn needs_value_schema(&self) -> bool {
        matches!(self, Self::Row { .. }) && self.has(Field::Value)
    }

    /// Extracts this content from a record.
    pub fn of(&self, record: &SinkRecord, rows: &mut Rows) -> Result<Datum> {
        Ok(match self {
            Self::Value => (record.value_schema.clone(), record.value.clone()),
            Self::Key => (record.key_schema.clone(), record.key.clone()),
            Self::Headers => stored_headers(&record.headers),
            Self::Timestamp => (None, Value::Int64(record.timestamp)),
            Self::Line { fields, base64 } => (None, Value::Bytes(line(fields, *base64, record)?)),
            Self::Document { fields, envelope: false } => match fields.first() {
                Some(Field::Value) => (record.value_schema.clone(), record.value.clone()),
                Some(field) => (None, part(*field, record)),
                None => (None, Value::Null),
            },
            Self::Document { fields, .. } => {
                let entry = |field: &Field| (Value::String(Str::from_static(field.name())), part(*field, record));
                (None, Value::Map(fields.iter().map(entry).collect()))
            }
            Self::Row { fields, envelope } => row(fields, *envelope, record, rows)?,
        })
    }
}

/// A part of a record for a document, with timestamps in ISO 8601 and headers as a list.
fn part(field: Field, record: &SinkRecord) -> Value {
    match field {
        Field::Key => record.key.clone(),
        Field::Value => record.value.clone(),
        Field::Offset => Value::Int64(record.offset),
        Field::Timestamp => Value::string(instant(record.timestamp)),
        Field::Headers => {
            let entry = |name: &'static str, value| (Value::String(Str::from_static(name)), value);
            let header = |header: &levada_connector_api::Header| {
                Value::Map(vec![entry("key", Value::String(header.key.clone())), entry("value", header.value.clone())])
            };
            Value::Array(record.headers.iter().map(header).collect())
        }
    }
}

/// Formats `2020-01-01T00:00:01Z`, with milliseconds if they are not zero.
fn instant(millis: i64) -> String {
    static PATTERNS: LazyLock<[Option<DatePattern>; 2]> = LazyLock::new(|| {
        ["yyyy-MM-dd'T'HH:mm:ss'Z'", "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'"].map(|text| DatePattern::parse(text).ok())
    });
    let [whole, fraction] = &*PATTERNS;
    let pattern = if millis % 1000 == 0 { whole } else { fraction };
    pattern.as_ref().map(|pattern| pattern.format(millis, 0)).unwrap_or_default()
}

fn line(fields: &[Field], base64: bool, record: &SinkRecord) -> Result<Bytes> {
    let mut line = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        if index > 0 {
            line.push(b',');
        }
        match field {
            Field::Offset => line.extend_from_slice(record.offset.to_string().as_bytes()),
            Field::Timestamp => line.extend_from_slice(instant(record.timestamp).as_bytes()),
            Field::Key => encoded(record.key_schema.as_deref(), &record.key, true, &mut line)?,
            Field::Value => encoded(record.value_schema.as_deref(), &record.value, base64, &mut line)?,
            Field::Headers => {
                for (index, header) in record.headers.iter().enumerate() {
                    if index > 0 {
                        line.push(b';');
                    }
                    line.extend_from_slice(BASE64_STANDARD.encode(header.key.as_bytes()).as_bytes());
                    line.push(b':');
                    encoded(header.schema.as_deref(), &header.value, true, &mut line)?;
                }
            }
        }
    }
    Ok(line.into())
}

/// Appends bytes and strings unchanged, and other values as JSON.
fn encoded(schema: Option<&Schema>, value: &Value, base64: bool, line: &mut Vec<u8>) -> Result<()> {
    let mut json = Vec::new();
    let bytes: &[u8] = match value {
        Value::Null => return Ok(()),
        Value::Bytes(bytes) => bytes,
        Value::String(text) => text.as_bytes(),
        other => {
            write_json(schema, other, DecimalFormat::default(), &mut json)?;
            &json
        }
    };
    if base64 {
        line.extend_from_slice(BASE64_STANDARD.encode(bytes).as_bytes());
    } else {
        line.extend_from_slice(bytes);
    }
    Ok(())
}

fn row(fields: &[Field], envelope: bool, record: &SinkRecord, rows: &mut Rows) -> Result<Datum> {
    if !envelope && matches!((fields, &record.value), ([Field::Value], Value::Struct(_))) {
        return Ok((record.value_schema.clone(), record.value.clone()));
    }
    let same = |one: &Option<Arc<Schema>>, other: &Option<Arc<Schema>>| match (one, other) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other),
        (None, None) => true,
        _ => false,
    };
    let known =
        rows.last.as_ref().filter(|(key, value, _)| same(key, &record.key_schema) && same(value, &record.value_schema));
    let schema = match known {
        Some((.., schema)) => Arc::clone(schema),
        None => {
            let named = fields.iter().map(|field| Ok((field.name(), schema_of(*field, record)?)));
            let schema = Schema::structure(named.collect::<Result<Vec<_>>>()?);
            let schema = Arc::new(schema.named("io.aiven.connector_records"));
            rows.last = Some((record.key_schema.clone(), record.value_schema.clone(), Arc::clone(&schema)));
            schema
        }
    };
    let value = |field: &Field| match field {
        Field::Timestamp => Value::Int64(record.timestamp),
        Field::Headers => {
            let entry = |header: &levada_connector_api::Header| {
                (Value::String(header.key.clone()), Value::String(header_text(header)))
            };
            Value::Map(record.headers.iter().map(entry).collect())
        }
        other => part(*other, record),
    };
    Ok((Some(Arc::clone(&schema)), Value::structure(schema, fields.iter().map(value).collect())))
}

fn schema_of(field: Field, record: &SinkRecord) -> Result<Arc<Schema>> {
    let plain = |kind| Arc::new(Schema::new(kind));
    let given = |schema: &Option<Arc<Schema>>, converter: &str| {
        schema.clone().ok_or_else(|| {
            FormatError::record(format!(
                "the record's {} has no schema, which this format needs; use a {converter} that gives one",
                field.name()
            ))
        })
    };
    match field {
        Field::Key if record.key_schema.is_none() && record.key.is_null() => {
            Ok(Arc::new(Schema::new(SchemaType::String).optional()))
        }
        Field::Key => given(&record.key_schema, "key.converter"),
        // A converter gives a tombstone no schema, so another one would not help.
        Field::Value if record.value_schema.is_none() && record.value.is_null() => Err(FormatError::record(
            "it is a tombstone (a record with a null value), which has no schema for this format; drop tombstones with the \
             transform io.confluent.connect.transforms.TombstoneHandler and behavior=ignore, or keep them with \
             format.output.type=jsonl",
        )),
        Field::Value => given(&record.value_schema, "value.converter"),
        Field::Offset | Field::Timestamp => Ok(plain(SchemaType::Int64)),
        Field::Headers => Ok(Arc::new(Schema::map(plain(SchemaType::String), plain(SchemaType::String)))),
    }
}
