//! Evaluates a filter expression over a record, for the web UI's search and for `levada consume`. Pure.

use levada_converters::display::Selection;
use levada_expressions::{Condition, ExpressionError, Part, RecordView};
use levada_kafka_wire::records::{Record, RecordHeader};
use serde_json::Value as Json;

/// A condition, with the members of keys and values that it reads. Only those are built for a record.
#[derive(Clone, Debug)]
pub struct RecordFilter {
    condition: Condition,
    key: Option<Selection>,
    value: Option<Selection>,
}

impl RecordFilter {
    /// Compiles a CEL condition. This blocks, usually for some milliseconds.
    pub fn compile(source: &str) -> Result<Self, ExpressionError> {
        let condition = Condition::compile(source)?;
        let key = Selection::of_paths(&condition.paths(Part::Key));
        let value = Selection::of_paths(&condition.paths(Part::Value));

        Ok(Self { condition, key, value })
    }

    /// Whether the condition is true for a record. `key` and `value` return at least the selected members, or `None` for a
    /// null. Each is called only if the condition reads it.
    pub fn matches(
        &self,
        topic: &str,
        partition: i32,
        record: &Record,
        key: impl FnOnce(&Selection) -> Option<Json>,
        value: impl FnOnce(&Selection) -> Option<Json>,
    ) -> Result<bool, ExpressionError> {
        let header = |header: &RecordHeader| {
            let value = header.value.as_deref().map(String::from_utf8_lossy);
            (String::from_utf8_lossy(&header.key).into_owned(), Json::from(value))
        };

        self.condition.matches(&RecordView {
            topic,
            partition: Some(partition),
            timestamp: Some(record.timestamp).filter(|millis| *millis >= 0),
            key: &self.key.as_ref().and_then(key).unwrap_or_default(),
            value: &self.value.as_ref().and_then(value).unwrap_or_default(),
            headers: &record.headers.iter().map(header).collect::<Vec<_>>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::Format;
    use bytes::Bytes;
    use serde_json::json;

    fn evaluate(source: &str, value: impl FnOnce(&Selection) -> Option<Json>) -> Result<bool, String> {
        let record = Record { offset: 0, timestamp: 0, key: None, value: None, headers: Vec::new() };
        let key = |_: &Selection| Some(json!({ "id": 2 }));
        RecordFilter::compile(source).unwrap().matches("t", 0, &record, key, value).map_err(|error| error.to_string())
    }

    /// One event as plain JSON, and with its schema.
    fn events() -> [Bytes; 2] {
        let text = json!({ "type": "string" });
        let columns = json!([
            { "field": "id", "type": "int32" },
            { "field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" } },
            { "field": "tags", "type": "array", "items": text },
            { "field": "labels", "type": "map", "keys": text, "values": text },
        ]);
        let row = |name| json!({ "field": name, "type": "struct", "optional": true, "fields": columns });
        let schema =
            json!({ "type": "struct", "fields": [row("before"), row("after"), { "field": "op", "type": "string" }] });

        let after = json!({ "id": 2, "price": 19.95, "tags": ["id"], "labels": { "a": "x", "b": "y" } });
        let payload = json!({ "before": null, "after": after, "op": "c" });
        [payload.to_string().into(), json!({ "schema": schema, "payload": payload }).to_string().into()]
    }

    #[test]
    fn omitted_members_change_neither_a_result_nor_an_error() {
        let format = Format::default();
        let decoder = format.decoder("t");

        for (source, expected) in [
            ("value.after.price == 19.95 && value.op == 'c'", Some(true)),
            ("value['after'].id == key.id", Some(true)),
            ("has(value.after.id) && !has(value.after.name) && !has(value.before.id)", Some(true)),
            ("value.?after.?id.orValue(0) == 2", Some(true)),
            ("value.after.id == 2 && size(value.after) == 4 && 'op' in value", Some(true)),
            ("value.after[value.after.tags[0]] == 2", Some(true)),
            ("value.after.labels.b == 'y'", Some(true)),
            ("value.after.labels.all(name, value.after.labels[name] == 'x')", Some(false)),
            ("(key.id == 2 ? value.after : value.before).price > 19", Some(true)),
            ("cel.bind(row, value.after, row.id == 2)", Some(true)),
            ("value.before.id == 2", None),
            ("value.after.name == 2", None),
            ("value.after.price.value == 2", None),
            ("value.after.tags.id == 2", None),
        ] {
            for event in events() {
                let content = decoder.content(&event);
                let result = evaluate(source, |selection| Some(content.operand(selection)));

                assert_eq!(result, evaluate(source, |_| Some(content.operand(&Selection::All))), "{source}");
                assert_eq!(result.ok(), expected, "{source}");
            }
        }
    }

    #[test]
    fn builds_only_what_the_condition_reads() {
        let format = Format::default();
        let decoder = format.decoder("t");
        let filter = RecordFilter::compile("value.after.id < 0 || has(value.op)").unwrap();
        assert_eq!(filter.key, None);

        for event in events() {
            let operand = decoder.content(&event).operand(filter.value.as_ref().unwrap());
            assert_eq!(operand, json!({ "after": { "id": 2 }, "op": "c" }));
        }
    }
}
