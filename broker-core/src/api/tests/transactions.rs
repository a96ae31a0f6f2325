//! Transactional producers on one broker that crashes at any step, while requests are delayed and duplicated. A
//! transaction's records and offsets become visible atomically (invariant 6), and every acknowledged commit is visible.

mod continuation;
mod lost_markers;
mod new_topics;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use levada_env::sim::SimEnv;
use levada_env::time::{Duration, sleep};
use levada_env::{Rng, SeededRng};
use levada_kafka_wire::kinds::TypedRequest;
use levada_kafka_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FetchRequest, InitProducerIdRequest,
    OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use levada_kafka_wire::messages::{add_partitions_to_txn, fetch, offset_fetch, produce, txn_offset_commit};
use levada_kafka_wire::records::{BatchIter, RecordBatchBuilder};
use levada_kafka_wire::{ErrorCode, versions};
use uuid::Uuid;

use crate::api::Services;
use levada_broker_config::BrokerConfig;
use levada_broker_coordinator::transaction::Producer;
use levada_broker_replica::TopicRef;

const PARTITIONS: i32 = 3;
const CLIENTS: usize = 3;

/// The outcome of a transaction, as far as the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Committed,
    Aborted,
    /// A commit was sent, and no response arrived.
    Unknown,
}

#[derive(Debug)]
struct Written {
    records: BTreeSet<String>,
    has_offset: bool,
    fate: Fate,
}

struct Client {
    name: String,
    producer: Producer,
    sequences: BTreeMap<i32, i32>,
    transactions: i64,
}

/// A request that may be replayed later.
#[derive(Clone)]
enum Old {
    Produce(ProduceRequest),
    End(EndTxnRequest),
    Offsets(TxnOffsetCommitRequest),
}

struct World {
    rng: SeededRng,
    sim: SimEnv,
    services: Arc<Services>,
    topic: Uuid,
    /// Whether the clients use transaction protocol version 1, without the epoch per transaction of KIP-890.
    first_protocol: bool,
    old: Vec<Old>,
    written: BTreeMap<(usize, i64), Written>,
    crashes: u32,
}

/// The broker crashed during a request.
struct Crashed;

async fn start(sim: &SimEnv) -> Arc<Services> {
    let values =
        [("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1"), ("num.partitions", "3")];
    let values = values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let config = BrokerConfig::from_map(Path::new("/data"), &values).unwrap();
    crate::broker::open(sim.env(), config, Vec::new()).await.unwrap()
}

/// Sends a request at its newest version, or at the newest that clients of transaction protocol version 1 use.
async fn ask<R: TypedRequest>(services: Arc<Services>, first_protocol: bool, request: R) -> R::Response {
    let newest = versions::served_versions(R::KEY).unwrap().max;
    let limit = match R::KEY {
        levada_kafka_wire::ApiKey::Produce => 11,
        levada_kafka_wire::ApiKey::EndTxn | levada_kafka_wire::ApiKey::TxnOffsetCommit => 4,
        levada_kafka_wire::ApiKey::AddPartitionsToTxn => 3,
        _ => newest,
    };
    let version = if first_protocol { newest.min(limit) } else { newest };
    super::ask_at(&services, version, request).await
}

impl World {
    async fn new(seed: u64, first_protocol: bool) -> Self {
        let sim = SimEnv::new(seed);
        let services = start(&sim).await;
        let topic = services.topics.ensure("t").await.unwrap().id;
        Self {
            rng: SeededRng::new(seed),
            sim,
            services,
            topic,
            first_protocol,
            old: Vec::new(),
            written: BTreeMap::new(),
            crashes: 0,
        }
    }

    /// Sends a request. Occasionally the broker crashes a moment later, an old request is replayed with it, or it is
    /// duplicated.
    async fn send<R: TypedRequest + Clone + Send + 'static>(&mut self, request: R) -> Result<R::Response, Crashed>
    where
        R::Response: Send,
    {
        if self.rng.below(3) == 0 && !self.old.is_empty() {
            let old = self.old[self.rng.below(self.old.len() as u64) as usize].clone();
            let (services, first) = (self.services.clone(), self.first_protocol);
            tokio::spawn(async move {
                match old {
                    Old::Produce(request) => {
                        ask(services, first, request).await;
                    }
                    Old::End(request) => {
                        ask(services, first, request).await;
                    }
                    Old::Offsets(request) => {
                        ask(services, first, request).await;
                    }
                }
            });
        }
        let asked = tokio::spawn(ask(self.services.clone(), self.first_protocol, request));
        if self.rng.below(25) == 0 {
            for _ in 0..self.rng.below(60) {
                tokio::task::yield_now().await;
            }
            asked.abort();
            self.crash().await;
            return Err(Crashed);
        }
        Ok(asked.await.unwrap())
    }

