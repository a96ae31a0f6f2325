//! Finds which sources feed each sink, and applies the rules to them. Pure.

use super::{compare, imported_output::imported_output, profile::Profile, shared_output::shared_output};
use crate::kinds::UNWRITTEN_TOPIC;
use levada_connector_api::{ConnectorKind, Diagnostic, DiagnosticKind, config::nearest};
use std::{collections::BTreeMap, sync::Arc};

/// A connector, with what the worker has observed of it.
#[derive(Clone, Debug)]
pub struct End {
    pub(crate) profile: Arc<Profile>,
    /// What the connector's own checks have found.
    pub(crate) warnings: Vec<Diagnostic>,
    /// The topics that a source has written, or the existing topics of a sink. `None` until a sink's are known.
    pub(crate) topics: Option<Vec<String>>,
    /// The topics of all tables of a CDC source, before transforms. Empty if they are unknown.
    pub(crate) table_topics: Vec<String>,
}

impl End {
    /// A connector that has not run yet.
    pub fn new(profile: Arc<Profile>, warnings: Vec<Diagnostic>) -> Self {
        Self { profile, warnings, topics: None, table_topics: Vec::new() }
    }

    fn nullable(&self) -> Option<&Diagnostic> {
        self.warnings.iter().find(|warning| warning.kind == DiagnosticKind::NULLABLE_DEFAULT)
    }

    fn may_route(&self) -> bool {
        self.profile.transforms.iter().any(|link| link.may_route)
    }

    /// The topics that a source is known to write.
    pub(super) fn written(&self) -> impl Iterator<Item = &String> {
        let declared = self.profile.declaration.topics.iter().chain(&self.table_topics);
        self.topics.iter().flatten().chain(declared.filter(|_| !self.may_route()))
    }

    /// The prefixes of the other topics that a source may write.
    pub(super) fn prefixes(&self) -> &[String] {
        if self.table_topics.is_empty() && !self.may_route() { &self.profile.declaration.topic_prefixes } else { &[] }
    }
}

/// The sources, by their topics.
struct Writers<'a> {
    exact: BTreeMap<&'a str, Vec<&'a End>>,
    prefixes: Vec<(&'a str, &'a End)>,
    /// Whether nothing is known yet about the topics of some source.
    is_incomplete: bool,
}

impl<'a> Writers<'a> {
    fn of(ends: &'a [End]) -> Self {
        let mut writers = Self { exact: BTreeMap::new(), prefixes: Vec::new(), is_incomplete: false };
        for source in ends.iter().filter(|end| end.profile.kind == ConnectorKind::Source) {
            for topic in source.written() {
                writers.exact.entry(topic).or_default().push(source);
            }
            writers.prefixes.extend(source.prefixes().iter().map(|prefix| (prefix.as_str(), source)));
            writers.is_incomplete |= source.written().next().is_none() && source.prefixes().is_empty();
        }
        writers
    }

