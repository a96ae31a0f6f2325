//! Values that a CDC source did not receive, such as a TOAST value that an update did not change.
//!
//! Such a field holds a placeholder, or is listed in a header if its type cannot hold one, and sinks leave its column
//! untouched. No transform may treat it as data: its result is marked as unavailable too, or the record fails.

use crate::{ConnectRecord, Part, values::member};
use levada_connector_api::{Config, ConnectorError, Header, Result, Schema, SchemaType, Str, Value};
pub(crate) use levada_expressions::unavailable::{REMEDY, is_blank, listed};
use levada_formats::unavailable::HEADER;
pub(crate) use levada_formats::unavailable::Placeholder;
use std::sync::Arc;

/// The key of a connector that its transforms and predicates inherit.
const KEY: &str = "unavailable.value.placeholder";

/// The keys of a transform or predicate, with the placeholder of its connector.
pub(crate) fn inherit(mut own: Config, connector: &Config) -> Config {
    own.extend(connector.get(KEY).map(|placeholder| (KEY.to_owned(), placeholder.clone())));
    own
}

/// The placeholder in the result of [`inherit`].
pub(crate) fn placeholder(config: &Config) -> Arc<Placeholder> {
    Arc::new(config.get(KEY).filter(|text| !text.is_empty()).map(|text| Placeholder::new(text)).unwrap_or_default())
}

/// The error for a transform that needs the value of a field. An empty name stands for the whole key or value.
pub(crate) fn needed(name: &str) -> ConnectorError {
    let what = if name.is_empty() { "the value".to_owned() } else { format!("field {name}") };
    ConnectorError::data(format!("the transform needs {what}, but {REMEDY}"))
}

/// Fails if the field at `path` in the record's value is unavailable.
pub(crate) fn require<R: ConnectRecord>(record: &R, path: &[String], placeholder: &Placeholder) -> Result<()> {
    let name = path.last().map_or("", String::as_str);
    match path.iter().try_fold(record.part(Part::Value).1, |parent, name| Some(member(parent, name)?.1)) {
        Some(value) if placeholder.is(value) || listed(record).contains(&name) => Err(needed(name)),
        _ => Ok(()),
    }
}

/// Replaces the header's list of fields.
pub(crate) fn set_listed<R: ConnectRecord>(record: &mut R, names: Vec<String>) {
    record.headers_mut().to_mut().retain(|header| header.key != *HEADER);
    if !names.is_empty() {
        let schema = Some(Arc::new(Schema::array(Arc::new(Schema::new(SchemaType::String)))));
        let value = Value::Array(names.into_iter().map(Value::string).collect());
        record.headers_mut().push(Header { key: Str::from_static(HEADER), schema, value });
    }
}

/// Replaces each listed name with the names that the field has after a transform.
pub(crate) fn rename_listed<R: ConnectRecord>(record: &mut R, rename: impl Fn(&str) -> Vec<String>) {
    let old = listed(record);
    if !old.is_empty() {
        let new = old.into_iter().flat_map(rename).collect();
        set_listed(record, new);
    }
}

