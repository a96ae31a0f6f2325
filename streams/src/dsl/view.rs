//! How operators look into a table: in its store, or computed from the tables above it.

use crate::{
    error::ProcessError,
    serde::Serde,
    store::{Sessions, Table, Versions, Windows},
    task::Context,
    topology::{GraphBuilder, StoreId, StoreKind},
    window::{SessionWindow, Windowed},
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// Value and timestamp of a key.
pub(crate) type Get<K, V> = Arc<dyn Fn(Context<'_>, &K) -> Result<Option<(V, i64)>, ProcessError> + Send + Sync>;

/// The same at a time in ms.
type GetAt<K, V> = Arc<dyn Fn(Context<'_>, &K, i64) -> Result<Option<(V, i64)>, ProcessError> + Send + Sync>;

/// A way to look up a table's value, and the stores that it needs.
pub(crate) struct View<K, V> {
    /// The present value.
    pub get: Get<K, V>,
    /// The value at a time, of a versioned table.
    pub get_at: Option<GetAt<K, V>>,
    /// The stored bytes that the present value is computed from. They identify the value even if serializing it twice gives different bytes.
    pub stored: Get<K, Vec<u8>>,
    /// Whether `stored` gives the bytes of the value itself, and not those of other tables.
    pub is_materialized: bool,
    pub stores: Vec<StoreId>,
}

impl<K, V> Clone for View<K, V> {
    fn clone(&self) -> Self {
        Self {
            get: self.get.clone(),
            get_at: self.get_at.clone(),
            stored: self.stored.clone(),
            is_materialized: self.is_materialized,
            stores: self.stores.clone(),
        }
    }
}

impl<K: Serde, V: Serde> View<K, V> {
    /// The rows of a key-value store.
    pub(crate) fn of_store(store: StoreId) -> Self {
        let (table, bytes) = (Table::at(store), Table::at(store));
        Self::new(
            Arc::new(move |ctx, key| table.get(ctx, key)),
            Arc::new(move |ctx, key| bytes.get(ctx, key)),
            vec![store],
        )
    }

    /// The rows of a table's store, which may have a history.
    pub(crate) fn of_table(store: StoreId, kind: StoreKind) -> Self {
        if kind == StoreKind::KeyValue {
            return Self::of_store(store);
        }
        let (versions, bytes) = (Versions::at(store), Versions::at(store));
        let get: Get<K, V> = Arc::new(move |ctx, key| versions.get(ctx, key, i64::MAX));
        let get_at: GetAt<K, V> = Arc::new(move |ctx, key, at| versions.get(ctx, key, at));
        let stored: Get<K, Vec<u8>> = Arc::new(move |ctx, key| bytes.get(ctx, key, i64::MAX));
        Self { get, get_at: Some(get_at), stored, is_materialized: true, stores: vec![store] }
    }
}

impl<K: Serde, V: Serde> View<Windowed<K>, V> {
    /// The rows of a window store.
    pub(crate) fn of_windows(store: StoreId) -> Self {
        fn get<K: Serde, V: Serde>(store: StoreId) -> Get<Windowed<K>, V> {
            Arc::new(move |ctx, key| Windows::at(store).get(ctx, &key.key, key.window.start))
        }
        Self::new(get(store), get(store), vec![store])
    }
}

impl<K: Serde, V: Serde> View<Windowed<K, SessionWindow>, V> {
    /// The rows of a session store.
    pub(crate) fn of_sessions(store: StoreId) -> Self {
        fn get<K: Serde, V: Serde>(store: StoreId) -> Get<Windowed<K, SessionWindow>, V> {
            Arc::new(move |ctx, key| {
                let value = Sessions::at(store).get(ctx, &key.key, key.window)?;
                Ok(value.map(|value| (value, key.window.end)))
            })
        }
        Self::new(get(store), get(store), vec![store])
    }
}

impl<K: 'static, V: 'static> View<K, V> {
    pub(crate) fn new(get: Get<K, V>, stored: Get<K, Vec<u8>>, stores: Vec<StoreId>) -> Self {
        Self { get, get_at: None, stored, is_materialized: true, stores }
    }

    /// A view whose values are computed from other tables.
    pub(crate) fn computed(get: Get<K, V>, stored: Get<K, Vec<u8>>, stores: Vec<StoreId>) -> Self {
        Self { is_materialized: false, ..Self::new(get, stored, stores) }
    }

    /// [`View::stored`] of the rows that the table has. A row that a filter or a join leaves out changes without an update.
    pub(crate) fn stored_if_present(&self) -> Get<K, Vec<u8>> {
        let (get, stored) = (self.get.clone(), self.stored.clone());
        if self.is_materialized {
            return stored;
        }
        Arc::new(move |ctx, key| if get(ctx, key)?.is_some() { stored(ctx, key) } else { Ok(None) })
    }

    /// The values changed by `f`, which may leave them out.
    pub(crate) fn then<R: 'static>(&self, f: impl Fn(&K, V) -> Option<R> + Send + Sync + 'static) -> View<K, R> {
        let change = Arc::new(move |key: &K, found: Option<(V, i64)>| {
            found.and_then(|(value, timestamp)| Some((f(key, value)?, timestamp)))
        });
        let (get, change_at) = (self.get.clone(), change.clone());
        let get: Get<K, R> = Arc::new(move |ctx, key| Ok(change(key, get(ctx, key)?)));
        let get_at = self
            .get_at
            .clone()
            .map(|get_at| -> GetAt<K, R> { Arc::new(move |ctx, key, at| Ok(change_at(key, get_at(ctx, key, at)?))) });
        View { get, get_at, stored: self.stored.clone(), is_materialized: false, stores: self.stores.clone() }
    }
}

/// Whether a table sends the value before with each change. Some operators below need it; it costs a look-up, and for a
/// table without a store of its own, a store.
pub(crate) struct OldValues {
    on: AtomicBool,
    from: Before,
}

/// Where a table has the value before from.
pub(crate) enum Before {
    /// Its own store, which is there anyway.
    Own,
    /// The store of a source table, which may not be there yet.
    Source(StoreId),
    /// The tables above; `true` if they get stores for it.
    Above(Vec<Arc<OldValues>>, bool),
}

impl OldValues {
    pub(crate) fn new(from: Before) -> Arc<Self> {
        Arc::new(Self { on: AtomicBool::new(false), from })
    }

    /// Whether to send them. Asked when a task makes its operators.
    pub(crate) fn are_sent(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Asks for them. With `force` a store is added where one is needed; without, the request may be declined.
    pub(crate) fn enable(&self, builder: &mut GraphBuilder, force: bool) -> bool {
        if self.are_sent() {
            return true;
        }
        let sent = match &self.from {
            Before::Own => true,
            Before::Source(store) => {
                if force {
                    builder.activate(*store);
                }
                builder.is_active(*store)
            }
            Before::Above(tables, always) => tables.iter().all(|table| table.enable(builder, force || *always)),
        };
        self.on.store(sent, Relaxed);
        sent
    }
}
