//! What the store or a disk loses is replaced or reported, and nothing is deleted too early or too late.

use super::*;

impl Node {
    fn keys(&self, part: &str) -> Vec<String> {
        self.store.with_objects(|objects| objects.keys().filter(|key| key.contains(part)).cloned().collect())
    }

    fn remove(&self, part: &str) {
        self.store.with_objects(|objects| objects.retain(|key, _| !key.contains(part)));
    }

    fn flip_bit(&self, key: &str) {
        self.store.with_objects(|objects| {
            let mut content = objects[key].to_vec();
            content[20] ^= 1;
            objects.insert(key.to_owned(), content.into());
        });
    }

    /// Uploads an object for each five offsets.
    async fn upload(&self, offsets: Range<i64>) {
        for first in offsets.step_by(5) {
            self.write(first..first + 5, "v").await;
            settle().await;
        }
    }

    async fn reports(&self, words: &str) -> bool {
        self.broker.cluster_health().await.problems.iter().any(|problem| problem.message.contains(words))
    }
}

#[tokio::test(start_paused = true)]
async fn lost_objects_are_uploaded_again_before_their_segments_are_deleted() {
    for part in ["/0/data/00000000000000000005-", "/0/", ""] {
        let mut node = Node::start(30, &[TIERED, ROLLS]).await;
        node.upload(0..15).await;
        let probe = node.keys("probe").remove(0);
        node.remove(part);
        assert_eq!(node.alter(&[OFFLOADS]).await, None);
        settle().await;
        if part.is_empty() {
            assert_eq!((node.starts(), node.reports("has not used it").await), ((0, 0), true));
            node.store.with_objects(|objects| objects.insert(probe, "".into()));
            settle().await;
        }
        assert_eq!((node.starts(), node.stored(), node.problem().await), ((0, 15), 0..15, None), "{part}");
        node.lose_power().await;
        assert_eq!(node.read_from(0).await, values(0..15, "v"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_object_without_a_local_copy_is_reported_without_a_consumer_and_stops_no_upload() {
    let mut node = Node::start(31, &[TIERED, ROLLS, OFFLOADS]).await;
    node.upload(0..10).await;
    node.remove("/0/data/00000000000000000000-");
    node.lose_power().await;
    node.upload(10..15).await;
    assert_eq!((node.starts(), node.reports("offsets 0 to 4").await), ((0, 15), true));
    node.delete_records(5).await;
    settle().await;
    assert_eq!((node.stored(), node.problem().await), (5..15, None));
}

#[tokio::test(start_paused = true)]
async fn a_lost_manifest_is_rebuilt_without_deleted_or_divergent_records() {
    for fault in 0..3 {
        let mut node = Node::restored(32, 0).await;
        node.lose_power().await;
        node.delete_records(6).await;
        node.upload(10..20).await;
        node.stop().await;
        let newest = node.keys("/0/manifest/").pop().unwrap();
        match fault {
            0 => node.flip_bit(&newest),
            1 => node.remove(&newest),
            _ => node.remove("/0/manifest/"),
        }
        node.reopen().await;
        node.upload(20..25).await;
        sleep(Duration::from_secs(70)).await;
        assert_eq!((node.starts(), node.stored(), node.problem().await), ((6, 25), 6..25, None), "fault {fault}");
        assert_eq!(node.read_from(6).await, values(6..25, "v"));
        assert!(node.reports("1 object(s) are set aside").await);
        node.remove(&node.keys("/0/data/00000000000000000005-")[0]);
        sleep(Duration::from_secs(300)).await;
        assert!(!node.reports("t-0").await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_page_is_rebuilt_and_old_segments_expire_one_by_one() {
    const HOUR_MS: i64 = 3_600_000;
    let mut node = Node::start(33, &[("segment.ms", "60000"), ("retention.ms", "-1")]).await;
    for (offset, value) in values(0..260, "v") {
        node.write_at(0, node.sim.clock.wall_ms() - (260 - offset) * HOUR_MS, &[value]).await;
    }
    assert_eq!(node.alter(&[TIERED, ROLLS, OFFLOADS]).await, None);
    sleep(Duration::from_secs(60)).await;
    for part in ["/0/manifest/", "/0/data/page-"] {
        node.flip_bit(&node.keys(part).pop().unwrap());
        node.lose_power().await;
        settle().await;
        assert_eq!((node.starts(), node.stored()), ((0, 260), 0..260), "{part}");
    }
    assert_eq!(node.alter(&[("retention.ms", &(10 * HOUR_MS).to_string())]).await, None);
    settle().await;
    assert_eq!((node.stored(), node.read_from(251).await), (251..260, values(251..260, "v")));
}

#[tokio::test(start_paused = true)]
async fn a_fenced_copy_keeps_the_objects_of_a_deleted_topic_also_after_a_restart() {
    let mut node = Node::restored(34, 0).await;
    let keys = node.keys("");
    node.delete_topic().await;
    for _ in 0..2 {
        settle().await;
        assert_eq!((&node.keys(""), node.reports("are kept").await), (&keys, true));
        node.lose_power().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_node_whose_epoch_is_raised_continues_after_the_uploaded_records() {
    let mut node = Node::start(35, &[TIERED, ROLLS, OFFLOADS]).await;
    node.write(0..3, "v").await;
    let backup = node.back_up().await;
    node.upload(3..13).await;
    node.restore(&backup).await;
    node.stop().await;
    let mut raised = node_config(&node.store);
    raised.tiered_storage.as_mut().unwrap().min_leader_epoch = 1000;
    node.reopen_with(raised).await;
    settle().await;
    node.upload(13..18).await;
    assert_eq!((node.stored(), node.read_from(0).await), (0..18, values(0..18, "v")));
}

#[tokio::test(start_paused = true)]
async fn restarts_do_not_delay_the_upload_of_an_idle_topic() {
    let mut node = Node::start(36, &[TIERED, ("remote.upload.interval.ms", "20000")]).await;
    node.write(0..5, "v").await;
    for _ in 0..3 {
        node.back_up().await;
        settle().await;
    }
    assert_eq!(node.stored(), 0..5);
}
