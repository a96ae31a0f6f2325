//! Converts `[worker]` to the worker's options.

use super::{
    NodeError,
    capabilities::Capabilities,
    local_files::{NodeFiles, ProviderReader},
};
use crate::config::{Key as SettingKey, Prefix, Settings, Text, keys};
use levada_bus::Bus;
use levada_connect::{
    config_provider::{ProviderJars, Providers},
    plugin::Loader,
    store::TopicSpec,
    task::TaskTimes,
    validate::{Converters, EndpointVariables, Policy, Restrictions, USUAL_CONFIG_TOPIC},
    worker::{ClientDefaults, ConverterDefaults, RestartPolicy, WorkerOptions},
};
use levada_connector_api::{
    Config, ConfigDef,
    config::{Check, Importance, Key, Type},
};
use std::collections::BTreeSet;

use levada_env::Env;
use std::sync::Arc;

/// The keys that configure one of the worker's internal topics.
#[derive(Clone, Copy)]
struct TopicKeys {
    name: SettingKey<Text>,
    replication_factor: SettingKey<Option<i64>>,
}

const CONFIG_TOPIC: TopicKeys = TopicKeys {
    name: keys::worker::CONFIG_STORAGE_TOPIC,
    replication_factor: keys::worker::CONFIG_STORAGE_REPLICATION_FACTOR,
};
const OFFSET_TOPIC: TopicKeys = TopicKeys {
    name: keys::worker::OFFSET_STORAGE_TOPIC,
    replication_factor: keys::worker::OFFSET_STORAGE_REPLICATION_FACTOR,
};
const STATUS_TOPIC: TopicKeys = TopicKeys {
    name: keys::worker::STATUS_STORAGE_TOPIC,
    replication_factor: keys::worker::STATUS_STORAGE_REPLICATION_FACTOR,
};

/// The worker's options; `worker_id` is the advertised REST address. `bus` may give effect to further client settings.
pub(super) fn options(
    env: &Env,
    settings: &Settings,
    worker_id: String,
    providers: Providers,
    bus: Option<&dyn Bus>,
    defaults: Capabilities,
) -> Result<WorkerOptions, NodeError> {
    let expiration = settings.get(keys::broker::TRANSACTIONAL_ID_EXPIRATION_MS);
    let times = TaskTimes::default();
    let Capabilities { has_registry, exactly_once_sources } = defaults.with_settings(settings);
    Ok(WorkerOptions {
        worker_id,
        cluster: levada_connector_api::cluster::Cluster::default(),
        identify_storage: levada_connector_support::identify_storage,
        providers,
        clients: clients(settings, bus)?,
        key_converter: converter_defaults(settings, keys::worker::KEY_CONVERTER, keys::worker::KEY_CONVERTER_PREFIX),
        value_converter: converter_defaults(
            settings,
            keys::worker::VALUE_CONVERTER,
            keys::worker::VALUE_CONVERTER_PREFIX,
        ),
        header_converter: converter_defaults(
            settings,
            keys::worker::HEADER_CONVERTER,
            keys::worker::HEADER_CONVERTER_PREFIX,
        ),
        times: TaskTimes {
            offset_flush_interval: settings.get(keys::worker::OFFSET_FLUSH_INTERVAL_MS),
            offset_flush_timeout: settings.get(keys::worker::OFFSET_FLUSH_TIMEOUT_MS),
            call_timeout: settings.get(keys::worker::TASK_CALL_TIMEOUT_MS),
            transactional_id_expiration: expiration.unwrap_or(times.transactional_id_expiration),
            ..times
        },
        call_timeout: settings.get(keys::worker::PLUGIN_CALL_TIMEOUT_MS),
        graceful_timeout: settings.get(keys::worker::TASK_SHUTDOWN_GRACEFUL_TIMEOUT_MS),
        config_topic: topic(settings, CONFIG_TOPIC, 1, true),
        offset_topic: topic(
            settings,
            OFFSET_TOPIC,
            partitions(settings, keys::worker::OFFSET_STORAGE_PARTITIONS),
            false,
        ),
        status_topic: topic(
            settings,
            STATUS_TOPIC,
            partitions(settings, keys::worker::STATUS_STORAGE_PARTITIONS),
            false,
        ),
        policy: Policy {
            client_override: settings.get(keys::worker::CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY).to_owned(),
            topic_creation: settings.get(keys::worker::TOPIC_CREATION_ENABLE),
            exactly_once_sources,
            worker_group: settings.get(keys::worker::GROUP_ID).to_owned(),
            restrictions: restrictions(env, settings),
            endpoint_variables: EndpointVariables::read(levada_env::process::variable),
            is_offline: false,
            has_registry,
            formats: levada_connect::preset::KeptFormats::default(),
        },
        restart: restart_policy(settings),
        topic_tracking: settings.get(keys::worker::TOPIC_TRACKING_ENABLE),
        holds: Arc::default(),
    })
}

