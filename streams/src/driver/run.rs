//! The untyped topics, stores and clock of a test driver.

use super::TestDriverError;
use crate::{
    error::{Failure, ProcessError},
    headers::Headers,
    outputs::Target,
    store::{MemoryStore, StateStore},
    task::{ErrorPolicy, StoreSlot, Task},
    topology::{Body, NodeId, SinkTopic, Topics, Topology, sources},
};
use bytes::Bytes;
use levada_kafka_wire::records::Record;
use parking_lot::RwLock;
use std::{
    cell::RefCell,
    collections::{HashMap, VecDeque},
    sync::Arc,
};

/// A record as bytes.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub timestamp: i64,
    pub headers: Headers,
}

pub(super) struct Run {
    topology: Topology,
    /// All sub-topologies except those of global tables.
    task: Task,
    global: Task,
    /// The task and input index for each source topic.
    inputs: HashMap<Arc<str>, Reader>,
    offsets: HashMap<Arc<str>, i64>,
    written: HashMap<Arc<str>, VecDeque<Written>>,
    now: i64,
}

#[derive(Clone, Copy)]
enum Reader {
    Task(usize),
    Global(usize),
}

impl Run {
    pub(super) fn new(topology: Topology, policy: &ErrorPolicy) -> Result<Self, ProcessError> {
        let mut global_stores = HashMap::new();
        let mut slots = Vec::new();
        for (id, spec) in topology.stores.iter().enumerate() {
            let open = || {
                StateStore::open(id, spec.clone(), Box::new(MemoryStore::default())).map_err(|error| {
                    ProcessError::from(Failure::Store { store: spec.name.clone(), cause: error.to_string() })
                })
            };
            slots.push(match (spec.active, &spec.global_topic) {
                (false, _) => StoreSlot::Absent,
                (true, None) => StoreSlot::Own(Box::new(RefCell::new(open()?))),
                (true, Some(_)) => {
                    let store = Arc::new(RwLock::new(open()?));
                    global_stores.insert(id, store.clone());
                    StoreSlot::Global(store)
                }
            });
        }
        let global_slot = |id| global_stores.get(&id).cloned().map_or(StoreSlot::Absent, StoreSlot::Global);
        let global_slots = (0..topology.stores.len()).map(global_slot).collect();
        let nodes_of = |global: bool| -> Vec<NodeId> {
            let groups = topology.sub_topologies.iter().filter(|group| group.global == global);
            let mut nodes: Vec<_> = groups.flat_map(|group| group.nodes.iter().copied()).collect();
            nodes.sort_unstable();
            nodes
        };
        let (own, shared) = (nodes_of(false), nodes_of(true));
        let mut task = Task::new(topology.task_spec(&own), slots, 0, policy.clone());
        let mut global = Task::new(topology.task_spec(&shared), global_slots, 0, policy.clone());
        task.init()?;
        global.init()?;
        let mut inputs = HashMap::new();
        for source in sources(&topology, &own) {
            for topic in listed(&topology, source) {
                inputs.insert(topic.clone(), Reader::Task(task.add_input(topic, 0, source)));
            }
        }
        for source in sources(&topology, &shared) {
            for topic in listed(&topology, source) {
                inputs.insert(topic.clone(), Reader::Global(global.add_input(topic, 0, source)));
            }
        }
        let (offsets, written) = (HashMap::new(), HashMap::new());
        Ok(Self { topology, task, global, inputs, offsets, written, now: 0 })
    }

    /// The reader of a topic. A topic that matches a pattern is registered with its first record.
    fn reader(&mut self, topic: &str) -> Option<Reader> {
        if let Some(reader) = self.inputs.get(topic) {
            return Some(*reader);
        }
        let matching = |(id, node): (NodeId, &crate::topology::NodeSpec)| match &node.body {
            Body::Source { topics: Topics::Pattern(pattern), .. } => {
                let expression = regex::Regex::new(&format!("^(?:{pattern})$")).ok()?;
                expression.is_match(topic).then_some(id)
            }
            _ => None,
        };
        let source = self.topology.nodes.iter().enumerate().find_map(matching)?;
        let reader = Reader::Task(self.task.add_input(topic.into(), 0, source));
        self.inputs.insert(topic.into(), reader);
        Some(reader)
    }

