//! The loop of a stream thread: fetch records, process them, send the results, commit. It waits only for the brokers.

use super::{
    IncompleteInput, InputLoss, StreamsError,
    assign::TaskId,
    assignor::StreamsAssignor,
    instance::InstanceState,
    partitioners::Partitioners,
    plan::source_topics,
    query::Query,
    read_ends::ReadEnds,
    readiness::Readiness,
    watermark::{Snapshots, Watermarks},
};
use crate::{
    outputs::Target,
    task::{Input, ReadState, Task},
    topology::{Body, SinkTopic, Topics, sources},
};
use levada_client::{
    ClientError, Consumer, ConsumerOptions, Producer, ProducerRecord,
    consumer::{Added, Event, GroupMetadata, OffsetReset, assignor::Assignor},
    offsets::CommittedOffset,
};
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::mpsc;

/// How long a thread waits for records at most, so that timers and commits are not late.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// The number of records that a task processes before its results are sent.
const STEPS: usize = 256;
/// `buffered.records.per.partition`: above it a partition is not read until its task has caught up.
const MAX_BUFFERED: usize = 1000;

/// A task that this thread runs.
pub(super) struct Running {
    pub task: Task,
    /// The position of each store's changelog: the offset after the last record that this task restored or wrote.
    pub changelogs: BTreeMap<usize, i64>,
    /// Tracks the empty partitions that the task waits for.
    pub readiness: Readiness,
    pub watermarks: Watermarks,
    pub read_ends: ReadEnds,
    /// Whether operators have unfinished work from the last advance of the watermarks.
    pub is_advancing: bool,
    /// Whether the task has interrupted a truncation, so that the thread can poll and commit.
    pub is_truncating: bool,
}

pub(super) struct StreamThread {
    pub shared: Arc<InstanceState>,
    pub number: usize,
    pub env: Env,
    pub consumer: Consumer,
    pub producer: Producer,
    pub tasks: BTreeMap<TaskId, Running>,
    /// Task and input of each partition.
    pub routes: HashMap<(Arc<str>, i32), (TaskId, usize)>,
    running: Arc<Mutex<BTreeSet<TaskId>>>,
    /// The topic of each sink that has one, by node.
    sinks: Vec<Option<Arc<str>>>,
    /// The changelog of each store.
    pub changelogs: Vec<Arc<str>>,
    /// Whether the thread owns its partitions. Its tasks are suspended between two assignments.
    pub owns: bool,
    /// The thread's group membership at its last assignment.
    pub assigned_as: Option<GroupMetadata>,
    /// The offsets of the last commit.
    pub committed_offsets: Vec<CommittedOffset>,
    pub committed_at: Instant,
    pub purged_at: Instant,
    pub metrics_at: Instant,
    snapshots: Snapshots,
    partitioners: Partitioners,
    /// Partitions that are paused because their tasks have buffered enough records.
    paused: BTreeSet<(Arc<str>, i32)>,
}

impl StreamThread {
    /// Runs until the instance stops. Always leaves the group, so that other members take over at once.
    pub(super) async fn run(
        shared: Arc<InstanceState>,
        number: usize,
        queries: mpsc::UnboundedReceiver<Query>,
    ) -> Result<(), StreamsError> {
        let mut thread = Self::new(shared, number).await?;
        let mut result = thread.work(queries).await;
        if result.is_ok() {
            result = thread.commit().await;
        }
        if thread.producer.in_transaction()
            && let Err(error) = thread.producer.abort_transaction().await
        {
            tracing::warn!(thread = number + 1, %error, "the open transaction could not be aborted; it ends at its timeout");
        }
        thread.consumer.close().await;
        result
    }