fn restrictions(env: &Env, settings: &Settings) -> Restrictions {
    let name = |topic: TopicKeys| settings.get(topic.name).to_owned();
    Restrictions {
        disabled_classes: settings.get(keys::worker::CONNECTOR_CLASSES_DISABLED),
        tasks_max_limit: usize::try_from(settings.get(keys::worker::TASKS_MAX_LIMIT)).unwrap_or(1),
        files: Some(Arc::new(NodeFiles::new(env, settings))),
        config_topics: vec![name(CONFIG_TOPIC), USUAL_CONFIG_TOPIC.to_owned()],
        state_topics: vec![name(OFFSET_TOPIC), name(STATUS_TOPIC)],
    }
}

/// Defaults of the connectors' clients.
fn clients(settings: &Settings, bus: Option<&dyn Bus>) -> Result<ClientDefaults, NodeError> {
    let below = |client: SettingKey<Prefix>| {
        settings.below(client).into_iter().map(move |(key, value)| (format!("{}{key}", client.name), value))
    };
    let keys = [keys::worker::CONSUMER_PREFIX, keys::worker::PRODUCER_PREFIX, keys::worker::ADMIN_PREFIX]
        .into_iter()
        .flat_map(below);
    // The prefix itself is a key without a value.
    let keys = keys.filter(|(key, _)| !key.ends_with('.'));
    let (defaults, mut ignored) =
        ClientDefaults::from_worker(keys).map_err(|error| NodeError::Config(format!("worker.{error}")))?;
    ignored.retain(|key| !bus.is_some_and(|bus| bus.uses_key(key)));
    if !ignored.is_empty() {
        let keys = ignored.join(", ");
        tracing::warn!(keys, "client settings of the worker that have no effect here");
    }
    Ok(defaults)
}

/// The worker's config providers, over this node's environment, disk and jars.
pub(super) fn providers(env: &Env, settings: &Settings, loader: &Loader) -> Result<Providers, NodeError> {
    let below = settings.below(keys::worker::CONFIG_PROVIDERS_PREFIX).into_iter();
    let mut config: Config = below.map(|(key, value)| (format!("config.providers.{key}"), value)).collect();
    config.insert("config.providers".to_owned(), settings.get(keys::worker::CONFIG_PROVIDERS).join(","));
    let reader = Arc::new(ProviderReader::new(env, settings));
    let jars: Arc<dyn ProviderJars> = loader.config_providers().clone();
    Providers::from_worker(&config, reader, &jars).map_err(|error| NodeError::Config(format!("worker.{error}")))
}

fn converter_defaults(settings: &Settings, class: SettingKey<Text>, prefix: SettingKey<Prefix>) -> ConverterDefaults {
    ConverterDefaults { class: settings.get(class).to_owned(), config: settings.below(prefix).into_iter().collect() }
}

fn partitions(settings: &Settings, key: SettingKey<i64>) -> i32 {
    i32::try_from(settings.get(key)).unwrap_or(1).max(1)
}

