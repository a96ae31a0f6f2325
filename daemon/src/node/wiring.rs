//! Connects the parts that run on an open log: the worker, its monitor, the state of the REST API, and the background jobs.

use super::{
    NodeError, alerts, backups, cluster_health,
    crash_loop::CrashWatch,
    first_sync,
    group::{self, Membership},
    listeners::RestEndpoint,
    local_files,
    log::Log,
    metrics, plugins, provenance, security, status, worker,
};
use crate::config::{Settings, keys};
use levada_broker::{Broker, quorum::recovered};
use levada_connect::{
    herder::{ConnectorFilter, Herder, HerderHandle, Workload},
    plugin::{Loader, Registry},
    schemas::{SchemaRegistry, for_converters},
    task::{AbandonedThreads, TaskRuntime},
    worker::{ConnectWorker, WorkerOptions},
};
use levada_env::Env;
use levada_monitor::{
    catalog::Catalogs,
    cleanup::Cleanup,
    control::Connectors,
    history::History,
    monitor::{Monitor, TrimmedLog},
    pass,
    repair::Repairs,
};
use levada_pipelines::{PipelineState, alerts::Alerts};
use levada_rest::{
    LogHealth, Peers, RestState,
    admin::{AdminOptions, AdminServices, InternalTopics, LagHistory, UnsentCounts},
};
use levada_telemetry::LogControl;
use std::{path::PathBuf, sync::Arc};
use tokio::{runtime::Handle, sync::watch, task::JoinSet};

/// The version of Kafka Connect whose interface this is; tools read it from `GET /`.
const CONNECT_VERSION: &str = "4.3.1";

/// What all parts are built from. Its methods are in the order in which a start calls them.
pub(super) struct Wiring<'a> {
    pub env: &'a Env,
    pub settings: &'a Settings,
    pub log: &'a Log,
    pub endpoint: &'a RestEndpoint,
}

/// The running Connect worker, and the services beside it.
pub(super) struct Worker {
    pub herder: HerderHandle,
    pub crash_watch: CrashWatch,
    pub alerts: Arc<Alerts>,
    /// Whether the node runs on a copy of another cluster, to rehearse its recovery.
    is_rehearsal: bool,
    schemas: Arc<SchemaRegistry>,
    admin: Arc<AdminServices>,
    abandoned: Arc<AbandonedThreads>,
}

/// What supervises the worker's connectors.
pub(super) struct Supervision {
    pub membership: Membership,
    monitor: Arc<Monitor>,
    connectors: Connectors,
    repairs: Repairs,
    history: Arc<History>,
}

