//! What all tables of a task share.

use super::Timeline;
use crate::{
    config::Settings,
    directory::Directory,
    index::{KeyIndex, Pages},
};
use levada_connector_api::{Done, Progress, SinkTaskContext};
use levada_iceberg::catalog::{Catalog, TableIdent};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// A report copies the progress of every table. With more tables than this, steps are reported only at an interval.
const FEW_TABLES: usize = 16;
const STEP_INTERVAL: Duration = Duration::from_millis(250);

/// The task's settings and connections.
pub(crate) struct Services {
    pub settings: Settings,
    pub catalog: Arc<dyn Catalog>,
    pub context: Arc<dyn SinkTaskContext>,
    pub pages: Arc<Pages>,
    /// The table name that the task uses for each table UUID and branch.
    pub names: Mutex<BTreeMap<(String, String), TableIdent>>,
    /// Finds the tables that may have been renamed.
    pub directory: Mutex<Directory>,
    /// The key indexes of mirrored tables whose topics were revoked, by table UUID and with the ids of their id columns.
    /// Every new topic causes a rebalance, after which most topics return.
    pub spare_indexes: Mutex<BTreeMap<String, (Vec<i32>, KeyIndex)>>,
    /// Held by the one commit at a time that reads large files, which takes memory beyond its buffer.
    pub large_reads: Mutex<()>,
    /// The task's last report between commits.
    pub status: Mutex<Progress>,
    /// The time and the numbers of the step that was last reported.
    pub last_step: Mutex<Option<(Instant, Done)>>,
    pub timeline: Timeline,
}

impl Services {
    pub(crate) fn new(settings: Settings, catalog: Arc<dyn Catalog>, context: Arc<dyn SinkTaskContext>) -> Self {
        Self {
            pages: Arc::new(Pages::new(settings.spill_directory())),
            settings,
            catalog,
            context,
            names: Mutex::default(),
            directory: Mutex::default(),
            spare_indexes: Mutex::default(),
            large_reads: Mutex::default(),
            status: Mutex::default(),
            last_step: Mutex::default(),
            timeline: Timeline::default(),
        }
    }

    pub(crate) fn report_status(&self, status: Progress) {
        self.status.lock().clone_from(&status);
        self.context.set_progress(status);
    }

    /// Reports the steps of a long call, which keeps the runtime from taking it for a hung one. A report replaces the
    /// previous one, so it repeats the tables and gauges.
    pub(crate) fn report_step(&self, phase: &str, done: usize, total: usize) {
        let rows = Done { done: done as u64, total: Some(total as u64) };
        let mut last_step = self.last_step.lock();
        // Equal numbers are no progress for the runtime, and must not take the place of those that follow.
        let is_superfluous = |(at, last): &(Instant, Done)| at.elapsed() < STEP_INTERVAL || *last == rows;
        if self.status.lock().items.len() > FEW_TABLES && last_step.as_ref().is_some_and(is_superfluous) {
            return;
        }

        *last_step = Some((Instant::now(), rows));
        let status = self.status.lock().clone();
        self.context.set_progress(Progress { phase: phase.to_owned(), rows: Some(rows), ..status });
    }
}
