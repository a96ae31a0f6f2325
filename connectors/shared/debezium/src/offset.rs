//! The members of a source's offset that do not depend on the database, and the partitions under which it is stored.

use crate::signal::TableRequest;
use levada_connector_api::SourceOffset;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub use crate::{
    resync::Resync,
    source_partition::{histories, history_partition, is_history, partition},
};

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
