//! Classifies a record as a row, a deletion, a truncation, or nothing to write.

use super::{Dialect, Settings};
use levada_connector_api::{Schema, SinkRecord, Struct, Value};
use levada_connector_support::change_events::{has_placeholders, is_about_capture, is_envelope};
use levada_table_format::records::{RefillMark, announced_schema};
use std::sync::Arc;

pub use levada_connector_support::change_events::{Placeholder, UNSENT, unsent};

/// The schema name of a row that was inferred from plain JSON. It is no envelope, whatever its fields are called.
pub(super) const INFERRED_ROW: &str = "levada.sink.InferredRow";

pub(super) fn is_inferred_row(schema: &Schema) -> bool {
    schema.name.as_deref() == Some(INFERRED_ROW)
}

/// The change that a record represents.
#[derive(Debug)]
pub enum Change<'a> {
    /// A row with these fields.
    Row(&'a Struct),
    /// A string value, which goes to the configured column.
    Text,
    /// The deletion of the row with the record's key.
    Delete,
    /// The deletion of all rows.
    Truncate,
    /// Nothing to write.
    Skip,
}

/// Whether a value of `row` stands for one that the source did not receive.
#[inline]
pub fn is_placeholder(placeholder: &Placeholder, value: &Value, row: Option<&Struct>) -> bool {
    placeholder.is(value) && has_placeholders(row.map(|row| &*row.schema))
}

/// Whether it is a CloudEvents envelope, judging by the required attributes.
fn is_cloud_event(schema: &Schema) -> bool {
    ["specversion", "id", "source", "type"].iter().all(|name| schema.field(name).is_some())
}

fn field<'a>(value: &'a Struct, name: &str) -> Option<&'a Value> {
    value.schema.field(name).and_then(|(at, _)| value.values.get(at))
}

/// The row schema within a value schema. For change events it is the schema of `after`.
pub fn row_schema(schema: &Arc<Schema>) -> &Arc<Schema> {
    if is_envelope(schema)
        && !is_inferred_row(schema)
        && let Some((_, after)) = schema.field("after")
    {
        return &after.schema;
    }
    schema
}

/// The row that a change event removes from a mirrored table without a key: `before` of an update or a deletion.
pub fn removed_row(record: &SinkRecord) -> Result<Option<&Struct>, String> {
    let value = match &record.value {
        Value::Struct(value) if is_envelope(&value.schema) => value,
        _ => {
            return Err(
                "a table without a key needs whole change events; remove the transform that flattens them".to_owned()
            );
        }
    };
    match (field(value, "op"), field(value, "before")) {
        (Some(Value::String(operation)), _) if !matches!(operation.as_str(), "u" | "d") => Ok(None),
        (_, Some(Value::Struct(before))) => Ok(Some(before)),
        _ => Err("the change event has no `before`, and its table has no key; set REPLICA IDENTITY FULL in the source"
            .to_owned()),
    }
}

/// The change that a record represents, or the reason to reject the record.
pub fn change<'a>(record: &'a SinkRecord, settings: &Settings) -> Result<Change<'a>, String> {
    match (&record.value, record.value_schema.as_deref()) {
        // The announcement of a change log has a key, which deletes nothing.
        (Value::Null, _) if announced_schema(&record.headers).is_some() => Ok(Change::Skip),
        (Value::Null, _) if settings.mirror.is_some() && record.key.is_null() => Ok(Change::Skip),
        // A tombstone does not identify its table, so it is skipped. The preceding delete event has already deleted the
        // row.
        (Value::Null, _) if settings.naming.by_record() && settings.mirror.is_none() => Ok(Change::Skip),
        (Value::Null, _) => deletion(settings, "a null value"),
        (Value::Struct(row), Some(schema)) if is_inferred_row(schema) => Ok(Change::Row(row)),
        (_, Some(schema)) if is_about_capture(schema) => Ok(Change::Skip),
        (Value::Struct(value), Some(schema)) if is_envelope(schema) => match envelope(value, settings)? {
            Change::Truncate if is_deferred(record, settings) => Ok(Change::Skip),
            change => Ok(change),
        },
        (Value::Struct(_), Some(schema)) if is_cloud_event(schema) => {
            Err("it is a CloudEvent, whose envelope is not taken apart here; leave CloudEventsConverter out at the \
                 source, or convert its data to a row with transforms"
                .to_owned())
        }
        (Value::Struct(value), _) => Ok(Change::Row(value)),
        (Value::String(_), Some(_)) if settings.text_column.is_some() => Ok(Change::Text),
        (_, Some(_)) => Err("the value is not a struct: only fields with names have columns to go to; the HoistField \
                             transform makes a struct of a single value"
            .to_owned()),
        (_, None) => Err("the value has no schema, so the types of its fields are not known; use a converter with \
                          schemas (JsonConverter with schemas.enable=true), or set preset=json or \
                          schemaless.schema.infer=true"
            .to_owned()),
    }
}

/// Whether a truncation takes effect only at the end of its refill.
fn is_deferred(truncation: &SinkRecord, settings: &Settings) -> bool {
    settings.keeps_rows_in_refills() && RefillMark::of(&truncation.headers) == Some(RefillMark::Begin)
}

fn deletion<'a>(settings: &Settings, what: &str) -> Result<Change<'a>, String> {
    if settings.delete {
        return Ok(Change::Delete);
    }
    // Debezium's sink skips the record. The other dialects reject it, so that a deletion is not silently ignored.
    if settings.dialect == Dialect::Debezium {
        return Ok(Change::Skip);
    }
    Err(format!(
        "{what} asks for a deletion; set delete.enabled=true with pk.mode=record_key, or drop such records by a transform"
    ))
}

fn envelope<'a>(value: &'a Struct, settings: &Settings) -> Result<Change<'a>, String> {
    let Some(Value::String(operation)) = field(value, "op") else {
        return Err("the change event has no `op`".to_owned());
    };
    match operation.as_str() {
        "d" => deletion(settings, "an event of a deletion"),
        "t" if settings.truncate => Ok(Change::Truncate),
        "t" if settings.dialect == Dialect::Debezium => Ok(Change::Skip),
        "t" => Err("a truncate event is rejected: the table would keep rows that its source no longer has; drop such \
                    events by a transform"
            .to_owned()),
        "m" => Ok(Change::Skip),
        "c" | "r" | "u" => match field(value, "after") {
            Some(Value::Struct(after)) => Ok(Change::Row(after)),
            _ => Err("the change event has no `after`".to_owned()),
        },
        other => Err(format!("the change event's `op` is {other:?}, which is not known")),
    }
}

/// Whether a record empties its table.
pub(super) fn is_truncation(record: &SinkRecord, settings: &Settings) -> bool {
    record.key.is_null() && matches!(change(record, settings), Ok(Change::Truncate))
}
