//! The loop of a sink task's thread.

mod batch;
mod delivery;
mod old_records;

use super::{
    SinkTaskSpec,
    commit::{Round, commit},
    context::{Context, Reports},
    cuts,
    dead_letters::DeadLetters,
    late_start,
    merging::Collected,
    offsets::Offsets,
    put_limit::PutLimit,
    record::{Needs, SharedDeadLetters},
    resend,
    skipped_rows::SkippedRows,
    spare_partitions::SparePartitions,
    target_check::TargetCheck,
};
use crate::task::{
    BUS_RETRY, Body, CommitTimer, Next, Overlapped, SharedTaskState, StartError, TargetState, TaskFailure, TaskHandle,
    TaskMetrics, TaskRuntime, TaskStatus, ThreadKind, start_thread,
};
use batch::{Batch, Put};
use delivery::IdlePuts;
use levada_bus::{BusConsumer, ConsumerEvent};
use levada_connector_api::{Committed, Preset, SinkTask, TopicPartition, block::SinkBlock};
use levada_env::{Instant, memory};
use old_records::OldRecords;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// How long a poll waits for records while the task is idle. Any other work ends it early.
const IDLE_POLL: Duration = Duration::from_secs(10);
/// The timeout of the first empty polls, which is short so that memory is released soon.
const FIRST_IDLE_POLL: Duration = Duration::from_secs(1);
/// The numbers of consecutive empty polls at which memory is released. The first release comes once the task is idle.
/// The second covers memory that other threads have freed since.
const RELEASE_AT_IDLE_POLLS: [u32; 5] = [2, 5, 6, 7, 11];

/// Polls without records after which a movable task is suspended.
const POLLS_BEFORE_SUSPENSION: u32 = 2;

/// Starts the thread.
pub(super) fn spawn(
    spec: SinkTaskSpec,
    runtime: TaskRuntime,
    task: Box<dyn SinkTask>,
    target: TargetState,
) -> Result<TaskHandle, StartError> {
    let (id, timeout) = (spec.id.clone(), spec.options.times.call_timeout);
    start_thread(id, runtime, target, timeout, ThreadKind::Sink, move |shared| run(shared, spec, task))
}

fn run(
    shared: &Arc<SharedTaskState>,
    mut spec: SinkTaskSpec,
    mut task: Box<dyn SinkTask>,
) -> Result<Next, TaskFailure> {
    if !shared.wait_to_begin() {
        return Ok(Next::Ended);
    }
    let subscription = cuts::subscription(&spec.options)?;
    let open = || shared.runtime.bus.consumer(subscription.clone(), shared.owner.clone());
    let Some(consumer) = shared.open_bus("consumer", open)? else { return Ok(Next::Ended) };
    shared.set_bus_waker(consumer.waker());
    let dead_letters = match &spec.options.dead_letters {
        None => None,
        Some(options) => match DeadLetters::open(shared, options)? {
            None => return Ok(Next::Ended),
            opened => opened,
        },
    };
    let dead_letters: SharedDeadLetters = Arc::new(Mutex::new(dead_letters));
    let context = Arc::new(Context::new(
        shared.clone(),
        Reports {
            errors: spec.options.errors,
            stops_tables: spec.options.preset == Some(Preset::Changes),
            dead_letters: Arc::clone(&dead_letters),
            skipped_rows: SkippedRows::of(&spec.options),
            key_converter: Arc::clone(&spec.key_converter),
            value_converter: Arc::clone(&spec.value_converter),
            header_converter: Arc::clone(&spec.header_converter),
            timeout: spec.options.times.call_timeout,
            consumer: spec.options.consumer.clone(),
        },
    ));
    let started = {
        let _call = shared.calling("start");
        task.start(context.clone(), std::mem::take(&mut spec.config))
    };
    let mut times = spec.options.times;
    let interval = task.commit_interval().or(spec.options.preset.map(|_| crate::preset::COMMIT_INTERVAL));
    times.offset_flush_interval = times.offset_flush_interval.min(interval.unwrap_or(Duration::MAX));
    let timer = CommitTimer::new(times, Instant::now());
    let runner = Box::new(Runner {
        shared: Arc::clone(shared),
        put_limit: PutLimit::new(&spec.options),
        needs: Needs::of(&mut spec, &*task),
        offsets: Offsets::new(spec.options.cut_topic.clone()),
        old_records: OldRecords::default(),
        target_check: TargetCheck::default(),
        spec,
        is_movable: task.is_movable(),
        idle_puts: task.idle_put_interval().map(IdlePuts::new),
        task: Overlapped::new(Arc::clone(shared), task),
        consumer,
        spare_partitions: SparePartitions::default(),
        polled: None,
        context,
        dead_letters,
        timer,
        waiting: VecDeque::new(),
        merging: None,
        held: Vec::new(),
        retry_at: None,
        spare: SinkBlock::default(),
        last_conversion: Duration::ZERO,
        last_put: Duration::ZERO,
        put_before_last: Duration::ZERO,
        paused: false,
        committing: false,
        idle_polls: 0,
    });
    match started {
        Ok(()) => {
            shared.report(TaskStatus::Running);
            runner.run()
        }
        Err(error) => runner.end(Err(TaskFailure::call("start", &error))),
    }
}

