//! The nodes and stores of one task. A record traverses the nodes depth first, and children in the order in which they
//! were attached.

use super::{
    Children, Context, ErrorPolicy, Operator, Raw, Row, Source,
    envelope::Envelope,
    spec::{Body, EventUse, SinkTopic, TaskSpec},
    table_reads::{RowKind, TableReads, TableSignal},
    time::{ClockId, NodeTime},
    timers::Timers,
};
use crate::{
    error::{Failure, ProcessError},
    format::Columns,
    headers::Headers,
    ids::{NodeId, StoreId},
    outputs::Outputs,
    store::StateStore,
};
use parking_lot::RwLock;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

pub(super) enum Work {
    Source(Box<dyn Source>),
    Operator(RefCell<Box<dyn Operator>>),
}

pub(super) struct Node {
    pub name: Arc<str>,
    children: Box<[NodeId]>,
    pub work: Work,
    /// Whether it is the source or sink of a repartition topic.
    is_repartition: bool,
    is_windowed: bool,
    pub feeds_windows: bool,
    /// For a source whose keys must hash to their partition: the partitions of its topic.
    pub checked_partitions: Option<i32>,
    /// The partition count of the topic of a source or of a repartition sink.
    pub partitions: i32,
    /// The number of records that this node has received.
    processed: Cell<u64>,
    /// Present if the node takes part in watermarks.
    pub time: Option<NodeTime>,
    pub late_topic: Option<Arc<str>>,
    /// Records that were too late for this node.
    pub late: Cell<u64>,
    /// Wall time in ms before which no further late record is logged.
    pub next_warning: Cell<i64>,
}

/// A task's reference to a store.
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

/// The name of a store's expiry time in [`WindowTimes`].
pub(crate) fn expiry_name(store: &str) -> String {
    format!("~{store}")
}

pub(crate) struct Graph {
    pub(super) nodes: Vec<Option<Node>>,
    pub(super) store_clocks: Vec<(StoreId, ClockId)>,
    pub(super) stores: Vec<StoreSlot>,
    pub(super) outputs: RefCell<Outputs>,
    pub(super) timers: RefCell<Timers>,
    pub(super) origin: RefCell<Option<Origin>>,
    /// The partition number that this task reads.
    pub(super) partition: i32,
    /// Wall-clock time in ms, set by the task's owner.
    pub(super) now: Cell<i64>,
    /// Largest timestamp of any record, in ms.
    pub(super) stream_time: Cell<i64>,
    /// `dropped-records-total`.
    pub(super) dropped: Cell<u64>,
    /// How often operators have read or written a store.
    pub(super) store_accesses: Cell<u64>,
    pub(super) policy: ErrorPolicy,
    /// Whether this task maintains the global tables.
    pub(super) is_global: bool,
    /// The envelope of the current record.
    pub(super) envelope: Cell<Envelope>,
    /// The error for which an operator skipped the current record.
    pub(super) skipped: RefCell<Option<String>>,
    /// Whether the current record needs another step.
    pub(super) is_unfinished: Cell<bool>,
    /// The offset of each input topic's last truncation, until the task's owner takes it.
    pub(super) truncations: RefCell<BTreeMap<Arc<str>, i64>>,
    /// The changes of the inputs' columns, until the task's owner takes them.
    pub(super) columns: RefCell<Vec<(Origin, Columns)>>,
    pub(crate) reads: TableReads,
    /// The nodes to call before a store is written.
    pub(super) watchers: RefCell<Vec<(StoreId, NodeId)>>,
    /// Buffers for serialized keys and values.
    pub(super) buffers: RefCell<Vec<Vec<u8>>>,
}

impl Graph {
    pub(crate) fn new(
        TaskSpec { all_nodes, nodes, repartition_topics, is_global }: TaskSpec<'_>,
        stores: Vec<StoreSlot>,
        partition: i32,
        policy: ErrorPolicy,
    ) -> Self {
        let mut made: Vec<Option<Node>> = all_nodes.iter().map(|_| None).collect();
        for id in nodes {
            let spec = &all_nodes[*id];
            let work = match &spec.body {
                Body::Source { make, .. } => Work::Source(make()),
                Body::Processor { make } | Body::Sink { make, .. } => Work::Operator(RefCell::new(make())),
            };
            let children = spec.children.clone().into_boxed_slice();
            let is_repartition = match &spec.body {
                Body::Sink { topic: SinkTopic::Topic(topic), .. } => repartition_topics.contains_key(&**topic),
                body => body.reads_any(repartition_topics),
            };
            made[*id] = Some(Node {
                name: spec.name.clone(),
                children,
                work,
                is_repartition,
                is_windowed: spec.event_use == EventUse::Windowed,
                feeds_windows: spec.feeds_windows,
                checked_partitions: None,
                partitions: 1,
                processed: Cell::new(0),
                time: None,
                late_topic: spec.late_topic.clone(),
                late: Cell::new(0),
                next_warning: Cell::new(0),
            });
        }
        Self {
            nodes: made,
            store_clocks: Vec::new(),
            stores,
            outputs: RefCell::default(),
            timers: RefCell::default(),
            origin: RefCell::default(),
            partition,
            now: Cell::new(0),
            stream_time: Cell::new(-1),
            dropped: Cell::new(0),
            store_accesses: Cell::new(0),
            policy,
            is_global,
            envelope: Cell::default(),
            skipped: RefCell::default(),
            is_unfinished: Cell::new(false),
            truncations: RefCell::default(),
            columns: RefCell::default(),
            reads: TableReads::default(),
            watchers: RefCell::default(),
            buffers: RefCell::default(),
        }
    }

