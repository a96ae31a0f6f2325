//! The placements and explicit keys under which the guarantees of a preset cannot hold.

use super::defaults::{Effective, HEADERS, JSON_SCHEMA, converter, is, is_mirror, transforms_of};
use crate::{
    kept_formats::{AVRO, JSON},
    plugin::{Placement, Plugin},
};
use levada_connector_api::{Config, ConnectorKind, Preset, config::KeyError};
use levada_converters::RecordPart;
use levada_table_sync::consistency::config as consistency;

const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";

/// The reasons to reject a configuration. `stored` is unresolved and lacks the preset's defaults.
pub(crate) fn errors(plugin: &Plugin, stored: &Config, effective: &Effective) -> Vec<KeyError> {
    let config = &effective.config;
    // The herder reads `mirror` from stored configurations, so no plugin can give that value another meaning.
    let Some(preset) = effective.preset.or(is_mirror(config).then_some(Preset::Mirror)) else { return Vec::new() };
    let placement = plugin.placement.for_connector(config);
    let reason = if !preset.is_selected(stored) {
        format!("it cannot come from a config provider; write preset={preset}")
    } else if preset == Preset::Mirror && placement != Placement::Static {
        format!(
            "a connector in the placement {} cannot be part of a mirror; use the built-in connector with plugin.placement=static",
            placement.name()
        )
    } else if effective.preset.is_none() {
        "only the built-in CDC sources and the JDBC and Iceberg sinks have it; remove the key".to_owned()
    } else if consistency::is_selected(config) && plugin.info.config_def.key(consistency::KEY).is_none() {
        return vec![invalid_key(
            config,
            consistency::KEY,
            "only an SQL target can apply whole transactions; use table",
        )];
    } else {
        let mut errors = conflicts(preset, config);
        errors.extend(consistency::conflicts(plugin.info.kind, config));
        return errors;
    };
    vec![invalid_key(config, Preset::KEY, &reason)]
}

fn invalid_key(config: &Config, key: &str, reason: &str) -> KeyError {
    KeyError::invalid(key, config.get(key).map_or("", String::as_str), reason)
}

/// The worker's keys that contradict a preset.
fn conflicts(preset: Preset, config: &Config) -> Vec<KeyError> {
    let invalid = |key: &str, reason: &str| invalid_key(config, key, &format!("preset={preset} {reason}"));
    let mut errors = Vec::new();
    let needs_schemas =
        "needs the names and parameters of schemas, which Avro, JSON Schema and JSON with schemas keep; remove the key";
    // A source of changes may feed any consumer, in any format. Only what rebuilds tables depends on schemas.
    let flattens = ["ChangeRows", "PlainEvents"].iter().any(|class| !transforms_of(config, class).is_empty());
    let typed: &[_] = match preset {
        Preset::Mirror => &["key.converter", "value.converter"],
        _ if flattens => &["value.converter"],
        _ => &[],
    };
    for key in typed {
        // A plugin's converter may carry schemas. If it does not, the sink rejects its records.
        let is_known =
            config.get(*key).is_some_and(|class| levada_converters::is_built_in(class.trim(), RecordPart::Value));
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
    for prefix in transforms_of(config, "ExtractNewRecordState").iter().filter(|_| flattens) {
        errors.push(invalid(&format!("{prefix}type"), "already turns change events into rows; remove this transform"));
    }
    if preset == Preset::Mirror && converter(config, "header.converter", &[HEADERS, STRING, JSON]).is_none() {
        errors.push(invalid("header.converter", "needs headers that are strings; remove the key"));
    }
    for (key, value) in config.iter().filter(|(key, _)| key.starts_with("topic.creation.")) {
        if key.ends_with(".partitions") && value.trim() != "1" {
            errors.push(invalid(key, "orders truncations and reloads in one partition; remove the key"));
        } else if key.ends_with(".cleanup.policy") && value.contains("compact") {
            errors.push(invalid(key, "sends records without a key, which compaction rejects; remove the key"));
        }
    }
    errors
}

/// The explicit keys that give up a guarantee of the preset. Runs no plugin code.
pub(crate) fn warnings(plugin: &Plugin, stored: &Config) -> Vec<String> {
    // Only its own code knows whether another plugin has the preset.
    let has_presets = plugin.own_form().is_some_and(|own| own.info.config_def.key(Preset::KEY).is_some());
    let Some(preset) = Preset::of(stored).filter(|_| has_presets) else { return Vec::new() };
    let repeats = "so after a crash a table without a key can have duplicated rows";
    let skips = "so rejected records are missing from the copy";
    let risks: &[(&str, &str, &str)] = match plugin.info.kind {
        ConnectorKind::Source => &[("exactly.once.support", "requested", repeats), ("errors.tolerance", "all", skips)],
        ConnectorKind::Sink => {
            &[("consumer.override.isolation.level", "read_uncommitted", repeats), ("errors.tolerance", "all", skips)]
        }
    };
    let taken = risks.iter().filter(|(key, value, _)| is(stored, key, value));
    taken.map(|(key, value, effect)| format!("{key}={value} overrides preset={preset}, {effect}")).collect()
}