/// Why [`Runner::work`] has returned.
enum Reason {
    Stopping,
    Idle,
}

struct Runner {
    shared: Arc<SharedTaskState>,
    spec: SinkTaskSpec,
    needs: Needs,
    task: Overlapped<dyn SinkTask, Put>,
    is_movable: bool,
    consumer: Box<dyn BusConsumer>,
    spare_partitions: SparePartitions,
    /// The result of the poll that ended a suspension.
    polled: Option<levada_bus::Result<ConsumerEvent>>,
    context: Arc<Context>,
    dead_letters: SharedDeadLetters,
    offsets: Offsets,
    old_records: OldRecords,
    target_check: TargetCheck,
    timer: CommitTimer,
    /// Batches that the task has not accepted yet, oldest first: one that is being retried, and one that was converted
    /// meanwhile.
    waiting: VecDeque<Batch>,
    /// The polls in the waiting batch while it takes the records of further ones.
    merging: Option<Collected>,
    /// When the first waiting batch is retried.
    retry_at: Option<Instant>,
    /// Records that were fetched before the task paused their partition; one partition in each batch.
    held: Vec<Batch>,
    put_limit: PutLimit,
    /// `None` unless the task wants empty puts.
    idle_puts: Option<IdlePuts>,
    /// Memory for the next batch.
    spare: SinkBlock,
    last_conversion: Duration,
    last_put: Duration,
    put_before_last: Duration,
    paused: bool,
    /// Set during an offset commit. It stays set if the commit ended the task.
    committing: bool,
    /// Consecutive empty polls with no pending work.
    idle_polls: u32,
}

impl Runner {
    fn run(mut self: Box<Self>) -> Result<Next, TaskFailure> {
        let result = match self.work() {
            Ok(Reason::Idle) => return Ok(Next::Suspended(Box::pin(self.suspended()))),
            Ok(Reason::Stopping) => self.finish(),
            Err(failure) => {
                self.save();
                Err(failure)
            }
        };
        self.end(result)
    }

    /// Polls without a thread until the connector has work.
    async fn suspended(mut self: Box<Self>) -> Body {
        while !self.shared.stopping()
            && self.paused == (self.shared.target() == TargetState::Paused)
            && !self.context.has_changes()
            && !self.lacks_stopped_copies()
        {
            match self.consumer.poll(IDLE_POLL).await {
                Ok(ConsumerEvent::Idle) => self.note_lag(),
                polled => {
                    self.polled = Some(polled);
                    break;
                }
            }
        }
        self.idle_polls = 0;
        Box::new(move |_| self.run())
    }

    fn end(mut self: Box<Self>, result: Result<(), TaskFailure>) -> Result<Next, TaskFailure> {
        if let Err(error) = self.shared.block_on(self.consumer.close()) {
            let id = &self.shared.id;
            tracing::debug!(connector = %id.connector, task = id.task, %error, "could not leave the group");
        }
        self.task.call("stop", |task| task.stop());
        result.map(|()| Next::Ended)
    }

