//! Applies the keys `plugin.placement` and `plugin.version` of a transform, predicate or converter to its class name.

use crate::plugin::{Placement, Registry, Selector, placement::PLACEMENT_KEY, version};
use levada_connector_api::{Config, abi::stage::StageKind, config::KeyError};
use levada_converters::RecordPart;

const VERSION_KEY: &str = "plugin.version";
/// The package of the stages that the Java host provides.
const KAFKA_PACKAGE: &str = "org.apache.kafka.connect.";

/// The kind, the key that names the class, and the prefix of the class's keys, for each stage of a connector.
pub(super) fn stage_keys(connector: &Config) -> Vec<(StageKind, String, String)> {
    let mut stages = Vec::new();
    for (kind, list) in [(StageKind::Transformation, "transforms"), (StageKind::Predicate, "predicates")] {
        let aliases = levada_transforms::aliases(connector, list).into_iter();
        stages.extend(aliases.map(|alias| (kind, format!("{list}.{alias}.type"), format!("{list}.{alias}."))));
    }
    for (kind, key) in [
        (StageKind::Converter, "key.converter"),
        (StageKind::Converter, "value.converter"),
        (StageKind::HeaderConverter, "header.converter"),
    ] {
        stages.push((kind, key.to_owned(), format!("{key}.")));
    }
    stages
}

/// Whether the daemon has a transform, predicate or converter of this name. It takes precedence over those of libraries
/// and jars.
pub fn is_built_in(kind: StageKind, name: &str) -> bool {
    match kind {
        StageKind::Transformation => levada_transforms::find(name).is_some(),
        StageKind::Predicate => levada_transforms::predicate::find(name).is_some(),
        StageKind::Converter => levada_converters::is_built_in(name, RecordPart::Value),
        StageKind::HeaderConverter => levada_converters::is_built_in(name, RecordPart::Headers),
    }
}

/// The full name of a built-in class that Kafka, and thus the Java host, has too.
pub(super) fn kafka_class(kind: StageKind, name: &str) -> Option<&'static str> {
    let class = match kind {
        StageKind::Transformation => levada_transforms::find(name)?.name,
        StageKind::Predicate => levada_transforms::predicate::find(name)?.name,
        StageKind::Converter | StageKind::HeaderConverter => {
            let is_named = |class: &&str| {
                let simple = class.rsplit('.').next().unwrap_or(class);
                [Some(*class), Some(simple), simple.strip_suffix("Converter")].contains(&Some(name))
            };
            levada_converters::converters().iter().map(|converter| converter.class).find(is_named)?
        }
    };
    class.starts_with(KAFKA_PACKAGE).then_some(class)
}

/// The name under which to look up `class`. Removes the keys below `prefix` that the name then expresses.
pub(super) fn select(registry: &Registry, kind: StageKind, class: &str, keys: &mut Config, prefix: &str) -> String {
    let (placement_key, version_key) = (format!("{prefix}{PLACEMENT_KEY}"), format!("{prefix}{VERSION_KEY}"));
    let mut is_java = keys.get(&placement_key).and_then(|value| Placement::parse(value)) == Some(Placement::Java);
    if is_java {
        keys.shift_remove(&placement_key);
        // Without a jar, Kafka's class is the host's. It has the same keys as the built-in one.
        is_java = kafka_class(kind, class).is_none() || registry.component(kind, class).is_some();
    }
    let version = if is_java || !is_built_in(kind, class) { keys.shift_remove(&version_key) } else { None };
    Selector { class, is_java, version: version::requirement(version.as_ref()) }.to_string()
}

/// A connector's configuration in which each stage has the name that [`select`] returns.
pub(crate) fn selected(registry: &Registry, connector: &Config) -> Config {
    let mut selected = connector.clone();
    for (kind, class_key, prefix) in stage_keys(connector) {
        let Some(class) = connector.get(&class_key) else { continue };
        let name = select(registry, kind, class.trim(), &mut selected, &prefix);
        if name != class.trim() {
            selected.insert(class_key, name);
        }
    }
    selected
}

/// The errors of the keys that remain in the result of [`selected`].
pub(crate) fn selection_errors(selected: &Config) -> Vec<KeyError> {
    let mut errors = Vec::new();
    for (kind, _, prefix) in stage_keys(selected) {
        let key = format!("{prefix}{PLACEMENT_KEY}");
        if let Some(value) = selected.get(&key) {
            errors.push(KeyError::invalid(&key, value, "it must be java, and the connector must name the class"));
        }
        let key = format!("{prefix}{VERSION_KEY}");
        // A built-in transform only warns about the key, as about any other that it lacks.
        if let Some(value) = version::requirement(selected.get(&key))
            && matches!(kind, StageKind::Converter | StageKind::HeaderConverter)
        {
            let reason = "it selects among the jars of a converter that the connector names and that is not built in; remove the key";
            errors.push(KeyError::invalid(&key, value, reason));
        }
    }
    errors
}
