//! Compares the batch readers of JSON and Avro with their converters, on seeded change events that are partly damaged.

use super::*;
use levada_connector_api::{Projection, block::ValueRef};
use proptest::{prelude::*, sample::Index, strategy::Strategy};

/// The bytes that damage an event.
const PIECES: &[&[u8]] =
    &[b"", b"\0", b"\x01", b"\x02", b"\xff", b"\"", b"\\", b"{", b"}", b",", b"7", b" ", b"null", b"\"x\":1,"];

fn schema() -> Json {
    let row = |field| {
        let fields = json!([
            {"field": "id", "type": "int64"},
            {"field": "note", "type": "string", "optional": true},
            {"field": "price", "type": "bytes", "name": levada_connector_api::logical::DECIMAL, "parameters": {"scale": "2"}},
        ]);
        json!({"field": field, "type": "struct", "optional": true, "name": "shop.Value", "fields": fields})
    };
    let source = json!([
        {"field": "table", "type": "string"},
        {"field": "snapshot", "type": "string", "optional": true, "default": "false"},
        {"field": "lsn", "type": "int64", "optional": true},
        {"field": "part", "type": "int16"},
        {"field": "tags", "type": "array", "items": {"type": "string"}},
    ]);
    let fields = json!([
        row("before"), row("after"),
        {"field": "source", "type": "struct", "name": "shop.Source", "fields": source},
        {"field": "op", "type": "string"},
        {"field": "ts_ms", "type": "int64", "optional": true},
    ]);
    json!({"type": "struct", "name": "shop.Envelope", "fields": fields})
}

/// Events whose `source` often repeats.
fn event() -> impl Strategy<Value = Json> {
    (any::<i64>(), proptest::option::of("[a\"é\n]{0,20}"), 0..3_u8, any::<bool>()).prop_map(
        |(id, note, lsn, is_delete)| {
            let row = json!({"id": id, "note": note, "price": "+y4="});
            let table = if lsn == 0 { "t\"é" } else { "t" };
            let source = json!({"table": table, "snapshot": null, "lsn": lsn, "part": 1, "tags": ["a"]});
            let (before, after, op) = if is_delete { (row, Json::Null, "d") } else { (Json::Null, row, "c") };
            json!({"before": before, "after": after, "source": source, "op": op, "ts_ms": id / 2})
        },
    )
}

