//! Which operators need a watermark, and which upstream tasks it depends on. Pure.

use crate::{
    runtime::plan::{Counts, Plan, listed},
    task::{ClockId, NodeTiming, Timing},
    topology::{Body, NodeId, SinkTopic, Topology},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A topic that tasks read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Topic {
    /// Its name at the broker.
    pub name: Arc<str>,
    pub partitions: i32,
    pub is_repartition: bool,
}

/// The watermark of the operators that have the same sources.
#[derive(Clone, Debug)]
pub(super) struct Clock {
    pub sub_topology: usize,
    pub inputs: Vec<Topic>,
    /// The sinks of the repartition topics among the inputs.
    pub writers: Vec<NodeId>,
}

/// The sink of a repartition topic that a watermark depends on.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    /// The topic's name in the topology.
    pub topic: String,
    pub sub_topology: usize,
    /// The topics whose records reach the sink.
    pub inputs: Vec<Topic>,
    /// Present if those records have a watermark themselves.
    pub clock: Option<ClockId>,
}

impl Writer {
    /// How many tasks write records.
    pub(super) fn tasks(&self) -> i32 {
        self.inputs.iter().map(|topic| topic.partitions).max().unwrap_or(0)
    }
}

/// Empty if watermarks are disabled, or if no operator needs one.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatermarkPlan {
    pub timing: Timing,
    pub(super) clocks: Vec<Clock>,
    pub(super) writers: BTreeMap<NodeId, Writer>,
}

impl WatermarkPlan {
    /// `external` has the partition counts of the input topics. `internal_name` returns the broker's name of a
    /// repartition topic.
    pub(crate) fn new(
        topology: &Topology,
        plan: &Plan,
        external: &Counts,
        internal_name: &dyn Fn(&str) -> String,
    ) -> Self {
        let mut planner =
            Planner { topology, plan, external, internal_name, known: BTreeMap::new(), result: Self::default() };
        for timed in &topology.timed {
            let nodes: Vec<_> = timed.nodes.iter().chain(&timed.readers).copied().collect();
            let Some(clock) = planner.clock(&nodes) else { continue };
            let is_delayed = planner.is_delayed(&timed.nodes);
            let timing = &mut planner.result.timing;
            timing.nodes.extend(
                timed.nodes.iter().map(|node| (*node, NodeTiming { clock: Some(clock), is_delayed, reports: None })),
            );
            let own = timed.stores.iter().filter(|store| topology.stores[**store].global_topic.is_none());
            timing.stores.extend(own.map(|store| (*store, clock)));
        }
        planner.result
    }

    /// Whether downstream tasks wait for the commits of this sub-topology's tasks.
    pub(crate) fn reports(&self, sub_topology: usize) -> bool {
        self.writers.values().any(|writer| writer.sub_topology == sub_topology)
    }
}

struct Planner<'a> {
    topology: &'a Topology,
    plan: &'a Plan,
    external: &'a Counts,
    internal_name: &'a dyn Fn(&str) -> String,
    /// The clock of each set of sources.
    known: BTreeMap<BTreeSet<NodeId>, Option<ClockId>>,
    result: WatermarkPlan,
}

impl<'a> Planner<'a> {
    /// The nodes upstream of `nodes` in their task.
    fn ancestors(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let (mut found, mut open) = (BTreeSet::new(), nodes.to_vec());
        while let Some(node) = open.pop() {
            open.extend(self.topology.nodes[node].parents.iter().filter(|parent| found.insert(**parent)));
        }
        found
    }

    fn is_delayed(&self, nodes: &[NodeId]) -> bool {
        let ancestors = self.ancestors(nodes);
        self.topology
            .timed
            .iter()
            .filter(|timed| timed.delays)
            .flat_map(|timed| &timed.nodes)
            .any(|node| ancestors.contains(node))
    }

    fn sources(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let mut sources = self.ancestors(nodes);
        // A join that waits for a table also releases records by that table's time. Iterate backwards to include joins
        // that are upstream of the table.
        for timed in self.topology.timed.iter().rev().filter(|timed| timed.delays) {
            if timed.nodes.iter().any(|node| sources.contains(node)) {
                sources.extend(self.ancestors(&timed.readers));
            }
        }
        sources.retain(|node| matches!(self.topology.nodes[*node].body, Body::Source { .. }));
        sources
    }

    fn topics(&self, sources: &BTreeSet<NodeId>) -> Vec<&'a str> {
        sources.iter().flat_map(|source| listed(self.topology, *source)).collect()
    }

    fn inputs(&self, sources: &BTreeSet<NodeId>) -> Vec<Topic> {
        let topic = |name: &str| match self.plan.repartition.get(name) {
            Some(partitions) => {
                Topic { name: (self.internal_name)(name).into(), partitions: *partitions, is_repartition: true }
            }
            None => Topic {
                name: name.into(),
                partitions: self.external.get(name).copied().unwrap_or(0),
                is_repartition: false,
            },
        };
        self.topics(sources).into_iter().map(topic).collect()
    }

    fn sub_topology(&self, node: NodeId) -> usize {
        self.topology.sub_topologies.iter().position(|group| group.nodes.contains(&node)).unwrap_or(0)
    }

    /// The clock of `nodes`. They need no clock if no repartition topic is upstream, or if all their records come in
    /// order from a single task.
    fn clock(&mut self, nodes: &[NodeId]) -> Option<ClockId> {
        let sources = self.sources(nodes);
        if let Some(known) = self.known.get(&sources) {
            return *known;
        }
        // Ends the recursion if an application writes to its own repartition topic.
        self.known.insert(sources.clone(), None);
        let (topics, inputs) = (self.topics(&sources), self.inputs(&sources));
        let mut writers = BTreeMap::new();
        for (id, node) in self.topology.nodes.iter().enumerate() {
            if let Body::Sink { topic: SinkTopic::Topic(topic), .. } = &node.body
                && topics.contains(&&**topic)
                && self.plan.repartition.contains_key(&**topic)
            {
                let inputs = self.inputs(&self.sources(&[id]));
                let clock = self.clock(&[id]);
                writers.insert(
                    id,
                    Writer { topic: topic.to_string(), sub_topology: self.sub_topology(id), inputs, clock },
                );
            }
        }
        if !writers.values().any(|writer| inputs.len() > 1 || writer.tasks() > 1 || writer.clock.is_some()) {
            return None;
        }
        let (id, sub_topology) = (self.result.clocks.len(), self.sub_topology(*nodes.first()?));
        self.result.clocks.push(Clock { sub_topology, inputs, writers: writers.keys().copied().collect() });
        for (node, writer) in writers {
            // In a cycle, an inner clock has already added this writer. Replacing the entry would make the writer its
            // own upstream.
            if self.result.writers.contains_key(&node) {
                continue;
            }
            let timing = NodeTiming {
                clock: writer.clock,
                is_delayed: self.is_delayed(&[node]),
                reports: Some(writer.topic.clone()),
            };
            self.result.timing.nodes.insert(node, timing);
            self.result.writers.insert(node, writer);
        }
        self.known.insert(sources, Some(id));
        Some(id)
    }
}
