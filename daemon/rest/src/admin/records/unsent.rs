//! Finds the columns of a change event that the database did not send, and that hold only a stand-in. Pure.

use levada_connector_api::{Header, Schema, Struct, Value};
use levada_formats::unavailable::{self, Placeholder};
use levada_kafka_wire::records::RecordHeader;
use serde_json::Value as Json;
use std::sync::LazyLock;

static PLACEHOLDER: LazyLock<Placeholder> = LazyLock::new(Placeholder::default);

/// Those columns, each with the member of the event that has its row.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct UnsentColumns(Vec<(&'static str, String)>);

impl UnsentColumns {
    /// `key` returns the record's key, which only a delete needs.
    pub(super) fn of<'a>(event: &Value, key: impl FnOnce() -> Option<&'a Value>, headers: &[RecordHeader]) -> Self {
        let Value::Struct(event) = event else { return Self::default() };
        let Some(Value::Struct(source)) = member(event, "source") else { return Self::default() };
        let mut columns = Vec::new();

        let listed = listed_columns(headers);
        for side in ["before", "after"] {
            let Some(Value::Struct(row)) = member(event, side) else { continue };
            for (name, _, value) in cells(row) {
                if PLACEHOLDER.is(value) || (side == "after" && listed.iter().any(|listed| listed == name)) {
                    columns.push((side, name.to_owned()));
                }
            }
        }

        if has_text(event, "op", "d")
            && has_text(source, "connector", "postgresql")
            && let Some(Value::Struct(before)) = member(event, "before")
            && let Some(Value::Struct(key)) = key()
        {
            columns.extend(outside_identity(before, key).into_iter().map(|name| ("before", name.to_owned())));
        }
        Self(columns)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The readable `event` without these columns.
    pub(super) fn removed_from(&self, mut event: Json) -> Json {
        for (side, name) in &self.0 {
            if let Some(Json::Object(row)) = event.get_mut(side) {
                row.shift_remove(name);
            }
        }
        event
    }

    /// Gives an `edited` event the stand-ins of the `original` again, where the user has added no value.
    pub(super) fn restore(&self, edited: &mut Json, original: &Json) {
        for (side, name) in &self.0 {
            if let Some(Json::Object(row)) = edited.get_mut(side) {
                row.entry(name).or_insert_with(|| original[side][name].clone());
            }
        }
    }
}

fn member<'a>(row: &'a Struct, name: &str) -> Option<&'a Value> {
    row.values.get(row.schema.field(name)?.0)
}

fn has_text(row: &Struct, name: &str, wanted: &str) -> bool {
    matches!(member(row, name), Some(Value::String(text)) if text.as_str() == wanted)
}

fn cells(row: &Struct) -> impl Iterator<Item = (&str, &Schema, &Value)> {
    row.schema.fields.iter().zip(&row.values).map(|(field, value)| (field.name.as_str(), &*field.schema, value))
}

/// The columns whose types cannot hold the placeholder.
fn listed_columns(headers: &[RecordHeader]) -> Vec<String> {
    let found = headers.iter().find(|header| *header.key == *unavailable::HEADER.as_bytes());
    let Some(text) = found.and_then(|header| header.value.as_deref()) else { return Vec::new() };

    let value = Value::string(String::from_utf8_lossy(text).into_owned());
    let header = [Header { key: unavailable::HEADER.into(), schema: None, value }];
    unavailable::listed_fields(&header).into_iter().map(str::to_owned).collect()
}

/// Without `REPLICA IDENTITY FULL`, PostgreSQL sends only the key of a deleted row. No event names the identity, but any
/// real value outside the key shows that the whole row was sent.
fn outside_identity<'a>(before: &'a Struct, key: &Struct) -> Vec<&'a str> {
    let others = || cells(before).filter(|(name, ..)| key.schema.field(name).is_none());

    if others().all(|(_, schema, value)| is_stand_in(value, schema)) {
        others().map(|(name, ..)| name).collect()
    } else {
        Vec::new()
    }
}

/// A field that cannot be null gets its default, or the zero of its type.
fn is_stand_in(value: &Value, schema: &Schema) -> bool {
    value.is_null() || (!schema.optional && (schema.default.as_ref() == Some(value) || is_zero(value)))
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Boolean(false) | Value::Int8(0) | Value::Int16(0) | Value::Int32(0) | Value::Int64(0) => {
            true
        }
        Value::Float32(number) => number.to_bits() == 0,
        Value::Float64(number) => number.to_bits() == 0,
        Value::String(text) => {
            let text = text.as_str();
            text.is_empty() || text.starts_with("1970-01-01T00:00:00") || text.starts_with("00:00:00")
        }
        Value::Bytes(bytes) => bytes.iter().all(|byte| *byte == 0),
        Value::Array(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
        Value::Struct(parts) => parts.values.iter().all(is_zero),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::Format;
    use serde_json::json;

    fn typed(fields: Json, payload: Json) -> Value {
        let envelope = json!({ "schema": { "type": "struct", "fields": fields }, "payload": payload });
        Format::default().decoder("t").content(&envelope.to_string().into()).typed_value().unwrap().clone()
    }

    fn unsent(connector: &str, op: &str, side: &str, row: Json) -> Vec<String> {
        let text = |name| json!({ "field": name, "type": "string", "optional": true });
        let id = json!({ "field": "id", "type": "int32" });
        let columns = json!([id, text("note"), { "field": "stock", "type": "int32" }]);
        let fields = json!([
            { "field": side, "type": "struct", "fields": columns },
            { "field": "source", "type": "struct", "fields": [text("connector")] },
            text("op"),
        ]);

        let event = typed(fields, json!({ side: row, "source": { "connector": connector }, "op": op }));
        let key = typed(json!([id]), json!({ "id": 1 }));
        UnsentColumns::of(&event, || Some(&key), &[]).0.into_iter().map(|(_, name)| name).collect()
    }

    #[test]
    fn only_stand_ins_are_unsent() {
        let empty = json!({ "id": 1, "note": null, "stock": 0 });
        assert_eq!(unsent("postgresql", "d", "before", empty.clone()), ["note", "stock"]);

        assert!(unsent("postgresql", "d", "before", json!({ "id": 1, "note": null, "stock": 3 })).is_empty());
        assert!(unsent("postgresql", "u", "before", empty.clone()).is_empty());
        assert!(unsent("mariadb", "d", "before", empty).is_empty());

        let toasted = json!({ "id": 1, "note": "__debezium_unavailable_value", "stock": 0 });
        assert_eq!(unsent("postgresql", "u", "after", toasted), ["note"]);
    }
}
