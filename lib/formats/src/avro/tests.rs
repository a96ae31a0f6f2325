//! Tests the meaning and the limits of untrusted Avro values and schemas.

use super::*;
use crate::{embedded_json, picker::Picker};
use levada_connector_api::{
    Bytes, Projection, Schema, Value,
    block::{Cells, Trees},
};
use proptest::prelude::*;
use serde_json::{Value as Json, json};
use std::sync::Arc;

fn record(name: &str, fields: Json) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

fn parse(schema: &Json) -> crate::Result<AvroSchema> {
    AvroSchema::parse(&schema.to_string(), &[], AvroMapping::default())
}

fn read(schema: &Json, bytes: &[u8]) -> crate::Result<Value> {
    parse(schema)?.read(Bytes::copy_from_slice(bytes))
}

fn write(avro: &AvroSchema, schema: &Schema, value: &Value) -> crate::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    AvroPlan::new(avro, Some(schema), AvroMapping::default())?.write(value, &mut bytes).map(|()| bytes)
}

fn long(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode::long(number, &mut bytes);
    bytes
}

#[track_caller]
fn rejected<T>(result: crate::Result<T>, expected_text: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(expected_text), "{error}");
}

#[test]
fn an_explicit_null_stays_null_and_a_missing_field_gets_the_default() {
    let avro = parse(&record("R", json!([{"name": "country", "type": ["string", "null"], "default": "DE"}]))).unwrap();
    let schema = avro.connect().unwrap();
    assert_eq!(schema.fields[0].schema.default, None);
    let value = avro.read(Bytes::from_static(&[2])).unwrap();
    assert_eq!(write(&avro, &schema, &value).unwrap(), [2]);
    let empty = Arc::new(Schema::new(levada_connector_api::SchemaType::Struct));
    assert_eq!(write(&avro, &empty, &Value::structure(empty.clone(), Vec::new())).unwrap(), b"\x00\x04DE");
}

#[test]
fn keeping_nulls_drops_connects_own_default_of_a_nullable_field() {
    let text = json!([{"type": "int", "connect.default": 7}, "null"]).to_string();
    for (keep_nulls, default) in [(false, Some(Value::Int32(7))), (true, None)] {
        let avro = AvroSchema::parse(&text, &[], AvroMapping { keep_nulls, ..AvroMapping::default() }).unwrap();
        assert_eq!(avro.connect().unwrap().default, default);
    }
}

#[test]
fn a_number_out_of_range_is_an_error_that_names_the_field() {
    for (of, bytes, expected_text) in [
        (json!("int"), long(1 << 31), "out of range for int"),
        (json!({"type": "int", "connect.type": "int8"}), long(128), "out of range for int8"),
        (json!(["null", "int"]), vec![4, 2], "union of 2"),
        (json!(["int", "null"]), vec![1, 2], "union of 2"),
        (json!(["int"]), vec![1], "union of 1"),
        (json!("boolean"), vec![2], "neither 0 nor 1"),
        (json!("long"), [vec![0xff; 9], vec![0x7f]].concat(), "too long"),
    ] {
        let error = read(&record("R", json!([{"name": "a", "type": of}])), &bytes).unwrap_err().to_string();
        assert!(error.starts_with("field a: ") && error.contains(expected_text), "{error}");
    }
    assert_eq!(read(&json!("long"), &long(i64::MIN)).unwrap(), Value::Int64(i64::MIN));
    let (int8, int32) = (
        parse(&json!({"type": "int", "connect.type": "int8"})).unwrap(),
        Schema::new(levada_connector_api::SchemaType::Int32),
    );
    assert_eq!(write(&int8, &int32, &Value::Int32(-128)).unwrap(), long(-128));
    rejected(write(&int8, &int32, &Value::Int32(128)), "out of range");
}

#[test]
fn a_null_field_is_optional_and_takes_no_bytes() {
    let avro = parse(&record("R", json!([{"name": "nothing", "type": "null"}]))).unwrap();
    let schema = avro.connect().unwrap();
    assert!(schema.fields[0].schema.optional);
    assert_eq!(write(&avro, &schema, &avro.read(Bytes::new()).unwrap()).unwrap(), [0; 0]);
}

