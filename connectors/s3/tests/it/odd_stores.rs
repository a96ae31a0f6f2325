//! Stores that differ from S3, and servers that are not object stores.

use crate::{
    proxy::{Fault, Proxy},
    sink::{commit_until, partition, start},
    store::{Bucket, aiven, confluent, numbered},
};
use levada_connector_api::{
    Config, ConnectorError, ErrorKind, Problem, Severity, TopicPartition, Value,
    testkit::{GroupOffsets, Offsets, SinkRun, SourceRun, record},
};
use levada_connector_s3::sources;
use std::{
    error::Error,
    sync::LazyLock,
    thread,
    time::{Duration, Instant},
};

pub(crate) fn eventually<T>(mut probe: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(Instant::now() < end, "the condition never held");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Writes an object through `proxy` until the sink reports a problem, and checks that nothing is committed.
fn problem_of_sink(proxy: &Proxy) -> Problem {
    let config = Bucket::unserved().confluent(&[("store.url", &proxy.url()), ("s3.retry.backoff.ms", "1")]);
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), config, &group);
    run.put(&numbered(0..3)).unwrap();
    let problem = eventually(|| {
        run.commit(&mut group).unwrap();
        run.context.problems().pop()
    });
    assert_eq!((group[&partition(0)].0, problem.severity), (0, Severity::Stalled));
    run.stop();
    problem
}

#[test]
fn a_login_page_confirms_no_write() {
    let proxy = Proxy::by_head(&Bucket::unserved(), |_, _| Fault::Respond("", "<html>Sign in</html>"));
    let Problem { text, .. } = problem_of_sink(&proxy);
    assert!(text.contains("no ETag") && text.contains("store.url"), "{text}");
}

#[test]
fn a_frozen_store_is_reported_as_a_stall() {
    let proxy = Proxy::by_head(&Bucket::unserved(), |head, _| {
        if head.starts_with("PUT") { Fault::Frozen } else { Fault::Rejected(403, "AccessDenied") }
    });
    let Problem { text, .. } = problem_of_sink(&proxy);
    assert!(text.starts_with(&format!("{} does not respond", proxy.url())), "{text}");
}

/// Starts a sink and gives it one object of two parts.
fn write_large_object(bucket: &Bucket, proxy: &Proxy, keys: &[(&str, &str)], group: &GroupOffsets) -> SinkRun {
    let url = proxy.url();
    let base = [("store.url", url.as_str()), ("s3.part.size", "5242880"), ("flush.size", "6")];
    let mut run = start(&mut *confluent(), bucket.confluent(&[&base[..], keys].concat()), group);
    let filler = Value::string("x".repeat(900_000));
    run.put(&(0..6).map(|offset| record("t", 0, offset, filler.clone())).collect::<Vec<_>>()).unwrap();
    run
}

#[levada_server_test::needs_server]
#[test]
fn a_store_with_object_lock_and_without_conditions_or_checksums_works() {
    let bucket = Bucket::new();
    let proxy = Proxy::by_head(&bucket, |head, _| match () {
        () if head.contains("checksum") => Fault::Rejected(400, "InvalidArgument"),
        () if head.contains("x-amz-tagging") => Fault::Rejected(403, "AccessDenied"),
        () if head.contains("if-none-match") => Fault::Rejected(501, "NotImplemented"),
        () if head.starts_with("PUT") && !head.contains("content-md5") => Fault::Rejected(400, "MissingContentMD5"),
        () => Fault::None,
    });
    let mut group = GroupOffsets::new();
    let mut run = write_large_object(&bucket, &proxy, &[("s3.object.tagging", "true")], &group);
    commit_until(&mut run, &mut group, &[(0, 6)]);
    run.put(&numbered(6..12)).unwrap();
    commit_until(&mut run, &mut group, &[(0, 12)]);
    run.stop();
    assert_eq!((bucket.keys().len(), bucket.lines().len()), (2, 12));
    let tags = bucket.request("GET", "/topics/t/partition=0/t%2B0%2B0000000000.json?tagging", b"").2;
    assert!(String::from_utf8(tags).unwrap().contains("recordCount"));
    assert!(
        proxy.seen(Fault::Rejected(501, "NotImplemented")) && proxy.seen(Fault::Rejected(400, "MissingContentMD5"))
    );
    assert!(!proxy.seen(Fault::Rejected(400, "InvalidArgument")));
}

