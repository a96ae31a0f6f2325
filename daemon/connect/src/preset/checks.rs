//! The placements and explicit keys under which the guarantees of the preset cannot hold.

use super::defaults::{AVRO, HEADERS, JSON, JSON_SCHEMA, KEY, converter, is, is_built_in, is_mirror};
use crate::plugin::Plugin;
use levada_connector_api::{Config, ConnectorKind, config::KeyError};
use levada_converters::RecordPart;

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";

/// The reasons to reject a configuration. `config` is resolved and has the preset's defaults, and `stored` has neither.
pub(crate) fn errors(plugin: &Plugin, stored: &Config, config: &Config) -> Vec<KeyError> {
    if !is_mirror(config) {
        return Vec::new();
    }
    let invalid = |key: &str, reason: &str| KeyError::invalid(key, config.get(key).map_or("", String::as_str), reason);
    if !is_mirror(stored) {
        return vec![invalid(KEY, "it cannot come from a config provider; write preset=mirror")];
    }
    if !is_built_in(plugin, config) {
        let placement = plugin.placement.for_connector(config).name();
        let reason = format!(
            "a connector in the placement {placement} cannot use a preset; use the built-in connector with plugin.placement=static"
        );
        return vec![invalid(KEY, &reason)];
    }
    if plugin.info.config_def.key(KEY).is_none() {
        return vec![invalid(
            KEY,
            "only the built-in CDC sources and the JDBC and Iceberg sinks have it; remove the key",
        )];
    }
    let mut errors = Vec::new();
    let needs_schemas = "preset=mirror needs the names and parameters of schemas, which Avro, JSON Schema and JSON with schemas \
                         keep; remove the key";
    for key in ["key.converter", "value.converter"] {
        // A plugin's converter may carry schemas. If it does not, the sink rejects its records.
        let is_known =
            config.get(key).is_some_and(|class| levada_converters::is_built_in(class.trim(), RecordPart::Value));
        let option = match converter(config, key, &[AVRO, JSON, JSON_SCHEMA]) {
            Some(JSON) => Some(format!("{key}.schemas.enable")),
            Some(AVRO) => Some(format!("{key}.connect.meta.data")),
            None if is_known => {
                errors.push(invalid(key, needs_schemas));
                None
            }
            _ => None,
        };
        errors
            .extend(option.filter(|option| is(config, option, "false")).map(|option| invalid(&option, needs_schemas)));
    }
    if converter(config, "header.converter", &[HEADERS, STRING, JSON]).is_none() {
        errors.push(invalid("header.converter", "preset=mirror needs headers that are strings; remove the key"));
    }
    for (key, value) in config.iter().filter(|(key, _)| key.starts_with("topic.creation.")) {
        if key.ends_with(".partitions") && value.trim() != "1" {
            errors.push(invalid(key, "preset=mirror orders truncations and reloads in one partition; remove the key"));
        } else if key.ends_with(".cleanup.policy") && value.contains("compact") {
            errors.push(invalid(
                key,
                "preset=mirror sends records without a key, which compaction rejects; remove the key",
            ));
        }
    }
    errors
}

/// The explicit keys that give up a guarantee of the preset.
pub(crate) fn warnings(kind: ConnectorKind, stored: &Config) -> Vec<String> {
    let repeats = "so after a crash a table without a key can have duplicated rows";
    let skips = "so rejected records are missing from the copy";
    let risks: &[(&str, &str, &str)] = match kind {
        _ if !is_mirror(stored) => &[],
        ConnectorKind::Source => &[("exactly.once.support", "requested", repeats), ("errors.tolerance", "all", skips)],
        ConnectorKind::Sink => {
            &[("consumer.override.isolation.level", "read_uncommitted", repeats), ("errors.tolerance", "all", skips)]
        }
    };
    let taken = risks.iter().filter(|(key, value, _)| is(stored, key, value));
    taken.map(|(key, value, effect)| format!("{key}={value} overrides preset=mirror, {effect}")).collect()
}