    async fn crash(&mut self) {
        self.crashes += 1;
        self.sim = self.sim.crash();
        self.services.transactions.stop();
        self.services.groups.stop();
        self.services.replicas.close();
        self.services = start(&self.sim).await;
    }

    async fn init(&mut self, client: &mut Client) {
        loop {
            let request = InitProducerIdRequest {
                transactional_id: Some(client.name.clone()),
                transaction_timeout_ms: 60_000,
                ..InitProducerIdRequest::default()
            };
            if let Ok(reply) = self.send(request).await {
                match ErrorCode::from_code_or_unknown(reply.error_code) {
                    ErrorCode::None => {
                        client.producer = Producer { id: reply.producer_id, epoch: reply.producer_epoch };
                        client.sequences.clear();
                        return;
                    }
                    code => assert!(code.is_retriable(), "{}: {code:?}", client.name),
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Runs one transaction, with any outcome.
    async fn transaction(&mut self, number: usize, client: &mut Client) {
        client.transactions += 1;
        let key = (number, client.transactions);
        let commits = self.rng.below(3) > 0;
        self.written.insert(key, Written { records: BTreeSet::new(), has_offset: false, fate: Fate::Aborted });
        if self.write(key, client).await.is_err() {
            return self.init(client).await;
        }
        let request = EndTxnRequest {
            transactional_id: client.name.clone(),
            producer_id: client.producer.id,
            producer_epoch: client.producer.epoch,
            committed: commits,
        };
        let fate = if commits { Fate::Unknown } else { Fate::Aborted };
        self.written.get_mut(&key).unwrap().fate = fate;
        if !self.first_protocol {
            // In transaction protocol version 1, a late request ends the current transaction. KIP-890 fixes that.
            self.old.push(Old::End(request.clone()));
        }
        loop {
            let Ok(reply) = self.send(request.clone()).await else { return self.init(client).await };
            match ErrorCode::from_code_or_unknown(reply.error_code) {
                ErrorCode::None => {
                    if commits {
                        self.written.get_mut(&key).unwrap().fate = Fate::Committed;
                    }
                    if !self.first_protocol {
                        client.producer = Producer { id: reply.producer_id, epoch: reply.producer_epoch };
                        client.sequences.clear();
                    }
                    return;
                }
                code => assert!(code.is_retriable(), "{} {key:?}: {code:?}", client.name),
            }
        }
    }

    async fn write(&mut self, key: (usize, i64), client: &mut Client) -> Result<(), Crashed> {
        for i in 0..=self.rng.below(3) {
            let partition = self.rng.below(PARTITIONS as u64) as i32;
            if self.first_protocol {
                self.add_partition(client, partition).await?;
            }
            let value = format!("{}/{}/{i}", key.0, key.1);
            let sequence = client.sequences.entry(partition).or_insert(0);
            let mut batch = RecordBatchBuilder::new(Vec::new());
            batch.set_producer(client.producer.id, client.producer.epoch, *sequence);
            batch.set_transactional(true);
            batch.append(1000, None, Some(value.as_bytes()), []).unwrap();
            *sequence += 1;
            let request = ProduceRequest {
                transactional_id: Some(client.name.clone()),
                acks: -1,
                timeout_ms: 30_000,
                topic_data: vec![produce::TopicProduceData {
                    name: "t".to_owned(),
                    topic_id: self.topic,
                    partition_data: vec![produce::PartitionProduceData {
                        index: partition,
                        records: Some(batch.finish().into()),
                    }],
                }],
            };
            self.old.push(Old::Produce(request.clone()));
            self.written.get_mut(&key).unwrap().records.insert(value);
            loop {
                let reply = self.send(request.clone()).await?;
                match ErrorCode::from_code_or_unknown(reply.responses[0].partition_responses[0].error_code) {
                    ErrorCode::None => break,
                    code => assert!(code.is_retriable(), "{} {key:?}: {code:?}", client.name),
                }
            }
        }
        if self.rng.below(2) == 0 {
            self.commit_offset(key, client).await?;
        }
        Ok(())
    }

    async fn add_partition(&mut self, client: &Client, partition: i32) -> Result<(), Crashed> {
        let topic =
            add_partitions_to_txn::AddPartitionsToTxnTopic { name: "t".to_owned(), partitions: vec![partition] };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: client.name.clone(),
            v3_and_below_producer_id: client.producer.id,
            v3_and_below_producer_epoch: client.producer.epoch,
            v3_and_below_topics: vec![topic],
            ..AddPartitionsToTxnRequest::default()
        };
        loop {
            let reply = self.send(request.clone()).await?;
            let code = reply.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code;
            match ErrorCode::from_code_or_unknown(code) {
                ErrorCode::None => return Ok(()),
                code => assert!(code.is_retriable(), "{}: {code:?}", client.name),
            }
        }
    }

    /// Each client has a partition of its own in the group's offsets; the offset is the transaction's number.
    async fn commit_offset(&mut self, key: (usize, i64), client: &Client) -> Result<(), Crashed> {
        let group_id = "g".to_owned();
        if self.first_protocol {
            let request = AddOffsetsToTxnRequest {
                transactional_id: client.name.clone(),
                producer_id: client.producer.id,
                producer_epoch: client.producer.epoch,
                group_id: group_id.clone(),
            };
            while self.send(request.clone()).await?.error_code != 0 {}
        }
        let partition = txn_offset_commit::TxnOffsetCommitRequestPartition {
            partition_index: key.0 as i32,
            committed_offset: key.1,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: client.name.clone(),
            group_id,
            producer_id: client.producer.id,
            producer_epoch: client.producer.epoch,
            topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                name: "t".to_owned(),
                partitions: vec![partition],
            }],
            ..TxnOffsetCommitRequest::default()
        };
        if !self.first_protocol {
            self.old.push(Old::Offsets(request.clone()));
        }
        self.written.get_mut(&key).unwrap().has_offset = true;
        loop {
            let reply = self.send(request.clone()).await?;
            match ErrorCode::from_code_or_unknown(reply.topics[0].partitions[0].error_code) {
                ErrorCode::None => return Ok(()),
                code => assert!(code.is_retriable(), "{} {key:?}: {code:?}", client.name),
            }
        }
    }

    /// Everything that a reader of committed records sees, once all transactions are decided.
    async fn visible(&self) -> Vec<String> {
        let mut values = Vec::new();
        for index in 0..PARTITIONS {
            let partition = self.services.replicas.partition(TopicRef::Name("t"), index).await.unwrap();
            for _ in 0..2000 {
                if partition.position().last_stable_offset == partition.log().log_end_offset() {
                    break;
                }
                sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(partition.position().last_stable_offset, partition.log().log_end_offset(), "{index} is stuck");
            let mut offset = 0;
            while offset < partition.log().log_end_offset() {
                offset = self.read(index, offset, &mut values).await;
            }
        }
        values
    }

    /// Reads as consumers do: records of aborted transactions are left out up to their marker.
    async fn read(&self, index: i32, offset: i64, values: &mut Vec<String>) -> i64 {
        let partition = fetch::FetchPartition {
            partition: index,
            fetch_offset: offset,
            partition_max_bytes: 300,
            ..Default::default()
        };
        let request = FetchRequest {
            max_bytes: 1 << 20,
            isolation_level: 1,
            session_epoch: -1,
            topics: vec![fetch::FetchTopic {
                topic: "t".to_owned(),
                topic_id: self.topic,
                partitions: vec![partition],
            }],
            ..FetchRequest::default()
        };
        let mut reply = ask(self.services.clone(), false, request).await;
        let data = reply.responses.remove(0).partitions.remove(0);
        assert_eq!(data.error_code, 0);
        let mut aborted = data.aborted_transactions.unwrap();
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        let (mut aborting, mut next) = (BTreeSet::new(), offset);
        let records = match data.records.unwrap() {
            levada_kafka_wire::RecordSet::External(file) => {
                let file = file.handle::<crate::api::FileRecords>().unwrap();
                file.log.materialise(levada_broker_log::ReadData::File(file.range.clone())).await.unwrap()
            }
            records => vec![records.to_bytes().unwrap()],
        };
        for batch in BatchIter::of_chunks(records) {
            let batch = batch.unwrap();
            next = batch.header.next_offset();
            while aborted.last().is_some_and(|aborted| aborted.first_offset <= batch.header.last_offset()) {
                aborting.extend(aborted.pop().map(|aborted| aborted.producer_id));
            }
            if batch.header.is_control() {
                aborting.remove(&batch.header.producer_id);
            } else if !aborting.contains(&batch.header.producer_id) {
                let records = batch.records(1 << 20).unwrap();
                values
                    .extend(records.map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap()));
            }
        }
        next
    }

    async fn offset_of(&self, client: usize) -> i64 {
        let topic = offset_fetch::OffsetFetchRequestTopics {
            topic_id: self.topic,
            partition_indexes: vec![client as i32],
            ..Default::default()
        };
        let group = offset_fetch::OffsetFetchRequestGroup {
            group_id: "g".to_owned(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..OffsetFetchRequest::default() };
        loop {
            let reply = ask(self.services.clone(), false, request.clone()).await;
            let group = &reply.groups[0];
            if group.error_code == 0 && group.topics[0].partitions[0].error_code == 0 {
                return group.topics[0].partitions[0].committed_offset;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn check(&mut self, clients: &mut [Client]) {
        for client in clients.iter_mut() {
            self.init(client).await;
        }
        let values = self.visible().await;
        let seen: BTreeSet<String> = values.iter().cloned().collect();
        assert_eq!(values.len(), seen.len(), "a record is there twice");
        let mut offsets = vec![-1; CLIENTS];
        for (key, written) in &self.written {
            let visible = written.records.intersection(&seen).count();
            let is_whole = visible == written.records.len();
            assert!(is_whole || visible == 0, "{key:?}: {visible} of {written:?}");
            match written.fate {
                Fate::Committed => assert!(is_whole, "{key:?} was committed and is not visible"),
                Fate::Aborted => assert!(visible == 0, "{key:?} was aborted and is visible"),
                Fate::Unknown => {}
            }
            if is_whole && written.has_offset {
                offsets[key.0] = key.1;
            }
        }
        for (client, expected) in offsets.into_iter().enumerate() {
            assert_eq!(self.offset_of(client).await, expected, "the offset of client {client}");
        }
    }
}

fn run(seed: u64, first_protocol: bool) -> u32 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut world = World::new(seed, first_protocol).await;
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            let producer = Producer { id: -1, epoch: -1 };
            let name = format!("client-{number}");
            let mut client = Client { name, producer, sequences: BTreeMap::new(), transactions: 0 };
            world.init(&mut client).await;
            clients.push(client);
        }
        for _ in 0..30 {
            let number = world.rng.below(CLIENTS as u64) as usize;
            world.transaction(number, &mut clients[number]).await;
        }
        world.check(&mut clients).await;
        world.crashes
    })
}

#[test]
fn a_transaction_is_visible_whole_or_not_at_all() {
    let crashes: u32 = (0..12).map(|seed| run(seed, seed % 3 == 0)).sum();
    assert!(crashes > 10, "only {crashes} crashes");
}

#[test]
#[ignore = "slow"]
fn a_transaction_is_visible_whole_or_not_at_all_over_many_seeds() {
    for seed in 100..1100 {
        println!("seed {seed}");
        run(seed, seed % 3 == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_abort_marker_hides_no_committed_record() {
    let mut world = World::new(1, false).await;
    let mut producer = world.services.transactions.init("a", 60_000, None).await.unwrap();
    let mut batch_size = 0;
    for (value, committed) in [("bad", false), ("end", true)] {
        let mut batch = RecordBatchBuilder::new(Vec::new());
        batch.set_producer(producer.id, producer.epoch, 0);
        batch.set_transactional(true);
        batch.append(world.services.env.clock.wall_ms(), None, Some(value.as_bytes()), []).unwrap();
        let batch = batch.finish();
        batch_size = batch.len();
        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(batch.into()) }];
        let topic_data =
            vec![produce::TopicProduceData { name: "t".to_owned(), topic_id: world.topic, partition_data }];
        let write = ProduceRequest { transactional_id: Some("a".to_owned()), acks: -1, timeout_ms: 30_000, topic_data };
        assert_eq!(ask(world.services.clone(), false, write).await.responses[0].partition_responses[0].error_code, 0);
        let (producer_id, producer_epoch) = (producer.id, producer.epoch);
        let end = EndTxnRequest { transactional_id: "a".to_owned(), producer_id, producer_epoch, committed };
        let ended = ask(world.services.clone(), false, end).await;
        producer = Producer { id: ended.producer_id, epoch: ended.producer_epoch };
        sleep(Duration::from_secs(1)).await;
    }
    let partition = world.services.replicas.partition(TopicRef::Name("t"), 0).await.unwrap();
    let segment = partition.log().dir().join("00000000000000000000.log");
    world.services.logs.shutdown().await;
    world.crash().await;
    world.sim.disk.edit(&segment, |bytes| bytes[batch_size + 65] ^= 1).unwrap();
    // The coordinator repeats the last marker, and no time passes while the test reads.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.visible().await, ["end"]);
    assert_eq!(world.services.logs.losses().len(), 1);
}
