//! The profiled connectors, indexed so that one finds its neighbours without a scan of all others. Pure.

use super::{
    imported_output::routed_topics,
    index::{Index, literal_prefix},
    nested_warehouse::{directory, warehouse},
    profile::Profile,
};
use levada_connect::topic_claims::Writer;
use levada_connector_api::{ConnectorKind, Diagnostic, DiagnosticKind};
use levada_java_compat::regex::JavaRegex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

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

    pub(super) fn nullable(&self) -> Option<&Diagnostic> {
        self.warnings.iter().find(|warning| warning.kind == DiagnosticKind::NULLABLE_DEFAULT)
    }

    /// The topics that a source is known to write.
    pub(super) fn written(&self) -> impl Iterator<Item = &String> {
        let declared = self.profile.declaration.topics.iter().chain(&self.table_topics);
        self.topics.iter().flatten().chain(declared.filter(|_| !self.profile.may_route()))
    }

    /// The prefixes of the other topics that a source may write.
    pub(super) fn prefixes(&self) -> &[String] {
        if self.table_topics.is_empty() && !self.profile.may_route() {
            &self.profile.declaration.topic_prefixes
        } else {
            &[]
        }
    }

    pub(super) fn observed(&self) -> &[String] {
        self.topics.as_deref().unwrap_or_default()
    }

    /// What begins all topics of a source whose topics cannot be listed in advance.
    fn namespace(&self) -> Option<String> {
        if self.profile.may_route() {
            return Some(String::new());
        }

        self.profile.declaration.cdc_prefix.as_ref()?;
        Some(Writer::of(&self.profile.stored, &self.profile.summary)?.namespace().to_owned())
    }

    /// What a sink reads.
    pub(crate) fn subscription(&self) -> Subscription<'_> {
        let Profile { topics, pattern, cluster, .. } = &*self.profile;
        Subscription { named: topics, existing: self.observed(), pattern: pattern.as_ref(), cluster: cluster.as_ref() }
    }
}

/// What a sink reads, whether or not it has a profile.
#[derive(Clone, Copy)]
pub(crate) struct Subscription<'a> {
    pub(super) named: &'a [String],
    pub(super) existing: &'a [String],
    pub(super) pattern: Option<&'a JavaRegex>,
    pub(super) cluster: Option<&'a String>,
}

/// Which connectors write and read which topics.
#[derive(Clone, Default)]
pub(crate) struct Topology {
    /// Increases with each change of `ends`.
    generation: u64,
    ends: BTreeMap<String, Arc<End>>,
    /// The sources by [`End::written`], by [`End::prefixes`] and by [`End::namespace`].
    writers: Index,
    prefixes: Index,
    namespaces: Index,
    /// The sources about whose topics nothing is known yet.
    unknown: BTreeSet<String>,
    /// The sinks by their named and existing topics, and by the beginnings of their patterns.
    readers: Index,
    patterns: Index,
    /// The sinks by the directories of their plain files, and by those of their tables.
    directories: Index,
    warehouses: Index,
    /// The connectors by the objects that they need on a server, and by those that they report as idle.
    objects: Index,
    idle_objects: Index,
    /// The topics that each connector has used, even without a profile, and the connectors by those topics.
    used: BTreeMap<String, Vec<String>>,
    users: Index,
}

impl Topology {
    pub(super) fn of(ends: &[End]) -> Self {
        let mut topology = Self::default();
        for end in ends {
            topology.insert(end.clone());
        }
        topology
    }

    /// Adds a connector, or replaces the one with its name.
    pub(crate) fn insert(&mut self, end: End) {
        let name = end.profile.name.clone();
        self.remove(&name);

        self.index(&end, true);
        if end.profile.kind == ConnectorKind::Source && end.written().next().is_none() && end.prefixes().is_empty() {
            self.unknown.insert(name.clone());
        }
        self.ends.insert(name, Arc::new(end));
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.generation += 1;
        self.unknown.remove(name);
        if let Some(end) = self.ends.remove(name) {
            self.index(&end, false);
        }
    }

    fn index(&mut self, end: &End, is_listed: bool) {
        let Profile { name, kind, declaration, topics, pattern, .. } = &*end.profile;

        let idle = end.warnings.iter().filter(|warning| warning.kind == DiagnosticKind::IDLE_OBJECT);
        self.idle_objects.set(idle.filter_map(|warning| warning.occurrence.as_ref()), name, is_listed);
        self.objects.set(&declaration.server_objects, name, is_listed);

        if *kind == ConnectorKind::Source {
            self.writers.set(end.written(), name, is_listed);
            self.prefixes.set(end.prefixes(), name, is_listed);
            self.namespaces.set(end.namespace(), name, is_listed);
        } else {
            self.directories.set(directory(&end.profile), name, is_listed);
            self.warehouses.set(warehouse(&end.profile), name, is_listed);
            self.readers.set(topics.iter().chain(end.observed()), name, is_listed);
            self.patterns.set(pattern.iter().map(|regex| literal_prefix(regex.pattern())), name, is_listed);
        }
    }

