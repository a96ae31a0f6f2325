//! The defaults of the presets in each dialect of the sink.

use super::class::Dialect;
use levada_connector_api::{Config, config::ConfigField};
use levada_connector_file_sink::sink::keys::preset::{self, MAX_AGE_MS, MAX_ROWS};
use levada_formats::Compression;

const FORMAT: &str = "format.output.type";
const COMPRESSION: &str = "file.compression.type";

/// The defaults that a configuration's preset selects.
pub(crate) fn preset_defaults(dialect: Dialect, config: &Config) -> Config {
    if dialect == Dialect::Confluent {
        return preset::defaults(config, &[]);
    }
    let format = config.get(FORMAT).map_or("parquet", |format| format.trim());
    let is_parquet = format == "parquet";
    // A template gives the whole name, and readers recognize a compressed file by its extension.
    let outer = config.get(COMPRESSION).filter(|_| !is_parquet).and_then(|name| Compression::read(Some(name)).ok());
    let name = "{{topic}}/{{topic}}-{{partition}}-{{start_offset:padding=true}}";
    let template = format!("{name}.{format}{}", outer.map_or("", Compression::extension));
    let own = [
        (FORMAT, format),
        (COMPRESSION, if is_parquet { "snappy" } else { "none" }),
        ("format.output.envelope", "false"),
        ("file.name.template", &template),
        ("file.max.records", MAX_ROWS),
        ("file.max.age.ms", MAX_AGE_MS),
    ];
    preset::row_defaults(config, format == "avro", &own)
}
