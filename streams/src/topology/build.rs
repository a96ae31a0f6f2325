//! Builds a topology node by node, for the DSL's handles. The first error is kept until `build`.

use super::{
    Body, Make, NodeId, NodeSpec, SinkTopic, StoreId, StoreKind, StoreSpec, Timed, Topics, Topology,
    effects::mark_feeders_of_windows,
    groups,
    names::{self, Numbers},
    readers::Readers,
    steps::writer_of,
};
use crate::{
    error::TopologyError,
    format::ChangeTable,
    task::{EventUse, Source},
};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

#[derive(Default)]
pub(crate) struct GraphBuilder {
    numbers: Numbers,
    nodes: Vec<NodeSpec>,
    stores: Vec<StoreSpec>,
    used: HashSet<Arc<str>>,
    /// The source node of each input topic.
    read: BTreeMap<Arc<str>, NodeId>,
    readers: HashMap<NodeId, Readers>,
    copartitioned: Vec<Vec<NodeId>>,
    repartition_topics: BTreeMap<String, Option<i32>>,
    /// The source of each repartition topic, by its sink.
    bridges: HashMap<NodeId, NodeId>,
    /// The repartition sources that have an upstream filter for null keys. Setting the flag makes the filter keep null
    /// keys.
    null_filters: Vec<(NodeId, Arc<AtomicBool>)>,
    /// Joins that have a result for null keys.
    takes_null_keys: HashSet<NodeId>,
    timed: Vec<Timed>,
    /// Sources of repartition topics whose partitions are chosen by the default partitioner.
    pub hashed_sources: HashSet<NodeId>,
    /// Sources of the repartition topics through which `table` reads a connector's keys.
    pub repartitioned_tables: HashSet<NodeId>,
    /// See [`Topology::change_topics`].
    pub change_topics: BTreeMap<Arc<str>, ChangeTable>,
    /// See [`Topology::operations`].
    pub operations: BTreeMap<NodeId, String>,
    /// See [`Topology::cogroups`].
    pub cogroups: BTreeMap<StoreId, NodeId>,
    error: Option<TopologyError>,
}

impl GraphBuilder {
    /// Records an error, unless there is an earlier one.
    pub(crate) fn fail(&mut self, error: TopologyError) {
        self.error.get_or_insert(error);
    }

    pub(crate) fn check(&mut self, checked: Result<(), TopologyError>) {
        if let Err(error) = checked {
            self.fail(error);
        }
    }

    /// The next number with a prefix.
    pub(crate) fn number(&mut self, prefix: &str) -> String {
        self.numbers.next(prefix)
    }

    /// Returns `named`, or else the next number with a prefix. As in Kafka Streams, the number is used up in either
    /// case, so that naming one operator renames no other.
    pub(crate) fn name(&mut self, named: Option<&str>, prefix: &str) -> String {
        self.name_part(named, "", prefix)
    }

    /// [`GraphBuilder::name`] with a suffix after the given name.
    pub(crate) fn name_part(&mut self, named: Option<&str>, suffix: &str, prefix: &str) -> String {
        let numbered = self.number(prefix);
        named.map_or(numbered, |name| format!("{name}{suffix}"))
    }

    fn claim(&mut self, name: &str) -> Arc<str> {
        self.check(names::check(name));
        let name: Arc<str> = name.into();
        if !self.used.insert(name.clone()) {
            self.fail(TopologyError::DuplicateName { name: name.to_string() });
        }
        name
    }

    /// Adds a child of `parents`.
    pub(crate) fn add(&mut self, name: &str, body: Body, parents: &[NodeId]) -> NodeId {
        let name = self.claim(name);
        let id = self.nodes.len();
        for parent in parents {
            self.nodes[*parent].children.push(id);
        }
        if let Body::Sink { topic: SinkTopic::Topic(topic), .. } = &body {
            self.check(names::check(topic));
        }
        self.nodes.push(NodeSpec {
            name,
            body,
            parents: parents.to_vec(),
            children: Vec::new(),
            stores: Vec::new(),
            late_topic: None,
            event_use: EventUse::Idempotent,
            feeds_windows: false,
        });
        id
    }

    /// The source node of input topics, which is added unless it exists. Register its reader with
    /// [`GraphBuilder::readers`].
    pub(crate) fn input(&mut self, name: &str, topics: &Topics, make: Make<dyn Source>) -> NodeId {
        let list = match topics {
            Topics::List(list) => list.as_slice(),
            Topics::Pattern(_) => &[],
        };
        if let Some(&node) = list.first().and_then(|topic| self.read.get(topic))
            && matches!(&self.nodes[node].body, Body::Source { topics: known, .. } if known == topics)
        {
            return node;
        }

        let node = self.add(name, Body::Source { topics: topics.clone(), make }, &[]);
        for topic in list {
            self.check(names::check(topic));
            if self.read.insert(topic.clone(), node).is_some() {
                self.fail(TopologyError::TopicReadTwice { topic: topic.to_string() });
            }
        }
        node
    }

    pub(crate) fn readers(&mut self, source: NodeId) -> &mut Readers {
        self.readers.entry(source).or_default()
    }

    /// The id that the next node gets.
    pub(crate) fn next_node(&self) -> NodeId {
        self.nodes.len()
    }

