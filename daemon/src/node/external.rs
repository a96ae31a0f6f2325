//! Uses an external Kafka cluster as the worker's log: detects that from the settings, and makes the first connection.

use super::{NodeError, capabilities::Capabilities, log::Log};
use crate::config::{Settings, Source, Table, external_servers, keys};
use levada_bus::{
    Bus,
    external::{ClientKeys, Security, SettingsError},
    native::Transports,
};
use levada_client::{Admin, Cluster, call};
use levada_env::{
    Env,
    time::{self, Duration, Instant},
};
use levada_kafka_wire::messages::{
    ListGroupsRequest,
    metadata::{MetadataRequest, MetadataResponse},
};
use std::{io::ErrorKind, path::Path, sync::Arc};

/// How long a starting worker waits for the cluster, which may be starting too.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(2);
/// How long a starting worker waits for the list of groups.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The `HOST:PORT` addresses of the external cluster; `None` where this node runs a broker.
pub(super) fn servers(env: &Env, settings: &Settings) -> Option<Vec<String>> {
    let servers = external_servers(settings)?;
    let Some(reason) = reason_for_a_broker(env, settings) else { return Some(servers) };
    tracing::warn!("worker.bootstrap.servers has no effect, and the worker uses the broker of this process: {reason}");
    None
}

/// Why the node must run a broker. A worker setting must not make a node's topics unavailable.
fn reason_for_a_broker(env: &Env, settings: &Settings) -> Option<&'static str> {
    let holds_log = match env.disk.read_dir(&Path::new(settings.get(keys::node::DATA_DIR)).join("log")) {
        Ok(entries) => !entries.is_empty(),
        Err(error) => error.kind() != ErrorKind::NotFound,
    };
    if holds_log {
        Some("node.data.dir already holds a log. Name an empty directory to run a worker without a broker")
    } else if settings.get(keys::node::JOIN).is_some() {
        Some("node.join is set")
    } else {
        (settings.get(keys::node::REQUIRE_DATA) != "false").then_some("node.require.data is set")
    }
}

/// Connects with the worker's `security.protocol`, `sasl.*` and `ssl.*`.
pub(super) async fn connect(env: &Env, settings: &Settings, servers: &[String]) -> Result<Log, NodeError> {
    let wrong = |error| NodeError::Config(format!("worker.{error}"));
    let keys = ClientKeys::below("", settings.table(Table::Worker));
    warn_of_custom_handlers(settings);

    #[cfg(feature = "s3")]
    let signer = Some(Arc::new(super::cloud_identity::MskCluster(servers.to_vec())) as _);
    #[cfg(not(feature = "s3"))]
    let signer = None;
    let security = Security::from_keys(&keys, env, signer).map_err(wrong)?;
    let dial = security.dial(tokio::runtime::Handle::current());
    let cluster = Cluster::with_dialer(servers, Arc::clone(&dial), "connect-worker");
    let all = cluster.clone();
    let transports: Transports = Arc::new(move |client_id: &str| Arc::new(all.for_client(client_id)));
    let bus = bus(env, servers, keys, security, &transports).map_err(wrong)?;
    let addresses = servers.join(",");
    let metadata = first_metadata(&cluster, &addresses).await?;
    reject_topics_of_another_group(&cluster, &*bus, settings).await?;
    let defaults = Capabilities::discover(&Admin::new(Arc::new(cluster), START_TIMEOUT), settings).await?;
    Ok(Log {
        broker: None,
        bus,
        transports,
        dial,
        cluster_id: metadata.cluster_id.unwrap_or_default(),
        replication_factor: metadata.brokers.len().clamp(1, 3) as i16,
        defaults,
        addresses: format!("{addresses} (external)"),
    })
}