/// The position from the end, the length and the replacement of the damage.
type Damage = Option<(Index, usize, &'static [u8])>;

fn damage() -> impl Strategy<Value = Damage> {
    proptest::option::weighted(0.5, (any::<Index>(), 0..3_usize, prop::sample::select(PIECES)))
}

fn damaged(mut bytes: Vec<u8>, damage: Damage) -> Bytes {
    if let Some((at, length, piece)) = damage {
        let at = bytes.len() - 1 - at.index(bytes.len().min(250));
        bytes.splice(at..bytes.len().min(at + length), piece.iter().copied());
    }
    bytes.into()
}

/// What must be left of a value: nothing without a projection, else the fields that it reads.
fn picked(whole: SchemaAndValue, projection: Option<&Projection>) -> (Option<Arc<Schema>>, Value) {
    let (Some(projection), SchemaAndValue { schema, mut value }) = (projection, whole) else {
        return (None, Value::Null);
    };
    if let Value::Struct(event) = &mut value {
        let event = Arc::make_mut(event);
        for (field, value) in event.schema.fields.iter().zip(&mut event.values) {
            if !projection.has_event_field(&field.name) {
                *value = Value::Null;
            }
        }
    }
    (schema, value)
}

/// An intact record must take the fast path, and no record may get another result there.
fn compare(
    records: &[(Bytes, bool)],
    projection: Option<&Projection>,
    general: impl Fn(&Bytes) -> Result<SchemaAndValue, ConvertError>,
    mut fast: impl FnMut(&Bytes) -> Option<SchemaAndValue>,
) {
    for (bytes, is_intact) in records {
        let expected = general(bytes).ok().map(|whole| picked(whole, projection));
        let found = fast(bytes).map(|read| (read.schema, read.value));
        assert!(found.is_some() || !is_intact, "{bytes:?}");
        assert!(found.is_none() || found == expected, "{bytes:?}: {found:?} instead of {expected:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_batch_reader_accepts_and_returns_only_what_its_converter_does(
        events in prop::collection::vec((event(), damage()), 40),
        use_defaults in any::<bool>(),
    ) {
        let config = Config::from([("replace.null.with.default".to_owned(), use_defaults.to_string())]);
        let (json, avro) = (JsonConverter::from_config(&config).unwrap(), AvroFormat::from_config(&Config::new()).unwrap());
        let envelope = |event: &Json| json!({"schema": schema(), "payload": event}).to_string().into_bytes();
        let value = |event: &Json| json.to_connect("t", Some(envelope(event).into())).unwrap();
        let connect = value(&events[0].0).schema;
        let content = avro.schema(connect.as_deref()).unwrap().0;
        let known = Known { id: 1, guid: String::new(), version: Some(3), content, references: Vec::new() };
        let (writer, reader) = (avro.writer(&known, connect.as_deref()).unwrap(), avro.reader(&known).unwrap());
        let (mut texts, mut messages) = (Vec::new(), Vec::new());
        for (event, damage) in &events {
            let mut message = Vec::new();
            writer.write(&value(event).value, &mut message).unwrap();
            texts.push((damaged(envelope(event), *damage), damage.is_none()));
            messages.push((damaged(message, *damage), damage.is_none()));
        }
        let (all, keyless) = (Projection::ALL, Projection::ALL.without_key());
        let row = Projection::ALL.with_event_fields(["after", "op"]);
        for projection in [Some(&all), Some(&row), None] {
            let picker = || projection.map_or_else(|| Picker::keys(&keyless), Picker::values);
            let (mut batch, mut picker) = (json.batch_reader("t", picker()).unwrap(), picker());
            compare(&texts, projection, |bytes| json.to_connect("t", Some(bytes.clone())), |bytes| batch.read(&[], bytes));
            compare(&messages, projection, |bytes| reader.read(bytes.clone()), |bytes| reader.pick(bytes.clone(), &mut picker));

            let (mut picker, mut cells) = (picker.for_cells(), Cells::default());
            compare(&messages, projection, |bytes| reader.read(bytes.clone()), |bytes| {
                let cell = reader.pick_cells(bytes, 0, &mut picker, &mut cells)?;
                let schema = if let ValueRef::Struct(event) = cells.get(cell) { Some(Arc::clone(event.schema())) } else { None };
                Some(SchemaAndValue { schema, value: cells.unpack(cell) })
            });
        }
    }
}

#[test]
fn a_batch_may_switch_between_schemas_and_only_change_events_are_projected() {
    let json = JsonConverter::from_config(&Config::new()).unwrap();
    let envelope = |name: &str, kind: &str| {
        let source = json!({"field": "source", "type": "struct", "fields": [{"field": "n", "type": kind}]});
        let schema = json!({"type": "struct", "name": name, "fields": [source, {"field": "op", "type": "string"}]});
        Bytes::from(json!({"schema": schema, "payload": {"source": {"n": 1}, "op": "c"}}).to_string())
    };
    let records = [envelope("a.Envelope", "int8"), envelope("a.Envelope", "int64"), envelope("a.Row", "int8")];
    let no_source = Projection::ALL.with_event_fields(["op"]);
    let everything = Projection::ALL;
    let [mut all, mut some] =
        [&everything, &no_source].map(|read| json.batch_reader("t", Picker::values(read)).unwrap());
    for bytes in records.iter().cycle().take(9) {
        let whole = json.to_connect("t", Some(bytes.clone())).unwrap().value;
        assert_eq!(all.read(&[], bytes).unwrap().value, whole);
        assert_eq!(some.read(&[], bytes).unwrap().value == whole, *bytes == records[2]);
    }
}