    fn of_topic(&self, topic: &str) -> Vec<&'a End> {
        self.exact.get(topic).cloned().unwrap_or_else(|| {
            let fitting = self.prefixes.iter().filter(|(prefix, _)| topic.starts_with(prefix));
            fitting.max_by_key(|(prefix, _)| prefix.len()).map(|(_, source)| *source).into_iter().collect()
        })
    }

    /// The sources that feed a sink, each once.
    fn of_sink(&self, sink: &End) -> Vec<&'a End> {
        let named = sink.profile.topics.iter().chain(sink.topics.iter().flatten());
        let mut sources: Vec<_> = named.flat_map(|topic| self.of_topic(topic)).collect();
        if let Some(pattern) = sink.profile.pattern.as_ref().filter(|_| sources.is_empty()) {
            let matches = |topic: &str| pattern.matches(topic).unwrap_or(false);
            let literal = sink
                .profile
                .stored
                .get("topics.regex")
                .map(|text| text.replace(['\\', '^', '[', ']'], ""))
                .unwrap_or_default();
            sources.extend(self.exact.iter().filter(|(topic, _)| matches(topic)).flat_map(|(_, sources)| sources));
            let fitting = self
                .prefixes
                .iter()
                .filter(|(prefix, _)| literal.starts_with(prefix) || matches(&format!("{prefix}schema.table")));
            sources.extend(fitting.map(|(_, source)| *source));
        }
        sources.retain(|source| source.profile.cluster == sink.profile.cluster);
        sources.sort_by_key(|source| &source.profile.name);
        sources.dedup_by_key(|source| &source.profile.name);
        sources
    }

    /// The parts of a sink's subscription for which there is no topic.
    fn missing(&self, sink: &End, has_sources: bool) -> Vec<Diagnostic> {
        let Some(existing) = &sink.topics else { return Vec::new() };
        let missing = sink.profile.topics.iter().filter(|topic| !existing.contains(topic));
        let mut found: Vec<_> =
            missing.map(|topic| self.missing_topic(topic).with_key("topics").with_topic(topic)).collect();
        if sink.profile.pattern.is_some() && existing.is_empty() && !has_sources && !self.is_incomplete {
            let pattern = sink.profile.stored.get("topics.regex").map_or("", String::as_str);
            let message = format!(
                "topics.regex={pattern} matches no topic, and no connector writes one that it would match; it must match a whole name"
            );
            found.push(Diagnostic::note(message).with_kind(UNWRITTEN_TOPIC).with_key("topics.regex"));
        }
        found
    }

    fn missing_topic(&self, topic: &str) -> Diagnostic {
        let waits = format!("topic {topic} does not exist; the sink waits for it");
        if self.is_incomplete || !self.of_topic(topic).is_empty() {
            return Diagnostic::note(waits);
        }
        let known = || self.exact.keys().copied();
        let same_table = known().find(|known| known.rsplit('.').next() == topic.rsplit('.').next());
        let hint = same_table.or_else(|| nearest(topic, known())).map(|meant| format!(": did you mean {meant}?"));
        Diagnostic::note(format!("{waits}, but no connector writes it{}", hint.unwrap_or_default()))
            .with_kind(UNWRITTEN_TOPIC)
    }
}

/// The sources that are known to write a topic of a sink. A prefix does not count for a named topic, which may be mistyped.
pub(crate) fn known_sources(ends: &[End], sink: &str) -> Vec<String> {
    let Some(sink) = ends.iter().find(|end| end.profile.name == sink) else { return Vec::new() };
    let mut writers = Writers::of(ends);
    writers.prefixes.retain(|_| sink.profile.pattern.is_some());
    writers.of_sink(sink).into_iter().map(|source| source.profile.name.clone()).collect()
}

/// The findings of each connector, in the order of `ends`.
pub fn check(ends: &[End]) -> Vec<Vec<Diagnostic>> {
    let writers = Writers::of(ends);
    let of = |end: &End| {
        let mut found = end.profile.findings.clone();
        found.extend(end.warnings.iter().filter(|warning| warning.kind != DiagnosticKind::NULLABLE_DEFAULT).cloned());
        for idle in found.iter_mut().filter(|warning| warning.kind == DiagnosticKind::IDLE_OBJECT) {
            protect_if_needed(idle, &end.profile.name, ends);
        }

        if end.profile.kind == ConnectorKind::Source {
            found.extend(end.nullable().and_then(|nullable| compare::nulls_in_source(&end.profile, nullable)));
            found.extend(compare::nulls_in_protobuf(&end.profile));
        } else {
            let sources = writers.of_sink(end);
            found.extend(
                sources.iter().flat_map(|source| compare::pair(&source.profile, &end.profile, source.nullable())),
            );
            found.extend(ends.iter().find_map(|other| {
                shared_output(&end.profile, &other.profile, other.topics.as_deref().unwrap_or_default())
            }));
            found.extend(sources.iter().filter_map(|source| {
                imported_output(&source.profile, source.topics.as_deref().unwrap_or_default(), &end.profile)
                    .unwrap_or_else(|error| {
                        Some(Diagnostic::note(error.to_string()).with_occurrence(&source.profile.name))
                    })
            }));
            found.extend(compare::timer(&end.profile));
            found.extend(writers.missing(end, !sources.is_empty()));
        }
        Diagnostic::bounded(found)
    };
    ends.iter().map(of).collect()
}

/// Withdraws the advice to drop an object that another connector needs. The servers are not compared, because one
/// server can have many addresses.
fn protect_if_needed(idle: &mut Diagnostic, reporter: &str, ends: &[End]) {
    let Some(object) = &idle.occurrence else { return };
    let mut others = ends.iter().filter(|end| end.profile.name != reporter);
    let Some(owner) = others.find(|end| end.profile.declaration.server_objects.contains(object)) else { return };

    idle.message = format!("{}; connector {} uses one with this name", idle.message, owner.profile.name);
    idle.remedies.clear();
}
