//! The broker's own configuration, typed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::broker_keys::{BROKER_KEYS, broker_key};
use super::key::{KeyDef, ValueError, nearest, parse_bool, split_list};
use super::listeners::{Endpoint, inter_broker_listener, parse_endpoints, parse_protocol_map};
use super::security::{SecurityConfig, SecurityProtocol, bare_key};
use super::tiered_storage::TieredStorage;

/// Longer durations are capped to this, so that adding them to the clock cannot overflow.
const FOREVER: Duration = Duration::from_secs(50 * 365 * 24 * 3600);

/// The minimum memory for requests: one of a typical size must fit.
const MIN_REQUEST_MEMORY: i64 = 1 << 20;

/// The broker's startup configuration. Build it with [`BrokerConfig::from_map`].
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    /// Directory of the log (`log.dirs`).
    pub log_dir: PathBuf,
    /// `node.id`.
    pub node_id: i32,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `replica.selector.class`: whether a leader sends consumers to a follower on their rack.
    pub selects_nearest_replica: bool,
    /// `listeners`; the first is the one that other nodes use, `inter.broker.listener.name`.
    pub listeners: Vec<Endpoint>,
    /// `advertised.listeners`; empty if the listeners themselves are advertised.
    pub advertised_listeners: Vec<Endpoint>,
    /// Authentication, encryption and authorization.
    pub security: SecurityConfig,
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `auto.partition.rebalance.enable`.
    pub auto_partition_rebalance: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `socket.request.max.bytes`.
    pub request_max_bytes: usize,
    /// `queued.max.request.bytes`.
    pub request_memory_bytes: usize,
    /// `max.requests.in.flight.per.connection`.
    pub max_in_flight: usize,
    /// `connections.max.idle.ms`.
    pub max_idle: Duration,
    /// `max.connections`.
    pub max_connections: usize,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: usize,
    /// `socket.listen.backlog.size`.
    pub listen_backlog: u32,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: i32,
    /// `fetch.memory.bytes`.
    pub fetch_memory_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_session_slots: usize,
    /// `max.request.partition.size.limit`.
    pub describe_partition_limit: i32,
    /// `tail.cache.bytes`.
    pub tail_cache_bytes: usize,
    /// `append.queue.bytes`.
    pub append_queue_bytes: usize,
    /// `log.cleaner.dedupe.buffer.size`.
    pub cleaner_bytes: usize,
    /// `log.syncfs.min.files`; 0 never syncs a file system as a whole.
    pub syncfs_min_files: usize,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration: Duration,
    /// `quorum.election.timeout.min.ms`.
    pub election_timeout_min: Duration,
    /// `quorum.election.timeout.max.ms`.
    pub election_timeout_max: Duration,
    /// How long a follower may be behind its leader and count as in sync.
    pub replica_lag_time: Duration,
    /// The maximum replication rate of out-of-sync partitions, in bytes per second.
    pub catch_up_rate: u64,
    /// `record.validation=full`.
    pub full_record_validation: bool,
    /// `group.initial.rebalance.delay.ms`.
    pub group_initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub group_min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub group_max_session_timeout: Duration,
    /// `group.max.size`.
    pub group_max_size: usize,
    /// `group.consumer.heartbeat.interval.ms`.
    pub group_consumer_heartbeat_interval: Duration,
    /// `group.consumer.max.size`.
    pub group_consumer_max_size: usize,
    /// `group.consumer.session.timeout.ms`.
    pub group_consumer_session_timeout: Duration,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    /// `offsets.topic.num.partitions`.
    pub offsets_topic_partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub offsets_topic_replication_factor: i16,
    /// `offsets.topic.segment.bytes`.
    pub offsets_topic_segment_bytes: i32,
    /// `transaction.max.timeout.ms`.
    pub transaction_max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub transactional_id_expiration: Duration,
    /// `transaction.state.log.num.partitions`.
    pub transactions_topic_partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub transactions_topic_replication_factor: i16,
    /// `transaction.state.log.segment.bytes`.
    pub transactions_topic_segment_bytes: i32,
    /// The topics in which this process's Connect worker keeps its state. The node sets this, not a broker key. Like
    /// internal topics, they may use the disk reserve, and neither they nor their records can be deleted.
    pub worker_topics: BTreeSet<String>,
    /// The settings that other workers on those topics have to share. The node sets this too.
    pub worker_settings: BTreeMap<String, String>,
    /// The `host:port` of a node in the cluster that this one belongs to or joins. Not set by a broker key.
    pub join: Option<String>,
    /// How many of the comma-separated nodes at `join` must be empty to found a cluster. `None` never founds one.
    pub initial_nodes: Option<usize>,
    /// The join secret, which replaces a stored one.
    pub join_secret: Option<String>,
    /// Another join secret that is accepted from other nodes, during a rotation.
    pub secondary_join_secret: Option<String>,
    /// Whether to fail at startup if there is no data. Not set by a broker key.
    pub require_data: bool,
    /// The object store for tiered topics. Not set by a broker key.
    pub tiered_storage: Option<TieredStorage>,
    values: BTreeMap<String, String>,
}