    pub(crate) fn add_store(&mut self, spec: StoreSpec) -> StoreId {
        self.check(names::check(&spec.name));
        if self.stores.iter().any(|store| store.name == spec.name) {
            self.fail(TopologyError::DuplicateName { name: spec.name.to_string() });
        }
        self.stores.push(spec);
        self.stores.len() - 1
    }

    pub(crate) fn store_named(&self, name: &str) -> Option<StoreId> {
        self.stores.iter().position(|store| &*store.name == name)
    }

    /// Marks the store as read by an operator, so that it is materialized.
    pub(crate) fn activate(&mut self, store: StoreId) {
        self.stores[store].active = true;
    }

    pub(crate) fn is_active(&self, store: StoreId) -> bool {
        self.stores[store].active
    }

    pub(crate) fn is_key_value(&self, store: StoreId) -> bool {
        matches!(self.stores[store].kind, StoreKind::KeyValue | StoreKind::Versioned { .. })
    }

    /// Connects the node to the store.
    pub(crate) fn connect(&mut self, node: NodeId, store: StoreId) {
        let stores = &mut self.nodes[node].stores;
        if !stores.contains(&store) {
            stores.push(store);
        }
    }

    /// Whether `node`, or an ancestor in its task, writes one of the stores.
    pub(crate) fn is_below_writer(&self, node: NodeId, stores: &[StoreId]) -> bool {
        let mut below: HashSet<_> = stores.iter().filter_map(|store| writer_of(&self.nodes, *store)).collect();

        // A node is added after its parents, so one pass finds all descendants.
        for (id, spec) in self.nodes.iter().enumerate() {
            if below.contains(&id) {
                below.extend(&spec.children);
            }
        }
        below.contains(&node)
    }

    pub(crate) fn set_event_use(&mut self, node: NodeId, event_use: EventUse) {
        self.nodes[node].event_use = event_use;
    }

    pub(crate) fn add_timed(&mut self, timed: Timed) {
        self.timed.push(timed);
    }

    pub(crate) fn set_late_topic(&mut self, node: NodeId, topic: Arc<str>) {
        self.check(names::check(&topic));
        self.nodes[node].late_topic = Some(topic);
    }

    pub(crate) fn copartition(&mut self, sources: impl IntoIterator<Item = NodeId>) {
        let mut sources: Vec<_> = sources.into_iter().collect();
        sources.sort_unstable();
        sources.dedup();
        self.copartitioned.push(sources);
    }

    /// Adds a topic between two sub-topologies. A duplicate name is an error.
    pub(crate) fn add_repartition_topic(&mut self, name: &str, partitions: Option<i32>) {
        if self.repartition_topics.insert(name.to_owned(), partitions).is_some() {
            self.fail(TopologyError::DuplicateName { name: name.to_owned() });
        }
    }

    /// Links the sink of a repartition topic to its source. `build` sets `keeps_nulls` if a downstream join needs null
    /// keys.
    pub(crate) fn bridge(&mut self, sink: NodeId, source: NodeId, keeps_nulls: Arc<AtomicBool>) {
        self.bridges.insert(sink, source);
        self.null_filters.push((source, keeps_nulls));
    }

    /// Marks the node as a left or outer join, which has a result for a record without a key.
    pub(crate) fn takes_null_keys(&mut self, node: NodeId) {
        self.takes_null_keys.insert(node);
    }

    fn null_keys_are_of_use(&self, from: NodeId) -> bool {
        self.takes_null_keys.contains(&from)
            || self.nodes[from].children.iter().any(|child| self.null_keys_are_of_use(*child))
            || self.bridges.get(&from).is_some_and(|source| self.null_keys_are_of_use(*source))
    }

    /// Returns the finished topology, or the first error.
    pub(crate) fn build(&self) -> Result<Topology, TopologyError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        for (source, keeps_nulls) in &self.null_filters {
            keeps_nulls.store(self.null_keys_are_of_use(*source), Relaxed);
        }
        let mut nodes = self.nodes.clone();
        for node in &mut nodes {
            node.stores.retain(|store| self.stores[*store].active);
        }

        mark_feeders_of_windows(&mut nodes);

        let mut tables = BTreeMap::new();
        for (topic, node) in &self.read {
            let readers = &self.readers[node];
            if let Body::Source { make, .. } = &mut nodes[*node].body {
                *make = readers.source(topic)?;
            }
            tables.extend(readers.tables.first().map(|table| (topic.clone(), table.input)));
        }

        let sub_topologies = groups::sub_topologies(&nodes, &self.stores);
        let hashed =
            self.copartitioned.iter().filter(|sources| sources.iter().any(|node| self.hashed_sources.contains(node)));
        let hashed_inputs =
            hashed.flatten().copied().filter(|node| !nodes[*node].body.reads_any(&self.repartition_topics)).collect();
        Ok(Topology {
            hashed_inputs,
            nodes,
            stores: self.stores.clone(),
            sub_topologies,
            copartitioned: self.copartitioned.clone(),
            repartition_topics: self.repartition_topics.clone(),
            timed: self.timed.clone(),
            tables,
            change_topics: self.change_topics.clone(),
            operations: self.operations.clone(),
            cogroups: self.cogroups.clone(),
        })
    }
}
