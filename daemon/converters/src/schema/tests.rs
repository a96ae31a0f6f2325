//! The formats on schemas and values, without a registry.

mod batch;
mod losses;

use super::*;
use crate::JsonConverter;
use serde_json::{Value as Json, json};

fn format<F: Format>(keys: &[&str]) -> F {
    F::from_config(&keys.iter().map(|key| ((*key).to_owned(), "true".to_owned())).collect()).unwrap()
}

fn known<F: Format>(text: &str) -> Known {
    Known { id: 1, guid: String::new(), version: None, content: Content::new(F::TYPE, text), references: Vec::new() }
}

/// A value with a schema in JsonConverter's notation; a null schema gives a value without one.
fn connect(schema: Json, payload: Json) -> SchemaAndValue {
    let envelope = json!({ "schema": schema, "payload": payload }).to_string();
    JsonConverter::from_config(&Config::new()).unwrap().to_connect("t", Some(envelope.into())).unwrap()
}

fn payload(read: &SchemaAndValue) -> Json {
    let (json, mut scratch) = (JsonConverter::from_config(&Config::new()).unwrap(), Vec::new());
    let envelope = json.from_connect("t", read.schema.as_ref(), &read.value, &mut scratch).unwrap().unwrap();
    serde_json::from_slice::<Json>(envelope).unwrap()["payload"].take()
}

fn write<F: Format>(format: &F, registered: &str, given: &SchemaAndValue) -> Result<Vec<u8>, ConvertError> {
    let writer = format.writer(&known::<F>(registered), given.schema.as_deref())?;
    let mut bytes = writer.after_id().to_vec();
    writer.write(&given.value, &mut bytes).map(|()| bytes)
}

fn read<F: Format>(format: &F, registered: &str, bytes: &[u8]) -> Result<SchemaAndValue, ConvertError> {
    format.reader(&known::<F>(registered))?.read(Bytes::copy_from_slice(bytes))
}

fn round_trip<F: Format>(format: &F, given: &SchemaAndValue) -> SchemaAndValue {
    let text = format.schema(given.schema.as_deref()).unwrap().0.schema;
    read(format, &text, &write(format, &text, given).unwrap()).unwrap()
}

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(result: Result<T, ConvertError>, expected_text: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(expected_text), "{error}");
}

fn row() -> SchemaAndValue {
    let inner = |field, name| json!({"field": field, "type": "struct", "name": name, "fields": [{"field": field, "type": "boolean"}]});
    let fields = json!([
        {"field": "small", "type": "int16", "default": 7, "doc": "a note"},
        {"field": "none", "type": "int8", "optional": true},
        {"field": "price", "type": "bytes", "name": levada_connector_api::logical::DECIMAL, "parameters": {"scale": "2"}},
        {"field": "at", "type": "int64", "name": levada_connector_api::logical::TIMESTAMP, "version": 1},
        {"field": "lists", "type": "map", "keys": {"type": "int32"}, "values": {"type": "array", "items": {"type": "float"}}},
        inner("Same", "a.Same"), inner("other", "b.Same"), inner("word", "message"),
    ]);
    let values = json!({"small": -3, "none": null, "price": "+y4=", "at": -1, "lists": [[2, [0.5]], [1, []]],
        "Same": {"Same": true}, "other": {"other": false}, "word": {"word": true}});
    connect(json!({"type": "struct", "name": "io.confluent.shop.Row", "fields": fields}), values)
}

#[test]
fn the_schema_after_a_round_trip_is_known_without_a_value() {
    fn check<F: Format>(given: &SchemaAndValue) {
        let format = format::<F>(&[]);
        let expected = round_trip(&format, given).schema;
        assert_eq!(round_trip_schema(&format, given.schema.as_ref().unwrap()), expected, "{}", F::CLASS);
    }

    let given = row();
    check::<AvroFormat>(&given);
    check::<JsonSchemaFormat>(&given);
    check::<ProtobufFormat>(&given);

    let json = JsonConverter::from_config(&Config::new()).unwrap();
    assert_eq!(json.round_trip_schema(given.schema.as_ref().unwrap()), given.schema);
}

#[test]
fn json_schema_keeps_the_whole_connect_schema() {
    for given in [row(), connect(json!({"type": "string"}), json!("a")), connect(Json::Null, json!({"a": [1]}))] {
        assert_eq!(round_trip(&format::<JsonSchemaFormat>(&[]), &given), given);
    }
}

