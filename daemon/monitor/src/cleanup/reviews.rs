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

    // The cache takes the two offsets of a rename one after the other, and so may lack the table for a moment.
    let stored: Vec<_> = TableRecord::all(&monitor.herder.offset_store.all(source).await?).collect();
    remove_reviewed(&mut orphans, &stored);
    remove_reviewed(&mut orphans, &monitor.herder.offset_store.tables.all(source));

    let records = status_records.reviews.remove_tables(source, &orphans);
    if records.is_empty() { Ok(()) } else { status_records.write(records).await }
}

/// Earlier releases have stored a change log's reviews under the names of its tables.
fn remove_reviewed(names: &mut BTreeSet<String>, records: &[TableRecord]) {
    for record in records {
        if names.is_empty() {
            return;
        }

        names.remove(&record.review_name(true));
        names.remove(&record.table);
    }
}
