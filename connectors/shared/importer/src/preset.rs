//! `preset=table` and `preset=import`: the defaults that directories and buckets share.

use crate::OnChange;
use levada_connector_api::{Config, Declaration, Preset, config::KeyError};
use levada_connector_support::table;

const IMPORT: &str = "import";

/// The converters of the sinks' presets.
const CONVERTERS: [(&str, &str); 2] = [
    ("key.converter", "org.apache.kafka.connect.storage.StringConverter"),
    ("value.converter", "levada.AutoConverter"),
];

/// What `preset=table` adds to those of `preset=import`.
const TABLE: &[(&str, &str)] = &[table::HEADER_CONVERTER, ("parser.amounts", "true"), ("json.list.pointer", "auto")];

/// Whether a configuration selects one of the presets.
pub fn is_selected(config: &Config) -> bool {
    table::is_selected(config) || config.get(Preset::KEY).is_some_and(|name| name.trim().eq_ignore_ascii_case(IMPORT))
}

/// The defaults that a configuration's preset selects. `own` has the source's further ones.
pub fn defaults(config: &Config, own: &[(&str, &str)]) -> Config {
    if !is_selected(config) {
        return Config::new();
    }

    let of_table = if table::is_selected(config) { TABLE } else { &[] };
    let all = CONVERTERS.iter().chain(of_table).chain(own);
    let mut defaults: Config = all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();

    // A row that is in the topic without its offset could not be deleted by the file's next version.
    if OnChange::may_delete(&defaults.clone().into_iter().chain(config.clone()).collect()) {
        defaults.insert("exactly.once.support".to_owned(), "required".to_owned());
    }
    defaults
}

/// What a source with these effective keys writes.
pub fn declaration(config: &Config) -> Declaration {
    let mut declared = Declaration::default();
    declared.writes_keys = table::is_selected(config);
    declared.writes_tombstones = OnChange::may_delete(config);
    declared
}

/// Rejects the presets for a class that lacks them, and names the `class` that has them.
pub fn only_in(class: &str, config: &Config) -> Vec<KeyError> {
    let reason = format!("this class lacks it: set `connector.class` to {class}");
    let preset = config.get(Preset::KEY).filter(|_| is_selected(config));

    Vec::from_iter(preset.map(|preset| KeyError::invalid(Preset::KEY, preset.trim(), &reason)))
}
