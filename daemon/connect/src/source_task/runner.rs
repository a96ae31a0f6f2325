//! The loop of a source task's thread.

mod commits;

use super::{
    SourceTaskSpec,
    boundary::{PollPosition, Transaction, TransactionBoundary},
    commit::{convert_last_position, convert_position},
    context::Context,
    cuts::Cuts,
    lookups::Lookups,
    outcomes::Outcomes,
    producer,
    record::{RecordSender, Sent},
    topic_gate::TopicGate,
    upcoming::{Upcoming, topic_of},
};
use crate::{
    store::{DeltaEncoder, TopicFence},
    submitted_records::SubmittedRecords,
    task::{
        Body, CommitTimer, Guarantee, MIN_OVERLAP, Next, Overlapped, SharedTaskState, StartError, TargetState,
        TaskFailure, TaskHandle, TaskMetrics, TaskRuntime, TaskStatus, ThreadKind, start_thread,
    },
};
use levada_bus::BusProducer;
use levada_connector_api::{ConnectorError, ErrorKind, SourceTask, TransactionEnd, packed::PackedBatch};
use levada_env::{Instant, memory, time};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// How long a poll may wait for records while the task is idle. A pause takes effect between polls.
const IDLE_POLL: Duration = Duration::from_secs(1);
/// The idle poll timeout for a task whose waits a pause can interrupt. It is below the threshold for a stalled call.
const LONG_IDLE_POLL: Duration = Duration::from_secs(5);
/// The numbers of consecutive empty polls at which memory is released. The first release comes once the task is idle.
/// The second covers memory that other threads have freed since.
const RELEASE_AT_IDLE_POLLS: [u32; 5] = [2, 5, 6, 7, 11];

/// The number of empty polls after which a movable task may be suspended.
const POLLS_BEFORE_SUSPENSION: u32 = 2;
/// A smaller batch means that the source has little more available, so polling ahead gains nothing.
const MIN_RECORDS_TO_POLL_AHEAD: usize = 100;

/// The interval at which a poll tries again while one of its topics is being deleted.
const FENCE_POLL: Duration = Duration::from_millis(20);

/// A batch, and the ends of transactions that the task has defined in it.
type Batch = (PackedBatch, Vec<TransactionEnd>);
/// The result of a poll, and its duration.
type Polled = (Result<Batch, ConnectorError>, Duration);

/// Starts the thread.
pub(super) fn spawn(
    spec: SourceTaskSpec,
    runtime: TaskRuntime,
    task: Box<dyn SourceTask>,
    target: TargetState,
) -> Result<TaskHandle, StartError> {
    let (id, timeout) = (spec.id.clone(), spec.options.times.call_timeout);
    start_thread(id, runtime, target, timeout, ThreadKind::Source, move |shared| run(shared, spec, task))
}

