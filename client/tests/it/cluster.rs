//! Clients of a cluster whose leaders move, stop responding and return: no record is lost, duplicated or reordered.

use bytes::Bytes;
use futures_util::FutureExt;
use levada_client::{
    BoxFuture, Cluster, PartitionReader, Producer, ProducerOptions, ProducerRecord, ReaderOptions, Transport,
    TransportError,
    admin::LATEST,
    cluster::{Dial, Node},
};
use levada_env::{Rng, SeededRng, time};
use levada_kafka_wire::{
    ErrorCode, RecordSet, RequestKind, ResponseKind,
    messages::{
        DescribeConfigsResponse, FetchRequest, FetchResponse, ListGroupsRequest, ListGroupsResponse,
        ListOffsetsResponse, ProduceRequest, ProduceResponse,
        fetch::{FetchableTopicResponse, PartitionData},
        init_producer_id::InitProducerIdResponse,
        list_groups::ListedGroup,
        list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
        metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
        produce::{LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse},
    },
    records::{BatchIter, patch_base_offset},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

const PARTITIONS: i32 = 4;
const BROKERS: i32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    Up,
    /// Rejects connections.
    Down,
    /// Rejects connections, but the others still list it.
    JustDied,
    /// Accepts requests, but never processes them or responds.
    Silent,
}

#[derive(Default)]
struct Partition {
    leader: i32,
    epoch: i32,
    batches: Vec<Bytes>,
    end: i64,
    /// Next sequence, and the offsets of batches, by producer.
    producers: HashMap<i64, (i32, HashMap<i32, i64>)>,
}

/// The state that all brokers share.
struct World {
    partitions: Mutex<Vec<Partition>>,
    health: Mutex<BTreeMap<i32, Health>>,
    /// Whether rejections name the new leader (KIP-951).
    hints: bool,
}

impl World {
    fn new(hints: bool) -> Arc<Self> {
        let partition = |index| Partition { leader: 1 + index % BROKERS, ..Partition::default() };
        Arc::new(Self {
            partitions: Mutex::new((0..PARTITIONS).map(partition).collect()),
            health: Mutex::new((1..=BROKERS).map(|id| (id, Health::Up)).collect()),
            hints,
        })
    }

    /// Changes a broker's health. Unless it is up, its partitions move to other brokers.
    fn set(&self, broker: i32, health: Health) {
        self.health.lock().insert(broker, health);
        if health != Health::Up {
            let others: Vec<i32> = self.up().collect();
            for (index, partition) in self.partitions.lock().iter_mut().enumerate() {
                if partition.leader == broker {
                    partition.leader = others[index % others.len()];
                    partition.epoch += 1;
                }
            }
        }
    }

    fn move_leader(&self, partition: usize, to: i32) {
        let mut partitions = self.partitions.lock();
        partitions[partition].leader = to;
        partitions[partition].epoch += 1;
    }

    fn up(&self) -> impl Iterator<Item = i32> {
        let health = self.health.lock().clone();
        health.into_iter().filter(|(_, health)| *health == Health::Up).map(|(id, _)| id)
    }