impl Wiring<'_> {
    /// Starts the worker. The stored connectors that `paused` selects are paused before they run.
    pub(super) fn start_worker(
        &self,
        plugin_registry: Registry,
        loader: Arc<Loader>,
        paused: Option<ConnectorFilter>,
    ) -> Result<Worker, NodeError> {
        let Self { env, settings, log, endpoint } = *self;

        let providers = worker::providers(env, settings, &loader)?;
        let alert_settings = alerts::settings(settings, &providers)?;
        let mut options =
            worker::options(env, settings, endpoint.advertised.clone(), providers, Some(&*log.bus), log.defaults)?;
        worker::default_replication_factor(&mut options, settings, log.replication_factor);
        options.cluster.id.clone_from(&log.cluster_id);

        local_files::NodeFiles::new(env, settings).install();
        let crash_watch = CrashWatch::start(env, settings);
        options.holds = crash_watch.holds();

        let image = log.broker.as_ref().map(Broker::image).unwrap_or_default();
        let is_rehearsal = recovered::rehearsal(&image).is_some();
        let schemas = SchemaRegistry::new(log.bus.clone(), options.config_topic.replication_factor)
            .with_reserved_ids(recovered::reserved_schema_ids(&image))
            .enabled(options.policy.has_registry);
        let schemas = Arc::new(schemas);
        let admin = self.admin_services(&options, &schemas);

        let converters = Arc::new(worker::ConverterCatalog);
        let herder =
            Herder::prepare(options.clone(), log.bus.clone(), Arc::new(plugin_registry), converters, env.clock.clone())
                .with_loader(loader)
                .on_workload(group::first_workload(env, settings, log))
                .pausing(paused);

        let max_abandoned =
            usize::try_from(settings.get(keys::worker::PLUGIN_ABANDONED_THREADS_MAX)).unwrap_or_default();
        let abandoned = Arc::new(AbandonedThreads::new(max_abandoned));
        let tasks = TaskRuntime {
            bus: log.bus.clone(),
            tokio: Handle::current(),
            clock: env.clock.clone(),
            abandoned: abandoned.clone(),
            listener: herder.reports(),
            knowledge: herder.reports(),
        };
        let worker = ConnectWorker::new(options, tasks, herder.offsets())
            .with_schemas(schemas.clone())
            .with_broker(log.nearest_broker(), log.dial.clone());
        let herder = herder.start(Arc::new(worker));

        let alerts =
            Arc::new(Alerts::new(alert_settings, herder.clone(), env.clock.clone(), endpoint.advertised_url()));
        Ok(Worker { herder, crash_watch, alerts, is_rehearsal, schemas, admin, abandoned })
    }

    fn admin_services(&self, options: &WorkerOptions, schemas: &Arc<SchemaRegistry>) -> Arc<AdminServices> {
        let Self { env, settings, log, endpoint } = *self;

        AdminServices::new(AdminOptions {
            transports: log.transports.clone(),
            dial: log.dial.clone(),
            status: Arc::new(status::NodeStatus),
            node: log.node_id(&endpoint.advertised),
            clock: env.clock.clone(),
            internal: InternalTopics { config: options.config_topic.name.clone(), others: worker::topics(settings) },
            schemas: Some(for_converters(schemas.clone(), Handle::current())),
        })
    }

    /// Makes the worker a member of its group, and starts its monitor and its repairs.
    pub(super) fn supervise(&self, worker: &Worker) -> Supervision {
        let Self { env, settings, log, endpoint } = *self;
        let Worker { herder, is_rehearsal, .. } = worker;

        let monitor = Arc::new(Monitor::new(herder.clone()));
        let connectors = Connectors::new(monitor.clone());
        let membership = Membership::start(env, settings, log, &endpoint.advertised, monitor.clone());

        if let Some(broker) = log.broker.clone() {
            // Offsets of a sink that exists must not expire while it is stopped or paused.
            let owner = herder.clone();
            broker.protect_groups(Arc::new(move |group: &str| owner.view().owns_group(group)));
            herder.view().watch_quorum(move || broker.quorum_problem());
        }

        // In a rehearsal, repairs would write to the real targets.
        let schemas = for_converters(worker.schemas.clone(), Handle::current());
        let repairs = Repairs::start(monitor.clone(), schemas.clone(), worker.admin.groups.clone(), !is_rehearsal);

        let history = History::new(env.clock.clone());
        let node = pass::Node {
            is_rehearsal: *is_rehearsal,
            repairs: repairs.clone(),
            schemas,
            slot_kinds: plugins::databases(settings).sources.iter().filter_map(|database| database.slot()).collect(),
            log: log.for_trimming().map(|log| Arc::new(log) as Arc<dyn TrimmedLog>),
            held_log: log.for_holding(),
            cleanup: Cleanup::new(worker.admin.clone(), worker.schemas.clone()),
            history: history.clone(),
        };
        pass::start(&monitor, Some(node));

        Supervision { membership, monitor, connectors, repairs, history }
    }

    /// What the handlers of the REST API work with. `own_broker` has the broker of this process, if there is one.
    pub(super) fn rest_state(
        &self,
        worker: &Worker,
        supervision: &Supervision,
        own_broker: watch::Receiver<Option<Broker>>,
        logs: LogControl,
    ) -> Result<RestState, NodeError> {
        let Self { env, settings, log, endpoint } = *self;
        let Worker { herder, admin, .. } = worker;
        let monitor = &supervision.monitor;

        let unsent = UnsentCounts::follow(admin.dead_letters.clone(), herder.clone());
        let sources = metrics::WorkerSources {
            monitor: monitor.clone(),
            abandoned: worker.abandoned.clone(),
            unsent: unsent.clone(),
        };

        Ok(RestState {
            alerts: worker.alerts.clone(),
            history: supervision.history.clone(),
            lags: LagHistory::follow(admin.groups.clone(), env.clock.clone()),
            unsent,
            admin: admin.clone(),
            repairs: supervision.repairs.clone(),
            catalogs: Arc::new(Catalogs::new(monitor.clone(), plugins::OPEN_WAREHOUSE)),
            peers: Arc::new(Peers::new(security::rest_ssl(settings, &endpoint.address)?)),
            herder: herder.clone(),
            monitor: monitor.clone(),
            connectors: supervision.connectors.clone(),
            pipelines: Arc::new(PipelineState::new(plugins::databases(settings))),
            schemas: worker.schemas.clone(),
            converters: Arc::new(worker::ConverterCatalog),
            logs,
            log_health: log_health(log.broker.clone(), herder.clone()),
            metrics: metrics::page(env, settings, own_broker.clone(), Some(sources)),
            cluster_health: cluster_health::report(own_broker, None, Some(monitor.clone())),
            backups: log.broker.clone().map(|broker| backups::routes(broker, monitor.clone())),
            version: CONNECT_VERSION.to_owned(),
            commit: format!("levada-{}", env!("CARGO_PKG_VERSION")),
            settings: crate::config::redacted_settings(settings).into(),
            cluster_id: log.cluster_id.clone(),
            advertised_url: endpoint.advertised_url(),
            topic_tracking: settings.get(keys::worker::TOPIC_TRACKING_ENABLE),
            topic_reset: settings.get(keys::worker::TOPIC_TRACKING_ALLOW_RESET),
            timeout: settings.get(keys::worker::REST_REQUEST_TIMEOUT_MS),
            max_body_bytes: usize::try_from(settings.get(keys::worker::REST_MAX_REQUEST_BYTES)).unwrap_or_default(),
            users: endpoint.users.clone(),
            headers: endpoint.headers.clone(),
        })
    }

    /// Adds the jobs that run until the node stops. The alerts make their own requests through `rest_context`.
    pub(super) fn spawn_jobs(
        &self,
        jobs: &mut JoinSet<()>,
        worker: &Worker,
        state: &RestState,
        rest_context: levada_pipelines::Context,
    ) {
        let broker = &self.log.broker;
        jobs.spawn(worker.schemas.clone().follow());

        // A rehearsal would send the real cluster's alerts and heartbeats.
        if !worker.is_rehearsal {
            let node = Arc::new(alerts::ReportedNode::new(state, broker.clone()));
            jobs.spawn(worker.alerts.clone().run(rest_context, node));
        }

        jobs.spawn(backups::checkpoint_connector_changes(broker.clone(), worker.herder.clone()));
        if let Some(broker) = broker {
            let log_dir = PathBuf::from(self.settings.get(keys::node::DATA_DIR)).join("log");
            jobs.spawn(provenance::renew(self.env.clone(), broker.clone(), log_dir));
            jobs.spawn(backups::stop_connectors_after_rollback(broker.clone(), worker.herder.clone()));
        }
    }
}

/// A worker without a broker is ready while it is a member of its group, which shows that it reaches the cluster.
fn log_health(broker: Option<Broker>, herder: HerderHandle) -> Arc<dyn Fn() -> LogHealth + Send + Sync> {
    let first_sync = first_sync::FirstSync::default();
    Arc::new(move || match &broker {
        Some(broker) => {
            let health = broker.log_health();
            LogHealth {
                failed: health.offline,
                rejecting: health.rejecting.or_else(|| broker.quorum_problem()),
                catching_up: first_sync.pending(&broker.image(), broker.node_id()),
            }
        }
        None => {
            let text = "The worker is not a member of its group; its log names the cause.";
            LogHealth {
                failed: None,
                rejecting: matches!(herder.view().workload(), Workload::Waiting).then(|| text.to_owned()),
                catching_up: None,
            }
        }
    })
}
