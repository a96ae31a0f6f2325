//! What is read, and where reading resumes.

use crate::{
    sink::{commit_until, start},
    store::{Bucket, confluent},
};
use levada_connector_api::{
    Config, ConnectorContext, Header, Headers, Severity, SourceConnector, SourceRecord, Str, Value,
    testkit::{GroupOffsets, Offsets, SourceRun, record},
};
use levada_connector_s3::sources;
use std::time::{Duration, Instant};

fn source() -> Box<dyn SourceConnector> {
    sources()[0]()
}

/// A configuration with Confluent's keys.
fn config(bucket: &Bucket, keys: &[(&str, &str)]) -> Config {
    let mut config = bucket.confluent(&[("s3.poll.interval.ms", "100"), ("record.batch.max.size", "7")]);
    config.shift_remove("flush.size");
    config.extend(keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    config
}

/// Reads `count` records, and commits their offsets.
fn read(run: &mut SourceRun, count: usize) -> Vec<SourceRecord> {
    let (mut records, end) = (Vec::new(), Instant::now() + Duration::from_secs(20));
    while records.len() < count {
        assert!(Instant::now() < end, "{} of {count} records came", records.len());
        records.extend(run.poll().unwrap());
    }
    run.commit().unwrap();
    records
}

#[levada_server_test::needs_server]
#[test]
fn restores_a_topic_unchanged() {
    let bucket = Bucket::new();
    let keys = [
        ("store.kafka.keys", "true"),
        ("keys.format.class", "JsonFormat"),
        ("store.kafka.headers", "true"),
        ("headers.format.class", "JsonFormat"),
        ("store.kafka.timestamps", "true"),
        ("s3.compression.type", "gzip"),
        ("behavior.on.null.values", "write"),
        ("flush.size", "10"),
    ];
    let given = |partition: i32, offset: i64| {
        let value =
            if offset == 5 { Value::Null } else { Value::Map(vec![(Value::string("id"), Value::Int64(offset))]) };
        let mut given = record("t", partition, offset, value);
        given.key = Value::string(format!("key {offset}"));
        given.timestamp = 1_700_000_000_000 + offset;
        given.headers =
            Headers::from(vec![Header { key: Str::from_static("h"), schema: None, value: Value::string("v") }]);
        given
    };
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    let all: Vec<_> = (0..2).flat_map(|partition| (0..30).map(move |offset| given(partition, offset))).collect();
    run.put(&all).unwrap();
    commit_until(&mut run, &mut group, &[(0, 30), (1, 30)]);
    run.stop();

    let offsets = Offsets::default();
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &[]), &offsets).unwrap();
    let mut records = read(&mut run, 33);
    run.stop();
    // Another task resumes in the middle of an object.
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &[]), &offsets).unwrap();
    records.extend(read(&mut run, 60 - records.len()));
    run.expect_nothing();
    for partition in 0..2 {
        let found: Vec<_> = records.iter().filter(|record| record.partition == Some(partition)).collect();
        assert_eq!(found.len(), 30);
        let times: Vec<_> = found.iter().map(|record| record.timestamp.unwrap() - 1_700_000_000_000).collect();
        // A null value is in a separate object, after the others that were closed with it.
        assert_eq!(times.iter().filter(|offset| **offset != 5).copied().collect::<Vec<_>>(), {
            (0..30).filter(|offset| *offset != 5).collect::<Vec<_>>()
        });
        for (record, offset) in found.iter().zip(&times) {
            let given = given(partition, *offset);
            assert_eq!((&record.key, &record.value, &*record.topic), (&given.key, &given.value, "t"));
            assert_eq!(record.headers[0].value, Value::string("v"));
        }
    }
}

#[levada_server_test::needs_server]
#[test]
fn any_objects_are_read_by_their_names() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &[u8]| assert_eq!(bucket.request("PUT", &format!("/{key}"), body).0, 200);
    put("in/a.json", b"{\"n\":1}\n{\"n\":2}\n");
    put("in/b.txt", b"no json");
    put("other/c.json", b"{\"n\":3}");
    let keys = [("mode", "GENERIC"), ("topic.regex.list", "one:in/.*\\.json,two:other/.*")];
    let offsets = Offsets::default();
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
    let shown = |records: Vec<SourceRecord>| {
        let mut shown: Vec<_> =
            records.iter().map(|record| format!("{} {}", record.topic, record.value.to_text(None))).collect();
        shown.sort();
        shown
    };
    assert_eq!(shown(read(&mut run, 3)), ["one {n=1}", "one {n=2}", "two {n=3}"]);
    put("in/d.json", b"{\"n\":4}");
    assert_eq!(shown(read(&mut run, 1)), ["one {n=4}"]);
    run.stop();
    put("in/0.json", b"{\"n\":5}");
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
    assert_eq!(shown(read(&mut run, 1)), ["one {n=5}"], "nothing is read twice");
    run.expect_nothing();
}