    async fn work(&mut self, mut queries: mpsc::UnboundedReceiver<Query>) -> Result<(), StreamsError> {
        let mut stopped = self.shared.stopped.subscribe();
        let waker = self.consumer.waker();
        while !*stopped.borrow_and_update() {
            let wait = self.wait();
            let event = {
                let (consumer, producer, tasks) = (&mut self.consumer, &mut self.producer, &mut self.tasks);
                let mut poll = pin!(consumer.poll(wait));
                loop {
                    tokio::select! {
                        biased;
                        event = &mut poll => break event?,
                        // Do not interrupt the poll. That would abort a join, so frequent queries would keep the thread
                        // out of its group.
                        Some(query) = queries.recv() => query(&mut *tasks),
                        _ = stopped.changed() => waker.notify_one(),
                        sent = producer.run_for(MAX_WAIT) => sent?,
                    }
                }
            };
            match event {
                Event::Assigned(partitions) => self.assigned(partitions).await?,
                Event::Revoked { lost, .. } => self.revoked(lost).await?,
                Event::Records => self.read()?,
                Event::Idle => {}
            }
            self.process().await?;
            self.report_losses().await?;
            for running in self.tasks.values_mut() {
                running.task.advance_inputs(|input| self.consumer.position(&input.topic, input.partition));

                let metadata = &self.shared.completeness.metadata;
                running
                    .read_ends
                    .follow(&mut running.task, &self.consumer, metadata, self.shared.config.read_idle)
                    .await?;
            }
            self.advance().await?;
            self.hold_back();
            self.update_metrics_if_due();
            if self.is_commit_due() {
                self.commit().await?;
            }
        }
        Ok(())
    }

    async fn new(shared: Arc<InstanceState>, number: usize) -> Result<Self, StreamsError> {
        let config = &shared.config;
        let assignor = StreamsAssignor::new(shared.clone(), number);
        let running = assignor.running.clone();
        let topics: BTreeSet<Arc<str>> = (0..shared.topology.sub_topologies.len())
            .filter(|group| !shared.topology.sub_topologies[*group].global)
            .flat_map(|group| source_topics(&shared.topology, group).map(|topic| shared.topic_name(topic)))
            .collect();
        let mut options =
            ConsumerOptions::new(config.application_id.clone(), topics.iter().map(|topic| topic.to_string()));
        options.instance_id = config.instance_id.as_ref().map(|id| format!("{id}-{}", number + 1));
        options.offset_reset = if config.starts_at_end { OffsetReset::Latest } else { OffsetReset::Earliest };
        options.session_timeout = config.session_timeout;
        options.heartbeat_interval = config.heartbeat_interval;
        options.rebalance_timeout = config.poll_interval;
        options.request_timeout = config.request_timeout;
        options.assignors = vec![Arc::new(assignor) as Arc<dyn Assignor>];
        options.read_committed = config.reads_committed();
        let sinks = shared.topology.nodes.iter().map(|node| match &node.body {
            Body::Sink { topic: SinkTopic::Topic(topic), .. } => Some(shared.topic_name(topic)),
            _ => None,
        });
        Ok(Self {
            consumer: Consumer::subscribe(shared.connection(&format!("consumer-{}", number + 1)), options),
            producer: shared.producer(number).await?,
            tasks: BTreeMap::new(),
            routes: HashMap::new(),
            running,
            sinks: sinks.collect(),
            changelogs: (0..shared.topology.stores.len()).map(|store| shared.changelog(store)).collect(),
            owns: false,
            assigned_as: None,
            committed_offsets: Vec::new(),
            committed_at: Instant::now(),
            purged_at: Instant::now(),
            metrics_at: Instant::now(),
            snapshots: shared.snapshots.clone(),
            partitioners: Partitioners::new(&shared.topology, &shared.plan.inputs),
            paused: BTreeSet::new(),
            env: Env::real(),
            number,
            shared,
        })
    }

    /// Wall time in ms.
    pub(super) fn now(&self) -> i64 {
        self.env.clock.wall_ms()
    }

    /// How long the thread may block waiting for records.
    fn wait(&self) -> Duration {
        if self.owns && self.tasks.values().any(|running| running.is_advancing || running.is_truncating) {
            return Duration::ZERO;
        }
        let now = self.now();
        let until_tick = self.tasks.values().filter_map(|running| running.task.next_tick()).min();
        let until_tick = until_tick.map_or(MAX_WAIT, |tick| Duration::from_millis((tick - now).max(0) as u64));
        let until_commit = self.shared.config.commit_interval().saturating_sub(self.committed_at.elapsed());
        until_tick.min(until_commit).min(MAX_WAIT)
    }

