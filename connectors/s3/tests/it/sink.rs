//! What is written, and where.

use crate::store::{Bucket, aiven, confluent, numbered};
use levada_connector_api::{
    Config, ErrorKind, PreviewLimits, SinkConnector, SinkRecord, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, record},
};
use std::{
    thread,
    time::{Duration, Instant},
};

pub(crate) fn partition(number: i32) -> TopicPartition {
    TopicPartition { topic: "t".into(), partition: number }
}

pub(crate) fn start(connector: &mut dyn SinkConnector, config: Config, group: &GroupOffsets) -> SinkRun {
    SinkRun::start(connector, config, &[partition(0), partition(1)], group).unwrap()
}

/// Commits until the group is at these offsets.
pub(crate) fn commit_until(run: &mut SinkRun, group: &mut GroupOffsets, offsets: &[(i32, i64)]) {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        run.commit(group).unwrap();
        let done =
            |(number, offset): &(i32, i64)| group.get(&partition(*number)).is_some_and(|known| known.0 == *offset);
        if offsets.iter().all(done) {
            return;
        }
        assert!(Instant::now() < end, "{group:?} is not at {offsets:?}: {:?}", run.context.problems());
        thread::sleep(Duration::from_millis(5));
    }
}

/// Puts records, and retries after a retriable error.
fn put_with_retries(run: &mut SinkRun, records: &[SinkRecord]) {
    let end = Instant::now() + Duration::from_secs(120);
    while let Err(error) = run.put(records) {
        assert!(error.kind == ErrorKind::Retriable && Instant::now() < end, "{error}");
    }
}

fn written(connector: &mut dyn SinkConnector, config: Config, records: &[SinkRecord], until: i64) {
    let mut group = GroupOffsets::new();
    let mut run = start(connector, config, &group);
    run.put(records).unwrap();
    commit_until(&mut run, &mut group, &[(0, until)]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn files_are_closed_by_their_count_and_named_as_confluents() {
    let bucket = Bucket::new();
    written(&mut *confluent(), bucket.confluent(&[]), &numbered(0..8), 6);
    assert_eq!(bucket.keys(), ["topics/t/partition=0/t+0+0000000000.json", "topics/t/partition=0/t+0+0000000003.json"]);
    assert_eq!(bucket.lines(), ["0", "1", "2", "3", "4", "5"]);
    let (_, head, _) = bucket.request("HEAD", "/topics/t/partition=0/t%2B0%2B0000000003.json", b"");
    assert!(head.contains("x-amz-meta-connect-end-offset: 6"), "{head}");
}

#[levada_server_test::needs_server]
#[test]
fn files_are_partitioned_and_compressed_as_configured() {
    let bucket = Bucket::new();
    let value = |offset: i64, country: &'static str| {
        record("t", 0, offset, Value::Map(vec![(Value::string("country"), Value::string(country))]))
    };
    let keys = [
        ("partitioner.class", "io.confluent.connect.storage.partitioner.FieldPartitioner"),
        ("partition.field.name", "country"),
        ("topics.dir", ""),
        ("s3.compression.type", "gzip"),
        ("filename.offset.zero.pad.width", "3"),
        ("s3.object.tagging", "true"),
    ];
    let records = [value(0, "FR"), value(1, "DE"), value(2, "FR")];
    written(&mut *confluent(), bucket.confluent(&keys), &records, 3);
    assert_eq!(bucket.keys(), ["t/country=DE/t+0+001.json.gz", "t/country=FR/t+0+000.json.gz"]);
    let compressed = bucket.read("t/country=FR/t+0+000.json.gz");
    assert_eq!(compressed[..2], [0x1f, 0x8b]);
    let tags = bucket.request("GET", "/t/country=FR/t%2B0%2B000.json.gz?tagging", b"").2;
    let tags = String::from_utf8(tags).unwrap();
    let tags: String = tags.split_whitespace().collect();
    assert!(tags.contains("<Key>endOffset</Key><Value>2</Value>"), "{tags}");
}

#[levada_server_test::needs_server]
#[test]
fn large_objects_are_written_in_parts() {
    let bucket = Bucket::new();
    let text = |offset: i64| {
        // Text that is deterministic, but differs between records.
        let line: String = (0..1000).map(|place| char::from(b'a' + ((place * 7 + offset * 13) % 26) as u8)).collect();
        record("t", 0, offset, Value::string(format!("{offset} {line}")))
    };
    let records: Vec<_> = (0..12_000).map(text).collect();
    let keys = [("flush.size", "12000"), ("s3.part.size", "5242880"), ("buffer.memory.bytes", "16777216")];
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    for batch in records.chunks(500) {
        put_with_retries(&mut run, batch);
    }
    commit_until(&mut run, &mut group, &[(0, 12_000)]);
    run.stop();
    assert_eq!(bucket.keys().len(), 1);
    let expected: Vec<_> = records.iter().map(|record| format!("{:?}", record.value.to_text(None))).collect();
    assert!(bucket.lines() == expected, "every record is there, in order");
    assert_eq!(bucket.open_uploads(), 0);
}

#[levada_server_test::needs_server]
#[test]
fn many_open_files_wait_on_disk() {
    let bucket = Bucket::new();
    let fields = [
        ("partitioner.class", "FieldPartitioner"),
        ("partition.field.name", "file"),
        ("flush.size", "40000"),
        ("buffer.memory.bytes", "16777216"),
    ];
    let filler = Value::string("x".repeat(700));
    let value = |offset: i64| {
        let entry = |name: &'static str, value| (Value::string(name), value);
        let fields = vec![
            entry("file", Value::Int64(offset % 200)),
            entry("id", Value::Int64(offset)),
            entry("x", filler.clone()),
        ];
        record("t", 0, offset, Value::Map(fields))
    };
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&fields), &group);
    for begin in (0..40_000).step_by(1000) {
        put_with_retries(&mut run, &(begin..begin + 1000).map(value).collect::<Vec<_>>());
    }
    commit_until(&mut run, &mut group, &[(0, 40_000)]);
    run.stop();
    assert_eq!(bucket.keys().len(), 200);
    let id = |line: &String| line.split("\"id\":").nth(1).unwrap().split(',').next().unwrap().parse::<i64>().unwrap();
    let mut ids: Vec<_> = bucket.lines().iter().map(id).collect();
    ids.sort_unstable();
    assert_eq!(ids, (0..40_000).collect::<Vec<_>>());
}

