//! The defaults of the presets `changes`, `table` and `json` for sinks of files.

use super::rules::simple;
use levada_connector_api::{Config, Preset, config::KeyError};
use levada_connector_support::{plain_json, table};

/// The longest time for which a file stays open. With the commits of both connectors, a change is in a file within a minute.
pub const MAX_AGE_MS: &str = "30000";
/// The most rows in one file.
pub const MAX_ROWS: &str = "1000000";

/// The defaults that do not depend on a sink's dialect.
const ROWS: [(&str, &str); 6] = [
    ("transforms", "changes"),
    ("transforms.changes.type", "ChangeRows"),
    // Rows that are sent again only add files.
    ("resync.automatic", "true"),
    ("native.types", "true"),
    ("native.types.adaptive", "true"),
    // Holds every 64-bit integer, and the 16 decimal places that PostgreSQL gives most quotients.
    ("native.types.decimal.scale", "18"),
];

/// The defaults for [`super::ContentKeys`] and [`super::LayoutKeys`].
const FILES: [(&str, &str); 6] = [
    ("format.class", "ParquetFormat"),
    ("topics.dir", ""),
    // Query engines would read a directory `partition=0` as a column.
    ("partitioner.class", "FlatPartitioner"),
    // Deletes and truncations lack the values of most columns.
    ("timestamp.field.optional", "true"),
    ("flush.size", MAX_ROWS),
    ("rotate.schedule.interval.ms", MAX_AGE_MS),
];

/// The defaults that a configuration's preset selects for a sink with Confluent's keys. `own` has the sink's further ones.
pub fn defaults(config: &Config, own: &[(&str, &str)]) -> Config {
    let writes_avro = config.get("format.class").is_some_and(|class| simple(class) == "AvroFormat");
    let nulls: &[_] = if plain_json::is_selected(config) { &[("behavior.on.null.values", "ignore")] } else { &[] };
    row_defaults(config, writes_avro, &[&FILES, nulls, own].concat())
}

/// Like [`defaults`], for a sink whose keys for the format and the layout are in `own`.
pub fn row_defaults(config: &Config, writes_avro: bool, own: &[(&str, &str)]) -> Config {
    if plain_json::is_selected(config) {
        let keyed: &[_] = if table::is_selected(config) { &table::sink_defaults("columns") } else { &[] };
        return plain_json::defaults(&[&[("native.types", "true")], keyed, own].concat());
    }
    if !Preset::Changes.is_selected(config) {
        return Config::new();
    }
    let names = writes_avro.then_some(("transforms.changes.restore.column.names", "false"));
    let old_rows = writes_rows_unchanged(config).then_some(("transforms.changes.keyless.old.rows", "true"));

    let defaults = ROWS.iter().chain(&names).chain(&old_rows).chain(own);
    defaults.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Whether at most routers follow the preset's transform. Any other may hide a column, but not within the old row.
fn writes_rows_unchanged(config: &Config) -> bool {
    let aliases = config.get("transforms").map_or("", String::as_str).rsplit(',').map(str::trim);
    aliases
        .take_while(|alias| *alias != "changes")
        .filter_map(|alias| config.get(&format!("transforms.{alias}.type")))
        .all(|class| matches!(simple(class), "RegexRouter" | "TimestampRouter"))
}

/// Checks `preset`.
pub(super) fn check(value: &str) -> Result<(), String> {
    if value.is_empty()
        || Preset::parse(value) == Some(Preset::Changes)
        || [table::PRESET, plain_json::PRESET].iter().any(|preset| value.trim().eq_ignore_ascii_case(preset))
    {
        return Ok(());
    }
    Err("the presets of this sink are changes, table and json".to_owned())
}

/// The keys that contradict `preset=table`.
pub(super) fn conflicts(config: &Config) -> Vec<KeyError> {
    const SCHEMA_FILE: &str = "schemaless.schema.file";

    let file = config.get(SCHEMA_FILE).filter(|file| table::is_selected(config) && !file.trim().is_empty());
    let reason =
        "its schema lacks the columns that preset=table adds; remove the key, or set preset=json to append only";
    Vec::from_iter(file.map(|file| KeyError::invalid(SCHEMA_FILE, file, reason)))
}
