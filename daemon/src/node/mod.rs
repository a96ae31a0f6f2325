//! Wires one node: the log, the Connect worker, the REST API and metrics. They start in that order and stop in reverse.
//!
//! Called by `levada serve` and by tests that run a node in their own process. The only module that knows both the
//! broker and the worker.

mod address;
mod alerts;
mod backups;
#[cfg(feature = "s3")]
mod bucket;
mod capabilities;
#[cfg(feature = "s3")]
mod cloud_identity;
mod cluster;
mod cluster_health;
mod crash_loop;
mod data_dir;
mod doctor;
mod external;
mod first_sync;
mod group;
mod hosts;
mod jaas_file;
mod jwks;
mod local_files;
mod log;
mod metrics;
mod optional_classes;
mod plugins;
mod provenance;
mod recovery;
mod security;
mod startup_connectors;
mod status;
mod suspension;
mod tiering;
mod worker;

use crate::config::{Key, Settings, Table, keys};
use address::RestAddress;
pub(crate) use doctor::Doctor;
use levada_broker::{
    Broker, BrokerConfig, StartError,
    cluster::{JoinError, SecretError},
    quorum::recovered,
};
use levada_connect::{
    herder::{ConnectorFilter, Herder, HerderHandle, Workload},
    schemas::SchemaRegistry,
    task::{AbandonedThreads, TaskRuntime},
    worker::ConnectWorker,
};
use levada_env::Env;
use levada_monitor::{
    control::Connectors,
    history::History,
    monitor::{Monitor, TrimmedLog},
    pass,
    repair::Repairs,
};
use levada_pipelines::alerts::Alerts;
use levada_rest::{
    LogHealth, RestServer, RestState, ServerOptions, ServerStop, Startup, StartupState,
    admin::{AdminOptions, AdminServices, InternalTopics, LagHistory, UnsentCounts},
};
use levada_telemetry::LogControl;
use log::Log;
pub use plugins::MIRROR_DATABASES;
pub(crate) use plugins::{builtin, plugin_settings};
pub(crate) use recovery::{Origin, restore_target, worker_state};
pub(crate) use security::{client_tls, offline_broker, own_address, own_tls};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
pub(crate) use tiering::tiered_storage;
use tokio::{sync::watch, task::JoinSet};

/// The version of Kafka Connect whose interface this is; tools read it from `GET /`.
const CONNECT_VERSION: &str = "4.3.1";

/// Why a node cannot start, with one line for each cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// A configuration value is invalid.
    #[error("{0}")]
    Config(String),
    /// Something outside the process prevents the start.
    #[error("{0}")]
    Environment(String),
}

/// A running node.
pub struct Node {
    /// `None` for a worker on an external cluster.
    broker: Option<Broker>,
    herder: HerderHandle,
    membership: group::Membership,
    rest: ServerStop,
    /// The URL at which this machine reaches the REST API.
    pub(crate) rest_url: String,
    /// The schema registry's own listener.
    registry: Option<ServerStop>,
    crash_watch: crash_loop::CrashWatch,
    alerts: Arc<Alerts>,
    /// Applies the connector files, writes a checkpoint after a connector has changed, sends alerts, and records the time of
    /// this run.
    background: JoinSet<()>,
}

