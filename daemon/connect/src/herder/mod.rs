//! The herder: stores the connectors' configurations and target states, and starts and stops connectors and tasks to
//! match.
//!
//! [`Herder::start`] spawns an actor and returns a [`HerderHandle`] that is cheap to clone. Reads use a shared [`View`]
//! and never wait for the actor. Changes go through its queue. The crate `levada_monitor` builds on it.

mod actor;
mod command;
mod config_log;
mod convergence;
mod error;
mod events;
mod expiry;
mod fencing;
mod handle;
mod inspection;
mod launcher;
mod model;
mod operation;
mod outage;
mod plan;
mod plugin_support;
mod precondition;
mod progress;
mod raised;
mod rebalance;
mod rejections;
mod reload;
mod replication;
mod reports;
mod restarts;
mod retried;
mod runs;
mod slot;
mod view;
mod waiters;
mod workload;

pub use crate::{
    store::ConnectorStatus,
    worker::{Holds, VALIDATION_LABEL},
};
pub use command::Held;
pub use config_log::ConnectorFilter;
pub use error::HerderError;
pub use handle::HerderHandle;
pub use model::{ConnectorDescription, Offsets, RestartRequest};
pub use plan::Placement;
pub(crate) use plan::{FORMAT_LEVEL, OLDEST_FORMAT_LEVEL, Plan, TaskSet};
pub(crate) use plugin_support::{PluginSupport, failed_tasks, plugin_support, wait_for_plugin_support};
pub use precondition::Precondition;
pub use rejections::rejections;
pub use reload::{Reloaded, reload_plugins};
pub(crate) use reports::TaskReports;
pub use runs::TaskRuns;
pub use slot::STARTING_TASKS;
pub use view::View;
pub(crate) use workload::Assignment;
pub use workload::Workload;

use super::{
    plugin::{Loader, Registry},
    preview,
    store::{ConfigStore, InternalTopic, OffsetStore, ReportStore, StatusStore},
    validate::Converters,
    worker::{Worker, WorkerOptions},
};
use levada_bus::Bus;
use levada_env::Clock;
use parking_lot::RwLock;
use std::sync::Arc;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinSet,
};

/// The capacity of the herder's queues.
const QUEUE: usize = 256;

/// A herder that has not started. [`Herder::prepare`] creates the parts that the worker needs first.
pub struct Herder {
    options: WorkerOptions,
    bus: Arc<dyn Bus>,
    registry: Arc<Registry>,
    loader: Option<Arc<Loader>>,
    converters: Arc<dyn Converters>,
    statuses: Arc<StatusStore>,
    reports: Arc<TaskReports>,
    offsets: Arc<OffsetStore>,
    workload: Workload,
    paused_at_start: Option<ConnectorFilter>,
}

impl Herder {
    /// Creates the stores and the listener for task reports.
    pub fn prepare(
        options: WorkerOptions,
        bus: Arc<dyn Bus>,
        registry: Arc<Registry>,
        converters: Arc<dyn Converters>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let topic = |spec: &super::store::TopicSpec| InternalTopic::new(Arc::clone(&bus), spec.clone());
        let statuses = StatusStore::new(topic(&options.status_topic), options.worker_id.clone());
        let offsets = Arc::new(OffsetStore::new(topic(&options.offset_topic)));
        let reports = TaskReports::new(Arc::clone(&statuses), Arc::clone(&offsets), clock, options.topic_tracking);
        Self {
            options,
            bus,
            registry,
            loader: None,
            converters,
            statuses,
            reports,
            offsets,
            workload: Workload::Alone,
            paused_at_start: None,
        }
    }

    /// Sets the workload that the herder runs until the first [`HerderHandle::assign`].
    #[must_use]
    pub fn on_workload(self, workload: Workload) -> Self {
        Self { workload, ..self }
    }

    /// Sets the loader with which the plugins are reloaded.
    #[must_use]
    pub fn with_loader(self, loader: Arc<Loader>) -> Self {
        Self { loader: Some(loader), ..self }
    }

    /// Selects the stored connectors that the herder pauses before it starts any task.
    #[must_use]
    pub fn pausing(self, paused_at_start: Option<ConnectorFilter>) -> Self {
        Self { paused_at_start, ..self }
    }