fn run(
    shared: &Arc<SharedTaskState>,
    mut spec: SourceTaskSpec,
    mut task: Box<dyn SourceTask>,
) -> Result<Next, TaskFailure> {
    if !shared.wait_to_begin() {
        convert_last_position(shared, &spec);
        return Ok(Next::Ended);
    }
    let Some(mut producer) = producer::first(shared, &mut spec)? else { return Ok(Next::Ended) };

    // The task may never stop gracefully. If this attempt fails, it is repeated at the task's end.
    let _ = convert_position(shared, &spec);

    if !super::claims::start(shared, &spec.options)? {
        return Ok(Next::Ended);
    }
    super::topics::note_earlier_rows(shared, &spec.options, &mut spec.config);
    super::topics::note_cluster_topics(shared, &spec.options, &mut spec.config);
    let cuts = match spec.options.cut_prefix.as_ref().map(|prefix| Cuts::open(shared, &spec, prefix)).transpose()? {
        Some(None) => return Ok(Next::Ended),
        opened => opened.flatten(),
    };
    if let Some(path) = &spec.options.marker_path {
        spec.transforms = path.open(std::mem::take(&mut spec.transforms));
    }

    let offsets = spec.offsets.clone();
    shared.writes_last_poll.store(spec.options.writes_last_poll, Ordering::Relaxed);
    let exactly_once = spec.options.producer.transactional_id.is_some();
    shared.set_guarantee(if exactly_once { Guarantee::ExactlyOnce } else { Guarantee::AtLeastOnce });
    let context = Arc::new(Context {
        shared: shared.clone(),
        offsets,
        lookups: Lookups::default(),
        backups: spec.backups.clone(),
        wakes: AtomicBool::new(false),
        wants_acks: AtomicBool::new(false),
        exactly_once,
        wants_metadata: AtomicBool::new(false),
        defines_transactions: (exactly_once && spec.options.boundary == TransactionBoundary::Connector)
            .then(AtomicBool::default),
        record_limit: super::record_limit::RecordLimit::of(&spec),
        passes_marks: spec.options.marker_path.is_some(),
        rename_timed_out_at: parking_lot::Mutex::default(),
        unresolved: std::mem::take(&mut spec.options.unresolved),
        diagnostics: parking_lot::Mutex::default(),
    });
    let started = {
        let _call = shared.calling("start");
        task.start(context.clone(), std::mem::take(&mut spec.config))
    };
    shared.inbox.started();
    let now = Instant::now();
    let timeout = spec.options.may_leave_transactions.then_some(spec.options.producer.transaction_timeout);
    let mut transaction = exactly_once.then(|| Transaction::new(spec.options.boundary, timeout, now));
    if let Some((transaction, defines)) = transaction.as_mut().zip(context.defines_transactions.as_ref()) {
        transaction.is_task_defined = defines.load(Ordering::Acquire);
    }
    let outcomes = context.wants_metadata.load(Ordering::Acquire).then(Outcomes::default);
    if outcomes.is_some() {
        producer.track_metadata();
    }

    // Only the topics of a source that announces its tables are ever deleted.
    let claims = spec.options.marker_path.as_ref().and_then(|_| shared.runtime.knowledge.topic_claims());
    let fence = claims.map(|claims| claims.fence(&shared.id.connector));
    if let Some(fence) = &fence {
        fence.reset();
    }

    let runner = Box::new(Runner {
        fence,
        shared: Arc::clone(shared),
        timer: CommitTimer::new(spec.options.times, now),
        transaction,
        cuts,
        outcomes,
        last_flush: now,
        sender: RecordSender::new(TopicGate::start(&context, &spec.options)),
        spec,
        is_movable: task.is_movable(),
        task: Overlapped::new(Arc::clone(shared), task),
        last_poll: Duration::ZERO,
        is_due_after_suspension: false,
        producer,
        submitted: SubmittedRecords::default(),
        deltas: DeltaEncoder::default(),
        appended: 0,
        settled: 0,
        poll_failures: 0,
        context,
        idle_polls: 0,
        has_warned: false,
        has_gap: false,
        is_commit_in_doubt: false,
    });
    match started {
        Ok(()) => {
            shared.report(TaskStatus::Running);
            runner.run()
        }
        Err(error) => runner.end(Err(TaskFailure::call("start", &error))),
    }
}

struct Runner {
    shared: Arc<SharedTaskState>,
    spec: SourceTaskSpec,
    task: Overlapped<dyn SourceTask, Polled>,
    is_movable: bool,
    /// The duration of the last poll.
    last_poll: Duration,
    /// Whether the last suspension ended by its timeout and not by a wake-up. The next poll then does not wait.
    is_due_after_suspension: bool,
    producer: Box<dyn BusProducer>,
    sender: RecordSender,
    /// `None` unless the worker may delete its topics.
    fence: Option<Arc<TopicFence>>,
    submitted: SubmittedRecords,
    deltas: DeltaEncoder,
    timer: CommitTimer,
    /// `None` for an at-least-once task.
    transaction: Option<Transaction>,
    /// `None` without `consistency=transaction`.
    cuts: Option<Cuts>,
    /// `None` unless the task has asked for the metadata of its records.
    outcomes: Option<Outcomes>,
    /// When the task was last notified of an offset flush.
    last_flush: Instant,
    /// The number of records passed to the producer.
    appended: u64,
    /// How many of them are acknowledged or have failed permanently.
    settled: u64,
    poll_failures: u32,
    context: Arc<Context>,
    /// Consecutive empty polls with no pending work.
    idle_polls: u32,
    /// Whether the warning about a commit without a checkpoint was logged.
    has_warned: bool,
    /// Whether a stop left polled records unsent. Later records must not be sent, because their offsets cover those.
    has_gap: bool,
    /// Whether the commit of a transaction has failed. It may still take effect.
    is_commit_in_doubt: bool,
}

impl Runner {
    fn run(mut self: Box<Self>) -> Result<Next, TaskFailure> {
        match self.work() {
            Ok(Some(duration)) => Ok(Next::Suspended(Box::pin(self.suspended(duration)))),
            result => self.end(result.map(drop)),
        }
    }

