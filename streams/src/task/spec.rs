//! The descriptions of nodes, from which each task creates its own operators.

use super::{Operator, Source};
use crate::{
    ids::{NodeId, StoreId},
    store::StoreKind,
};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// Creates an operator instance for one task.
pub(crate) type Make<T> = Arc<dyn Fn() -> Box<T> + Send + Sync>;

/// The topics of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Topics {
    List(Vec<Arc<str>>),
    /// Every topic whose whole name matches the regular expression.
    Pattern(Arc<str>),
}

/// Where a sink writes.
#[derive(Clone, Debug)]
pub(crate) enum SinkTopic {
    Topic(Arc<str>),
    /// The topic is chosen for each record.
    Dynamic,
}

/// The kind of a node, with the factory of its operator.
#[derive(Clone)]
pub(crate) enum Body {
    Source { topics: Topics, make: Make<dyn Source> },
    Processor { make: Make<dyn Operator> },
    Sink { topic: SinkTopic, make: Make<dyn Operator> },
}

impl Body {
    /// Whether this is a source of one of these topics.
    pub(crate) fn reads_any(&self, among: &BTreeMap<String, Option<i32>>) -> bool {
        matches!(self, Self::Source { topics: Topics::List(topics), .. } if topics.iter().any(|topic| among.contains_key(&**topic)))
    }
}

/// What a second record for the same row of a table does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventUse {
    /// It replaces the first one, or is only forwarded.
    Idempotent,
    /// A window or a pattern counts it again.
    Windowed,
    /// It repeats an effect of this kind of operator, which the library can't assess.
    Effect(&'static str),
}

impl EventUse {
    /// That of an aggregate of a stream in such a store.
    pub(crate) fn of_aggregate(kind: StoreKind) -> Self {
        match kind {
            StoreKind::Window { .. } | StoreKind::Session { .. } => Self::Windowed,
            _ => Self::Effect("an aggregate of a stream without windows"),
        }
    }
}

/// A node and its edges in the graph.
#[derive(Clone)]
pub(crate) struct NodeSpec {
    pub name: Arc<str>,
    pub body: Body,
    pub parents: Vec<NodeId>,
    pub children: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    /// Where the operator writes records that are too late for it.
    pub late_topic: Option<Arc<str>>,
    pub event_use: EventUse,
    /// Whether its records reach a node with [`EventUse::Windowed`], in any task.
    pub feeds_windows: bool,
}

impl fmt::Debug for NodeSpec {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("NodeSpec").field("name", &self.name).field("children", &self.children).finish_non_exhaustive()
    }
}

/// The part of a topology that one task runs.
#[derive(Clone, Copy)]
pub(crate) struct TaskSpec<'a> {
    /// All nodes of the topology, indexed by [`NodeId`].
    pub all_nodes: &'a [NodeSpec],
    /// The nodes of this task.
    pub nodes: &'a [NodeId],
    pub repartition_topics: &'a BTreeMap<String, Option<i32>>,
    /// Whether the task maintains the global tables.
    pub is_global: bool,
}