    /// The status listener and the `TableKnowledge` of the task runners.
    pub fn reports(&self) -> Arc<TaskReports> {
        Arc::clone(&self.reports)
    }

    /// The store of source offsets.
    pub fn offsets(&self) -> Arc<OffsetStore> {
        Arc::clone(&self.offsets)
    }

    /// Starts the herder on the current runtime. It ends with [`HerderHandle::shutdown`].
    pub fn start(self, worker: Arc<dyn Worker>) -> HerderHandle {
        let config = Arc::clone(&self.reports.configs);
        config.write().formats = self.options.policy.formats.clone();
        let topic = || InternalTopic::new(Arc::clone(&self.bus), self.options.config_topic.clone());
        let written = Arc::new(Notify::new());
        let mut loops = JoinSet::new();
        loops.spawn(topic().follow(Arc::clone(&written)));
        self.statuses.set_write_mode(self.workload.write_mode());
        self.offsets.set_write_mode(self.workload.write_mode());
        let view = Arc::new(View {
            config: Arc::clone(&config),
            statuses: Arc::clone(&self.statuses),
            status_records: Arc::clone(&self.statuses.status_records),
            reports: ReportStore(Arc::clone(&self.statuses)),
            row_claims: Arc::clone(&self.reports.row_claims),
            topic_claims: Arc::clone(&self.reports.topic_claims),
            unwritten_topics: Arc::clone(&self.reports.unwritten_topics),
            registry: RwLock::new(self.registry),
            loader: self.loader,
            reloading: tokio::sync::Mutex::default(),
            events: Arc::clone(&self.reports.events),
            tasks: RwLock::default(),
            ready: watch::Sender::new(false),
            workload: watch::Sender::new(self.workload),
            config_changed: watch::Sender::new(()),
            operations: RwLock::default(),
            settled: RwLock::default(),
            polled_sinks: RwLock::default(),
            retried: retried::RetriedTasks::default(),
            remote_checks: runs::RemoteChecks::default(),
            outage: outage::Outage::default(),
            presets: self.options.policy.presets(),
        });
        let (commands, queue) = mpsc::channel(QUEUE);
        let (done, completions) = mpsc::channel(QUEUE);
        let store = ConfigStore::new(topic(), config);
        let options = Arc::new(self.options);
        let actor = actor::Actor {
            commands: queue,
            completions,
            view: Arc::clone(&view),
            config: config_log::ConfigLog::new(store, Arc::clone(&view), written, self.paused_at_start),
            reconciler: convergence::Reconciler::new(Arc::clone(&view), &options),
            launcher: launcher::Launcher {
                worker: Arc::clone(&worker),
                options: Arc::clone(&options),
                view: Arc::clone(&view),
                reports: Arc::clone(&self.reports),
                done: done.clone(),
            },
            fencer: fencing::Fencer {
                bus: Arc::clone(&self.bus),
                options: Arc::clone(&options),
                view: Arc::clone(&view),
                done: done.clone(),
            },
            progress: progress::ProgressRecorder::new(Arc::clone(&view), Arc::clone(&self.reports)),
            restarts: restarts::Restarts::new(&options, worker.values_in_use(), Arc::clone(&view), done.clone()),
            waiters: waiters::Waiters::new(done.clone()),
            ownership: rebalance::Ownership::new(Arc::clone(&view), Arc::clone(&self.offsets), self.reports),
        };

        loops.spawn(Arc::clone(&self.statuses).run_writer());
        loops.spawn(Arc::clone(&self.statuses.status_records).run_descriptions_writer());
        loops.spawn(rebalance::follow_statuses(Arc::clone(&view)));
        tokio::spawn(async move {
            actor.run().await;
            loops.abort_all();
        });

        let handle = HerderHandle {
            commands,
            done,
            view,
            worker,
            bus: self.bus,
            offset_store: self.offsets,
            converters: self.converters,
            options,
            previews: preview::Slots::default(),
        };
        if handle.options.providers.has_jars() {
            handle.spawn(expiry::run(handle.clone()));
        }
        handle
    }
}
