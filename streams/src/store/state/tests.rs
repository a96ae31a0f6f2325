//! Tests of restoration and expiry across the kinds of store.

use super::*;
use crate::{
    headers::Headers,
    store::{ByteStore, JoinSide, MemoryStore, Order, Update, Value, rows::Stamped},
    window::SessionWindow,
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

fn open(kind: StoreKind, bytes: impl ByteStore + 'static) -> StateStore {
    let spec = StoreSpec {
        name: "s".into(),
        kind,
        logged: true,
        persistent: None,
        topic_configs: std::collections::BTreeMap::new(),
        global_topic: None,
        active: true,
    };
    StateStore::open(0, spec, Box::new(bytes)).unwrap()
}

fn store(kind: StoreKind) -> StateStore {
    open(kind, MemoryStore::default())
}

/// All rows except the metadata row.
fn rows(store: &StateStore) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    store
        .rows()
        .bytes
        .scan(&[], &[0xff], Order::Forward, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            true
        })
        .unwrap();
    rows
}

/// Writes with `work`, and checks that a store filled from the changelog has the same rows.
fn assert_restores(kind: StoreKind, work: impl Fn(&mut StateStore, &mut Outputs)) {
    let (mut written, mut restored, mut log) = (store(kind), store(kind), Outputs::default());
    work(&mut written, &mut log);
    written.flush(&mut log).unwrap();
    for change in log.records() {
        restored.restore(log.key(change).unwrap(), log.value(change), change.timestamp).unwrap();
    }
    restored.restored(None).unwrap();
    assert!(!rows(&written).is_empty());
    assert_eq!(rows(&restored), rows(&written), "{kind:?}");
    assert_eq!(restored.buffer().map(BufferRows::size), written.buffer().map(BufferRows::size), "{kind:?}");
}

#[test]
fn rows_expire_by_the_committed_time_until_the_repeated_records_have_passed() {
    let kind = StoreKind::Window { retention: 10, duplicates: true, emits_on_close: false, size: 10 };
    let (mut written, mut log) = (store(kind), Outputs::default());
    for time in [600_000, 600_020, 900_000] {
        written.windows_mut().unwrap().put(&mut log, b"k", time, Some(b"v"), time).unwrap();
    }
    let times = |store: &StateStore| {
        let mut times = Vec::new();
        let mut note = |time, _: Stamped<'_>| {
            times.push(time);
            Ok(())
        };
        store.windows().unwrap().range(b"k", 0, i64::MAX, Order::Forward, &mut note).unwrap();
        times
    };
    for (committed, seen) in [(-1, vec![600_000, 600_020, 900_000]), (600_020, vec![600_020, 900_000])] {
        let mut restored = store(kind);
        for change in log.records() {
            restored.restore(log.key(change).unwrap(), log.value(change), change.timestamp).unwrap();
        }
        restored.restored(Some(committed)).unwrap();
        assert_eq!(restored.expiry_time(), Some(committed.max(600_000)));
        restored.windows_mut().unwrap().put(&mut Outputs::default(), b"other", 900_000, Some(b"v"), 900_000).unwrap();
        assert_eq!(times(&restored), seen);
        restored.windows_mut().unwrap().put(&mut Outputs::default(), b"other", 900_001, Some(b"v"), 900_001).unwrap();
        assert_eq!(times(&restored), [900_000]);
    }
}

/// Like a store on disk, keeps a tombstone for each removed key; counts those that scans step over.
struct Tombstones {
    rows: MemoryStore,
    removed: BTreeSet<Vec<u8>>,
    skipped: Arc<AtomicUsize>,
}

impl ByteStore for Tombstones {
    fn get(&self, key: &[u8]) -> Result<Option<Value<'_>>, StoreError> {
        self.rows.get(key)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.rows.put(key, value)
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.removed.insert(key.to_vec());
        self.rows.remove(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        if order == Order::Forward && from < to {
            self.skipped.fetch_add(self.removed.range(from.to_vec()..to.to_vec()).count(), Relaxed);
        }
        self.rows.scan(from, to, order, visit)
    }

    fn clear(&mut self) -> Result<(), StoreError> {
        self.rows.clear()
    }
}

