//! Recognizes Debezium's change events, and the values that they omit.

use levada_connector_api::{Schema, SchemaType, SinkRecord};
pub use levada_formats::unavailable::{HEADER as UNSENT, Placeholder};
use levada_table_format::records::Description;
pub use levada_table_format::records::{ELEMENTS_TEXT_OF, EVENT_FIELD_NAME, TEXT_OF};

/// The schema parameter with a column's name in the database. It survives adjustments for Avro, and renames by transforms.
pub const COLUMN_NAME: &str = "__debezium.source.column.name";

/// Whether values of a schema are Debezium's change events.
pub fn is_envelope(schema: &Schema) -> bool {
    let named = schema.name.as_deref().is_some_and(|name| name.ends_with(".Envelope") || name == "Envelope");
    schema.kind == SchemaType::Struct
        && schema.field("op").is_some_and(|(_, field)| field.schema.kind == SchemaType::String)
        && (named || (schema.field("after").is_some() && schema.field("source").is_some()))
}

/// Whether a schema is that of Debezium's metadata records, which hold no rows.
pub fn is_about_capture(schema: &Schema) -> bool {
    let Some(name) = schema.name.as_deref() else { return false };
    let known = ["Heartbeat", "TransactionMetadataValue", "SchemaChangeValue", "MessageValue"];
    known.iter().any(|known| name.ends_with(known)) && name.contains("io.debezium")
}

/// The names of the fields that the CDC source did not receive and that hold no placeholder.
pub fn unsent(record: &SinkRecord) -> Vec<&str> {
    levada_formats::unavailable::listed_fields(&record.headers)
}

/// Whether a value that looks like the placeholder is one, in a row with this schema. In a mirror it is data, because [`unsent`]
/// lists all such fields. This may parse JSON, so compare the value first.
pub fn has_placeholders(row: Option<&Schema>) -> bool {
    row.and_then(Description::of).and_then(Result::ok).is_none_or(|description| description.family.is_none())
}