#[test]
fn a_logical_type_is_a_parameter_that_is_not_written() {
    for (of, logical) in [("long", "timestamp-micros"), ("long", "local-timestamp-millis"), ("string", "uuid")] {
        let schema = parse(&json!({"type": of, "logicalType": logical})).unwrap().connect().unwrap();
        assert_eq!((&schema.name, schema.parameters[LOGICAL_TYPE].as_str()), (&None, logical));
        assert_eq!(avro_schema(Some(&schema), AvroMapping::default()).unwrap(), of);
    }
    let misplaced = parse(&json!({"type": "string", "logicalType": "timestamp-micros"})).unwrap();
    assert!(misplaced.connect().unwrap().parameters.is_empty());
}

fn tree() -> Json {
    let tag = json!(["null", "string", "bytes", {"type": "enum", "name": "Kind", "symbols": ["A", "B"]}]);
    let fields = json!([
        {"name": "id", "type": "int"},
        {"name": "tag", "type": tag, "default": null},
        {"name": "sizes", "type": {"type": "map", "values": "float"}, "default": {}},
        {"name": "parent", "type": ["null", "shop.Tree"], "default": null},
    ]);
    record("shop.Tree", fields)
}

/// A root whose parent has bytes as its tag, one size, and a parent of its own.
const TREE: &[u8] = b"\x02\x00\x00\x02\x04\x04\x02\xff\x02\x02k\x00\x00\x00\x3f\x00\x02\x06\x06\x02\x00\x00";