    pub(super) fn pipe(
        &mut self,
        topic: &str,
        key: Option<Vec<u8>>,
        value: Option<Vec<u8>>,
        timestamp: i64,
        headers: Headers,
    ) -> Result<(), TestDriverError> {
        let reader = self.reader(topic).ok_or_else(|| TestDriverError::UnknownTopic(topic.to_owned()))?;
        let written = Written { key: key.map(Bytes::from), value: value.map(Bytes::from), timestamp, headers };
        self.read(topic, reader, &written)?;
        Ok(self.complete()?)
    }

    fn read(&mut self, topic: &str, reader: Reader, written: &Written) -> Result<(), ProcessError> {
        let next = self.offsets.entry(topic.into()).or_default();
        let offset = *next;
        *next += 1;
        let record = Record {
            offset,
            timestamp: written.timestamp,
            key: written.key.clone(),
            value: written.value.clone(),
            headers: written.headers.as_slice().to_vec(),
        };
        match reader {
            Reader::Task(input) => self.task.add(input, record),
            Reader::Global(input) => {
                self.global.add(input, record)?;
                while self.global.step(self.now)? {}
                Ok(())
            }
        }
    }

    /// Processes records until all queues are empty.
    fn complete(&mut self) -> Result<(), ProcessError> {
        loop {
            self.task.flush()?;
            self.capture()?;
            if !self.task.step(self.now)? {
                return Ok(());
            }
        }
    }

    /// Collects the task's output, and feeds it back to the sources that read those topics.
    fn capture(&mut self) -> Result<(), ProcessError> {
        let mut taken = Vec::new();
        for outputs in [self.global.outputs(), self.task.outputs()] {
            for output in outputs.records() {
                let topic: Arc<str> = match &output.target {
                    Target::Topic(topic) => topic.clone(),
                    Target::Changelog(store) => format!("{}-changelog", self.topology.stores[*store].name).into(),
                    Target::Sink(node) => match &self.topology.nodes[*node].body {
                        Body::Sink { topic: SinkTopic::Topic(topic), .. } => topic.clone(),
                        _ => continue,
                    },
                };
                let bytes = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
                let (key, value) = (bytes(outputs.key(output)), bytes(outputs.value(output)));
                taken.push((
                    topic,
                    Written { key, value, timestamp: output.timestamp, headers: output.headers.clone() },
                ));
            }
            outputs.clear();
        }
        for (topic, written) in taken {
            if let Some(reader) = self.reader(&topic) {
                self.read(&topic, reader, &written)?;
            }
            self.written.entry(topic).or_default().push_back(written);
        }
        Ok(())
    }

    /// Ends the reads of CDC tables, because the test looks at the results.
    pub(super) fn end_reads(&mut self) -> Result<(), ProcessError> {
        while let Some(input) = self.task.inputs().iter().position(|input| input.read.last_offset.is_some()) {
            self.task.end_read(input)?;
            self.complete()?;
        }
        Ok(())
    }

    pub(super) fn advance(&mut self, by: i64) -> Result<(), ProcessError> {
        self.now = self.now.saturating_add(by);
        self.task.tick(self.now)?;
        self.complete()
    }

    pub(super) fn take(&mut self, topic: &str) -> Option<Written> {
        self.written.get_mut(topic)?.pop_front()
    }

    pub(super) fn store(&mut self, name: &str) -> Result<&mut StateStore, TestDriverError> {
        self.end_reads()?;
        let id = self.topology.stores.iter().position(|store| &*store.name == name);
        id.and_then(|id| self.task.store(id)).ok_or_else(|| TestDriverError::UnknownStore(name.to_owned()))
    }

    pub(super) fn dropped(&self) -> u64 {
        self.task.dropped() + self.global.dropped()
    }
}

fn listed(topology: &Topology, source: NodeId) -> Vec<Arc<str>> {
    match &topology.nodes[source].body {
        Body::Source { topics: Topics::List(topics), .. } => topics.clone(),
        _ => Vec::new(),
    }
}
