//! What all tables of a task share.

use crate::{config::Settings, index::Pages};
use levada_connector_api::{Done, Progress, SinkTaskContext};
use levada_iceberg::catalog::{Catalog, TableIdent};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// The task's settings and connections.
pub(crate) struct Services {
    pub settings: Settings,
    pub catalog: Arc<dyn Catalog>,
    pub context: Arc<dyn SinkTaskContext>,
    pub pages: Arc<Pages>,
    /// The table name that the task uses for each table UUID and branch.
    pub names: Mutex<BTreeMap<(String, String), TableIdent>>,
}

/// Reports the steps of a long call, which keeps the runtime from taking it for a hung one.
pub(crate) fn report_step(context: &dyn SinkTaskContext, phase: &str, done: usize, total: usize) {
    let rows = Some(Done { done: done as u64, total: Some(total as u64) });
    context.set_progress(Progress { phase: phase.to_owned(), rows, ..Progress::default() });
}
