//! Validates `transforms` and `predicates`: each alias names a class, the class defines keys, and a transform may name
//! a predicate.

use super::Items;
use crate::stages::PluginStages;
use levada_connector_api::{
    Config, ConfigDef,
    abi::stage::StageKind,
    config::{Importance, Key, KeyError, Type, Width},
};
use levada_transforms::{below, predicate};

/// Whether a list holds transforms or predicates.
struct Kind {
    list: &'static str,
    group: &'static str,
    noun: &'static str,
    title: &'static str,
}

const TRANSFORM: Kind =
    Kind { list: "transforms", group: "Transforms", noun: "transformation", title: "Transformation" };
const PREDICATE: Kind = Kind { list: "predicates", group: "Predicates", noun: "predicate", title: "Predicate" };

/// Adds the keys of all aliases with their errors, and returns warnings about unknown keys.
pub(super) fn check(items: &mut Items, plugins: &PluginStages<'_>, config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    for alias in aliases(items, config, &TRANSFORM) {
        transform(items, plugins, config, &alias, &mut warnings);
    }
    for alias in aliases(items, config, &PREDICATE) {
        predicate(items, plugins, config, &alias, &mut warnings);
    }
    warnings
}

/// The aliases of a list; a duplicate is an error of the list.
fn aliases(items: &mut Items, config: &Config, kind: &Kind) -> Vec<String> {
    let mut seen: Vec<String> = Vec::new();
    for alias in levada_transforms::aliases(config, kind.list) {
        if seen.iter().any(|known| known == alias) {
            let text = config.get(kind.list).map(String::as_str).unwrap_or_default();
            let message = format!("Invalid value [{text}] for configuration {}: Duplicate alias provided.", kind.list);
            items.error(kind.list, Some(text), message);
        } else {
            seen.push(alias.to_owned());
        }
    }
    seen
}

fn transform(items: &mut Items, plugins: &PluginStages<'_>, config: &Config, alias: &str, warnings: &mut Vec<String>) {
    let prefix = format!("transforms.{alias}.");
    let name = config.get(&format!("{prefix}type")).map(|name| name.trim());
    let class = name.and_then(levada_transforms::find);
    let declared = Declared::of(class.map(|class| class.config_def()), plugins, StageKind::Transformation, name);
    let mut keys = vec![class_key(&TRANSFORM, alias)];
    keys.extend(declared.keys);
    keys.push(Key::new(
        "predicate",
        Type::String,
        Importance::Medium,
        "The alias of a predicate used to determine whether to apply this transformation.",
    ));
    keys.push(Key {
        default: Some("false".to_owned()),
        ..Key::new("negate", Type::Boolean, Importance::Medium, "Whether the configured predicate should be negated.")
    });
    let (clean, slips) = add(items, config, keys, &TRANSFORM, alias);
    if declared.is_complete {
        warnings.extend(slips);
    }
    match (name, class) {
        (Some(name), _) if !declared.is_found => unknown(items, plugins, &prefix, name),
        (Some(_), Some(class)) if clean => {
            if let Err(error) = class.check(&below(config, &prefix)) {
                own_error(items, config, &prefix, &error);
            }
        }
        _ => {}
    }
    guard(items, config, &prefix);
}

/// Checks that a transform's predicate is listed in `predicates`, and that `negate` is set only together with a
/// predicate.
fn guard(items: &mut Items, config: &Config, prefix: &str) {
    let (key, negate) = (format!("{prefix}predicate"), format!("{prefix}negate"));
    let named = config.get(&key).map(|name| name.trim()).filter(|name| !name.is_empty());
    match named {
        Some(name) if !levada_transforms::aliases(config, "predicates").contains(&name) => {
            let message = format!(
                "Invalid value {name} for configuration {key}: no predicate has this alias; add it to predicates"
            );
            items.error(&key, Some(name), message);
        }
        None if config.contains_key(&negate) => {
            let value = config.get(&negate).map(String::as_str).unwrap_or_default();
            let message = format!("Invalid value {value} for configuration {negate}: there is no {key} to negate");
            items.error(&negate, Some(value), message);
        }
        _ => {}
    }
}

