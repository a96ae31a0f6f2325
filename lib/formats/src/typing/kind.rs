//! The types of inferred columns, and their Connect schemas.

use crate::{Clock, NativeType, TimeUnit, embedded_json};
use levada_connector_api::{Schema, SchemaType, logical};
use serde::{Deserialize, Serialize};

/// The schema name of [`Kind::Instant`]. Neither Connect nor Debezium has an instant in microseconds.
pub const INSTANT: &str = "levada.sink.MicroInstant";
pub(super) const LOCAL_TIMESTAMP: &str = "io.debezium.time.MicroTimestamp";
pub(super) const TIME: &str = "io.debezium.time.MicroTime";

/// The digits of a [`Kind::Decimal`].
pub(super) const DECIMAL_DIGITS: u8 = 38;
/// The scale of a new column for a dictionary's decimals. It leaves room for every 64-bit integer.
pub const WIDE_SCALE: u8 = 18;

/// The type of a column that has no parts. Its serialized form is stored in targets and offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// True or false.
    Boolean,
    /// A 64-bit integer.
    Integer,
    /// A 64-bit float.
    Double,
    /// A decimal of up to 38 digits, with this scale.
    Decimal(u8),
    /// A number of any size, for a database that has such a type. Its values are strings.
    Numeric,
    /// A string.
    Text,
    /// Days since 1970.
    Date,
    /// Microseconds since midnight.
    Time,
    /// Microseconds since 1970, in an unknown time zone.
    LocalTimestamp,
    /// Microseconds since 1970 in UTC.
    Instant,
    /// Any value, as JSON text.
    Json,
}

/// What follows a field's name and `__` in the name of a second column. A decimal's scale follows in turn.
const SUFFIXES: [(Kind, &str); 11] = [
    (Kind::Boolean, "boolean"),
    (Kind::Integer, "integer"),
    (Kind::Double, "double"),
    (Kind::Decimal(0), "decimal"),
    (Kind::Numeric, "numeric"),
    (Kind::Text, "text"),
    (Kind::Date, "date"),
    (Kind::Time, "time"),
    (Kind::LocalTimestamp, "timestamp"),
    (Kind::Instant, "timestamptz"),
    (Kind::Json, "json"),
];

impl Kind {
    /// The optional schema of its values.
    pub fn schema(self) -> Schema {
        let schema = match self {
            Self::Boolean => Schema::new(SchemaType::Boolean),
            Self::Integer => Schema::new(SchemaType::Int64),
            Self::Double => Schema::new(SchemaType::Float64),
            Self::Decimal(scale) => {
                let mut schema = Schema { version: Some(1), ..Schema::new(SchemaType::Bytes).named(logical::DECIMAL) };
                schema.parameters.insert("scale".to_owned(), scale.to_string());
                schema.parameters.insert("connect.decimal.precision".to_owned(), DECIMAL_DIGITS.to_string());
                schema
            }
            Self::Numeric | Self::Text => Schema::new(SchemaType::String),
            Self::Date => Schema { version: Some(1), ..NativeType::Date.schema().named(logical::DATE) },
            Self::Time => NativeType::Time(TimeUnit::Micros, Clock::Local).schema().named(TIME),
            Self::LocalTimestamp => {
                NativeType::Timestamp(TimeUnit::Micros, Clock::Local).schema().named(LOCAL_TIMESTAMP)
            }
            Self::Instant => NativeType::Timestamp(TimeUnit::Micros, Clock::Utc).schema().named(INSTANT),
            Self::Json => embedded_json::schema(),
        };
        schema.optional()
    }

    /// The inverse of [`Self::schema`]. `None` for any other type.
    pub fn of(schema: &Schema) -> Option<Self> {
        // Debezium's own times can be infinite, and an unnamed schema with parameters can be one of Avro's times.
        let is_own_time = || NativeType::of(schema).is_some();
        Some(match (schema.kind, schema.name.as_deref()) {
            (_, None) if !schema.parameters.is_empty() => return None,
            (SchemaType::Boolean, None) => Self::Boolean,
            (SchemaType::Int64, None) => Self::Integer,
            (SchemaType::Float64, None) => Self::Double,
            (SchemaType::String, None) => Self::Text,
            (SchemaType::String, _) if embedded_json::is_nested(schema) => Self::Json,
            (SchemaType::Bytes, Some(logical::DECIMAL)) => {
                Self::Decimal(u8::try_from(schema.scale()?).ok().filter(|scale| *scale <= DECIMAL_DIGITS)?)
            }
            (SchemaType::Int32, Some(logical::DATE)) if is_own_time() => Self::Date,
            (SchemaType::Int64, Some(TIME)) if is_own_time() => Self::Time,
            (SchemaType::Int64, Some(LOCAL_TIMESTAMP)) if is_own_time() => Self::LocalTimestamp,
            // The instants of a Parquet file have a version, and can be infinite too.
            (SchemaType::Int64, Some(INSTANT)) if schema.version.is_none() => Self::Instant,
            _ => return None,
        })
    }

    /// The name of a second column of this kind for `field`.
    pub fn second_column(self, field: &str) -> String {
        if let Self::Decimal(scale) = self {
            return format!("{field}__decimal{scale}");
        }
        let suffix = SUFFIXES.iter().find(|(kind, _)| *kind == self).map_or("", |(_, suffix)| suffix);
        format!("{field}__{suffix}")
    }
}

/// The field whose second column has this name.
pub fn field_of_second_column(name: &str) -> Option<&str> {
    let (field, suffix) = name.rsplit_once("__")?;
    let suffix = suffix.trim_end_matches(|letter: char| letter.is_ascii_digit());
    (!field.is_empty() && SUFFIXES.iter().any(|(_, known)| *known == suffix)).then_some(field)
}

/// Whether a schema is that of a flat row whose fields all have a [`Kind`], as the rows of imported files are.
pub fn is_flat_row(schema: &Schema) -> bool {
    schema.kind == SchemaType::Struct && schema.fields.iter().all(|field| Kind::of(&field.schema).is_some())
}
