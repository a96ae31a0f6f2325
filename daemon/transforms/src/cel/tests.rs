//! The CEL transforms and the predicate, on records with and without schemas.

use crate::{
    Outcome, chain,
    testing::{config, payload, record, transform},
};
use levada_connector_api::{ErrorKind, SchemaType, SourceRecord, Value, logical};
use serde_json::{Value as Json, json};
use std::sync::Arc;

fn order(changes: &Json) -> SourceRecord {
    let decimal = |name: &str| json!({"field": name, "type": "bytes", "optional": true, "name": logical::DECIMAL, "parameters": {"scale": "2"}});
    let fields = json!([
        {"field": "id", "type": "int32"},
        decimal("amount"),
        decimal("tax"),
        {"field": "country", "type": "string", "optional": true, "default": "US"},
        {"field": "at", "type": "int64", "name": "io.debezium.time.MicroTimestamp"},
        {"field": "day", "type": "int32", "name": logical::DATE},
        {"field": "rate", "type": "struct", "name": "io.debezium.data.VariableScaleDecimal",
         "fields": [{"field": "scale", "type": "int32"}, {"field": "value", "type": "bytes"}]},
    ]);
    let mut values = json!({
        "id": 1, "amount": 100.25, "tax": 0.15, "country": "DE", "at": 1_714_564_800_000_001i64, "day": 19844,
        "rate": {"scale": 1, "value": "BQ=="},
    });
    values.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    record(&json!({"schema": {"type": "struct", "name": "Order", "fields": fields}, "payload": values}))
}

fn tombstone() -> SourceRecord {
    SourceRecord { key: Value::string("k"), ..SourceRecord::new("in", Value::Null) }
}

#[test]
fn filter_reads_decimals_and_logical_times() {
    for (condition, expected) in [
        ("value.amount > 100", true),
        ("value.amount > 100.25", false),
        ("value.amount - value.tax == 100.1 && value.rate == 0.5", true),
        ("value.at > timestamp('2024-05-01T12:00:00Z') && value.day == timestamp('2024-05-01')", true),
        ("partition == null && timestamp == null && key == null", true),
    ] {
        let mut filter = transform("CelFilter", &[("condition", condition)]).unwrap();
        assert_eq!(filter.apply(order(&json!({}))).unwrap().is_some(), expected, "{condition}");
    }
    let mut filter = transform("CelFilter", &[("condition", "value.at > timestamp('9999-01-01')")]).unwrap();
    assert!(filter.apply(order(&json!({"at": 9_223_372_036_825_200_000i64}))).unwrap().is_some(), "infinity");
}

#[test]
fn a_comparison_that_the_schema_makes_impossible_is_an_error() {
    let keeps = |condition, record| {
        transform("CelFilter", &[("condition", condition)]).unwrap().apply(record).map(|kept| kept.is_some())
    };
    for (condition, types) in [
        ("value.day == '2024-05-01'", "timestamp with string"),
        ("value.amount != '100.25'", "decimal with string"),
        ("value.id in ['1', '2']", "int with string"),
        ("[value.id] == ['1']", "int with string"),
        ("['1'].exists(id, value.id == id)", "int with string"),
        ("value.country == 1", "string with int"),
    ] {
        let error = keeps(condition, order(&json!({}))).unwrap_err();
        assert!(error.message.contains(types) && error.message.contains("never equal"), "{condition}: {error}");
    }
    for condition in
        ["dyn(value.id) == '1'", "value.id == dyn('1')", "value.id in ['1', 2]", "value.id == null", "value.id == 1.5"]
    {
        assert!(!keeps(condition, order(&json!({}))).unwrap(), "{condition}");
    }
    assert!(!keeps("value.id == '1'", record(&json!({"id": 1}))).unwrap(), "the next record may have a string");
}

#[test]
fn a_runtime_error_concerns_one_record() {
    let mut filter = transform("CelFilter", &[("condition", "value.amount > 100")]).unwrap();
    let error = filter.apply(record(&json!({"amount": "many"}))).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Data);
    assert!(error.message.contains("condition failed at line 1, column 14"), "{error}");
    assert!(filter.apply(record(&json!({"amount": 100.5}))).unwrap().is_some());
}

