//! The source partitions under which a CDC source stores its position, and the history of each table.

use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use levada_table_sync::TABLE_KEY;
use serde_json::Value;
use std::collections::BTreeMap;

/// The partition of a table's history.
pub fn history_partition(prefix: &str, table: String) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(TABLE_KEY.to_owned(), table.into());
    partition
}

/// Whether a partition is that of a table's history. If its offset is empty, it can be deleted.
pub fn is_history(partition: &SourcePartition) -> bool {
    partition.contains_key(TABLE_KEY)
}

/// The histories among a source's offsets, by table name. An empty offset has none.
pub fn histories(prefix: &str, offsets: &[(SourcePartition, SourceOffset)]) -> BTreeMap<String, SourceOffset> {
    let own = |(stored, offset): &(SourcePartition, SourceOffset)| {
        let table = stored.get(TABLE_KEY).filter(|_| !offset.is_empty())?.as_str()?.to_owned();
        (*stored == history_partition(prefix, table.clone())).then(|| (table, offset.clone()))
    };
    offsets.iter().filter_map(own).collect()
}

/// The partition of a topic prefix.
pub fn partition(prefix: &str) -> SourcePartition {
    OffsetMap::from_iter([("server".to_owned(), Value::String(prefix.to_owned()))])
}
