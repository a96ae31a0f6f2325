//! The formats that the worker has chosen for connectors, which no later setting of a worker changes.
//!
//! Task configurations have the defaults with which their connector has started, also those of earlier releases, and they
//! stay in the config topic when it stops. So every worker learns the formats from its replay of that topic.

use levada_connector_api::Config;
use parking_lot::RwLock;
use std::{collections::HashMap, sync::Arc};

pub(crate) const AVRO: &str = "io.confluent.connect.avro.AvroConverter";
pub(crate) const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
pub(crate) const AUTO: &str = "levada.AutoConverter";

pub(crate) const KEY_CONVERTER: &str = "key.converter";
pub(crate) const VALUE_CONVERTER: &str = "value.converter";
/// Values come first, because not every record has a key.
pub(crate) const CONVERTERS: [&str; 2] = [VALUE_CONVERTER, KEY_CONVERTER];

/// How a record carries its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// As an id of a registry.
    Avro,
    /// In JsonConverter's envelope.
    Json,
}

impl Format {
    /// The format that the worker has chosen for the converter `key`, when it completed `stored` to `effective`.
    pub(crate) fn chosen(stored: &Config, effective: &Config, key: &str) -> Option<Self> {
        if is_explicit(stored, key) {
            return None;
        }

        match class(effective, key)? {
            AUTO if key == KEY_CONVERTER => None,
            AUTO if effective.contains_key(&format!("{key}.write.envelope")) => Some(Self::Json),
            AUTO | AVRO => Some(Self::Avro),
            JSON => Some(Self::Json),
            _ => None,
        }
    }
}

/// Adds the keys that show the chosen formats to a task's configuration, because a plugin need not pass them on.
pub(crate) fn add_to_task(stored: &Config, effective: &Config, task: &mut Config) {
    let chosen = CONVERTERS.into_iter().filter(|key| Format::chosen(stored, effective, key).is_some());

    for key in chosen.flat_map(|key| [key.to_owned(), format!("{key}.write.envelope")]) {
        if let Some(value) = effective.get(&key) {
            task.entry(key).or_insert_with(|| value.clone());
        }
    }
}

fn class(config: &Config, key: &str) -> Option<&'static str> {
    levada_converters::full_name(config.get(key)?.trim())
}

/// Whether the user has chosen the format of the converter `key`.
fn is_explicit(stored: &Config, key: &str) -> bool {
    let has = |option: &str| stored.contains_key(&format!("{key}.{option}"));
    let names_format = stored.contains_key(key) && class(stored, key) != Some(AUTO);

    names_format || has("schema.registry.url") || has("write.envelope")
}

/// The formats of one connector, by the keys of their converters.
type Formats = HashMap<&'static str, Format>;

/// The formats of the connectors that have had tasks. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct KeptFormats(Arc<RwLock<HashMap<String, Formats>>>);

impl KeptFormats {
    pub(crate) fn get(&self, connector: &str, key: &str) -> Option<Format> {
        self.0.read().get(connector)?.get(key).copied()
    }

    /// Whether a connector has never had tasks.
    pub(crate) fn is_new(&self, connector: &str) -> bool {
        !self.0.read().contains_key(connector)
    }

    /// Gives a new connector the format of its topics.
    pub(crate) fn inherit(&self, connector: &str, format: Format) {
        self.0.write().entry(connector.to_owned()).or_insert_with(|| CONVERTERS.map(|key| (key, format)).into());
    }

    /// Learns the formats of a task. After compaction, its record can precede that of the `stored` configuration.
    pub(crate) fn task_written(&self, connector: &str, stored: Option<&Config>, task: &Config) {
        let unknown = Config::new();
        let chosen = |key| Format::chosen(stored.unwrap_or(&unknown), task, key).map(|format| (key, format));

        self.0.write().insert(connector.to_owned(), CONVERTERS.into_iter().filter_map(chosen).collect());
    }

    /// Forgets the formats that the user has now chosen, so that removing those keys selects the default again.
    pub(crate) fn connector_written(&self, connector: &str, stored: &Config) {
        if let Some(formats) = self.0.write().get_mut(connector) {
            formats.retain(|key, _| !is_explicit(stored, key));
        }
    }

    pub(crate) fn remove(&self, connector: &str) {
        self.0.write().remove(connector);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_workers_choice_is_kept_in_either_order_of_the_records() {
        let stored = Config::from([(VALUE_CONVERTER.to_owned(), JSON.to_owned())]);
        let mut task = stored.clone();
        task.insert(KEY_CONVERTER.to_owned(), AVRO.to_owned());

        let kept = KeptFormats::default();
        kept.task_written("in order", Some(&stored), &task);
        kept.task_written("compacted", None, &task);
        kept.connector_written("compacted", &stored);

        for name in ["in order", "compacted"] {
            assert_eq!(CONVERTERS.map(|key| kept.get(name, key)), [None, Some(Format::Avro)]);
        }
    }
}
