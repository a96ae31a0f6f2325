//! The graph that the DSL and the processor API build: nodes, stores, sub-topologies.
//!
//! [`GraphBuilder`] builds it, and [`Topology`] is the result. It holds no records and no state: each task creates its
//! own operators and stores from it ([`crate::task`]).

mod build;
mod describe;
mod effects;
mod groups;
mod mermaid;
mod names;
mod readers;
mod steps;

pub(crate) use build::GraphBuilder;
pub(crate) use effects::declared_inputs;
pub(crate) use readers::{StreamReader, TableInput, TableReader};
pub(crate) use steps::{Conflict, StatefulSteps};
// The parts of a topology, for the code that builds one.
pub(crate) use crate::{
    ids::{NodeId, StoreId},
    store::{StoreKind, StoreSpec},
    task::{Body, Make, NodeSpec, SinkTopic, Topics},
};

use crate::{format::ChangeTable, task::TaskSpec};
use std::{collections::BTreeMap, sync::Arc};

/// Operators and stores that depend on stream time, and share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timed {
    pub nodes: Vec<NodeId>,
    /// Other nodes whose records also determine this stream time.
    pub readers: Vec<NodeId>,
    /// Stores whose rows expire by the time.
    pub stores: Vec<StoreId>,
    /// Whether the operators forward records after stream time has passed their timestamps.
    pub delays: bool,
}

/// Nodes that work on the same partitions, and so run in the same task.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubTopology {
    pub nodes: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    /// Whether it only keeps a global table up to date.
    pub global: bool,
}

/// The processing graph of an application. [`crate::StreamsBuilder::build`] creates it, and it runs in a
/// [`crate::TopologyTestDriver`] or against a broker.
#[derive(Clone, Debug)]
pub struct Topology {
    pub(crate) nodes: Vec<NodeSpec>,
    pub(crate) stores: Vec<StoreSpec>,
    pub(crate) sub_topologies: Vec<SubTopology>,
    /// Sources whose topics must have equally many partitions.
    pub(crate) copartitioned: Vec<Vec<NodeId>>,
    /// Sources of input topics that are joined with a repartition topic. Each of their keys must be in the partition
    /// that it hashes to.
    pub(crate) hashed_inputs: Vec<NodeId>,
    /// The topics between sub-topologies, without the application id, and their partition counts where the application
    /// sets them.
    pub(crate) repartition_topics: BTreeMap<String, Option<i32>>,
    pub(crate) timed: Vec<Timed>,
    /// The input topics that are read as tables.
    pub(crate) tables: BTreeMap<Arc<str>, TableInput>,
    /// The output topics that get a table as change events.
    pub(crate) change_topics: BTreeMap<Arc<str>, ChangeTable>,
    /// What some nodes compute, where a change would invalidate the state downstream. These texts are stored, so a
    /// new wording rejects existing applications.
    pub(crate) operations: BTreeMap<NodeId, String>,
    /// For the store of each cogroup, the node that merges the results of its writers.
    pub(crate) cogroups: BTreeMap<StoreId, NodeId>,
}

impl Topology {
    /// Describes the task that runs `nodes`.
    pub(crate) fn task_spec<'a>(&'a self, nodes: &'a [NodeId]) -> TaskSpec<'a> {
        let is_global =
            self.sub_topologies.iter().any(|group| group.global && group.nodes.iter().any(|id| nodes.contains(id)));
        TaskSpec { all_nodes: &self.nodes, nodes, repartition_topics: &self.repartition_topics, is_global }
    }

    /// Whether a table reads this topic's change events.
    pub(crate) fn is_cdc_table(&self, topic: &str) -> bool {
        self.tables.get(topic) == Some(&TableInput::ChangeEvents)
    }

    /// Names of stores and repartition topics that were numbered by the builder. Such a name changes when an operator is added
    /// before it, and the state under the old name is lost.
    pub fn numbered_names(&self) -> Vec<&str> {
        let stores = self.stores.iter().filter(|store| store.active && store.logged).map(|store| &*store.name);
        let topics = self.repartition_topics.keys().map(String::as_str);
        let mut found: Vec<_> = stores.chain(topics).filter(|name| names::is_numbered(name)).collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// The external topics that the application reads, without its internal topics.
    pub fn source_topics(&self) -> Vec<&str> {
        let lists = self.nodes.iter().filter_map(|node| match &node.body {
            Body::Source { topics: Topics::List(list), .. } => Some(list),
            _ => None,
        });
        let topics = lists.flatten().map(|topic| &**topic);
        topics.filter(|topic| !self.repartition_topics.contains_key(*topic)).collect()
    }
}

/// The sources among `nodes`.
pub(crate) fn sources<'a>(topology: &'a Topology, nodes: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    nodes.iter().copied().filter(|node| matches!(topology.nodes[*node].body, Body::Source { .. }))
}
