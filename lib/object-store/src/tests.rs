//! The contract of a store, for both implementations, and the faults of the simulated one.

use bytes::Bytes;
use levada_env::time::{Duration, timeout};
use tokio::task::JoinSet;

use crate::{DirectoryStore, ObjectStore, SimStore, StoreError, StoreFaults};

async fn all_keys(store: &dyn ObjectStore, prefix: &str) -> Vec<String> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let page = store.list(prefix, keys.last().map_or("", String::as_str)).await.unwrap();
        keys.extend(page.keys);
        if !page.is_truncated {
            return keys;
        }
    }
}

async fn check_contract(store: &dyn ObjectStore) {
    store.create("a/1/x", "0123456789".into()).await.unwrap();
    assert!(matches!(store.create("a/1/x", "other".into()).await, Err(StoreError::Exists(_))));
    for (range, content) in [(2..5, "234"), (8..100, "89"), (20..30, "")] {
        assert_eq!(store.read("a/1/x", range).await.unwrap(), content);
    }
    assert!(matches!(store.read("a/1/y", 0..1).await, Err(StoreError::NotFound(_))));

    let keys: Vec<String> = (0..25).map(|number| format!("a/10/deep/{number:02}")).collect();
    for key in &keys {
        store.create(key, Bytes::new()).await.unwrap();
    }
    assert_eq!(all_keys(store, "a/1/").await, ["a/1/x"]);
    assert_eq!(all_keys(store, "a/10/").await, keys);
    assert_eq!(store.list("a/", &keys[23]).await.unwrap().keys, keys[24..]);

    let racing: JoinSet<_> = (0..8u8).map(|writer| store.create("b/race", vec![writer].into())).collect();
    assert_eq!(racing.join_all().await.iter().filter(|created| created.is_ok()).count(), 1);

    for key in keys.iter().map(String::as_str).chain(["a/1/x", "a/1/x", "b/race"]) {
        store.delete(key).await.unwrap();
    }
    assert!(all_keys(store, "a/").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_simulated_store_keeps_the_contract() {
    check_contract(&SimStore::new(1)).await;
}

#[tokio::test]
async fn a_directory_keeps_the_contract_and_ends_empty() {
    let root = tempfile::tempdir().unwrap();
    check_contract(&DirectoryStore::new(root.path())).await;
    let names = |dir| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect::<Vec<_>>();
    assert_eq!(names(root.path().to_owned()), [".uploads"]);
    assert!(names(root.path().join(".uploads")).is_empty());
}

#[tokio::test]
async fn a_mount_point_without_its_mount_takes_no_object() {
    let parent = tempfile::tempdir().unwrap();
    let (root, away) = (parent.path().join("root"), parent.path().join("away"));
    std::fs::create_dir(&root).unwrap();
    let store = DirectoryStore::new(&root);
    store.create("a/x", "1".into()).await.unwrap();
    std::fs::rename(&root, &away).unwrap();
    std::fs::create_dir(&root).unwrap();
    assert!(store.create("a/y", "2".into()).await.is_err() && store.list("a/", "").await.is_err());
    std::fs::remove_dir(&root).unwrap();
    std::fs::rename(&away, &root).unwrap();
    assert_eq!(all_keys(&store, "a/").await, ["a/x"]);
}

#[tokio::test]
async fn a_missing_root_is_an_error_and_not_an_empty_store() {
    let parent = tempfile::tempdir().unwrap();
    let store = DirectoryStore::new(parent.path().join("mount"));
    assert!(matches!(store.list("a/", "").await, Err(StoreError::Failed(_))));
    assert!(matches!(store.read("a/x", 0..1).await, Err(StoreError::Failed(_))));
    assert!(matches!(store.create("a/x", Bytes::new()).await, Err(StoreError::Failed(_))));
}

#[tokio::test]
async fn no_key_leaves_the_root() {
    let parent = tempfile::tempdir().unwrap();
    std::fs::create_dir(parent.path().join("root")).unwrap();
    let store = DirectoryStore::new(parent.path().join("root"));
    let outside = parent.path().join("x");
    for key in ["../x", "a/../../x", outside.to_str().unwrap(), "", ".uploads/x"] {
        assert!(matches!(store.create(key, Bytes::new()).await, Err(StoreError::Failed(_))), "{key}");
    }
    assert!(!outside.exists());
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_takes_effect_never_at_once_or_late() {
    let none = StoreFaults::default();
    for (faults, at_once, late) in [
        (StoreFaults { fail_percent: 100, ..none }, 0, 0),
        (StoreFaults { lost_response_percent: 100, ..none }, 1, 1),
        (StoreFaults { late_percent: 100, ..none }, 0, 1),
    ] {
        let store = SimStore::new(1);
        store.set_faults(faults);
        assert!(store.create("a/x", Bytes::new()).await.is_err());
        assert_eq!(store.with_objects(|objects| objects.len()), at_once, "{faults:?}");
        store.settle();
        assert_eq!(store.with_objects(|objects| objects.len()), late, "{faults:?}");
    }
    let store = SimStore::new(1);
    store.set_faults(StoreFaults { hang_percent: 100, ..none });
    assert!(timeout(Duration::from_secs(3600), store.list("a/", "")).await.is_err());
}