#[test]
fn the_parameters_of_a_row_schema_survive_in_both_images_of_a_change_event() {
    let description = r#"{"id":7,"name":"a \"b\" é","columns":[{"number":1,"name":"id","type":"integer"}]}"#;
    let image = |field| {
        json!({"field": field, "type": "struct", "optional": true, "name": "shop.a.Value",
            "parameters": {"__levada.table": description}, "fields": [{"field": "id", "type": "int32"}]})
    };
    let schema = json!({"type": "struct", "name": "shop.a.Envelope", "fields": [image("before"), image("after")]});
    let event = connect(schema, json!({"before": null, "after": {"id": 1}}));
    let (json, mut scratch) = (JsonConverter::from_config(&Config::new()).unwrap(), Vec::new());
    let bytes = json.from_connect("t", event.schema.as_ref(), &event.value, &mut scratch).unwrap();
    for read in [
        json.to_connect("t", bytes.map(Bytes::copy_from_slice)).unwrap(),
        round_trip(&format::<AvroFormat>(&[]), &event),
        round_trip(&format::<JsonSchemaFormat>(&[]), &event),
    ] {
        let images = read.schema.as_ref().unwrap().fields.iter();
        assert_eq!(
            images.map(|image| &image.schema.parameters["__levada.table"]).collect::<Vec<_>>(),
            [description; 2]
        );
    }
}

