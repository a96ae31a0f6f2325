//! Avro with field ids: schemas and values for writing, and access by id to what any engine wrote.

use crate::{Error, Result, Type, literal};
use bytes::Bytes;
use levada_connector_api::Value;
use levada_formats::{
    ReadLimits, RecordReader,
    avro::{AvroCodec, AvroReader, container_file, encode},
};
use serde_json::{Value as Json, json};
use std::{collections::HashMap, fmt::Write, io};

pub(super) fn required(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

pub(super) fn optional(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

pub(super) fn record(name: &str, fields: Vec<Json>) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn list(element_id: i32, items: impl Into<Json>) -> Json {
    json!({"type": "array", "items": items.into(), "element-id": element_id})
}

/// A map from field ids, which Avro's own maps cannot have as keys.
pub(super) fn id_map(key_id: i32, value_id: i32, values: &str) -> Json {
    let entry = record(
        &format!("k{key_id}_v{value_id}"),
        vec![required(key_id, "key", "int"), required(value_id, "value", values)],
    );
    json!({"type": "array", "items": entry, "logicalType": "map"})
}

/// The Avro type of the partition field `id`.
pub(super) fn primitive(id: i32, kind: &Type) -> Option<Json> {
    let name = format!("fixed_{id}");
    Some(match kind {
        Type::Boolean | Type::Int | Type::Long | Type::Float | Type::Double | Type::String => kind.to_string().into(),
        Type::Binary => "bytes".into(),
        Type::Date => json!({"type": "int", "logicalType": "date"}),
        Type::Time => json!({"type": "long", "logicalType": "time-micros"}),
        Type::Timestamp | Type::Timestamptz => {
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": *kind == Type::Timestamptz})
        }
        Type::Uuid => json!({"type": "fixed", "name": name, "size": 16, "logicalType": "uuid"}),
        Type::Fixed(length) => json!({"type": "fixed", "name": name, "size": length}),
        Type::Decimal { precision, scale } => json!({
            "type": "fixed", "name": name, "size": literal::decimal_length(*precision),
            "logicalType": "decimal", "precision": precision, "scale": scale,
        }),
        _ => return None,
    })
}

/// Escapes what Avro does not allow in a name, as Java does.
pub(super) fn valid_name(name: &str) -> String {
    let mut valid = String::new();
    if name.chars().next().is_none_or(|first| first.is_ascii_digit()) {
        valid.push('_');
    }
    for character in name.chars() {
        if character.is_ascii_alphanumeric() || character == '_' {
            valid.push(character);
        } else {
            let _ = write!(valid, "_x{:X}", u32::from(character));
        }
    }
    valid
}

/// Records in Avro's binary form.
#[derive(Default)]
pub(super) struct Encoder(pub Vec<u8>);

impl Encoder {
    pub(super) fn long(&mut self, number: i64) {
        encode::long(number, &mut self.0);
    }

    pub(super) fn bytes(&mut self, bytes: impl AsRef<[u8]>) {
        encode::bytes(bytes.as_ref(), &mut self.0);
    }

    pub(super) fn boolean(&mut self, flag: bool) {
        self.0.push(u8::from(flag));
    }

    pub(super) fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.long(i64::from(value.is_some()));
        if let Some(value) = value {
            write(self, value);
        }
    }

    pub(super) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        encode::block(items.len(), &mut self.0);
        for item in items {
            write(self, item);
        }
        self.long(0);
    }

    /// Null if there are no items.
    pub(super) fn optional_list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.optional((!items.is_empty()).then_some(items), |out, items| out.list(items, write));
    }

    /// An optional value that is canonical for `kind`.
    pub(super) fn partition_value(&mut self, kind: &Type, value: &Value) {
        self.optional((!value.is_null()).then_some(value), |out, value| match (kind, value) {
            (_, Value::Int32(number)) => out.long(i64::from(*number)),
            (_, Value::Int64(number)) => out.long(*number),
            (Type::Decimal { precision, .. }, Value::Bytes(bytes)) => {
                let wide = literal::unscaled(bytes).unwrap_or_default().to_be_bytes();
                out.0.extend_from_slice(&wide[16 - literal::decimal_length(*precision)..]);
            }
            (Type::String | Type::Binary, _) => out.bytes(literal::to_bytes(value)),
            _ => out.0.extend_from_slice(&literal::to_bytes(value)),
        });
    }

    /// The container file of the `count` records.
    pub(super) fn into_file(self, schema: &Json, header: &[(&str, &str)], count: usize) -> Result<Bytes> {
        let file = container_file(&schema.to_string(), header, AvroCodec::Deflate, count, &self.0);
        file.map(Bytes::from).map_err(|cause| Error::Invalid(format!("a manifest cannot be encoded: {cause}")))
    }
}

