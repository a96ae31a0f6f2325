//! The changes of tables that a CDC source has detected and stored in its offsets (ADR 17).

use levada_connector_api::{SourceOffset, SourcePartition};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};

/// The member of a source partition that names a table.
pub(super) const TABLE_KEY: &str = "levada_table";

/// How sure the source is that a copy of the table is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Certainty {
    /// Only a comparison can show it.
    Possible,
    /// It is wrong unless a comparison finds it equal.
    Likely,
    /// It is wrong.
    Certain,
    /// Reading the table again would not help. A certainty of a later release counts as this.
    #[serde(other)]
    Notice,
}

/// A change that no row event has carried.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct TableChange {
    pub certainty: Certainty,
    /// When the source detected it, in milliseconds since the epoch.
    pub at_ms: i64,
    /// The cause, as a clause about the table.
    pub text: String,
    /// Whether it is evidence that any number of rows may be gone.
    #[serde(default)]
    pub removes_rows: bool,
    /// Whether the source holds the table until a user resynchronizes it.
    #[serde(default)]
    pub needs_confirmation: bool,
    /// Whether it affects few rows, so that a mirror repairs its copies without sending all rows again.
    #[serde(default)]
    pub is_sparse: bool,
}

/// What a source's offset says about one table.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableRecord {
    /// The `topic.prefix` under which it was stored.
    pub server: String,
    /// The table's qualified name.
    pub table: String,
    /// Its topic before transforms.
    pub topic: String,
    /// Whether no captured table has that name any more.
    pub is_gone: bool,
    pub changes: Vec<TableChange>,
}

fn key(partition: &SourcePartition) -> Option<(String, String)> {
    let table = partition.get(TABLE_KEY)?.as_str()?;
    Some((partition.get("server")?.as_str()?.to_owned(), table.to_owned()))
}

impl TableRecord {
    /// The tables among a source's offsets.
    pub(crate) fn all(stored: &[(SourcePartition, SourceOffset)]) -> impl Iterator<Item = Self> {
        stored.iter().filter_map(|(partition, offset)| Self::parse(partition, offset))
    }

    /// The name of its reviews. Under the preset that is its topic, which a renamed table keeps together with its changes.
    pub(crate) fn review_name(&self, is_mirror: bool) -> String {
        if is_mirror { format!("topic {}", self.topic) } else { self.table.clone() }
    }

    /// The time of its last change.
    pub(crate) fn last_ms(&self) -> i64 {
        self.changes.iter().map(|change| change.at_ms).max().unwrap_or(0)
    }

    /// `None` if the offset is not about a table.
    fn parse(partition: &SourcePartition, offset: &SourceOffset) -> Option<Self> {
        let (server, table) = key(partition)?;
        let changes = offset.get("levada_changes").and_then(Value::as_array).into_iter().flatten();
        Some(Self {
            server,
            table,
            topic: offset.get("levada_topic")?.as_str()?.to_owned(),
            is_gone: offset.get("levada_gone").and_then(Value::as_bool).unwrap_or(false),
            changes: changes.filter_map(|change| TableChange::deserialize(change).ok()).collect(),
        })
    }
}

type OfConnector = BTreeMap<(String, String), TableRecord>;

/// The tables that have changes, by connector. They are noted as their offsets are written, because a read of the offsets
/// topic waits for open transactions and delays commits meanwhile.
#[derive(Debug, Default)]
pub(crate) struct ChangedTables(Mutex<HashMap<String, OfConnector>>);

impl ChangedTables {
    /// Notes an offset that is being written or removed.
    pub(super) fn written(&self, connector: &str, partition: &SourcePartition, offset: Option<&SourceOffset>) {
        let Some(key) = key(partition) else { return };
        let record = offset.and_then(|offset| TableRecord::parse(partition, offset));
        let mut all = self.0.lock();
        let tables = all.entry(connector.to_owned()).or_default();
        match record.filter(|record| !record.changes.is_empty()) {
            Some(record) => tables.insert(key, record),
            None => tables.remove(&key),
        };
    }

    /// Adds the stored offsets of a connector. Those that were noted meanwhile are newer.
    pub(crate) fn load(&self, connector: &str, stored: &[(SourcePartition, SourceOffset)]) {
        let mut all = self.0.lock();
        let tables = all.entry(connector.to_owned()).or_default();
        for record in TableRecord::all(stored).filter(|record| !record.changes.is_empty()) {
            tables.entry((record.server.clone(), record.table.clone())).or_insert(record);
        }
    }

    /// Forgets a connector whose offsets this worker no longer writes.
    pub(crate) fn forget(&self, connector: &str) {
        self.0.lock().remove(connector);
    }

    /// The changed tables of a connector.
    pub(crate) fn of(&self, connector: &str) -> Vec<TableRecord> {
        self.0.lock().get(connector).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }
}
