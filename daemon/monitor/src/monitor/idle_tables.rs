//! Publishes the tables of a change log's source that send no records: the empty ones, which an Iceberg sink on any
//! worker then creates, and those that are gone, which its erasure no longer reaches.

use super::state::Monitor;
use crate::pipeline::{Chain, Profile};
use levada_connect::{preset::PresetKind, store::EmptyTable};
use levada_connector_api::ConnectorKind;
use levada_env::time::{self, Duration};
use levada_table_sync::{GoneTable, GoneTables, TableRecord};
use levada_transforms::aliases;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const TICK: Duration = Duration::from_secs(1);
/// The gone tables of one source share a record (invariant 9).
const MAX_GONE: usize = 1000;

/// Runs until the future is dropped.
pub(super) async fn run(monitor: Arc<Monitor>) {
    let view = monitor.view();
    view.wait_ready().await;

    let notes = &view.notes;
    loop {
        let profiles: Vec<_> = view.names().iter().filter_map(|name| monitor.profiles.get(name)).collect();
        let has_readers =
            profiles.iter().any(|it| it.kind == ConnectorKind::Sink && it.has_preset(PresetKind::Changes));
        let has_current_tables = profiles.iter().any(|it| it.declaration.rows.keeps_current_rows);

        // Only a source's owner has its tables.
        for source in profiles.iter().filter(|it| monitor.herder.offset_store.tables.is_loaded(&it.name)) {
            let tables = if has_readers { empty_tables(&monitor, source) } else { BTreeMap::new() };
            publish_empty(&monitor, &source.name, tables).await;

            if has_current_tables {
                publish_gone(&monitor, source).await;
            }
        }

        if view.workload().is_first() {
            for name in notes.empty_tables.matching(|note| !view.contains(&note.source)).keys() {
                notes.share(&notes.empty_tables, name, None).await;
            }
        }
        time::sleep(TICK).await;
    }
}

/// The topics of a source's empty tables that `sink` would create, and has not come to yet.
pub(crate) fn uncreated_topics(monitor: &Monitor, source: &Profile, sink: &str) -> BTreeSet<String> {
    let Some(handled) = monitor.view().notes.handled_tables.get(sink) else { return BTreeSet::new() };

    let topics = empty_tables(monitor, source).into_values().map(|table| table.topic);
    topics.filter(|topic| !handled.contains(topic)).collect()
}

/// By the names of their notes.
fn empty_tables(monitor: &Monitor, source: &Profile) -> BTreeMap<String, EmptyTable> {
    // A transform may change the topic and the schemas of a record.
    if !source.has_preset(PresetKind::Changes) || !aliases(&source.stored, "transforms").is_empty() {
        return BTreeMap::new();
    }

    let records = monitor.herder.offset_store.tables.select(&source.name, |record| record.empty.is_some());
    if records.is_empty() {
        return BTreeMap::new();
    }

    // The records of an emptied table create it. If they have expired, the sink has to find that table missing.
    let written = BTreeSet::from_iter(monitor.view().topics(&source.name));
    let note = |record: TableRecord| {
        let name = format!("{}/{}", record.topic, source.name);
        Some((name, EmptyTable { source: source.name.clone(), topic: record.topic, schemas: record.empty? }))
    };
    records
        .into_iter()
        .filter(|record| is_of(source, record) && !written.contains(&record.topic))
        .filter_map(note)
        .collect()
}

/// The offsets of an earlier `topic.prefix` stay.
fn is_of(source: &Profile, record: &TableRecord) -> bool {
    source.declaration.cdc_prefix.as_ref() == Some(&record.server)
}

async fn publish_empty(monitor: &Monitor, source: &str, tables: BTreeMap<String, EmptyTable>) {
    let notes = &monitor.view().notes;

    for name in
        notes.empty_tables.matching(|note| note.source == source).keys().filter(|name| !tables.contains_key(*name))
    {
        notes.share(&notes.empty_tables, name, None).await;
    }
    for (name, table) in tables {
        notes.share(&notes.empty_tables, &name, Some(table)).await;
    }
}

async fn publish_gone(monitor: &Monitor, source: &Profile) {
    let notes = &monitor.view().notes;
    let tables = &monitor.herder.offset_store.tables;

    let known = notes.gone_tables.get(&source.name).unwrap_or_default();
    if known.is_empty() && tables.select(&source.name, |record| record.is_gone).is_empty() {
        return;
    }

    let chain = Chain::of(source);
    let records = tables.select(&source.name, |record| is_of(source, record));

    // Most transforms whose route is unknown keep the topic.
    let gone = gone_tables(&known, records, |topic| chain.route(topic).unwrap_or_else(|| topic.to_owned()));
    notes.share(&notes.gone_tables, &source.name, (!gone.is_empty()).then_some(gone)).await;
}

/// The note that succeeds `known`. A topic that another table shares still gets deletes.
fn gone_tables(known: &GoneTables, mut records: Vec<TableRecord>, route: impl Fn(&str) -> String) -> GoneTables {
    let captured: BTreeSet<_> = records.iter().filter(|it| !it.is_gone).map(|it| route(&it.topic)).collect();
    records.retain(|record| record.is_gone && !captured.contains(&route(&record.topic)));
    records.sort_by_key(|record| std::cmp::Reverse(record.revision));

    let gone =
        records.into_iter().map(|it| (route(&it.topic), Some(GoneTable { name: it.table, revision: it.revision })));
    let returned = known.keys().filter(|topic| captured.contains(*topic)).map(|topic| (topic.clone(), None));
    gone.chain(returned).take(MAX_GONE).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(name: &str, is_gone: bool) -> TableRecord {
        TableRecord { table: name.to_owned(), topic: name.to_owned(), is_gone, ..TableRecord::default() }
    }

    #[test]
    fn a_topic_is_gone_while_no_table_feeds_it() {
        let renamed = || vec![record("old", true), record("new", false)];

        let gone = gone_tables(&GoneTables::new(), renamed(), str::to_owned);
        assert_eq!(gone, [("old".to_owned(), Some(GoneTable { name: "old".to_owned(), revision: 0 }))].into());
        assert!(gone_tables(&GoneTables::new(), renamed(), |_| "shared".to_owned()).is_empty());

        let returned = gone_tables(&gone, vec![record("old", false)], str::to_owned);
        assert_eq!(returned, [("old".to_owned(), None)].into());
    }
}
