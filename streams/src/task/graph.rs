//! The nodes and stores of one task, and the way of a record through them: depth first, children in the order they were attached.

use super::{Context, Operator, Outputs, Raw, Row, Source, timers::Timers};
use crate::{
    error::{Failure, ProcessError},
    headers::Headers,
    store::StateStore,
    topology::{Body, NodeId, Topology},
};
use parking_lot::RwLock;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

/// What happens when a record can't be read or an operator fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnError {
    /// The task fails, and tries the record again after a restart.
    #[default]
    Fail,
    /// The record is logged, counted and left out.
    Continue,
}

enum Work {
    Source(Box<dyn Source>),
    Operator(RefCell<Box<dyn Operator>>),
}

struct Node {
    name: Arc<str>,
    children: Box<[NodeId]>,
    work: Work,
    /// Records that came to this node.
    processed: Cell<u64>,
}

/// A store as a task reaches it.
pub(crate) enum StoreSlot {
    /// Belongs to another sub-topology.
    Absent,
    /// This task's own.
    Own(Box<RefCell<StateStore>>),
    /// A global table, which all tasks read.
    Global(Arc<RwLock<StateStore>>),
}

/// Where the record that is being processed was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
}

/// The stream time in ms of each operator that closes windows, by the name of its store. The second operator of a `cogroup` is `STORE/2`.
/// The time by which a store's rows expire is under [`expiry_name`].
pub(crate) type WindowTimes = BTreeMap<String, i64>;

/// The name of a store's own time in [`WindowTimes`]. It sorts behind the operators, so a commit that has no room for all keeps theirs.
pub(crate) fn expiry_name(store: &str) -> String {
    format!("~{store}")
}

/// See the module's documentation.
pub(crate) struct Graph {
    nodes: Vec<Option<Node>>,
    pub(super) stores: Vec<StoreSlot>,
    pub(super) outputs: RefCell<Outputs>,
    pub(super) timers: RefCell<Timers>,
    pub(super) origin: RefCell<Option<Origin>>,
    /// Number of the partitions that this task reads.
    pub(super) partition: i32,
    /// Wall time in ms, told by the task's owner.
    pub(super) now: Cell<i64>,
    /// Largest timestamp of any record, in ms.
    pub(super) stream_time: Cell<i64>,
    /// `dropped-records-total`.
    pub(super) dropped: Cell<u64>,
    pub(super) on_error: OnError,
    /// Why the record that is being processed was left out somewhere.
    pub(super) left_out: RefCell<Option<String>>,
    /// Buffers for serialized keys and values.
    pub(super) buffers: RefCell<Vec<Vec<u8>>>,
}

impl Graph {
    pub fn new(
        topology: &Topology,
        nodes: &[NodeId],
        stores: Vec<StoreSlot>,
        partition: i32,
        on_error: OnError,
    ) -> Self {
        let mut made: Vec<Option<Node>> = topology.nodes.iter().map(|_| None).collect();
        for id in nodes {
            let spec = &topology.nodes[*id];
            let work = match &spec.body {
                Body::Source { make, .. } => Work::Source(make()),
                Body::Processor { make } | Body::Sink { make, .. } => Work::Operator(RefCell::new(make())),
            };
            let children = spec.children.clone().into_boxed_slice();
            made[*id] = Some(Node { name: spec.name.clone(), children, work, processed: Cell::new(0) });
        }
        Self {
            nodes: made,
            stores,
            outputs: RefCell::default(),
            timers: RefCell::default(),
            origin: RefCell::default(),
            partition,
            now: Cell::new(0),
            stream_time: Cell::new(-1),
            dropped: Cell::new(0),
            on_error,
            left_out: RefCell::default(),
            buffers: RefCell::default(),
        }
    }

    pub fn init(&self) -> Result<(), ProcessError> {
        for (id, node) in self.nodes.iter().enumerate() {
            if let Some(Node { work: Work::Operator(operator), .. }) = node {
                operator.borrow_mut().init(Context::new(self, id))?;
            }
        }
        Ok(())
    }

    /// The operators that close windows, each with its node and its time, by their names in [`WindowTimes`].
    fn windowed(&self) -> BTreeMap<String, (NodeId, i64)> {
        let mut found = BTreeMap::new();
        for (id, node) in self.nodes.iter().enumerate() {
            let Some(Node { work: Work::Operator(operator), .. }) = node else { continue };
            let Some((store, time)) = operator.borrow().window_time() else { continue };
            let Some(StoreSlot::Own(store)) = self.stores.get(store) else { continue };
            let store = store.borrow();
            let (mut name, mut number) = (store.name().to_string(), 1);
            while found.contains_key(&name) {
                number += 1;
                name = format!("{}/{number}", store.name());
            }
            found.insert(name, (id, time));
        }
        found
    }