#[test]
fn the_recursive_part_is_json_in_both_directions() {
    let avro = parse(&tree()).unwrap();
    let value = avro.read(Bytes::from_static(TREE)).unwrap();
    let Value::Struct(root) = &value else { panic!("{value:?}") };
    let grandparent = r#"{"id":3,"tag":{"shop.Kind":"B"},"sizes":{},"parent":null}"#;
    let parent = format!(r#"{{"id":2,"tag":{{"bytes":"/w=="}},"sizes":{{"k":0.5}},"parent":{grandparent}}}"#);
    assert_eq!(root.values[3], Value::string(parent));
    assert_eq!(*root.schema.fields[3].schema, embedded_json::schema().optional());
    assert_eq!(write(&avro, &root.schema, &value).unwrap(), TREE);

    let with_parent = |parent: &str| {
        let values = [&root.values[..3], &[Value::string(parent)]].concat();
        write(&avro, &root.schema, &Value::structure(root.schema.clone(), values))
    };
    assert_eq!(with_parent(r#"{"id":5}"#).unwrap(), b"\x02\x00\x00\x02\x0a\x00\x00\x00");
    rejected(with_parent(r#"{"id":"5"}"#), "field parent.id: a JSON string does not fit the Avro type int");
    rejected(with_parent(r#"{"id":5,"other":1}"#), "field parent.other: ");
}

#[test]
fn a_recursive_value_is_bounded_in_depth() {
    rejected(read(&tree(), &b"\x02\x00\x00\x02".repeat(10_000)), "deeper than 120 levels");
    rejected(read(&record("R", json!([{"name": "again", "type": "R"}])), &[]), "deeper than 120 levels");
}

/// Parses the last of `count` types, each with the fields that `fields` builds from the previous type's name.
fn layers(count: usize, fields: impl Fn(&str) -> Json) -> crate::Result<AvroSchema> {
    let layer =
        |at: usize| record(&format!("T{at}"), if at == 0 { json!([]) } else { fields(&format!("T{}", at - 1)) });
    let types = (0..count).map(layer).collect::<Json>().to_string();
    AvroSchema::parse(&format!("T{}", count - 1), &[&types], AvroMapping::default())
}

#[test]
fn depth_and_size_count_through_names() {
    let one = |inner: &str| json!([{"name": "a", "type": inner}]);
    assert!(layers(100, one).unwrap().read(Bytes::new()).is_ok());
    rejected(layers(7500, one), "levels deep");
    let in_order: Json = (1..200).map(|at| record(&format!("T{at}"), one(&format!("T{}", at - 1)))).collect();
    let first = record("T0", json!([]));
    rejected(AvroSchema::parse(&in_order.to_string(), &[&first.to_string()], AvroMapping::default()), "levels deep");
    rejected(layers(40, |inner| json!([{"name": "a", "type": inner}, {"name": "b", "type": inner}])), "too large");
    let defaults =
        |inner: &str| json!([{"name": "a", "type": {"type": "array", "items": inner}, "default": vec![json!({}); 50]}]);
    rejected(layers(10, defaults), "too large");
}

#[test]
fn values_without_bytes_are_bounded_for_each_record() {
    let endless = [long(1 << 62), vec![0]].concat();
    for items in [json!("null"), record("Empty", json!([])), json!({"type": "fixed", "name": "F", "size": 0})] {
        rejected(read(&json!({"type": "array", "items": items}), &endless), "too many empty items");
    }
    let nulls = parse(&json!({"type": "array", "items": "null"})).unwrap();
    let mut block = Bytes::from([long(10_000), vec![0]].concat().repeat(5));
    while !block.is_empty() {
        nulls.take_value(&mut block).unwrap();
    }
    let fields: Json =
        (0..20).map(|at| json!({"name": format!("f{at}"), "type": if at == 0 { "int" } else { "null" }})).collect();
    let rows = [long(200_000), vec![0; 200_001]].concat();
    rejected(read(&json!({"type": "array", "items": record("Row", fields)}), &rows), "more than 4000000 values");
}

/// `original` with a few ranges replaced by one of `pieces`.
fn mutated(original: Vec<u8>, pieces: &'static [&'static [u8]]) -> impl Strategy<Value = Vec<u8>> {
    let edit = (any::<prop::sample::Index>(), 0..8_usize, prop::sample::select(pieces));
    prop::collection::vec(edit, 1..4).prop_map(move |edits| {
        let mut bytes = original.clone();
        for (at, length, piece) in edits {
            let at = at.index(bytes.len() + 1);
            bytes.splice(at..bytes.len().min(at + length), piece.iter().copied());
        }
        bytes
    })
}

/// The schema of [`tree`], with a few of its values replaced by other types.
fn mutated_schema() -> impl Strategy<Value = Json> {
    let places = vec![
        "/name",
        "/fields/0/type",
        "/fields/1/type/1",
        "/fields/1/default",
        "/fields/2/type/values",
        "/fields/2/default",
        "/fields/3/type/0",
        "/fields/3/type",
    ];
    let values = vec![
        json!("null"),
        json!("shop.Tree"),
        json!("Kind"),
        json!([]),
        json!([["shop.Tree"]]),
        json!(7),
        json!({"k": {}}),
        json!({"type": "array", "items": "shop.Tree"}),
        json!({"type": "fixed", "name": "F", "size": u64::MAX}),
        json!({"type": "enum", "name": "E", "symbols": []}),
        record("shop.Tree", json!([])),
    ];
    prop::collection::vec((prop::sample::select(places), prop::sample::select(values)), 1..4).prop_map(|edits| {
        let mut schema = tree();
        for (place, value) in edits {
            if let Some(old) = schema.pointer_mut(place) {
                *old = value;
            }
        }
        schema
    })
}

const PIECES: &[&[u8]] =
    &[b"", b"\x00", b"\x01", b"\x02", b"\x06", b"\xff", b"\x02\x00\x00\x02", b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f"];

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn mutated_data_is_rejected_or_survives_a_round_trip(bytes in mutated(TREE.to_vec(), PIECES)) {
        let avro = parse(&tree()).unwrap();
        if let Ok(value) = avro.read(bytes.into()) {
            let schema = avro.connect().unwrap();
            let written = write(&avro, &schema, &value).unwrap();
            prop_assert_eq!(write(&avro, &schema, &avro.read(written.clone().into()).unwrap()).unwrap(), written);
        }
    }

    #[test]
    fn a_mutated_schema_reads_only_values_that_fit_it(schema in mutated_schema(), bytes in mutated(TREE.to_vec(), PIECES)) {
        let style = crate::json_value::JsonStyle { validate: true, ..crate::json_value::JsonStyle::PLAIN };
        if let Ok(avro) = parse(&schema) {
            for bytes in std::iter::once(bytes).chain((0..6).map(|length| vec![0; length])) {
                if let Ok(value) = avro.read(bytes.into()) {
                    prop_assert_eq!(style.write(&value, avro.connect().as_deref(), &mut Vec::new()), Ok(()));
                }
            }
        }
    }
}

#[test]
fn a_key_whose_fields_are_not_read_keeps_its_schema_and_is_still_validated() {
    let projection = Projection::ALL.without_key_fields();
    let mut picker = Picker::keys(&projection);

    for name in ["First", "Second"] {
        let avro = parse(&record(name, json!([{"name": "id", "type": "string"}]))).unwrap();
        let blank = Value::structure(avro.connect().unwrap(), vec![Value::Null]);
        let mut pick = |bytes| AvroDecoder::new(&avro).decode(&Bytes::from_static(bytes), 0, &mut picker, &mut Trees);
        assert_eq!(pick(b"\x02a"), Some(blank));
        assert_eq!(pick(b"\x02\xff"), None);
    }
}

/// A record with each type, alone and in both kinds of nullable union, and a valid value of it.
fn every_type() -> (AvroSchema, Vec<u8>) {
    let pair = record("Pair", json!([{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]));
    let types: [(Json, &[u8]); 15] = [
        (json!("boolean"), b"\x01"),
        (json!("int"), b"\xff\xff\xff\xff\x0f"),
        (json!({"type": "int", "connect.type": "int16"}), b"\xfe\xff\x03"),
        (json!("long"), b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        (json!("float"), b"1234"),
        (json!("double"), b"12345678"),
        (json!("string"), "\x06aé".as_bytes()),
        (json!("bytes"), b"\x04\xff\0"),
        (json!(["null", "string"]), b"\x02\x02s"),
        (json!(["long", "null"]), b"\x02"),
        (json!(["null", pair]), b"\x02\x04\x02\x07"),
        (json!({"type": "array", "items": "Pair"}), b"\x02\x04\x02\x07\0"),
        (json!({"type": "map", "values": "int"}), b"\x02\x02k\x02\0"),
        (json!({"type": "enum", "name": "State", "symbols": ["A", "B"]}), b"\x02"),
        (json!(["int", "Pair"]), b"\x02\x04\x02\x07"),
    ];
    let fields = types.iter().enumerate().map(|(index, (of, _))| json!({"name": format!("f{index}"), "type": of}));

    let source = record("Source", fields.collect());
    let fields = json!([{"name": "source", "type": source}, {"name": "after", "type": "Source"}, {"name": "op", "type": "string"}]);
    let row = types.map(|(_, bytes)| bytes).concat();
    (parse(&record("t.Envelope", fields)).unwrap(), [&row[..], &row, b"\x02c"].concat())
}

#[test]
fn the_decoder_accepts_and_returns_what_the_general_reader_does_after_any_change_of_a_byte() {
    let (avro, valid) = every_type();
    let decoder = AvroDecoder::new(&avro);
    let keyless = Projection::ALL.without_key();
    let all = Projection::ALL;
    let (mut tree_picker, mut skipper) = (Picker::values(&all), Picker::keys(&keyless));
    let (mut cell_picker, mut cells) = (tree_picker.for_cells(), Cells::default());

    let mut accepted = 0;
    for at in 0..valid.len() {
        for piece in [&valid[at..=at], b"", b"\0", b"\x01", b"\x02", b"\x04", b"\x7f", b"\x80", b"\xff", b"\x02\x02"] {
            let bytes = Bytes::from([&valid[..at], piece, &valid[at + 1..]].concat());
            let expected = avro.read(bytes.clone()).ok();
            accepted += usize::from(expected.is_some());

            let tree = decoder.decode(&bytes, 0, &mut tree_picker, &mut Trees);
            let cell = decoder.decode(&bytes, 0, &mut cell_picker, &mut cells);
            let skipped = decoder.decode(&bytes, 0, &mut skipper, &mut Trees);

            assert_eq!(tree, expected, "{bytes:?}");
            assert_eq!(cell.map(|cell| cells.unpack(cell)), expected, "{bytes:?}");
            assert_eq!(skipped.is_some(), expected.is_some(), "{bytes:?}");
        }
    }
    assert!((valid.len() * 2..valid.len() * 8).contains(&accepted), "{accepted}");
}