    fn work(&mut self) -> Result<Reason, TaskFailure> {
        // A rebalance that ended a suspension must reach the connector before the task stops.
        while !self.shared.stopping() || self.polled.is_some() {
            self.follow_target()?;
            self.apply_requests()?;
            self.resume_released_partitions();
            self.follow_stopped_copies();
            let event = self.poll()?;
            let settled = matches!(event, ConsumerEvent::Idle) && self.waiting.is_empty() && !self.task.is_pending();
            if !matches!(event, ConsumerEvent::Records(_)) {
                self.merging = None;
                self.await_put()?;
            }
            match event {
                ConsumerEvent::Idle => {}
                ConsumerEvent::Revoked { mut partitions, lost } => {
                    self.target_check.revoked();
                    self.spare_partitions.revoked(&mut partitions);
                    self.revoked(&partitions, lost)?;
                }
                ConsumerEvent::Assigned { mut added, owned } => {
                    self.spare_partitions.assigned(&self.shared, &self.spec.options, &mut added);
                    resend::request(&self.shared, &self.spec.options, &added)?;
                    self.assigned(&mut added, &owned)?;
                }
                ConsumerEvent::Records(mut fetched) => {
                    self.spare_partitions.fetched(&self.context, &mut *self.consumer, &mut fetched);
                    self.fetched(fetched)?;
                }
            }
            if self.is_merging() {
                continue;
            }
            self.merging = None;
            self.await_put()?;
            self.check_target()?;
            // Commit between two puts, so that the commit does not have to wait for the next put.
            self.commit_if_due(settled)?;
            self.retry_stopped_tables()?;
            if self.put_waiting()? && !self.task.is_pending() {
                self.commit_if_due(settled)?;
            }
            self.put_if_idle()?;
            self.note_lag();
            self.release_idle_memory(settled);
            if self.is_movable
                && self.target_check.is_done()
                && self.idle_puts.is_none()
                && !self.old_records.has_waiting()
                && self.idle_polls >= POLLS_BEFORE_SUSPENSION
                && self.consumer.is_nonblocking()
                && !self.context.stops.lock().has_retries()
            {
                self.task.call("suspend", |task| task.suspend());
                return Ok(Reason::Idle);
            }
        }
        self.await_put().map(|()| Reason::Stopping)
    }

    /// Resumes the partitions that have waited for a source to apply its rules.
    fn resume_released_partitions(&mut self) {
        for partition in self.old_records.take_released(&self.shared, &*self.consumer) {
            let is_paused = self.context.requests.lock().is_paused(&partition);
            self.consumer.set_partition_paused(&partition, is_paused);
        }
    }

    /// Whether the next poll may add its records to the waiting batch.
    fn is_merging(&self) -> bool {
        self.merging.is_some() && self.waiting.len() == 1 && self.retry_at.is_none() && !self.paused
    }

    fn commit_if_due(&mut self, settled: bool) -> Result<(), TaskFailure> {
        // The flag stays set during the commit, so that the task can see it.
        let is_demanded = self.shared.is_commit_demanded.load(std::sync::atomic::Ordering::Relaxed);
        let requested = self.context.take_commit_request() || is_demanded;
        // No early commit for a task with idle puts: a Java sink may close a file at each flush, so a pause in its
        // input must not flush it.
        let may_be_early = settled && self.offsets.is_dirty() && self.idle_puts.is_none();
        if self.needs_pre_commit() && (requested || self.timer.is_due(Instant::now(), may_be_early)) {
            self.commit()?;
        }
        if is_demanded {
            self.shared.is_commit_demanded.store(false, std::sync::atomic::Ordering::Relaxed);
        }
        Ok(())
    }

    /// A task with time-based behavior gets `pre_commit` even if nothing new was put.
    fn needs_pre_commit(&self) -> bool {
        self.offsets.is_dirty() || (self.idle_puts.is_some() && !self.offsets.is_empty())
    }

    /// Frees batch buffers once the task is idle.
    fn release_idle_memory(&mut self, settled: bool) {
        if !settled || self.offsets.is_dirty() {
            self.idle_polls = 0;
            return;
        }
        self.idle_polls = self.idle_polls.saturating_add(1);
        if RELEASE_AT_IDLE_POLLS.contains(&self.idle_polls) {
            self.spare = SinkBlock::default();
            self.task.release_thread();
            memory::release_memory();
            levada_pool::broadcast_if_idle(memory::release_memory);
        }
    }

    /// Applies pause and resume. The task stays in its group either way.
    fn follow_target(&mut self) -> Result<(), TaskFailure> {
        let paused = self.shared.target() == TargetState::Paused;
        if paused == self.paused {
            return Ok(());
        }
        self.paused = paused;
        if paused {
            self.await_put()?;
            if self.offsets.is_dirty() {
                self.commit()?;
            }
            self.shared.report(TaskStatus::Paused);
        } else {
            self.shared.report(TaskStatus::Running);
        }
        Ok(())
    }