/// The topics in which the worker keeps its state.
pub(super) fn topics(settings: &Settings) -> BTreeSet<String> {
    [CONFIG_TOPIC, OFFSET_TOPIC, STATUS_TOPIC].map(|keys| settings.get(keys.name).to_owned()).into()
}

fn topic(settings: &Settings, keys: TopicKeys, partitions: i32, exact_partitions: bool) -> TopicSpec {
    // `default_replication_factor` replaces an unset factor once the cluster is known.
    let factor = settings.get(keys.replication_factor).unwrap_or_default();
    TopicSpec {
        name: settings.get(keys.name).to_owned(),
        partitions,
        replication_factor: i16::try_from(factor).unwrap_or(1),
        exact_partitions,
    }
}

/// Gives `factor` to each of the worker's topics whose replication factor the user has not set.
pub(super) fn default_replication_factor(options: &mut WorkerOptions, settings: &Settings, factor: i16) {
    let WorkerOptions { config_topic, offset_topic, status_topic, .. } = options;
    for (keys, topic) in [(CONFIG_TOPIC, config_topic), (OFFSET_TOPIC, offset_topic), (STATUS_TOPIC, status_topic)] {
        if settings.get(keys.replication_factor).is_none() {
            topic.replication_factor = factor;
        }
    }
}

fn restart_policy(settings: &Settings) -> RestartPolicy {
    if settings.get(keys::worker::RESTART_POLICY) == "none" {
        return RestartPolicy::Never;
    }
    let initial = settings.get(keys::worker::RESTART_BACKOFF_INITIAL_MS);
    RestartPolicy::Retry { initial, max: settings.get(keys::worker::RESTART_BACKOFF_MAX_MS).max(initial) }
}

/// The headers of every REST response, from `response.http.headers.config` and `access.control.*`.
pub(super) fn headers(settings: &Settings) -> Result<Vec<(String, String)>, NodeError> {
    let mut headers = Vec::new();
    for rule in settings.get(keys::worker::RESPONSE_HTTP_HEADERS_CONFIG) {
        let parsed = rule.split_once(' ').and_then(|(action, header)| {
            let (name, value) = header.split_once(':')?;
            let known = ["add", "set"].iter().any(|known| action.eq_ignore_ascii_case(known));
            known.then(|| (name.trim().to_owned(), value.trim().to_owned()))
        });
        headers.push(parsed.ok_or_else(|| {
            NodeError::Config(format!(
                "worker.response.http.headers.config = `{rule}` must be a list of `add NAME: VALUE` or `set NAME: VALUE`"
            ))
        })?);
    }
    for (key, name) in [
        (keys::worker::ACCESS_CONTROL_ALLOW_ORIGIN, "access-control-allow-origin"),
        (keys::worker::ACCESS_CONTROL_ALLOW_METHODS, "access-control-allow-methods"),
    ] {
        headers.extend(settings.get(key).map(|value| (name.to_owned(), value.to_owned())));
    }
    Ok(headers)
}

/// The converters that are compiled in.
pub(super) struct ConverterCatalog;

impl Converters for ConverterCatalog {
    fn converter(&self, class: &str) -> Option<ConfigDef> {
        let known = levada_converters::converters().into_iter().filter(|info| info.converter);
        known.map(|info| info.class).find(|known| names(class, known)).map(definition)
    }

    fn header_converter(&self, class: &str) -> Option<ConfigDef> {
        let known = levada_converters::converters().into_iter().filter(|info| info.header_converter);
        known.map(|info| info.class).find(|known| names(class, known)).map(definition)
    }

    fn list(&self) -> Vec<(String, &'static str)> {
        let all = levada_converters::converters();
        let of = |class: &str, kind| (class.to_owned(), kind);
        let converters = all.iter().filter(|info| info.converter).map(|info| of(info.class, "converter"));
        let headers = all.iter().filter(|info| info.header_converter).map(|info| of(info.class, "header_converter"));
        converters.chain(headers).collect()
    }
}

