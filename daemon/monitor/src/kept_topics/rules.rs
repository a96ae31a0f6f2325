//! Finds the keys of a source or a sink that treat the two topics of a renamed table differently. Pure.

use levada_connect::source_task::TopicCreation;
use levada_connector_api::Config;
use levada_java_compat::regex::JavaRegex;
use levada_transforms::{Difference, Matched, RenameComparison, TopicPair, aliases};

const TOPICS: &str = "topics";
const PATTERN: &str = "topics.regex";

/// The effective keys of a sink. A part is `None` while its placeholders cannot be resolved.
pub(super) struct SinkKeys {
    /// At least `topics` and `topics.regex`.
    pub selection: Option<Config>,
    /// All keys, with those of its transforms resolved.
    pub config: Option<Config>,
}

/// Follows the two topics through a source. The result has the topics as they are in the cluster.
pub(super) fn through_source(config: &Config, topics: TopicPair, delimiter: &str) -> RenameComparison {
    let mut comparison = RenameComparison::new(topics, delimiter);
    comparison.follow(config);

    // With invalid groups, the source does not run.
    let creation = TopicCreation::from_config(config).unwrap_or_default();
    let settings = |topic: &str| {
        let new = creation.topic(topic);
        (new.partitions, new.replication_factor, new.configs)
    };

    let differing = comparison.routes.iter().filter(|topics| settings(&topics.kept) != settings(&topics.named));
    let differences = differing.map(|topics| Difference::new("topic.creation.groups", Matched::Unknown, topics));
    comparison.differences.extend(differences);
    comparison
}

/// The differences that a sink makes between the topics that a source has `written`.
pub(super) fn in_sink(written: &RenameComparison, sink: &SinkKeys) -> Vec<Difference> {
    let mut found = Vec::new();

    for topics in &written.routes {
        let unknown = |key| Difference::new(key, Matched::Unknown, topics);
        let Some(selection) = &sink.selection else {
            found.push(unknown(TOPICS));
            continue;
        };

        let (key, [kept, named]) = selected(selection, topics);
        found.extend(Matched::of(kept, named).map(|matched| Difference::new(key, matched, topics)));
        if !kept {
            continue;
        }

        let Some(config) = &sink.config else {
            found.push(unknown("transforms"));
            continue;
        };
        let mut own = RenameComparison { routes: [topics.clone()].into(), differences: Vec::new(), ..*written };
        own.follow(config);

        found.append(&mut own.differences);
        found.extend(own.routes.iter().flat_map(|routed| in_own_keys(config, &own, routed)));
    }
    found
}

/// The key that selects a sink's topics, and whether it selects the kept and the named one.
fn selected(selection: &Config, topics: &TopicPair) -> (&'static str, [bool; 2]) {
    let both = [topics.kept.as_str(), topics.named.as_str()];

    let listed = aliases(selection, TOPICS);
    if !listed.is_empty() {
        return (TOPICS, both.map(|topic| listed.contains(&topic)));
    }

    let pattern = selection.get(PATTERN).and_then(|pattern| JavaRegex::new(pattern.trim()).ok());
    (PATTERN, both.map(|topic| pattern.as_ref().is_some_and(|pattern| pattern.matches(topic).unwrap_or(false))))
}

/// The differences in the keys that the sink itself reads. No plugin declares its settings for single topics, so they are
/// recognized by the topic's name in them.
fn in_own_keys(config: &Config, comparison: &RenameComparison, topics: &TopicPair) -> Vec<Difference> {
    let is_workers =
        |key: &str| [TOPICS, PATTERN].contains(&key) || key.starts_with("transforms") || key.starts_with("predicates");

    let matched = |key: &str, value: &str| {
        if routes_by_name(comparison, key, value) {
            return Some(Matched::Unknown);
        }
        if topics.kept == topics.named {
            return None;
        }
        in_name_of_key(config, key, topics).or_else(|| in_mapping(key, value, topics))
    };

    let own = config.iter().filter(|(key, _)| !is_workers(key));
    own.filter_map(|(key, value)| Some(Difference::new(key, matched(key, value)?, topics))).collect()
}

/// Whether a key chooses the target by the name in each event. The rows from before the rename would stay in another one.
fn routes_by_name(comparison: &RenameComparison, key: &str, value: &str) -> bool {
    let parts = comparison.parts;
    let may_be_name = |field: &str| parts.are_read_by(field) || (comparison.is_name_copied && field != "topic");

    let mut variables = value.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    let is_route = key.contains("route") && !value.trim().is_empty();

    // A config provider's placeholder has a colon.
    variables.any(|variable| !variable.contains(':') && may_be_name(variable)) || (is_route && may_be_name(value))
}

