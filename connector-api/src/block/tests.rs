//! Compares cells with trees, and blocks with lists of records.

use super::*;
use crate::{Header, Headers, Schema, SchemaType, SinkRecord, TimestampType, TopicPartition, Value};
use std::sync::Arc;

fn schema(name: &str) -> Arc<Schema> {
    Arc::new(Schema::new(SchemaType::Struct).named(name))
}

fn every_type(schema: &Arc<Schema>, number: i8) -> Value {
    let values = vec![
        Value::Null,
        Value::Boolean(number > 3),
        Value::Int8(number),
        Value::Int16(-2),
        Value::Int32(i32::MIN),
        Value::Int64(i64::MAX),
        Value::Float32(0.5),
        Value::Float64(-1.5),
        Value::string(format!("é{number}")),
        Value::Bytes(vec![0xff, number as u8].into()),
        Value::Array(vec![Value::Int8(number)]),
        Value::Map(vec![(Value::string("k"), Value::Null)]),
        Value::structure(Arc::clone(schema), Vec::new()),
    ];
    Value::structure(Arc::clone(schema), values)
}

#[test]
fn values_survive_also_if_they_are_added_after_an_unpacking() {
    let mut cells = Cells::default();

    for length in [3, 0, 4096, 4097, 7] {
        let source = crate::Bytes::from("a".repeat(length + 1));
        let text = cells.text(&source, 1..length + 1).unwrap();
        let bytes = cells.bytes(&source, 1..length + 1).unwrap();

        assert_eq!(cells.unpack(text), Value::string("a".repeat(length)));
        assert_eq!(cells.unpack(bytes), Value::Bytes(source.slice(1..)));
        assert!(cells.bytes(&source, 1..length + 2).is_none());
        assert!(cells.text(&vec![0xff; length + 1].into(), 0..length + 1).is_none());
    }
}

#[test]
fn more_schemas_than_slots_stay_apart() {
    let schemas: Vec<_> = (0..100).map(|number| schema(&number.to_string())).collect();
    let values: Vec<_> = schemas.iter().chain(&schemas).map(|schema| every_type(schema, 1)).collect();
    let mut cells = Cells::default();

    let packed: Vec<_> = values.iter().map(|value| cells.pack(value.clone())).collect();

    assert_eq!(packed.iter().map(|cell| cells.unpack(*cell)).collect::<Vec<_>>(), values);
}

#[test]
fn both_builders_reshape_a_struct_alike() {
    fn reshaped(mut builder: impl Builder) -> Value {
        let mut row = builder.pack(every_type(&schema("old"), 1));
        let taken = builder.take_field(&mut row, 8);
        assert!(builder.take_field(&mut row, 13).is_none());

        builder.extend_struct(&mut row, &schema("new"), taken.into_iter());
        builder.view(&row).to_value()
    }

    let Value::Struct(row) = reshaped(Trees) else { panic!("it stays a struct") };
    assert_eq!((&row.values[8], &row.values[13]), (&Value::Null, &Value::string("é1")));
    assert_eq!(reshaped(Cells::default()), Value::Struct(row));
}

#[test]
fn a_block_keeps_the_order_and_all_parts_of_mixed_records() {
    let schemas = [schema("a"), schema("b")];
    let topics: [Arc<str>; 2] = ["t".into(), "u".into()];
    let header = Headers::from(vec![Header { key: "h".into(), schema: None, value: Value::Null }]);
    let record = |number: i8| {
        let every = |period: i8| usize::from(number / period % 2 == 1);
        SinkRecord {
            topic: Arc::clone(&topics[every(50)]),
            partition: every(31) as i32,
            offset: number.into(),
            key_schema: (every(23) == 0).then(|| Arc::clone(&schemas[0])),
            key: if every(23) == 0 { every_type(&schemas[0], number) } else { Value::Null },
            value_schema: Some(Arc::clone(&schemas[every(19)])),
            value: every_type(&schemas[every(19)], number),
            timestamp: -i64::from(number),
            timestamp_type: [TimestampType::CreateTime, TimestampType::LogAppendTime][every(17)],
            headers: if every(13) == 0 { Headers::new() } else { header.clone() },
            original_topic: None,
        }
    };
    let records: Vec<_> = (0..100).map(record).collect();

    let mut block = SinkBlock::default();
    for record in records.clone() {
        if record.offset % 7 == 0 {
            let cells = block.spare_cells();
            block.continue_with(cells);
        }
        if record.offset % 11 == 0 {
            block.push(record);
            continue;
        }
        let key = block.cells_mut().pack(record.key);
        let value = block.cells_mut().pack(record.value);
        let place = TopicPartition { topic: record.topic, partition: record.partition };
        let row = PackedRow { offset: record.offset, timestamp: record.timestamp, key, value };
        block.push_row(&place, record.timestamp_type, record.headers, row);
    }

    for (record, expected) in block.records().zip(&records) {
        assert_eq!(format!("{:?}", record.unpack()), format!("{expected:?}"));
    }
    assert_eq!(format!("{:?}", block.to_mut()), format!("{records:?}"));
}