#[test]
fn work_per_closed_window_does_not_grow_with_the_windows_closed_before() {
    const ROUNDS: usize = 200;
    let check = |kind, round: &dyn Fn(&mut StateStore, &mut Outputs, i64)| {
        let skipped = Arc::new(AtomicUsize::new(0));
        let bytes = Tombstones { rows: MemoryStore::default(), removed: BTreeSet::new(), skipped: skipped.clone() };
        let mut store = open(kind, bytes);
        for number in 1..=ROUNDS as i64 {
            round(&mut store, &mut Outputs::default(), number * 60_000);
        }
        assert!(skipped.load(Relaxed) <= 2 * ROUNDS, "{kind:?}: {skipped:?}");
    };
    check(StoreKind::Buffer, &|store, _, time| {
        let update = Update { new: None, old: None, timestamp: time, headers: Headers::new(), window_end: None };
        store.buffer_mut().unwrap().hold(time, &time.to_be_bytes(), update).unwrap();
        while store.buffer_mut().unwrap().release(time - 1).unwrap().is_some() {}
    });
    check(
        StoreKind::Window { retention: 10, duplicates: false, emits_on_close: true, size: 10 },
        &|store, log, time| {
            store.windows_mut().unwrap().put(log, b"k", time, Some(b"v"), time).unwrap();
            for (start, key) in store.segments_mut().unwrap().closing(time - 1).unwrap() {
                store.segments_mut().unwrap().closed(start, &key).unwrap();
            }
            store.expire().unwrap();
        },
    );
    check(StoreKind::Unmatched, &|store, log, time| {
        let store = store.unmatched_mut().unwrap();
        store.set_stream_time(time);
        store.add(log, JoinSide::Left, time, b"k", b"v").unwrap();
        store.take_closed(log, 10, 10, false).unwrap();
    });
}

#[test]
fn restores_every_kind_of_store_from_its_changelog() {
    assert_restores(StoreKind::KeyValue, |store, log| {
        for (key, value) in [("a", Some("1")), ("b", Some("2")), ("a", None), ("c", Some(""))] {
            store.rows_mut().put(log, key.as_bytes(), value.map(str::as_bytes), 7).unwrap();
        }
    });
    assert_restores(StoreKind::Versioned { history: 50 }, |store, log| {
        for (key, value, time) in [("a", Some("1"), 5), ("a", Some("2"), 3), ("b", None, 80), ("a", Some("3"), 90)] {
            store.versions_mut().unwrap().put(log, key.as_bytes(), value.map(str::as_bytes), time).unwrap();
        }
    });
    for (duplicates, emits_on_close) in [(false, true), (true, false)] {
        assert_restores(
            StoreKind::Window { retention: 200_000, duplicates, emits_on_close, size: 10 },
            |store, log| {
                for (key, start) in [("a", 0), ("a", 0), ("b", 10), ("a", 100_000), ("b", 250_000), ("c", 5)] {
                    store.windows_mut().unwrap().put(log, key.as_bytes(), start, Some(b"v"), start + 1).unwrap();
                }
                store.windows_mut().unwrap().put(log, b"b", 250_000, None, 0).unwrap();
                store.expire().unwrap();
            },
        );
    }
    assert_restores(StoreKind::Session { retention: 1_000, emits_on_close: true }, |store, log| {
        for (start, end, value) in [(1, 5, Some(&b"v"[..])), (9, 9, Some(b"w")), (1, 5, None), (1, 9, Some(b"vw"))] {
            store.sessions_mut().unwrap().put(log, b"k", SessionWindow { start, end }, value, end).unwrap();
        }
    });
    assert_restores(StoreKind::Unmatched, |store, log| {
        for (side, time) in [(JoinSide::Left, 5), (JoinSide::Left, 5), (JoinSide::Right, 5), (JoinSide::Left, 7)] {
            store.unmatched_mut().unwrap().add(log, side, time, b"k", b"value").unwrap();
        }
        store.unmatched_mut().unwrap().matched(log, JoinSide::Right, 5, b"k").unwrap();
    });
    assert_restores(StoreKind::Buffer, |store, log| {
        let update = |new: &str| Update {
            new: Some(new.into()),
            old: Some(b"old".to_vec()),
            timestamp: 3,
            headers: Headers::new(),
            window_end: None,
        };
        for (time, key) in [(10, "a"), (20, "b"), (30, "a")] {
            store.buffer_mut().unwrap().hold(time, key.as_bytes(), update("new")).unwrap();
        }
        store.flush(log).unwrap();
        assert_eq!(store.buffer_mut().unwrap().release(10).unwrap().map(|held| held.key), Some(b"a".to_vec()));
        assert_eq!(store.buffer_mut().unwrap().release(10).unwrap(), None);
    });
}