/// Compares a key such as `PREFIX.TOPIC.SETTING` with that of the other topic.
fn in_name_of_key(config: &Config, key: &str, topics: &TopicPair) -> Option<Matched> {
    let [kept, named] = [&topics.kept, &topics.named].map(|topic| format!(".{topic}."));
    let (other, matched) = if key.contains(&kept) {
        (key.replace(&kept, &named), Matched::OnlyKept)
    } else if key.contains(&named) {
        (key.replace(&named, &kept), Matched::OnlyNamed)
    } else {
        return None;
    };

    match config.get(&other) {
        None => Some(matched),
        value => (value != config.get(key)).then_some(Matched::Unknown),
    }
}

/// Looks for the topics in a list such as `TOPIC:TABLE,TOPIC:TABLE`.
fn in_mapping(key: &str, value: &str, topics: &TopicPair) -> Option<Matched> {
    if !key.contains("topic") && !key.contains("map") {
        return None;
    }

    let lists = |topic: &str| value.split([',', ';', ':', '=']).any(|item| item.trim() == topic);
    match (lists(&topics.kept), lists(&topics.named)) {
        (true, true) => Some(Matched::Unknown),
        (kept, named) => Matched::of(kept, named),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RENAMED: &str = "shop.public.bills";
    const MOVED: &str = "shop.hr.invoices";
    const ALL: &str = "topics.regex=shop[.].*";

    fn config(keys: &str) -> Config {
        let pairs = keys.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn written(source: &str, named: &str) -> RenameComparison {
        through_source(&config(source), TopicPair { kept: "shop.public.invoices".into(), named: named.into() }, ".")
    }

    fn matched(source: &str, sink: &str, named: &str) -> Vec<Matched> {
        let written = written(source, named);
        let of_sink = in_sink(&written, &SinkKeys { selection: Some(config(sink)), config: Some(config(sink)) });
        written.differences.iter().chain(&of_sink).map(|difference| difference.matched).collect()
    }

    #[test]
    fn the_defaults_of_a_change_log_make_no_difference() {
        let source = "topic.creation.default.partitions=1 topic.creation.default.cleanup.policy=delete";
        let sink = format!(
            "{ALL} transforms=changes transforms.changes.type=ChangeRows iceberg.tables.name-template=${{topic}} \
             connection.password=${{file:/source/db:table}}"
        );

        for named in [RENAMED, MOVED, "shop.hr.bills"] {
            assert_eq!(matched(source, &sink, named), [], "{named}");
        }
    }

    #[test]
    fn a_selection_has_to_match_both_topics_or_neither() {
        for (sink, expected) in [
            ("topics.regex=shop[.]public[.].*", &[Matched::OnlyKept][..]),
            ("topics.regex=shop[.]hr[.].*", &[Matched::OnlyNamed]),
            ("topics=other,shop.hr.invoices", &[Matched::OnlyNamed]),
            ("topics=shop.public.invoices,shop.hr.invoices", &[]),
            ("topics=other transforms=t transforms.t.type=com.example.Unknown", &[]),
        ] {
            assert_eq!(matched("", sink, MOVED), expected, "{sink}");
        }

        let unresolved = SinkKeys { selection: None, config: None };
        assert_eq!(in_sink(&written("", MOVED), &unresolved)[0].matched, Matched::Unknown);
    }

    #[test]
    fn sinks_and_creation_groups_get_the_topics_after_the_sources_transforms() {
        let router =
            "transforms=r transforms.r.type=RegexRouter transforms.r.regex=.*[.](.*) transforms.r.replacement=$1";
        assert_eq!(matched(router, "topics=invoices", MOVED), []);
        assert_eq!(matched(router, "topics=invoices", RENAMED), [Matched::OnlyKept]);

        let group =
            "topic.creation.groups=short topic.creation.short.include=bills topic.creation.short.retention.ms=1";
        assert_eq!(matched(group, ALL, RENAMED), []);
        assert_eq!(matched(&format!("{router} {group}"), ALL, RENAMED), [Matched::Unknown]);
    }

    #[test]
    fn a_sinks_own_keys_count_if_they_name_a_topic_or_route_by_the_tables_name() {
        let partitioned = |topic: &str| format!("iceberg.table.{topic}.partition-by=day(at)");
        let both = format!("{} {}", partitioned(RENAMED), partitioned("shop.public.invoices"));

        for (keys, expected) in [
            (partitioned(RENAMED).as_str(), &[Matched::OnlyNamed][..]),
            (both.as_str(), &[]),
            ("topics.to.tables.mapping=shop.public.invoices:t", &[Matched::OnlyKept]),
            ("table.name.format=${source.table}", &[Matched::Unknown]),
            ("table.name.format=${source.schema}.${topic}", &[]),
            ("iceberg.tables.route-field=source.table", &[Matched::Unknown]),
            ("iceberg.tables.route-field=country", &[]),
        ] {
            assert_eq!(matched("", &format!("{ALL} {keys}"), RENAMED), expected, "{keys}");
        }
    }
}
