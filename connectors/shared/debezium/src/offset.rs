//! The partitions of a source, and the members of its offset that do not depend on the database. The history of each table
//! has a partition of its own.

use crate::signal::TableRequest;
use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use levada_table_sync::TABLE_KEY;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub use crate::resync::Resync;

/// The partition of a table's history.
pub fn history_partition(prefix: &str, table: String) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(TABLE_KEY.to_owned(), table.into());
    partition
}

/// The histories among a source's offsets, by table name.
pub fn histories(prefix: &str, offsets: &[(SourcePartition, SourceOffset)]) -> BTreeMap<String, SourceOffset> {
    let own = |(stored, offset): &(SourcePartition, SourceOffset)| {
        let table = stored.get(TABLE_KEY)?.as_str()?.to_owned();
        (*stored == history_partition(prefix, table.clone())).then(|| (table, offset.clone()))
    };
    offsets.iter().filter_map(own).collect()
}

/// The partition of a topic prefix.
pub fn partition(prefix: &str) -> SourcePartition {
    OffsetMap::from_iter([("server".to_owned(), Value::String(prefix.to_owned()))])
}

/// The progress of an incremental snapshot. It is stored in the offset, so that the snapshot resumes after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incremental {
    /// The remaining tables. The first one is being read.
    pub tables: Vec<TableRequest>,
    /// The key of the last row that was read from the first table.
    pub last: Option<Vec<String>>,
    /// The greatest key of that table when its read began.
    pub max: Option<Vec<String>>,
    /// Whether it waits for `resume-snapshot`.
    pub paused: bool,
    /// The approximate number of rows that were read from the first table.
    pub read: u64,
    /// The finished tables.
    pub done: u64,
}

impl Incremental {
    /// The stored form, which is the member `levada_incremental` of an offset.
    pub fn to_json(&self) -> Value {
        let tables: Vec<_> = self.tables.iter().map(TableRequest::to_json).collect();
        json!({
            "tables": tables, "last": self.last, "most": self.max, "paused": self.paused, "read": self.read,
            "done": self.done,
        })
    }

    /// Parses the stored form.
    pub fn from_json(value: &Value) -> Option<Self> {
        let key = |name: &str| {
            let texts = value.get(name)?.as_array()?;
            texts.iter().map(|text| text.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>()
        };
        Some(Self {
            tables: value.get("tables")?.as_array()?.iter().filter_map(TableRequest::from_json).collect(),
            last: key("last"),
            max: key("most"),
            paused: value.get("paused").and_then(Value::as_bool).unwrap_or(false),
            read: value.get("read").and_then(Value::as_u64).unwrap_or(0),
            done: value.get("done").and_then(Value::as_u64).unwrap_or(0),
        })
    }
}

/// The next offset in each partition of the signal topic, from the member `levada_signals` of an offset.
pub fn signals(offset: &SourceOffset) -> BTreeMap<i32, i64> {
    let places = offset.get("levada_signals").and_then(Value::as_array).into_iter().flatten();
    places.filter_map(|place| Some((i32::try_from(place.get(0)?.as_i64()?).ok()?, place.get(1)?.as_i64()?))).collect()
}
