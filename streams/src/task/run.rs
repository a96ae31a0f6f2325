//! The steps of a task: take a record, process it, punctuate, flush.

use super::{
    Children, ClockId, Context, ErrorPolicy, PunctuationType, Raw, ReadState, TableSignal, Timing, catch_panic,
    envelope::Envelope,
    graph::{Graph, Origin, StoreSlot},
    inputs::{self, Input, Waiting},
    spec::{Body, NodeSpec, SinkTopic, TaskSpec, Topics},
};
use crate::{
    error::{Failure, ProcessError},
    format::{Columns, is_marker},
    headers::Headers,
    ids::{NodeId, StoreId},
    outputs::Outputs,
    store::{StateStore, StoreError},
};
use levada_kafka_wire::records::Record;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(crate) struct Task {
    graph: Graph,
    inputs: Vec<Input>,
}

impl Task {
    /// Creates a task. `stores` has an entry for each of the topology's stores.
    pub(crate) fn new(spec: TaskSpec<'_>, stores: Vec<StoreSlot>, partition: i32, policy: ErrorPolicy) -> Self {
        let graph = Graph::new(spec, stores, partition, policy);
        Self { graph, inputs: Vec::new() }
    }

    /// Makes operators and stores follow the watermarks passed to [`Task::advance`].
    pub(crate) fn with_timing(mut self, timing: &Timing) -> Self {
        self.graph.set_timing(timing);
        self
    }

    /// Makes these sources check that each key hashes to the task's partition, given each topic's partition count.
    pub(crate) fn check_key_partitions(&mut self, sources: &BTreeMap<NodeId, i32>) {
        for (source, partitions) in sources {
            if let Some(Some(node)) = self.graph.nodes.get_mut(*source) {
                node.checked_partitions = Some(*partitions).filter(|partitions| *partitions > 1);
            }
        }
    }

    /// Gives sources and sinks the partition counts of their topics. `nodes` are all nodes of the topology.
    pub(crate) fn set_partitions(&mut self, nodes: &[NodeSpec], count: impl Fn(&str) -> Option<i32>) {
        for (node, spec) in self.graph.nodes.iter_mut().zip(nodes) {
            let topic = match &spec.body {
                Body::Source { topics: Topics::List(topics), .. } => topics.first(),
                Body::Sink { topic: SinkTopic::Topic(topic), .. } => Some(topic),
                _ => None,
            };
            if let (Some(node), Some(partitions)) = (node, topic.and_then(|topic| count(topic))) {
                node.partitions = partitions;
            }
        }
    }

