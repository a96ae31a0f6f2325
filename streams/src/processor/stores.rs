//! State stores as processors declare and use them.

use crate::{
    error::ProcessError,
    serde::Serde,
    store::{Order, prefix_end},
    task::{Context, Sessions, Table, Windows},
    topology::{StoreId, StoreKind, StoreSpec},
    window::{SessionWindow, millis},
};
use std::{collections::BTreeMap, time::Duration};

/// A store to be added with [`crate::StreamsBuilder::add_state_store`]. Its changes are written to a changelog topic.
#[derive(Clone, Debug)]
pub struct StoreBuilder {
    spec: StoreSpec,
}

impl StoreBuilder {
    fn new(name: &str, kind: StoreKind) -> Self {
        let (topic_configs, persistent) = (BTreeMap::new(), None);
        let name = name.into();
        let spec = StoreSpec { name, kind, logged: true, persistent, topic_configs, global_topic: None, active: true };
        Self { spec }
    }

    /// A key-value store.
    pub fn key_value(name: &str) -> Self {
        Self::new(name, StoreKind::KeyValue)
    }

    /// A window store, which retains rows for `retention` behind the latest one.
    pub fn window(name: &str, retention: Duration, size: Duration) -> Self {
        let (retention, size) = (millis(retention), millis(size));
        Self::new(name, StoreKind::Window { retention, duplicates: false, emits_on_close: false, size })
    }

    /// A session store, which retains rows for `retention` behind the latest one.
    pub fn session(name: &str, retention: Duration) -> Self {
        Self::new(name, StoreKind::Session { retention: millis(retention), emits_on_close: false })
    }

    /// Keeps the store in memory, whatever the application's default.
    pub fn in_memory(mut self) -> Self {
        self.spec.persistent = Some(false);
        self
    }

    /// Keeps the store on disk, whatever the application's default.
    pub fn persistent(mut self) -> Self {
        self.spec.persistent = Some(true);
        self
    }

    /// Writes no changelog. The store's content is lost with its disk or memory.
    pub fn with_logging_disabled(mut self) -> Self {
        self.spec.logged = false;
        self
    }

    /// Adds a config of the changelog topic.
    pub fn with_topic_config(mut self, key: &str, value: &str) -> Self {
        self.spec.topic_configs.insert(key.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn spec(self) -> StoreSpec {
        self.spec
    }
}

macro_rules! store {
    ($(#[$doc:meta])* $name:ident, $inner:ident) => {
        $(#[$doc])*
        pub struct $name<'t, K, V> {
            ctx: Context<'t>,
            store: $inner<K, V>,
        }

        impl<'t, K, V> $name<'t, K, V> {
            pub(super) fn new(ctx: Context<'t>, id: StoreId) -> Self {
                Self { ctx, store: $inner::at(id) }
            }
        }

        impl<K, V> std::fmt::Debug for $name<'_, K, V> {
            fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                out.write_str(stringify!($name))
            }
        }
    };
}

store!(
    /// A processor's handle to a key-value store.
    KeyValueStore,
    Table
);
store!(
    /// A processor's handle to a window store.
    WindowStore,
    Windows
);
store!(
    /// A processor's handle to a session store.
    SessionStore,
    Sessions
);

impl<K: Serde, V: Serde> KeyValueStore<'_, K, V> {
    /// The value of a key.
    pub fn get(&self, key: &K) -> Result<Option<V>, ProcessError> {
        Ok(self.store.get(self.ctx, key)?.map(|(value, _)| value))
    }

    /// Value and timestamp (ms) of a key.
    pub fn get_with_timestamp(&self, key: &K) -> Result<Option<(V, i64)>, ProcessError> {
        self.store.get(self.ctx, key)
    }

    /// Writes a value with its timestamp in ms.
    pub fn put(&self, key: &K, value: &V, timestamp: i64) -> Result<(), ProcessError> {
        self.store.put(self.ctx, key, Some(value), timestamp)
    }

    /// Deletes a key.
    pub fn delete(&self, key: &K) -> Result<(), ProcessError> {
        self.store.put(self.ctx, key, None, self.ctx.stream_time())
    }

    /// All rows, in the order of the keys' bytes. They are copied, so that the store may be changed meanwhile.
    pub fn all(&self) -> Result<Vec<(K, V)>, ProcessError> {
        self.store.scan(self.ctx, &[], None)
    }

    /// Like [`Self::all`], for keys from `from` to `to` inclusive, compared by their bytes.
    pub fn range(&self, from: &K, to: &K) -> Result<Vec<(K, V)>, ProcessError> {
        let to = self.ctx.serialized(to, |to| Ok([to, &[0]].concat()))?;
        self.ctx.serialized(from, |from| self.store.scan(self.ctx, from, Some(&to)))
    }

    /// Like [`Self::all`], for keys whose bytes start with `prefix`.
    pub fn prefix_scan(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<(K, V)>, ProcessError> {
        self.store.scan(self.ctx, prefix.as_ref(), prefix_end(prefix.as_ref()).as_deref())
    }
}

impl<K: Serde, V: Serde> WindowStore<'_, K, V> {
    /// The value of a key's window that starts at `start` (ms).
    pub fn get(&self, key: &K, start: i64) -> Result<Option<V>, ProcessError> {
        Ok(self.store.get(self.ctx, key, start)?.map(|(value, _)| value))
    }

    /// Writes the value of a window; false if the window has expired.
    pub fn put(&self, key: &K, start: i64, value: &V) -> Result<bool, ProcessError> {
        let written = self.store.put(self.ctx, key, start, Some(value), start)?;
        self.store.expire(self.ctx)?;
        Ok(written)
    }

    /// The start times (ms) and values of a key's windows that start between `from` and `to` inclusive.
    pub fn fetch(&self, key: &K, from: i64, to: i64) -> Result<Vec<(i64, V)>, ProcessError> {
        let rows = self.store.range(self.ctx, key, from, to, Order::Forward)?;
        Ok(rows.into_iter().map(|(start, value, _)| (start, value)).collect())
    }
}

impl<K: Serde, V: Serde> SessionStore<'_, K, V> {
    /// A key's sessions that end at `earliest_end` or later and start at `latest_start` or earlier; both in ms.
    pub fn find(&self, key: &K, earliest_end: i64, latest_start: i64) -> Result<Vec<(SessionWindow, V)>, ProcessError> {
        self.store.find(self.ctx, key, earliest_end, latest_start)
    }

    /// Writes the value of a session, or deletes the session; false if it has expired.
    pub fn put(&self, key: &K, session: SessionWindow, value: Option<&V>) -> Result<bool, ProcessError> {
        let written = self.store.put(self.ctx, key, session, value, session.end)?;
        self.store.expire(self.ctx)?;
        Ok(written)
    }
}
