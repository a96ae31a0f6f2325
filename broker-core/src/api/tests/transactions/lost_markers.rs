//! A backup has a transaction's record and offset without their markers, and its producer continues.

use levada_broker_log::LossKind;
use levada_env::Disk;

use super::*;

impl World {
    /// Writes a record and an offset, both with this `number`, and returns the two error codes.
    async fn write_both(&self, producer: Producer, number: i32) -> [i16; 2] {
        let (services, first, id) = (&self.services, self.first_protocol, || "a".to_owned());
        let (producer_id, producer_epoch) = (producer.id, producer.epoch);
        if first {
            let topic = add_partitions_to_txn::AddPartitionsToTxnTopic { name: "t".to_owned(), partitions: vec![0] };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: id(),
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: producer_epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            ask(services.clone(), first, request).await;
            let request =
                AddOffsetsToTxnRequest { transactional_id: id(), producer_id, producer_epoch, group_id: id() };
            ask(services.clone(), first, request).await;
        }
        let mut batch = RecordBatchBuilder::new(Vec::new());
        batch.set_producer(producer_id, producer_epoch, if first { number } else { 0 });
        batch.set_transactional(true);
        batch.append(services.env.clock.wall_ms(), None, Some(number.to_string().as_bytes()), []).unwrap();
        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(batch.finish().into()) }];
        let topic_data = vec![produce::TopicProduceData { name: "t".to_owned(), topic_id: self.topic, partition_data }];
        let write = ProduceRequest { transactional_id: Some(id()), acks: -1, timeout_ms: 30_000, topic_data };
        let partitions =
            vec![txn_offset_commit::TxnOffsetCommitRequestPartition { partition_index: number, ..Default::default() }];
        let topics = vec![txn_offset_commit::TxnOffsetCommitRequestTopic { name: "t".to_owned(), partitions }];
        let commit = TxnOffsetCommitRequest {
            transactional_id: id(),
            group_id: id(),
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        [
            ask(services.clone(), first, write).await.responses[0].partition_responses[0].error_code,
            ask(services.clone(), first, commit).await.topics[0].partitions[0].error_code,
        ]
    }

    async fn end(&self, producer: Producer, commits: bool) -> Producer {
        let next =
            self.services.transactions.end("a", producer, commits, if self.first_protocol { 0 } else { 2 }).await;
        self.services.transactions.write_delayed_states().await;
        next.unwrap()
    }

    async fn restart(&mut self) {
        self.crash().await;
        sleep(Duration::from_millis(500)).await;
    }

    fn loss_kinds(&self) -> Vec<LossKind> {
        self.services.logs.losses().iter().map(|loss| loss.kind).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn an_aborted_transaction_without_markers_is_not_committed_with_the_next_one() {
    for first_protocol in [true, false] {
        let mut world = World::new(1, first_protocol).await;
        let producer = world.services.transactions.init("a", 60_000, None).await.unwrap();
        assert_eq!(world.write_both(producer, 0).await, [0, 0]);
        let files = ["t-0/00000000000000000000.log", "__consumer_offsets-0/00000000000000000000.log", "synced-offsets"];
        let backup = files
            .map(|name| Path::new("/data").join(name))
            .map(|it| (world.sim.disk.read_file(&it, 1 << 20).unwrap(), it));
        let producer = world.end(producer, false).await;
        for (content, path) in backup {
            world.sim.disk.write_file_atomic(&path, &content).unwrap();
        }
        world.restart().await;
        if first_protocol {
            for _ in 0..2 {
                assert_eq!(world.write_both(producer, 1).await, [ErrorCode::TransactionAbortable.code(); 2]);
                world.restart().await;
            }
            world.end(producer, false).await;
        }
        assert_eq!(world.write_both(producer, 1).await, [0, 0]);
        world.end(producer, true).await;
        assert_eq!(world.visible().await, ["1"]);
        let groups = vec![offset_fetch::OffsetFetchRequestGroup {
            group_id: "a".to_owned(),
            topics: None,
            ..Default::default()
        }];
        let fetched = ask(world.services.clone(), false, OffsetFetchRequest { groups, ..Default::default() }).await;
        let committed: Vec<_> = fetched.groups[0].topics[0].partitions.iter().map(|it| it.partition_index).collect();
        assert_eq!(committed, [1]);
        assert_eq!(world.loss_kinds(), [if first_protocol { LossKind::InDoubt } else { LossKind::Orphaned }; 2]);
        world.restart().await;
        assert!(!world.loss_kinds().contains(&LossKind::InDoubt));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_outlasts_a_restart_is_not_in_doubt() {
    let mut world = World::new(1, true).await;
    let producer = world.services.transactions.init("a", 60_000, None).await.unwrap();
    for number in 0..2 {
        assert_eq!(world.write_both(producer, number).await, [0, 0]);
        world.restart().await;
    }
    world.end(producer, true).await;
    assert_eq!((world.visible().await.len(), world.loss_kinds()), (2, vec![]));
}
