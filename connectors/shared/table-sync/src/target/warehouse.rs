//! How the node's Iceberg catalog reads the tables of a sink (invariant 24). The Iceberg sink implements it.

use levada_connector_api::{Bytes, Config, ConnectorError};
use std::{collections::BTreeMap, sync::Arc};

/// The class of the sinks that have a warehouse.
pub const SINK_CLASS: &str = "org.apache.iceberg.connect.IcebergSinkConnector";

/// Opens the warehouse of a sink, given the configuration of its tasks. It sends no request.
pub type OpenWarehouse = fn(&Config) -> Result<Arc<dyn Warehouse>, ConnectorError>;

/// The tables of one sink. Its calls may block, and change nothing.
pub trait Warehouse: Send + Sync {
    /// The properties with which a reader finds the object store. They have no credential (invariant 12).
    fn store_properties(&self) -> BTreeMap<String, String>;

    /// The sink's tables. With a preset they follow from `origins`, without a request.
    fn tables(&self, origins: &[Origin]) -> Result<Vec<Entry>, ConnectorError>;

    /// The body of the response to `loadTable`.
    fn load(&self, table: &Entry, selection: &Selection) -> Result<Bytes, LoadError>;
}

/// Where the records of a table come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The topic's name after the sink's transforms.
    pub topic: String,
    /// The CDC source that writes it, and the table's qualified name there.
    pub captured: Option<(String, String)>,
    /// The topic that this name would have after the sink's transforms, if the table has kept another one.
    pub named_topic: Option<String>,
}

/// A table as the catalog lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Its namespace, which has one level.
    pub namespace: String,
    /// Its name in it.
    pub name: String,
    /// The index of its origin, if it has one.
    pub origin: Option<usize>,
    /// The levels and the name that it may have in the sink's own catalog, the likeliest first.
    pub stored_names: Vec<Vec<String>>,
}

/// Which state of a table is served.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selection {
    /// The served times, oldest first. Without any, the table is served at its head.
    pub times: Vec<ServedTime>,
    /// Whether the catalog has served moments before those, at which it did not serve this table. A transaction that has
    /// begun then must fail.
    pub begins_late: bool,
    /// The new columns that lack their values, by the `snapshot_ms` of the times at which they are left out.
    pub withheld: BTreeMap<i64, Vec<String>>,
    /// An earlier time that is served instead, as long as the table has its snapshot.
    pub preferred_ms: Option<i64>,
    /// Why the table may not show the same commit as the others.
    pub out_of_step: Option<String>,
}

/// A time of the tables' snapshots, and since when readers get it. Both are milliseconds since the epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct ServedTime {
    /// See [`Moment::snapshot_time_ms`](crate::consistency::Moment::snapshot_time_ms).
    pub snapshot_ms: i64,
    /// Every node has known of it by then, so no transaction that began later has seen an earlier one.
    pub effective_ms: i64,
}

impl ServedTime {
    /// A time that is served alone, so that no reader goes back from it.
    pub fn only(time_ms: i64) -> Self {
        Self { snapshot_ms: time_ms, effective_ms: time_ms }
    }
}

/// Why a table is not served.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The sink's catalog lacks it.
    #[error("the sink has not created it yet")]
    Missing,
    /// It no longer has the selected state, for this reason.
    #[error("{0}")]
    Gone(String),
    /// The sink's catalog or its store has failed.
    #[error(transparent)]
    Failed(#[from] ConnectorError),
}
