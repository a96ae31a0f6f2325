//! The description from which each task opens its own instance of a store.

use std::{collections::BTreeMap, sync::Arc};

/// How a store orders and expires its rows. Times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    KeyValue,
    /// By key, with the values it had in the last `history`.
    Versioned {
        history: i64,
    },
    /// By key and window start, for `retention` behind the store's own stream time.
    Window {
        retention: i64,
        duplicates: bool,
        emits_on_close: bool,
        size: i64,
    },
    /// By key and session.
    Session {
        retention: i64,
        emits_on_close: bool,
    },
    /// The unmatched records of a left or outer join.
    Unmatched,
    /// Buffered updates, ordered by time.
    Buffer,
}

/// A store, before any task has opened it.
#[derive(Clone, Debug)]
pub(crate) struct StoreSpec {
    pub name: Arc<str>,
    pub kind: StoreKind,
    /// Whether it has a changelog topic.
    pub logged: bool,
    /// On disk or in memory; `None` for the application's default.
    pub persistent: Option<bool>,
    /// Configs of the changelog topic beyond the usual ones.
    pub topic_configs: BTreeMap<String, String>,
    /// The source topic of a global table.
    pub global_topic: Option<Arc<str>>,
    /// Whether any operator reads it. A table that is never looked up needs no store.
    pub active: bool,
}

impl StoreSpec {
    /// Whether its rows are on disk. `by_default` applies if the store does not specify it.
    pub(crate) fn is_on_disk(&self, by_default: bool) -> bool {
        self.active && self.global_topic.is_none() && self.persistent.unwrap_or(by_default)
    }
}
