//! Recognizes change events. Heartbeats, transaction events and records without a schema are not change events.

use crate::{ConnectRecord, Part, values::get};
use levada_connector_api::{Struct, Value};
use std::sync::Arc;

/// The suffix of an envelope's schema name.
pub(crate) const ENVELOPE: &str = ".Envelope";

/// The value of a record, if it is a change event.
pub(super) fn envelope<R: ConnectRecord>(record: &R) -> Option<&Struct> {
    match record.part(Part::Value) {
        (Some(schema), Value::Struct(value)) if schema.name.as_deref()?.ends_with(ENVELOPE) => Some(value),
        _ => None,
    }
}

/// The `op` of a record, if it is a change event.
pub(crate) fn operation<R: ConnectRecord>(record: &R) -> Option<&str> {
    string(envelope(record)?, "op")
}

/// As [`envelope`], for a change.
pub(super) fn envelope_mut<R: ConnectRecord>(record: &mut R) -> Option<&mut Struct> {
    envelope(record)?;
    struct_mut(record.part_mut(Part::Value).1)
}

pub(super) fn struct_mut(value: &mut Value) -> Option<&mut Struct> {
    if let Value::Struct(fields) = value { Some(Arc::make_mut(fields)) } else { None }
}

/// A field that is a struct and not null, such as `after`.
pub(super) fn nested<'a>(parent: &'a Struct, name: &str) -> Option<&'a Struct> {
    if let (_, Value::Struct(fields)) = get(parent, name)? { Some(fields) } else { None }
}

/// A field that is a string and not null, such as `op`.
pub(super) fn string<'a>(parent: &'a Struct, name: &str) -> Option<&'a str> {
    if let (_, Value::String(text)) = get(parent, name)? { Some(text) } else { None }
}
