//! The tables that a warehouse lists.

use super::status_records;
use crate::{
    monitor::Monitor,
    pipeline::{Chain, Profile},
};
use levada_connect::store::{ServedName, ServedTable};
use levada_table_sync::target::warehouse::{Entry, Origin};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A table of a listing.
pub(super) struct Listed {
    pub entry: Entry,
    /// `None` unless a CDC source captures it.
    pub status_record: Option<ServedTable>,
}

/// The tables of a warehouse, by namespace and name.
#[derive(Default)]
pub struct Listing(BTreeMap<String, BTreeMap<String, Arc<Listed>>>);

impl Listing {
    /// `status_records` has one item for each origin of the entries.
    pub(super) fn new(entries: Vec<Entry>, mut status_records: Vec<Option<ServedTable>>) -> Self {
        let mut listing = Self::default();
        for entry in entries {
            let status_record = entry.origin.and_then(|index| status_records.get_mut(index)?.take());

            // Captured tables come first, and keep their names.
            let namespace = listing.0.entry(entry.namespace.clone()).or_default();
            namespace.entry(entry.name.clone()).or_insert_with(|| Arc::new(Listed { entry, status_record }));
        }
        listing
    }

    /// The namespaces, sorted.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The tables of a namespace, sorted. `None` if it does not exist.
    pub fn tables(&self, namespace: &str) -> Option<impl Iterator<Item = &str> + use<'_>> {
        Some(self.0.get(namespace)?.keys().map(String::as_str))
    }

    /// Whether a table is listed.
    pub fn contains(&self, namespace: &str, table: &str) -> bool {
        self.get(namespace, table).is_some()
    }

    pub(super) fn get(&self, namespace: &str, table: &str) -> Option<&Arc<Listed>> {
        self.0.get(namespace)?.get(table)
    }
}

/// The origins of a sink's tables, each with its status record. Those of a CDC source with a preset count only once they
/// have one. `names` are those of the served moment.
pub(super) fn origins(
    monitor: &Monitor,
    sink: &Profile,
    names: &BTreeMap<String, ServedName>,
) -> (Vec<Origin>, Vec<Option<ServedTable>>) {
    let view = monitor.view();
    let output = status_records::output(monitor, &sink.name);
    let captured =
        view.status_records.served_tables.matching(|table| table.sink == sink.name && table.output == output);

    let mut others = BTreeSet::from_iter(view.topics(&sink.name));
    others.retain(|topic| sink.subscribes(topic));
    for table in captured.values() {
        others.remove(&table.topic);
    }
    for source in monitor.profiles.known_sources(&sink.name) {
        if monitor.profiles.reports_freshness(&source) {
            let written = BTreeSet::from_iter(view.topics(&source));
            others.retain(|topic| !written.contains(topic) && !view.topic_claims.is_claimed_by(&source, topic));
        }
    }

    let chain = Chain::of(sink);
    let route = |topic: &str| chain.route(topic).unwrap_or_else(|| topic.to_owned());
    let of_captured = |table: ServedTable| {
        let name = names.get(&table.topic).cloned().unwrap_or_else(|| table.name());
        let named_topic = name.named_topic.map(|topic| {
            let source = monitor.profiles.get(&table.source);
            route(&source.and_then(|source| Chain::of(&source).route(&topic)).unwrap_or(topic))
        });

        let captured = Some((table.source.clone(), name.table));
        (Origin { topic: route(&table.topic), captured, named_topic }, Some(table))
    };
    let of_other = |topic: &String| (Origin { topic: route(topic), ..Origin::default() }, None);

    captured.into_values().map(of_captured).chain(others.iter().map(of_other)).unzip()
}
