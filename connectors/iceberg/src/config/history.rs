//! The defaults of `preset=changes`, and the keys that contradict it.

use super::Keys;
use levada_connector_api::{Config, Preset, config::KeyError};
use levada_connector_file_sink::sink::{AddedColumns, keys::preset::row_defaults};

const DEFAULTS: [(&str, &str); 7] = [
    ("iceberg.tables.dynamic-enabled", "true"),
    ("iceberg.tables.name-template", "${topic}"),
    ("iceberg.tables.auto-create-enabled", "true"),
    ("iceberg.tables.evolve-schema-enabled", "true"),
    ("iceberg.tables.debezium-enabled", "false"),
    // Iceberg's own type does not hold the time 24:00:00.
    ("iceberg.tables.time-type", "string"),
    ("iceberg.control.commit.interval-ms", "60000"),
];

/// Whether a configuration, which may be invalid, selects current tables.
pub(crate) fn is_current(config: &Config) -> bool {
    let upserts = config.get("iceberg.tables.upsert-mode-enabled");
    Preset::Changes.is_selected(config) && upserts.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Whether only the preset's transform runs. Any other may change a record's topic.
pub(super) fn keeps_topics(config: &Config) -> bool {
    config.get("transforms").is_none_or(|aliases| aliases.trim() == "changes")
}

/// The rows are those of the file sinks, in Iceberg's types.
pub(super) fn defaults(config: &Config) -> Config {
    let mut defaults = row_defaults(config, false, &DEFAULTS);

    if is_current(config) {
        // Decimals have the scale that they have in files. Partitions by day would grow with the table's age.
        defaults.retain(|key, _| !key.starts_with("native.types") || key == "native.types.decimal.scale");
    } else {
        defaults.retain(|key, _| !key.starts_with("native.types"));

        // Iceberg's decimals do not hold every `numeric`.
        defaults.insert("iceberg.tables.variable-decimal-type".to_owned(), "string".to_owned());

        let by_day = format!("day({})", AddedColumns::of(config).commit_time);
        defaults.insert("iceberg.tables.default-partition-by".to_owned(), by_day);
    }

    if !config.contains_key("iceberg.catalog.catalog-impl") {
        let catalog = if config.contains_key("iceberg.catalog.uri") { "rest" } else { "hadoop" };
        defaults.insert("iceberg.catalog.type".to_owned(), catalog.to_owned());
    }
    defaults
}

/// The keys of a configuration that cannot be combined with the preset.
pub(super) fn conflicts(keys: &Keys, config: &Config) -> Vec<KeyError> {
    const OWN_KEY: &str = "each change has its operation and its key; remove this key. Current tables need only \
                           iceberg.tables.upsert-mode-enabled=true";
    const ONE_TABLE: &str = "each topic feeds one table; name it with iceberg.tables.name-template and ${topic}";

    let conflict = |(key, value): (&String, &String)| {
        let reason = match key.as_str() {
            "iceberg.tables" | "iceberg.tables.route-field" => ONE_TABLE,
            "iceberg.tables.name-template" if value.replace("${topic}", "").contains("${") => ONE_TABLE,
            "iceberg.tables.cdc-field" => OWN_KEY,
            "iceberg.tables.debezium-enabled" if keys.debezium => OWN_KEY,
            other if other.starts_with("iceberg.table") && other.ends_with("id-columns") => OWN_KEY,
            _ => return None,
        };
        Some(KeyError::invalid(key, value, &format!("with preset=changes, {reason}")))
    };
    config.iter().filter(|(_, value)| !value.trim().is_empty()).filter_map(conflict).collect()
}
