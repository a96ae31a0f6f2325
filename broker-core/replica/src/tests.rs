//! Partitions in a simulated log directory that loses files or goes offline.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use levada_env::Disk as _;
use levada_env::sim::SimEnv;
use levada_env::time::{Duration, sleep};
use levada_kafka_wire::records::RecordBatchBuilder;
use uuid::Uuid;

use super::partition::AppendRules;
use super::{
    ClusterLink, Partition, ReplicaError, ReplicaManager, TopicRef,
    cluster::LinkError,
    state::{IsrChangeResult, IsrProposal},
};
use levada_broker_config::BrokerConfig;
use levada_broker_log::{
    AppendOrigin, FrameReservation, LogConfig, LogError, LogManager, LogManagerOptions, PartitionLog, TopicPartition,
};
use levada_broker_quorum::{
    BoxFuture, ConfigResource, ImageListener, MetadataImage, MetadataQuorum, MetadataRecord, PartitionImage,
    QuorumError, QuorumOptions, SingleNodeQuorum,
};

const DIR: &str = "/data";
const ID: Uuid = Uuid::from_u128(0x70);

async fn open(sim: &SimEnv) -> (Arc<LogManager>, Arc<SingleNodeQuorum>, Arc<ReplicaManager>) {
    let (logs, quorum) = open_quorum(sim).await;
    let replicas = ReplicaManager::new(logs.clone(), quorum.clone(), config(), Arc::new(Alone), None);
    (logs, quorum, replicas)
}

fn config() -> Arc<BrokerConfig> {
    let mut config = BrokerConfig::from_map(Path::new(DIR), &BTreeMap::new()).unwrap();
    config.worker_topics.insert("connect-status".to_owned());
    Arc::new(config)
}

async fn open_quorum(sim: &SimEnv) -> (Arc<LogManager>, Arc<SingleNodeQuorum>) {
    let mut options = LogManagerOptions::new(DIR);
    options.reserve_bytes = 0;
    let config = config();
    options.node_id = config.node_id;
    let logs = LogManager::open(sim.env(), options).await.unwrap();
    let name = TopicPartition::new("__cluster_metadata", 0);
    let log = logs.create(name, Some(Uuid::from_u128(1)), LogConfig::default()).await.unwrap();
    let options = QuorumOptions {
        node_id: config.node_id,
        cluster_id: logs.cluster_id().to_owned(),
        rack: None,
        endpoints: Vec::new(),
        on_disk: logs.partitions().iter().filter_map(PartitionLog::topic_id).collect(),
    };
    let quorum = SingleNodeQuorum::open(&sim.env(), log, options).await.unwrap();
    let image = quorum.image();
    if image.offset < 5 {
        quorum.submit(image.offset, topic("t", ID)).await.unwrap();
    }
    (logs, quorum)
}

/// Records that make a topic of two partitions.
fn topic(name: &str, id: Uuid) -> Vec<MetadataRecord> {
    let node_id = config().node_id;
    let mut records = vec![MetadataRecord::Topic { name: name.to_owned(), id }];
    records.extend((0..2).map(|index| MetadataRecord::Partition {
        topic_id: id,
        index,
        replicas: vec![node_id],
        isr: vec![node_id],
        leader: node_id,
        leader_epoch: 0,
    }));
    records
}

async fn commit(quorum: &SingleNodeQuorum, records: Vec<MetadataRecord>) {
    quorum.submit(quorum.image().offset, records).await.unwrap();
}

fn dirs(sim: &SimEnv, ending: &str) -> usize {
    let entries = sim.disk.read_dir(Path::new(DIR)).unwrap();
    entries.iter().filter(|entry| entry.name.starts_with("t-") && entry.name.ends_with(ending)).count()
}

async fn append(partition: &Arc<Partition>) -> Result<i64, ReplicaError> {
    append_with_acks(partition, -1).await
}