#[test]
fn json_schema_merges_all_of_and_chooses_the_branch_that_keeps_most() {
    let json = format::<JsonSchemaFormat>(&["use.optional.for.nonrequired"]);
    let branch = |name: &str| json!({"properties": {name: {"type": "integer"}}});
    let schema = json!({"allOf": [{"properties": {"free": {}}}], "oneOf": [branch("a"), branch("b")]}).to_string();
    let found = read(&json, &schema, br#"{"b": 1e3, "free": {"n": [1.10, null]}}"#).unwrap();
    let second = &payload(&found)["io.confluent.connect.json.OneOf.field.1"];
    assert_eq!(*second, json!({"b": 1000, "free": r#"{"n":[1.10,null]}"#}));
    assert_eq!(round_trip(&json, &found), found);
}

#[test]
fn mismatched_json_is_rejected_with_its_field() {
    let json = format::<JsonSchemaFormat>(&[]);
    let schema = r#"{"properties": {"a": {"type": "integer", "connect.type": "int8"}}}"#;
    for bytes in [r#"{"a": 300}"#, r#"{"a": 1.5}"#, r#"{"a": "1"}"#, r#"{"a": null}"#] {
        assert_rejected(read(&json, schema, bytes.as_bytes()), "field a:");
    }
    assert_rejected(read(&json, schema, b"{}"), "use.optional.for.nonrequired");
    assert_rejected(read(&json, r##"{"allOf": [{"$ref": "#"}]}"##, b"{}"), "levels deep");
    let doubling =
        |at: usize| (at.to_string(), json!({"anyOf": vec![json!({"$ref": format!("#/$defs/{}", at - 1)}); 2]}));
    let definitions: Json = (1..=30).map(doubling).chain([("0".to_owned(), json!({}))]).collect();
    assert_rejected(read(&json, &json!({"$ref": "#/$defs/30", "$defs": definitions}).to_string(), b"1"), "too large");
}

#[test]
fn a_value_is_written_as_another_json_schema_asks() {
    let json = format::<JsonSchemaFormat>(&[]);
    let properties =
        json!({"price": {"type": "number"}, "none": {"type": "integer"}, "new": {"enum": ["x"], "default": "x"}});
    let closed = json!({"properties": properties, "required": ["new"], "additionalProperties": false}).to_string();
    assert_eq!(write(&json, &closed, &row()).unwrap(), br#"{"price":-12.34,"new":"x"}"#);
    assert_rejected(write(&json, r#"{"properties": {}, "required": ["id"]}"#, &row()), "field id:");
    assert_rejected(write(&json, r#"{"properties": {"small": {"type": "string"}}}"#, &row()), "field small:");
}

#[test]
fn protobuf_keeps_a_null_unless_a_key_says_otherwise() {
    for key in ["optional.for.nullables", "wrapper.for.nullables"] {
        let found = round_trip(&format::<ProtobufFormat>(&[key]), &row());
        assert_eq!(payload(&found), payload(&row()), "{key}");
        let kinds =
            |row: SchemaAndValue| row.schema.unwrap().fields.iter().map(|field| field.schema.kind).collect::<Vec<_>>();
        assert_eq!(kinds(found), kinds(row()));
    }

    let protobuf = format::<ProtobufFormat>(&[]);
    let text = connect(json!({"type": "string"}), json!("a"));
    assert_eq!(payload(&round_trip(&protobuf, &row()))["none"], Json::Null);
    assert_eq!(round_trip(&protobuf, &text), text);

    for key in ["optional.for.nullables", "auto.register.schemas"] {
        assert_eq!(payload(&round_trip(&without::<ProtobufFormat>(key), &row()))["none"], 0, "{key}");
    }
}

fn without<F: Format>(key: &str) -> F {
    F::from_config(&Config::from([(key.to_owned(), "false".to_owned())])).unwrap()
}

/// A row whose fields all have the default 10.
fn with_defaults(values: Json) -> SchemaAndValue {
    let field = |name, optional| json!({"field": name, "type": "int32", "optional": optional, "default": 10});
    connect(
        json!({"type": "struct", "name": "Row", "fields": [field("nullable", true), field("required", false)]}),
        values,
    )
}

#[test]
fn json_applies_a_default_only_to_a_missing_or_required_field() {
    let read = with_defaults(json!({"nullable": null, "required": null}));
    assert_eq!(payload(&read), json!({"nullable": null, "required": 10}));
    assert_eq!(payload(&with_defaults(json!({}))), json!({"nullable": 10, "required": 10}));

    let value = Value::structure(read.schema.clone().unwrap(), vec![Value::Null; 2]);
    assert_eq!(payload(&SchemaAndValue { value, ..read }), json!({"nullable": null, "required": 10}));
}

#[test]
fn a_null_becomes_the_default_only_on_request() {
    fn check<F: Format>() -> Option<Value> {
        let schema = with_defaults(json!({})).schema;
        let given = SchemaAndValue { value: Value::structure(schema.clone().unwrap(), vec![Value::Null; 2]), schema };

        let replaced = round_trip(&without::<F>("ignore.default.for.nullables"), &given);
        assert_eq!(payload(&replaced), json!({"nullable": 10, "required": 10}), "{}", F::CLASS);

        let kept = round_trip(&format::<F>(&[]), &given);
        assert_eq!(payload(&kept), json!({"nullable": null, "required": 10}), "{}", F::CLASS);
        kept.schema.unwrap().fields[0].schema.default.clone()
    }

    // A sink needs the default for a column that it adds. Protobuf has none.
    assert_eq!(check::<AvroFormat>(), Some(Value::Int32(10)));
    assert_eq!(check::<JsonSchemaFormat>(), Some(Value::Int32(10)));
    assert_eq!(check::<ProtobufFormat>(), None);
}

const EVENT: &str = "syntax = 'proto3'; message Event { enum Kind { Z = 0; A = 4; } Kind kind = 7;
    oneof by { string name = 3; int64 id = 9; } map<string, bool> flags = 2; } message Tree { Tree left = 1; }";

#[test]
fn protobuf_keeps_field_numbers_enums_and_oneofs() {
    let protobuf = format::<ProtobufFormat>(&[]);
    let bytes =
        write(&protobuf, EVENT, &connect(Json::Null, json!({"kind": "A", "id": 5, "flags": {"x": true}}))).unwrap();
    let found = read(&protobuf, EVENT, &bytes).unwrap();
    assert_eq!(payload(&found), json!({"by_0": {"name": null, "id": 5}, "kind": "A", "flags": {"x": true}}));
    let generated = protobuf.schema(found.schema.as_deref()).unwrap().0.schema;
    assert_eq!(write(&protobuf, &generated, &found).unwrap(), bytes);
    let flat = read(&format::<ProtobufFormat>(&["flatten.unions", "int.for.enums"]), EVENT, &bytes).unwrap();
    assert_eq!(payload(&flat), json!({"name": null, "id": 5, "kind": 4, "flags": {"x": true}}));
}

#[test]
fn protobuf_rejects_mismatched_values() {
    let protobuf = format::<ProtobufFormat>(&[]);
    assert_rejected(read(&protobuf, EVENT, &[0, 0x1a, 0x7f]), "message Event");
    assert_rejected(read(&protobuf, EVENT, &[2, 8]), "indexes [4]");
    assert_rejected(write(&protobuf, EVENT, &connect(Json::Null, json!({"kind": "B"}))), "field kind:");
    assert_rejected(write(&protobuf, EVENT, &connect(Json::Null, json!({"name": "a", "id": 1}))), "oneof by");
    assert_rejected(protobuf.schema(None), "use.latest.version");
    let dashed = connect(json!({"type": "struct", "fields": [{"field": "1-a", "type": "int32"}]}), json!({"1-a": 2}));
    assert_rejected(protobuf.schema(dashed.schema.as_deref()), "scrub.invalid.names");
    assert_eq!(payload(&round_trip(&format::<ProtobufFormat>(&["scrub.invalid.names"]), &dashed)), json!({"x1_a": 2}));
}

#[test]
fn avro_rejects_a_registered_type_that_would_change_the_amount() {
    let avro = format::<AvroFormat>(&[]);
    let write_as = |name: &str, kind: Json| {
        let record = json!({"type": "record", "name": "Row", "fields": [{"name": name, "type": ["null", kind]}]});
        write(&avro, &record.to_string(), &row())
    };
    let decimal = |scale: i32| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    assert_eq!(write_as("price", decimal(2)).unwrap(), [2, 4, 0xfb, 0x2e]);
    assert_rejected(write_as("price", decimal(4)), "field price: the record has a Decimal of scale 2");
    assert_rejected(
        write(&avro, &decimal(2).to_string(), &connect(json!({"type": "string"}), json!("1.50"))),
        "has text",
    );
    assert_eq!(write_as("at", json!({"type": "long", "logicalType": "timestamp-millis"})).unwrap(), [2, 1]);
    assert_rejected(write_as("at", json!({"type": "long", "logicalType": "timestamp-micros"})), "wants microseconds");
    let fixed = json!({"type": "fixed", "name": "F", "size": 3});
    assert_rejected(write(&avro, &fixed.to_string(), &connect(json!({"type": "bytes"}), json!("+y4="))), "has 2 bytes");
    assert_eq!(write_as("price", fixed).unwrap(), [2, 0xff, 0xfb, 0x2e]);
}

#[test]
fn avro_writes_the_branch_of_the_values_own_type() {
    let avro = format::<AvroFormat>(&[]);
    let event = |name: &str| json!({"type": "record", "name": name, "fields": [{"name": "id", "type": "int"}]});
    let registered = json!([event("Deleted"), event("Created")]).to_string();
    let in_union = read(&avro, &json!([event("Created"), event("Deleted")]).to_string(), &[0, 14]).unwrap();
    let alone = read(&avro, &event("Created").to_string(), &[14]).unwrap();
    for created in [in_union, alone] {
        assert_eq!(write(&avro, &registered, &created).unwrap(), [2, 14]);
    }
    assert_eq!(write(&avro, r#"["float", "long"]"#, &connect(json!({"type": "int64"}), json!(7))).unwrap(), [2, 14]);
}

#[test]
fn json_schema_validates_in_both_directions_when_asked() {
    let schema = r#"{"properties": {"small": {"type": "integer", "minimum": 0}}}"#;
    let (lenient, strict) =
        (format::<JsonSchemaFormat>(&[]), format::<JsonSchemaFormat>(&["json.fail.invalid.schema"]));
    let bytes = write(&lenient, schema, &row()).unwrap();
    assert_eq!(payload(&read(&lenient, schema, &bytes).unwrap()), json!({"small": -3}));
    let expected_text = r#""/small" violates the keyword "minimum""#;
    assert_rejected(write(&strict, schema, &row()), expected_text);
    assert_rejected(read(&strict, schema, &bytes), expected_text);
    let valid = read(&strict, schema, br#"{"small":3}"#).unwrap();
    assert_eq!(write(&strict, schema, &valid).unwrap(), br#"{"small":3}"#);
}

#[test]
fn json_schema_gives_sinks_no_default_for_a_null_that_is_kept() {
    let json = format::<JsonSchemaFormat>(&["ignore.default.for.nullables"]);
    let property = json!({"type": ["string", "null"], "default": "DE"});
    let schema = json!({"properties": {"null": property, "missing": property}}).to_string();
    assert_eq!(payload(&read(&json, &schema, br#"{"null": null}"#).unwrap()), json!({"null": null, "missing": "DE"}));
}

#[test]
fn the_recursive_part_of_a_json_schema_is_json_and_a_shared_base_is_not() {
    let json = format::<JsonSchemaFormat>(&["use.optional.for.nonrequired"]);
    let base = json!({"$ref": "#/definitions/base"});
    let properties = json!({"owner": base, "children": {"type": "array", "items": {"$ref": "#"}}});
    let definitions = json!({"base": {"properties": {"id": {"type": "integer"}}}});
    let schema = json!({"properties": properties, "allOf": [base], "definitions": definitions}).to_string();
    let bytes = br#"{"owner":{"id":3},"children":[{"id":2,"children":[]}],"id":1}"#;
    let found = read(&json, &schema, bytes).unwrap();
    let Value::Struct(root) = &found.value else { panic!("{found:?}") };
    assert!(matches!(root.values[0], Value::Struct(_)));
    assert_eq!(root.values[1], Value::Array(vec![Value::string(r#"{"id":2,"children":[]}"#)]));
    assert_eq!(write(&json, &schema, &found).unwrap(), bytes);
}

#[test]
fn protobuf_has_structs_and_recursive_messages_as_json_in_both_directions() {
    let file = "syntax = 'proto3'; import 'google/protobuf/struct.proto'; message Tree { enum Kind { Z = 0; A = 1; }
        google.protobuf.Struct extra = 1; Tree left = 2; Kind kind = 3; map<int32, bytes> blobs = 4; repeated uint64 ids = 5; }";
    let extra = json!({"a": [1, 0.5, null, "x", true], "b": {}});
    let left = json!({"extra": null, "left": null, "kind": "A", "blobs": {"7": "/w=="}, "ids": [u64::MAX]});
    let field = |name: &str| json!({"field": name, "type": "string", "name": "io.debezium.data.Json"});
    let given = |left: Json| {
        let schema = json!({"type": "struct", "fields": [field("extra"), field("left")]});
        connect(schema, json!({"extra": extra.to_string(), "left": left.to_string()}))
    };
    let protobuf = format::<ProtobufFormat>(&[]);
    let found = read(&protobuf, file, &write(&protobuf, file, &given(left.clone())).unwrap()).unwrap();
    let Value::Struct(root) = &found.value else { panic!("{found:?}") };
    assert_eq!(root.values[..2], [&extra, &left].map(|json| Value::string(json.to_string())));
    assert!(root.schema.fields[..2].iter().all(|field| levada_formats::embedded_json::is_nested(&field.schema)));
    assert_eq!(read(&protobuf, file, &write(&protobuf, file, &found).unwrap()).unwrap(), found);
    assert_rejected(write(&protobuf, file, &given(json!({"kind": true}))), "field left.kind: a JSON boolean");
    assert_rejected(write(&protobuf, file, &given(json!({"other": 1}))), "field left.other:");
}

#[test]
fn protobuf_is_bounded_through_message_names() {
    let file = |count: usize, fields: fn(usize) -> String| {
        let messages: Vec<_> = (0..count).map(|at| format!("message M{at} {{ {} }}", fields(at + 1))).collect();
        format!("syntax = 'proto3'; {} message M{count} {{}}", messages.concat())
    };
    let protobuf = format::<ProtobufFormat>(&[]);
    assert_rejected(read(&protobuf, &file(300, |next| format!("M{next} a = 1;")), &[0]), "levels deep");
    assert_rejected(read(&protobuf, &file(40, |next| format!("M{next} a = 1; M{next} b = 2;")), &[0]), "too large");
}

#[test]
fn protobuf_reads_an_unset_message_as_an_empty_one_when_asked() {
    let file = "syntax = 'proto3'; message A { B b = 1; } message B { int32 n = 1; }";
    let empty = |keys| payload(&read(&format::<ProtobufFormat>(keys), file, &[0]).unwrap());
    assert_eq!([empty(&[]), empty(&["generate.struct.for.nulls"])], [json!({"b": null}), json!({"b": {"n": 0}})]);
}

#[test]
fn a_key_that_would_change_the_data_is_implemented_or_rejected() {
    let create = |class: &str, key: &str, value: &str| {
        crate::create(class, false, &Config::from_iter([(key.to_owned(), value.to_owned())])).map(drop)
    };
    assert_rejected(create("Avro", "context.name.strategy", "com.example.Mine"), "context.name.strategy is");
    assert_rejected(create("JsonSchema", "preserve.additional.properties", "true"), "only false is supported");
    assert_rejected(create("JsonSchema", "flatten.singleton.unions", "false"), "only true is supported");
    let keys = definition(JsonSchemaFormat::CLASS).unwrap().keys;
    let checked = keys.iter().filter_map(|key| match key.check {
        levada_connector_api::config::Check::Custom(check) => {
            Some((check(key.default.as_ref()?).is_ok(), check("other").is_ok()))
        }
        _ => None,
    });
    assert_eq!(checked.collect::<Vec<_>>(), [(true, false); 6]);
    create("Avro", "flatten.singleton.unions", "false").unwrap();
    create("Protobuf", "context.name.strategy", "NullContextNameStrategy").unwrap();
}

#[test]
fn an_avro_logical_type_does_not_reach_other_schemas() {
    let avro =
        read(&format::<AvroFormat>(&[]), r#"{"type": "long", "logicalType": "timestamp-micros"}"#, &[2]).unwrap();
    let (json, mut scratch) = (JsonConverter::from_config(&Config::new()).unwrap(), Vec::new());
    let envelope = json.from_connect("t", avro.schema.as_ref(), &avro.value, &mut scratch).unwrap().unwrap();
    assert_eq!(envelope, br#"{"schema":{"type":"int64","optional":false},"payload":1}"#);
    let generated = format::<JsonSchemaFormat>(&[]).schema(avro.schema.as_deref()).unwrap().0.schema;
    assert_eq!(generated, r#"{"type":"integer","connect.type":"int64"}"#);
}

#[test]
fn json_schema_rejects_a_time_in_another_unit() {
    let registered = json!({"type": "integer", "title": levada_connector_api::logical::TIMESTAMP}).to_string();
    let written = |name: &str| {
        write(&format::<JsonSchemaFormat>(&[]), &registered, &connect(json!({"type": "int64", "name": name}), json!(5)))
    };
    assert_eq!(written("io.debezium.time.Timestamp").unwrap(), b"5");
    assert_rejected(written("io.debezium.time.MicroTimestamp"), "has microseconds");
    assert_rejected(written("io.debezium.time.Time"), "has milliseconds since midnight");
    assert_rejected(written("io.debezium.time.MicroDuration"), "has a duration in microseconds");
}

#[test]
fn avro_follows_chained_renames_and_rejects_a_time_for_a_timestamp() {
    let avro = format::<AvroFormat>(&[]);
    let renamed = json!({"type": "record", "name": "R", "fields": [
        {"name": "b", "aliases": ["a"], "type": "int"}, {"name": "c", "aliases": ["b"], "type": "int"}]});
    for [first, second] in [["a", "b"], ["b", "c"]] {
        let fields = [first, second].map(|name| json!({"field": name, "type": "int32"}));
        let given = connect(json!({"type": "struct", "fields": fields}), json!({first: 1, second: 2}));
        assert_eq!(write(&avro, &renamed.to_string(), &given).unwrap(), [2, 4]);
    }
    let time = connect(json!({"type": "int64", "name": "io.debezium.time.MicroTime"}), json!(1));
    let written = |logical: &str| write(&avro, &json!({"type": "long", "logicalType": logical}).to_string(), &time);
    assert_eq!(written("time-micros").unwrap(), [2]);
    assert_rejected(written("timestamp-micros"), "since midnight");
}

#[test]
fn avro_fills_a_renamed_field_by_its_alias() {
    let registered = json!({"type": "record", "name": "R", "fields": [
        {"name": "new", "aliases": ["old"], "type": "int", "default": 0},
        {"name": "next", "type": ["null", "R"], "default": null}]})
    .to_string();
    let old = json!({"field": "old", "type": "int32"});
    let schema = json!({"type": "struct", "fields": [old, {"field": "next", "type": "struct", "fields": [old]}]});
    let given = connect(schema, json!({"old": 3, "next": {"old": 4}}));
    assert_eq!(write(&format::<AvroFormat>(&[]), &registered, &given).unwrap(), [6, 2, 8, 0]);
}

#[test]
fn avro_keeps_enum_defaults_attributes_and_map_entries() {
    let avro = format::<AvroFormat>(&["enhanced.avro.schema.support"]);
    let entry = json!({"type": "record", "name": "MapEntry", "namespace": "io.confluent.connect.avro", "fields": [
        {"name": "key", "type": "int"}, {"name": "value", "type": ["null", "string"], "default": null}]});
    for original in [
        json!({"type": "array", "items": entry}),
        json!({"type": "enum", "name": "E", "namespace": "a", "doc": "d", "symbols": ["A", "B"], "default": "B"}),
        json!({"type": "string", "avro.java.string": "String"}),
    ] {
        let schema = read(&avro, &original.to_string(), &[0]).unwrap().schema;
        let mut written: Json = serde_json::from_str(&avro.schema(schema.as_deref()).unwrap().0.schema).unwrap();
        written.as_object_mut().unwrap().retain(|key, _| !key.starts_with("connect."));
        assert_eq!(written, original);
    }
}

#[test]
fn avro_writes_a_record_to_its_own_branch_of_a_union() {
    let avro = format::<AvroFormat>(&[]);
    let event = |name: &str, aliases: &[&str], id: &str| json!({"type": "record", "name": name, "aliases": aliases, "fields": [{"name": "id", "type": id}]});
    let holder = |of: Json| json!({"type": "record", "name": "R", "fields": [{"name": "e", "type": of}]}).to_string();
    let (created, deleted) = (event("a.Created", &[], "int"), event("a.Deleted", &[], "int"));
    let in_union = read(&avro, &holder(json!([created, deleted])), &[0, 6]).unwrap();
    let alone = read(&avro, &holder(created), &[6]).unwrap();
    let written = |second: Json, given| write(&avro, &holder(json!([deleted, second])), given);
    for given in [&in_union, &alone] {
        assert_eq!(written(event("a.Opened", &["Created"], "int"), given).unwrap(), [2, 6]);
        assert_eq!(written(event("b.Created", &[], "int"), given).unwrap(), [2, 6]);
        assert_rejected(written(event("a.Created", &[], "string"), given), "the Avro schema wants");
    }
    assert_rejected(written(event("a.Refunded", &[], "int"), &in_union), "other types");
}

#[test]
fn avro_writes_no_record_to_a_branch_of_another_name() {
    let avro = format::<AvroFormat>(&[]);
    let event = |name: &str, id: &str| json!({"type": "record", "name": name, "fields": [{"name": "id", "type": id}]});
    let union = |first: &str, id: &str| json!([event(first, "int"), event("Deleted", id)]).to_string();
    let in_union = read(&avro, &union("Created", "int"), &[0, 6]).unwrap();
    let alone = read(&avro, &event("Created", "int").to_string(), &[6]).unwrap();
    assert_rejected(write(&avro, &union("Refunded", "int"), &in_union), "than the record Created");
    assert_rejected(write(&avro, &union("Refunded", "string"), &alone), "than the record Created");
    let unnamed = connect(json!({"type": "struct", "fields": [{"field": "id", "type": "int32"}]}), json!({"id": 3}));
    assert_rejected(write(&avro, &union("Refunded", "int"), &unnamed), "several records");
    assert_eq!(write(&avro, &union("Refunded", "string"), &unnamed).unwrap(), [0, 6]);
}

#[test]
fn avro_writes_a_union_to_the_schema_that_is_derived_with_other_names() {
    let branch = |field: &str, name: &str, inner: Json| json!({"field": field, "type": "struct", "name": name, "optional": true, "fields": [inner]});
    let number = |field: &str| json!({"field": field, "type": "int32"});
    let fields = [branch("a", "with-hyphen", branch("x", "Same", number("y"))), branch("b", "Same", number("z"))];
    let given = connect(
        json!({"type": "struct", "name": "io.confluent.connect.avro.Union", "fields": fields}),
        json!({"a": null, "b": {"z": 3}}),
    );
    let config = [("connect.meta.data".to_owned(), "false".to_owned())].into();
    let avro = AvroFormat::from_config(&config).unwrap();
    let derived = avro.schema(given.schema.as_deref()).unwrap().0.schema;
    assert_eq!(write(&avro, &derived, &given).unwrap(), [2, 6]);
}

#[test]
fn avro_checks_units_within_a_recursive_record() {
    let at = json!(["null", {"type": "long", "logicalType": "timestamp-millis"}]);
    let leaf = json!({"type": "record", "name": "Leaf", "fields": []});
    let registered = json!({"type": "record", "name": "Tree", "fields": [
        {"name": "at", "type": at, "default": null}, {"name": "child", "type": ["null", leaf, "Tree"], "default": null}]});
    let written = |name: &str| {
        let at = json!({"field": "at", "type": "int64", "name": name});
        let child = json!({"field": "child", "type": "struct", "name": "Tree", "fields": [at]});
        let given = connect(json!({"type": "struct", "fields": [child]}), json!({"child": {"at": 3}}));
        write(&format::<AvroFormat>(&[]), &registered.to_string(), &given)
    };
    assert_eq!(written("io.debezium.time.Timestamp").unwrap(), [0, 4, 2, 6, 0]);
    assert_rejected(written("io.debezium.time.MicroTimestamp"), "has microseconds");
}

#[test]
fn protobuf_rejects_an_avro_timestamp_in_another_unit() {
    let registered = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message R { google.protobuf.Timestamp at = 1; }"#;
    let written = |logical: &str| {
        let field = json!({"name": "at", "type": {"type": "long", "logicalType": logical}});
        let schema = json!({"type": "record", "name": "R", "fields": [field]}).to_string();
        write(&format::<ProtobufFormat>(&[]), registered, &read(&format::<AvroFormat>(&[]), &schema, &[2]).unwrap())
    };
    assert_eq!(written("local-timestamp-millis").unwrap(), written("timestamp-millis").unwrap());
    for logical in ["local-timestamp-micros", "timestamp-nanos"] {
        assert_rejected(written(logical), "google.protobuf.Timestamp");
    }
}

#[test]
fn bytes_after_an_avro_value_are_rejected_unless_the_key_allows_them() {
    let key = "avro.fail.on.trailing.data";
    assert_rejected(read(&format::<AvroFormat>(&[]), r#""int""#, b"\x04\n"), key);
    let lenient = AvroFormat::from_config(&[(key.to_owned(), "false".to_owned())].into()).unwrap();
    assert_eq!(payload(&read(&lenient, r#""int""#, b"\x04\n").unwrap()), json!(2));
}

#[test]
fn each_use_of_a_named_struct_keeps_its_own_attributes() {
    let inner = json!({"field": "in", "type": "struct", "name": "Inner", "fields": [{"field": "n", "type": "int32"}]});
    let value = |n: i32| json!({"in": {"n": n}});
    let column = |field: &str, attribute: &str, content: Json| json!({"field": field, "type": "struct", "name": "a.Shared", "fields": [inner], attribute: content});
    let fields = [
        column("a", "parameters", json!({"column": "a"})),
        column("b", "parameters", json!({"column": "b"})),
        column("c", "default", value(9)),
        column("d", "doc", json!("a note")),
        json!({"field": "e", "type": "array", "items": column("", "version", json!(2))}),
    ];
    let values = json!({"a": value(1), "b": value(2), "c": value(3), "d": value(4), "e": [value(5)]});
    let given = connect(json!({"type": "struct", "name": "a.Row", "fields": fields}), values.clone());

    let envelope = |read: &SchemaAndValue| {
        let json = JsonConverter::from_config(&Config::new()).unwrap();
        let mut scratch = Vec::new();
        let bytes = json.from_connect("t", read.schema.as_ref(), &read.value, &mut scratch).unwrap().unwrap();
        serde_json::from_slice::<Json>(bytes).unwrap()
    };
    assert_eq!(envelope(&given)["schema"]["fields"][1]["parameters"], json!({"column": "b"}));
    assert_eq!(envelope(&round_trip(&format::<AvroFormat>(&[]), &given)), envelope(&given));
    assert_eq!(envelope(&round_trip(&format::<JsonSchemaFormat>(&[]), &given)), envelope(&given));
    // Protobuf keeps no such attributes.
    assert_eq!(payload(&round_trip(&format::<ProtobufFormat>(&[]), &given)), values);
}
