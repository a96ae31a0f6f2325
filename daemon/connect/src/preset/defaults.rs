//! The defaults of the preset: the connector's share, and then the worker's.

use crate::plugin::{Factory, Placement, Plugin};
use levada_connector_api::{Config, ConnectorKind};
use std::time::Duration;

/// The key that selects a preset.
pub(crate) const KEY: &str = "preset";
/// The longest time between offset commits of a task that has no interval of its own.
pub(crate) const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

pub(super) const AVRO: &str = "io.confluent.connect.avro.AvroConverter";
pub(super) const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
pub(super) const JSON_SCHEMA: &str = "io.confluent.connect.json.JsonSchemaConverter";
pub(super) const HEADERS: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";

type Entries = &'static [(&'static str, &'static str)];

const SOURCE: Entries = &[
    ("exactly.once.support", "required"),
    ("producer.override.compression.type", "zstd"),
    ("producer.override.compression.zstd.level", "1"),
];
/// One partition orders truncations and reloads. Compaction would reject announcements, which have no key.
const TOPICS: Entries = &[
    ("topic.creation.default.partitions", "1"),
    ("topic.creation.default.replication.factor", "-1"),
    ("topic.creation.default.cleanup.policy", "delete"),
    ("topic.creation.default.max.message.bytes", "100000000"),
];
const SINK: Entries = &[
    ("consumer.override.isolation.level", "read_committed"),
    ("consumer.override.auto.offset.reset", "earliest"),
    ("consumer.override.metadata.max.age.ms", "2000"),
];

/// Whether a configuration selects `preset=mirror`. The value never comes from a config provider.
pub(crate) fn is_mirror(config: &Config) -> bool {
    is(config, KEY, "mirror")
}

/// Whether `key` has this value, ignoring case and surrounding spaces.
pub(crate) fn is(config: &Config, key: &str, value: &str) -> bool {
    config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(value))
}

/// Whether the connector with this configuration can supply its defaults. No plugin interface has a call for them.
pub(super) fn is_built_in(plugin: &Plugin, config: &Config) -> bool {
    plugin.placement.for_connector(config) == Placement::Static
}

/// The converter among `classes` that `key` names.
pub(super) fn converter(config: &Config, key: &str, classes: &[&'static str]) -> Option<&'static str> {
    levada_converters::full_name(config.get(key)?.trim()).filter(|class| classes.contains(class))
}

/// The properties of a worker that the defaults depend on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Presets {
    /// Whether the built-in schema registry runs.
    pub has_registry: bool,
    /// `topic.creation.enable`.
    pub creates_topics: bool,
}

impl Presets {
    /// Adds the defaults of the configuration's preset, if it has one. Explicit keys win. Only built-in code runs.
    pub fn apply(self, plugin: &Plugin, mut config: Config) -> Config {
        if !is_mirror(&config) || !is_built_in(plugin, &config) {
            return config;
        }
        let own = match &plugin.factory {
            Factory::Source(create) => create().map(|connector| connector.preset_defaults(&config)),
            Factory::Sink(create) => create().map(|connector| connector.preset_defaults(&config)),
        };
        for (key, value) in own.unwrap_or_default() {
            config.entry(key).or_insert(value);
        }
        let is_source = plugin.info.kind == ConnectorKind::Source;
        for key in ["key.converter", "value.converter"] {
            self.add_converter(&mut config, key, is_source);
        }
        add(&mut config, "", &[("header.converter", HEADERS)]);
        keep_truncations(&mut config);
        add(&mut config, "", if is_source { SOURCE } else { SINK });
        if is_source && self.creates_topics {
            add(&mut config, "", TOPICS);
        }
        config
    }

    /// Adds a converter that carries schemas, and the keys with which it keeps a null apart from a column's default.
    fn add_converter(self, config: &mut Config, key: &str, is_source: bool) {
        let prefix = format!("{key}.");
        let has_registry = self.has_registry || config.contains_key(&format!("{prefix}schema.registry.url"));
        add(config, "", &[(key, if has_registry { AVRO } else { JSON })]);
        let Some(class) = converter(config, key, &[AVRO, JSON, JSON_SCHEMA]) else { return };
        if class == JSON {
            return add(config, &prefix, &[("schemas.enable", "true"), ("replace.null.with.default", "false")]);
        }
        add(config, &prefix, &[("ignore.default.for.nullables", "true")]);
        if is_source {
            add(config, &prefix, &[("relax.compatibility", "true")]);
        }
    }
}

/// Makes each transform that flattens change events pass truncations on. Otherwise the copy would keep the old rows.
fn keep_truncations(config: &mut Config) {
    let aliases = config.get("transforms").cloned().unwrap_or_default();
    for prefix in aliases.split(',').map(|alias| format!("transforms.{}.", alias.trim())) {
        if config.get(&format!("{prefix}type")).is_some_and(|class| class.trim().ends_with("ExtractNewRecordState")) {
            add(config, &prefix, &[("keep.truncate.events", "true")]);
        }
    }
}

fn add(config: &mut Config, prefix: &str, entries: &[(&str, &str)]) {
    for (key, value) in entries {
        config.entry(format!("{prefix}{key}")).or_insert_with(|| (*value).to_owned());
    }
}
