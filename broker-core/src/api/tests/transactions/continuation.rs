//! Transactions that begin without a write to the transaction log, and a power cut before their first one (ADR 30).

use levada_broker_coordinator::transaction::TRANSACTIONS_TOPIC;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(1);

impl World {
    /// Begins the producer's transaction in each of these partitions with one record.
    async fn begin_in(&self, producer: Producer, partitions: &[i32], value: &str) {
        for &index in partitions {
            let mut batch = RecordBatchBuilder::new(Vec::new());
            batch.set_producer(producer.id, producer.epoch, 0);
            batch.set_transactional(true);
            batch.append(self.services.env.clock.wall_ms(), None, Some(value.as_bytes()), []).unwrap();

            let partition_data = vec![produce::PartitionProduceData { index, records: Some(batch.finish().into()) }];
            let topic = produce::TopicProduceData { name: "t".to_owned(), topic_id: self.topic, partition_data };
            let request = ProduceRequest {
                transactional_id: Some("a".to_owned()),
                acks: -1,
                timeout_ms: 30_000,
                topic_data: vec![topic],
            };

            let response = ask(self.services.clone(), false, request).await;
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    }

    async fn commit(&self, producer: Producer) -> Producer {
        self.services.transactions.end("a", producer, true, 2).await.unwrap()
    }

    async fn state_records(&self) -> i64 {
        let partition = self.services.replicas.partition(TopicRef::Name(TRANSACTIONS_TOPIC), 0).await.unwrap();
        partition.log().log_end_offset()
    }
}

/// Partitions 0 and 1 have a committed record. The next transaction is open in both, and only they know that.
async fn continued() -> (World, Producer) {
    let world = World::new(1, false).await;
    let producer = world.services.transactions.init("a", TIMEOUT.as_millis() as i32, None).await.unwrap();
    world.begin_in(producer, &[0, 1], "first").await;
    let producer = world.commit(producer).await;

    let records = world.state_records().await;
    world.begin_in(producer, &[0, 1], "second").await;
    assert_eq!(world.state_records().await, records);

    (world, producer)
}

#[tokio::test(start_paused = true)]
async fn only_a_further_partition_costs_a_write_before_the_commit() {
    let (world, producer) = continued().await;
    let records = world.state_records().await;

    world.begin_in(producer, &[2], "second").await;

    assert_eq!(world.state_records().await, records + 1);
}

#[tokio::test(start_paused = true)]
async fn its_producer_commits_all_of_it_after_a_power_cut() {
    let (mut world, producer) = continued().await;

    world.crash().await;
    sleep(TIMEOUT / 10).await;
    world.begin_in(producer, &[2], "second").await;
    world.commit(producer).await;

    assert_eq!(world.visible().await, ["first", "second", "first", "second", "second"]);
    assert!(world.services.logs.losses().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_successor_aborts_it_after_repeated_power_cuts() {
    let (mut world, _) = continued().await;

    for _ in 0..2 {
        world.crash().await;
        sleep(TIMEOUT / 10).await;
    }
    let successor = world.services.transactions.init("a", 60_000, None).await.unwrap();
    world.begin_in(successor, &[0], "third").await;
    world.commit(successor).await;

    assert_eq!(world.visible().await, ["first", "third", "first"]);
    assert!(world.services.logs.losses().is_empty());
}

#[tokio::test(start_paused = true)]
async fn it_times_out_with_and_without_a_power_cut() {
    for crashes in [false, true] {
        let (mut world, producer) = continued().await;

        if crashes {
            world.crash().await;
        }
        sleep(TIMEOUT * 3 / 2).await;

        assert!(world.services.transactions.end("a", producer, true, 2).await.is_err());
        assert_eq!(world.visible().await, ["first", "first"]);
        assert!(world.services.logs.losses().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_was_admitted_before_a_reload_does_not_slip_before_the_repeated_marker() {
    let (world, producer) = continued().await;
    let partition = world.services.replicas.partition(TopicRef::Name("t"), 2).await.unwrap();
    let guard = partition.log().guard_transaction(producer.id, 0);

    assert!(!partition.log().seal_transaction(producer.id, producer.epoch).await.unwrap());

    assert!(!guard.is_valid());
}
