//! Every kind of network and store failure. Each record is still written and read once.

use crate::{
    proxy::{Fault, Proxy},
    sink::{commit_until, partition, start},
    store::{Bucket, aiven, confluent, numbered},
};
use levada_connector_api::{
    PreviewLimits, Value,
    testkit::{GroupOffsets, Offsets, SourceRun, record},
};
use levada_connector_s3::sources;
use std::time::Duration;

#[levada_server_test::needs_server]
#[test]
fn each_record_is_in_one_object_whatever_fails() {
    let bucket = Bucket::new();
    let proxy = Proxy::new(&bucket, |_, number, _| match number % 11 {
        1 => Fault::Rejected(503, "SlowDown"),
        3 => Fault::Lost,
        5 => Fault::Cut,
        6 => Fault::Rejected(400, "ExpiredToken"),
        8 => Fault::Half,
        9 => Fault::Late(300),
        _ => Fault::None,
    });
    let url = proxy.url();
    let keys = [("store.url", url.as_str()), ("s3.retry.backoff.ms", "10"), ("upload.threads", "2")];
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    run.put(&numbered(0..90)).unwrap();
    commit_until(&mut run, &mut group, &[(0, 90)]);
    run.stop();
    let mut lines: Vec<i64> = bucket.lines().iter().map(|line| line.parse().unwrap()).collect();
    lines.sort_unstable();
    assert_eq!(lines, (0..90).collect::<Vec<_>>());
    assert_eq!(bucket.keys().len(), 30);
    // A request whose response was lost finds its object on the retry: 412, with the same records.
    assert!(proxy.seen(Fault::Lost) && proxy.seen(Fault::Cut) && proxy.seen(Fault::Rejected(400, "ExpiredToken")));
}

#[levada_server_test::needs_server]
#[test]
fn a_multipart_upload_resumes_where_it_failed() {
    let bucket = Bucket::new();
    let proxy = Proxy::new(&bucket, |line, number, _| match (line, number % 3) {
        // If the response that starts an upload is lost, the upload is orphaned and stays until it is stale.
        (line, _) if line.contains("?uploads") => Fault::None,
        (line, 0) if line.starts_with("PUT") => Fault::Cut,
        (line, 1) if line.starts_with("PUT") => Fault::Rejected(500, "InternalError"),
        (line, 0 | 1) if line.starts_with("POST") => Fault::Lost,
        _ => Fault::None,
    });
    let url = proxy.url();
    let keys = [
        ("store.url", url.as_str()),
        ("s3.part.size", "5242880"),
        ("s3.retry.backoff.ms", "10"),
        ("flush.size", "70"),
        ("buffer.memory.bytes", "67108864"),
    ];
    let filler = Value::string("x".repeat(100_000));
    let records: Vec<_> = (0..70).map(|offset| record("t", 0, offset, filler.clone())).collect();
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    run.put(&records).unwrap();
    commit_until(&mut run, &mut group, &[(0, 70)]);
    run.stop();
    assert_eq!((bucket.keys().len(), bucket.open_uploads()), (1, 0));
    assert_eq!(bucket.read(&bucket.keys()[0]).len(), 70 * 100_003);
    assert!(proxy.seen(Fault::Cut) && proxy.seen(Fault::Lost));
    assert_eq!(group[&partition(0)].0, 70);
}

