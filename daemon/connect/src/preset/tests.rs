//! Tests of the preset's defaults and checks.

use super::*;
use crate::{
    kept_formats::{AUTO, AVRO, JSON},
    plugin::{Factory, Plugin},
};
use levada_connector_api::{
    Config, ConfigDef, ConnectorContext, ConnectorInfo, ConnectorKind, Preset, Result, SourceConnector, SourceTask,
    config::{Importance, Key, Type},
};

const KEY: &str = Preset::KEY;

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
    fn preset_defaults(&self, given: &Config) -> Config {
        if given.contains_key("lacks.presets") {
            return Config::new();
        }
        config(&[("own", "preset"), ("producer.override.compression.type", "lz4"), ("transforms", "first")])
    }
}

fn plugin() -> Plugin {
    Plugin::built_in(Source.info(), Factory::source(|| Source))
}

fn effective(config: Config) -> Effective {
    let node = Presets { has_registry: true, creates_topics: true, ..Presets::default() };
    node.apply(&plugin(), config).unwrap()
}

fn applied_to(config: Config) -> Config {
    effective(config).config
}

fn mirror(entries: &[(&str, &str)]) -> Config {
    config(&[&[(KEY, "mirror")], entries].concat())
}

#[test]
fn explicit_keys_win_over_the_connector_and_the_connector_over_the_worker() {
    let applied = applied_to(mirror(&[("own", "explicit")]));
    assert_eq!((&*applied["own"], &*applied["producer.override.compression.type"]), ("explicit", "lz4"));
    assert_eq!((&*applied["value.converter"], &*applied["topic.creation.default.partitions"]), (AVRO, "1"));
    assert_eq!(applied_to(applied.clone()), applied);
    assert_eq!(applied_to(config(&[("own", "x")])), config(&[("own", "x")]));
}

#[test]
fn the_converter_fits_the_registry_and_keeps_nulls() {
    let external = mirror(&[("key.converter.schema.registry.url", "http://127.0.0.1:1")]);
    let applied = Presets::default().apply(&plugin(), external).unwrap().config;
    assert_eq!((&*applied["key.converter"], &*applied["value.converter"]), (AVRO, JSON));
    assert_eq!(applied["key.converter.ignore.default.for.nullables"], "true");
    assert!(!applied.contains_key("topic.creation.default.partitions"));
    let applied = applied_to(mirror(&[("value.converter", "Json")]));
    assert_eq!(applied["value.converter.replace.null.with.default"], "false");
    assert!(!applied.contains_key("value.converter.relax.compatibility"));
}

#[test]
fn a_source_keeps_its_format_when_the_registry_is_turned_on_or_off() {
    for stored in [mirror(&[("name", "s")]), config(&[("name", "s"), ("value.converter", AUTO)])] {
        for has_registry in [false, true] {
            let mut presets = Presets { has_registry, ..Presets::default() };
            let first = presets.apply(&plugin(), stored.clone()).unwrap().config;
            presets.formats.task_written("s", Some(&stored), &first);

            presets.has_registry = !has_registry;
            assert_eq!(presets.apply(&plugin(), stored.clone()).unwrap().config, first);

            presets.formats.remove("s");
            assert_ne!(presets.apply(&plugin(), stored.clone()).unwrap().config, first);
        }
    }
}

#[test]
fn rejects_what_breaks_the_guarantees() {
    let rejected = |entries: &[(&str, &str)]| {
        let stored = mirror(entries);
        let errors = errors(&plugin(), &stored, &effective(stored.clone()));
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
    assert_eq!(errors(&plugin(), &config(&[(KEY, "${env:P}")]), &effective(mirror(&[]))).len(), 1);
    assert_eq!(warnings(&plugin(), &mirror(&[("exactly.once.support", "requested")])).len(), 1);
}

#[test]
fn a_key_of_a_plugin_without_presets_means_nothing_to_the_worker() {
    let stored = config(&[(KEY, "changes"), ("lacks.presets", ""), ("topic.creation.default.partitions", "3")]);
    let applied = effective(stored.clone());
    assert_eq!((&applied.config, errors(&plugin(), &stored, &applied).len()), (&stored, 0));
    assert_eq!(Preset::of(&applied.for_worker()), None);
    let own = applied_to(config(&[(KEY, "fast")]));
    assert!(own.contains_key("own") && !own.contains_key("value.converter"));
}

#[test]
fn explicit_transforms_follow_those_of_the_preset() {
    for (explicit, chain) in [("a, b", "first,a, b"), ("a, first", "a, first"), ("", "")] {
        assert_eq!(applied_to(config(&[(KEY, "changes"), ("transforms", explicit)]))["transforms"], chain);
    }
}

#[test]
fn changes_run_in_a_process_and_need_schemas_only_to_become_rows() {
    let rejected = |entries: &[(&str, &str)]| {
        let stored = config(&[&[(KEY, " Changes")], entries].concat());
        errors(&plugin(), &stored, &effective(stored.clone())).into_iter().map(|error| error.key).collect::<Vec<_>>()
    };
    let (strings, rows) = (("value.converter", "StringConverter"), ("transforms.first.type", "ChangeRows"));
    assert!(rejected(&[("plugin.placement", "process"), strings]).is_empty());
    assert_eq!(rejected(&[rows, strings]), [strings.0]);
    let unwrap = ("transforms.u.type", "ExtractNewRecordState");
    assert_eq!(rejected(&[rows, ("transforms", "u"), unwrap]), [unwrap.0]);
    assert_eq!(rejected(&[("topic.creation.default.partitions", "2")]).len(), 1);
}
