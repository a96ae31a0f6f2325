//! The defaults that `preset=mirror` selects for PostgreSQL.

use levada_connector_api::Config;

/// The defaults of `preset=mirror`, besides those of every source.
const MIRROR: [(&str, &str); 6] = [
    ("plugin.name", "pgoutput"),
    ("publication.autocreate.mode", "filtered"),
    ("publish.via.partition.root", "true"),
    ("interval.handling.mode", "string"),
    ("status.update.interval.ms", "1000"),
    // An event with such a value in its old and its new row still fits the topics that the preset creates.
    ("max.value.bytes", "33554432"),
];

/// The defaults that a configuration's preset selects.
pub(crate) fn preset_defaults(config: &Config) -> Config {
    levada_connector_capture::config::preset_defaults(config, &MIRROR)
}