    /// Whether the last step left its record unfinished. The owner should send and commit before it continues.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.graph.is_unfinished.get()
    }

    /// The offset of the last truncation in each input topic that had one since the last call.
    pub(crate) fn take_truncations(&mut self) -> BTreeMap<Arc<str>, i64> {
        self.graph.truncations.take()
    }

    /// The input records since the last call at which the columns may have changed.
    pub(crate) fn take_columns(&mut self) -> Vec<(Origin, Columns)> {
        self.graph.columns.take()
    }

    /// Advances stream time to the watermarks. Returns false if there is more to do: send the outputs, and call again.
    pub(crate) fn advance(&mut self, watermarks: &BTreeMap<ClockId, i64>, now: i64) -> Result<bool, ProcessError> {
        self.graph.now.set(now);
        let is_finished = self.graph.advance(watermarks)?;
        self.punctuate(PunctuationType::StreamTime, |node| self.graph.timer_time(node))?;
        Ok(is_finished)
    }

    /// Initializes the operators. Called once, after the stores have been restored.
    pub(crate) fn init(&self) -> Result<(), ProcessError> {
        self.graph.init()
    }

    /// Adds an input partition, and returns its index for [`Task::add`].
    pub(crate) fn add_input(&mut self, topic: Arc<str>, partition: i32, source: NodeId) -> usize {
        self.inputs.push(Input::new(topic, partition, source));
        self.inputs.len() - 1
    }

    pub(crate) fn inputs(&self) -> &[Input] {
        &self.inputs
    }

    /// Drops all inputs and their queued records, but keeps the stores.
    pub(crate) fn forget_inputs(&mut self) {
        self.inputs.clear();
    }

    /// Sets the time of a partition, as it was when its offset was committed; in ms.
    pub(crate) fn set_time(&mut self, input: usize, time: i64) {
        if let Some(input) = self.inputs.get_mut(input) {
            (input.time, input.processed_time) = (time, time);
        }
        self.graph.stream_time.set(self.graph.stream_time.get().max(time));
    }

    /// Continues with the state that was committed for a partition.
    pub(crate) fn resume_read(&mut self, input: usize, state: ReadState) {
        if let Some(input) = self.inputs.get_mut(input) {
            input.read = state;
        }
    }

    /// Notifies the CDC table of a partition that the application has read nothing of it yet.
    pub(crate) fn start_table(&mut self, input: usize) -> Result<(), ProcessError> {
        self.signal(input, TableSignal::Start)
    }

    /// Notifies the CDC table of a partition that the source's read has ended.
    pub(crate) fn end_read(&mut self, input: usize) -> Result<(), ProcessError> {
        self.signal(input, TableSignal::EndRead)
    }

    fn signal(&mut self, input: usize, signal: fn(i32) -> TableSignal) -> Result<(), ProcessError> {
        let Some(input) = self.inputs.get_mut(input) else { return Ok(()) };
        let ctx = Context::new(&self.graph, input.source);

        self.graph.reads.input.set(input.read);
        self.graph.source(input.source)?.signal(ctx, signal(input.partition), input.processed_time, Children::All)?;
        input.read = self.graph.reads.input.get();
        Ok(())
    }

    /// Moves each partition's position to its next record; `fetched` returns the consumer's position. Commits then skip
    /// transaction markers and aborted records, which would otherwise count as lag forever.
    pub(crate) fn advance_inputs(&mut self, fetched: impl Fn(&Input) -> Option<i64>) {
        for input in &mut self.inputs {
            let next = input.queue.front().map(|waiting| waiting.offset).or_else(|| fetched(input));
            input.position = next.or(input.position);
        }
    }

    /// Queues a record of a partition.
    pub(crate) fn add(&mut self, input: usize, mut record: Record) -> Result<(), ProcessError> {
        let Some(partition) = self.inputs.get_mut(input) else { return Ok(()) };
        let is_repartition = self.graph.is_repartition(partition.source);
        let envelope = if is_repartition {
            Envelope::take(&mut record.headers)
        } else {
            Envelope { time: Some(partition.time), ..Envelope::default() }
        };
        let headers = Headers::from(record.headers);
        let raw = Raw {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            timestamp: record.timestamp,
            headers: &headers,
        };
        let source = self.graph.source(partition.source)?;
        let (timestamp, panic) = match catch_panic(|| source.timestamp(raw, partition.time)) {
            Ok(timestamp) => (timestamp, None),
            Err(panic) => (-1, Some(Box::new(panic))),
        };
        partition.time = partition.time.max(timestamp);
        let Record { offset, key, value, .. } = record;
        partition.queue.push_back(Waiting { offset, timestamp, key, value, headers, envelope, panic });
        Ok(())
    }

    /// Processes the next record, then the stream time timers that are due. Returns false if no record is queued. `now`
    /// is wall-clock time in ms.
    pub(crate) fn step(&mut self, now: i64) -> Result<bool, ProcessError> {
        let Some(at) = inputs::next(&self.inputs) else { return Ok(false) };
        let Some(input) = self.inputs.get_mut(at) else { return Ok(false) };
        let Some(record) = input.queue.pop_front() else { return Ok(false) };
        self.graph.now.set(now);
        self.graph.origin.replace(Some(input.origin(record.offset)));
        self.graph.is_unfinished.set(false);
        self.graph.envelope.set(record.envelope);
        self.graph.reads.input.set(input.read);
        let raw = Raw {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            timestamp: record.timestamp,
            headers: &record.headers,
        };
        if let Some(panic) = &record.panic {
            self.graph.handle(self.graph.panicked(self.graph.name(input.source), panic))?;
        } else if record.timestamp < 0 && !is_marker(raw.value, raw.headers) {
            let (topic, partition) = (input.topic.clone(), input.partition);
            self.graph.handle(
                Failure::Timestamp { topic, partition, offset: record.offset, timestamp: record.timestamp }.into(),
            )?;
        } else {
            // A marker that precedes all rows has no time, and so starts no timer.
            self.graph.stream_time.set(self.graph.stream_time.get().max(record.timestamp));
            self.graph.read(input.source, raw).or_else(|error| self.graph.handle(error))?;
        }
        self.graph.write_dead_letter(Some(raw));
        self.graph.envelope.take();
        input.read = self.graph.reads.input.get();
        self.graph.origin.replace(None);

        if self.graph.is_unfinished.get() {
            input.position = Some(record.offset);
            input.queue.push_front(record);
            return Ok(true);
        }

        input.position = Some(record.offset + 1);
        input.processed_time = input.processed_time.max(record.timestamp);
        self.punctuate(PunctuationType::StreamTime, |node| self.graph.timer_time(node))?;
        Ok(true)
    }

    /// Fires the wall-clock timers that are due.
    pub(crate) fn tick(&mut self, now: i64) -> Result<(), ProcessError> {
        self.graph.now.set(now);
        self.punctuate(PunctuationType::WallClockTime, |_| now)
    }

    fn punctuate(&self, clock: PunctuationType, time: impl Fn(NodeId) -> i64) -> Result<(), ProcessError> {
        loop {
            let due = self.graph.timers.borrow_mut().due(clock, &time);
            let Some((node, timer)) = due else { return Ok(()) };
            self.graph.punctuate(node, timer, time(node))?;
        }
    }

    /// When [`Task::tick`] has something to do next, in ms of wall time.
    pub(crate) fn next_tick(&self) -> Option<i64> {
        self.graph.timers.borrow().next_wall_clock()
    }

    /// Flushes all state to the stores and changelogs. Called before a commit.
    pub(crate) fn flush(&mut self) -> Result<(), ProcessError> {
        let outputs = self.graph.outputs.get_mut();
        for slot in &mut self.graph.stores {
            if let StoreSlot::Own(store) = slot {
                let store = store.get_mut();
                store.flush(outputs).map_err(|error| store_failure(store, &error))?;
            }
        }
        Ok(())
    }

    /// The stores whose changelogs must follow all other outputs, unless a transaction has them all. If there are any,
    /// the outputs then include what patterns and buffers would only have logged at the next commit.
    pub(crate) fn take_logged_last(&mut self) -> Result<BTreeSet<StoreId>, ProcessError> {
        let stores = self.graph.reads.logged_last.take();
        if !stores.is_empty() {
            self.flush()?;
        }
        Ok(stores)
    }

    /// Persists the stores' changes. `changelogs` has the offset that each store's changelog reaches.
    pub(crate) fn commit_stores(&mut self, changelogs: &BTreeMap<StoreId, i64>) -> Result<(), ProcessError> {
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
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        let bytes = |slot: &StoreSlot| match slot {
            StoreSlot::Own(store) => store.borrow().uncommitted_bytes(),
            _ => 0,
        };
        self.graph.stores.iter().map(bytes).sum()
    }

    /// The records written since [`Outputs::clear`].
    pub(crate) fn outputs(&mut self) -> &mut Outputs {
        self.graph.outputs.get_mut()
    }

    /// The number of dropped records.
    pub(crate) fn dropped(&self) -> u64 {
        self.graph.dropped.get()
    }

    pub(crate) fn graph(&self) -> &Graph {
        &self.graph
    }

    /// One of the task's own stores.
    pub(crate) fn store(&mut self, id: StoreId) -> Option<&mut StateStore> {
        match self.graph.stores.get_mut(id)? {
            StoreSlot::Own(store) => Some(store.get_mut()),
            _ => None,
        }
    }
}

pub(super) fn store_failure(store: &StateStore, error: &StoreError) -> ProcessError {
    Failure::Store { store: store.name().clone(), cause: error.to_string() }.into()
}