/// Where each field of a record type is, by field id.
#[derive(Default)]
struct Layout(HashMap<i32, (usize, Layout)>);

impl Layout {
    /// Looks through unions and arrays for a record.
    fn of(schema: &Json) -> Self {
        match (schema, &schema["fields"], &schema["items"]) {
            (Json::Array(branches), ..) => branches.iter().find(|it| it.is_object()).map(Self::of).unwrap_or_default(),
            (_, Json::Array(fields), _) => {
                let entry = |(index, field): (usize, &Json)| {
                    Some((field["field-id"].as_i64()? as i32, (index, Self::of(&field["type"]))))
                };
                Self(fields.iter().enumerate().filter_map(entry).collect())
            }
            (_, _, items @ Json::Object(_)) => Self::of(items),
            _ => Self::default(),
        }
    }
}

/// A decoded record. A field that is absent reads as null.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    location: &'a str,
    layout: &'a Layout,
    values: &'a [Value],
}

/// Decodes each record of a container file.
pub(super) fn read_file<T>(location: &str, content: Bytes, decode: impl Fn(Record<'_>) -> Result<T>) -> Result<Vec<T>> {
    let corrupt = |cause| Error::corrupt(location, cause);
    let mut reader =
        AvroReader::with_limits(Box::new(io::Cursor::new(content)), ReadLimits::default()).map_err(corrupt)?;
    let schema: Json = serde_json::from_str(reader.schema_text()).map_err(|cause| Error::corrupt(location, cause))?;
    let (layout, mut records) = (Layout::of(&schema), Vec::new());
    while let Some((_, value)) = reader.next().map_err(corrupt)? {
        let Value::Struct(record) = value else { return Err(Error::corrupt(location, "it does not contain records")) };
        records.push(decode(Record { location, layout: &layout, values: &record.values })?);
    }
    Ok(records)
}

pub(super) fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Int32(number) => Some(i64::from(*number)),
        Value::Int64(number) => Some(*number),
        _ => None,
    }
}

impl<'a> Record<'a> {
    pub(super) fn value(self, id: i32) -> Option<&'a Value> {
        self.values.get(self.layout.0.get(&id)?.0)
    }

    /// The error for a field that is required.
    pub(super) fn need<T>(self, name: &str, value: Option<T>) -> Result<T> {
        value.ok_or_else(|| Error::corrupt(self.location, format_args!("the field {name} is missing or not valid")))
    }

    pub(super) fn long(self, id: i32) -> Option<i64> {
        integer(self.value(id)?)
    }

    pub(super) fn count(self, id: i32) -> Option<u64> {
        self.long(id)?.try_into().ok()
    }

    pub(super) fn boolean(self, id: i32) -> Option<bool> {
        if let Value::Boolean(flag) = self.value(id)? { Some(*flag) } else { None }
    }

    pub(super) fn string(self, id: i32) -> Option<String> {
        if let Value::String(text) = self.value(id)? { Some(text.as_str().to_owned()) } else { None }
    }

    /// A copy, which does not keep the file's block in memory.
    pub(super) fn bytes(self, id: i32) -> Option<Bytes> {
        if let Value::Bytes(bytes) = self.value(id)? { Some(Bytes::copy_from_slice(bytes)) } else { None }
    }

    pub(super) fn items(self, id: i32) -> &'a [Value] {
        if let Some(Value::Array(items)) = self.value(id) { items } else { &[] }
    }

    fn nested(self, id: i32, value: &'a Value) -> Option<Self> {
        let Value::Struct(inner) = value else { return None };
        Some(Self { layout: &self.layout.0.get(&id)?.1, values: &inner.values, ..self })
    }

    pub(super) fn record(self, id: i32) -> Option<Self> {
        self.nested(id, self.value(id)?)
    }

    pub(super) fn records(self, id: i32) -> impl Iterator<Item = Self> {
        self.items(id).iter().filter_map(move |item| self.nested(id, item))
    }
}
