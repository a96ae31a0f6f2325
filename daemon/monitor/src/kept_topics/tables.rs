//! Finds a source's captured tables on any worker, because a topic's name no longer says which table it has.

use crate::{
    monitor::{Monitor, is_of},
    pipeline::{Chain, Profile},
};
use levada_env::time::{self, Duration};
use levada_table_sync::TableRecord;
use std::collections::BTreeMap;

/// A read of the offsets waits for open transactions.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The wanted ones among a source's captured tables. Empty if its offsets cannot be read in time.
pub(super) async fn captured(
    monitor: &Monitor,
    source: &Profile,
    is_wanted: impl Fn(&TableRecord) -> bool + Send + Sync,
) -> Vec<TableRecord> {
    let offsets = &monitor.herder.offset_store;
    let counts = |record: &TableRecord| !record.is_gone && is_of(source, record) && is_wanted(record);
    if offsets.tables.is_loaded(&source.name) {
        return offsets.tables.select(&source.name, counts);
    }

    let Ok(Ok(stored)) = time::timeout(READ_TIMEOUT, offsets.all(&source.name)).await else { return Vec::new() };
    TableRecord::all(&stored).filter(counts).collect()
}

/// The present names of a CDC source's tables, by their topics after its transforms. A topic that several tables share is
/// left out.
pub async fn tables_by_topic(monitor: &Monitor, source: &str) -> BTreeMap<String, String> {
    let Some(profile) = monitor.profiles.get(source) else { return BTreeMap::new() };
    let records = captured(monitor, &profile, |_| true).await;
    let chain = Chain::of(&profile);

    let mut tables = BTreeMap::new();
    for record in records {
        if let Some(topic) = chain.route(&record.topic) {
            tables.entry(topic).and_modify(|table| *table = None).or_insert(Some(record.table));
        }
    }
    tables.into_iter().filter_map(|(topic, table)| Some((topic, table?))).collect()
}