/// The unavailable value of a type: the placeholder, or null for a field that must then be listed.
pub(crate) fn stand_in(kind: Option<SchemaType>, placeholder: &Placeholder) -> Value {
    if kind == Some(SchemaType::String) { Value::String(placeholder.text.clone()) } else { Value::Null }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        chain,
        testing::{config, payload, record, transform},
    };
    use levada_connector_api::SourceRecord;
    use serde_json::json;

    const MARK: &str = "__debezium_unavailable_value";

    /// An updated row whose `body`, `blob` and `scores` are unavailable.
    fn row() -> SourceRecord {
        let field = |name: &str, kind: &str| json!({"field": name, "type": kind, "optional": true});
        let scores = json!({"field": "scores", "type": "array", "optional": true, "items": {"type": "double"}});
        let fields = [field("state", "string"), field("body", "string"), field("blob", "bytes"), scores];
        let values = json!({"state": "done", "body": MARK, "blob": "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="});
        let mut row = record(&json!({"schema": {"type": "struct", "fields": fields}, "payload": values}));
        set_listed(&mut row, vec!["scores".to_owned()]);
        row
    }

    fn through(class: &str, keys: &[(&str, &str)]) -> Result<Option<SourceRecord>> {
        transform(class, keys).unwrap().apply(row())
    }

    #[test]
    fn a_result_of_an_unavailable_value_is_unavailable() {
        let hash = [("field.name", "body"), ("function", "md5")];
        for (class, keys, field, expected, names) in [
            ("CelSet", &[("fields.body", "value.body.upperAscii()")][..], "body", json!(MARK), "scores"),
            ("CelSet", &[("fields.n", "has(value.body) ? size(value.body) : 0")], "n", json!(null), "scores,n"),
            ("CelSet", &[("fields.n", "size(value.scores) + size(value['blob'])")], "n", json!(null), "scores,n"),
            ("CelSet", &[("fields.copy", "value.?body.orValue('')")], "copy", json!(MARK), "scores"),
            ("CelSet", &[("fields.known", "has(value.scores) && value.body != null")], "known", json!(true), "scores"),
            ("CelSet", &[("fields.scores", "[1.5]")], "scores", json!([1.5]), ""),
            ("io.aiven.kafka.connect.transforms.Hash$Value", &hash, "body", json!(MARK), "scores"),
            ("Cast$Value", &[("spec", "blob:string")], "blob", json!(MARK), "scores"),
            ("Cast$Value", &[("spec", "body:boolean")], "body", json!(null), "scores,body"),
            ("ReplaceField$Value", &[("renames", "scores:points")], "points", json!(null), "points"),
            ("CopyValue", &[("source.field", "scores"), ("target.field", "b")], "b", json!(null), "scores,b"),
        ] {
            let output = through(class, keys).unwrap().unwrap();
            let values: serde_json::Value = serde_json::from_str(&payload(&output)).unwrap();
            assert_eq!((values.get(field), listed(&output).join(",")), (Some(&expected), names.to_owned()), "{keys:?}");
        }
        let nested = through("HoistField$Value", &[("field", "after")]).unwrap().unwrap();
        let flat = transform("Flatten$Value", &[]).unwrap().apply(nested).unwrap().unwrap();
        assert_eq!(listed(&flat), ["after.scores"]);
        let shape = json!({"field": "shape", "type": "struct", "optional": true, "fields": [{"field": "wkb", "type": "bytes"}]});
        let fields = [shape, json!({"field": "shape_id", "type": "int32", "optional": true})];
        let mut row = record(&json!({"schema": {"type": "struct", "fields": fields}, "payload": {}}));
        set_listed(&mut row, vec!["shape".to_owned()]);
        let flat = transform("Flatten$Value", &[("delimiter", "_")]).unwrap().apply(row).unwrap().unwrap();
        assert_eq!(listed(&flat), ["shape_wkb"]);
    }

    #[test]
    fn a_decision_on_an_unavailable_value_fails_the_record() {
        let path = |condition| [("filter.condition", condition), ("filter.type", "include")];
        for (class, keys) in [
            ("CelSet", &[("fields.text", "value.state + value.body")][..]),
            ("CelFilter", &[("condition", "value.body.contains('a')")]),
            ("CelSet", &[("fields.both", "[value.state, value.body]")]),
            ("CelFilter", &[("condition", "value.body == 'a'")]),
            ("CelFilter", &[("condition", "value.body.matches('a')")]),
            ("CelFilter", &[("condition", "value.scores.exists(score, score > 1)")]),
            ("CelRoute", &[("topic", "value.body")]),
            ("io.debezium.transforms.Filter", &[("language", "jsr223.groovy"), ("condition", "value.body > 'a'")]),
            ("io.confluent.connect.transforms.Filter$Value", &path("$[?(@.body =~ /a.*/)]")),
            ("io.confluent.connect.transforms.Filter$Value", &path("$[?(@.body > 'a')]")),
            ("io.confluent.connect.transforms.ExtractTopic$Value", &[("field", "body")]),
            ("io.aiven.kafka.connect.transforms.ExtractTopic$Value", &[("field.name", "body")]),
            (
                "io.aiven.kafka.connect.transforms.FilterByFieldValue$Value",
                &[("field.name", "body"), ("field.value", "a")],
            ),
            ("ValueToKey", &[("fields", "state,body")]),
            ("ExtractField$Value", &[("field", "scores")]),
        ] {
            let error = through(class, keys).unwrap_err();
            assert!(error.message.contains("REPLICA IDENTITY FULL"), "{keys:?}: {error}");
        }
        let test = format!("value.body == '{MARK}' || value.body.contains('a')");
        assert!(through("CelFilter", &[("condition", &test)]).unwrap().is_some());
    }

    #[test]
    fn the_connectors_placeholder_applies() {
        let keys = [
            (KEY, "?"),
            ("transforms", "t"),
            ("transforms.t.type", "CelSet"),
            ("transforms.t.fields.a", "value.a + '!'"),
        ];
        let mut set = chain::<SourceRecord>(&config(&keys)).unwrap().remove(0);
        let mut output = |text: &str| payload(&set.apply(record(&json!({"a": text}))).unwrap().unwrap());
        assert_eq!([output("?"), output("b")], [r#"{"a":"?"}"#, r#"{"a":"b!"}"#]);
    }

    #[test]
    fn an_unavailable_column_of_a_change_event_is_unchanged_and_selects_no_partition() {
        let row =
            |name: &str| json!({"field": name, "type": "struct", "fields": [{"field": "body", "type": "string"}]});
        let fields = [row("before"), row("after"), json!({"field": "op", "type": "string"})];
        let event = record(&json!({
            "schema": {"type": "struct", "name": "a.Envelope", "fields": fields},
            "payload": {"before": {"body": ""}, "after": {"body": MARK}, "op": "u"},
        }));
        let mut changed = transform("ExtractChangedRecordState", &[("header.changed.name", "changed")]).unwrap();
        assert_eq!(changed.apply(event.clone()).unwrap().unwrap().headers[0].value, Value::Array(Vec::new()));
        let keys = [("partition.payload.fields", "change.body"), ("partition.topic.num", "2")];
        let error = transform("PartitionRouting", &keys).unwrap().apply(event).unwrap_err();
        assert!(error.message.contains("field body"), "{error}");
    }
}