    /// Replaces the topics that a connector has used.
    pub(crate) fn set_used(&mut self, name: &str, topics: Vec<String>) {
        self.users.set(self.used.remove(name).unwrap_or_default(), name, false);
        self.users.set(&topics, name, true);
        if !topics.is_empty() {
            self.used.insert(name.to_owned(), topics);
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn get(&self, name: &str) -> Option<&End> {
        #[cfg(test)]
        super::lookups::count();

        self.ends.get(name).map(Arc::as_ref)
    }

    /// All connectors, sorted by name.
    pub(crate) fn all(&self) -> Vec<&End> {
        self.resolve(self.ends.keys())
    }

    /// The connectors with these names, sorted and each once.
    fn resolve<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Vec<&End> {
        BTreeSet::from_iter(names).into_iter().filter_map(|name| self.get(name)).collect()
    }

    /// Whether nothing is known yet about the topics of some source.
    pub(super) fn is_incomplete(&self) -> bool {
        !self.unknown.is_empty()
    }

    pub(super) fn written_topics(&self) -> impl Iterator<Item = &str> {
        self.writers.keys()
    }

    pub(super) fn users_of_object(&self, object: &str) -> impl Iterator<Item = &String> {
        self.objects.get(object)
    }

    /// The connectors that have written or read one of these topics.
    pub(crate) fn users_of(&self, topics: &[String]) -> BTreeSet<String> {
        topics.iter().flat_map(|topic| self.users.get(topic)).cloned().collect()
    }

    /// The sources that write a topic, or declare that they will.
    pub(super) fn known_writers(&self, topic: &str) -> Vec<&End> {
        self.resolve(self.writers.get(topic))
    }

    /// The known writers of a topic, or else the source with the longest prefix of it.
    pub(super) fn writers_of(&self, topic: &str) -> Vec<&String> {
        let known: Vec<_> = self.writers.get(topic).collect();
        if known.is_empty() { Vec::from_iter(self.prefixes.prefixes_of(topic).pop()) } else { known }
    }

    /// The sources that write a topic of a sink, or declare that they will. A prefix does not count for a named topic,
    /// which may be mistyped.
    pub(crate) fn sources(&self, sink: Subscription<'_>) -> Vec<&End> {
        let mut sources = match sink.pattern {
            Some(pattern) => self.sources_of_pattern(pattern, sink.existing),
            None => self.resolve(sink.named.iter().chain(sink.existing).flat_map(|topic| self.writers.get(topic))),
        };

        sources.retain(|source| source.profile.cluster.as_ref() == sink.cluster);
        sources
    }

    fn sources_of_pattern(&self, pattern: &JavaRegex, existing: &[String]) -> Vec<&End> {
        let matches = |topic: &String| pattern.matches(topic).unwrap_or(false);
        let beginning = literal_prefix(pattern.pattern());

        let mut names: Vec<_> = existing.iter().flat_map(|topic| self.writers_of(topic)).collect();
        let has_topics = !names.is_empty();
        for source in self.resolve(self.writers.starting_with(&beginning)) {
            if source.written().any(matches) {
                names.push(&source.profile.name);
            }
        }

        // The names of future tables are unknown, so a source's prefix has to show whether the pattern is meant for it.
        let text = pattern.pattern().replace(['\\', '^', '[', ']'], "");
        let fits_tables =
            |prefix: &String| ["schema", "public"].iter().any(|schema| matches(&format!("{prefix}{schema}.table")));
        for source in self.resolve(self.prefixes.overlapping(&beginning)) {
            let is_meant = if has_topics {
                source.written().next().is_none() && source.prefixes().iter().any(fits_tables)
            } else {
                source.prefixes().iter().any(|prefix| text.starts_with(prefix) || fits_tables(prefix))
            };
            if is_meant {
                names.push(&source.profile.name);
            }
        }
        self.resolve(names)
    }

    /// [`Self::sources`], and those whose prefixes fit a named topic that nobody is known to write.
    pub(super) fn possible_sources(&self, sink: &End) -> Vec<&End> {
        let own = &sink.profile;
        let known = self.sources(sink.subscription()).into_iter().map(|source| &source.profile.name);

        let mut sources = self.resolve(known.chain(own.topics.iter().flat_map(|topic| self.writers_of(topic))));
        sources.retain(|source| source.profile.cluster == own.cluster && source.profile.name != own.name);
        sources
    }

    /// At least the sources that may write a topic with one of these beginnings.
    pub(crate) fn candidate_writers(&self, beginnings: &[String]) -> Vec<&End> {
        let names =
            beginnings.iter().flat_map(|text| [self.writers.starting_with(text), self.namespaces.overlapping(text)]);
        self.resolve(names.flatten())
    }

    /// At least the sources that may write a topic which this sink selects.
    pub(crate) fn candidate_sources(&self, sink: &Profile) -> Vec<&End> {
        let beginning = sink.pattern.iter().map(|regex| literal_prefix(regex.pattern()));
        self.candidate_writers(&sink.topics.iter().cloned().chain(beginning).collect::<Vec<_>>())
    }

    /// At least the sinks that read one of these topics, or one with such a prefix.
    pub(crate) fn candidate_readers(&self, topics: &[String], prefixes: &[String]) -> Vec<&End> {
        let mut names = Vec::new();
        for topic in topics {
            names.extend(self.readers.get(topic));
            names.extend(self.patterns.prefixes_of(topic));
        }
        for prefix in prefixes {
            names.extend(self.readers.starting_with(prefix));
            names.extend(self.patterns.overlapping(prefix));
        }
        self.resolve(names)
    }

    /// The sinks with the same exclusive output that may share a topic with this one.
    pub(super) fn with_same_output(&self, sink: &End) -> Vec<&End> {
        let Profile { declaration, topics, pattern, .. } = &*sink.profile;
        if declaration.exclusive_output.is_none() {
            return Vec::new();
        }

        let beginning = pattern.as_ref().map(|regex| literal_prefix(regex.pattern()));
        let mut others = self.candidate_readers(topics, beginning.as_slice());
        others.retain(|other| other.profile.declaration.exclusive_output == declaration.exclusive_output);
        others
    }

    /// The file sinks in whose directories this sink has its warehouse.
    pub(super) fn around_warehouse(&self, sink: &End) -> Vec<&End> {
        self.resolve(warehouse(&sink.profile).into_iter().flat_map(|path| self.directories.prefixes_of(path)))
    }

    /// At least the other connectors that have a note about this one.
    pub(crate) fn dependents(&self, end: &End) -> Vec<&End> {
        let own = &end.profile;
        let mut found = if own.kind == ConnectorKind::Source {
            let topics: Vec<_> = end.written().cloned().chain(routed_topics(own)).collect();
            self.candidate_readers(&topics, end.prefixes())
        } else {
            let nested = directory(own).into_iter().flat_map(|path| self.warehouses.starting_with(path));
            [self.with_same_output(end), self.resolve(nested)].concat()
        };

        found.extend(
            self.resolve(own.declaration.server_objects.iter().flat_map(|object| self.idle_objects.get(object))),
        );
        found.retain(|other| other.profile.name != own.name);
        found
    }

    /// At least the other connectors that share this one's output, or whose files it would import or supply.
    pub(crate) fn neighbours(&self, end: &End) -> Vec<&End> {
        let own = &end.profile;
        let mut found = self.dependents(end);
        found.extend(self.around_warehouse(end));

        if own.example_file.is_some() {
            found.extend(self.candidate_sources(own));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::tests::end;
    use levada_connector_api::Declaration;

    fn source(name: &str) -> End {
        let mut declared = Declaration::default();
        declared.topic_prefixes.push(format!("{name}."));
        end(ConnectorKind::Source, declared, &format!("name={name}"))
    }

    fn names(ends: Vec<&End>) -> Vec<&str> {
        ends.into_iter().map(|end| end.profile.name.as_str()).collect()
    }

    #[test]
    fn a_running_sink_also_has_the_source_whose_tables_it_awaits() {
        let topics = Some(vec!["shop1.public.orders".to_owned()]);
        let running = End { topics: topics.clone(), ..source("shop1") };
        let sink = End { topics, ..end(ConnectorKind::Sink, Declaration::default(), "name=lake topics.regex=shop.*") };
        let mut topology = Topology::of(&[running, source("shop2"), source("crm"), sink.clone()]);

        assert_eq!(names(topology.sources(sink.subscription())), ["shop1", "shop2"]);
        assert_eq!(names(topology.dependents(&source("shop2"))), ["lake"]);
        assert!(topology.dependents(&source("crm")).is_empty());

        topology.remove("shop1");
        assert_eq!(topology.written_topics().count(), 0);
    }
}
