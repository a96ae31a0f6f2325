//! The bus over librdkafka, against a Levada broker over TCP and against Apache Kafka.

use crate::bus::{broker, reads_a_topic_that_is_made_again};
use levada_broker::Broker;
use levada_bus::{
    Bus, BusConsumer, ConsumerEvent, ConsumerOptions, LostRecords, NewTopic, OwnerToken, Result, WriteRecord,
    conformance,
    external::{ClientKeys, Security},
    rdkafka::RdkafkaBus,
};
use levada_connector_api::{Config, TopicPartition};
use levada_env::Env;
use levada_kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use std::{
    net::TcpListener,
    process::Command,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};
use tokio::task::JoinSet;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const TIMEOUT: Duration = Duration::from_secs(120);

/// The bus as a connector's tasks get it.
fn bus_at(address: String) -> Arc<dyn Bus> {
    let (env, keys) = (Env::real(), ClientKeys::default());
    let security = Security::from_keys(&keys, &env, None).unwrap();
    RdkafkaBus::new(&env, &[address], keys, security).unwrap().for_connector(&Config::new()).unwrap()
}

fn bus_of(broker: &Broker) -> Arc<dyn Bus> {
    bus_at(format!("127.0.0.1:{}", broker.listeners()[0].port))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_conforms_on_a_levada_broker() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(&dir).await;
    assert_eq!(conformance::failures(&*bus_of(&broker), "rdkafka").await, []);
    broker.shutdown().await;
}

/// An Apache Kafka broker, which is stopped on drop.
struct ApacheKafka {
    dir: tempfile::TempDir,
    port: u16,
}

impl ApacheKafka {
    fn start() -> Self {
        // Its controller uses the next port. Both are below the ephemeral port range.
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let first = 21_000 + (std::process::id() % 4000) as u16 * 2;
        let port = (first..32_000).find(|port| is_free(*port) && is_free(port + 1)).unwrap();
        let kafka = Self { dir: tempfile::tempdir().unwrap(), port };
        assert!(kafka.run("start"), "Apache Kafka does not start; `scripts/setup-test-tools.sh test` installs it");
        kafka
    }

    fn run(&self, verb: &str) -> bool {
        let mut script = Command::new(format!("{ROOT}/bench/peers/kafka.sh"));
        script.args([verb, "broker"]).env("PEER_DIR", self.dir.path()).env("PEER_BROKER_PORT", self.port.to_string());
        script.status().is_ok_and(|status| status.success())
    }
}

impl Drop for ApacheKafka {
    fn drop(&mut self) {
        self.run("stop");
    }
}

/// `LEVADA_TEST_BOOTSTRAP` names a cluster to check instead.
#[levada_server_test::needs_server]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_conforms_on_apache_kafka() {
    let named = std::env::var("LEVADA_TEST_BOOTSTRAP").ok();
    let kafka = named.is_none().then(ApacheKafka::start);
    let address = named.or(kafka.as_ref().map(|kafka| format!("127.0.0.1:{}", kafka.port))).unwrap();
    assert_eq!(conformance::failures(&*bus_at(address), &uuid::Uuid::new_v4().to_string()).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_topic_is_read_from_its_start() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(&dir).await;
    tokio::time::timeout(TIMEOUT, reads_a_topic_that_is_made_again(&broker, &*bus_of(&broker))).await.unwrap();
    broker.shutdown().await;
}

/// The offset of the next record that comes.
async fn next_offset(consumer: &mut dyn BusConsumer) -> Result<i64> {
    let read = async {
        loop {
            if let ConsumerEvent::Records(groups) = consumer.poll(Duration::from_millis(100)).await?
                && let Some(record) = groups[0].records.first()
            {
                return Ok(record.offset);
            }
        }
    };
    tokio::time::timeout(TIMEOUT, read).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_are_deleted_unread_are_named_and_a_seek_past_the_end_fails() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(&dir).await;
    let (bus, partition) = (bus_of(&broker), TopicPartition { topic: "t".into(), partition: 0 });
    bus.create_topic(NewTopic { name: "t".into(), partitions: Some(1), ..NewTopic::default() }).await.unwrap();
    bus.write("t", vec![WriteRecord { partition: None, key: "k".into(), value: None }; 10]).await.unwrap();
    bus.alter_group_offsets("g", vec![(partition.clone(), Some(2))]).await.unwrap();
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 6 }];
    let topics = vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }];
    broker.transport("test").call(DeleteRecordsRequest { topics, timeout_ms: 30_000 }.into()).await.unwrap();

    let options = ConsumerOptions { group: "g".into(), topics: vec!["t".into()], ..ConsumerOptions::default() };
    let mut consumer = bus.consumer(options, OwnerToken::new()).await.unwrap();
    assert_eq!(next_offset(&mut *consumer).await, Ok(6));
    assert_eq!(consumer.take_lost(), [LostRecords { partition: partition.clone(), from: 2, to: 6 }]);
    consumer.seek(&partition, 99).unwrap();
    let error = next_offset(&mut *consumer).await.unwrap_err();
    assert!(error.to_string().contains("ends at offset 10"), "{error}");
    consumer.close().await.unwrap();
    broker.shutdown().await;
}

/// Polls until the group has assigned partitions. The consumer completes this rebalance in librdkafka only with its
/// next poll.
async fn join(bus: &dyn Bus, options: &ConsumerOptions) -> Box<dyn BusConsumer> {
    let mut consumer = bus.consumer(options.clone(), OwnerToken::new()).await.unwrap();
    while !matches!(consumer.poll(Duration::from_millis(100)).await.unwrap(), ConsumerEvent::Assigned { .. }) {}
    consumer
}

#[test]
fn consumers_that_close_in_a_rebalance_leave_their_group_and_block_no_thread() {
    const MEMBERS: usize = 32;
    // Some members are alone in their group, and others share theirs.
    const GROUPS: usize = 24;
    const ROUNDS: usize = 6;
    let (finish, finished) = mpsc::channel();
    // A blocked thread would stop the runtime's timers and its shutdown, so the test waits outside of the runtime.
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
        runtime.block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let broker = broker(&dir).await;
            let bus = bus_of(&broker);
            bus.create_topic(NewTopic { name: "t".into(), partitions: Some(1), ..NewTopic::default() }).await.unwrap();
            let mut members = JoinSet::new();
            for number in 0..MEMBERS {
                let options = ConsumerOptions {
                    group: format!("g{}", number % GROUPS),
                    topics: vec!["t".into()],
                    instance_id: (number % 3 != 0).then(|| format!("static-{number}")),
                    heartbeat_interval: Duration::from_millis(100),
                    ..ConsumerOptions::default()
                };
                let bus = bus.clone();
                members.spawn(async move {
                    for _ in 0..ROUNDS {
                        join(&*bus, &options).await.close().await.unwrap();
                    }
                });
            }
            members.join_all().await;
            for number in 0..GROUPS {
                let group = bus.describe_group(&format!("g{number}")).await.unwrap();
                assert_eq!(group.map_or(0, |group| group.members), 0, "members of group g{number}");
            }
            broker.shutdown().await;
        });
        drop(runtime);
        finish.send(()).unwrap();
    });
    finished.recv_timeout(TIMEOUT).expect("every consumer closes");
}