    pub(crate) fn init(&self) -> Result<(), ProcessError> {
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

    /// The times that a commit stores with the offsets, for [`Graph::resume`] and for the restoration of the stores.
    pub(crate) fn window_times(&self) -> WindowTimes {
        let stores = self.stores.iter().filter_map(|slot| {
            let StoreSlot::Own(store) = slot else { return None };
            let store = store.borrow();
            Some((expiry_name(store.name()), store.expiry_time()?))
        });
        self.windowed()
            .into_iter()
            .map(|(name, (_, time))| (name, time))
            .chain(stores)
            .chain(self.node_times())
            .collect()
    }

    /// Advances the operators to the times of the last commit.
    pub(crate) fn resume(&self, times: &WindowTimes) -> Result<(), ProcessError> {
        self.resume_node_times(times);
        for (name, (id, own)) in self.windowed() {
            let Some(time) = times.get(&name).filter(|time| **time > own) else { continue };
            if let Work::Operator(operator) = &self.node(id)?.work {
                operator.borrow_mut().resume(Context::new(self, id), *time)?;
            }
        }
        Ok(())
    }

    pub(super) fn node(&self, id: NodeId) -> Result<&Node, ProcessError> {
        // Sub-topologies are closed: a task has all nodes that its own can reach.
        let missing = || Failure::WrongType { node: format!("node {id}").into() };
        self.nodes.get(id).and_then(Option::as_ref).ok_or_else(|| missing().into())
    }

    pub(super) fn name(&self, id: NodeId) -> &Arc<str> {
        static UNKNOWN: std::sync::LazyLock<Arc<str>> = std::sync::LazyLock::new(|| "unknown".into());
        self.nodes.get(id).and_then(Option::as_ref).map_or(&*UNKNOWN, |node| &node.name)
    }

    pub(super) fn is_repartition(&self, id: NodeId) -> bool {
        self.node(id).is_ok_and(|node| node.is_repartition)
    }

    pub(super) fn source(&self, id: NodeId) -> Result<&dyn Source, ProcessError> {
        let node = self.node(id)?;
        match &node.work {
            Work::Source(source) => Ok(&**source),
            Work::Operator(_) => Err(Failure::WrongType { node: node.name.clone() }.into()),
        }
    }

    /// Processes a record from a topic.
    pub(super) fn read(&self, id: NodeId, raw: Raw<'_>) -> Result<(), ProcessError> {
        let node = self.node(id)?;
        node.processed.set(node.processed.get() + 1);

        if raw.value.is_none()
            && raw.key.is_none()
            && node.is_repartition
            && let Some(signal) = TableSignal::of(raw.headers)
        {
            return self.forward_signal(id, Children::All, signal, raw.timestamp);
        }
        self.source(id)?.read(Context::new(self, id), raw, Children::All)
    }

    /// Forwards a record to some children of a node.
    pub(super) fn forward_among(&self, from: NodeId, to: Children, row: Row<'_>) -> Result<(), ProcessError> {
        let children = self.node(from)?.children.iter();
        children.filter(|child| to.contains(**child)).try_for_each(|child| self.run(*child, row))
    }

    /// Calls [`Operator::signal`] of some children of a node.
    #[cold]
    pub(super) fn forward_signal(
        &self,
        from: NodeId,
        to: Children,
        signal: TableSignal,
        timestamp: i64,
    ) -> Result<(), ProcessError> {
        for &id in self.node(from)?.children.iter().filter(|child| to.contains(**child)) {
            let node = self.node(id)?;
            let Work::Operator(operator) = &node.work else { continue };

            if let Some(time) = &node.time {
                time.see(timestamp);
            }
            self.guarded(&node.name, || operator.borrow_mut().signal(Context::new(self, id), signal, timestamp))?;
        }
        Ok(())
    }

    /// Forwards a record to all children of a node.
    pub(super) fn forward(&self, from: NodeId, row: Row<'_>) -> Result<(), ProcessError> {
        let node = self.node(from)?;
        node.children.iter().try_for_each(|child| self.run(*child, row))
    }

    /// Forwards a record to one child of a node.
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
        if let Some(time) = &node.time {
            time.see(row.timestamp);
        }
        if node.is_windowed {
            Context::new(self, id).note_miscounted(|kind| kind == RowKind::Corrected);
        }
        // A node can't be reached from itself, so that it is never borrowed twice.
        self.guarded(&node.name, || operator.borrow_mut().process(Context::new(self, id), row))
    }

    pub(super) fn before_write(&self, id: NodeId, row: Row<'_>, key: &[u8]) -> Result<(), ProcessError> {
        let Node { name, work: Work::Operator(operator), .. } = self.node(id)? else { return Ok(()) };
        self.guarded(name, || operator.borrow_mut().before_write(Context::new(self, id), row, key))
    }

    pub(super) fn punctuate(&self, id: NodeId, timer: usize, time: i64) -> Result<(), ProcessError> {
        let Node { name, work: Work::Operator(operator), .. } = self.node(id)? else { return Ok(()) };
        self.guarded(name, || operator.borrow_mut().punctuate(Context::new(self, id), timer, time))?;
        self.write_dead_letter(None);
        Ok(())
    }

    /// The number of records that each node has processed, by node name.
    pub(crate) fn processed(&self) -> impl Iterator<Item = (&Arc<str>, u64)> {
        self.nodes.iter().flatten().map(|node| (&node.name, node.processed.get()))
    }

    /// How many records were too late for each node that had any, by its name.
    pub(crate) fn late(&self) -> impl Iterator<Item = (&Arc<str>, u64)> {
        self.nodes.iter().flatten().map(|node| (&node.name, node.late.get())).filter(|(_, count)| *count > 0)
    }

    /// Empty headers, for results that have no input record.
    pub(super) fn no_headers() -> &'static Headers {
        static NONE: Headers = Headers::new();
        &NONE
    }
}