#[levada_server_test::needs_server]
#[test]
fn any_objects_are_read_from_the_given_directory_only() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &[u8]| assert_eq!(bucket.request("PUT", &format!("/{key}"), body).0, 200);
    put("drop/a.json", b"{\"n\":1}\n");
    put("dropped/b.json", b"{\"n\":2}\n");
    put("other/b.json", b"{\"n\":3}\n");
    let keys = [("mode", "GENERIC"), ("topics.dir", "drop"), ("topic.regex.list", "gen:.*\\.json")];
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();
    let records = read(&mut run, 1);
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].value, Value::Map(vec![(Value::string("n"), Value::Int64(1))]));
    run.expect_nothing();
}

#[levada_server_test::needs_server]
#[test]
fn a_damaged_object_is_rejected_or_skipped() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &[u8]| assert_eq!(bucket.request("PUT", &format!("/{key}"), body).0, 200);
    put("a.json", b"{\"n\":1}\n{oops}\n");
    put("b.json", b"{\"n\":2}\n");
    let keys = [("mode", "GENERIC"), ("topic.regex.list", "t:.*")];
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();
    let error = run.take_error().to_string();
    assert!(error.contains("value 2 of a.json") && error.contains("behavior.on.error"), "{error}");
    let keys = [keys[0], keys[1], ("behavior.on.error", "ignore")];
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();
    assert_eq!(read(&mut run, 2).len(), 2);
    assert_eq!(kinds(&run), ["file_partly_sent"]);
}

fn kinds(run: &SourceRun) -> Vec<String> {
    let notes = run.context.diagnostics().into_iter().filter(|found| found.severity != Severity::Stalled);
    notes.map(|found| found.kind.name().to_owned()).collect()
}

#[levada_server_test::needs_server]
#[test]
fn an_object_that_is_replaced_after_its_first_records_is_reported() {
    let bucket = Bucket::new();
    let offsets = Offsets::default();
    let keys = [("mode", "GENERIC"), ("topic", "t")];

    let reported = ["\u{feff}{\"n\":1}\n{oops}\n", "{\"n\":1}\n"].map(|body| {
        assert_eq!(bucket.request("PUT", "/a.json", body.as_bytes()).0, 200);
        let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
        assert_eq!(read(&mut run, 1)[0].value.to_text(None), "{n=1}");
        kinds(&run)
    });
    assert_eq!(reported, [vec![], vec!["file_partly_sent"]]);
}

#[levada_server_test::needs_server]
#[test]
fn an_import_sends_a_corrected_object_once_with_its_types() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &str| assert_eq!(bucket.request("PUT", key, body.as_bytes()).0, 200);
    let rows = (0..10).map(|id| format!("{id},0{id}\n")).collect::<Vec<_>>().concat();
    put("/a.csv", &format!("id,zip\n{rows}1,2,3\n"));
    put("/b.csv.part", "id,zip\n99,99\n");

    let mut given = config(&bucket, &[("preset", "import"), ("topic", "t")]);
    given.shift_remove("format.class");
    let effective: Config = source().preset_defaults(&given).into_iter().chain(given).collect();
    let offsets = Offsets::default();
    let start = || SourceRun::start(&mut *source(), effective.clone(), &offsets).unwrap();

    let mut run = start();
    assert!(run.poll_until(|run| kinds(run) == ["file_rejected"]).is_empty());
    put("/a.csv", &format!("id,zip\n{rows}"));
    let mut records = read(&mut run, 7);
    assert!(kinds(&run).is_empty());
    run.stop();

    records.extend(read(&mut start(), 3));
    assert_eq!(records.len(), 10);
    for (id, record) in (0..).zip(records) {
        let Value::Struct(row) = record.value else { panic!("{record:?}") };
        assert_eq!(row.values, [Value::Int64(id), Value::string(format!("0{id}")), Value::string("a.csv")]);
    }
}