#[levada_server_test::needs_server]
#[test]
fn an_upload_that_cannot_be_completed_restarts_the_task() {
    let bucket = Bucket::new();
    let proxy = Proxy::new(&bucket, |line, _, again| match again {
        _ if !(line.starts_with("POST") && line.contains("uploadId=")) => Fault::None,
        0 => Fault::Respond("", "<Error><Code>InternalError</Code><Message>cut</Message>"),
        _ => Fault::Rejected(200, "InvalidPart"),
    });
    let mut group = GroupOffsets::new();
    let mut run = write_large_object(&bucket, &proxy, &[("s3.retry.backoff.ms", "1")], &group);
    let error = eventually(|| run.commit(&mut group).err());
    run.stop();
    let cause = error.source().and_then(|cause| cause.downcast_ref::<ConnectorError>()).unwrap();
    assert_eq!((error.kind, cause.kind), (ErrorKind::Fatal, ErrorKind::Retriable), "{error}");
    assert!(error.message.contains("InvalidPart"), "{error}");
    assert_eq!((group[&partition(0)].0, bucket.keys().len(), bucket.open_uploads()), (0, 0, 0));

    let mut run = write_large_object(&bucket, &Proxy::new(&bucket, |_, _, _| Fault::None), &[], &group);
    commit_until(&mut run, &mut group, &[(0, 6)]);
    run.stop();
    assert_eq!(bucket.lines().len(), 6);
}

#[levada_server_test::needs_server]
#[test]
fn a_sink_that_may_not_read_keeps_the_object_of_another_topic() {
    let bucket = Bucket::new();
    let proxy = Proxy::by_head(&bucket, |head, _| {
        if head.starts_with("PUT") { Fault::None } else { Fault::Rejected(403, "AccessDenied") }
    });
    let url = proxy.url();
    let config = bucket.confluent(&[("store.url", &url), ("flush.size", "1"), ("behavior.on.null.values", "ignore")]);
    let partitions = [partition(0), TopicPartition { topic: "routed".into(), partition: 0 }];

    let mut group = GroupOffsets::new();
    let mut run = SinkRun::start(&mut *confluent(), config, &partitions, &group).unwrap();
    run.put(&numbered(0..1)).unwrap();
    commit_until(&mut run, &mut group, &[(0, 1)]);
    let written = bucket.lines();

    let mut routed = record("t", 0, 0, Value::string("other"));
    routed.original_topic = Some("routed".into());
    // The test kit tracks offsets by the routed name, so a skipped record advances those of the original topic.
    run.put(&[routed, record("routed", 0, 1, Value::Null)]).unwrap();
    let error = eventually(|| run.commit(&mut group).err());
    run.stop();

    assert!(error.message.contains("those of topic routed would replace them"), "{error}");
    assert_eq!(bucket.lines(), written);
}

/// A listing in which each object has 10 bytes.
fn listing(keys: &[&str], tail: &str) -> Fault {
    let object = |key: &&str| {
        format!("<Contents><Key>{key}</Key><Size>10</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>")
    };
    let objects: String = keys.iter().map(object).collect();
    Fault::Respond("", format!("<ListBucketResult>{objects}{tail}</ListBucketResult>").leak())
}

fn source_config(proxy: &Proxy, keys: &[(&str, &str)]) -> Config {
    let url = proxy.url();
    let base = [("store.url", url.as_str()), ("mode", "GENERIC"), ("topic.regex.list", "t:.*")];
    let mut config = Bucket::unserved().confluent(&[&base[..], keys].concat());
    config.shift_remove("flush.size");
    config
}

fn start_source(config: Config, offsets: &Offsets) -> SourceRun {
    SourceRun::start(&mut *sources()[0](), config, offsets).unwrap()
}

#[test]
fn a_decompressed_object_is_read_whole_although_ranges_are_ignored() {
    static ROWS: LazyLock<String> = LazyLock::new(|| (0..1000).map(|row| row.to_string() + "\n").collect());
    let proxy = Proxy::by_head(&Bucket::unserved(), |head, _| {
        let headers = "x-goog-stored-content-encoding: gzip\r\nExpires: 0\r\n";
        if head.contains("list-type") { listing(&["rows.json"], "") } else { Fault::Respond(headers, &ROWS) }
    });
    let (offsets, mut values) = (Offsets::default(), Vec::new());
    for _ in 0..2 {
        let mut run = start_source(source_config(&proxy, &[("record.batch.max.size", "500")]), &offsets);
        values.extend(run.take(500).unwrap().into_iter().map(|record| record.value));
        run.commit().unwrap();
        run.stop();
    }
    assert_eq!(values, (0..1000).map(Value::Int64).collect::<Vec<_>>());
}