impl Node {
    /// Starts the node. When this returns, the log is open and the REST API responds. The stored connectors that
    /// `paused` selects are paused before they run.
    pub async fn start(
        env: Env,
        settings: Settings,
        logs: LogControl,
        paused: Option<ConnectorFilter>,
    ) -> Result<Self, NodeError> {
        let address = RestAddress::from_settings(&settings)?;
        let connectors = startup_connectors::load(&settings)?;
        let (registry, loader) = plugins::registry(&env, &settings).await?;
        let registry = Arc::new(registry);
        // Bind before opening the log, so that a port conflict is reported at once.
        let server = RestServer::bind(address.socket, server_options(&settings))
            .map_err(|cause| environment(&format!("the REST address {} can't be used", address.socket), &cause))?;
        let server = server.with_tls(security::rest_tls(&env, &settings, &address)?);
        let users = security::rest_users(&env, &settings)?;
        let server = server.with_admission(hosts::admission(&settings, &address, users.as_ref()));
        let mut config = broker_config(&settings, &settings.given(Table::Broker))?;
        let external = external::servers(&env, &settings);
        if external.is_some() {
            config.listeners.clear();
        }
        let own = RestAddress::of_registry(&settings, &address)?;
        let addresses: Vec<&RestAddress> = own.iter().chain([&address]).collect();
        for word in security::open_listeners(&config, &addresses, users.is_some()) {
            tracing::warn!("{word}");
        }
        let own = match &own {
            None => None,
            Some(address) => {
                let server = RestServer::bind(address.socket, server_options(&settings)).map_err(|cause| {
                    environment(&format!("the schema registry's address {} can't be used", address.socket), &cause)
                })?;
                let server = server.with_admission(hosts::admission(&settings, address, users.as_ref()));
                Some(server.with_tls(security::rest_tls(&env, &settings, address)?))
            }
        };
        let bound = server.local_addr().map_err(|cause| environment("the REST address is unknown", &cause))?;
        let advertised = address.advertised(bound, &settings);
        let progress = watch::Sender::new("it connects to Kafka".to_owned());
        let (opened, own_broker) = watch::channel(None);
        let headers = Arc::new(worker::headers(&settings)?);
        let (startup, router) = Startup::new(StartupState {
            progress: progress.subscribe(),
            timeout: settings.get(keys::worker::REST_REQUEST_TIMEOUT_MS),
            metrics: metrics::page(&env, &settings, own_broker.clone(), None),
            cluster_health: cluster_health::report(own_broker.clone(), Some(progress.subscribe()), None),
            users: users.clone(),
            headers: Arc::clone(&headers),
        });
        let rest = server.serve(router);

        let log = match external {
            Some(servers) => external::connect(&env, &settings, &servers).await?,
            None => Log::embedded(&env, start_broker(&env, &settings, config, progress, opened).await?, &settings),
        };
        let broker = log.broker.clone();
        plugins::save_cache(loader.clone()).await;
        let providers = worker::providers(&env, &settings, &loader)?;
        let alert_settings = alerts::settings(&settings, &providers)?;
        let mut options =
            worker::options(&env, &settings, advertised.clone(), providers, Some(&*log.bus), log.defaults)?;
        worker::default_replication_factor(&mut options, &settings, log.replication_factor);
        local_files::NodeFiles::new(&env, &settings).install();
        let crash_watch = crash_loop::CrashWatch::start(&env, &settings);
        options.holds = crash_watch.holds();
        let image = broker.as_ref().map(Broker::image).unwrap_or_default();
        options.cluster.id.clone_from(&log.cluster_id);
        let runtime = tokio::runtime::Handle::current();
        let (bus, transports, dial) = (log.bus.clone(), log.transports.clone(), log.dial.clone());
        let converters = Arc::new(worker::ConverterCatalog);
        let workload = group::first_workload(&env, &settings, &log);
        let herder = Herder::prepare(options.clone(), bus.clone(), registry, converters.clone(), env.clock.clone());
        let herder = herder.with_loader(loader).on_workload(workload).pausing(paused);
        let schemas = SchemaRegistry::new(bus.clone(), options.config_topic.replication_factor);
        let schemas = schemas.with_reserved_ids(recovered::reserved_schema_ids(&image));
        let schemas = Arc::new(schemas.enabled(options.policy.has_registry));
        let admin = AdminServices::new(AdminOptions {
            transports,
            dial,
            status: Arc::new(status::NodeStatus),
            node: log.node_id(&advertised),
            clock: env.clock.clone(),
            internal: InternalTopics { config: options.config_topic.name.clone(), others: worker::topics(&settings) },
            schemas: Some(levada_connect::schemas::for_converters(schemas.clone(), runtime.clone())),
        });
        let abandoned = Arc::new(AbandonedThreads::new(
            usize::try_from(settings.get(keys::worker::PLUGIN_ABANDONED_THREADS_MAX)).unwrap_or_default(),
        ));
        let tasks = TaskRuntime {
            bus,
            tokio: runtime,
            clock: env.clock.clone(),
            abandoned: abandoned.clone(),
            listener: herder.reports(),
            notes: herder.reports(),
        };
        let offsets = herder.offsets();
        let worker = ConnectWorker::new(options, tasks, offsets).with_schemas(schemas.clone());
        let herder = herder.start(Arc::new(worker.with_broker(log.nearest_broker(), log.dial.clone())));
        let monitor = Arc::new(Monitor::new(herder.clone()));
        let control = Connectors::new(monitor.clone());
        let membership = group::Membership::start(&env, &settings, &log, &advertised, monitor.clone());

        // Offsets of a sink that exists must not expire while it is stopped or paused.
        if let Some(broker) = &broker {
            let view = herder.clone();
            broker.protect_groups(Arc::new(move |group: &str| view.view().owns_group(group)));
            let broker = broker.clone();
            herder.view().watch_quorum(move || broker.quorum_problem());
        }

        let registry = levada_connect::schemas::for_converters(Arc::clone(&schemas), tokio::runtime::Handle::current());
        // Repairs would write to the real targets.
        let is_rehearsal = recovered::rehearsal(&image).is_some();
        let repairs = Repairs::start(monitor.clone(), registry.clone(), admin.groups.clone(), !is_rehearsal);
        let history = History::new(env.clock.clone());
        let node = pass::Node {
            is_rehearsal,
            repairs: repairs.clone(),
            schemas: registry,
            slot_kinds: plugins::databases(&settings).sources.iter().filter_map(|database| database.slot()).collect(),
            log: log.for_trimming().map(|log| Arc::new(log) as Arc<dyn TrimmedLog>),
            held_log: log.for_holding(),
            history: history.clone(),
        };
        pass::start(&monitor, Some(node));

        let log_health = log_health(broker.clone(), herder.clone());
        let unsent = UnsentCounts::follow(admin.dead_letters.clone(), herder.clone());
        let sources = metrics::WorkerSources { monitor: monitor.clone(), abandoned, unsent: Arc::clone(&unsent) };
        let page = metrics::page(&env, &settings, own_broker.clone(), Some(sources));
        let advertised_url = format!("{}://{advertised}", address.scheme());
        let alerts = Arc::new(Alerts::new(alert_settings, herder.clone(), env.clock.clone(), advertised_url.clone()));
        let state = RestState {
            alerts: alerts.clone(),
            history,
            lags: LagHistory::follow(admin.groups.clone(), env.clock.clone()),
            unsent,
            admin,
            repairs,
            catalogs: Arc::new(levada_monitor::catalog::Catalogs::new(monitor.clone(), plugins::OPEN_WAREHOUSE)),
            peers: Arc::new(levada_rest::Peers::new(security::rest_ssl(&settings, &address)?)),
            herder: herder.clone(),
            monitor: monitor.clone(),
            connectors: control.clone(),
            pipelines: Arc::new(levada_pipelines::PipelineState::new(plugins::databases(&settings))),
            schemas: schemas.clone(),
            converters,
            logs,
            log_health,
            metrics: page,
            cluster_health: cluster_health::report(own_broker, None, Some(monitor.clone())),
            backups: broker.clone().map(|broker| backups::routes(broker, monitor.clone())),
            version: CONNECT_VERSION.to_owned(),
            commit: format!("levada-{}", env!("CARGO_PKG_VERSION")),
            settings: crate::config::redacted_settings(&settings).into(),
            cluster_id: log.cluster_id,
            advertised_url,
            topic_tracking: settings.get(keys::worker::TOPIC_TRACKING_ENABLE),
            topic_reset: settings.get(keys::worker::TOPIC_TRACKING_ALLOW_RESET),
            timeout: settings.get(keys::worker::REST_REQUEST_TIMEOUT_MS),
            max_body_bytes: usize::try_from(settings.get(keys::worker::REST_MAX_REQUEST_BYTES)).unwrap_or_default(),
            users,
            headers,
        };
        let registry = own.map(|server| server.serve(levada_rest::registry_router(state.clone())));
        let router = levada_rest::router(state.clone());
        startup.finish(router.clone());
        tracing::info!(
            data_dir = settings.get(keys::node::DATA_DIR),
            "ready: Kafka on {}, REST on {}://{advertised}",
            log.addresses,
            address.scheme()
        );
        let mut background = startup_connectors::apply(connectors, &control, broker.as_ref());
        background.spawn(schemas.follow());
        // A rehearsal would send the real cluster's alerts and heartbeats.
        if !is_rehearsal {
            let node = Arc::new(alerts::ReportedNode::new(&state, broker.clone()));
            background.spawn(alerts.clone().run(levada_rest::own_context(&state, router), node));
        }
        background.spawn(backups::checkpoint_connector_changes(broker.clone(), herder.clone()));
        if let Some(broker) = &broker {
            let log_dir = PathBuf::from(settings.get(keys::node::DATA_DIR)).join("log");
            background.spawn(provenance::renew(env.clone(), broker.clone(), log_dir));
            background.spawn(backups::stop_connectors_after_rollback(broker.clone(), herder.clone()));
        }
        // A certificate is issued for the advertised name.
        let rest_url = if address.is_https {
            format!("https://{advertised}")
        } else if bound.ip().is_unspecified() {
            format!("http://localhost:{}", bound.port())
        } else {
            format!("http://{bound}")
        };
        Ok(Self { broker, herder, membership, rest, rest_url, registry, crash_watch, alerts, background })
    }

