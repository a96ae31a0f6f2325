//! Derived schemas, and their notation for Connect's JSON and for Avro.

use super::connect_json::DECIMAL;
use serde_json::{Map, Value, json};

/// The digits of a decimal column.
const PRECISION: u32 = 38;

/// The names and types of a struct's fields.
pub(super) type Fields = Vec<(&'static str, Type)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Boolean,
    Int32,
    Int64,
    Float32,
    Float64,
    String,
    Timestamp,
    Decimal { scale: usize },
    Optional(Box<Type>),
    Array(Box<Type>),
    Struct { name: String, fields: Fields },
}

impl Type {
    pub(super) fn optional(self) -> Self {
        if matches!(self, Self::Optional(_)) { self } else { Self::Optional(Box::new(self)) }
    }

    /// Whether the JSON has this type. A `serde` type can write something other than it reads.
    pub(super) fn accepts(&self, json: &Value) -> bool {
        match self {
            Self::Boolean => json.is_boolean(),
            Self::Int32 => json.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            Self::Int64 | Self::Timestamp => json.is_i64(),
            Self::Float32 | Self::Float64 => json.is_number(),
            Self::String | Self::Decimal { .. } => json.is_string(),
            Self::Optional(inner) => json.is_null() || inner.accepts(json),
            Self::Array(item) => json.as_array().is_some_and(|items| items.iter().all(|json| item.accepts(json))),
            Self::Struct { fields, .. } => json.as_object().is_some_and(|members| misfit(fields, members).is_none()),
        }
    }

    pub(super) fn to_connect(&self) -> Value {
        let with = |mut schema: Value, key: &str, value: Value| {
            schema[key] = value;
            schema
        };

        match self {
            Self::Boolean => json!({"type": "boolean"}),
            Self::Int32 => json!({"type": "int32"}),
            Self::Int64 => json!({"type": "int64"}),
            Self::Float32 => json!({"type": "float"}),
            Self::Float64 => json!({"type": "double"}),
            Self::String => json!({"type": "string"}),
            Self::Timestamp => {
                json!({"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp", "version": 1})
            }
            Self::Decimal { scale } => {
                let parameters =
                    json!({"scale": scale.to_string(), "connect.decimal.precision": PRECISION.to_string()});
                json!({"type": "bytes", "name": DECIMAL, "version": 1, "parameters": parameters})
            }
            Self::Optional(inner) => with(inner.to_connect(), "optional", json!(true)),
            Self::Array(items) => json!({"type": "array", "items": items.to_connect()}),
            Self::Struct { name, fields } => {
                let fields = fields.iter().map(|(name, field)| with(field.to_connect(), "field", json!(name)));
                json!({"type": "struct", "name": name, "fields": fields.collect::<Value>()})
            }
        }
    }

    /// `defined` collects the names of records, because Avro defines each only once.
    #[cfg(feature = "registry")]
    pub(super) fn to_avro(&self, defined: &mut Vec<String>) -> Value {
        match self {
            Self::Boolean => json!("boolean"),
            Self::Int32 => json!("int"),
            Self::Int64 => json!("long"),
            Self::Float32 => json!("float"),
            Self::Float64 => json!("double"),
            Self::String => json!("string"),
            Self::Timestamp => json!({"type": "long", "logicalType": "timestamp-millis"}),
            Self::Decimal { scale } => {
                json!({"type": "bytes", "logicalType": "decimal", "precision": PRECISION, "scale": scale})
            }
            Self::Optional(inner) => json!(["null", inner.to_avro(defined)]),
            Self::Array(items) => json!({"type": "array", "items": items.to_avro(defined)}),
            Self::Struct { name, .. } if defined.contains(name) => json!(name),
            Self::Struct { name, fields } => {
                defined.push(name.clone());
                let fields = fields.iter().map(|(name, field)| match field {
                    // With a default, the registry accepts a version that adds the field.
                    Self::Optional(_) => json!({"name": name, "type": field.to_avro(defined), "default": null}),
                    _ => json!({"name": name, "type": field.to_avro(defined)}),
                });
                json!({"type": "record", "name": name, "fields": fields.collect::<Value>()})
            }
        }
    }
}

/// The name of a member that is unknown, missing or of another type.
pub(super) fn misfit<'a>(fields: &Fields, members: &'a Map<String, Value>) -> Option<&'a str> {
    if let Some(unknown) = members.keys().find(|member| fields.iter().all(|(name, _)| name != member)) {
        return Some(unknown);
    }

    let wrong = fields.iter().find(|(name, field)| !field.accepts(members.get(*name).unwrap_or(&Value::Null)));
    wrong.map(|(name, _)| *name)
}
