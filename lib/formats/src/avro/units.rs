//! Rejects a value whose meaning would change under the Avro schema, because of a different scale or time unit.

use super::{LOGICAL_TYPE, node::Node};
use crate::{FormatError, Result};
use levada_connector_api::{Schema, SchemaType, logical};

/// Checks the value's schema `own` against the Avro type `avro`.
pub(super) fn check(own: &Schema, avro: &Node) -> Result<()> {
    let wanted = &*avro.schema;
    let (found, expected) = match (unit(own), unit(wanted)) {
        (Some(found), Some(expected)) if found != expected => (found, expected),
        (None, Some(expected)) if own.kind == SchemaType::String && is_decimal(wanted) => ("text".to_owned(), expected),
        _ => return Ok(()),
    };
    Err(FormatError::record(format!(
        "the record has {found}, and the Avro schema wants {expected}; register a schema with the record's type"
    )))
}

/// The unit of time of an Avro logical type. Avro ignores a logical type on another type than its own.
pub(super) fn of_logical_type(logical: &str, kind: SchemaType) -> Option<&'static str> {
    Some(match (logical, kind) {
        ("date", SchemaType::Int32) => "days",
        ("time-millis", SchemaType::Int32) | ("timestamp-millis" | "local-timestamp-millis", SchemaType::Int64) => {
            "milliseconds"
        }
        ("time-micros" | "timestamp-micros" | "local-timestamp-micros", SchemaType::Int64) => "microseconds",
        ("timestamp-nanos" | "local-timestamp-nanos", SchemaType::Int64) => "nanoseconds",
        _ => return None,
    })
}

/// Whether values are the unscaled bytes of a decimal number.
pub(super) fn is_decimal(schema: &Schema) -> bool {
    schema.kind == SchemaType::Bytes && schema.name.as_deref() == Some(logical::DECIMAL)
}

fn unit(schema: &Schema) -> Option<String> {
    if is_decimal(schema) {
        return Some(format!("a Decimal of scale {}", schema.scale().unwrap_or(0)));
    }
    let is_time_of_day = schema.name.as_deref().is_some_and(|name| name.ends_with("Time"))
        || schema.parameters.get(LOGICAL_TYPE).is_some_and(|logical| logical.starts_with("time-"));
    time_unit(schema).map(|unit| if is_time_of_day { format!("{unit} since midnight") } else { unit.to_owned() })
}

/// The unit in which a date, time or timestamp is counted, by its Connect, Debezium or Avro logical type.
pub fn time_unit(schema: &Schema) -> Option<&'static str> {
    let unit = match schema.name.as_deref().unwrap_or_default() {
        logical::DATE | "io.debezium.time.Date" => "days",
        logical::TIME | logical::TIMESTAMP | "io.debezium.time.Time" | "io.debezium.time.Timestamp" => "milliseconds",
        "io.debezium.time.MicroTime" | "io.debezium.time.MicroTimestamp" => "microseconds",
        "io.debezium.time.NanoTime" | "io.debezium.time.NanoTimestamp" => "nanoseconds",
        _ => of_logical_type(schema.parameters.get(LOGICAL_TYPE)?, schema.kind)?,
    };
    Some(unit)
}
