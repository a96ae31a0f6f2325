//! The steps of a task: take a record, process it, punctuate, flush.

use super::{
    OnError, Outputs, PunctuationType, Raw, Target,
    graph::{Graph, StoreSlot},
    inputs::{self, Input, Waiting},
};
use crate::{
    error::{Failure, ProcessError},
    headers::Headers,
    store::{StateStore, StoreError},
    topology::{Body, NodeId, StoreId, Topology},
};
use levada_wire::records::Record;
use std::{collections::BTreeMap, sync::Arc};

/// See the module's documentation.
pub(crate) struct Task {
    graph: Graph,
    inputs: Vec<Input>,
    policy: ErrorPolicy,
}

/// How a task treats records that fail.
#[derive(Clone, Debug, Default)]
pub(crate) struct ErrorPolicy {
    /// Bytes that are not what the topology says.
    pub unreadable: OnError,
    /// Errors of operators.
    pub failing: OnError,
    /// The topic for records that were left out.
    pub dead_letters: Option<Arc<str>>,
}

impl Task {
    /// A task for `nodes`. `stores` has an entry for each of the topology's stores.
    pub fn new(
        topology: &Topology,
        nodes: &[NodeId],
        stores: Vec<StoreSlot>,
        partition: i32,
        policy: ErrorPolicy,
    ) -> Self {
        let graph = Graph::new(topology, nodes, stores, partition, policy.failing);
        Self { graph, inputs: Vec::new(), policy }
    }

    /// Tells the operators to begin. Called once, when the stores have their state.
    pub fn init(&self) -> Result<(), ProcessError> {
        self.graph.init()
    }

    /// Begins to read a partition, and gives the number to add records with.
    pub fn add_input(&mut self, topic: Arc<str>, partition: i32, source: NodeId) -> usize {
        self.inputs.push(Input::new(topic, partition, source));
        self.inputs.len() - 1
    }

    pub fn inputs(&self) -> &[Input] {
        &self.inputs
    }

    /// Drops all partitions and what waits of them. The stores stay.
    pub fn forget_inputs(&mut self) {
        self.inputs.clear();
    }

    /// Sets the time of a partition, as it was when its offset was committed; in ms.
    pub fn set_time(&mut self, input: usize, time: i64) {
        if let Some(input) = self.inputs.get_mut(input) {
            (input.time, input.processed_time) = (time, time);
        }
        self.graph.stream_time.set(self.graph.stream_time.get().max(time));
    }

    /// Moves each partition's position to its next record; `fetched` gives the consumer's position. Commits then pass transaction markers
    /// and aborted records, which would count as lag for ever.
    pub fn advance_inputs(&mut self, fetched: impl Fn(&Input) -> Option<i64>) {
        for input in &mut self.inputs {
            let next = input.queue.front().map(|waiting| waiting.offset).or_else(|| fetched(input));
            input.position = next.or(input.position);
        }
    }

    /// Queues a record of a partition.
    pub fn add(&mut self, input: usize, record: Record) -> Result<(), ProcessError> {
        let Some(partition) = self.inputs.get_mut(input) else { return Ok(()) };
        let headers = Headers::from(record.headers);
        let raw = Raw {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            timestamp: record.timestamp,
            headers: &headers,
        };
        let timestamp = self.graph.source(partition.source)?.timestamp(raw, partition.time);
        partition.time = partition.time.max(timestamp);
        let Record { offset, key, value, .. } = record;
        partition.queue.push_back(Waiting { offset, timestamp, key, value, headers });
        Ok(())
    }

