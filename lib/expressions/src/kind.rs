//! The CEL type that a Connect schema stands for, and the schemas of declared types.

use crate::decimal::MAX_DIGITS;
use levada_connector_api::{Schema, SchemaType, logical};
use levada_formats::time_type::{Encoding, Origin, TimeType};

/// The type of a value in an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `bool`.
    Bool,
    /// `int`.
    Int,
    /// `double`.
    Double,
    /// A decimal with its scale, unless each value has its own.
    Decimal(Option<i32>),
    /// `string`.
    String,
    /// `bytes`.
    Bytes,
    /// A timestamp or a date.
    Timestamp(Encoding),
    /// A duration, or a time of day as the time since midnight.
    Duration(Encoding),
    /// `list`.
    List,
    /// A map or a struct.
    Map,
}

impl Kind {
    pub(crate) fn of(schema: &Schema) -> Self {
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
    pub(crate) fn logical(schema: &Schema) -> Option<Self> {
        Some(match schema.name.as_deref()? {
            logical::DECIMAL => Self::Decimal(Some(schema.scale()?)),
            "io.debezium.data.VariableScaleDecimal" => Self::Decimal(None),
            // Expressions may rely on the integer or the string of any other type, and convert it with a function.
            _ => match TimeType::by_name(schema)
                .filter(|(_, origin)| matches!(origin, Origin::Connect | Origin::Debezium | Origin::Parquet))?
                .0
            {
                TimeType::Date(encoding @ Encoding::Days)
                | TimeType::Timestamp(encoding @ (Encoding::Count(_) | Encoding::Iso), _) => Self::Timestamp(encoding),
                TimeType::Time(encoding @ Encoding::Count(_), _)
                | TimeType::Duration(encoding @ Encoding::Count(_)) => Self::Duration(encoding),
                TimeType::Date(_)
                | TimeType::Time(..)
                | TimeType::Timestamp(..)
                | TimeType::Duration(_)
                | TimeType::Year => return None,
            },
        })
    }

    pub(crate) fn name(self) -> &'static str {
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

/// A schema of a logical type, version 1 as all of Connect's own.
pub fn logical_schema(kind: SchemaType, name: &str, optional: bool) -> Schema {
    Schema { version: Some(1), optional, ..Schema::new(kind).named(name) }
}

pub(crate) fn decimal_schema(scale: i32) -> Schema {
    let mut schema = logical_schema(SchemaType::Bytes, logical::DECIMAL, true);
    schema.parameters.insert("scale".to_owned(), scale.to_string());
    schema
}

pub(crate) fn timestamp_schema() -> Schema {
    logical_schema(SchemaType::Int64, logical::TIMESTAMP, true)
}

/// The optional schema of a declared type, such as `int32` or `decimal(2)`.
pub fn declared_schema(name: &str) -> Option<Schema> {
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
