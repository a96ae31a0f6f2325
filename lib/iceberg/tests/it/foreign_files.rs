//! Layouts that only other writers produce.

use crate::{
    files::{list, optional},
    fixture::{Fixture, Rows, read_all},
};
use levada_connector_api::Value;
use levada_formats::avro::{AvroCodec, container_file, encode};
use levada_iceberg::*;
use parquet::{data_type::Int64Type, file::writer::SerializedFileWriter, schema::parser::parse_message_type};
use serde_json::json;
use std::sync::Arc;

#[test]
fn imported_files_are_read_by_name_mapping_and_partition() {
    let fields = vec![
        optional(1, "at", Type::Timestamp),
        optional(2, "items", list(3, Type::Long)),
        optional(4, "region", Type::String),
    ];
    let mapping = r#"[{"field-id":1,"names":["at","old_at"]},{"field-id":2,"names":["items"]}]"#;
    let schema = Schema::new(fields.clone(), Vec::new());
    let mut fixture = Fixture::new(schema, &[(4, Transform::Identity)], &[("schema.name-mapping.default", mapping)]);

    let layout =
        "message m { required group items (LIST) { repeated int64 array; } required int64 old_at (TIMESTAMP_MILLIS); }";
    let mut writer =
        SerializedFileWriter::new(Vec::new(), Arc::new(parse_message_type(layout).unwrap()), Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for (values, definitions, repetitions) in
        [([7, 8], Some(&[1, 1, 0][..]), Some(&[0, 1, 0][..])), ([1, -2], None, None)]
    {
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<Int64Type>().write_batch(&values, definitions, repetitions).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    let (content, path) = (writer.into_inner().unwrap(), fixture.directory.path().join("imported.parquet"));
    std::fs::write(&path, &content).unwrap();
    let file = DataFile {
        path: path.display().to_string(),
        format: "parquet".to_owned(),
        partition: Partition(vec![Value::string("north")]),
        record_count: 2,
        size_bytes: content.len() as u64,
        ..DataFile::default()
    };

    let row = |at, items| vec![Value::Int64(at), Value::Array(items), Value::string("north")];
    let expected = [row(1000, vec![Value::Int64(7), Value::Int64(8)]), row(-2000, vec![])];
    assert_eq!(read_all(&fixture.table, &file, &fields).unwrap(), expected);
    let removal = vec!["schema.name-mapping.default".to_owned()];
    fixture.send(&Commit::set_properties(fixture.table.metadata(), MAIN_BRANCH, [].into(), removal));
    assert!(matches!(read_all(&fixture.table, &file, &fields), Err(Error::Unsupported(_))));
}

#[test]
fn version_1_manifests_in_another_order_are_read_and_merged() {
    let mut fixture = Fixture::key_value(0, &[]);
    let file =
        fixture.write(&[vec![Value::Int64(1), Value::Int64(10)], vec![Value::Int64(2), Value::Int64(20)]]).remove(0);
    let field = |id: i32, kind| json!({"name": format!("f{id}"), "type": kind, "field-id": id});
    let record = |name: &str, fields: Vec<_>| json!({"type": "record", "name": name, "fields": fields});
    let [long, string] = [json!("long"), json!("string")];
    let store = |name: &str, schema: serde_json::Value, codec, longs: &[i64], texts: &[&str]| {
        let mut encoded = Vec::new();
        for number in longs {
            encode::long(*number, &mut encoded);
        }
        for text in texts {
            encode::bytes(text.as_bytes(), &mut encoded);
        }
        let path = fixture.directory.path().join(name);
        std::fs::write(&path, container_file(&schema.to_string(), &[], codec, 1, &encoded).unwrap()).unwrap();
        path.display().to_string()
    };
    let longs = |ids: &[i32]| ids.iter().map(|id| field(*id, long.clone())).collect::<Vec<_>>();
    let rest = vec![field(102, record("p", vec![])), field(101, string.clone()), field(100, string.clone())];
    let entry =
        record("e", [longs(&[1, 0]), vec![field(2, record("d", [longs(&[105, 104, 103]), rest].concat()))]].concat());
    let manifest =
        store("m.avro", entry, AvroCodec::Snappy, &[5, 0, 64, file.size_bytes as i64, 2], &["PARQUET", &file.path]);
    let schema = record("l", [longs(&[503, 502, 501]), vec![field(500, string)]].concat());
    let list = store("l.avro", schema, AvroCodec::Zstandard, &[5, 0, 300], &[&manifest]);
    let summary = [("operation".to_owned(), "append".to_owned())].into();
    let snapshot =
        Snapshot { snapshot_id: 5, sequence_number: 1, manifest_list: Some(list), summary, ..Snapshot::default() };
    let reference = SnapshotRef { snapshot_id: 5, ..SnapshotRef::default() };
    let updates = vec![
        TableUpdate::AddSnapshot { snapshot },
        TableUpdate::SetSnapshotRef { ref_name: "main".to_owned(), reference },
    ];
    fixture.send(&Commit { requirements: Vec::new(), updates });

    fixture.upsert(MAIN_BRANCH, [(2, 21)]);
    assert_eq!(fixture.rows(MAIN_BRANCH), Rows::from([(1, 10), (2, 21)]));
    let live = fixture.load().live_files(MAIN_BRANCH).unwrap();
    assert_eq!(live.data.iter().map(|file| file.sequence_number).collect::<Vec<_>>(), [0, 2]);
    assert!(!fixture.table.metadata().head(MAIN_BRANCH).unwrap().summary.contains_key("total-records"));
}