    /// The next event. While a batch awaits its retry or the task is paused, nothing is fetched, but the consumer still
    /// takes part in rebalances.
    fn poll(&mut self) -> Result<ConsumerEvent, TaskFailure> {
        self.consumer.set_paused(self.paused || !(self.waiting.is_empty() || self.is_merging()));
        let mut wait = match self.idle_polls {
            // During a put, convert only records that are already available.
            _ if self.task.is_pending() => Duration::ZERO,
            _ if self.offsets.is_dirty() => self.spec.options.times.idle_commit_delay,
            0..=4 => FIRST_IDLE_POLL,
            _ => IDLE_POLL,
        };
        if let Some(retry_at) = self.retry_at
            && !self.paused
        {
            wait = wait.min(retry_at.saturating_duration_since(Instant::now()));
        }
        if let Some(idle) = self.idle_puts.as_ref().filter(|_| !self.paused && self.waiting.is_empty()) {
            wait = wait.min(idle.remaining());
        }
        if let Some(due_at) = self.target_check.due_at()
            && !self.paused
        {
            wait = wait.min(due_at.saturating_duration_since(Instant::now()));
        }
        if self.old_records.has_waiting() || self.context.stops.lock().has_retries() {
            wait = wait.min(FIRST_IDLE_POLL);
        }
        // Records of a partition that was resumed are waiting.
        if !self.paused && self.retry_at.is_none() && !self.waiting.is_empty() {
            wait = Duration::ZERO;
        }
        match self.polled.take().unwrap_or_else(|| self.shared.block_on(self.consumer.poll(wait))) {
            Ok(event) => {
                self.shared.call_succeeded("poll");
                Ok(event)
            }
            Err(error) if error.is_retriable() => {
                tracing::warn!(connector = %self.shared.id.connector, task = self.shared.id.task, %error, "poll failed; retrying");
                self.shared.call_failed("poll", &error.to_string());
                self.shared.wait_stop(BUS_RETRY);
                Ok(ConsumerEvent::Idle)
            }
            Err(error) => Err(TaskFailure::bus("could not consume", &error)),
        }
    }

    fn assigned(&mut self, added: &mut [Committed], owned: &[TopicPartition]) -> Result<(), TaskFailure> {
        self.target_check.assigned(added, Instant::now());
        self.shared.set_checking(!self.target_check.is_done());

        late_start::mark(&self.shared, &self.spec.options, &*self.consumer, added);
        self.old_records.assigned(&self.shared, &self.spec.options, &*self.consumer, added);
        self.offsets.add(added);
        self.context.assigned(owned);
        self.note_partitions();
        let topics = added.iter().map(|added| &added.partition.topic);
        self.context.learn_topic_ids(topics.map(|topic| (topic.clone(), self.consumer.topic_id(topic))));
        let owned = &self.spare_partitions.others(owned);
        self.task.call("open", |task| task.open(added, owned)).map_err(|error| TaskFailure::call("open", &error))?;
        self.apply_requests()
    }

    fn revoked(&mut self, partitions: &[TopicPartition], lost: bool) -> Result<(), TaskFailure> {
        // The consumer rejoins with its partitions. In case it loses them after all, their offsets are committed.
        if partitions.is_empty() && self.spec.options.consumer.keeps_partitions {
            return if self.needs_pre_commit() { self.commit().map(drop) } else { Ok(()) };
        }

        // The next owner of the partitions refetches any batch that was never accepted.
        self.apply_requests()?;
        self.waiting.clear();
        self.held.clear();
        self.retry_at = None;
        if !lost && self.needs_pre_commit() {
            self.commit()?;
        }
        if self.context.stops.lock().has_withheld() {
            // A stopped table's open files are dropped, so the records before its stop have to be fetched again.
            for partition in partitions {
                self.consumer.set_partition_paused(partition, false);
            }
        }
        self.offsets.remove(partitions);
        self.old_records.revoked(partitions);
        self.note_partitions();
        let closed = self.task.call("close", |task| task.close(partitions, lost));
        self.context.requests.lock().revoked(partitions);
        closed.map_err(|error| TaskFailure::call("close", &error))
    }