#[test]
fn tombstones_pass_unless_configured_otherwise() {
    let through = |class, keys: &[_]| transform(class, keys).unwrap().apply(tombstone()).unwrap();
    let mode = |mode| ("null.handling.mode", mode);
    assert!(through("CelFilter", &[("condition", "value.a > 1")]).is_some());
    assert!(through("CelFilter", &[("condition", "true"), mode("drop")]).is_none());
    assert!(through("CelFilter", &[("condition", "value != null"), mode("evaluate")]).is_none());
    assert!(through("CelSet", &[("fields.a", "value.b")]).unwrap().value.is_null());
    assert_eq!(&*through("CelRoute", &[("topic", "key")]).unwrap().topic, "in");
    assert_eq!(&*through("CelRoute", &[("topic", "key"), mode("evaluate")]).unwrap().topic, "k");
}

#[test]
fn route_sets_valid_topics_only() {
    let mut route = transform("CelRoute", &[("topic", "has(value.c) ? 'orders.' + value.c : null")]).unwrap();
    let mut topic = |value| route.apply(record(&value)).map(|record| record.unwrap().topic);
    assert_eq!(&*topic(json!({"c": "DE"})).unwrap(), "orders.DE");
    assert_eq!(&*topic(json!({})).unwrap(), "in");
    assert!(topic(json!({"c": "a b"})).unwrap_err().message.contains("invalid topic name"));
}

