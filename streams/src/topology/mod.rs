//! The graph that the DSL and the processor API build: nodes, stores, sub-topologies.
//!
//! [`GraphBuilder`] grows it, [`Topology`] is the finished one. It holds no record and no state: each task makes its own operators
//! and stores from it ([`crate::task`]).

mod build;
mod describe;
mod groups;
mod mermaid;
mod names;
mod spec;

pub(crate) use build::GraphBuilder;
pub(crate) use spec::{Body, Make, NodeId, NodeSpec, SinkTopic, StoreId, StoreKind, StoreSpec, Timed, Topics};

use std::collections::BTreeMap;

/// Nodes that work on the same partitions, and so run in the same task.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubTopology {
    pub nodes: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    /// Whether it only keeps a global table up to date.
    pub global: bool,
}

/// What an application does with its topics. Made by [`crate::StreamsBuilder::build`]; runs in a
/// [`crate::TopologyTestDriver`] or against a broker.
#[derive(Clone, Debug)]
pub struct Topology {
    pub(crate) nodes: Vec<NodeSpec>,
    pub(crate) stores: Vec<StoreSpec>,
    pub(crate) sub_topologies: Vec<SubTopology>,
    /// Sources whose topics must have equally many partitions.
    pub(crate) copartitioned: Vec<Vec<NodeId>>,
    /// Sources of input topics that are joined with a repartition topic, so their keys must be in the partitions that they hash to.
    pub(crate) hashed_inputs: Vec<NodeId>,
    /// Topics between sub-topologies, without the application's id, and their partitions where the application says so.
    pub(crate) repartition_topics: BTreeMap<String, Option<i32>>,
    pub(crate) timed: Vec<Timed>,
}

impl Topology {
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

    /// The topics that the application reads and that exist before it: no internal ones.
    pub fn source_topics(&self) -> Vec<&str> {
        let lists = self.nodes.iter().filter_map(|node| match &node.body {
            Body::Source { topics: Topics::List(list), .. } => Some(list),
            _ => None,
        });
        let topics = lists.flatten().map(|topic| &**topic);
        topics.filter(|topic| !self.repartition_topics.contains_key(*topic)).collect()
    }
}
