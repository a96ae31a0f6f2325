//! Decides which stages of a Java connector run inside its tasks, where values stay Java objects. Pure.
//!
//! These are the stages next to the connector, up to the farthest one that needs Java. Kafka's own classes among them
//! run as the Java originals. The first stage that exists only outside of Java ends the run.

use super::{
    lookup::component,
    selection::{kafka_class, select},
};
use crate::plugin::{Placement, Registry, Selector};
use levada_connector_api::{Config, ConnectorKind, abi::stage::StageKind};
use levada_plugin_host::{InlineClass, InlineStages, InlineTransform};
use levada_transforms::{aliases, own_keys};

/// The keys of the converters, in the order in which [`split`] takes them.
pub(crate) const CONVERTER_KEYS: [&str; 3] = ["key.converter", "value.converter", "header.converter"];
/// Stands in the node for a converter that runs in the task.
const PASS_BYTES: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";
/// This converter writes the `toString` of any object.
const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";
/// This transform reads and writes `java.util.Date` in values without a schema, which a batch cannot express.
const TIMESTAMP_CONVERTER: &str = "org.apache.kafka.connect.transforms.TimestampConverter";
/// Kafka's transforms that neither remove nor convert anything in a key or a value.
const PRESERVING: [&str; 7] =
    ["DropHeaders", "Filter", "HoistField", "InsertField", "InsertHeader", "RegexRouter", "TimestampRouter"];

/// A stage that can run in the task.
struct Candidate<T> {
    stage: T,
    needs_java: bool,
}

/// The stages for the task, and the connector's configuration with only the stages that remain in the node.
/// `converters` are the classes and keys in effect.
pub(crate) fn split(
    registry: &Registry,
    kind: ConnectorKind,
    connector: &Config,
    converters: [(String, Config); 3],
) -> (InlineStages, Config) {
    // From the connector outwards.
    let mut outwards = aliases(connector, "transforms");
    if kind == ConnectorKind::Sink {
        outwards.reverse();
    }
    let mut transforms: Vec<_> = outwards.iter().map_while(|alias| transform(registry, connector, alias)).collect();
    let [key, value, header] = converters;
    let needed = |(class, own): (String, Config)| {
        candidate(registry, connector, StageKind::Converter, &class, own).filter(|it| it.needs_java).map(|it| it.stage)
    };
    let is_string = [&key, &value].map(|(class, _)| kafka_class(StageKind::Converter, class) == Some(STRING_CONVERTER));
    let (key, value) = (needed(key), needed(value));
    // The converters of keys and values see serialized headers, so they need the header converter beside them.
    let header = candidate(registry, connector, StageKind::HeaderConverter, &header.0, header.1)
        .filter(|header| transforms.len() == outwards.len() && (header.needs_java || key.is_some() || value.is_some()));
    let mut inline = InlineStages {
        retry_timeout_ms: connector.get("errors.retry.timeout").and_then(|it| it.trim().parse().ok()).unwrap_or(0),
        strict_key_converter: !is_string[0] && key.is_none(),
        strict_converter: !is_string[1] && value.is_none(),
        ..InlineStages::default()
    };
    if let Some(header) = header {
        (inline.key_converter, inline.value_converter, inline.header_converter) = (key, value, Some(header.stage));
    } else {
        transforms.truncate(transforms.iter().rposition(|it| it.needs_java).map_or(0, |last| last + 1));
    }
    let mut remaining = outwards.split_off(transforms.len());
    // A transform in the node may remove or convert a bad value before the converter sees it.
    if !remaining.iter().all(|alias| preserves_values(connector, alias)) {
        (inline.strict_key_converter, inline.strict_converter) = (false, false);
    }
    inline.transforms = transforms.into_iter().map(|it| it.stage).collect();
    if kind == ConnectorKind::Sink {
        inline.transforms.reverse();
        remaining.reverse();
    }
    let mut rest = connector.clone();
    rest.insert("transforms".to_owned(), remaining.join(","));
    let moved = [&inline.key_converter, &inline.value_converter, &inline.header_converter];
    for (key, _) in CONVERTER_KEYS.into_iter().zip(moved).filter(|(_, converter)| converter.is_some()) {
        rest.retain(|other, _| !other.starts_with(key));
        rest.insert(key.to_owned(), PASS_BYTES.to_owned());
    }
    (inline, rest)
}

fn preserves_values(connector: &Config, alias: &str) -> bool {
    let class = connector.get(&format!("transforms.{alias}.type"));
    let class = class.and_then(|class| kafka_class(StageKind::Transformation, class.trim()));
    class.is_some_and(|class| class.split(['.', '$']).any(|part| PRESERVING.contains(&part)))
}