    async fn suspended(mut self: Box<Self>, duration: Duration) -> Body {
        self.is_due_after_suspension = time::timeout(duration, self.shared.nudged()).await.is_err();
        if !self.is_due_after_suspension {
            // Reset the count, so that frequent wake-ups without records do not each start a new thread.
            self.idle_polls = 0;
        }
        Box::new(move |_| self.run())
    }

    fn end(mut self: Box<Self>, result: Result<(), TaskFailure>) -> Result<Next, TaskFailure> {
        let finished = self.finish();
        self.task.call("stop", |task| task.stop());
        if !self.is_commit_in_doubt {
            convert_last_position(&self.shared, &self.spec);
        }

        result.and(finished)?;
        self.shared.inbox.settled(&self.shared.id, &*self.shared.runtime.knowledge);
        Ok(Next::Ended)
    }

    /// Processes records until the task is asked to stop, or until it may be suspended for the returned time.
    fn work(&mut self) -> Result<Option<Duration>, TaskFailure> {
        while !self.shared.stopping() {
            // A transaction must not stay open during a pause, so the task continues to its next checkpoint first.
            if self.shared.target() == TargetState::Paused && self.is_covered() && !self.task.is_pending() {
                self.pause()?;
                continue;
            }
            if !self.producer.has_capacity() {
                match self.shared.wait_or_stop(self.producer.wait_for_capacity()) {
                    None => break,
                    Some(Err(error)) => return Err(TaskFailure::bus("could not produce", &error)),
                    Some(Ok(())) => {}
                }
            }
            if self.has_backlog() && !self.shared.owner.is_revoked() {
                self.wait_for_backlog()?;
                continue;
            }
            if !self.release_topics()? {
                return Ok(None);
            }
            let Some((batch, ends)) = self.poll()? else {
                self.commit_after_poll(PollPosition::Idle)?;
                continue;
            };
            let (records, checkpoints) = (batch.records.len(), batch.checkpoints.len());
            if records > 0 || checkpoints > 0 {
                self.idle_polls = 0;
                self.timer.touch(Instant::now());
                if !self.renew_transactional_id()? {
                    return Ok(None);
                }
            }
            self.poll_ahead(records);
            self.send(batch, ends)?;
            self.cuts.iter_mut().for_each(|cuts| cuts.review(&self.shared));
            self.submit(records)?;
            self.take_acks()?;
            self.notify_acknowledged();
            self.report_records();
            if self.transaction.is_some() {
                self.commit_after_poll(if records == 0 { PollPosition::Idle } else { PollPosition::EndOfPoll })?;
            } else {
                self.commit_if_due()?;
            }
            self.report_empty_flush();
            self.release_idle_memory();
            if self.is_movable
                && self.idle_polls >= POLLS_BEFORE_SUSPENSION
                && let Some(duration) = self.task.call("suspend", |task| task.suspend())
            {
                let flush_interval = self.outcomes.as_ref().map(|_| self.spec.options.times.offset_flush_interval);
                return Ok(Some(duration.min(flush_interval.unwrap_or(Duration::MAX))));
            }
        }
        self.write_last_poll().map(|()| None)
    }

    /// Sends what a stopping task still holds. Such a task reads nothing new, so an empty poll is its last.
    fn write_last_poll(&mut self) -> Result<(), TaskFailure> {
        let is_wanted = self.spec.options.writes_last_poll && self.shared.check_raised().is_ok();
        while is_wanted && !self.has_gap && !self.shared.owner.is_revoked() {
            let began_before_stop = self.task.is_pending();
            match self.poll()? {
                Some((batch, ends)) if !batch.records.is_empty() || !ends.is_empty() => self.send(batch, ends)?,
                _ if began_before_stop => {}
                _ => break,
            }
        }
        Ok(())
    }

    /// Starts the next poll on a second thread, if the source is busy and its polls are expensive.
    fn poll_ahead(&mut self, records: usize) {
        let is_busy = records >= MIN_RECORDS_TO_POLL_AHEAD && self.last_poll >= MIN_OVERLAP;
        if self.is_movable && is_busy && self.shared.target() != TargetState::Paused {
            let has_ends = self.is_task_defined();
            let context = Arc::clone(&self.context);
            self.task.start("poll", move |task| timed_poll(task, &context, Duration::ZERO, has_ends));
        }
    }

