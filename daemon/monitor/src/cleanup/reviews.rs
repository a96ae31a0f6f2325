//! Removes the reviews of the tables that a source has forgotten.
//!
//! Reviews are merged, so a replay of older records or another worker can bring them back. They then go again.

use crate::monitor::Monitor;
use levada_bus::BusError;
use levada_table_sync::TableRecord;
use std::collections::BTreeSet;

/// `cached` has the source's tables as its owner knows them.
pub(super) async fn remove_orphans(monitor: &Monitor, source: &str, cached: &[TableRecord]) -> Result<(), BusError> {
    let status_records = &monitor.view().status_records;

    let mut orphans = status_records.reviews.names(source);
    remove_reviewed(&mut orphans, cached);
    if orphans.is_empty() {
        return Ok(());
    }

    // The cache has only what this worker has loaded or written, and a removed review is lost.
    let stored: Vec<_> = TableRecord::all(&monitor.herder.offset_store.all(source).await?).collect();
    remove_reviewed(&mut orphans, &stored);
    remove_reviewed(&mut orphans, &monitor.herder.offset_store.tables.all(source));

    let records = status_records.reviews.remove_tables(source, &orphans);
    if records.is_empty() { Ok(()) } else { status_records.write(records).await }
}

/// A source may have been a mirror before, or may become one.
fn remove_reviewed(names: &mut BTreeSet<String>, records: &[TableRecord]) {
    for record in records {
        if names.is_empty() {
            return;
        }

        names.remove(&record.topic_key(true));
        names.remove(&record.topic_key(false));
    }
}