    fn cluster(self: &Arc<Self>) -> Cluster {
        let world = self.clone();
        let dial: Dial = Arc::new(move |node: &Node, _| {
            // A bootstrap node maps to the first broker.
            Arc::new(Broker { id: node.id.max(1), world: world.clone() })
        });
        Cluster::with_dialer(&["first:1".to_owned()], dial, "test")
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |node_id| MetadataResponseBroker { node_id, host: format!("b{node_id}"), port: 1, rack: None };
        let partition = |(index, partition): (usize, &Partition)| MetadataResponsePartition {
            partition_index: index as i32,
            leader_id: partition.leader,
            leader_epoch: partition.epoch,
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            topic_id: uuid::Uuid::from_u128(5),
            partitions: self.partitions.lock().iter().enumerate().map(partition).collect(),
            ..Default::default()
        };
        let health = self.health.lock().clone();
        let listed = health.into_iter().filter(|(_, health)| matches!(health, Health::Up | Health::JustDied));
        MetadataResponse {
            brokers: listed.map(|(id, _)| broker(id)).collect(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Appends by the rules of the idempotent producer.
    fn append(&self, broker: i32, index: i32, records: Bytes) -> (ErrorCode, i64, LeaderIdAndEpoch) {
        let mut partitions = self.partitions.lock();
        let partition = &mut partitions[index as usize];
        if partition.leader != broker {
            let hint = LeaderIdAndEpoch { leader_id: partition.leader, leader_epoch: partition.epoch };
            let hint = if self.hints { hint } else { LeaderIdAndEpoch::default() };
            return (ErrorCode::NotLeaderOrFollower, -1, hint);
        }
        let batch = BatchIter::new(records.clone()).next().unwrap().unwrap();
        let (id, sequence, count) = (batch.header.producer_id, batch.header.base_sequence, batch.header.records_count);
        let state = partition.producers.entry(id).or_default();
        if let Some(offset) = state.1.get(&sequence) {
            return (ErrorCode::None, *offset, LeaderIdAndEpoch::default());
        }
        if sequence != state.0 {
            return (ErrorCode::OutOfOrderSequenceNumber, -1, LeaderIdAndEpoch::default());
        }
        let offset = partition.end;
        state.0 += count;
        state.1.insert(sequence, offset);
        let mut batch = records.to_vec();
        patch_base_offset(&mut batch, offset);
        partition.batches.push(batch.into());
        partition.end += i64::from(count);
        (ErrorCode::None, offset, LeaderIdAndEpoch::default())
    }
}

struct Broker {
    id: i32,
    world: Arc<World>,
}

impl Broker {
    fn produce(&self, request: ProduceRequest) -> ProduceResponse {
        let topic = request.topic_data.into_iter().next().unwrap();
        let data = topic.partition_data.into_iter().next().unwrap();
        let (code, base_offset, current_leader) = self.world.append(self.id, data.index, data.records.unwrap());
        let response = PartitionProduceResponse {
            index: data.index,
            error_code: code.code(),
            base_offset,
            current_leader,
            ..Default::default()
        };
        // Like the newest version, identifies the topic by id only.
        let partition_responses = vec![response];
        let topic = TopicProduceResponse { topic_id: topic.topic_id, partition_responses, ..Default::default() };
        ProduceResponse { responses: vec![topic], ..Default::default() }
    }

    async fn fetch(&self, request: FetchRequest) -> FetchResponse {
        let mut partitions = Vec::new();
        let topic = request.topics.into_iter().next().unwrap();
        for requested in &topic.partitions {
            let all = self.world.partitions.lock();
            let partition = &all[requested.partition as usize];
            let header = |batch: &Bytes| BatchIter::new(batch.clone()).next().unwrap().unwrap().header;
            let found = partition.batches.iter().find(|batch| header(batch).last_offset() >= requested.fetch_offset);
            let code = if partition.leader == self.id { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
            partitions.push(PartitionData {
                partition_index: requested.partition,
                error_code: code.code(),
                high_watermark: partition.end,
                records: found.filter(|_| code == ErrorCode::None).cloned().map(RecordSet::Bytes),
                ..Default::default()
            });
        }
        if partitions.iter().all(|data| data.error_code == 0 && data.records.is_none()) {
            time::sleep(Duration::from_millis(request.max_wait_ms as u64)).await;
        }
        let topic = FetchableTopicResponse { topic_id: topic.topic_id, partitions, ..Default::default() };
        FetchResponse { responses: vec![topic], ..Default::default() }
    }
}

impl Transport for Broker {
    fn call(&self, request: RequestKind) -> BoxFuture<'_, Result<ResponseKind, TransportError>> {
        Box::pin(async move {
            time::sleep(Duration::from_millis(1)).await;
            let health = self.world.health.lock()[&self.id];
            match health {
                Health::Up => {}
                Health::Down | Health::JustDied => {
                    let address = format!("broker {}", self.id);
                    return Err(TransportError::Connection { address, cause: "refused".to_owned() });
                }
                Health::Silent => std::future::pending().await,
            }
            Ok(match request {
                RequestKind::Metadata(request)
                    if request.topics.iter().flatten().any(|topic| topic.name.as_deref() != Some("t")) =>
                {
                    MetadataResponse { topics: Vec::new(), ..self.world.metadata() }.into()
                }
                RequestKind::Metadata(_) => self.world.metadata().into(),
                RequestKind::DescribeConfigs(_) => DescribeConfigsResponse::default().into(),
                RequestKind::ListGroups(_) => {
                    let groups = vec![ListedGroup { group_id: self.id.to_string(), ..Default::default() }];
                    ListGroupsResponse { groups, ..Default::default() }.into()
                }
                RequestKind::InitProducerId(_) => {
                    InitProducerIdResponse { producer_id: 7, ..Default::default() }.into()
                }
                RequestKind::Produce(request) => self.produce(request).into(),
                RequestKind::Fetch(request) => self.fetch(request).await.into(),
                RequestKind::ListOffsets(request) => {
                    let results = |topic: levada_kafka_wire::messages::list_offsets::ListOffsetsTopic| {
                        let partition =
                            |requested: &levada_kafka_wire::messages::list_offsets::ListOffsetsPartition| {
                                let led =
                                    self.world.partitions.lock()[requested.partition_index as usize].leader == self.id;
                                let code = if led { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
                                ListOffsetsPartitionResponse {
                                    partition_index: requested.partition_index,
                                    error_code: code.code(),
                                    offset: 0,
                                    ..Default::default()
                                }
                            };
                        let partitions = topic.partitions.iter().map(partition).collect();
                        ListOffsetsTopicResponse { name: topic.name, partitions }
                    };
                    let topics = request.topics.into_iter().map(results).collect();
                    ListOffsetsResponse { topics, ..Default::default() }.into()
                }
                other => panic!("unexpected {other:?}"),
            })
        })
    }
}

/// Writes numbers with their own partition while `disturb` is called between them; then reads all back.
async fn written_and_read(world: &Arc<World>, count: usize, mut disturb: impl FnMut(usize)) {
    let cluster = world.cluster();
    let options = ProducerOptions { batch_bytes: 200, ..ProducerOptions::default() };
    let mut producer = Producer::new(Arc::new(cluster.for_client("producer")), options).await.unwrap();
    let mut expected = vec![Vec::new(); PARTITIONS as usize];
    for number in 0..count {
        disturb(number);
        let partition = number % PARTITIONS as usize;
        let value = number.to_string();
        let record = ProducerRecord {
            topic: "t",
            partition: Some(partition as i32),
            value: Some(value.as_bytes()),
            ..Default::default()
        };
        producer.send(record).await.unwrap();
        expected[partition].push(value);
        if number % 10 == 0 {
            producer.run_for(Duration::from_millis(3)).await.unwrap();
        }
    }
    producer.finish().await.unwrap();
    assert_eq!(producer.buffered_bytes(), 0);

    let mut reader: PartitionReader = cluster.reader("reader", ReaderOptions::default());
    let topic: Arc<str> = "t".into();
    let all: Vec<_> = (0..PARTITIONS).map(|partition| (topic.clone(), partition, None)).collect();
    reader.assign(&all).await.unwrap();
    let (mut read, mut left) = (vec![Vec::new(); PARTITIONS as usize], count);
    while left > 0 {
        disturb(count + left);
        let each = |_: &Arc<str>, partition: i32, _, record: levada_kafka_wire::records::Record| {
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            read[partition as usize].push(value);
            left = left.checked_sub(1).expect("no record comes twice");
        };
        match reader.next(Duration::from_millis(100), each).await {
            Ok(_) => {}
            Err(error) if error.is_retriable() => time::sleep(Duration::from_millis(5)).await,
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(read, expected);
}

#[tokio::test(start_paused = true)]
async fn records_follow_leaders_that_move() {
    for seed in 0..40 {
        let (world, rng) = (World::new(seed % 2 == 0), SeededRng::new(seed));
        let moves = |_| {
            if rng.below(10) == 0 {
                world.move_leader(rng.below(PARTITIONS as u64) as usize, 1 + rng.below(BROKERS as u64) as i32);
            }
        };
        written_and_read(&world, 300, moves).await;
    }
}

#[tokio::test(start_paused = true)]
async fn fails_over_from_a_dead_or_unresponsive_broker() {
    for health in [Health::Down, Health::Silent] {
        for broker in 1..=BROKERS {
            let world = World::new(true);
            let begin = levada_env::Instant::now();
            written_and_read(&world, 200, |number| {
                if number == 50 {
                    world.set(broker, health);
                }
            })
            .await;
            let took = begin.elapsed();
            assert!(took < Duration::from_secs(8), "broker {broker}, {health:?}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_looked_up_again_when_the_look_up_of_another_topic_dropped_its_broker() {
    let world = World::new(false);
    let admin = world.cluster().admin(Duration::from_secs(30));
    admin.topic("t").await.unwrap();
    world.set(3, Health::Down);
    admin.topic("other").await.unwrap();
    assert_eq!(admin.list_offsets(&[("t".into(), 2)], LATEST, false).await.unwrap(), [0]);
}

/// A stream thread leaves its producer's calls unpolled while it waits for another client of the same cluster.
#[tokio::test(start_paused = true)]
async fn a_call_that_nobody_polls_does_not_block_the_lookups_of_others() {
    for topic in ["t", "other"] {
        let admin = World::new(false).cluster().admin(Duration::from_secs(30));
        let end_of = async |topic: &str| admin.list_offsets(&[(topic.into(), 0)], LATEST, false).await;

        let mut unpolled = Box::pin(end_of(topic));
        assert!(unpolled.as_mut().now_or_never().is_none(), "its lookup is in flight");

        assert_eq!(end_of("t").await.unwrap(), [0]);
        assert_eq!(unpolled.await.unwrap(), [0]);
    }
}

/// Each broker lists one group, which has the broker's id as its name.
async fn groups(cluster: &Cluster) -> Result<String, TransportError> {
    let response = cluster.call(ListGroupsRequest::default().into()).await?;
    let ResponseKind::ListGroups(response) = response else { panic!("{response:?}") };
    Ok(response.groups.into_iter().map(|group| group.group_id).collect())
}

#[tokio::test(start_paused = true)]
async fn groups_are_listed_by_the_brokers_that_run_now() {
    let world = World::new(false);
    let cluster = world.cluster();
    assert_eq!(groups(&cluster).await.unwrap(), "123");
    for (first, then) in [(Health::Down, Health::Down), (Health::JustDied, Health::Down), (Health::Up, Health::Silent)]
    {
        world.set(3, first);
        let changes = async {
            // After the broker lookup has completed, and before the brokers respond.
            time::sleep(Duration::from_micros(if first == Health::Up { 1000 } else { 2_000_000 })).await;
            tokio::task::yield_now().await;
            world.set(3, then);
        };
        let (listed, ()) = tokio::join!(groups(&cluster), changes);
        assert_eq!(listed.unwrap(), "12", "{first:?}, then {then:?}");
        world.set(3, Health::Up);
        assert_eq!(groups(&cluster).await.unwrap(), "123", "the broker is back");
    }
    world.set(3, Health::JustDied);
    assert!(groups(&cluster).await.is_err(), "a list without the groups of a listed broker is no answer");
}
