//! The defaults that `preset=mirror` selects for MySQL and MariaDB.

use levada_connector_api::Config;

/// The defaults of `preset=mirror`, besides those of every source.
const MIRROR: [(&str, &str); 3] = [
    ("bigint.unsigned.handling.mode", "precise"),
    ("enable.time.adjuster", "false"),
    ("include.schema.changes", "false"),
];

/// The defaults that a configuration's preset selects.
pub(crate) fn preset_defaults(config: &Config) -> Config {
    levada_connector_capture::config::preset_defaults(config, &MIRROR)
}