fn predicate(items: &mut Items, plugins: &PluginStages<'_>, config: &Config, alias: &str, warnings: &mut Vec<String>) {
    let prefix = format!("predicates.{alias}.");
    let name = config.get(&format!("{prefix}type")).map(|name| name.trim());
    let built_in = name.and_then(predicate::find).map(|class| class.config_def());
    let declared = Declared::of(built_in, plugins, StageKind::Predicate, name);
    let mut keys = vec![class_key(&PREDICATE, alias)];
    keys.extend(declared.keys);
    let (_, slips) = add(items, config, keys, &PREDICATE, alias);
    if declared.is_complete {
        warnings.extend(slips);
    }
    if let Some(name) = name.filter(|_| !declared.is_found) {
        unknown(items, plugins, &prefix, name);
    }
}

/// The keys of the class that an alias names.
struct Declared {
    is_found: bool,
    keys: Vec<Key>,
    /// Whether other keys deserve a warning. A plugin that declares no keys may still read some.
    is_complete: bool,
}

impl Declared {
    fn of(built_in: Option<ConfigDef>, plugins: &PluginStages<'_>, kind: StageKind, name: Option<&str>) -> Self {
        match (built_in, name.and_then(|name| plugins.find(kind, name))) {
            (Some(def), _) => Self { is_found: true, keys: def.keys, is_complete: true },
            (None, Some(class)) => {
                let keys = class.info.config_def.keys;
                Self { is_found: true, is_complete: !keys.is_empty(), keys }
            }
            (None, None) => Self { is_found: false, keys: Vec::new(), is_complete: true },
        }
    }
}

fn class_key(kind: &Kind, alias: &str) -> Key {
    Key {
        required: true,
        width: Width::Long,
        display_name: format!("{} type for {alias}", kind.title),
        ..Key::new("type", Type::Class, Importance::High, format!("Class for the '{alias}' {}.", kind.noun))
    }
}

/// Adds keys under their full names, in a group of the alias's own. Returns whether all are valid, and a warning for each
/// key that the class does not have.
fn add(items: &mut Items, config: &Config, mut keys: Vec<Key>, kind: &Kind, alias: &str) -> (bool, Vec<String>) {
    let prefix = format!("{}.{alias}.", kind.list);
    for (order, key) in keys.iter_mut().enumerate() {
        if key.display_name == key.name {
            key.display_name = format!("{prefix}{}", key.name);
        }
        key.name = format!("{prefix}{}", key.name);
        key.group = Some(format!("{}: {alias}", kind.group));
        key.order_in_group = i32::try_from(order).unwrap_or(i32::MAX);
    }
    let def = ConfigDef { keys, ..ConfigDef::default() };
    let unknown = def.unknown_keys(config, |key| !key.starts_with(&prefix));
    let warnings = unknown.iter().map(ToString::to_string).collect();
    let validated = def.validate(config);
    let clean = validated.states.iter().all(|state| state.errors.is_empty());
    items.add(&def, validated);
    (clean, warnings)
}

fn unknown(items: &mut Items, plugins: &PluginStages<'_>, prefix: &str, name: &str) {
    let key = format!("{prefix}type");
    let why = plugins.why_missing(name);
    let message = format!("Invalid value {name} for configuration {key}: Class {name} could not be found{why}.");
    items.error(&key, Some(name), message);
}

/// Adds an error that the class itself reported, under the key's full name.
pub(super) fn own_error(items: &mut Items, config: &Config, prefix: &str, error: &KeyError) {
    let key = format!("{prefix}{}", error.key);
    let message = error.message.replace(&format!("configuration {}:", error.key), &format!("configuration {key}:"));
    let message = message.replace(&format!("\"{}\"", error.key), &format!("\"{key}\""));
    items.error(&key, config.get(&key).map(String::as_str), message);
}
