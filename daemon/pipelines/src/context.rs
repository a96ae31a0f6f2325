//! What the operations on pipelines work with.

use crate::{
    control::ConnectorControl,
    databases::Databases,
    error::{ErrorKind, Pending, PipelineError},
    log_admin::LogAdmin,
    repair_runs::Runs,
    surveys::Surveys,
};
use levada_connect::{herder::HerderHandle, request_timeout, schemas::SchemaRegistry};
use levada_connector_api::Config;
use levada_env::Instant;
use levada_monitor::{control::Connectors, monitor::Monitor, repair::Repairs};
use std::sync::Arc;
use tokio::sync::Mutex;

/// What all operations of one worker share. It may hold passwords, so it has no `Debug` (invariant 12).
pub struct PipelineState {
    built_in: Databases,
    /// Held while a pipeline is created, edited, cut over or removed.
    pub(crate) changing: Mutex<()>,
    /// The sources that this worker has deleted and whose slots remain, each with the time of the slot's last check. Only these
    /// configurations have the credentials for that check, and they are never stored.
    pub(crate) deleted_sources: parking_lot::Mutex<Vec<(Config, Option<Instant>)>>,
    /// The runs of `levada repair`.
    pub(crate) repairs: Runs,
    /// What the overviews of pipelines are served from.
    pub(crate) surveys: Surveys,
}

impl PipelineState {
    /// The state of a worker that has just started.
    pub fn new(built_in: Databases) -> Self {
        Self {
            built_in,
            changing: Mutex::default(),
            deleted_sources: parking_lot::Mutex::default(),
            repairs: Runs::default(),
            surveys: Surveys::default(),
        }
    }

    /// The built-in databases, and those of the libraries that are installed now.
    pub fn databases(&self, herder: &HerderHandle) -> Databases {
        Databases { plugins: Some(herder.view().registry()), ..self.built_in.clone() }
    }
}

/// The worker, as one caller may use it. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    /// The connectors on all workers.
    pub control: Arc<dyn ConnectorControl>,
    /// Topics and consumer groups.
    pub log: Arc<dyn LogAdmin>,
    /// This worker's herder, for what every worker knows.
    pub herder: HerderHandle,
    /// Its monitor.
    pub monitor: Arc<Monitor>,
    /// Checks configurations and reads offsets on this worker. Changes go through `control`.
    pub connectors: Connectors,
    /// The repairs of changed tables.
    pub repairs: Repairs,
    /// The schema registry.
    pub schemas: Arc<SchemaRegistry>,
    /// The id of the log's cluster.
    pub cluster_id: String,
    /// What it shares with the other callers.
    pub state: Arc<PipelineState>,
}

impl Context {
    pub(crate) fn databases(&self) -> Databases {
        self.state.databases(&self.herder)
    }

    /// Whether a connector is a CDC source whose plugin this worker lacks. Only that plugin knows what it keeps on its server.
    pub(crate) fn lacks_cdc_plugin(&self, connector: &str) -> bool {
        let view = self.herder.view();
        if view.plugin_of(connector).is_some() {
            return false;
        }

        self.monitor.profiles.wiring().iter().any(|wiring| wiring.name == connector && wiring.cdc_prefix.is_some())
    }
}

/// Runs a change to its end, also if its caller stops waiting.
pub(crate) fn uninterrupted<T: Send + 'static>(change: Pending<'static, T>) -> Pending<'static, T> {
    // The message of a panic may have a secret (invariant 12).
    let aborted = |_| PipelineError::new(ErrorKind::Failed, "the change has ended unexpectedly; repeat it");
    Box::pin(async move { tokio::spawn(request_timeout::share(change)).await.map_err(aborted)? })
}