#[levada_server_test::needs_server]
#[test]
fn small_objects_keep_their_order_and_checkpoints_around_an_invalid_one() {
    let bucket = Bucket::new();
    for id in 0..20 {
        let body = if id == 9 { "id\n9\n1,2,3\n".to_owned() } else { format!("id\n{id}\n") };
        assert_eq!(bucket.request("PUT", &format!("/{id:02}.csv"), body.as_bytes()).0, 200);
    }

    let mut given = config(&bucket, &[("preset", "table"), ("topic", "t")]);
    given.shift_remove("format.class");
    let effective: Config = source().preset_defaults(&given).into_iter().chain(given).collect();
    let offsets = Offsets::default();
    let mut run = SourceRun::start(&mut *source(), effective.clone(), &offsets).unwrap();

    let mut ids = Vec::new();
    while ids.len() < 19 {
        let batch = run.task.poll(Duration::from_secs(60)).unwrap();
        let ends: Vec<_> = batch.checkpoints.iter().map(|checkpoint| checkpoint.after).collect();
        assert!(!ends.is_empty(), "records are missing");
        assert!(batch.records.len() <= 7);
        assert!(ends.is_sorted());
        assert!((1..=batch.records.len()).all(|after| ends.contains(&after)));

        for record in batch.records {
            let Value::Struct(row) = record.value else { panic!("{record:?}") };
            ids.push(row.values[0].clone());
        }
        run.pending.extend(batch.checkpoints);
    }
    assert_eq!(ids, (0..20).filter(|id| *id != 9).map(Value::Int64).collect::<Vec<_>>());
    assert_eq!(kinds(&run), ["file_rejected"]);

    run.commit().unwrap();
    SourceRun::start(&mut *source(), effective, &offsets).unwrap().expect_nothing();
}

#[levada_server_test::needs_server]
#[test]
fn objects_of_keys_are_not_restored_as_values() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &[u8]| assert_eq!(bucket.request("PUT", &format!("/{key}"), body).0, 200);
    put("topics/t/p/t_0_0.keys.json", b"\"key\"\n");
    put("topics/t/p/t_0_0.txt", b"value\n");
    let keys = [("format.class", "StringFormat"), ("file.delim", "_")];
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();
    let found: Vec<_> = read(&mut run, 1).into_iter().map(|record| (record.key, record.value)).collect();
    assert_eq!(found, [(Value::string("key"), Value::string("value"))]);
    run.expect_nothing();
}