impl BrokerConfig {
    /// Builds the configuration from Kafka's keys. `log_dir` overrides the map's log directory. All errors are reported
    /// together.
    pub fn from_map(log_dir: &Path, values: &BTreeMap<String, String>) -> Result<Self, Vec<ValueError>> {
        let mut errors = check_all(values);
        let controllers: Vec<&str> = split_list(get_or_default(values, "controller.listener.names")).collect();
        let endpoints = |key: &str, errors: &mut Vec<ValueError>| {
            let mut endpoints = keep(errors, parse_endpoints(key, get_or_default(values, key)));
            endpoints.retain(|endpoint| !controllers.iter().any(|name| name.eq_ignore_ascii_case(&endpoint.name)));
            endpoints
        };
        let mut listeners = endpoints("listeners", &mut errors);
        if errors.is_empty() {
            let at = keep(&mut errors, inter_broker_listener(&listeners, |key| get_or_default(values, key)));
            if let Some(front) = listeners.get_mut(..=at) {
                front.rotate_right(1);
            }
        }
        let advertised = endpoints("advertised.listeners", &mut errors);
        let mut protocols = Vec::new();
        if errors.is_empty() {
            protocols = check_listeners(values, &listeners, &advertised, &mut errors);
            errors.extend(check_election_timeouts(&Values(values)));
        }
        let security = SecurityConfig::read(values, &protocols, &mut errors);
        if errors.is_empty() { Ok(Self::build(log_dir, values, listeners, advertised, security)) } else { Err(errors) }
    }