    /// Resolves with a message for the operator when the node must shut down.
    pub(crate) async fn shutdown_reason(&self) -> String {
        let Some(broker) = &self.broker else { return self.membership.shutdown_reason().await };

        tokio::select! {
            reason = broker.shutdown_reason() => reason,
            reason = self.membership.shutdown_reason() => reason,
        }
    }

    /// Shuts down gracefully: stops accepting requests, flushes tasks and commits their offsets, and syncs the log.
    pub async fn stop(self) {
        let _suspended = self.alerts.suspend().await;
        drop(self.background);
        self.rest.stop().await;
        if let Some(registry) = self.registry {
            registry.stop().await;
        }
        // Hand over the groups before sinks and the worker leave them. A coordinator that is about to move would lose
        // the record of their departure.
        if let Some(broker) = &self.broker {
            broker.hand_over_groups().await;
        }
        // Stop the tasks before handing over partitions. The hand-over shrinks the ISRs, and if several nodes stop at
        // once, the tasks' last commits still need those ISRs.
        self.herder.shutdown().await;
        self.crash_watch.stop().await;
        self.membership.leave().await;
        if let Some(loader) = self.herder.view().loader() {
            loader.config_providers().close();
        }
        levada_connect::plugin::wait_for_jvms().await;
        if let Some(broker) = self.broker {
            broker.shutdown().await;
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

async fn start_broker(
    env: &Env,
    settings: &Settings,
    mut config: BrokerConfig,
    progress: watch::Sender<String>,
    opened: watch::Sender<Option<Broker>>,
) -> Result<Broker, NodeError> {
    let data_dir = PathBuf::from(settings.get(keys::node::DATA_DIR));
    let log_dir = data_dir.join("log");
    let require_data = settings.get(keys::node::REQUIRE_DATA);
    config.require_data = require_data == "true";
    config.join = settings.get(keys::node::JOIN).map(str::to_owned);
    config.initial_nodes = settings.get(keys::node::INITIAL_NODES).and_then(|count| usize::try_from(count).ok());
    config.join_secret = settings.get(keys::node::JOIN_SECRET).map(str::to_owned);
    config.secondary_join_secret = settings.get(keys::node::JOIN_SECONDARY_SECRET).map(str::to_owned);

    if require_data == "wait"
        && let Some(storage) = tiered_storage(settings)?
    {
        Box::pin(provenance::wait_for_restore(env, &config, storage, &progress))
            .await
            .map_err(|error| start_failed(&error, &data_dir))?;
    }

    data_dir::check_restore(&log_dir)?;
    // An empty mount point often belongs to root. If data is required, its absence is the better explanation.
    if !config.require_data || log_dir.exists() {
        data_dir::check_owner(&*env.disk, &data_dir, &log_dir)?;
    }
    if !config.require_data {
        data_dir::create(&log_dir).map_err(|cause| {
            environment(&format!("the data directory {} cannot be created", data_dir.display()), &cause)
        })?;
    }
    data_dir::warn_if_open(&log_dir);
    // Only now, because it has the identity of the directory.
    config.tiered_storage = tiered_storage(settings)?;

    progress.send_replace("this node is checking its data directory".to_owned());
    let location = Box::pin(provenance::check(env, settings, &config)).await;
    let broker = Broker::start_with_progress(env.clone(), config, progress, opened)
        .await
        .map_err(|error| start_failed(&error, &data_dir))?;
    provenance::settle(env, &broker, &log_dir, location).await;
    Ok(broker)
}

fn start_failed(error: &StartError, data_dir: &std::path::Path) -> NodeError {
    match error {
        StartError::Conflict(_) | StartError::Secret(SecretError::TooShort) | StartError::Join(JoinError::NoSecret) => {
            NodeError::Config(one_line(&error.to_string()))
        }
        // The secret is the first file that a start reads.
        StartError::Secret(SecretError::Io(cause)) if cause.kind() == std::io::ErrorKind::PermissionDenied => {
            NodeError::Environment(format!("{error}. {}", data_dir::ownership_fix(data_dir)))
        }
        _ => NodeError::Environment(one_line(&error.to_string())),
    }
}

/// The broker's configuration from the keys in `given`.
fn broker_config(settings: &Settings, given: &BTreeMap<String, String>) -> Result<BrokerConfig, NodeError> {
    let log_dir = PathBuf::from(settings.get(keys::node::DATA_DIR)).join("log");
    let mut config = BrokerConfig::from_map(&log_dir, given).map_err(|errors| {
        let lines: Vec<String> = errors.iter().map(|error| format!("[broker] {error}")).collect();
        NodeError::Config(lines.join("\n"))
    })?;
    config.worker_topics = worker::topics(settings);
    config.worker_settings = capabilities::Capabilities::published(settings);
    config.security.jwks_client = Some(Arc::new(jwks::HttpJwksClient));
    Ok(config)
}

fn environment(what: &str, cause: &std::io::Error) -> NodeError {
    NodeError::Environment(one_line(&format!("{what}: {cause}")))
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("; ")
}

fn server_options(settings: &Settings) -> ServerOptions {
    let size = |key: Key<i64>| usize::try_from(settings.get(key)).unwrap_or(1).max(1);
    // If file descriptors are scarce, the log and its clients need most of them.
    let descriptors = usize::try_from(levada_env::process::open_files_limit()).unwrap_or(usize::MAX);
    ServerOptions {
        max_connections: size(keys::worker::REST_MAX_CONNECTIONS).min((descriptors / 16).max(8)),
        max_body_bytes: size(keys::worker::REST_MAX_REQUEST_BYTES),
        ..ServerOptions::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_broker_gets_a_client_for_jwks_urls() {
        let settings = Settings::resolve(&crate::config::all_keys(), &crate::config::Inputs::default()).unwrap();
        assert!(broker_config(&settings, &BTreeMap::new()).unwrap().security.jwks_client.is_some());
    }
}