#[test]
fn archived_and_unaddressable_objects_obey_the_error_behavior() {
    let proxy = Proxy::by_head(&Bucket::unserved(), |head, _| match () {
        () if head.contains("start-after=b") => listing(&["c"], ""),
        () if head.contains("list-type") => listing(&["a", "b/../c"], "<IsTruncated>true</IsTruncated>"),
        () if head.starts_with("GET /bucket/a") => Fault::Rejected(403, "InvalidObjectState"),
        () => Fault::Respond("", "7\n"),
    });
    let error = start_source(source_config(&proxy, &[]), &Offsets::default()).take_error();
    assert!(error.kind == ErrorKind::Data && error.message.contains("archived; restore the object"), "{error}");
    let mut run = start_source(source_config(&proxy, &[("behavior.on.error", "ignore")]), &Offsets::default());
    assert_eq!(run.take(1).unwrap()[0].value, Value::Int64(7));
    run.expect_nothing();
    let warnings = run.context.warnings();
    assert!(warnings.len() == 2 && warnings[1].contains("\"b/../c\" can't be addressed"), "{warnings:?}");
}

#[test]
fn a_pattern_that_matches_no_object_is_reported() {
    let proxy = Proxy::by_head(&Bucket::unserved(), |head, again| match again {
        _ if !head.contains("list-type") => Fault::Respond("", "7\n"),
        0 => listing(&["in/a.json"], ""),
        _ => listing(&["b.json", "in/a.json"], ""),
    });
    let keys = [("topic.regex.list", "t:\\w+\\.json"), ("s3.poll.interval.ms", "600000")];
    let mut run = start_source(source_config(&proxy, &keys), &Offsets::default());
    run.poll_until(|run| !run.context.problems().is_empty());
    let Problem { text, .. } = run.context.problems().remove(0);
    assert!(text.contains("\"in/a.json\"") && text.contains("topic.regex.list"), "{text}");
    let mut run = start_source(source_config(&proxy, &keys), &Offsets::default());
    assert_eq!((run.take(1).unwrap().len(), run.context.problems()), (1, Vec::new()));
}

#[test]
fn a_customer_key_is_not_sent_with_another_kind_of_encryption() {
    let bucket = Bucket::unserved();
    let proxy = Proxy::by_head(&bucket, |head, _| {
        if !head.starts_with("PUT") {
            Fault::Rejected(403, "AccessDenied")
        } else if head.contains("x-amz-server-side-encryption:") || !head.contains("encryption-customer-key:") {
            Fault::Rejected(400, "InvalidArgument")
        } else {
            Fault::Respond("ETag: \"1\"\r\n", "")
        }
    });
    let (url, key) = (proxy.url(), format!("{}=", "A".repeat(43)));
    let keys = [("store.url", url.as_str()), ("s3.ssea.name", "AES256"), ("s3.sse.customer.key", key.as_str())];
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    run.put(&numbered(0..3)).unwrap();
    commit_until(&mut run, &mut group, &[(0, 3)]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn aivens_sink_keeps_an_object_of_another_topic_that_appears_after_its_lookup() {
    let bucket = Bucket::new();
    let proxy = Proxy::by_head(&bucket, |head, again| match () {
        () if head.starts_with("HEAD") && again == 0 => Fault::Rejected(404, "NotFound"),
        () if head.starts_with("HEAD") => Fault::Respond("ETag: \"e\"\r\nx-amz-meta-connect-topic: other\r\n", ""),
        () => Fault::None,
    });
    let write = |url: &str, value: &str| {
        let keys = [("aws.s3.endpoint", url), ("transforms", "route"), ("format.output.type", "jsonl")];
        let config = bucket.aiven(&[&keys[..], &[("file.compression.type", "none")]].concat());
        let mut run = start(&mut *aiven(), config, &GroupOffsets::new());
        let mut group = GroupOffsets::new();
        let result = run.put(&[record("t", 0, 0, Value::string(value))]).and_then(|()| {
            eventually(|| match run.commit(&mut group) {
                Ok(()) => group.get(&partition(0)).is_some_and(|known| known.0 == 1).then_some(Ok(())),
                failed => Some(failed),
            })
        });
        run.stop();
        result
    };
    write(&bucket.url(), "first").unwrap();
    write(&bucket.url(), "replayed").unwrap();
    let error = write(&proxy.url(), "colliding").unwrap_err();
    assert!(error.message.contains("has records of topic other"), "{error}");
    assert_eq!(bucket.lines(), [r#"{"value":"replayed"}"#]);
}