    /// Stores skipped gaps and changed columns, and ends the reports that truncations have repaired.
    async fn report_losses(&mut self) -> Result<(), StreamsError> {
        let lost = self.consumer.take_lost().into_iter().chain(self.consumer.take_unrecoverable());
        let mut gaps: Vec<_> = lost.map(|lost| IncompleteInput::gap(&self.shared.topology, &lost)).collect();
        for topic in self.partitioners.take_mismatched() {
            gaps.push(IncompleteInput::new(&self.shared.topology, &topic, 0, InputLoss::OtherPartitioner));
        }
        for tag in self.tasks.values().flat_map(|running| running.task.graph().reads.miscounted.take()) {
            gaps.extend(self.shared.completeness.new_report_of(tag));
        }
        gaps.dedup();

        let truncations: Vec<_> = self.tasks.values_mut().flat_map(|running| running.task.take_truncations()).collect();
        let columns: Vec<_> = self.tasks.values_mut().flat_map(|running| running.task.take_columns()).collect();
        if gaps.is_empty() && columns.is_empty() && truncations.is_empty() {
            return Ok(());
        }

        while let Err(error) = Box::pin(self.shared.completeness.record(&gaps, &columns, &truncations)).await {
            self.pause_after(error).await?;
        }
        Ok(())
    }

    /// Waits before another attempt, or returns the error if it is permanent or the instance is stopping.
    async fn pause_after(&self, error: ClientError) -> Result<(), ClientError> {
        if !error.is_retriable() || *self.shared.stopped.borrow() {
            return Err(error);
        }

        tracing::warn!(thread = self.number + 1, %error, "waiting to check or record the completeness of the input");
        levada_env::time::sleep(MAX_WAIT).await;
        Ok(())
    }

    /// Handles an assignment: creates the new tasks, and resumes those that remain.
    async fn assigned(&mut self, partitions: Vec<Added>) -> Result<(), StreamsError> {
        let shared = self.shared.clone();
        let starts_at_end = shared.config.starts_at_end;
        while let Err(error) =
            Box::pin(shared.completeness.check_assigned(&partitions, &mut self.consumer, &shared.admin, starts_at_end))
                .await
        {
            self.pause_after(error).await?;
        }

        let mut wanted: BTreeMap<TaskId, Vec<Added>> = BTreeMap::new();
        for partition in partitions {
            for group in 0..self.shared.topology.sub_topologies.len() {
                let reads = |topic| *self.shared.topic_name(topic) == *partition.topic;
                if !self.shared.topology.sub_topologies[group].global
                    && source_topics(&self.shared.topology, group).any(reads)
                {
                    wanted.entry(TaskId(group, partition.partition)).or_default().push(partition.clone());
                }
            }
        }
        self.drop_stale_tasks();
        self.tasks.retain(|task, _| wanted.contains_key(task));
        self.routes.clear();
        self.paused.clear();
        for (task, partitions) in &wanted {
            if !self.tasks.contains_key(task) {
                let running = self.restore(*task, partitions).await?;
                self.tasks.insert(*task, running);
            }
            self.connect(*task, partitions).await?;
        }
        *self.running.lock() = wanted.keys().copied().collect();
        tracing::info!(thread = self.number + 1, tasks = ?wanted.keys().map(ToString::to_string).collect::<Vec<_>>(), "tasks assigned");
        self.committed_at = Instant::now();
        // A shutdown interrupts restoration, and a task must not run on partial state.
        self.owns = !*self.shared.stopped.borrow();
        if let Some(metrics) = self.shared.metrics.thread(self.number) {
            metrics.tasks.store(wanted.len() as u64, Relaxed);
            metrics.is_running.store(true, Relaxed);
        }
        Ok(())
    }

