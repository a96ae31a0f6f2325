//! Refuses a value whose bytes would mean another amount under the Avro schema: another scale, or another unit of time.

use crate::{FormatError, Result};
use levada_connector_api::{Schema, SchemaType, logical};

/// Checks the value's schema `own` against `wanted`, which is the Avro type as a Connect schema.
pub(super) fn check(own: &Schema, wanted: &Schema) -> Result<()> {
    let (found, expected) = match (unit(own), unit(wanted)) {
        (Some(found), Some(expected)) if found != expected => (found, expected),
        (None, Some(expected)) if own.kind == SchemaType::String && is_decimal(wanted) => ("text".to_owned(), expected),
        _ => return Ok(()),
    };
    Err(FormatError::record(format!(
        "the record has {found}, and the Avro schema wants {expected}; register a schema with the record's type"
    )))
}

/// Whether values are the unscaled bytes of a decimal number.
pub(super) fn is_decimal(schema: &Schema) -> bool {
    schema.kind == SchemaType::Bytes && schema.name.as_deref() == Some(logical::DECIMAL)
}

fn unit(schema: &Schema) -> Option<String> {
    if is_decimal(schema) {
        return Some(format!("a Decimal of scale {}", schema.scale().unwrap_or(0)));
    }
    let unit = match schema.name.as_deref()? {
        logical::DATE | "io.debezium.time.Date" => "days",
        logical::TIME | logical::TIMESTAMP | "io.debezium.time.Time" | "io.debezium.time.Timestamp" => "milliseconds",
        "io.debezium.time.MicroTime" | "io.debezium.time.MicroTimestamp" => "microseconds",
        "io.debezium.time.NanoTime" | "io.debezium.time.NanoTimestamp" => "nanoseconds",
        _ => return None,
    };
    Some(unit.to_owned())
}
