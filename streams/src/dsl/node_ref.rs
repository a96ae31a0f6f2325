//! A reference to a node of the topology under construction, which every DSL handle contains.

use crate::{
    task::{EventUse, Operator},
    topology::{Body, GraphBuilder, Make, NodeId, StoreId, Timed},
};
use std::{
    cell::{RefCell, RefMut},
    collections::BTreeSet,
    rc::Rc,
    sync::Arc,
};

/// The builder that all handles of one topology share.
pub(crate) type SharedBuilder = Rc<RefCell<GraphBuilder>>;

#[derive(Clone)]
pub(crate) struct NodeRef {
    pub(super) shared: SharedBuilder,
    pub node: NodeId,
    pub name: Arc<str>,
    /// The source nodes whose partitions feed this node.
    pub sources: Rc<BTreeSet<NodeId>>,
    /// The user's name for the next operator.
    pub next_name: Option<Rc<str>>,
    /// How long, in ms, records wait in the next join with a table.
    pub next_grace: Option<i64>,
    /// The topic to which downstream operators write late records.
    pub late_topic: Option<Arc<str>>,
}

impl NodeRef {
    pub(crate) fn source(shared: &SharedBuilder, node: NodeId, name: &str) -> Self {
        Self {
            shared: shared.clone(),
            node,
            name: name.into(),
            sources: Rc::new(BTreeSet::from([node])),
            next_name: None,
            next_grace: None,
            late_topic: None,
        }
    }

    pub(crate) fn builder(&self) -> RefMut<'_, GraphBuilder> {
        self.shared.borrow_mut()
    }

    pub(crate) fn shared(&self) -> &SharedBuilder {
        &self.shared
    }

    pub(crate) fn named(&self, name: &str) -> Self {
        Self { next_name: Some(name.into()), ..self.clone() }
    }

    /// A reference to a downstream node that has already been added.
    pub(crate) fn at(&self, node: NodeId, name: &str) -> Self {
        Self { node, name: name.into(), next_name: None, next_grace: None, ..self.clone() }
    }

    /// Adds an operator with the name that the user gave, or a numbered one.
    pub(crate) fn add(&self, prefix: &str, make: Make<dyn Operator>) -> Self {
        let name = self.builder().name(self.next_name.as_deref(), prefix);
        self.add_named(&name, make)
    }

    pub(crate) fn add_named(&self, name: &str, make: Make<dyn Operator>) -> Self {
        let node = self.builder().add(name, Body::Processor { make }, &[self.node]);
        if let Some(topic) = &self.late_topic {
            self.builder().set_late_topic(node, topic.clone());
        }
        self.at(node, name)
    }

    /// Connects this node to stores.
    pub(crate) fn connect(&self, stores: impl IntoIterator<Item = StoreId>) {
        let mut builder = self.builder();
        stores.into_iter().for_each(|store| builder.connect(self.node, store));
    }

    /// Adds this node to [`GraphBuilder::operations`].
    pub(crate) fn set_operation(&self, operation: &str) {
        self.builder().operations.insert(self.node, operation.to_owned());
    }

    pub(crate) fn uses_events(&self, event_use: EventUse) {
        self.builder().set_event_use(self.node, event_use);
    }

    /// Marks this node as dependent on stream time, by which the rows of `stores` expire. See [`Timed::delays`].
    pub(crate) fn uses_time(&self, stores: impl IntoIterator<Item = StoreId>, delays: bool) {
        let stores = stores.into_iter().collect();
        self.builder().add_timed(Timed { nodes: vec![self.node], stores, delays, ..Timed::default() });
    }

    /// Whether both nodes belong to the same builder. Records an error if not.
    pub(crate) fn is_with(&self, other: &Self) -> bool {
        let same = Rc::ptr_eq(&self.shared, &other.shared);
        if !same {
            self.builder().fail(crate::error::TopologyError::ForeignHandle { node: self.name.to_string() });
        }
        same
    }

    /// Returns the sources of both nodes, which must be co-partitioned.
    pub(crate) fn copartitioned_with(&self, other: &Self) -> Rc<BTreeSet<NodeId>> {
        let all: BTreeSet<_> = self.sources.union(&other.sources).copied().collect();
        self.builder().copartition(all.iter().copied());
        Rc::new(all)
    }
}