    /// Adds a task's input partitions with their committed times.
    async fn connect(&mut self, id: TaskId, partitions: &[Added]) -> Result<(), StreamsError> {
        let Some(running) = self.tasks.get_mut(&id) else { return Ok(()) };
        running.task.forget_inputs();
        running.readiness = Readiness::default();
        running.watermarks = Watermarks::default();
        running.read_ends = ReadEnds::default();
        let topology = &self.shared.topology;
        for partition in partitions {
            let source = sources(topology, &topology.sub_topologies[id.0].nodes).find(|node| {
                match &topology.nodes[*node].body {
                    Body::Source { topics: Topics::List(topics), .. } => {
                        topics.iter().any(|topic| *self.shared.topic_name(topic) == *partition.topic)
                    }
                    _ => false,
                }
            });
            let Some(source) = source else { continue };
            let input = running.task.add_input(partition.topic.clone(), partition.partition, source);
            running.task.set_time(input, super::offset_metadata::time_in(&partition.metadata));
            let times = super::offset_metadata::window_times_in(&partition.metadata);
            running.task.graph().resume(&times)?;
            running.task.resume_read(input, ReadState::of(&times));
            if partition.metadata.is_empty() && topology.is_cdc_table(&partition.topic) {
                running.task.start_table(input)?;
            }

            self.routes.insert((partition.topic.clone(), partition.partition), (id, input));
            // Records that upstream tasks wrote for this one must not be skipped.
            let is_internal = topology.nodes[source].body.reads_any(&topology.repartition_topics);
            if is_internal && self.shared.config.starts_at_end && partition.committed.is_none() {
                let own = [(partition.topic.clone(), partition.partition)];
                let start = self.consumer.offsets_at(&own, levada_client::admin::EARLIEST).await?;
                self.consumer.seek(&partition.topic, partition.partition, start.first().copied().unwrap_or(0));
            }
        }
        Ok(())
    }

    /// Handles a revocation. Commits the processed records, unless another member may already own the partitions.
    async fn revoked(&mut self, lost: bool) -> Result<(), StreamsError> {
        if let Some(metrics) = self.shared.metrics.thread(self.number) {
            metrics.is_running.store(false, Relaxed);
        }
        if lost {
            tracing::warn!(thread = self.number + 1, "the thread has lost its partitions; its tasks restart");
            if self.shared.config.exactly_once {
                return self.roll_back().await;
            }
            self.drop_tasks();
            return Ok(());
        }
        self.commit().await?;
        self.routes.clear();
        for running in self.tasks.values_mut() {
            running.task.forget_inputs();
        }
        self.owns = false;
        Ok(())
    }

    /// Drops all tasks with the changes that they have not committed.
    pub(super) fn drop_tasks(&mut self) {
        self.tasks.clear();
        self.routes.clear();
        self.owns = false;
    }

    /// Hands fetched records to their tasks.
    fn read(&mut self) -> Result<(), StreamsError> {
        let Self { consumer, tasks, routes, partitioners, .. } = self;
        let mut failed = Ok(());
        let mut last: Option<(Arc<str>, i32, TaskId, usize)> = None;
        consumer.take(self.shared.config.poll_records, |topic, partition, _, record| {
            partitioners.observe(topic, partition, record.key.as_deref().unwrap_or_default());

            let known = last.as_ref().filter(|(name, number, ..)| Arc::ptr_eq(name, topic) && *number == partition);
            let (task, input) = match known {
                Some((_, _, task, input)) => (*task, *input),
                None => {
                    let Some(route) = routes.get(&(topic.clone(), partition)) else { return };
                    last = Some((topic.clone(), partition, route.0, route.1));
                    *route
                }
            };
            if let Some(running) = tasks.get_mut(&task)
                && let Err(error) = running.task.add(input, record)
                && failed.is_ok()
            {
                failed = Err(error);
            }
        })?;
        Ok(failed?)
    }

    /// Processes the buffered records, and fires the timers that are due.
    async fn process(&mut self) -> Result<(), StreamsError> {
        if !self.owns {
            return Ok(());
        }
        let ids: Vec<_> = self.tasks.keys().copied().collect();
        for id in ids {
            while self.steps(id)? == STEPS {
                self.send(id).await?;
            }
            self.send(id).await?;
        }
        Ok(())
    }

    /// Advances the tasks' watermarks as far as the latest snapshot and their own progress allow.
    async fn advance(&mut self) -> Result<(), StreamsError> {
        if !self.owns {
            return Ok(());
        }
        if self.snapshots.has_changed().unwrap_or(false)
            && let Some(snapshot) = self.snapshots.borrow_and_update().clone()
        {
            let time = (Instant::now(), self.shared.config.watermark_idle);
            for (id, running) in &mut self.tasks {
                running.watermarks.observe(&self.shared.watermarks, id.0, &snapshot, running.task.inputs(), time);
            }
        }
        let (now, mut advanced) = (self.now(), Vec::new());
        for (id, Running { task, watermarks, is_advancing, .. }) in &mut self.tasks {
            if watermarks.update(task.inputs()) || *is_advancing {
                *is_advancing = !task.advance(watermarks.current(), now)?;
                advanced.push(*id);
            }
        }
        for id in advanced {
            self.send(id).await?;
        }
        Ok(())
    }