#[test]
fn set_derives_the_schema_of_each_field() {
    for (source, declared, kind, name, expected) in [
        ("value.amount - value.tax", None, SchemaType::Bytes, Some(logical::DECIMAL), "100.10"),
        ("value.amount * 1.19", None, SchemaType::Bytes, Some(logical::DECIMAL), "119.2975"),
        ("round(value.amount / 3, 1)", None, SchemaType::Bytes, Some(logical::DECIMAL), "33.4"),
        ("value.amount / 3", Some("decimal(3)"), SchemaType::Bytes, Some(logical::DECIMAL), "33.417"),
        ("value.id > 5 ? value.tax : 0", None, SchemaType::Bytes, Some(logical::DECIMAL), "0.00"),
        (
            "value.rate * 2",
            None,
            SchemaType::Struct,
            Some("io.debezium.data.VariableScaleDecimal"),
            r#"{"scale":1,"value":"Cg=="}"#,
        ),
        ("value.?nope.orValue(value.?tax.orValue(0))", None, SchemaType::Bytes, Some(logical::DECIMAL), "0.15"),
        ("value.?id.optMap(id, id + 1)", None, SchemaType::Int64, None, "2"),
        ("math.greatest(value.id, value.tax)", None, SchemaType::Bytes, Some(logical::DECIMAL), "1.00"),
        ("math.floor(value.amount)", None, SchemaType::Bytes, Some(logical::DECIMAL), "100"),
        ("type(value.at)", None, SchemaType::String, None, r#""timestamp""#),
        ("value.id + 1", None, SchemaType::Int64, None, "2"),
        ("value.id * 0.5", None, SchemaType::Float64, None, "0.5"),
        ("value.id > 5 ? 'big' : null", None, SchemaType::String, None, "null"),
        ("has(value.nope) ? value.nope : 'none'", None, SchemaType::String, None, r#""none""#),
        ("value.country.split('')", None, SchemaType::Array, None, r#"["D","E"]"#),
        (
            "value.at + duration('1s')",
            None,
            SchemaType::Int64,
            Some("io.debezium.time.MicroTimestamp"),
            "1714564801000001",
        ),
        ("value.at", Some("date"), SchemaType::Int32, Some(logical::DATE), "19844"),
        ("value.day", Some("string"), SchemaType::String, None, r#""2024-05-01T00:00:00Z""#),
    ] {
        let keys: Vec<_> = [("fields.x", source)].into_iter().chain(declared.map(|name| ("types.x", name))).collect();
        let output = transform("CelSet", &keys).unwrap().apply(order(&json!({}))).unwrap().unwrap();
        let field = &output.value_schema.as_ref().unwrap().fields[7].schema;
        assert_eq!((field.kind, field.name.as_deref(), field.optional), (kind, name, true), "{source}");
        assert!(payload(&output).ends_with(&format!(r#""x":{expected}}}"#)), "{source}: {}", payload(&output));
    }
}

#[test]
fn set_keeps_the_schema_stable() {
    let keys = [("fields.id", "value.id * 2"), ("fields.b", "value.country"), ("fields.a", "value.id")];
    let mut set = transform("CelSet", &keys).unwrap();
    let first = set.apply(order(&json!({}))).unwrap().unwrap();
    let second = set.apply(order(&json!({"id": 4, "country": null}))).unwrap().unwrap();
    let schema = first.value_schema.as_ref().unwrap();
    assert!(Arc::ptr_eq(schema, second.value_schema.as_ref().unwrap()));
    assert_eq!((schema.name.as_deref(), schema.fields[0].schema.kind), (Some("Order"), SchemaType::Int32));
    let output = payload(&second);
    assert!(output.starts_with(r#"{"id":8,"#) && output.ends_with(r#""a":4,"b":null}"#), "{output}");
    let error = set.apply(order(&json!({"id": i32::MAX}))).unwrap_err();
    assert!(error.message.contains("fields.id") && error.message.contains("int32"), "{error}");
}

#[test]
fn set_drops_a_logical_type_that_the_result_may_violate() {
    let schema =
        json!({"type": "struct", "fields": [{"field": "id", "type": "string", "name": "io.debezium.data.Uuid"}]});
    let input = record(&json!({"schema": schema, "payload": {"id": "1"}}));
    let output = transform("CelSet", &[("fields.id", "'order-' + value.id")]).unwrap().apply(input).unwrap().unwrap();
    assert_eq!(output.value_schema.unwrap().fields[0].schema.name, None);
}

#[test]
fn set_names_what_keeps_it_from_deriving_a_type() {
    for (source, expected) in [
        ("value.amount / 3", "set types.x"),
        ("headers.h", "set types.x"),
        ("value.amont + 1", "no field amont"),
        ("has(value.amont) ? value.amont : null", "no field amont"),
    ] {
        let error = transform("CelSet", &[("fields.x", source)]).unwrap().apply(order(&json!({}))).unwrap_err();
        assert!(error.message.contains(expected), "{source}: {error}");
    }
}

#[test]
fn set_works_without_a_schema() {
    let keys = [
        ("fields.a", "value.a + 1"),
        ("fields.exact", "decimal(value.b) + 0.2"),
        ("fields.nested", "{'list': [value.a, timestamp(1)]}"),
        ("fields.third", "value.a / 3.0"),
        ("types.third", "decimal(2)"),
    ];
    let output = transform("CelSet", &keys).unwrap().apply(record(&json!({"a": 1, "b": 0.1}))).unwrap().unwrap();
    assert_eq!(payload(&output), r#"{"a":2,"b":0.1,"exact":0.3,"nested":{"list":[1,1000]},"third":0.33}"#);
    let mut set = transform("CelSet", &[("fields.a", "decimal('0.1234567890123456789012')")]).unwrap();
    assert!(set.apply(record(&json!({}))).unwrap_err().message.contains("use string()"));
    assert!(set.apply(record(&json!("text"))).is_err());
}

#[test]
fn wrong_keys_are_rejected_by_name() {
    for (class, keys, expected) in [
        ("CelFilter", &[("condition", "value.a >")][..], "configuration condition: line 1, column 10"),
        ("CelRoute", &[("topic", "value.a > 1")], "must be string"),
        ("CelSet", &[], "fields.NAME"),
        ("CelSet", &[("fields.a", "1"), ("types.a", "money")], "configuration types.a"),
        ("CelSet", &[("fields.a", "1"), ("types.b", "int8")], "there is no fields.b"),
        ("CelSet", &[("fields.after.a", "1")], "top-level"),
    ] {
        let error = transform(class, keys).err().unwrap();
        assert!(error.message.contains(expected), "{error}");
    }
}

#[test]
fn a_step_reports_what_the_predicate_decided() {
    let config = config(&[
        ("transforms", "drop"),
        ("transforms.drop.type", "Filter"),
        ("transforms.drop.predicate", "big"),
        ("transforms.drop.negate", "true"),
        ("predicates", "big"),
        ("predicates.big.type", "CelPredicate"),
        ("predicates.big.condition", "value.amount > 100"),
    ]);
    let mut link = chain::<SourceRecord>(&config).unwrap().remove(0);
    assert!(matches!(link.step(record(&json!({"amount": 101}))), Ok(Outcome::Skipped(_))));
    assert!(matches!(link.step(record(&json!({"amount": 1}))), Ok(Outcome::Dropped)));
    assert!(link.step(record(&json!({}))).is_err());
    assert!(matches!(link.step(tombstone()), Ok(Outcome::Skipped(_))), "even when negated");
    let mut unguarded = transform("CelSet", &[("fields.a", "1")]).unwrap();
    assert!(matches!(unguarded.step(record(&json!({}))), Ok(Outcome::Applied(_))));
}