    /// Processes the next record, then what is due in stream time. False if none waits. `now` is wall time in ms.
    pub fn step(&mut self, now: i64) -> Result<bool, ProcessError> {
        let Some(at) = inputs::next(&self.inputs) else { return Ok(false) };
        let Some(input) = self.inputs.get_mut(at) else { return Ok(false) };
        let Some(record) = input.queue.pop_front() else { return Ok(false) };
        self.graph.now.set(now);
        let origin = input.origin(record.offset);
        if record.timestamp < 0 {
            let (topic, partition, offset) = (origin.topic, origin.partition, origin.offset);
            return Err(Failure::Timestamp { topic, partition, offset, timestamp: record.timestamp }.into());
        }
        self.graph.stream_time.set(self.graph.stream_time.get().max(record.timestamp));
        self.graph.origin.replace(Some(origin));
        let raw = Raw {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            timestamp: record.timestamp,
            headers: &record.headers,
        };
        match self.graph.read(input.source, raw) {
            Err(error)
                if self.policy.unreadable == OnError::Continue
                    && matches!(error.failure(), Failure::Deserialize { .. }) =>
            {
                self.graph.leave_out(&error);
            }
            result => result?,
        }
        if let Some(problem) = self.graph.left_out.take()
            && let Some(topic) = &self.policy.dead_letters
        {
            let headers = [
                ("exception", problem),
                ("topic", input.topic.to_string()),
                ("partition", input.partition.to_string()),
                ("offset", record.offset.to_string()),
            ];
            let headers = headers.into_iter().fold(record.headers.clone(), |headers, (name, value)| {
                headers.with(format!("__streams.errors.{name}"), value)
            });
            let outputs = self.graph.outputs.get_mut();
            outputs.raw(Target::Topic(topic.clone()), raw.key, raw.value, record.timestamp, headers);
        }
        input.position = Some(record.offset + 1);
        input.processed_time = input.processed_time.max(record.timestamp);
        self.graph.origin.replace(None);
        self.punctuate(PunctuationType::StreamTime, self.graph.stream_time.get())?;
        Ok(true)
    }

    /// Calls the processors whose timers are due on the wall's clock.
    pub fn tick(&mut self, now: i64) -> Result<(), ProcessError> {
        self.graph.now.set(now);
        self.punctuate(PunctuationType::WallClockTime, now)
    }

    fn punctuate(&self, clock: PunctuationType, time: i64) -> Result<(), ProcessError> {
        loop {
            let due = self.graph.timers.borrow_mut().due(clock, time);
            let Some((node, timer)) = due else { return Ok(()) };
            self.graph.punctuate(node, timer, time)?;
        }
    }

    /// When [`Task::tick`] has something to do next, in ms of wall time.
    pub fn next_tick(&self) -> Option<i64> {
        self.graph.timers.borrow().next_wall_clock()
    }

    /// Brings all state into the stores and changelogs. Called before a commit.
    pub fn flush(&mut self) -> Result<(), ProcessError> {
        let outputs = self.graph.outputs.get_mut();
        for slot in &mut self.graph.stores {
            if let StoreSlot::Own(store) = slot {
                let store = store.get_mut();
                store.flush(outputs).map_err(|error| store_failure(store, &error))?;
            }
        }
        Ok(())
    }

    /// Makes the stores' changes last. `changelogs` has the offset that each store's changelog reaches.
    pub fn commit_stores(&mut self, changelogs: &BTreeMap<StoreId, i64>) -> Result<(), ProcessError> {
        for (id, slot) in self.graph.stores.iter_mut().enumerate() {
            if let StoreSlot::Own(store) = slot {
                let store = store.get_mut();
                let position = changelogs.get(&id).copied().unwrap_or(0);
                store.commit(position).map_err(|error| store_failure(store, &error))?;
            }
        }
        Ok(())
    }

    /// Memory held by changes that wait for [`Task::commit_stores`].
    pub fn uncommitted_bytes(&self) -> usize {
        let bytes = |slot: &StoreSlot| match slot {
            StoreSlot::Own(store) => store.borrow().uncommitted_bytes(),
            _ => 0,
        };
        self.graph.stores.iter().map(bytes).sum()
    }

    /// What has been written since [`Outputs::clear`].
    pub fn outputs(&mut self) -> &mut Outputs {
        self.graph.outputs.get_mut()
    }

    /// Records that were left out.
    pub fn dropped(&self) -> u64 {
        self.graph.dropped.get()
    }

    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// One of the task's own stores.
    pub fn store(&mut self, id: StoreId) -> Option<&mut StateStore> {
        match self.graph.stores.get_mut(id)? {
            StoreSlot::Own(store) => Some(store.get_mut()),
            _ => None,
        }
    }
}

fn store_failure(store: &StateStore, error: &StoreError) -> ProcessError {
    Failure::Store { store: store.name().clone(), cause: error.to_string() }.into()
}

/// The sources among `nodes`.
pub(crate) fn sources<'a>(topology: &'a Topology, nodes: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    nodes.iter().copied().filter(|node| matches!(topology.nodes[*node].body, Body::Source { .. }))
}
