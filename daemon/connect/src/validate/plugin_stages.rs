//! Checks the transforms, predicates and converters of plugins by opening an instance of each, since their validators are code.

use super::Items;
use crate::stages::{PluginStages, converter_kind};
use levada_connector_api::{
    Config, ErrorKind,
    abi::stage::{Stage, StageClass, StageKind},
    config::KeyError,
};
use levada_converters::RecordPart;
use levada_transforms::{aliases, own_keys};

/// Adds an error for each stage that cannot be opened, and returns warnings about those that may work later. Call it after the
/// checks of the declared keys: a stage with such errors is not opened. Runs plugin code.
pub(super) fn check(items: &mut Items, plugins: &PluginStages<'_>, config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut check = |kind, class_key: &str, prefix: &str, is_key| {
        let Some(class) = config.get(class_key).and_then(|name| plugins.find(kind, name.trim())) else { return };
        if items.list().iter().any(|item| item.name.starts_with(prefix) && !item.errors.is_empty()) {
            return;
        }
        let own = own_keys(config, kind, prefix);
        let Err(error) = Stage::new(&class, config, own.clone(), is_key).open() else { return };
        let name = &class.info.class;
        match (error.kind, key_of(&class, &own, &error.message)) {
            (ErrorKind::Retriable, _) => {
                warnings.push(format!("{class_key}: {name} could not be checked now: {error}"));
            }
            (ErrorKind::Config, Some(key)) => {
                super::transforms::own_error(items, config, prefix, &KeyError { key, message: error.message });
            }
            _ => {
                let message = format!("{class_key}: {name} could not be configured: {error}");
                items.error(class_key, config.get(class_key).map(String::as_str), message);
            }
        }
    };
    for (kind, list) in [(StageKind::Transformation, "transforms"), (StageKind::Predicate, "predicates")] {
        for alias in aliases(config, list) {
            check(kind, &format!("{list}.{alias}.type"), &format!("{list}.{alias}."), false);
        }
    }
    for (key, part) in [
        ("key.converter", RecordPart::Key),
        ("value.converter", RecordPart::Value),
        ("header.converter", RecordPart::Headers),
    ] {
        check(converter_kind(part), key, &format!("{key}."), part == RecordPart::Key);
    }
    warnings
}

/// Extracts the key from a message in the format of Kafka's `ConfigException`.
fn key_of(class: &StageClass, own: &Config, message: &str) -> Option<String> {
    let is_named = |key: &&String| {
        message.contains(&format!("configuration {key}:")) || message.contains(&format!("configuration \"{key}\""))
    };
    class.info.config_def.keys.iter().map(|key| &key.name).chain(own.keys()).find(is_named).cloned()
}
