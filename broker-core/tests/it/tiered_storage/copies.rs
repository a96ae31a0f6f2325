//! A copy of a node changes nothing in the store of its original.

use levada_broker::object_store::ObjectStore;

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

#[tokio::test(start_paused = true)]
async fn a_copy_of_an_idle_node_changes_nothing_until_it_gets_a_new_epoch() {
    let mut node = Node::start(47, &[TIERED, ROLLS, OFFLOADS, ("file.delete.delay.ms", "0")]).await;
    let start_at = async |node: &mut Node, location, min_leader_epoch| {
        node.stop().await;
        let mut config = node_config(&node.store);
        config.tiered_storage =
            config.tiered_storage.map(|it| TieredStorage { location: Some(location), min_leader_epoch, ..it });
        node.reopen_with(config).await;
        settle().await;
    };
    node.write(0..5, "v").await;
    start_at(&mut node, 1, 100).await;
    let keys = node.keys("");
    start_at(&mut node, 2, 100).await;
    assert_eq!(node.read_from(0).await, values(0..5, "v"));
    node.write(5..10, "copy").await;
    node.delete_records(5).await;
    settle().await;
    assert!(node.reports("was copied or moved").await);
    node.delete_topic().await;
    settle().await;
    assert_eq!((node.keys(""), node.reports("are kept").await), (keys, true));
    start_at(&mut node, 2, 200).await;
    assert_eq!((node.count_keys("/0/"), node.problem().await), (0, None));
}

#[tokio::test(start_paused = true)]
async fn a_clone_of_a_running_node_deletes_nothing_and_both_report_it() {
    let mut original = Node::start(48, &[TIERED, ROLLS, OFFLOADS, ("file.delete.delay.ms", "0")]).await;
    let (store, topic) = (original.store.clone(), original.topic);
    let at_same_location = || {
        let mut config = node_config(&store);
        config.tiered_storage.as_mut().unwrap().location = Some(1);
        config
    };
    original.stop().await;
    original.reopen_with(at_same_location()).await;
    original.write(0..5, "v").await;
    settle().await;
    let (keys, sim) = (original.keys("/0/data/"), SimEnv::new(49));
    for (path, bytes) in original.files() {
        sim.disk.create_dir_all(path.parent().unwrap()).unwrap();
        sim.disk.write_file_atomic(&path, &bytes).unwrap();
    }
    let broker = Broker::start_in_process(sim.env(), at_same_location()).await.unwrap();
    let mut clone = Node { sim, store: store.clone(), transport: broker.transport("test"), broker, topic };
    clone.delete_records(5).await;
    settle().await;
    clone.delete_topic().await;
    settle().await;
    assert!(original.reports("has run twice").await && clone.reports("has run twice").await);
    assert_eq!((original.keys("/0/data/"), keys.is_empty()), (keys.clone(), false));
    assert_eq!(original.read_from(0).await, values(0..5, "v"));

    clone.stop().await;
    store.delete(&original.keys("/conflict")[0]).await.unwrap();
    settle().await;
    assert!(!original.reports("has run twice").await);
}