#[levada_server_test::needs_server]
#[test]
fn aivens_names_and_lines() {
    let bucket = Bucket::new();
    let mut one = record("t", 0, 7, Value::string("hello, world"));
    one.key = Value::string("k");
    one.timestamp = 1_577_836_801_000;
    let keys = [("file.compression.type", "none"), ("format.output.fields", "key,value,offset,timestamp")];
    written(&mut *aiven(), bucket.aiven(&keys), &[one.clone()], 8);
    assert_eq!(bucket.keys(), ["t-0-7"]);
    assert_eq!(bucket.lines(), ["aw==,aGVsbG8sIHdvcmxk,7,2020-01-01T00:00:01Z"]);

    let bucket = Bucket::new();
    let keys = [
        ("file.name.template", "{{topic}}/{{partition:padding=true}}-{{start_offset}}.jsonl"),
        ("output_compression", "none"),
        ("format.output.type", "jsonl"),
        ("format.output.fields", "key,value,offset,timestamp"),
    ];
    written(&mut *aiven(), bucket.aiven(&keys), &[one.clone()], 8);
    assert_eq!(bucket.keys(), ["t/0000000000-7.jsonl"]);
    assert_eq!(bucket.lines(), [r#"{"key":"k","value":"hello, world","offset":7,"timestamp":"2020-01-01T00:00:01Z"}"#]);

    let bucket = Bucket::new();
    let keys = [
        ("file.name.template", "{{key}}"),
        ("file.compression.type", "none"),
        ("format.output.fields.value.encoding", "none"),
    ];
    let mut later = one.clone();
    (later.offset, later.value) = (8, Value::string("newer"));
    written(&mut *aiven(), bucket.aiven(&keys), &[one, later], 9);
    assert_eq!((bucket.keys(), bucket.lines()), (vec!["k".to_owned()], vec!["newer".to_owned()]));
}

#[levada_server_test::needs_server]
#[test]
fn aivens_names_have_one_extension() {
    let template = [("file.name.template", "{{topic}}-{{partition}}-{{start_offset}}.jsonl.gz")];
    for (keys, name) in [(&template[..0], "t-0-7.gz"), (&template[..], "t-0-7.jsonl.gz")] {
        let bucket = Bucket::new();
        written(&mut *aiven(), bucket.aiven(keys), &[record("t", 0, 7, Value::string("x"))], 8);
        assert_eq!(bucket.keys(), [name]);
        assert_eq!(bucket.read(name)[..2], [0x1f, 0x8b]);
    }
}

#[levada_server_test::needs_server]
#[test]
fn aivens_prefix_is_filled_in() {
    for key in ["aws.s3.prefix", "aws_s3_prefix"] {
        let bucket = Bucket::new();
        let keys = [(key, "p/{{topic}}/{{ utc_date }}/"), ("file.compression.type", "none")];
        written(&mut *aiven(), bucket.aiven(&keys), &[record("t", 0, 7, Value::string("x"))], 8);
        let names = bucket.keys();
        let date = names[0].strip_prefix("p/t/").and_then(|rest| rest.strip_suffix("/t-0-7")).unwrap();
        assert!(names.len() == 1 && date.len() == 10 && date.starts_with("20"), "{names:?}");
    }
}

#[levada_server_test::needs_server]
#[test]
fn aivens_formats_write_a_tombstone_or_say_that_it_is_one() {
    let bucket = Bucket::new();
    let tombstone = [record("t", 0, 7, Value::Null)];
    let limits = PreviewLimits::new(1, 1 << 20, Duration::from_secs(60));

    for (format, fields, fails) in [
        ("parquet", "key,value", true),
        ("avro", "value", true),
        ("parquet", "key,offset", false),
        ("csv", "key,value", false),
        ("json", "key,value", false),
        ("jsonl", "value", false),
    ] {
        let config = bucket.aiven(&[("format.output.type", format), ("format.output.fields", fields)]);
        assert_eq!(aiven().declare(&config).fails_on_tombstones.is_some(), fails, "{format} {fields}");

        let planned = aiven().preview(&config, &tombstone, &limits).unwrap().unwrap();
        let names_it = planned[0].error.as_ref().map(|error| error.contains("it is a tombstone"));
        assert_eq!(names_it, fails.then_some(true), "{planned:?}");
    }
}

#[levada_server_test::needs_server]
#[test]
fn an_unwritable_record_affects_no_other() {
    let bucket = Bucket::new();
    let keys = [("format.class", "io.confluent.connect.s3.format.bytearray.ByteArrayFormat"), ("flush.size", "4")];
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    run.context.tolerate_errors();
    let value = |offset, value| record("t", 0, offset, value);
    let records =
        [value(0, Value::string("a")), value(1, Value::Null), value(2, Value::Int8(1)), value(3, Value::string("b"))];
    run.put(&records).unwrap();
    run.put(&[value(4, Value::string("c"))]).unwrap();
    commit_until(&mut run, &mut group, &[(0, 5)]);
    assert_eq!(bucket.lines(), ["a", "b", "c"]);
    let reported: Vec<_> = run.context.reported().into_iter().map(|(record, text)| (record.offset, text)).collect();
    assert_eq!(reported.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [1, 2]);
    assert!(reported[0].1.contains("behavior.on.null.values") && reported[1].1.contains("ByteArrayConverter"));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn plain_json_gets_a_schema_for_parquet() {
    let bucket = Bucket::new();
    let keys = [("format.class", "ParquetFormat"), ("flush.size", "2"), ("schemaless.schema.infer", "true")];
    let value = |offset: i64, name: &'static str| {
        record("t", 0, offset, Value::Map(vec![(Value::string(name), Value::Int64(offset))]))
    };
    // A new field does not begin another file.
    let records = [value(0, "a"), value(1, "b"), value(2, "a"), value(3, "c")];
    written(&mut *confluent(), bucket.confluent(&keys), &records, 4);
    let names = ["0000000000", "0000000002"].map(|offset| format!("topics/t/partition=0/t+0+{offset}.snappy.parquet"));
    assert_eq!(bucket.keys(), names);
    let found = errors_of(&bucket, &[("schemaless.schema.file", "/nowhere/schema.json")]);
    assert!(found.contains("schemaless.schema.file") && found.contains("can't be read"), "{found}");
}

fn errors_of(bucket: &Bucket, keys: &[(&str, &str)]) -> String {
    confluent().info().config_def.check(&bucket.confluent(keys)).unwrap_err().to_string()
}
