//! Caches the readers and writers that are built from schemas, by topic.

use levada_connector_api::Schema;
use levada_env::Instant;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The number of topics up to which a cache grows with them (invariant 9).
const MAX_TOPICS: usize = 50_000;

/// Entries by key and topic. A full cache is cleared, and each entry then costs one registry request to rebuild.
pub(super) struct Cache<K, V> {
    entries: Mutex<BTreeMap<K, Vec<Entry<V>>>>,
    /// The topics of the entries.
    topics: Mutex<BTreeSet<Box<str>>>,
    /// The capacity, unless that is less than two entries for each topic.
    size: usize,
}

struct Entry<V> {
    topic: Box<str>,
    thing: Arc<V>,
    /// Keeps alive the schema whose address is the key.
    _kept: Option<Arc<Schema>>,
    until: Option<Instant>,
}

impl<V> Entry<V> {
    fn is_fresh(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() < until)
    }
}

impl<K: Ord, V> Cache<K, V> {
    pub(super) fn new(size: usize) -> Self {
        Self { entries: Mutex::default(), topics: Mutex::default(), size: size.max(1) }
    }

    pub(super) fn get(&self, key: &K, topic: &str) -> Option<Arc<V>> {
        let entries = self.entries.lock();
        let entry = entries.get(key)?.iter().find(|entry| *entry.topic == *topic)?;
        entry.is_fresh().then(|| Arc::clone(&entry.thing))
    }

    /// Finds any entry of a topic that matches `wanted`.
    pub(super) fn find(&self, topic: &str, wanted: impl Fn(&Arc<V>) -> bool) -> Option<Arc<V>> {
        let entries = self.entries.lock();

        // The search visits all entries, and the first record of each topic begins one.
        if !self.topics.lock().contains(topic) {
            return None;
        }

        let mut of_topic = entries.values().flatten().filter(|entry| *entry.topic == *topic && entry.is_fresh());
        of_topic.find(|entry| wanted(&entry.thing)).map(|entry| Arc::clone(&entry.thing))
    }

    /// Removes all entries of these topics.
    pub(super) fn remove_topics(&self, removed: &BTreeSet<String>) {
        let mut entries = self.entries.lock();
        entries.retain(|_, of_key| {
            of_key.retain(|entry| !removed.contains(&*entry.topic));
            !of_key.is_empty()
        });
        self.topics.lock().retain(|topic| !removed.contains(&**topic));
    }

    /// Inserts an entry, which expires after `life` if given. A value that is already cached under another key keeps
    /// its deadline.
    pub(super) fn put(&self, key: K, topic: &str, thing: Arc<V>, kept: Option<Arc<Schema>>, life: Option<Duration>) {
        let mut entries = self.entries.lock();
        let until = life.map(|life| {
            let earlier = entries.values().flatten().find(|entry| Arc::ptr_eq(&entry.thing, &thing));
            earlier.and_then(|entry| entry.until).unwrap_or_else(|| Instant::now() + life)
        });

        let mut topics = self.topics.lock();
        let capacity = self.size.max(2 * topics.len());
        if entries.len() >= capacity || topics.len() >= MAX_TOPICS {
            entries.clear();
            topics.clear();
        }
        topics.insert(topic.into());

        // Most schemas belong to one topic.
        let of_key = entries.entry(key).or_insert_with(|| Vec::with_capacity(1));
        of_key.retain(|entry| *entry.topic != *topic);
        if of_key.len() >= capacity {
            of_key.clear();
        }
        of_key.push(Entry { topic: topic.into(), thing, _kept: kept, until });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_key_does_not_extend_the_deadline() {
        let (cache, thing): (Cache<usize, u8>, _) = (Cache::new(3), Arc::new(5));
        cache.put(1, "a", Arc::clone(&thing), None, Some(Duration::ZERO));
        cache.put(2, "a", thing, None, Some(Duration::from_secs(1000)));
        assert_eq!(cache.get(&2, "a"), None);
    }

    #[test]
    fn entries_are_found_by_topic_until_they_expire_or_are_evicted() {
        let cache: Cache<usize, u8> = Cache::new(3);
        cache.put(1, "a", Arc::new(5), None, None);
        cache.put(1, "b", Arc::new(6), None, Some(Duration::ZERO));
        assert_eq!((cache.get(&1, "a").as_deref(), cache.get(&1, "b"), cache.get(&2, "a")), (Some(&5), None, None));
        assert_eq!(cache.find("a", |thing| **thing == 5).as_deref(), Some(&5));
        for key in 2..100 {
            cache.put(key, "a", Arc::new(0), None, None);
            assert!(cache.entries.lock().len() <= 4);
        }
    }

    #[test]
    fn more_topics_than_its_size_do_not_evict_each_other() {
        let cache: Cache<usize, usize> = Cache::new(3);
        for number in 0..100 {
            cache.put(number, &number.to_string(), Arc::new(number), None, None);
        }

        let found = (0..100).filter(|number| cache.get(number, &number.to_string()).as_deref() == Some(number));
        assert_eq!(found.count(), 100);
    }
}
