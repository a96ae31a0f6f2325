//! Publishes the columns that a source's tables have lost, so that sinks on any worker drop them from current tables.
//!
//! No record could do that: an idle table has none, and none shows whether its table is an archive.

use super::state::Monitor;
use crate::pipeline::Chain;
use levada_env::time::{self, Duration};
use levada_table_sync::{LogRepair, Review, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const TICK: Duration = Duration::from_secs(1);
/// The names of one source share a record (invariant 9).
const MAX_NOTE_BYTES: usize = 512 << 10;

/// Runs until the future is dropped.
pub(super) async fn run(monitor: Arc<Monitor>) {
    let view = monitor.view();
    view.wait_ready().await;

    loop {
        let names = view.names();
        let keeps_current_rows =
            |name: &String| monitor.profiles.get(name).is_some_and(|sink| sink.declaration.rows.keeps_current_rows);
        let is_needed = names.iter().any(keeps_current_rows);

        // Only a source's owner has its tables.
        for source in names.iter().filter(|name| monitor.herder.offset_store.tables.is_loaded(name)) {
            let columns = if is_needed { of_source(&monitor, source) } else { BTreeMap::new() };
            let note = (!columns.is_empty()).then_some(columns);
            view.statuses.share(&view.statuses.notes.former_columns, source, note).await;
        }
        time::sleep(TICK).await;
    }
}

/// The former columns by topic.
fn of_source(monitor: &Monitor, source: &str) -> BTreeMap<String, Vec<String>> {
    let mut columns = BTreeMap::new();
    let records = monitor.herder.offset_store.tables.select(source, |record| record.migrated.is_some());
    let Some(profile) = monitor.profiles.get(source).filter(|_| !records.is_empty()) else { return columns };

    // A transform may give a former name to another column.
    let chain = Chain::of(&profile);
    if !chain.keeps_names {
        return columns;
    }

    // Another table in the same topic may still have the column.
    let is_routed = |record: &TableRecord| chain.route(&record.topic).as_ref() != Some(&record.topic);
    let routed = monitor.herder.offset_store.tables.select(source, is_routed);
    let shared: BTreeSet<_> = routed.iter().filter_map(|record| chain.route(&record.topic)).collect();

    let mut bytes = 0;
    for record in records {
        if is_routed(&record) || shared.contains(&record.topic) {
            continue;
        }

        let names = of_table(&record, &monitor.view().statuses.reviews.get(source, source, &record.table));
        bytes += names.iter().chain([&record.topic]).map(|name| name.len() + 4).sum::<usize>();
        if !names.is_empty() && bytes <= MAX_NOTE_BYTES {
            columns.insert(record.topic, names);
        }
    }
    columns
}

/// The former columns whose values no row needs. `own` is the source's review of the table.
fn of_table(record: &TableRecord, own: &Review) -> Vec<String> {
    let Some(history) = &record.migrated else { return Vec::new() };
    let Some(table) = &history.identity else { return Vec::new() };

    // The first partition may be archived before its rows are sent under a column's new name.
    let awaits_rows = record
        .open_changes(own)
        .any(|change| change.log_repair == Some(LogRepair::Overwrite) && change.revision > own.sent);
    if record.has_archive || (awaits_rows && !history.earlier.names.is_empty()) {
        return Vec::new();
    }

    // The stream shows the return of a name before a scan does. A sink may ignore its case.
    let used = || table.columns.iter().map(|column| &column.name).chain(&history.announced);
    history.former.iter().filter(|name| !used().any(|other| other.eq_ignore_ascii_case(name))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::{Column, Table, history::History};

    #[test]
    fn neither_an_archive_nor_a_name_in_use_loses_its_column() {
        let columns = vec![Column { name: "Recased".to_owned(), ..Column::default() }];
        let history = History {
            identity: Some(Table { columns, ..Table::default() }),
            former: ["dropped", "recased", "returned"].map(str::to_owned).into(),
            announced: ["returned".to_owned()].into(),
            ..History::default()
        };
        let record = TableRecord { migrated: Some(Arc::new(history)), ..TableRecord::default() };

        assert_eq!(of_table(&record, &Review::default()), ["dropped"]);
        assert!(of_table(&TableRecord { has_archive: true, ..record }, &Review::default()).is_empty());
    }
}
