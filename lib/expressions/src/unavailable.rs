//! How a record marks the values that a CDC source did not receive, which no expression may treat as data.

use crate::ConnectRecord;
use levada_connector_api::Value;
use levada_formats::unavailable::listed_fields;

/// The end of each error about an unavailable value.
pub const REMEDY: &str = "the source did not receive it, because the update did not change this large (TOAST) \
    value; set REPLICA IDENTITY FULL on the table, or use the source's reselect post-processor";

/// The fields that the record's header lists as unavailable.
pub fn listed<R: ConnectRecord>(record: &R) -> Vec<&str> {
    listed_fields(record.headers())
}

/// Whether a value could stand in for a listed field.
pub fn is_blank(value: &Value) -> bool {
    value.is_null() || matches!(value, Value::Array(items) if items.is_empty())
}
