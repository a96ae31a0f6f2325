//! Iceberg's transforms, on sink records as in their usual place.

use crate::{
    chain,
    testing::{config, payload, record},
};
use levada_connector_api::{Result, Schema, SchemaType, SinkRecord, SourceRecord, TimestampType, Value, logical};
use serde_json::{Value as Json, json};
use std::sync::Arc;

fn sink_record(source: SourceRecord) -> SinkRecord {
    SinkRecord {
        topic: source.topic,
        partition: 2,
        offset: 7,
        key_schema: source.key_schema,
        key: source.key,
        value_schema: source.value_schema,
        value: source.value,
        timestamp: 99,
        timestamp_type: TimestampType::CreateTime,
        headers: source.headers,
        original_topic: None,
    }
}

fn apply(class: &str, keys: &[(&str, &str)], input: SourceRecord) -> Result<Option<SourceRecord>> {
    let mut all = config(&[("transforms", "t"), ("transforms.t.type", class)]);
    all.extend(keys.iter().map(|(key, value)| (format!("transforms.t.{key}"), (*value).to_owned())));
    let output = chain::<SinkRecord>(&all)?.remove(0).apply(sink_record(input))?;
    Ok(output.map(|sink| SourceRecord { value_schema: sink.value_schema, ..SourceRecord::new("out", sink.value) }))
}

fn output(class: &str, keys: &[(&str, &str)], input: SourceRecord) -> Json {
    serde_json::from_str(&payload(&apply(class, keys, input).unwrap().unwrap())).unwrap()
}

fn event(op: &str, before: Json, after: Json) -> Json {
    let source = json!({"db": "shop", "schema": "public", "table": "orders"});
    json!({"before": before, "after": after, "source": source, "op": op, "ts_ms": 1500})
}

fn with_schema(event: Json) -> SourceRecord {
    let row = |field: &str| {
        json!({"field": field, "type": "struct", "name": "orders.Value", "optional": true, "fields": [
            {"field": "id", "type": "int32"}, {"field": "note", "type": "string", "optional": true, "default": "none"}]})
    };
    let source = ["db", "schema", "table"].map(|name| json!({"field": name, "type": "string"}));
    let fields = json!([row("before"), row("after"), {"field": "source", "type": "struct", "fields": source},
        {"field": "op", "type": "string"}, {"field": "ts_ms", "type": "int64", "optional": true}]);
    let value = record(&json!({"schema": {"type": "struct", "fields": fields}, "payload": event}));
    SourceRecord { key_schema: Some(Arc::new(Schema::new(SchemaType::Int32))), key: Value::Int32(1), ..value }
}

#[test]
fn debezium_events_become_rows_with_metadata() {
    let (old, new) = (json!({"id": 1, "note": "old"}), json!({"id": 1, "note": null}));
    for (op, letter, note) in [("c", "I", None), ("r", "I", None), ("u", "U", None), ("d", "D", Some("old"))] {
        let event = event(op, old.clone(), new.clone());
        let mut cdc =
            json!({"op": letter, "ts": 1500, "offset": 7, "source": "public.orders", "target": "public.orders"});
        assert_eq!(output("DebeziumTransform", &[], record(&event)), json!({"id": 1, "note": note, "_cdc": cdc}));
        (cdc["key"], cdc["target"]) = (json!(1), json!("lake.public_orders"));
        let class = "io.tabular.iceberg.connect.transforms.DebeziumTransform";
        let typed = output(class, &[("cdc.target.pattern", "lake.{db}_{table}")], with_schema(event));
        assert_eq!(typed, json!({"id": 1, "note": note, "_cdc": cdc}));
    }
}

#[test]
fn a_debezium_row_keeps_its_schema_name_and_gets_a_timestamp() {
    let input = with_schema(event("c", Json::Null, json!({"id": 1})));
    let schema = apply("DebeziumTransform", &[], input).unwrap().unwrap().value_schema.unwrap();
    assert_eq!((schema.name.as_deref(), schema.optional), (Some("orders.Value"), false));
    let cdc = &schema.field("_cdc").unwrap().1.schema;
    assert_eq!(cdc.field("ts").unwrap().1.schema.name.as_deref(), Some(logical::TIMESTAMP));
}

