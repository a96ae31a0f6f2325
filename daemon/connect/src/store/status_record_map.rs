//! The status records of one kind, which both this worker and the replay of the status topic change.
//!
//! The replay also delivers this worker's own records, some time later. It skips those that the worker has since
//! replaced, because the next change would otherwise build on an outdated value.

use levada_bus::WriteRecord;
use parking_lot::{Mutex, RwLock};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering},
};

/// How many of its own records of one kind a worker recognizes in the replay (invariant 9).
const MAX_UNREPLAYED: usize = 1024;

/// The status records of one kind by name, which is usually that of a connector.
pub struct StatusRecordMap<T> {
    prefix: &'static str,
    values: RwLock<BTreeMap<String, T>>,
    version: AtomicU64,
    /// The hashes of the name and the value of each own record that the replay has yet to deliver, oldest first.
    /// It is locked before `values`.
    unreplayed: Mutex<VecDeque<(u64, u64)>>,
}

impl<T: Clone + PartialEq + Serialize + DeserializeOwned> StatusRecordMap<T> {
    pub(super) fn new(prefix: &'static str) -> Self {
        Self { prefix, values: RwLock::default(), version: AtomicU64::new(0), unreplayed: Mutex::default() }
    }

    /// The status record with this name.
    pub fn get(&self, name: &str) -> Option<T> {
        self.values.read().get(name).cloned()
    }

    /// A number that grows with each change. Read it before the status records whose changes it is to show.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// All status records, with their names.
    pub fn all(&self) -> BTreeMap<String, T> {
        self.values.read().clone()
    }

    /// Whether there is no status record.
    pub fn is_empty(&self) -> bool {
        self.values.read().is_empty()
    }

    /// The wanted status records, with their names.
    pub fn matching(&self, is_wanted: impl Fn(&T) -> bool) -> BTreeMap<String, T> {
        let values = self.values.read();
        values.iter().filter(|(_, value)| is_wanted(value)).map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// What `find` returns for the status records and their names.
    pub(super) fn filter_map<U, C: FromIterator<U>>(&self, find: impl Fn(&str, &T) -> Option<U>) -> C {
        self.values.read().iter().filter_map(|(name, value)| find(name, value)).collect()
    }

    pub(super) fn select(&self, is_wanted: impl Fn(&T) -> bool) -> Vec<T> {
        self.values.read().values().filter(|value| is_wanted(value)).cloned().collect()
    }

    /// The status records whose names begin with `prefix`.
    pub(super) fn starting_with(&self, prefix: &str) -> Vec<T> {
        let values = self.values.read();
        let following = values.range(prefix.to_owned()..);
        following.take_while(|(name, _)| name.starts_with(prefix)).map(|(_, value)| value.clone()).collect()
    }

    /// The record that stores or removes a status record. The caller has to write it.
    pub(super) fn prepare(&self, name: &str, value: Option<&T>) -> WriteRecord {
        let record = record(self.prefix, name, value);

        let mut unreplayed = self.unreplayed.lock();
        if unreplayed.len() >= MAX_UNREPLAYED {
            unreplayed.pop_front();
        }
        unreplayed.push_back((hash(name), hash(record.value.as_deref())));
        record
    }

    /// Sets or removes a status record in memory only.
    pub(super) fn put(&self, name: &str, value: Option<T>) {
        let mut values = self.values.write();
        if values.get(name) == value.as_ref() {
            return;
        }

        match value {
            Some(value) => values.insert(name.to_owned(), value),
            None => values.remove(name),
        };
        self.version.fetch_add(1, Ordering::Release);
    }

    /// Sets or removes a status record, and returns the record that stores this.
    pub fn set(&self, name: &str, value: Option<T>) -> WriteRecord {
        let record = self.prepare(name, value.as_ref());
        self.put(name, value);
        record
    }

    /// As [`Self::set`], without a record if the status record is unchanged.
    pub fn change(&self, name: &str, value: Option<T>) -> Option<WriteRecord> {
        (self.get(name) != value).then(|| self.set(name, value))
    }
}

/// A [`StatusRecordMap`] with any type of value.
pub(super) trait AnyStatusRecords {
    fn prefix(&self) -> &'static str;

    /// Applies a record of the status topic.
    fn replay(&self, name: &str, value: Option<&[u8]>);

    /// Stops expecting a record that may not have been written.
    fn abandon(&self, name: &str, value: Option<&[u8]>);

    /// Removes a status record. Returns the record that stores this, if there was one.
    fn remove(&self, name: &str) -> Option<WriteRecord>;
}

impl<T: Clone + PartialEq + Serialize + DeserializeOwned> AnyStatusRecords for StatusRecordMap<T> {
    fn prefix(&self) -> &'static str {
        self.prefix
    }

    fn replay(&self, name: &str, value: Option<&[u8]>) {
        let replayed = (hash(name), hash(value));
        let has_name = |own: &(u64, u64)| own.0 == replayed.0;

        // Compaction may have removed earlier records. So a repeated value counts as its last write, and no record
        // is skipped unless another one follows it.
        let mut unreplayed = self.unreplayed.lock();
        if let Some(position) = unreplayed.iter().rposition(|own| *own == replayed) {
            let later = unreplayed.split_off(position + 1);
            unreplayed.retain(|own| !has_name(own));
            unreplayed.extend(later);

            if unreplayed.iter().any(has_name) {
                return;
            }
        }
        self.put(name, value.and_then(|value| serde_json::from_slice(value).ok()));
    }

    fn abandon(&self, name: &str, value: Option<&[u8]>) {
        let abandoned = (hash(name), hash(value));

        let mut unreplayed = self.unreplayed.lock();
        if let Some(position) = unreplayed.iter().rposition(|own| *own == abandoned) {
            unreplayed.remove(position);
        }
    }

    fn remove(&self, name: &str) -> Option<WriteRecord> {
        self.change(name, None)
    }
}

pub(super) fn record(prefix: &str, name: &str, value: Option<&impl Serialize>) -> WriteRecord {
    let value = value.and_then(|value| serde_json::to_vec(value).ok()).map(Into::into);
    WriteRecord { partition: None, key: format!("{prefix}{name}").into(), value }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
