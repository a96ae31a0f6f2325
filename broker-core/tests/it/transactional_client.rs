//! The client's transactional producer and its readers of committed records, on a broker.

use std::time::Duration;

use levada_client::consumer::Event;
use levada_client::offsets::CommittedOffset;
use levada_client::reader::Reader;
use levada_client::{Consumer, ConsumerOptions, Producer, ProducerOptions, ProducerRecord};
use levada_env::time::timeout;
use levada_kafka_wire::messages::init_producer_id::InitProducerIdRequest;

use crate::support::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const WAIT: Duration = Duration::from_millis(20);

async fn broker(topic_configs: &[(&str, &str)]) -> TestBroker {
    let t = TestBroker::with(&[("group.initial.rebalance.delay.ms", "0")]).await;
    t.create("t", 1, topic_configs).await;
    t
}

async fn producer(t: &TestBroker, transaction_timeout: Duration) -> Producer {
    let options =
        ProducerOptions { transactional_id: Some("id".to_owned()), transaction_timeout, ..Default::default() };
    Producer::new(t.transport.clone(), options).await.unwrap()
}

fn record(value: &str) -> ProducerRecord<'_> {
    ProducerRecord { topic: "t", key: Some(b"k"), value: Some(value.as_bytes()), ..Default::default() }
}

async fn write(producer: &mut Producer, value: &str) {
    producer.send(record(value)).await.unwrap();
    producer.finish().await.unwrap();
}

/// The committed values, once the open transaction has ended.
async fn committed(t: &TestBroker) -> Vec<String> {
    let mut reader = Reader::open(t.transport.clone(), "t", TIMEOUT).await.unwrap().unwrap();
    let (end, mut values) = (reader.end_offsets().await.unwrap()[0], Vec::new());
    let read = async {
        while reader.positions()[0].1 < end {
            reader.next(WAIT, |_, record| values.push(record.value.unwrap())).await.unwrap();
        }
    };
    timeout(TIMEOUT, read).await.unwrap();
    values.iter().map(|value| String::from_utf8_lossy(value).into_owned()).collect()
}

/// Polls until the consumer has its partition, and returns the committed offset.
async fn assigned(consumer: &mut Consumer) -> Option<i64> {
    let poll = async {
        loop {
            if let Event::Assigned(added) = consumer.poll(WAIT).await.unwrap() {
                return added[0].committed;
            }
        }
    };
    timeout(TIMEOUT, poll).await.unwrap()
}

#[tokio::test]
async fn a_transaction_with_a_rejected_batch_can_only_be_aborted() {
    let t = broker(&[("cleanup.policy", "compact")]).await;
    let mut producer = producer(&t, TIMEOUT).await;
    producer.commit_transaction().await.unwrap();
    write(&mut producer, "first").await;
    producer.commit_transaction().await.unwrap();
    write(&mut producer, "aborted").await;
    producer.send(ProducerRecord { key: None, ..record("a compacted topic needs keys") }).await.unwrap();
    producer.commit_transaction().await.unwrap_err();
    producer.commit_transaction().await.unwrap_err();
    producer.send(record("never sent")).await.unwrap();
    producer.abort_transaction().await.unwrap();
    write(&mut producer, "last").await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(committed(&t).await, ["first", "last"]);
    t.broker.shutdown().await;
}

#[tokio::test]
async fn a_new_producer_fences_the_old_one() {
    let t = broker(&[]).await;
    let mut old = producer(&t, TIMEOUT).await;
    write(&mut old, "old").await;
    let mut new = producer(&t, TIMEOUT).await;
    write(&mut new, "new").await;
    old.send(record("late")).await.unwrap();
    assert!(old.commit_transaction().await.unwrap_err().is_fenced());
    assert!(old.abort_transaction().await.unwrap_err().is_fenced());
    new.commit_transaction().await.unwrap();
    assert_eq!(committed(&t).await, ["new"]);
    t.broker.shutdown().await;
}

