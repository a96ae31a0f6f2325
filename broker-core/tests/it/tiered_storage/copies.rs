//! A copy of a node changes nothing in the store of its original.

use super::*;

/// The original has uploaded records since the copy was made. The store is down at the copy's first start.
async fn copy(of_running_node: bool) -> Node {
    let mut node = Node::start(40, &[TIERED, ROLLS, OFFLOADS, ("file.delete.delay.ms", "0")]).await;
    node.write(0..5, "v").await;
    settle().await;
    let backup = if of_running_node { node.files() } else { node.back_up().await };
    node.write(5..10, "v").await;
    settle().await;
    node.store.set_faults(DOWN);
    node.restore(&backup).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_copy_stays_fenced_however_often_it_starts() {
    for of_running_node in [false, true] {
        let mut node = copy(of_running_node).await;
        let keys = node.keys("/0/");
        node.write(5..15, "copy").await;
        for start in [5, 12, 15] {
            node.delete_records(start).await;
            node.lose_power().await;
            node.store.set_faults(StoreFaults::default());
            settle().await;
            assert!(node.reports("another node has written").await, "running: {of_running_node}");
        }
        node.delete_topic().await;
        settle().await;
        assert_eq!(node.keys("/0/"), keys);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_keeps_the_objects_of_a_topic_that_it_has_deleted_before_it_reached_the_store() {
    let node = copy(false).await;
    let keys = node.keys("");
    node.delete_topic().await;
    settle().await;
    node.store.set_faults(StoreFaults::default());
    settle().await;
    assert_eq!((node.keys(""), node.reports("are kept").await), (keys, true));
}