#[test]
fn values_without_a_debezium_row_are_kept_dropped_or_rejected() {
    let debezium = |input| apply("DebeziumTransform", &[], input);
    assert!(debezium(SourceRecord::new("in", Value::Null)).unwrap().unwrap().value.is_null());
    let truncation = event("t", Json::Null, Json::Null);
    assert!(debezium(record(&truncation)).unwrap().is_none());
    assert!(debezium(with_schema(truncation)).unwrap_err().message.contains("no row in after"));
    assert!(debezium(record(&json!({"ts_ms": 1}))).unwrap_err().message.contains("it has no op"));
}

#[test]
fn dms_messages_become_rows_and_control_messages_are_dropped() {
    let metadata = json!({"operation": "delete", "timestamp": "2024", "schema-name": "s", "table-name": "t"});
    let row = output("DmsTransform", &[], record(&json!({"data": {"id": 1}, "metadata": metadata})));
    assert_eq!(row, json!({"id": 1, "_cdc": {"op": "D", "ts": "2024", "source": "s.t"}}));
    assert!(apply("DmsTransform", &[], record(&json!({"control": {}, "metadata": metadata}))).unwrap().is_none());
}

fn typed_row() -> SourceRecord {
    record(&json!({"schema": {"type": "struct", "fields": [{"field": "id", "type": "int32"}]}, "payload": {"id": 1}}))
}

#[test]
fn a_field_is_copied() {
    for input in [typed_row(), record(&json!({"id": 1}))] {
        let copied = output("CopyValue", &[("source.field", "id"), ("target.field", "copy")], input);
        assert_eq!(copied, json!({"id": 1, "copy": 1}));
    }
    let error = apply("CopyValue", &[("source.field", "x"), ("target.field", "y")], typed_row()).unwrap_err();
    assert!(error.message.contains("source.field"), "{error}");
}

#[test]
fn kafka_metadata_is_added_flat_or_nested() {
    for input in [typed_row(), record(&json!({"id": 1}))] {
        let flat = output("KafkaMetadataTransform", &[("field_name", "k")], input.clone());
        assert_eq!(flat, json!({"id": 1, "k_topic": "in", "k_partition": 2, "k_offset": 7, "k_timestamp": 99}));
        let nested = output("KafkaMetadataTransform", &[("nested", "true"), ("external_field", "site,eu")], input);
        let metadata = json!({"topic": "in", "partition": 2, "offset": 7, "timestamp": 99, "site": "eu"});
        assert_eq!(nested, json!({"id": 1, "_kafka_metadata": metadata}));
    }
    for wrong in ["site", "a,b,c", "topic,x"] {
        assert!(apply("KafkaMetadataTransform", &[("external_field", wrong)], typed_row()).is_err(), "{wrong}");
    }
}

#[test]
fn nested_json_objects_become_maps_of_strings() {
    let text = r#"{"n":1,"big":123456789012345678901234567890,"x":1.5,"none":null,"empty":[],"o":{"a":{"b":1},"s":"t"},
        "mixed":[1,"a",null],"rows":[{"a":1},{}],"grid":[[1],[2]],"ragged":[[1],["a"]]}"#;
    let input = || SourceRecord::new("in", Value::string(text));
    // The maps in an array have optional keys, as in Java, so the converter writes them as pairs.
    let expected = r#"{"n":1,"big":123456789012345678901234567890,"x":1.5,"o":{"a":"{\"b\":1}","s":"t"},
        "mixed":["1","a","null"],"rows":[[["a","1"]],[]],"grid":[[1],[2]],"ragged":[["1"],["a"]]}"#;
    assert_eq!(output("JsonToMapTransform", &[], input()), serde_json::from_str::<Json>(expected).unwrap());
    let root = output("JsonToMapTransform", &[("json.root", "true")], input());
    assert_eq!((&root["payload"]["n"], &root["payload"]["grid"]), (&json!("1"), &json!("[[1],[2]]")));
    for wrong in ["\"secret\"", "{", "{\"x\":1e999}"] {
        let error = apply("JsonToMapTransform", &[], SourceRecord::new("in", Value::string(wrong))).unwrap_err();
        assert!(!error.message.contains("secret"), "{error}");
    }
}
