//! Targets for the record batches that cross the plugin interfaces.

use crate::Target;
use bytes::Bytes;
use levada_connector_api::{
    Checkpoint, Header, Schema, SchemaType, SinkRecord, SourceBatch, SourceOffset, SourceRecord, Value,
    abi::batch::{
        SourceReader, SourceWriter, read_sink, read_sink_block, read_source, write_sink, write_sink_records,
        write_source,
    },
    packed::{Cell, PackedBatch, Part, PolledRecord, RecordTemplate, Row},
    testkit,
};
use std::sync::Arc;

pub(crate) const BATCH: Target = Target { name: "plugin-batch", seeds: batches, run: batch };
pub(crate) const POLLS: Target = Target { name: "plugin-polls", seeds: poll_sequences, run: polls };

/// A struct with many types, and its schema.
fn typed_value() -> (Option<Arc<Schema>>, Value) {
    let plain = |kind: SchemaType| Arc::new(Schema::new(kind));
    let number = Schema { default: Some(Value::Int16(2)), ..Schema::new(SchemaType::Int16) };
    let inner = Arc::new(Schema::structure([("t", Arc::new(Schema::new(SchemaType::Int64).optional()))]));

    let mut decimal = Schema { version: Some(1), ..Schema::new(SchemaType::Bytes).named("decimal") };
    decimal.parameters.insert("scale".to_owned(), "2".to_owned());

    let schema = Arc::new(Schema::structure([
        ("i", Arc::new(number)),
        ("s", plain(SchemaType::String)),
        ("d", Arc::new(decimal)),
        ("a", Arc::new(Schema::array(plain(SchemaType::Float64)))),
        ("m", Arc::new(Schema::map(plain(SchemaType::String), plain(SchemaType::Boolean)))),
        ("n", Arc::clone(&inner)),
    ]));
    let values = vec![
        Value::Int16(1),
        Value::string("é"),
        Value::Bytes(Bytes::from_static(&[4, 226])),
        Value::Array(vec![Value::Float64(1e3)]),
        Value::Map(vec![(Value::string("k"), Value::Boolean(true))]),
        Value::structure(inner, vec![Value::Int64(1)]),
    ];
    (Some(Arc::clone(&schema)), Value::structure(schema, values))
}

fn batches() -> Vec<Vec<u8>> {
    let (value_schema, value) = typed_value();
    let source = SourceRecord { value_schema: value_schema.clone(), ..SourceRecord::new("t", value.clone()) };
    let sink = SinkRecord { value_schema, ..testkit::record("t", 0, 0, value) };
    let batch = SourceBatch { records: vec![source], checkpoints: Vec::new() };
    vec![write_source(&batch).unwrap(), write_sink(&[sink.clone(), sink]).unwrap()]
}

/// A sink batch must read the same as trees and as cells.
fn batch(input: &[u8]) {
    let input = Bytes::copy_from_slice(input);
    if let Ok(batch) = read_source(input.clone()) {
        write_source(&batch).expect("a decoded batch can be encoded");
    }

    let trees = read_sink(input.clone()).ok().map(|records| write_sink(&records).unwrap());
    let cells = read_sink_block(input).ok().map(|block| write_sink_records(&block.to_refs()).unwrap());
    assert_eq!(trees, cells);
}

fn packing_writer() -> SourceWriter {
    let mut writer = SourceWriter::default();
    writer.set_max_version(SourceReader::MAX_VERSION);
    writer
}

/// Polls that define, reuse and release a template.
fn poll_sequences() -> Vec<Vec<u8>> {
    let (_, Value::Struct(typed)) = typed_value() else { panic!("the value is a struct") };
    let mut row = Row::default();
    row.extend(typed.values.iter().cloned());

    let header = Header { key: "h".into(), schema: None, value: Value::string("é") };
    let template = RecordTemplate::new("t", Part::cells(&typed.schema, 0));
    let first = Arc::new(template.with_key(Part::Cell(0)).with_headers(vec![header].into()));
    let second = Arc::new(RecordTemplate::new("u", Part::Constant(Value::Int8(1))));

    let mut writer = packing_writer();
    let polls = [Arc::clone(&first), first, second].map(|template| {
        let records = vec![PolledRecord::Packed(template, row.clone()), SourceRecord::new("t", Value::Null).into()];
        let checkpoints = vec![Checkpoint::new(1, Arc::default(), SourceOffset::new())];
        writer.write(PackedBatch { records, checkpoints }).unwrap()
    });
    vec![polls.concat(), polls[2].clone(), batches().remove(0)]
}

/// The polls of one task, each of which begins at a magic number. What is accepted must survive a further crossing.
fn polls(input: &[u8]) {
    let mut bounds: Vec<_> = (0..input.len()).filter(|at| input[*at..].starts_with(b"LVB1")).collect();
    bounds.push(input.len());

    let mut reader = SourceReader::default();
    let mut writer = packing_writer();
    let mut second_reader = SourceReader::default();
    for range in bounds.windows(2) {
        let Ok(batch) = reader.read(Bytes::copy_from_slice(&input[range[0]..range[1]])) else { continue };
        batch.records.iter().for_each(check_strings);

        let copy = PackedBatch { records: batch.records.clone(), checkpoints: Vec::new() };
        let again = second_reader.read(writer.write(copy).unwrap().into()).unwrap();

        let expected = SourceBatch { checkpoints: Vec::new(), ..batch.unpack() };
        assert_eq!(write_source(&again.unpack()).unwrap(), write_source(&expected).unwrap());
    }
}

/// A row returns its strings unchecked.
fn check_strings(record: &PolledRecord) {
    let PolledRecord::Packed(_, row) = record else { return };
    for index in 0..row.len() {
        if let Cell::Text(text) = row.get(index) {
            str::from_utf8(text.as_bytes()).expect("an accepted string is valid UTF-8");
        }
    }
}
