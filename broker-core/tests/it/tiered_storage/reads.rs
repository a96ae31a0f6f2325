//! What remote reads download, and how they overlap. Times are simulated.

use super::*;

const DISTANT: StoreFaults = StoreFaults { max_delay: Duration::from_secs(1), fail_percent: 0, ..DOWN };

#[tokio::test(start_paused = true)]
async fn only_a_fast_consumer_causes_downloads_ahead_of_its_position() {
    let node = Node::start(40, &[TIERED, OFFLOADS]).await;
    for _ in 0..20 {
        node.write_at(0, node.sim.clock.wall_ms(), &["x".repeat(1_000_000)]).await;
    }
    assert_eq!(node.alter(&[ROLLS]).await, None);
    settle().await;
    for (offsets, pause, megabytes) in [(0..1, 5, 4), (1..8, 5, 8), (8..12, 0, 20)] {
        for offset in offsets {
            let mut request = fetch_request(node.topic, &[(0, offset)], 500);
            request.topics[0].partitions[0].partition_max_bytes = 1;
            assert_eq!(records_of(&one_partition(ask(&*node.transport, request).await)).len(), 1);
            sleep(Duration::from_secs(pause)).await;
        }
        settle().await;
        assert_eq!(node.broker.metrics().tier.unwrap().fetch.bytes / 1_000_000, megabytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_in_many_partitions_of_a_distant_store_completes() {
    let mut node = Node::start(41, &[]).await;
    node.topic = create(&*node.transport, "wide", 40, &[TIERED, ROLLS, OFFLOADS]).await;
    for partition in 0..40 {
        node.write_at(partition, node.sim.clock.wall_ms(), &["v".to_owned()]).await;
    }
    settle().await;
    node.store.set_faults(DISTANT);
    let partitions =
        (0..40).map(|partition_index| ListOffsetsPartition { partition_index, timestamp: 1, ..Default::default() });
    let topics = vec![ListOffsetsTopic { name: "wide".to_owned(), partitions: partitions.collect() }];
    let response = ask(&*node.transport, ListOffsetsRequest { topics, timeout_ms: 30_000, ..Default::default() }).await;
    let found = response.topics[0].partitions.iter().map(|it| (it.partition_index, it.error_code, it.offset));
    assert!(found.eq((0..40).map(|index| (index, 0, 0))), "{response:?}");
}