#[tokio::test]
async fn a_transaction_that_timed_out_can_be_aborted_but_not_committed() {
    let t = broker(&[]).await;
    let mut producer = producer(&t, Duration::from_millis(300)).await;
    producer.send(record("slow")).await.unwrap();
    // On a slow machine the timeout comes before the append.
    let _ = producer.finish().await;
    assert!(committed(&t).await.is_empty());
    assert!(producer.commit_transaction().await.unwrap_err().is_fenced());
    producer.abort_transaction().await.unwrap();
    t.broker.shutdown().await;
}

#[tokio::test]
async fn the_next_owner_of_a_partition_waits_for_offsets_in_an_open_transaction() {
    let t = broker(&[]).await;
    let subscribe = || Consumer::subscribe(t.transport.clone(), ConsumerOptions::new("g", ["t"]));
    let offsets = [CommittedOffset { topic: "t".into(), partition: 0, offset: 7, metadata: String::new() }];
    let (mut producer, mut first) = (producer(&t, TIMEOUT).await, subscribe());
    assert_eq!(assigned(&mut first).await, None);
    let former = first.group_metadata();
    producer.send_offsets_to_transaction(&offsets, &former).await.unwrap();
    first.close().await;

    let mut second = subscribe();
    while second.group_metadata().generation < 0 {
        assert!(matches!(second.poll(WAIT).await.unwrap(), Event::Idle));
    }
    let joined = second.group_metadata();
    assert!(matches!(second.poll(WAIT).await.unwrap(), Event::Idle));
    producer.commit_transaction().await.unwrap();
    assert_eq!(assigned(&mut second).await, Some(7));
    assert_eq!(second.group_metadata(), joined, "the wait caused no rebalance");

    producer.send_offsets_to_transaction(&offsets, &former).await.unwrap_err();
    producer.commit_transaction().await.unwrap_err();
    t.broker.shutdown().await;
}

#[tokio::test]
#[ignore = "waits for the disk 32,760 times"]
async fn producer_continues_when_its_epochs_are_exhausted() {
    let t = broker(&[]).await;
    producer(&t, TIMEOUT).await;
    let init = InitProducerIdRequest {
        transactional_id: Some("id".to_owned()),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    for _ in 0..32_760 {
        assert_eq!(t.ask(init.clone()).await.error_code, 0);
    }
    let mut producer = producer(&t, TIMEOUT).await;
    for _ in 0..20 {
        write(&mut producer, "x").await;
        producer.commit_transaction().await.unwrap();
    }
    assert_eq!(committed(&t).await.len(), 20);
    t.broker.shutdown().await;
}

/// The number of records in the transaction log.
async fn transaction_log_length(t: &TestBroker) -> i64 {
    let reader = Reader::open(t.transport.clone(), "__transaction_state", TIMEOUT).await.unwrap().unwrap();
    reader.end_offsets().await.unwrap().iter().sum()
}

#[tokio::test]
async fn writes_to_the_transaction_log_do_not_grow_with_the_partitions() {
    let t = broker(&[]).await;
    t.create("wide", 16, &[]).await;
    let mut producer = producer(&t, TIMEOUT).await;
    producer.load_topic("wide", false).await.unwrap();
    // Each transaction logs its begin and its prepare. Its completion is logged later, unless the next one has begun.
    // The second one stays within the partitions of the first, so it may begin without a write (ADR 30).
    for (submits_early, expected) in [(false, 2..=3), (true, 1..=4)] {
        let before = transaction_log_length(&t).await;
        for partition in 0..16 {
            producer.append(ProducerRecord { topic: "wide", partition: Some(partition), ..record("v") }, []).unwrap();
        }
        if submits_early {
            producer.submit_lingered().unwrap();
        }
        producer.commit_transaction().await.unwrap();
        let writes = transaction_log_length(&t).await - before;
        assert!(expected.contains(&writes), "{writes} writes");
    }
    t.broker.shutdown().await;
}