async fn append_with_acks(partition: &Arc<Partition>, acks: i16) -> Result<i64, ReplicaError> {
    let mut builder = RecordBatchBuilder::new(Vec::new());
    builder.append(0, None, Some(b"value"), []).unwrap();
    let rules = AppendRules {
        now_ms: 0,
        origin: AppendOrigin::Client,
        acks,
        min_insync_replicas: 1,
        zstd_allowed: true,
        transparent_allowed: false,
        full_validation: false,
    };
    let pending = partition.append(Bytes::from(builder.finish()), rules, &mut FrameReservation::default()).await?;
    Ok(pending.acknowledged(acks).await?.base_offset)
}

#[tokio::test(start_paused = true)]
async fn a_lost_or_damaged_topic_id_does_not_cost_the_partition() {
    let sim = SimEnv::new(1);
    let (logs, _quorum, replicas) = open(&sim).await;
    for index in 0..2 {
        append(&replicas.partition(TopicRef::Name("t"), index).await.unwrap()).await.unwrap();
    }
    replicas.close();
    logs.shutdown().await;
    sim.disk.remove_file(Path::new("/data/t-0/partition.metadata")).unwrap();
    sim.disk.edit(Path::new("/data/t-1/partition.metadata"), |content| content.truncate(3)).unwrap();
    let (_logs, _quorum, replicas) = open(&sim).await;
    for index in 0..2 {
        let partition = replicas.partition(TopicRef::Name("t"), index).await.unwrap();
        assert_eq!(partition.high_watermark(), 1, "the record is there");
        assert_eq!(partition.log().topic_id(), Some(ID));
    }
}

#[tokio::test(start_paused = true)]
async fn every_partition_of_a_failed_directory_fails_its_waiters() {
    let sim = SimEnv::new(2);
    let (_logs, _quorum, replicas) = open(&sim).await;
    let one = replicas.partition(TopicRef::Name("t"), 0).await.unwrap();
    let other = replicas.partition(TopicRef::Name("t"), 1).await.unwrap();
    let waiting = tokio::spawn({
        let other = other.clone();
        async move { other.wait_high_watermark(1).await }
    });
    tokio::task::yield_now().await;
    sim.disk.faults(|faults| faults.fail_writes = 1);
    append(&one).await.unwrap_err();
    let offline = |result| matches!(result, Err(ReplicaError::Log(LogError::LogDirOffline { .. })));
    let limit = levada_env::time::Duration::from_secs(60);
    let result = levada_env::time::timeout(limit, waiting).await.expect("the waiter on the other partition fails");
    assert!(offline(result.unwrap()));
    let result =
        levada_env::time::timeout(limit, other.wait_high_watermark(1)).await.expect("a later waiter fails too");
    assert!(offline(result));
}

#[tokio::test(start_paused = true)]
async fn logs_of_a_topic_deleted_just_before_a_crash_go_at_the_next_start() {
    let sim = SimEnv::new(3);
    let (logs, quorum, replicas) = open(&sim).await;
    for index in 0..2 {
        append(&replicas.partition(TopicRef::Name("t"), index).await.unwrap()).await.unwrap();
    }
    // The power fails before the metadata change is applied.
    drop(replicas);
    commit(&quorum, vec![MetadataRecord::RemoveTopic { id: ID }]).await;
    drop((logs, quorum));
    let sim = sim.crash();
    let (logs, _quorum, replicas) = open(&sim).await;
    assert_eq!((dirs(&sim, "-0"), dirs(&sim, "-1")), (1, 1));
    replicas.load_existing().await;
    assert!(logs.get(&TopicPartition::new("t", 0)).is_none());
    assert_eq!((dirs(&sim, "-delete"), dirs(&sim, "-stray"), dirs(&sim, "-0")), (2, 0, 0));
    logs.start_background();
    levada_env::time::sleep(levada_env::time::Duration::from_secs(70)).await;
    assert_eq!(dirs(&sim, ""), 0);
}