    fn build(
        log_dir: &Path,
        values: &BTreeMap<String, String>,
        listeners: Vec<Endpoint>,
        advertised_listeners: Vec<Endpoint>,
        security: SecurityConfig,
    ) -> Self {
        let v = Values(values);
        Self {
            log_dir: log_dir.to_owned(),
            node_id: v.int("node.id") as i32,
            rack: rack(values),
            selects_nearest_replica: selects_nearest_replica(values),
            listeners,
            advertised_listeners,
            security,
            auto_create_topics: v.flag("auto.create.topics.enable"),
            auto_partition_rebalance: v.flag("auto.partition.rebalance.enable"),
            delete_topics: v.flag("delete.topic.enable"),
            default_replication_factor: v.int("default.replication.factor") as i16,
            request_max_bytes: v.size("socket.request.max.bytes"),
            request_memory_bytes: v.size_or_default("queued.max.request.bytes"),
            max_in_flight: v.size("max.requests.in.flight.per.connection"),
            max_idle: if v.int("connections.max.idle.ms") > 0 { v.millis("connections.max.idle.ms") } else { FOREVER },
            max_connections: v.size("max.connections"),
            max_connections_per_ip: v.size("max.connections.per.ip"),
            listen_backlog: v.int("socket.listen.backlog.size") as u32,
            fetch_max_bytes: v.int("fetch.max.bytes") as i32,
            fetch_memory_bytes: v.size("fetch.memory.bytes"),
            fetch_session_slots: v.size("max.incremental.fetch.session.cache.slots"),
            describe_partition_limit: v.int("max.request.partition.size.limit") as i32,
            tail_cache_bytes: v.size("tail.cache.bytes"),
            append_queue_bytes: v.size("append.queue.bytes"),
            cleaner_bytes: v.size("log.cleaner.dedupe.buffer.size"),
            syncfs_min_files: v.size("log.syncfs.min.files"),
            retention_check_interval: v.millis("log.retention.check.interval.ms"),
            producer_id_expiration: v.millis("producer.id.expiration.ms"),
            election_timeout_min: v.millis("quorum.election.timeout.min.ms"),
            election_timeout_max: v.millis("quorum.election.timeout.max.ms"),
            replica_lag_time: v.millis("replica.lag.time.max.ms"),
            catch_up_rate: v.int("replica.catch.up.bytes.per.second") as u64,
            full_record_validation: get_or_default(values, "record.validation") == "full",
            group_initial_rebalance_delay: v.millis("group.initial.rebalance.delay.ms"),
            group_min_session_timeout: v.millis("group.min.session.timeout.ms"),
            group_max_session_timeout: v.millis("group.max.session.timeout.ms"),
            group_max_size: v.size("group.max.size"),
            group_consumer_heartbeat_interval: v.millis("group.consumer.heartbeat.interval.ms"),
            group_consumer_max_size: v.size("group.consumer.max.size"),
            group_consumer_session_timeout: v.millis("group.consumer.session.timeout.ms"),
            offset_metadata_max_bytes: v.size("offset.metadata.max.bytes"),
            offsets_retention: v.millis("offsets.retention.minutes") * 60_000,
            offsets_retention_check_interval: v.millis("offsets.retention.check.interval.ms"),
            offsets_topic_partitions: v.int("offsets.topic.num.partitions") as i32,
            offsets_topic_replication_factor: v.int("offsets.topic.replication.factor") as i16,
            offsets_topic_segment_bytes: v.int("offsets.topic.segment.bytes") as i32,
            transaction_max_timeout_ms: v.int("transaction.max.timeout.ms") as i32,
            transactional_id_expiration: v.millis("transactional.id.expiration.ms"),
            transactions_topic_partitions: v.int("transaction.state.log.num.partitions") as i32,
            transactions_topic_replication_factor: v.int("transaction.state.log.replication.factor") as i16,
            transactions_topic_segment_bytes: v.int("transaction.state.log.segment.bytes") as i32,
            worker_topics: BTreeSet::new(),
            worker_settings: BTreeMap::new(),
            join: None,
            initial_nodes: None,
            join_secret: None,
            secondary_join_secret: None,
            require_data: false,
            tiered_storage: None,
            values: values.clone(),
        }
    }

    /// The value given for `key` at start, if one was.
    pub fn given(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// All keys a broker knows, with type, default and documentation.
    pub fn keys() -> &'static [KeyDef] {
        BROKER_KEYS
    }
}

fn check_all(values: &BTreeMap<String, String>) -> Vec<ValueError> {
    let mut errors = Vec::new();
    for (key, value) in values {
        match broker_key(bare_key(key)) {
            Some(def) => errors.extend(def.check(value).err()),
            None => errors.push(ValueError::Unknown {
                key: key.clone(),
                nearest: nearest(key, BROKER_KEYS.iter().map(|def| def.name)),
            }),
        }
    }
    errors
}

fn check_election_timeouts(values: &Values<'_>) -> Option<ValueError> {
    let (min, max) = (values.int("quorum.election.timeout.min.ms"), values.int("quorum.election.timeout.max.ms"));
    (min > max).then(|| ValueError::Conflict {
        text: format!(
            "quorum.election.timeout.min.ms is {min}, above quorum.election.timeout.max.ms ({max}); raise the maximum"
        ),
    })
}

fn keep<T: Default>(errors: &mut Vec<ValueError>, result: Result<T, ValueError>) -> T {
    result.unwrap_or_else(|error| {
        errors.push(error);
        T::default()
    })
}