    /// Submits open batches after a poll that returned this number of `records`.
    fn submit(&mut self, records: usize) -> Result<(), TaskFailure> {
        // A commit follows. It sends the open batches in one request with the offsets, which saves a sync of the
        // transaction log.
        let is_paced = matches!(self.spec.options.boundary, TransactionBoundary::Paced(_));
        if (is_paced && self.transaction.is_some()) || self.is_boundary(PollPosition::Idle) {
            return Ok(());
        }
        // The source has no more records for now, so open batches have no reason to linger.
        let submitted = if records == 0 { self.producer.submit_lingered() } else { self.producer.submit_idle() };
        submitted.map_err(|error| TaskFailure::bus("could not produce", &error))
    }

    /// Frees batch buffers once the task is idle.
    fn release_idle_memory(&mut self) {
        if !self.is_settled() || self.task.is_pending() {
            self.idle_polls = 0;
            return;
        }
        self.shared.inbox.settled(&self.shared.id, &*self.shared.runtime.knowledge);
        self.idle_polls = self.idle_polls.saturating_add(1);
        if RELEASE_AT_IDLE_POLLS.contains(&self.idle_polls) {
            self.task.release_thread();
            self.producer.release_idle_memory();
            self.sender.release_idle_memory();
            memory::release_memory();
            levada_pool::broadcast_if_idle(memory::release_memory);
        }
    }

    /// Whether everything is acknowledged and committed.
    fn is_settled(&self) -> bool {
        self.is_idle() && !self.submitted.has_committable() && self.is_covered() && !self.owes_cut()
    }

    fn is_idle(&self) -> bool {
        self.appended == self.settled
    }

    /// The next batch. Returns `None` after the back-off for a retriable failure.
    fn poll(&mut self) -> Result<Option<Batch>, TaskFailure> {
        // The first idle polls are short, so that memory is released soon.
        let is_due = std::mem::take(&mut self.is_due_after_suspension);
        let wait = match self.idle_polls {
            _ if is_due => Duration::ZERO,
            // A commit is due, so poll only the records that the source already has available.
            _ if self.is_boundary(PollPosition::Idle) => Duration::ZERO,
            _ if !self.is_settled() => self.busy_wait(),
            0..=4 => IDLE_POLL,
            _ if self.context.wakes.load(Ordering::Acquire) => LONG_IDLE_POLL,
            _ => IDLE_POLL,
        };
        let (ahead, has_ends) = (self.task.finish(), self.is_task_defined());
        let (polled, took) =
            ahead.unwrap_or_else(|| self.task.call("poll", |task| timed_poll(task, &self.context, wait, has_ends)));
        self.last_poll = took;
        let metrics = &self.shared.metrics;
        match polled {
            Ok((batch, ends)) => {
                if batch.records.is_empty() {
                    if self.shared.call_idle("poll") {
                        self.poll_failures = 0;
                    }
                } else {
                    self.poll_failures = 0;
                    self.shared.call_succeeded("poll");
                    TaskMetrics::add(&metrics.source_poll_time_micros, took.as_micros() as u64);
                    TaskMetrics::add(&metrics.source_record_poll, batch.records.len() as u64);
                    TaskMetrics::add(&metrics.batch_count, 1);
                    metrics.source_batch_polled(self.appended, Instant::now());
                    self.shared.progressed();
                }
                Ok(Some((batch, ends)))
            }
            Err(error) if error.kind == ErrorKind::Retriable => {
                self.retry_poll(&error);
                Ok(None)
            }
            Err(error) if error.kind == ErrorKind::Cancelled && self.shared.stopping() => Ok(None),
            Err(error) => Err(TaskFailure::call("poll", &error)),
        }
    }

    /// How long a poll may wait while there is something to submit or commit.
    fn busy_wait(&self) -> Duration {
        let (wait, linger) = (self.spec.options.times.idle_commit_delay / 2, self.spec.options.producer.linger);
        let remaining = self.transaction.as_ref().and_then(|transaction| transaction.remaining(Instant::now()));
        let wait = remaining.map_or(wait, |remaining| wait.min(remaining));
        if linger.is_zero() { wait } else { wait.min(linger) }
    }

    /// As in Kafka Connect, a poll is retried for as long as its errors are retriable. Levada adds a back-off.
    fn retry_poll(&mut self, error: &ConnectorError) {
        let metrics = &self.shared.metrics;
        TaskMetrics::add(&metrics.record_errors, 1);
        TaskMetrics::add(&metrics.retries, 1);
        self.poll_failures = self.poll_failures.saturating_add(1);
        let delay = self.spec.options.errors.endless_delay(self.poll_failures);
        self.shared.call_failed("poll", &error.to_string());
        tracing::warn!(
            connector = %self.shared.id.connector, task = self.shared.id.task, %error,
            delay_ms = delay.as_millis() as u64, "poll failed and is retried"
        );
        self.shared.wait_stop(delay);
    }