#[tokio::test(start_paused = true)]
async fn logs_of_unknown_topics_are_set_aside_and_never_deleted() {
    let sim = SimEnv::new(4);
    let (logs, _quorum, replicas) = open(&sim).await;
    let foreign =
        logs.create(TopicPartition::new("t", 0), Some(Uuid::from_u128(0x99)), LogConfig::default()).await.unwrap();
    let nameless = logs.create(TopicPartition::new("t", 7), None, LogConfig::default()).await.unwrap();
    for log in [&foreign, &nameless] {
        log.flush().await.unwrap();
    }
    // The partition is used before startup has checked the directories. It must get a new log, not the foreign one.
    append(&replicas.partition(TopicRef::Name("t"), 0).await.unwrap()).await.unwrap();
    assert_eq!(dirs(&sim, "-stray"), 1);
    replicas.load_existing().await;
    assert_eq!((dirs(&sim, "-stray"), dirs(&sim, "-delete"), dirs(&sim, "-0")), (2, 0, 1));
    replicas.close();
    logs.shutdown().await;
    let (logs, _quorum, replicas) = open(&sim).await;
    replicas.load_existing().await;
    assert_eq!(replicas.partition(TopicRef::Name("t"), 0).await.unwrap().high_watermark(), 1);
    logs.start_background();
    levada_env::time::sleep(levada_env::time::Duration::from_secs(70)).await;
    assert_eq!(dirs(&sim, "-stray"), 2);
}

#[tokio::test(start_paused = true)]
async fn the_disk_reserve_is_for_topics_in_which_this_process_keeps_its_state() {
    let sim = SimEnv::new(5);
    let (_logs, quorum, replicas) = open(&sim).await;
    let names = [("__mine", false), ("connect-other", false), ("connect-status", true), ("__consumer_offsets", true)];
    for (i, (name, reserved)) in names.into_iter().enumerate() {
        commit(&quorum, topic(name, Uuid::from_u128(0x100 + i as u128))).await;
        let partition = replicas.partition(TopicRef::Name(name), 0).await.unwrap();
        assert_eq!(partition.log().config().internal, reserved, "{name}");
    }
}

/// Keeps its listeners apart from `inner`, so that a test decides when they learn of an image.
struct Racing {
    inner: Arc<SingleNodeQuorum>,
    listeners: parking_lot::Mutex<Vec<Arc<dyn ImageListener>>>,
    /// The metadata changes to this right after the first read of the image.
    newer: Option<Arc<MetadataImage>>,
    raced: std::sync::atomic::AtomicBool,
}

impl MetadataQuorum for Racing {
    fn image(&self) -> Arc<MetadataImage> {
        let before = self.inner.image();
        let Some(newer) = &self.newer else { return before };

        if self.raced.swap(true, std::sync::atomic::Ordering::SeqCst) {
            return newer.clone();
        }
        self.listeners.lock().iter().for_each(|listener| listener.on_image(&before, newer));
        before
    }

    fn submit(
        &self,
        offset: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        self.inner.submit(offset, records)
    }

    fn subscribe(&self, listener: Arc<dyn ImageListener>) {
        self.listeners.lock().push(listener);
    }

    fn was_removed(&self, topic: Uuid) -> bool {
        self.inner.was_removed(topic)
    }
}

