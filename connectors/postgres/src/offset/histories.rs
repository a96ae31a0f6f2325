//! The offsets that store the histories of tables, each in a partition of its own.

use super::partition;
use levada_connector_api::{SourceOffset, SourcePartition};
use levada_connector_cdc::TABLE_KEY;
use std::collections::BTreeMap;

/// The partition of a table's history.
pub(crate) fn history_partition(prefix: &str, table: String) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(TABLE_KEY.to_owned(), table.into());
    partition
}

/// The histories among a source's offsets, by table name.
pub(crate) fn histories(prefix: &str, offsets: &[(SourcePartition, SourceOffset)]) -> BTreeMap<String, SourceOffset> {
    let own = |(stored, offset): &(SourcePartition, SourceOffset)| {
        let table = stored.get(TABLE_KEY)?.as_str()?.to_owned();
        (*stored == history_partition(prefix, table.clone())).then(|| (table, offset.clone()))
    };
    offsets.iter().filter_map(own).collect()
}
