//! What all tables of a task share.

use crate::{config::Settings, index::Pages};
use levada_connector_api::SinkTaskContext;
use levada_iceberg::catalog::{Catalog, TableIdent};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// The task's settings and connections.
pub(crate) struct Services {
    pub settings: Settings,
    pub catalog: Arc<dyn Catalog>,
    pub context: Arc<dyn SinkTaskContext>,
    pub pages: Arc<Pages>,
    /// The table name that the task uses for each table UUID and branch.
    pub names: Mutex<BTreeMap<(String, String), TableIdent>>,
}

/// The time of a snapshot.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as i64)
}