    /// Commits the starting offsets of partitions that have no committed offset, before any of their records is put. A
    /// sink that stores state with its offsets must find that state after a crash that precedes its first regular
    /// commit. Returns false if the commit is not possible now.
    fn commit_start(&mut self, batch: &Batch) -> Result<bool, TaskFailure> {
        let mut begun = false;
        for (partition, next) in &batch.ends {
            if !self.offsets.is_new(partition) {
                continue;
            }

            let first = batch.records.records().find(|record| {
                record.partition() == partition.partition && *record.original_topic() == partition.topic
            });
            let first_offset = first.map_or(*next, |record| record.offset());
            begun |= self.offsets.begin(partition, first_offset);
            if first.is_none() && self.offsets.is_trimmed(partition) {
                late_start::report_without_record(&self.shared, &partition.topic, first_offset);
            }
        }
        if !begun {
            return Ok(true);
        }
        // A task that returns no offsets to commit stores its own.
        let done = self.commit_consumed()? != Round::Later;
        if !done {
            self.offsets.unbegin();
        }
        Ok(done)
    }

    fn commit(&mut self) -> Result<Round, TaskFailure> {
        self.apply_requests()?;
        self.commit_consumed()
    }

    fn commit_consumed(&mut self) -> Result<Round, TaskFailure> {
        // A background write may have failed, so what was put may not be durable.
        self.shared.check_raised()?;
        let (queue, timeout) = (&self.dead_letters, self.spec.options.times.call_timeout);
        let settle = || {
            SkippedRows::of(&self.spec.options).store(&self.shared);
            queue.lock().as_mut().map_or(Ok(()), |queue| queue.settle(&self.shared, timeout))
        };
        self.committing = true;
        let began = Instant::now();
        let options = &self.spec.options;
        let result =
            commit(&self.shared, options, &mut self.offsets, &mut *self.consumer, &mut **self.task.lock(), settle);
        self.committing = result.is_err();
        self.timer.committed(began, Instant::now());
        if let Some(queue) = &mut *self.dead_letters.lock() {
            // Release only committed records, because the next batch may already be fetched.
            self.offsets.all_committed().for_each(|(partition, offset)| queue.forget(partition, offset));
        }
        if !self.offsets.is_dirty() {
            TaskMetrics::set(&self.shared.metrics.sink_record_active_count, 0);
        }
        result
    }

    /// After a failure, commits the records that were put before the failed batch, so that the next run does not write
    /// them again. Kafka Connect does the same when it closes partitions. The task reports the original failure whether
    /// or not this commit succeeds.
    fn save(&mut self) {
        // The conversion of the next batch may have failed while a put was in progress. If that put fails too, its
        // records are not committed.
        let _ = self.await_put();
        if self.committing
            || !self.offsets.is_dirty()
            || self.shared.check_raised().is_err()
            || self.shared.owner.is_revoked()
        {
            return;
        }
        if let Err(failure) = self.commit() {
            tracing::warn!(
                connector = %self.shared.id.connector, task = self.shared.id.task, trace = failure.trace,
                "could not commit the records written before the failure; they will be delivered again"
            );
        }
    }

    fn note_partitions(&self) {
        self.shared.set_partitions(self.offsets.partitions());
    }

    fn note_lag(&mut self) {
        // A task that has paused partitions and reports why is not stalled by their records. One that applies
        // cuts pauses them during every large transaction, and reports a long wait itself.
        let is_explained = self.context.requests.lock().has_paused()
            && (self.spec.options.cut_topic.is_some() || self.shared.has_problems());
        let has_stopped_table = self.context.stops.lock().has_withheld();
        self.shared.set_unread(if is_explained || has_stopped_table { 0 } else { self.consumer.lag() });
        match self.consumer.transient_error() {
            None => self.shared.call_succeeded("fetch"),
            Some(error) => self.shared.call_failed("fetch", &error),
        }
        let lost = self.consumer.take_lost();
        self.report_lost(lost);
    }

    /// Shuts down gracefully: commits, then closes.
    fn finish(&mut self) -> Result<(), TaskFailure> {
        self.shared.check_raised()?;
        self.apply_requests()?;
        if self.needs_pre_commit() {
            self.commit()?;
        }
        let partitions = self.offsets.partitions();
        if partitions.is_empty() {
            return Ok(());
        }
        self.task
            .call("close", |task| task.close(&partitions, false))
            .map_err(|error| TaskFailure::call("close", &error))
    }
}