/// The uploads that are still open, of `left`, after Aiven's sink has written the object `t-0-0.csv`.
fn uploads_after_a_crash(left: &[&'static str], script: fn(&str, usize, usize) -> Fault) -> Vec<&'static str> {
    let bucket = Bucket::new();
    for key in left {
        assert_eq!(bucket.request("POST", &format!("/{key}?uploads"), b"").0, 200);
    }
    let url = Proxy::new(&bucket, script).url();
    let keys = [
        ("aws.s3.endpoint", url.as_str()),
        ("file.name.template", "{{topic}}-{{partition}}-{{start_offset}}.csv"),
        // A single thread first lists the uploads, and then writes.
        ("upload.threads", "1"),
    ];
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *aiven(), bucket.aiven(&keys), &group);
    run.put(&[record("t", 0, 0, Value::string("a"))]).unwrap();
    commit_until(&mut run, &mut group, &[(0, 1)]);
    run.stop();
    assert_eq!(bucket.keys(), ["t-0-0.csv"]);
    let open = String::from_utf8(bucket.request("GET", "?uploads", b"").2).unwrap();
    left.iter().copied().filter(|key| open.contains(&format!("<Key>{key}</Key>"))).collect()
}

#[levada_server_test::needs_server]
#[test]
fn aborts_stale_uploads_of_the_tasks_partitions() {
    let left = ["t-0-0.csv", "t-1-70.csv", "t-2-0.csv", "t-0-1-0.csv", "u-0-0.csv"];
    assert_eq!(uploads_after_a_crash(&left, |_, _, _| Fault::None), ["t-2-0.csv", "t-0-1-0.csv", "u-0-0.csv"]);
}

#[levada_server_test::needs_server]
#[test]
fn aborts_a_recent_upload_once_its_object_is_complete() {
    assert_eq!(uploads_after_a_crash(&["t-0-0.csv", "t-1-70.csv"], |_, _, _| Fault::Young), ["t-1-70.csv"]);
}

#[levada_server_test::needs_server]
#[test]
fn a_complete_object_is_committed_although_the_abort_fails() {
    let bucket = Bucket::new();
    let proxy = Proxy::new(&bucket, |line, _, again| match (line, again) {
        (line, _) if line.starts_with("DELETE") => Fault::Rejected(503, "SlowDown"),
        (line, 0) if line.starts_with("POST") && line.contains("uploadId=") => Fault::Lost,
        _ => Fault::None,
    });
    let url = proxy.url();
    let keys = [
        ("store.url", url.as_str()),
        ("s3.part.size", "5242880"),
        ("s3.retry.backoff.ms", "10"),
        ("flush.size", "70"),
        ("buffer.memory.bytes", "67108864"),
    ];
    let filler = Value::string("x".repeat(100_000));
    let records: Vec<_> = (0..70).map(|offset| record("t", 0, offset, filler.clone())).collect();
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), bucket.confluent(&keys), &group);
    run.put(&records).unwrap();
    commit_until(&mut run, &mut group, &[(0, 70)]);
    run.stop();
    assert_eq!(bucket.keys().len(), 1);
    assert!(proxy.seen(Fault::Lost));
}

#[levada_server_test::needs_server]
#[test]
fn an_interrupted_download_resumes() {
    let bucket = Bucket::new();
    let rows = (0..20_000).map(|row| row.to_string()).collect::<Vec<_>>().join("\n") + "\n";
    assert_eq!(bucket.request("PUT", "/in/rows.json", rows.as_bytes()).0, 200);
    let proxy = Proxy::new(&bucket, |line, _, again| match (line.contains("rows.json"), again) {
        (true, 0 | 1) => Fault::Half,
        (true, 2) => Fault::Rejected(503, "SlowDown"),
        _ => Fault::None,
    });
    let mut config = bucket.confluent(&[("store.url", &proxy.url()), ("s3.retry.backoff.ms", "10")]);
    config.shift_remove("flush.size");
    let more =
        [("mode", "GENERIC"), ("topic.regex.list", "t:in/.*"), ("topics.dir", "in"), ("s3.poll.interval.ms", "20")];
    config.extend(more.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let mut run = SourceRun::start(&mut *sources()[0](), config, &Offsets::default()).unwrap();
    let values: Vec<Value> = run.take(20_000).unwrap().into_iter().map(|record| record.value).collect();
    assert_eq!(values, (0..20_000).map(Value::Int64).collect::<Vec<_>>());
    assert!(proxy.seen(Fault::Half) && proxy.seen(Fault::Rejected(503, "SlowDown")));
}

#[levada_server_test::needs_server]
#[test]
fn a_slow_listing_does_not_hide_a_new_object_until_the_next_interval() {
    let bucket = Bucket::new();
    let proxy =
        Proxy::new(&bucket, |line, _, _| if line.contains("prefix=in") { Fault::Late(1200) } else { Fault::None });
    let keys = [
        ("mode", "GENERIC"),
        ("topic.regex.list", "t:in/.*"),
        ("topics.dir", "in"),
        ("s3.poll.interval.ms", "3600000"),
    ];
    let mut config = bucket.confluent(&[&keys[..], &[("store.url", &proxy.url())]].concat());
    config.shift_remove("flush.size");

    // Stores round an object's time down to the second, so only some objects count as new for the first listing.
    for objects in 1..=2 {
        assert_eq!(bucket.request("PUT", &format!("/in/{objects}.json"), b"1\n").0, 200);
        let mut run = SourceRun::start(&mut *sources()[0](), config.clone(), &Offsets::default()).unwrap();
        assert_eq!(run.take(objects).unwrap().len(), objects);
    }
    assert_eq!(bucket.request("PUT", "/in/3.json", b"1\n").0, 200);
    let limits = PreviewLimits::new(3, 1 << 20, Duration::from_secs(60));
    assert_eq!(sources()[0]().preview(&config, &limits).unwrap().unwrap().len(), 3);
    assert!(proxy.seen(Fault::Late(1200)));
}
