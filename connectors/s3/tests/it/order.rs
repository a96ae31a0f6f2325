//! The objects of a change log appear in order, although the store delays or rejects the first one.

use crate::{
    odd_stores::eventually,
    proxy::{Fault, Proxy},
    sink::{commit_until, partition, start},
    store::{Bucket, confluent, numbered},
};
use levada_connector_api::{
    Config, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, record},
};

fn change_log(bucket: &Bucket, url: &str) -> Config {
    bucket.confluent(&[
        ("preset", "changes"),
        ("store.url", url),
        ("topics.dir", ""),
        ("partitioner.class", "FlatPartitioner"),
        ("rotate.schedule.interval.ms", "-1"),
        ("flush.size", "1"),
    ])
}

fn writes_first_object(line: &str) -> bool {
    line.starts_with("PUT") && line.contains("/t/") && line.contains("0000000000.json")
}

fn objects_of_table(bucket: &Bucket) -> Vec<String> {
    bucket.keys().into_iter().filter(|key| key.starts_with("t/")).collect()
}

fn assert_next_task_writes_each_record_once(bucket: &Bucket, group: &mut GroupOffsets) {
    let mut run = start(&mut *confluent(), change_log(bucket, &bucket.url()), group);
    run.put(&numbered(0..8)).unwrap();
    commit_until(&mut run, group, &[(0, 8)]);
    run.stop();

    let content: Vec<_> = objects_of_table(bucket).iter().flat_map(|key| bucket.read(key)).collect();
    assert_eq!(content, b"0\n1\n2\n3\n4\n5\n6\n7\n");
}

#[levada_server_test::needs_server]
#[test]
fn a_delayed_object_holds_back_its_table_while_others_continue() {
    const BUSY: Fault = Fault::Rejected(503, "SlowDown");
    let bucket = Bucket::new();
    let others = ["a", "b", "c", "d", "e", "f"].map(|topic| TopicPartition { topic: topic.into(), partition: 0 });
    let all = [&others[..], &[partition(0)]].concat();
    let mut group = GroupOffsets::new();

    // The second task finds the boundaries of the first, as after a crash.
    for offset in 0..2 {
        let proxy = Proxy::new(&bucket, |line, _, _| if writes_first_object(line) { BUSY } else { Fault::None });
        let mut run = SinkRun::start(&mut *confluent(), change_log(&bucket, &proxy.url()), &all, &group).unwrap();
        run.put(&numbered(0..8)).unwrap();
        eventually(|| {
            run.commit(&mut group).unwrap();
            proxy.seen(BUSY).then_some(())
        });

        // Some of these tables may share the waiting thread.
        for other in &others {
            run.put(&[record(&other.topic, 0, offset, Value::Int64(offset))]).unwrap();
        }
        eventually(|| {
            run.commit(&mut group).unwrap();
            others.iter().find(|other| group[*other].0 > offset)
        });
        run.stop();

        assert_eq!(objects_of_table(&bucket), Vec::<String>::new());
    }

    assert_next_task_writes_each_record_once(&bucket, &mut group);
}

#[levada_server_test::needs_server]
#[test]
fn no_object_follows_a_rejected_one() {
    const INVALID: Fault = Fault::Rejected(400, "InvalidArgument");
    let bucket = Bucket::new();
    let proxy = Proxy::new(&bucket, |line, _, _| if writes_first_object(line) { INVALID } else { Fault::None });
    let mut group = GroupOffsets::new();
    let mut run = start(&mut *confluent(), change_log(&bucket, &proxy.url()), &group);
    run.put(&numbered(0..8)).unwrap();
    eventually(|| run.commit(&mut group).err());

    // A stopping task waits for its writer threads in its last commit.
    run.context.cancel();
    run.commit(&mut group).unwrap();
    run.stop();

    assert_eq!(objects_of_table(&bucket), Vec::<String>::new());
    assert_eq!(group[&partition(0)].0, 0);
    assert_next_task_writes_each_record_once(&bucket, &mut group);
}
