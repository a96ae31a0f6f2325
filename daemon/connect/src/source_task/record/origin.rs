//! Says where a record comes from. Its key and value are the user's data, and no error message shows them.

use crate::task::{EventSource, member};
use levada_connector_api::{
    Checkpoint, Value,
    packed::{Part, PolledRecord},
};
use serde_json::{Map, Value as Json};

/// The members of a change event's `source` that locate it in the database's log.
const LOG_POSITION: [&str; 6] = ["lsn", "txId", "gtid", "file", "pos", "row"];
/// The members of a source partition that name a file, an object or a table. Others, such as a URL, may hold secrets.
const PARTITION_NAMES: [&str; 6] = ["filename", "file", "path", "bucket", "key", "table"];

/// Describes a record with this `value`. `later` has the checkpoints of its poll that follow it.
pub(super) fn describe(topic: &str, value: &Value, later: &[Checkpoint]) -> String {
    let origin = of_event(value).or_else(|| of_checkpoints(later)).unwrap_or_default();
    format!("a record for topic {topic}{origin}")
}

/// Whether a record is an insert, an update or a delete. Unlike the rows of a snapshot, those cannot be read again.
pub(super) fn is_change(record: &PolledRecord) -> bool {
    match record {
        PolledRecord::Plain(record) => is_change_event(&record.value),
        PolledRecord::Packed(template, row) => {
            let Part::Struct(schema, parts) = &template.value else { return false };
            let operation = schema.field("op").and_then(|(index, _)| parts.get(index));
            operation.is_some_and(|part| changes_row(&part.value(row)))
        }
    }
}

/// As [`is_change`], for a record's value.
pub(super) fn is_change_event(value: &Value) -> bool {
    member(value, "op").is_some_and(changes_row)
}

fn changes_row(operation: &Value) -> bool {
    matches!(operation, Value::String(code) if matches!(code.as_str(), "c" | "u" | "d"))
}

/// The table and the log position of an event in Debezium's envelope.
fn of_event(value: &Value) -> Option<String> {
    let source = EventSource::of(value)?;
    let table = source.table()?;
    if source.text("snapshot").is_some_and(|mark| mark != "false") {
        return Some(format!(" from the snapshot of table {table}"));
    }
    let position: Vec<_> =
        LOG_POSITION.iter().filter_map(|name| Some(format!("{name}={}", source.text(name)?))).collect();
    Some(format!(" from table {table} at {}", position.join(", ")))
}

/// The first offset that covers a record. Only its numbers are shown, because its strings may be keys or tokens.
fn of_checkpoints(later: &[Checkpoint]) -> Option<String> {
    // Several checkpoints at one place end with that of the records.
    let first = later.first()?;
    let Checkpoint { partition, offset, .. } = later.iter().take_while(|next| next.after == first.after).last()?;
    let names = partition.iter().filter(|(name, _)| PARTITION_NAMES.contains(&name.as_str()));
    let members = names.chain(offset.iter().filter(|(_, value)| value.is_number()));
    let members: Map<_, _> = members.map(|(name, value)| (name.clone(), value.clone())).collect();
    (!members.is_empty()).then(|| format!(" before the source position {}", Json::Object(members)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::with_table;
    use levada_connector_api::{ConnectorError, Schema, SchemaType};
    use serde_json::json;
    use std::sync::Arc;

    fn structure(members: &[(&str, Value)]) -> Value {
        let fields = members.iter().map(|(name, _)| (*name, Arc::new(Schema::new(SchemaType::String))));
        Value::structure(Arc::new(Schema::structure(fields)), members.iter().map(|(_, value)| value.clone()).collect())
    }

    #[test]
    fn a_change_event_is_named_by_its_table_and_its_place_in_the_log() {
        let event = |snapshot: &'static str| {
            let texts =
                [("connector", "mysql"), ("snapshot", snapshot), ("db", "shop"), ("table", "t"), ("file", "log.1")];
            let mut source = texts.map(|(name, text)| (name, Value::string(text))).to_vec();
            source.extend([("gtid", Value::Null), ("pos", Value::Int64(7)), ("query", Value::string("private"))]);
            describe("p", &structure(&[("after", Value::string("private")), ("source", structure(&source))]), &[])
        };
        assert_eq!(event("false"), "a record for topic p from table shop.t at file=log.1, pos=7");
        assert_eq!(event("last"), "a record for topic p from the snapshot of table shop.t");
    }

    #[test]
    fn the_error_of_a_transform_names_the_table() {
        let texts = [("connector", "postgresql"), ("db", "shop"), ("schema", "public"), ("table", "a b")];
        let event = structure(&[("source", structure(&texts.map(|(name, text)| (name, Value::string(text)))))]);
        let message =
            |value: &Value| with_table(ConnectorError::data("no field"), EventSource::of(value).as_ref()).message;

        assert_eq!(message(&event), "a transform has failed for table public.a b: no field");
        assert_eq!(message(&Value::Null), "no field");
    }

    #[test]
    fn another_record_is_named_by_the_numbers_of_the_next_offset() {
        let map = |value: Json| value.as_object().unwrap().clone();
        let partition = Arc::new(map(json!({ "filename": "a.txt", "url": "private" })));
        let at = |after: usize| {
            Checkpoint::new(after, Arc::clone(&partition), map(json!({ "position": after, "cursor": "private" })))
        };
        let value = Value::string("private");
        assert_eq!(
            describe("p", &value, &[at(3), at(9)]),
            r#"a record for topic p before the source position {"filename":"a.txt","position":3}"#
        );
        assert_eq!(describe("p", &value, &[]), "a record for topic p");
    }
}
