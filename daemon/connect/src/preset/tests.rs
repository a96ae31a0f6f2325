//! Tests of the preset's defaults and checks.

use super::{
    defaults::{AVRO, JSON},
    *,
};
use crate::plugin::{Factory, Plugin};
use levada_connector_api::{
    Config, ConfigDef, ConnectorContext, ConnectorInfo, ConnectorKind, Result, SourceConnector, SourceTask,
    config::{Importance, Key, Type},
};

const NODE: Presets = Presets { has_registry: true, creates_topics: true };

fn config(entries: &[(&str, &str)]) -> Config {
    entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

struct Source;

impl SourceConnector for Source {
    fn info(&self) -> ConnectorInfo {
        let config_def =
            ConfigDef { keys: vec![Key::new(KEY, Type::String, Importance::Low, "")], ..ConfigDef::default() };
        ConnectorInfo::new("Source", ConnectorKind::Source, "1", config_def)
    }
    fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
        unreachable!()
    }
    fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
        unreachable!()
    }
    fn task(&self) -> Box<dyn SourceTask> {
        unreachable!()
    }
    fn preset_defaults(&self, _: &Config) -> Config {
        config(&[("own", "preset"), ("producer.override.compression.type", "lz4")])
    }
}

fn plugin() -> Plugin {
    Plugin::built_in(Source.info(), Factory::source(|| Source))
}

fn mirror(entries: &[(&str, &str)]) -> Config {
    config(&[&[(KEY, "mirror")], entries].concat())
}

#[test]
fn explicit_keys_win_over_the_connector_and_the_connector_over_the_worker() {
    let applied = NODE.apply(&plugin(), mirror(&[("own", "explicit")]));
    assert_eq!((&*applied["own"], &*applied["producer.override.compression.type"]), ("explicit", "lz4"));
    assert_eq!((&*applied["value.converter"], &*applied["topic.creation.default.partitions"]), (AVRO, "1"));
    assert_eq!(NODE.apply(&plugin(), applied.clone()), applied);
    assert_eq!(NODE.apply(&plugin(), config(&[("own", "x")])), config(&[("own", "x")]));
}

#[test]
fn the_converter_fits_the_registry_and_keeps_nulls() {
    let external = mirror(&[("key.converter.schema.registry.url", "http://127.0.0.1:1")]);
    let applied = Presets::default().apply(&plugin(), external);
    assert_eq!((&*applied["key.converter"], &*applied["value.converter"]), (AVRO, JSON));
    assert_eq!(applied["key.converter.ignore.default.for.nullables"], "true");
    assert!(!applied.contains_key("topic.creation.default.partitions"));
    let applied = NODE.apply(&plugin(), mirror(&[("value.converter", "Json")]));
    assert_eq!(applied["value.converter.replace.null.with.default"], "false");
    assert!(!applied.contains_key("value.converter.relax.compatibility"));
}

#[test]
fn rejects_what_breaks_the_guarantees() {
    let rejected = |entries: &[(&str, &str)]| {
        let stored = mirror(entries);
        let errors = errors(&plugin(), &stored, &NODE.apply(&plugin(), stored.clone()));
        errors.into_iter().map(|error| error.key).collect::<Vec<_>>()
    };
    assert!(rejected(&[]).is_empty());
    assert_eq!(rejected(&[("plugin.placement", "process")]), [KEY]);
    for entry in [
        ("topic.creation.default.partitions", "3"),
        ("topic.creation.big.cleanup.policy", "compact,delete"),
        ("value.converter", "StringConverter"),
        ("key.converter", "ProtobufConverter"),
        ("value.converter.connect.meta.data", "false"),
        ("header.converter", "IntegerConverter"),
    ] {
        assert_eq!(rejected(&[entry]), [entry.0]);
    }
    assert_eq!(errors(&plugin(), &config(&[(KEY, "${env:P}")]), &mirror(&[])).len(), 1);
    assert_eq!(warnings(ConnectorKind::Source, &mirror(&[("exactly.once.support", "requested")])).len(), 1);
}