    /// What a commit keeps beside the offsets, for [`Graph::resume`] and for the restore of the stores.
    pub fn window_times(&self) -> WindowTimes {
        let stores = self.stores.iter().filter_map(|slot| {
            let StoreSlot::Own(store) = slot else { return None };
            let store = store.borrow();
            Some((expiry_name(store.name()), store.expiry_time()?))
        });
        self.windowed().into_iter().map(|(name, (_, time))| (name, time)).chain(stores).collect()
    }

    /// Brings operators that are behind the times of the last commit up to them.
    pub fn resume(&self, times: &WindowTimes) -> Result<(), ProcessError> {
        for (name, (id, own)) in self.windowed() {
            let Some(time) = times.get(&name).filter(|time| **time > own) else { continue };
            if let Work::Operator(operator) = &self.node(id)?.work {
                operator.borrow_mut().resume(Context::new(self, id), *time)?;
            }
        }
        Ok(())
    }

    fn node(&self, id: NodeId) -> Result<&Node, ProcessError> {
        // Sub-topologies are closed: a task has all nodes that its own can reach.
        let missing = || Failure::WrongType { node: format!("node {id}").into() };
        self.nodes.get(id).and_then(Option::as_ref).ok_or_else(|| missing().into())
    }

    pub(super) fn name(&self, id: NodeId) -> &Arc<str> {
        static UNKNOWN: std::sync::LazyLock<Arc<str>> = std::sync::LazyLock::new(|| "unknown".into());
        self.nodes.get(id).and_then(Option::as_ref).map_or(&*UNKNOWN, |node| &node.name)
    }

    pub(super) fn source(&self, id: NodeId) -> Result<&dyn Source, ProcessError> {
        let node = self.node(id)?;
        match &node.work {
            Work::Source(source) => Ok(&**source),
            Work::Operator(_) => Err(Failure::WrongType { node: node.name.clone() }.into()),
        }
    }

    /// A record comes in from a topic.
    pub(super) fn read(&self, id: NodeId, raw: Raw<'_>) -> Result<(), ProcessError> {
        let node = self.node(id)?;
        node.processed.set(node.processed.get() + 1);
        self.source(id)?.read(Context::new(self, id), raw)
    }

    /// Hands a record to all children of a node.
    pub(super) fn forward(&self, from: NodeId, row: Row<'_>) -> Result<(), ProcessError> {
        let node = self.node(from)?;
        node.children.iter().try_for_each(|child| self.run(*child, row))
    }

    /// Hands a record to one child of a node.
    pub(super) fn forward_to(&self, from: NodeId, child: usize, row: Row<'_>) -> Result<(), ProcessError> {
        self.node(from)?.children.get(child).map_or(Ok(()), |child| self.run(*child, row))
    }

    /// The child with this name.
    pub(super) fn child_named(&self, from: NodeId, name: &str) -> Option<usize> {
        let node = self.nodes.get(from)?.as_ref()?;
        node.children.iter().position(|child| &**self.name(*child) == name)
    }

    fn run(&self, id: NodeId, row: Row<'_>) -> Result<(), ProcessError> {
        let node = self.node(id)?;
        let Work::Operator(operator) = &node.work else { return Ok(()) };
        node.processed.set(node.processed.get() + 1);
        // A node can't be reached from itself, so that it is never borrowed twice.
        let result = operator.borrow_mut().process(Context::new(self, id), row);
        match result {
            Err(error) if self.on_error == OnError::Continue && error.is_the_record_s_own() => {
                self.leave_out(&error);
                Ok(())
            }
            result => result,
        }
    }

    /// Counts a record that can't be processed.
    #[cold]
    pub(super) fn leave_out(&self, error: &ProcessError) {
        self.dropped.set(self.dropped.get() + 1);
        tracing::warn!(%error, "a record is left out");
        self.left_out.borrow_mut().get_or_insert_with(|| error.to_string());
    }

    pub(super) fn punctuate(&self, id: NodeId, timer: usize, time: i64) -> Result<(), ProcessError> {
        match &self.node(id)?.work {
            Work::Operator(operator) => operator.borrow_mut().punctuate(Context::new(self, id), timer, time),
            Work::Source(_) => Ok(()),
        }
    }

    /// How many records each node has taken, by its name.
    pub fn processed(&self) -> impl Iterator<Item = (&Arc<str>, u64)> {
        self.nodes.iter().flatten().map(|node| (&node.name, node.processed.get()))
    }

    /// Headers for records that no record caused.
    pub(super) fn no_headers() -> &'static Headers {
        static NONE: Headers = Headers::new();
        &NONE
    }
}

impl ProcessError {
    /// Whether the next record may go well: the application's code or the record's content is the cause, not a store.
    fn is_the_record_s_own(&self) -> bool {
        matches!(self.failure(), Failure::User { .. } | Failure::Serialize { .. })
    }
}
