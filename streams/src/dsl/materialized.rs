//! The name and settings of a store that the DSL creates.

use super::node_ref::SharedBuilder;
use crate::{
    error::TopologyError,
    topology::{StoreKind, StoreSpec},
    window::millis,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// A store's name and settings. A name is enough: `grouped.count("per-customer")`. [`Materialized::default`] has a numbered name, which
/// changes when an operator is added before it; the state under the old name is lost then.
#[derive(Clone, Debug, Default)]
pub struct Materialized {
    name: Option<String>,
    persistent: Option<bool>,
    unlogged: bool,
    topic_configs: BTreeMap<String, String>,
    retention: Option<Duration>,
    history: Option<Duration>,
}

impl Materialized {
    /// A store with this name.
    pub fn named(name: &str) -> Self {
        Self { name: Some(name.to_owned()), ..Self::default() }
    }

    /// Keeps the store in memory, whatever the application's default.
    pub fn in_memory(self) -> Self {
        Self { persistent: Some(false), ..self }
    }

    /// Keeps the store on disk, whatever the application's default.
    pub fn persistent(self) -> Self {
        Self { persistent: Some(true), ..self }
    }

    /// Writes no changelog. The store's content is lost with its disk or memory.
    pub fn with_logging_disabled(self) -> Self {
        Self { unlogged: true, ..self }
    }

    /// Adds a config of the changelog topic.
    pub fn with_topic_config(mut self, key: &str, value: &str) -> Self {
        self.topic_configs.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Retains windows for this long behind stream time, and at least for the window size plus the grace period.
    pub fn with_retention(self, retention: Duration) -> Self {
        Self { retention: Some(retention), ..self }
    }

    /// Makes the table versioned, like Kafka Streams' `persistentVersionedKeyValueStore`. The store retains the values
    /// that each key had within `history` of the latest record. A stream record then joins the value that was current
    /// at its own timestamp. Out-of-order table records do not update joins or aggregates. Only for tables that are
    /// read from a topic or created by `to_table`.
    pub fn with_history(self, history: Duration) -> Self {
        Self { history: Some(history), ..self }
    }

    pub(crate) fn is_named(&self) -> bool {
        self.name.is_some()
    }

    /// The configured retention, but at least `least`, in ms.
    pub(crate) fn retention(&self, least: i64) -> i64 {
        self.retention.map_or(least, |wanted| millis(wanted).max(least))
    }

    /// The kind of store for a table.
    pub(crate) fn table_kind(&self) -> StoreKind {
        self.history.map_or(StoreKind::KeyValue, |history| StoreKind::Versioned { history: millis(history) })
    }

    /// [`Materialized::table_name`] of a store that can't have a history.
    pub(crate) fn name(&self, builder: &SharedBuilder, prefix: &str) -> Arc<str> {
        let name = self.table_name(builder, prefix);
        if self.history.is_some() {
            let mistake =
                format!("`{name}` can't have a history: only tables read from a topic or created by `to_table` can");
            builder.borrow_mut().fail(TopologyError::Unsupported(mistake));
        }
        name
    }

    /// The store's name: the user's, or a numbered one with `prefix`.
    pub(crate) fn table_name(&self, builder: &SharedBuilder, prefix: &str) -> Arc<str> {
        let number = || builder.borrow_mut().number(&format!("{prefix}STATE-STORE-"));
        self.name.clone().unwrap_or_else(number).into()
    }

    pub(crate) fn spec(&self, name: Arc<str>, kind: StoreKind) -> StoreSpec {
        StoreSpec {
            name,
            kind,
            logged: !self.unlogged,
            persistent: self.persistent,
            topic_configs: self.topic_configs.clone(),
            global_topic: None,
            active: true,
        }
    }
}

impl From<&str> for Materialized {
    fn from(name: &str) -> Self {
        Self::named(name)
    }
}

impl From<String> for Materialized {
    fn from(name: String) -> Self {
        Self::named(&name)
    }
}