fn warn_of_custom_handlers(settings: &Settings) {
    let is_built_in = |class: &str| {
        class.is_empty() || class.starts_with("software.amazon.msk.") || class.starts_with("org.apache.kafka.")
    };

    for key in [keys::worker::SASL_LOGIN_CALLBACK_HANDLER_CLASS, keys::worker::SASL_CLIENT_CALLBACK_HANDLER_CLASS] {
        if settings.get(key).is_some_and(|class| !is_built_in(class)) {
            tracing::warn!("worker.{} has no effect: it is a Java class and is not loaded", key.name);
        }
    }
}

/// Rejects a worker that would share its internal topics with another worker group, because both groups would run all
/// connectors. This can happen by default: the default topics match Apache Kafka's sample file, but the default
/// `group.id` does not. The check is skipped if the cluster does not list its groups.
async fn reject_topics_of_another_group(
    cluster: &Cluster,
    bus: &dyn Bus,
    settings: &Settings,
) -> Result<(), NodeError> {
    if settings.source(keys::worker::GROUP_ID) != Source::Default {
        return Ok(());
    }
    let Ok(listed) = call(cluster, ListGroupsRequest::default(), LIST_TIMEOUT).await else { return Ok(()) };
    let groups: Vec<&str> = listed
        .groups
        .iter()
        .filter(|group| group.protocol_type == "connect")
        .map(|group| group.group_id.as_str())
        .collect();
    let own = settings.get(keys::worker::GROUP_ID);
    let topic = settings.get(keys::worker::CONFIG_STORAGE_TOPIC);
    if groups.is_empty() || groups.contains(&own) {
        return Ok(());
    }
    let Ok(Some(_)) = bus.describe_topic(topic, &["cleanup.policy"]).await else { return Ok(()) };
    Err(NodeError::Config(format!(
        "the topic {topic} may belong to the workers of another group ({}), and this worker would run their connectors \
         a second time. To take over from them, set worker.group.id to their group. To run beside them, give \
         worker.config.storage.topic, worker.offset.storage.topic and worker.status.storage.topic names of their own. \
         If the topic is this worker's own, set worker.group.id={own}",
        groups.join(", ")
    )))
}

/// The bus over librdkafka. The error begins with a key of the worker.
#[cfg(feature = "rdkafka")]
fn bus(
    env: &Env,
    servers: &[String],
    keys: ClientKeys,
    security: Security,
    _: &Transports,
) -> Result<Arc<dyn Bus>, SettingsError> {
    use levada_bus::rdkafka::{LEVADA_CLIENT_ONLY, RdkafkaBus};
    for key in LEVADA_CLIENT_ONLY.iter().filter(|key| security.client.tls.is_some() && keys.given(key).is_some()) {
        tracing::warn!("worker.{key} has no effect on the connections of librdkafka, which use OpenSSL's defaults");
    }
    Ok(Arc::new(RdkafkaBus::new(env, servers, keys, security)?))
}

/// The bus over `levada-client`, on which all tasks use the worker's credentials.
#[cfg(not(feature = "rdkafka"))]
#[expect(clippy::unnecessary_wraps, reason = "the same signature as with the feature")]
fn bus(
    env: &Env,
    _: &[String],
    _: ClientKeys,
    _: Security,
    transports: &Transports,
) -> Result<Arc<dyn Bus>, SettingsError> {
    use levada_bus::native::NativeBus;
    Ok(Arc::new(NativeBus::new(transports.clone(), tokio::runtime::Handle::current(), env.clock.clone())))
}

async fn first_metadata(cluster: &Cluster, addresses: &str) -> Result<MetadataResponse, NodeError> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        match call(cluster, request, START_TIMEOUT).await {
            Ok(response) => return Ok(response),
            Err(error) if error.is_retriable() && Instant::now() < deadline => {
                tracing::warn!(%error, "no broker of worker.bootstrap.servers responds; retrying");
                time::sleep(RETRY).await;
            }
            Err(error) => {
                return Err(NodeError::Environment(format!(
                    "worker.bootstrap.servers = `{addresses}` can't be used: {error}. Check the addresses, \
                     worker.security.protocol and worker.sasl.jaas.config"
                )));
            }
        }
    }
}