    /// Passes a batch's records to the producer and its checkpoints to [`SubmittedRecords`], in their original order.
    /// Skipped records count as acknowledged.
    fn send(&mut self, mut batch: PackedBatch, ends: Vec<TransactionEnd>) -> Result<(), TaskFailure> {
        while self.fence.as_ref().is_some_and(|fence| !fence.enter(batch.records.iter().map(topic_of))) {
            if self.shared.wait_stop(FENCE_POLL) {
                self.has_gap = true;
                return Ok(());
            }
        }

        // A movable task may have been polled again, so the index of a record would be ambiguous.
        let may_reject = !self.is_movable && self.context.wants_acks.load(Ordering::Acquire);
        self.sender.note_checkpoints(&batch.checkpoints);
        self.sender.prepare(&self.shared, &mut self.spec, &mut batch.records, may_reject)?;

        let mut ends = ends.into_iter().peekable();
        let now = self.shared.runtime.clock.wall_ms();
        let count = batch.records.len();
        let (mut checkpoints, mut records) = (batch.checkpoints.into_iter(), batch.records.into_iter());
        while let Some(record) = records.next() {
            let index = count - records.len() - 1;
            while checkpoints.as_slice().first().is_some_and(|checkpoint| checkpoint.after <= index)
                && let Some(checkpoint) = checkpoints.next()
            {
                self.checkpoint(checkpoint);
                match checkpoints.as_slice().first() {
                    // Checkpoints at the same position are committed together.
                    Some(next) if next.after <= index => {}
                    Some(_) => self.commit_at(PollPosition::InsidePoll)?,
                    None => self.commit_at(PollPosition::EndOfPoll)?,
                }
            }
            while let Some(end) = ends.next_if(|end| end.after <= index) {
                self.end_as_defined(end)?;
            }

            let upcoming = Upcoming { records: records.as_slice(), checkpoints: checkpoints.as_slice() };
            match self.sender.send(&self.shared, &mut self.spec, &mut *self.producer, record, now, upcoming)? {
                Sent::Appended(batch) => {
                    self.appended += 1;
                    self.cuts.iter_mut().for_each(|cuts| cuts.cutter.appended());
                    self.outcomes.iter_mut().for_each(|outcomes| outcomes.push(true));
                    match &mut self.transaction {
                        // In a transaction, offsets need not track individual records, because the commit waits for all
                        // records.
                        Some(transaction) => transaction.appended(),
                        None => self.submitted.appended(batch),
                    }
                }
                Sent::Skipped => self.outcomes.iter_mut().for_each(|outcomes| outcomes.push(false)),
                Sent::Failed(error) => {
                    if !may_reject || !self.task.call("reject_record", |task| task.reject_record(index, &error.reason))
                    {
                        return Err(error.failure);
                    }
                    self.outcomes.iter_mut().for_each(|outcomes| outcomes.push(false));
                }
                // The rest of the batch is not sent, so its checkpoints must not count.
                Sent::Stopping => {
                    self.has_gap = true;
                    return Ok(());
                }
            }
        }
        for checkpoint in checkpoints {
            self.checkpoint(checkpoint);
        }
        ends.try_for_each(|end| self.end_as_defined(end))?;
        self.shared.metrics.handled(count as u64);
        self.sender.count_topics(&self.shared);
        self.shared.remember_converter_problems();
        if let Some(reports) = self.sender.retention.take_changed_reports(&self.shared, now) {
            self.context.report(|all| all.of_worker = reports);
        }
        Ok(())
    }

    fn pause(&mut self) -> Result<(), TaskFailure> {
        if self.transaction.is_some() {
            self.end_transaction()?;
        } else {
            self.drain()?;
            self.commit()?;
        }
        self.shared.report(TaskStatus::Paused);
        self.shared.wait_unpaused();
        if !self.shared.stopping() {
            self.shared.report(TaskStatus::Running);
        }
        Ok(())
    }
}

fn timed_poll(task: &mut dyn SourceTask, context: &Context, wait: Duration, has_ends: bool) -> Polled {
    let started = Instant::now();
    let polled = context.lookups.during_poll(|| task.poll_packed(wait));
    let polled = polled.map(|batch| (batch, if has_ends { task.take_transaction_ends() } else { Vec::new() }));
    (polled, started.elapsed())
}
