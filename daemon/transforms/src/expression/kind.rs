//! The CEL type that a Connect schema stands for, and the schemas of declared types.

use super::decimal::MAX_DIGITS;
use crate::schemas::logical as logical_schema;
use levada_connector_api::{Schema, SchemaType, logical};

/// How a schema encodes a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Days,
    Millis,
    Micros,
    Nanos,
    /// An ISO 8601 string.
    Iso,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Bool,
    Int,
    Double,
    /// With its scale, unless each value has its own.
    Decimal(Option<i32>),
    String,
    Bytes,
    Timestamp(Unit),
    /// Also a time of day, as the time since midnight.
    Duration(Unit),
    List,
    Map,
}

impl Kind {
    pub(super) fn of(schema: &Schema) -> Self {
        Self::logical(schema).unwrap_or(match schema.kind {
            SchemaType::Boolean => Self::Bool,
            SchemaType::Int8 | SchemaType::Int16 | SchemaType::Int32 | SchemaType::Int64 => Self::Int,
            SchemaType::Float32 | SchemaType::Float64 => Self::Double,
            SchemaType::String => Self::String,
            SchemaType::Bytes => Self::Bytes,
            SchemaType::Array => Self::List,
            SchemaType::Map | SchemaType::Struct => Self::Map,
        })
    }

    /// The kind of a logical type of Connect or Debezium.
    pub(super) fn logical(schema: &Schema) -> Option<Self> {
        Some(match schema.name.as_deref()? {
            logical::DECIMAL => Self::Decimal(Some(schema.scale()?)),
            logical::TIMESTAMP => Self::Timestamp(Unit::Millis),
            logical::DATE => Self::Timestamp(Unit::Days),
            logical::TIME => Self::Duration(Unit::Millis),
            "io.debezium.data.VariableScaleDecimal" => Self::Decimal(None),
            name => match name.strip_prefix("io.debezium.time.")? {
                "Date" => Self::Timestamp(Unit::Days),
                "Timestamp" => Self::Timestamp(Unit::Millis),
                "MicroTimestamp" => Self::Timestamp(Unit::Micros),
                "NanoTimestamp" => Self::Timestamp(Unit::Nanos),
                "ZonedTimestamp" | "IsoTimestamp" => Self::Timestamp(Unit::Iso),
                "Time" => Self::Duration(Unit::Millis),
                "MicroTime" | "MicroDuration" => Self::Duration(Unit::Micros),
                "NanoTime" | "NanoDuration" => Self::Duration(Unit::Nanos),
                _ => return None,
            },
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Double => "double",
            Self::Decimal(_) => "decimal",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Timestamp(_) => "timestamp",
            Self::Duration(_) => "duration",
            Self::List => "list",
            Self::Map => "map",
        }
    }
}

pub(super) fn decimal_schema(scale: i32) -> Schema {
    let mut schema = logical_schema(SchemaType::Bytes, logical::DECIMAL, true);
    schema.parameters.insert("scale".to_owned(), scale.to_string());
    schema
}

pub(super) fn timestamp_schema() -> Schema {
    logical_schema(SchemaType::Int64, logical::TIMESTAMP, true)
}

/// The optional schema of a declared type, such as `int32` or `decimal(2)`.
pub(crate) fn declared_schema(name: &str) -> Option<Schema> {
    let kind = match name {
        "boolean" => SchemaType::Boolean,
        "int8" => SchemaType::Int8,
        "int16" => SchemaType::Int16,
        "int32" => SchemaType::Int32,
        "int64" => SchemaType::Int64,
        "float32" => SchemaType::Float32,
        "float64" => SchemaType::Float64,
        "string" => SchemaType::String,
        "bytes" => SchemaType::Bytes,
        "timestamp" => return Some(timestamp_schema()),
        "date" => return Some(logical_schema(SchemaType::Int32, logical::DATE, true)),
        _ => {
            let scale: u32 = name.strip_prefix("decimal(")?.strip_suffix(')')?.trim().parse().ok()?;
            return (scale <= MAX_DIGITS).then(|| decimal_schema(scale as i32));
        }
    };
    Some(Schema::new(kind).optional())
}
