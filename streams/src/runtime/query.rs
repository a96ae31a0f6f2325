//! Interactive queries: reads stores while they are being written, between two records.

use super::{assign::TaskId, instance::KafkaStreams, thread::Running};
use crate::{
    serde::{Serde, SerdeError},
    store::{Order, StateStore, StoreError, prefix_end},
    topology::StoreKind,
};
use levada_client::producer::partitioner::partition_of;
use parking_lot::RwLock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::mpsc::sync_channel,
};

/// A query that a thread runs on its tasks.
pub(super) type Query = Box<dyn FnOnce(&mut BTreeMap<TaskId, Running>) + Send>;

/// Why a query has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The topology has no such store.
    #[error("there is no state store `{0}`")]
    UnknownStore(String),
    /// Another instance has the key, or this one is restoring its state.
    #[error(
        "partition {partition} of `{store}` is not on this instance now: query the other instances, or try again after the rebalance"
    )]
    NotHere {
        /// The store.
        store: String,
        /// The partition that the key is in.
        partition: i32,
    },
    /// The store has other types, or can't be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<SerdeError> for QueryError {
    fn from(error: SerdeError) -> Self {
        Self::Store(error.into())
    }
}

fn encoded<K: Serde>(key: &K) -> Result<Vec<u8>, SerdeError> {
    let mut bytes = Vec::new();
    key.encode(&mut bytes).map(|()| bytes)
}

impl KafkaStreams {
    /// The value of a key in a key-value store.
    pub fn store_value<K: Serde, V: Serde>(&self, store: &str, key: &K) -> Result<Option<V>, QueryError> {
        let bytes = encoded(key)?;
        self.query_key(store, &bytes.clone(), move |store| {
            let value = store.present(&bytes)?;
            Ok(value.map(|value| V::decode(&value)).transpose()?)
        })
    }

    /// The start times (ms) and values of a key's windows that start between `from` and `to` (ms, inclusive).
    pub fn store_windows<K: Serde, V: Serde>(
        &self,
        store: &str,
        key: &K,
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, V)>, QueryError> {
        let bytes = encoded(key)?;
        self.query_key(store, &bytes.clone(), move |store| {
            let mut found = Vec::new();
            let Some(store) = store.windows() else { return Ok(found) };
            store.range(&bytes, from, to, Order::Forward, &mut |start, row| {
                found.push((start, V::decode(row.value())?));
                Ok(())
            })?;
            Ok(found)
        })
    }

    /// All rows of a key-value store that this instance has.
    pub fn store_rows<K: Serde, V: Serde>(&self, store: &str) -> Result<Vec<(K, V)>, QueryError> {
        self.scan(store, Vec::new(), None)
    }

    /// This instance's rows with keys from `from` to `to`, both included. Keys compare, and are sorted, by their bytes.
    pub fn store_range<K: Serde, V: Serde>(&self, store: &str, from: &K, to: &K) -> Result<Vec<(K, V)>, QueryError> {
        let mut to = encoded(to)?;
        to.push(0);
        self.scan(store, encoded(from)?, Some(to))
    }