#[tokio::test(start_paused = true)]
async fn misses_no_change_while_the_manager_is_created() {
    let sim = SimEnv::new(6);
    let (logs, quorum) = open_quorum(&sim).await;
    let newer = Arc::new(quorum.image().apply(&topic("late", Uuid::from_u128(0x71))));
    let racing =
        Racing { inner: quorum, listeners: parking_lot::Mutex::default(), newer: Some(newer), raced: false.into() };
    let replicas = ReplicaManager::new(logs, Arc::new(racing), config(), Arc::new(Alone), None);
    assert!(replicas.topic_config(TopicRef::Name("late")).is_some());
    assert!(replicas.partition(TopicRef::Name("late"), 1).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_the_metadata_shows_is_never_unknown() {
    let sim = SimEnv::new(6);
    let (logs, inner) = open_quorum(&sim).await;
    let quorum = Arc::new(Racing { inner, listeners: parking_lot::Mutex::default(), newer: None, raced: false.into() });
    let replicas = ReplicaManager::new(logs, quorum.clone(), config(), Arc::new(Alone), None);

    let old = quorum.image();
    commit(&quorum.inner, topic("new", Uuid::from_u128(0x71))).await;

    let announce = async {
        sleep(Duration::from_secs(1)).await;
        quorum.listeners.lock()[0].on_image(&old, &quorum.image());
    };
    let (partition, ()) = tokio::join!(replicas.partition(TopicRef::Name("new"), 1), announce);

    assert_eq!(append(&partition.unwrap()).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn reordered_updates_never_lower_the_high_watermark() {
    let sim = SimEnv::new(3);
    let (_logs, _quorum, replicas) = open(&sim).await;
    let partition = replicas.partition(TopicRef::Name("t"), 0).await.unwrap();
    for _ in 0..3 {
        append(&partition).await.unwrap();
    }
    // Two syncs that finish together may report in any order.
    partition.roles.advance(1);
    partition.log().set_high_watermark(1);
    assert_eq!((partition.high_watermark(), partition.log().high_watermark()), (3, 3));
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "invariant 2")]
async fn a_high_watermark_beyond_the_log_stops_the_broker() {
    let sim = SimEnv::new(4);
    let (_logs, _quorum, replicas) = open(&sim).await;
    replicas.partition(TopicRef::Name("t"), 0).await.unwrap().roles.advance(1);
}

#[tokio::test(start_paused = true)]
async fn dropped_requests_leave_no_waiters() {
    let sim = SimEnv::new(5);
    let (_logs, _quorum, replicas) = open(&sim).await;
    let partition = replicas.partition(TopicRef::Name("t"), 0).await.unwrap();
    for _ in 0..100 {
        let wait = partition.wait_high_watermark(1);
        let moment = levada_env::time::Duration::from_millis(1);
        levada_env::time::timeout(moment, wait).await.expect_err("nothing was appended");
        let signal = super::FetchSignal::after(1);
        let reader = super::Reader::Consumer;
        drop(partition.watch(reader, &signal, partition.growth_mark(reader), 1));
    }
    assert_eq!(partition.waiting(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_applies_the_changes_that_came_while_it_took_over() {
    let (_logs, quorum, replicas) = open(&SimEnv::new(12)).await;
    let partition = replicas.partition(TopicRef::Id(ID), 0).await.unwrap();
    let me = config().node_id;
    let role_change = partition.roles.role_change.lock().await;
    for (partition_epoch, isr) in [(10, vec![me, 77]), (11, vec![me])] {
        let state = PartitionImage {
            replicas: vec![me, 77],
            isr,
            leader: me,
            leader_epoch: 5,
            partition_epoch,
            ..PartitionImage::default()
        };
        commit(&quorum, vec![MetadataRecord::PartitionState { topic_id: ID, index: 0, partition: state }]).await;
        sleep(Duration::from_millis(1)).await;
    }
    drop(role_change);
    sleep(Duration::from_millis(100)).await;
    assert_eq!((partition.leader_epoch(), partition.in_sync()), (5, vec![me]));
    assert_eq!(append(&partition).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_its_records_while_its_request_to_take_over_is_undecided() {
    use levada_kafka_wire::messages::fetch::{EpochEndOffset, PartitionData};

    let (_logs, quorum, replicas) = open(&SimEnv::new(13)).await;
    let partition = replicas.partition(TopicRef::Id(ID), 0).await.unwrap();
    for _ in 0..5 {
        append(&partition).await.unwrap();
    }
    let epoch = partition.leader_epoch();
    let follow = async |leader_epoch| {
        let state = PartitionImage {
            replicas: vec![config().node_id, 77],
            isr: vec![77],
            leader: 77,
            leader_epoch,
            partition_epoch: leader_epoch,
            ..PartitionImage::default()
        };
        commit(&quorum, vec![MetadataRecord::PartitionState { topic_id: ID, index: 0, partition: state }]).await;
        super::copy::FollowedPartition::new(&partition)
    };
    // The leader lacks the committed records from offset 2 on. Then it commits others in their place.
    let diverging_epoch = EpochEndOffset { epoch, end_offset: 2 };
    let response = |high_watermark| PartitionData {
        high_watermark,
        diverging_epoch: diverging_epoch.clone(),
        ..Default::default()
    };
    let follower = follow(10).await;
    follower.take(response(2)).await.unwrap_err();
    follower.take(response(3)).await.unwrap_err();
    assert_eq!(partition.log().log_end_offset(), 5);
    follow(11).await.take(response(3)).await.unwrap();
    assert_eq!(partition.log().log_end_offset(), 2, "a later epoch voids the request");
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_sets_an_uncommitted_batch_aside_only_if_it_was_acknowledged() {
    use levada_kafka_wire::messages::fetch::{EpochEndOffset, PartitionData};

    for (acks, is_acknowledged) in [(-1, false), (1, true)] {
        let sim = SimEnv::new(14);
        let (_logs, quorum, replicas) = open(&sim).await;
        let partition = replicas.partition(TopicRef::Id(ID), 0).await.unwrap();
        let me = config().node_id;
        let led_by = |leader, leader_epoch| {
            let partition = PartitionImage {
                replicas: vec![me, 77],
                isr: vec![leader],
                leader,
                leader_epoch,
                partition_epoch: leader_epoch,
                ..PartitionImage::default()
            };
            MetadataRecord::PartitionState { topic_id: ID, index: 0, partition }
        };

        // With too few in-sync replicas, the high watermark stays.
        let resource = ConfigResource::Topic("t".into());
        let two_in_sync =
            MetadataRecord::Config { resource, key: "min.insync.replicas".to_owned(), value: Some("2".to_owned()) };
        commit(&quorum, vec![two_in_sync, led_by(me, 5)]).await;
        sleep(Duration::from_millis(100)).await;
        let response = levada_env::time::timeout(Duration::from_secs(1), append_with_acks(&partition, acks)).await;
        assert_eq!(matches!(response, Ok(Ok(0))), is_acknowledged);
        assert_eq!((partition.high_watermark(), partition.log().log_end_offset()), (0, 1));

        commit(&quorum, vec![led_by(77, 6)]).await;
        let diverging_epoch = EpochEndOffset { epoch: 5, end_offset: 0 };
        let follower = super::copy::FollowedPartition::new(&partition);
        follower.take(PartitionData { diverging_epoch, ..Default::default() }).await.unwrap();

        assert_eq!(partition.log().log_end_offset(), 0);
        assert_eq!(dirs(&sim, "-stray"), usize::from(is_acknowledged));
    }
}

/// The cluster link of a standalone node.
#[derive(Debug, Clone, Copy, Default)]
struct Alone;

impl ClusterLink for Alone {
    fn connect(
        &self,
        broker: i32,
    ) -> levada_client::BoxFuture<'static, Result<Arc<dyn levada_client::Transport>, LinkError>> {
        Box::pin(async move { Err(LinkError { broker, cause: "this node is in no cluster".to_owned() }) })
    }

    fn alter_isr(
        &self,
        _topic: uuid::Uuid,
        _partition: i32,
        _wanted: IsrProposal,
    ) -> levada_client::BoxFuture<'static, IsrChangeResult> {
        Box::pin(async { IsrChangeResult::Lost })
    }
}