fn check_listeners(
    values: &BTreeMap<String, String>,
    listeners: &[Endpoint],
    advertised: &[Endpoint],
    errors: &mut Vec<ValueError>,
) -> Vec<(Arc<str>, SecurityProtocol)> {
    let key = "listener.security.protocol.map";
    let protocols = keep(errors, parse_protocol_map(key, get_or_default(values, key)));
    let mut conflict = |text: String| errors.push(ValueError::Conflict { text });
    if listeners.is_empty() {
        conflict("listeners is empty; give at least one NAME://HOST:PORT".to_owned());
    }
    let mut found = Vec::new();
    for listener in listeners {
        let protocol = protocols.get(&*listener.name);
        match protocol.map(|name| SecurityProtocol::from_name(name).ok_or(name)) {
            Some(Ok(protocol)) => found.push((listener.name.clone(), protocol)),
            Some(Err(other)) => conflict(format!(
                "listener {} uses {other}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                listener.name
            )),
            None => conflict(format!("listener {} has no entry in {key}; add {0}:PLAINTEXT", listener.name)),
        }
    }
    for endpoint in advertised {
        if !listeners.iter().any(|listener| listener.name == endpoint.name) {
            conflict(format!("advertised.listeners names {}, which listeners does not have", endpoint.name));
        }
        if matches!(endpoint.host.as_str(), "" | "0.0.0.0" | "::") {
            conflict(format!("advertised.listeners has {endpoint}, an address no client can reach; give a host"));
        }
    }
    found
}

/// An empty value means no rack. It usually comes from a variable or label that is not set.
fn rack(values: &BTreeMap<String, String>) -> Option<String> {
    let rack = values.get("broker.rack")?.trim();
    if rack.is_empty() {
        tracing::warn!("broker.rack is empty, so this node has no rack");
        return None;
    }
    Some(rack.to_owned())
}

/// An unknown class is not rejected, because earlier releases accepted any value.
fn selects_nearest_replica(values: &BTreeMap<String, String>) -> bool {
    let class = get_or_default(values, "replica.selector.class").trim();
    if !class.is_empty() && class != super::broker_keys::RACK_AWARE_SELECTOR {
        tracing::warn!(
            class,
            "replica.selector.class names a class that Levada does not run; replicas are selected by client.rack. Leave the \
             value empty to read from leaders only"
        );
    }
    !class.is_empty()
}

fn get_or_default<'a>(values: &'a BTreeMap<String, String>, key: &str) -> &'a str {
    match values.get(key) {
        Some(value) => value,
        None => broker_key(key).and_then(|def| def.default).unwrap_or_default(),
    }
}

/// Reads values that were already checked, so a parse failure falls back to the default.
struct Values<'a>(&'a BTreeMap<String, String>);