fn names(name: &str, class: &str) -> bool {
    let simple = class.rsplit('.').next().unwrap_or(class);
    name == class || name == simple
}

/// The keys of a converter.
fn definition(class: &str) -> ConfigDef {
    if let Some(definition) = levada_converters::schema_definition(class) {
        return definition;
    }
    let key = |name: &str, kind, default: &str, check, doc: &str| Key {
        default: Some(default.to_owned()),
        check,
        ..Key::new(name, kind, Importance::Low, doc)
    };
    let keys = if class.ends_with(".JsonConverter") {
        let formats = Check::OneOf(vec!["BASE64".to_owned(), "NUMERIC".to_owned()]);
        vec![
            key("schemas.enable", Type::Boolean, "true", Check::Any, "Whether values travel with their schema."),
            key("schemas.cache.size", Type::Int, "1000", Check::Any, "Schemas kept in memory."),
            key("decimal.format", Type::String, "BASE64", formats, "How decimals are written."),
            key("replace.null.with.default", Type::Boolean, "false", Check::Any, "Whether null becomes the default."),
            key("exact.numbers", Type::Boolean, "false", Check::Any, "Whether a plain number keeps all its digits."),
        ]
    } else if class.ends_with(".StringConverter") {
        let check = Check::Custom(known_encoding);
        vec![key("converter.encoding", Type::String, "UTF-8", check, "Character encoding of the bytes.")]
    } else {
        Vec::new()
    };
    ConfigDef { keys, ..ConfigDef::default() }
}

fn known_encoding(encoding: &str) -> Result<(), String> {
    let config: Config = [("converter.encoding".to_owned(), encoding.to_owned())].into();
    let class = "org.apache.kafka.connect.storage.StringConverter";
    levada_converters::create(class, false, &config).map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converters_are_known_by_full_and_simple_name_with_their_keys() {
        let keys = |class: &str| {
            let def = ConverterCatalog.converter(class);
            def.map(|def| def.keys.into_iter().map(|key| key.name).collect::<Vec<_>>())
        };
        assert!(keys("org.apache.kafka.connect.json.JsonConverter").unwrap().contains(&"schemas.enable".to_owned()));
        assert_eq!(keys("StringConverter").unwrap(), ["converter.encoding"]);
        assert!(keys("io.confluent.connect.avro.AvroConverter").unwrap().contains(&"schema.registry.url".to_owned()));
        assert_eq!(keys("SimpleHeaderConverter"), None);
        assert!(ConverterCatalog.header_converter("SimpleHeaderConverter").is_some());
        assert!(known_encoding("ISO-8859-1").is_ok() && known_encoding("KLINGON").is_err());
    }

    #[test]
    fn the_state_topics_are_those_of_the_configuration() {
        let mut settings = Settings::default();
        for (keys, name) in [(CONFIG_TOPIC, "a"), (OFFSET_TOPIC, "b"), (STATUS_TOPIC, "c")] {
            settings = settings.with(keys.name, name);
        }
        assert_eq!(topics(&settings).into_iter().collect::<Vec<_>>(), ["a", "b", "c"]);
    }

    #[test]
    fn response_headers_are_read() {
        let mut settings = Settings::default();
        assert_eq!(headers(&settings), Ok(Vec::new()));
        settings = settings.with(keys::worker::RESPONSE_HTTP_HEADERS_CONFIG, "add X-A: b, set C: d");
        let pairs = headers(&settings).unwrap();
        assert_eq!(pairs, [("X-A".to_owned(), "b".to_owned()), ("C".to_owned(), "d".to_owned())]);
        settings = settings.with(keys::worker::RESPONSE_HTTP_HEADERS_CONFIG, "nonsense");
        assert!(matches!(headers(&settings), Err(NodeError::Config(_))));
    }
}