    /// Lets a task process up to [`STEPS`] records, until it must wait for an empty partition, and returns their
    /// number.
    fn steps(&mut self, id: TaskId) -> Result<usize, StreamsError> {
        let now = self.now();
        let idle = self.shared.config.idle.map(crate::window::millis);
        let Some(Running { task, readiness, is_truncating, .. }) = self.tasks.get_mut(&id) else { return Ok(0) };
        *is_truncating = false;
        if task.next_tick().is_some_and(|tick| tick <= now) {
            task.tick(now)?;
        }
        let lag = |input: &Input| self.consumer.lag_of(&input.topic, input.partition);
        let (mut steps, mut checked) = (0, None);
        while steps < STEPS {
            // No records arrive during this loop, so readiness changes only when another partition runs empty.
            let empty = task.inputs().iter().filter(|input| input.queue.is_empty()).count();
            if checked != Some(empty) && !readiness.check(task.inputs(), idle, now, lag) {
                break;
            }
            checked = Some(empty);
            if !task.step(now)? {
                break;
            }
            if task.is_unfinished() {
                *is_truncating = true;
                break;
            }
            steps += 1;
        }
        Ok(steps)
    }

    /// Pauses the partitions whose tasks have buffered enough records, and resumes the others.
    fn hold_back(&mut self) {
        for input in self.tasks.values().flat_map(|running| running.task.inputs()) {
            let key = (input.topic.clone(), input.partition);
            if input.queue.len() > MAX_BUFFERED {
                self.consumer.pause(&input.topic, input.partition);
                self.paused.insert(key);
            } else if self.paused.remove(&key) {
                self.consumer.resume(&input.topic, input.partition);
            }
        }
    }

    /// Sends what a task has written.
    pub(super) async fn send(&mut self, id: TaskId) -> Result<(), StreamsError> {
        let Some(running) = self.tasks.get_mut(&id) else { return Ok(()) };
        let last = if self.shared.config.exactly_once { BTreeSet::new() } else { running.task.take_logged_last()? };

        if last.is_empty() {
            self.append(id, |_| true).await?;
        } else {
            self.append(id, |target| !matches!(target, Target::Changelog(_))).await?;
            self.producer.finish().await?;
            self.append(id, |target| matches!(target, Target::Changelog(store) if !last.contains(store))).await?;
            self.producer.finish().await?;
            self.append(id, |target| matches!(target, Target::Changelog(store) if last.contains(store))).await?;
        }

        if let Some(running) = self.tasks.get_mut(&id) {
            running.task.outputs().clear();
        }
        Ok(self.producer.submit_idle()?)
    }

    /// Hands some of a task's records to the producer.
    async fn append(&mut self, id: TaskId, is_due: impl Fn(&Target) -> bool) -> Result<(), StreamsError> {
        let Self { producer, tasks, sinks, changelogs, .. } = self;
        let Some(running) = tasks.get_mut(&id) else { return Ok(()) };
        let outputs = running.task.outputs();
        for output in outputs.records().iter().filter(|output| is_due(&output.target)) {
            let (topic, partition) = match &output.target {
                Target::Sink(node) => (sinks.get(*node).and_then(Option::as_ref), output.partition),
                Target::Topic(topic) => (Some(topic), output.partition),
                Target::Changelog(store) => (changelogs.get(*store), Some(id.1)),
            };
            let Some(topic) = topic else { continue };
            let record = ProducerRecord {
                topic,
                partition,
                key: outputs.key(output),
                value: outputs.value(output),
                timestamp: Some(output.timestamp),
            };
            let headers = output.headers.as_slice().iter().map(|header| (&header.key[..], header.value.as_deref()));
            if !producer.has_capacity() {
                producer.wait_for_capacity().await?;
            }
            match producer.append(record, headers.clone()) {
                Err(ClientError::UnknownTopic { .. }) => producer.send_with_headers(record, headers).await?,
                batch => batch?,
            };
        }
        Ok(())
    }
}