fn transform(registry: &Registry, connector: &Config, alias: &str) -> Option<Candidate<InlineTransform>> {
    let given = |key: String| connector.get(&key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let of = |kind, prefix: String| {
        candidate(registry, connector, kind, given(format!("{prefix}type"))?, own_keys(connector, kind, &prefix))
    };
    let transform = of(StageKind::Transformation, format!("transforms.{alias}."))?;
    let predicate = match given(format!("transforms.{alias}.predicate")) {
        Some(predicate) => Some(of(StageKind::Predicate, format!("predicates.{predicate}."))?),
        None => None,
    };
    let negate = given(format!("transforms.{alias}.negate")).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    Some(Candidate {
        needs_java: transform.needs_java || predicate.as_ref().is_some_and(|predicate| predicate.needs_java),
        stage: InlineTransform { transform: transform.stage, predicate: predicate.map(|it| it.stage), negate },
    })
}

fn candidate(
    registry: &Registry,
    connector: &Config,
    kind: StageKind,
    class: &str,
    mut config: Config,
) -> Option<Candidate<InlineClass>> {
    let is_requested = Placement::requested(&config) == Some(Placement::Java);
    let name = select(registry, kind, class, &mut config, "");
    let (class, location) = match component(registry, kind, &name) {
        Some(found) if found.placement() == Placement::Java => {
            // As in Kafka Connect, the connector's own copy is the default. Only its objects have the connector's classes.
            let own = registry.beside_connector(found, connector).filter(|_| Selector::parse(&name).version.is_none());
            (found.class.as_str(), own.unwrap_or(found).origin.path())
        }
        Some(_) => return None,
        None => (kafka_class(kind, &name)?, None),
    };
    let needs_java = is_requested || location.is_some() || class.starts_with(TIMESTAMP_CONVERTER);
    let stage = InlineClass { class: class.to_owned(), location: location.map(ToOwned::to_owned), config };
    Some(Candidate { stage, needs_java })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simple names of the inline classes, and what remains for the node.
    fn split_of(kind: ConnectorKind, transforms: &str, value_placement: &str) -> (String, String, String) {
        let mut connector = Config::from_iter([("transforms".to_owned(), transforms.to_owned())]);
        for (alias, class) in
            [("cast", "Cast$Value"), ("time", "TimestampConverter$Value"), ("flat", "ExtractNewRecordState")]
        {
            connector.insert(format!("transforms.{alias}.type"), class.to_owned());
        }
        let plain = |class: &str| (class.to_owned(), Config::new());
        let value =
            ("Json".to_owned(), Config::from_iter([("plugin.placement".to_owned(), value_placement.to_owned())]));
        let (inline, rest) =
            split(&Registry::default(), kind, &connector, [plain("String"), value, plain("SimpleHeaderConverter")]);
        let converters = [&inline.key_converter, &inline.value_converter, &inline.header_converter];
        let classes = inline.transforms.iter().map(|it| &it.transform).chain(converters.into_iter().flatten());
        let names: Vec<_> = classes.filter_map(|it| it.class.rsplit('.').next()?.split('$').next()).collect();
        (names.join(","), rest["transforms"].clone(), rest.get("value.converter").cloned().unwrap_or_default())
    }

    #[test]
    fn the_task_runs_the_stages_up_to_the_farthest_one_that_needs_java() {
        use ConnectorKind::{Sink, Source};
        for (kind, transforms, placement, inline, remaining, converter) in [
            (Sink, "cast", "", "", "cast", ""),
            (Sink, "flat,time,cast", "", "TimestampConverter,Cast", "flat", ""),
            (Sink, "flat,cast,time", "", "TimestampConverter", "flat,cast", ""),
            (Sink, "time,flat", "", "", "time,flat", ""),
            (Source, "cast,time,flat", "", "Cast,TimestampConverter", "flat", ""),
            (Source, "cast", "java", "Cast,JsonConverter,SimpleHeaderConverter", "", PASS_BYTES),
            (Source, "cast,flat", "java", "", "cast,flat", ""),
        ] {
            let expected = (inline.to_owned(), remaining.to_owned(), converter.to_owned());
            assert_eq!(split_of(kind, transforms, placement), expected, "{kind:?} {transforms}");
        }
    }

    #[test]
    fn a_bad_value_may_be_skipped_only_if_it_would_reach_a_converter_that_rejects_it() {
        for (transform, key, value, expected) in [
            ("RegexRouter", "String", "Json", (false, true)),
            ("InsertField$Value", "Json", "String", (true, false)),
            ("TimestampConverter$Value", "Json", "Json", (true, true)),
            ("ReplaceField$Value", "Json", "Json", (false, false)),
            ("ExtractNewRecordState", "Json", "Json", (false, false)),
        ] {
            let keys = [("transforms", "t"), ("transforms.t.type", transform)];
            let connector = Config::from_iter(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
            let converters = [key, value, "SimpleHeaderConverter"].map(|class| (class.to_owned(), Config::new()));
            let (inline, _) = split(&Registry::default(), ConnectorKind::Source, &connector, converters);
            assert_eq!((inline.strict_key_converter, inline.strict_converter), expected, "{transform}");
        }
    }
}