    /// This instance's rows whose serialized keys start with `prefix`, sorted by those bytes.
    pub fn store_prefix<K: Serde, V: Serde>(
        &self,
        store: &str,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Vec<(K, V)>, QueryError> {
        self.scan(store, prefix.as_ref().to_vec(), prefix_end(prefix.as_ref()))
    }

    /// The `application.server` of the instance that has `key`. Send the query there after [`QueryError::NotHere`].
    /// Returns `None` before the first assignment, or if either instance has no `application.server`.
    pub fn key_server<K: Serde>(&self, store: &str, key: &K) -> Result<Option<String>, QueryError> {
        let (id, group) = self.find(store)?;
        if self.global(id).is_some() {
            return Ok(self.shared.config.server.clone());
        }
        let partition = partition_of(&encoded(key)?, self.shared.plan.tasks[group]);
        Ok(self.shared.servers.lock().get(&TaskId(group, partition)).cloned())
    }

    /// The `application.server` of each instance that has a part of `store`, for queries over all keys.
    pub fn store_servers(&self, store: &str) -> Result<BTreeSet<String>, QueryError> {
        let (id, group) = self.find(store)?;
        if self.global(id).is_some() {
            return Ok(self.shared.config.server.iter().cloned().collect());
        }
        Ok(self
            .shared
            .servers
            .lock()
            .iter()
            .filter(|(task, _)| task.0 == group)
            .map(|(_, server)| server.clone())
            .collect())
    }

    fn global(&self, id: usize) -> Option<&RwLock<StateStore>> {
        self.shared.globals.get(id)?.as_deref()
    }

    /// The rows from `from` up to `to`, which is excluded, of all tasks of this instance.
    fn scan<K: Serde, V: Serde>(
        &self,
        name: &str,
        from: Vec<u8>,
        to: Option<Vec<u8>>,
    ) -> Result<Vec<(K, V)>, QueryError> {
        let (id, _) = self.find(name)?;
        if self.shared.topology.stores[id].kind != StoreKind::KeyValue {
            return Err(
                StoreError(format!("`{name}` can't be scanned: only a key-value store without history can")).into()
            );
        }
        let read = move |store: &StateStore| {
            let mut rows = Vec::new();
            store.rows().range(&from, to.as_deref(), Order::Forward, &mut |key, row| {
                rows.push((key.to_vec(), V::decode(row.value())?));
                Ok(true)
            })?;
            Ok::<_, StoreError>(rows)
        };
        let mut rows = Vec::new();
        if let Some(global) = self.global(id) {
            rows = read(&global.read())?;
        } else {
            for thread in &self.queries {
                let ((reply, response), read) = (sync_channel(1), read.clone());
                let query: Query = Box::new(move |tasks| {
                    let stores = tasks.values_mut().filter_map(|running| running.task.store(id));
                    let _ = reply.send(stores.map(|store| read(store)).collect::<Result<Vec<_>, _>>());
                });
                if thread.send(query).is_ok()
                    && let Ok(found) = response.recv()
                {
                    rows.extend(found?.into_iter().flatten());
                }
            }
        }
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        rows.into_iter().map(|(key, value)| Ok((K::decode(&key)?, value))).collect()
    }

    /// The store's id and the index of its sub-topology.
    fn find(&self, name: &str) -> Result<(usize, usize), QueryError> {
        let topology = &self.shared.topology;
        let id = topology.stores.iter().position(|store| &*store.name == name && store.active);
        let group = id.and_then(|id| topology.sub_topologies.iter().position(|group| group.stores.contains(&id)));
        id.zip(group).ok_or_else(|| QueryError::UnknownStore(name.to_owned()))
    }

    fn query_key<R: Send + 'static>(
        &self,
        name: &str,
        key: &[u8],
        read: impl FnOnce(&StateStore) -> Result<R, StoreError> + Send + 'static,
    ) -> Result<R, QueryError> {
        let (id, group) = self.find(name)?;
        if let Some(global) = self.global(id) {
            return Ok(read(&global.read())?);
        }
        debug_assert!(!matches!(self.shared.topology.stores[id].kind, StoreKind::Buffer));
        let partition = partition_of(key, self.shared.plan.tasks[group]);
        let task = TaskId(group, partition);
        let mut read = Some(read);
        for thread in &self.queries {
            let (reply, response) = sync_channel(1);
            let Some(own) = read.take() else { break };
            let query: Query = Box::new(move |tasks| {
                let result = match tasks.get_mut(&task).and_then(|running| running.task.store(id)) {
                    Some(store) => Ok(own(&*store)),
                    None => Err(own),
                };
                let _ = reply.send(result);
            });
            if thread.send(query).is_err() {
                break;
            }
            match response.recv() {
                Ok(Ok(result)) => return Ok(result?),
                Ok(Err(unused)) => read = Some(unused),
                Err(_) => break,
            }
        }
        Err(QueryError::NotHere { store: name.to_owned(), partition })
    }
}