impl Values<'_> {
    fn int(&self, key: &str) -> i64 {
        get_or_default(self.0, key).trim().parse().unwrap_or_default()
    }

    fn size(&self, key: &str) -> usize {
        usize::try_from(self.int(key)).unwrap_or(usize::MAX)
    }

    /// The size, at least [`MIN_REQUEST_MEMORY`], or the default if it is negative.
    fn size_or_default(&self, key: &str) -> usize {
        let given = self.int(key);
        let default = || broker_key(key).and_then(|def| def.default).and_then(|text| text.parse().ok());
        let size = if given < 0 { default().unwrap_or(MIN_REQUEST_MEMORY) } else { given };
        usize::try_from(size.max(MIN_REQUEST_MEMORY)).unwrap_or(usize::MAX)
    }

    fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.int(key)).unwrap_or(0)).min(FOREVER)
    }

    fn flag(&self, key: &str) -> bool {
        parse_bool(get_or_default(self.0, key)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(pairs: &[(&str, &str)]) -> Result<BrokerConfig, Vec<ValueError>> {
        let map = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        BrokerConfig::from_map(Path::new("/data"), &map)
    }

    #[test]
    fn reports_all_invalid_keys_with_suggestions() {
        let errors = from(&[("num.partition", "3"), ("node.id", "x"), ("listeners", "nonsense")]).unwrap_err();
        let text: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(errors.len(), 3, "{text:?}");
        assert!(text.iter().any(|t| t.contains("did you mean \"num.partitions\"")), "{text:?}");
        assert!(text.iter().any(|t| t.contains("node.id")), "{text:?}");
    }

    #[test]
    fn defaults_are_those_of_the_table() {
        let config = from(&[]).unwrap();
        assert_eq!(config.request_max_bytes, 104_857_600);
        assert_eq!(config.offsets_retention, Duration::from_secs(7 * 24 * 3600));
        assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
        assert!(config.auto_create_topics);
    }

    #[test]
    fn the_longest_time_can_be_added_to_the_clock() {
        let config = from(&[("connections.max.idle.ms", "9223372036854775807")]).unwrap();
        assert!(std::time::Instant::now().checked_add(config.max_idle).is_some());
    }

    #[test]
    fn the_listener_of_other_nodes_is_the_first() {
        let names = |inter_broker: &str| {
            let listeners = ("listeners", "A://:1,B://:2,C://:3");
            let map = ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT");
            let config = from(&[listeners, map, ("inter.broker.listener.name", inter_broker)]).unwrap();
            config.listeners.iter().map(|listener| listener.name.to_string()).collect::<String>()
        };
        assert_eq!((&*names("c"), &*names("A"), &*names("elsewhere")), ("CAB", "ABC", "ABC"));
    }

    #[test]
    fn nodes_use_the_protocol_that_was_asked_for_or_do_not_start() {
        let first = |name: &str, protocol: &str| {
            let mut keys = vec![
                ("listeners", "PLAINTEXT://:1,INSIDE://:2,SSL://:3,LOGIN://:4"),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INSIDE:SSL,SSL:SSL,LOGIN:SASL_SSL"),
                ("ssl.keystore.location", "node.pem"),
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("inter.broker.listener.name", name),
                ("security.inter.broker.protocol", protocol),
            ];
            keys.retain(|(_, value)| !value.is_empty());
            from(&keys).map_or_else(|errors| errors[0].to_string(), |config| config.listeners[0].name.to_string())
        };
        for (name, protocol, listener) in
            [("", "", "PLAINTEXT"), ("", "SSL", "SSL"), ("", "SASL_SSL", "LOGIN"), ("inside", "SSL", "INSIDE")]
        {
            assert_eq!(first(name, protocol), listener);
        }
        for (name, protocol, remedy) in [
            ("", "SASL_PLAINTEXT", "add SASL_PLAINTEXT://HOST:PORT"),
            ("PLAINTEXT", "SSL", "remove one of the two keys"),
            ("INSDIE", "", "is not encrypted"),
            ("", "TLS", "expected one of"),
        ] {
            let rejection = first(name, protocol);
            assert!(rejection.contains(remedy), "{rejection}");
        }
    }

    #[test]
    fn listeners_of_controllers_are_not_opened() {
        let config = from(&[
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("advertised.listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ])
        .unwrap();
        assert_eq!((config.listeners.len(), config.advertised_listeners.len()), (1, 1));
    }

    #[test]
    fn empty_values_turn_the_rack_and_the_replica_selector_off() {
        let read = |pairs| from(pairs).map(|config| (config.rack, config.selects_nearest_replica)).unwrap();
        assert_eq!(read(&[("broker.rack", " a\n")]), (Some("a".to_owned()), true));
        assert_eq!(read(&[("broker.rack", ""), ("replica.selector.class", "")]), (None, false));
    }

    #[test]
    fn minus_one_selects_the_default() {
        let config = from(&[("queued.max.request.bytes", "-1"), ("connections.max.idle.ms", "-1")]).unwrap();
        assert_eq!((config.request_memory_bytes, config.max_idle), (67_108_864, FOREVER));
    }

    #[test]
    fn rejects_invalid_listeners() {
        assert!(from(&[("listeners", "SSL://127.0.0.1:9092")]).is_err());
        assert!(from(&[("listeners", "INSIDE://127.0.0.1:9092")]).is_err());
        assert!(from(&[("advertised.listeners", "OTHER://host:1")]).is_err());
        assert!(from(&[("advertised.listeners", "PLAINTEXT://0.0.0.0:1")]).is_err());
        assert!(from(&[("listeners", "C://:9093"), ("controller.listener.names", "C")]).is_err());
        let map = ("listener.security.protocol.map", "INSIDE:PLAINTEXT");
        assert!(from(&[("listeners", "INSIDE://127.0.0.1:9092"), map]).is_ok());
    }
}