#[levada_server_test::needs_server]
#[test]
fn csv_is_read_by_its_header_across_a_restart() {
    let bucket = Bucket::new();
    assert_eq!(bucket.request("PUT", "/a.csv", b"id;name\r\n1;\"a\nb\"\r\n2;M\xfcller\r\n").0, 200);
    let keys = [
        ("mode", "GENERIC"),
        ("topic.regex.list", "t:.*"),
        ("format.class", "CsvFormat"),
        ("csv.file.charset", "windows-1252"),
        ("record.batch.max.size", "1"),
    ];
    let offsets = Offsets::default();
    for expected in ["Struct{id=1,name=a\nb}", "Struct{id=2,name=Müller}"] {
        let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
        assert_eq!(read(&mut run, 1)[0].value.to_text(None), expected);
        run.stop();
    }
    for (key, value) in [("mode", "RESTORE_BACKUP"), ("csv.separator.char", "300"), ("csv.file.charset", "none")] {
        let wrong = config(&bucket, &[keys[0], keys[1], keys[2], (key, value)]);
        let error = source().info().config_def.check(&wrong).unwrap_err().to_string();
        assert!(error.contains(key), "{error}");
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_restore_reads_late_and_overwritten_objects() {
    let bucket = Bucket::new();
    let put = |offset: i32, body: &str| {
        assert_eq!(bucket.request("PUT", &format!("/topics/t/p/t_0_{offset}.txt"), body.as_bytes()).0, 200);
    };
    (1..=103).for_each(|offset| put(offset, "first\n"));
    let (keys, offsets) = ([("format.class", "StringFormat"), ("file.delim", "_")], Offsets::default());
    let start = || SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
    let mut run = start();
    assert_eq!(read(&mut run, 103).len(), 103);
    run.stop();
    put(0, "late\n");
    put(1, "old object\n");
    put(102, "first\n");
    put(103, "recent object\n");
    let mut run = start();
    let values: Vec<_> = read(&mut run, 3).iter().map(|record| record.value.to_text(None)).collect();
    assert_eq!(values, ["late", "old object", "recent object"]);
    run.stop();
    start().expect_nothing();
}

#[levada_server_test::needs_server]
#[test]
fn a_restore_reports_objects_whose_records_were_interleaved() {
    let overlaps = |second: &str, body: &str| {
        let bucket = Bucket::new();
        let (keys, offsets) = ([("format.class", "StringFormat"), ("file.delim", "_")], Offsets::default());
        // Each object is read by another run.
        [("p/t_0_0.txt", "a\nb\n"), (second, body), ("p/t_1_0.txt", "d\n")].map(|(name, body)| {
            assert_eq!(bucket.request("PUT", &format!("/topics/t/{name}"), body.as_bytes()).0, 200);
            let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
            read(&mut run, body.lines().count());
            let is_reported = run.context.problems().iter().any(|problem| problem.text.contains("out of order"));
            run.stop();
            is_reported
        })
    };
    assert_eq!(overlaps("p/t_0_2.txt", "c\n"), [false; 3]);
    assert_eq!(overlaps("q/t_0_1.txt", "c\n"), [false, true, true]);
    assert_eq!(overlaps("tombstone/t_0_2.keys.json", "\"key\"\n"), [false, true, true]);
}

#[levada_server_test::needs_server]
#[test]
fn headers_describe_the_object_on_request() {
    let bucket = Bucket::new();
    assert_eq!(bucket.request("PUT", "/in/a.csv", b"id\n1\n").0, 200);

    for format in ["CsvFormat", "StringFormat"] {
        let keys =
            [("mode", "GENERIC"), ("topic", "t"), ("format.class", format), ("file.metadata.headers.enable", "true")];
        let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();

        let record = read(&mut run, 1).remove(0);
        let header = |name: &str| record.headers.iter().find(|header| header.key == name).unwrap().value.clone();
        assert_eq!(header("source.file.name"), Value::string("a.csv"));
        assert_eq!(header("source.file.path"), Value::string("in/a.csv"));
        assert_eq!(header("source.file.size"), Value::Int64(5));
        assert!(header("source.file.last_modified").to_text(None).ends_with('Z'));
    }
}

#[levada_server_test::needs_server]
#[test]
fn csv_follows_confluents_keys_and_repeated_rejections_are_a_cause() {
    let bucket = Bucket::new();
    let schema =
        r#"{"type":"STRUCT","isOptional":false,"fieldSchemas":{"id":{"type":"INT64"},"name":{"type":"STRING"}}}"#;
    let keys = [
        ("mode", "GENERIC"),
        ("topic", "t"),
        ("format.class", "CsvFormat"),
        ("value.schema", schema),
        ("csv.first.row.as.header", "false"),
        ("csv.skip.lines", "1"),
        ("csv.quote.char", "39"),
        ("csv.null.field.indicator", "NEITHER"),
        ("behavior.on.error", "ignore"),
    ];
    assert_eq!(bucket.request("PUT", "/a.csv", b"title\n1,'a,b'\n2,\n").0, 200);
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();

    for (record, (id, name)) in read(&mut run, 2).iter().zip([(1, "a,b"), (2, "")]) {
        let Value::Struct(row) = &record.value else { panic!("{record:?}") };
        assert_eq!(row.values, [Value::Int64(id), Value::string(name)]);
        assert_eq!(record.key, Value::Null);
    }
    assert_eq!(run.context.diagnostics(), []);

    for name in ["/b.csv", "/c.csv", "/d.csv"] {
        assert_eq!(bucket.request("PUT", name, b"title\nx,y\n").0, 200);
    }
    run.poll_until(|run| run.context.diagnostics().iter().any(|report| report.is_observed));
}

#[levada_server_test::needs_server]
#[test]
fn only_csv_reads_the_schema() {
    let bucket = Bucket::new();
    let start = |format| {
        let keys = [("mode", "GENERIC"), ("topic", "t"), ("format.class", format), ("value.schema", "STRING")];
        SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default())
    };

    assert_eq!(bucket.request("PUT", "/a.json", b"{\"id\":1}\n").0, 200);
    assert_eq!(read(&mut start("JsonFormat").unwrap(), 1).len(), 1);

    let Err(error) = start("CsvFormat") else { panic!("the schema was accepted") };
    assert!(error.to_string().contains("value.schema"), "{error}");
}

#[levada_server_test::needs_server]
#[test]
fn csv_rows_without_a_value_are_reported() {
    let bucket = Bucket::new();
    assert_eq!(bucket.request("PUT", "/a.csv", b"id,name\n1,a\n,\n\n,\n2,b\n").0, 200);
    assert_eq!(bucket.request("PUT", "/b.csv", b"id,name\n3,c\n\n").0, 200);
    let keys = [("mode", "GENERIC"), ("topic", "t"), ("format.class", "CsvFormat")];

    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();
    assert_eq!(read(&mut run, 3).len(), 3);

    assert_eq!(kinds(&run), ["empty_fields_null", "empty_rows"]);
    let message = run.context.diagnostics().remove(1).message;
    assert!(message.starts_with("a.csv: rows without a value were skipped (2, from line 3 on)"), "{message}");
}

#[levada_server_test::needs_server]
#[test]
fn an_import_reports_renamed_and_copied_objects() {
    let bucket = Bucket::new();
    let keys = [("mode", "GENERIC"), ("topic", "t"), ("format.class", "AutoFormat"), ("file.on.doubt", "import")];
    let offsets = Offsets::default();
    let start = || SourceRun::start(&mut *source(), config(&bucket, &keys), &offsets).unwrap();
    let import = |run: &mut SourceRun, key: &str, id: u8| {
        assert_eq!(bucket.request("PUT", key, format!("id,name\n{id},a\n").as_bytes()).0, 200);
        read(run, 1);
    };

    let mut run = start();
    import(&mut run, "/a.csv", 1);
    import(&mut run, "/b.csv", 2);
    assert!(kinds(&run).is_empty());

    import(&mut run, "/copy.csv", 2);
    assert_eq!(kinds(&run), ["file_repeated"]);
    run.stop();

    assert_eq!(bucket.request("DELETE", "/a.csv", b"").0, 204);
    let mut run = start();
    import(&mut run, "/done/a.csv", 1);
    let message = run.context.diagnostics().remove(0).message;
    assert!(message.starts_with("done/a.csv has the same content as a.csv"), "{message}");
}

#[levada_server_test::needs_server]
#[test]
fn a_copy_and_a_doubtful_object_wait_for_their_keys() {
    let bucket = Bucket::new();
    let put = |key: &str, body: &[u8]| assert_eq!(bucket.request("PUT", key, body).0, 200);
    let offsets = Offsets::default();
    let start = |own: &[(&str, &str)]| {
        let keys = [("mode", "GENERIC"), ("topic", "t"), ("format.class", "AutoFormat")];
        SourceRun::start(&mut *source(), config(&bucket, &[&keys, own].concat()), &offsets).unwrap()
    };
    let next = |run: &mut SourceRun| read(run, 1)[0].value.to_text(None);

    put("/a.csv", b"n\n1\n");
    let mut run = start(&[]);
    next(&mut run);

    put("/a.csv", b"n\n1\n");
    put(
        "/a.csv.gz",
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\xcb\xe3\x32\xe4\x02\x00\x56\x34\xa2\xd1\x04\x00\x00\x00",
    );
    put("/b.csv", b"n\nkg\n2\n");
    put("/c.csv", b"n\n3\n");
    assert_eq!(next(&mut run), "Struct{n=3,__file=c.csv}");
    assert_eq!(kinds(&run), ["file_waits"; 2]);
    run.stop();

    let mut run = start(&[("file.on.copy", "skip"), ("skip.first.rows", "1")]);
    assert_eq!(next(&mut run), "Struct{n=2,__file=b.csv}");
    assert_eq!(kinds(&run), [""; 0]);
}

#[levada_server_test::needs_server]
#[test]
fn an_overwritten_object_is_reported_without_the_preset() {
    let bucket = Bucket::new();
    let keys = [("mode", "GENERIC"), ("topic", "t")];
    let mut run = SourceRun::start(&mut *source(), config(&bucket, &keys), &Offsets::default()).unwrap();

    for (body, expected) in [("1\n", None), ("2\n", Some("file_changed"))] {
        assert_eq!(bucket.request("PUT", "/a.json", body.as_bytes()).0, 200);
        read(&mut run, 1);
        assert_eq!(kinds(&run), expected.as_slice());
    }
}

#[test]
fn one_task_reads_all_objects_unless_copies_are_sent() {
    for (key, value, tasks) in [("file.on.copy", "wait", 1), ("file.on.copy", "add", 4), ("file.on.doubt", "import", 4)]
    {
        let keys = [
            ("s3.bucket.name", "b"),
            ("mode", "GENERIC"),
            ("topic", "t"),
            ("format.class", "AutoFormat"),
            (key, value),
        ];
        let config = keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();

        let mut connector = source();
        connector.start(ConnectorContext::new("test"), config).unwrap();

        assert_eq!(connector.task_configs(4).unwrap().len(), tasks, "{key}={value}");
    }
}
