//! Tells the values of an old row from the fillers that stand in for values that the source did not send. Pure.
//!
//! Without `REPLICA IDENTITY FULL`, PostgreSQL sends only the key of a deleted row. Debezium's `before` then has null in
//! the other columns, or, if they are required, their default or the zero of their type. Nothing marks these values.

use crate::{
    datum::{Datum, field_values},
    event::Event,
};
use levada_connector_api::block::ValueRef;

/// Whether `value`, a column of the event's old row that is not in the record key, is certainly the row's own.
pub(super) fn is_carried(event: &Event<'_>, old: Datum<'_>, value: Datum<'_>) -> bool {
    let key = event.key();
    // A source table without a key has no partial old rows.
    if key.value.is_null() {
        return true;
    }
    if !event.is_envelope {
        // A flattened row does not name its source, and may have added fields. Only a default that has survived in its
        // schema shows that the converter keeps them, so that a column's default can be recognized.
        let has_default = |(_, other): (&str, Datum<'_>)| {
            other.schema.and_then(|schema| schema.default.as_ref()).is_some_and(|default| !default.is_null())
        };
        return old.members().any(has_default) && !may_be_filler(value);
    }
    let source = Datum::new(event.source(), None);
    if matches!(source.member("connector").map(|it| it.value), Some(ValueRef::String("postgresql"))) {
        // Debezium gives `source.snapshot` a default. If that is missing, the converter has dropped those of the columns
        // too, as Protobuf and JSON without a schema do.
        let has_defaults = source.member("snapshot").and_then(|it| it.schema).is_some_and(|it| it.default.is_some());
        // The other columns prove nothing, because `REPLICA IDENTITY USING INDEX` sends some of them.
        return has_defaults && !may_be_filler(value);
    }
    // One real value outside the key shows that the row is whole.
    let is_real = |(name, other): (&str, Datum<'_>)| key.member(name).is_none() && !may_be_filler(other);
    !may_be_filler(value) || (key.is_object() && old.members().any(is_real))
}

fn may_be_filler(datum: Datum<'_>) -> bool {
    let default = datum.schema.and_then(|schema| schema.default.as_ref());
    default.is_some_and(|default| *default == datum.value.to_value()) || is_zero(datum.value)
}

fn is_zero(value: ValueRef<'_>) -> bool {
    match value {
        ValueRef::Null
        | ValueRef::Boolean(false)
        | ValueRef::Int8(0)
        | ValueRef::Int16(0)
        | ValueRef::Int32(0)
        | ValueRef::Int64(0) => true,
        ValueRef::Float32(number) => number == 0.0,
        ValueRef::Float64(number) => number == 0.0,
        // An empty string or document, or a zero as a number, UUID, time, interval or base64.
        ValueRef::String(text) => {
            let rest = text.strip_prefix("1970-01-01").unwrap_or(text);
            rest.bytes().all(|byte| b"0:.+- {}[]".contains(&byte))
                || matches!(rest, "AA==" | "PT0S")
                || (rest.contains('0') && rest.bytes().all(|byte| b"0:.+-TZPYMDHS".contains(&byte)))
        }
        ValueRef::Bytes(bytes) => bytes.iter().all(|byte| *byte == 0),
        ValueRef::Array(items) => items.is_empty(),
        ValueRef::Map(entries) => entries.iter().all(|(_, value)| is_zero(value.into())),
        ValueRef::Struct(structure) => field_values(structure).all(is_zero),
        _ => false,
    }
}
