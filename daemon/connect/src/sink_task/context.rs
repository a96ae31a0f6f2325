//! The runtime's implementation of a sink task's context.

mod skips;

use super::{
    dead_letters::Failed,
    moments::{self, CutFinder},
    outputs::Outputs,
    record::SharedDeadLetters,
    requests::{Changes, Requests},
    skipped_rows::SkippedRows,
    stops::Stops,
};
use crate::task::{ErrorPolicy, FailedRecord, SharedTaskState, Stage, TaskFailure};
use bytes::Bytes;
use levada_bus::{BusError, ConsumedRecord, ConsumerOptions, PartitionRecords};
use levada_connector_api::{
    ConnectorError, Diagnostic, DiagnosticKind, ErrorKind, OutputRecord, OutputTopic, Problem, Progress, RawHeader,
    Result, SinkRecord, SinkTaskContext, TaskState, TopicPartition,
    extension::{Extension, Response, respond},
    verify::REPAIR_HEADER,
};
use levada_converters::{Converter, HeaderConverter};
use levada_env::{Instant, time};
use levada_plugin_host::StageFailure;
use levada_table_format::calls::{FindReplayStart, FindSkippedChange, HasOpenGap, ReadSettledTime, ReportStops};
use levada_table_format::records::ReportDescriptions;
use levada_table_sync::{
    ReportUnfilled,
    consistency::{CheckMoments, FindCut, LeftOut, ReadOtherMoments, ReportMoment},
};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// The context given to [`levada_connector_api::SinkTask::start`].
pub(super) struct Context {
    shared: Arc<SharedTaskState>,
    commit_requested: AtomicBool,
    /// Milliseconds; `u64::MAX` when the task has set none.
    retry_backoff_ms: AtomicU64,
    reports: Reports,
    pub(super) requests: Mutex<Requests>,
    pub(super) stops: Mutex<Stops>,
    /// The topics that the task has been assigned, each with its id if the broker has one.
    topic_ids: Mutex<HashMap<Arc<str>, Option<String>>>,
    outputs: Mutex<Outputs>,
    /// The last fetch for a late report. The next reports are usually about the records that follow.
    refetched: Mutex<Option<PartitionRecords>>,
    cut_finder: Mutex<CutFinder>,
}

/// The state for handling the errant records that a task reports.
pub(super) struct Reports {
    pub(super) errors: ErrorPolicy,
    /// Whether an error that is not tolerated may stop only its table.
    pub(super) stops_tables: bool,
    pub(super) dead_letters: SharedDeadLetters,
    pub(super) skipped_rows: SkippedRows,
    pub(super) key_converter: Arc<dyn Converter>,
    pub(super) value_converter: Arc<dyn Converter>,
    pub(super) header_converter: Arc<dyn HeaderConverter>,
    /// Longest wait for the dead letter queue.
    pub(super) timeout: Duration,
    /// How a record that is no longer retained is fetched again.
    pub(super) consumer: ConsumerOptions,
}

/// The class that Connect names for records that a task reports.
const SINK_TASK: &str = "org.apache.kafka.connect.sink.SinkTask";

impl Context {
    pub(super) fn new(shared: Arc<SharedTaskState>, reports: Reports) -> Self {
        let (commit_requested, retry_backoff_ms) = (AtomicBool::new(false), AtomicU64::new(u64::MAX));
        let stops = Mutex::new(Stops::new(&shared.id.connector));
        Self {
            shared,
            commit_requested,
            retry_backoff_ms,
            reports,
            requests: Mutex::default(),
            stops,
            topic_ids: Mutex::default(),
            outputs: Mutex::default(),
            refetched: Mutex::default(),
            cut_finder: Mutex::default(),
        }
    }

    /// Reads a record from the log again. `None` if retention or compaction has removed it.
    fn refetch(&self, partition: &TopicPartition, offset: i64) -> Result<Option<ConsumedRecord>> {
        let find = |fetched: &PartitionRecords| {
            let at = fetched.records.binary_search_by_key(&offset, |record| record.offset).ok()?;
            fetched.records.get(at).filter(|_| fetched.partition == *partition).cloned()
        };
        // A record that the task has built itself may have the topic that a transform chose, which holds other records.
        if !self.topic_ids.lock().contains_key(&partition.topic) {
            return Ok(None);
        }
        let mut last = self.refetched.lock();
        if let Some(found) = last.as_ref().and_then(find) {
            return Ok(Some(found));
        }
        let (bus, after) = (&self.shared.runtime.bus, self.reports.timeout / 4);
        let fetch = async { time::timeout(after, bus.peek(&self.reports.consumer, partition, offset)).await };
        let timeout = |_| Err(BusError::Timeout { action: "fetch".to_owned(), after });
        match self.shared.block_on(fetch).unwrap_or_else(timeout) {
            Ok(fetched) => Ok(find(last.insert(fetched))),
            Err(error) if error.is_retriable() => Err(ConnectorError::retries_used_up(
                "could not read a reported record again for the dead letter queue",
                ConnectorError::retriable(error.to_string()),
            )),
            Err(_) => Ok(None),
        }
    }

    /// The record as it was fetched. Only if the log no longer has it, the task's copy is serialized instead.
    fn original(&self, partition: &TopicPartition, record: &SinkRecord) -> Result<ConsumedRecord> {
        let kept = self.reports.dead_letters.lock().as_ref().and_then(|queue| queue.original(partition, record.offset));
        if let Some(kept) = kept {
            return Ok(kept);
        }
        if let Some(fetched) = self.refetch(partition, record.offset)? {
            return Ok(fetched);
        }
        tracing::warn!(
            connector = %self.shared.id.connector, topic = %partition.topic, partition = partition.partition,
            offset = record.offset, "a reported record is not in the log, so its dead letter record is the task's copy"
        );
        let back = |converter: &dyn Converter, schema, value| {
            let mut scratch = Vec::new();
            let bytes = converter.from_connect(&record.topic, schema, value, &mut scratch)?;
            Ok::<_, ConnectorError>(bytes.map(Bytes::copy_from_slice))
        };
        let headers = record.headers.iter().map(|header| {
            let value = self.reports.header_converter.from_connect_header(&record.topic, header)?;
            Ok(RawHeader { key: header.key.clone(), value })
        });
        Ok(ConsumedRecord {
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: record.timestamp_type,
            key: back(&*self.reports.key_converter, record.key_schema.as_ref(), &record.key)?,
            value: back(&*self.reports.value_converter, record.value_schema.as_ref(), &record.value)?,
            headers: headers.collect::<Result<_>>()?,
        })
    }

    /// Notes the partitions that the task has after a rebalance.
    pub(super) fn assigned(&self, owned: &[TopicPartition]) {
        self.requests.lock().assigned(owned);
        self.change_stops(|stops| stops.assigned(owned));
        self.cut_finder.lock().assigned();
    }

    /// Changes the stopped tables, and publishes their reports.
    pub(super) fn change_stops<T>(&self, change: impl FnOnce(&mut Stops) -> T) -> T {
        let mut stops = self.stops.lock();
        let result = change(&mut stops);

        if let Some(reports) = stops.take_reports() {
            self.shared.set_stopped_tables(reports);
        }
        result
    }

    /// Stops a table before the record that has failed in `stage`, or returns the error if the task has to fail.
    pub(super) fn stop_table_at(
        &self,
        stage: Stage,
        partition: &TopicPartition,
        offset: i64,
        error: ConnectorError,
    ) -> Result<()> {
        if !self.reports.stops_tables {
            return Err(error);
        }

        self.change_stops(|stops| stops.withhold(stage, partition, offset, error, Instant::now()))
    }

    /// Takes the seeks and pauses that the runner has not applied yet.
    pub(super) fn take_changes(&self) -> Option<Changes> {
        self.requests.lock().take_changes()
    }

    pub(super) fn has_changes(&self) -> bool {
        self.requests.lock().has_changes()
    }

    /// Records a request, and interrupts the runner's poll if the request changes anything.
    fn request(&self, request: impl FnOnce(&mut Requests) -> Result<()>) -> Result<()> {
        let result = request(&mut self.requests.lock());
        if self.has_changes() {
            self.shared.wake_bus();
        }
        result
    }

    /// Records the topic ids of newly assigned partitions.
    pub(super) fn learn_topic_ids(&self, ids: impl Iterator<Item = (Arc<str>, Option<String>)>) {
        self.topic_ids.lock().extend(ids);
    }

    /// Returns and clears the task's request for a commit.
    pub(super) fn take_commit_request(&self) -> bool {
        self.commit_requested.swap(false, Ordering::AcqRel)
    }

    /// Returns and clears the back-off that the task has set for its next retry.
    pub(super) fn take_retry_backoff(&self) -> Option<Duration> {
        match self.retry_backoff_ms.swap(u64::MAX, Ordering::AcqRel) {
            u64::MAX => None,
            millis => Some(Duration::from_millis(millis)),
        }
    }
}

impl SinkTaskContext for Context {
    fn connector(&self) -> &str {
        &self.shared.id.connector
    }

    fn task(&self) -> usize {
        self.shared.id.task
    }

    fn take_commit_demand(&self) -> bool {
        self.shared.is_commit_demanded.swap(false, Ordering::Relaxed)
    }

    fn request_commit(&self) {
        self.commit_requested.store(true, Ordering::Release);
        self.shared.wake_bus();
    }

    fn set_retry_backoff(&self, backoff: Duration) {
        let millis = u64::try_from(backoff.as_millis()).unwrap_or(u64::MAX - 1).min(u64::MAX - 1);
        self.retry_backoff_ms.store(millis, Ordering::Release);
    }

    fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        let (shared, topic) = (&*self.shared, record.original_topic());
        let position = format!("topic {topic}, partition {}, offset {}", record.partition, record.offset);
        let (stage, class, error) = match StageFailure::from_report(error) {
            Ok(StageFailure { stage, class, error }) => (Stage::of_plugin(&stage), class, error),
            Err(error) => (Stage::TaskPut, SINK_TASK.to_owned(), error),
        };
        let failed = FailedRecord { stage, class: &class, position };
        let now = shared.runtime.clock.wall_ms();
        if !self.reports.errors.tolerates(&shared.id, &shared.metrics, &failed, &error, now) {
            // A repair only repeats a row, and the comparison that follows it reports the row again. A constraint that rejects
            // it must not stop the stream.
            if record.headers.iter().any(|header| &*header.key == REPAIR_HEADER) {
                tracing::warn!(connector = %shared.id.connector, record = failed.position, "the target rejected a repair");
                return Ok(());
            }
            // A reported record has failed permanently, even if the task marks the error as retriable.
            let kind = if error.kind == ErrorKind::Retriable { ErrorKind::Data } else { error.kind };
            return Err(ConnectorError { kind, ..error });
        }

        let partition = TopicPartition { topic: Arc::clone(topic), partition: record.partition };
        self.reports.skipped_rows.add(shared, &partition, record.offset);
        if self.reports.dead_letters.lock().is_none() {
            return Ok(());
        }

        let original = self.original(&partition, record)?;
        let failed = Failed { stage, class: &class, error: &error };
        match &mut *self.reports.dead_letters.lock() {
            Some(queue) => queue.report(shared, &partition, &original, &failed).map_err(unreported),
            None => Ok(()),
        }
    }

    fn stop_table(&self, partition: &TopicPartition, offset: i64, error: ConnectorError) -> Result<()> {
        self.stop_table_at(Stage::TaskPut, partition, offset, error)
    }

    fn flush_reports(&self) -> Result<()> {
        let shared = &*self.shared;
        self.reports.skipped_rows.store(shared);

        let mut queue = self.reports.dead_letters.lock();
        let Some(queue) = &mut *queue else { return Ok(()) };
        queue.settle(shared, self.reports.timeout).map_err(unreported)?;
        // `settle` also returns if the task has lost its partitions, although its dead letter records are still
        // unacknowledged.
        if queue.is_settled() { Ok(()) } else { Err(ConnectorError::cancelled()) }
    }

    fn publish(&self, topic: &OutputTopic, records: &[OutputRecord]) -> Result<()> {
        // Use a quarter of the timeout, so that this returns well before the task's own call times out.
        self.outputs.lock().publish(&self.shared, topic, records, self.reports.timeout / 4)
    }

    fn has_older_workers(&self) -> bool {
        self.shared.runtime.knowledge.has_older_workers()
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        let knowledge = &self.shared.runtime.knowledge;
        let task = &self.shared.id;

        match name {
            ReadSettledTime::NAME => {
                respond(request, |ReadSettledTime { topic }| Ok(knowledge.settled_ms(task, &topic)))
            }
            ReportUnfilled::NAME => respond(request, |report: ReportUnfilled| {
                knowledge.unfilled_found(task, report);
                Ok(())
            }),
            ReportDescriptions::NAME => respond(request, |ReportDescriptions { topic, descriptions }| {
                knowledge.descriptions_stored(task, &topic, descriptions);
                Ok(())
            }),
            HasOpenGap::NAME => respond(request, |HasOpenGap { topic }| {
                Ok(knowledge.open_gaps(task).iter().any(|open| open.is_empty() || *open == topic))
            }),
            FindSkippedChange::NAME => respond(request, |request| skips::find(&self.shared, &self.reports, &request)),
            CheckMoments::NAME => respond(request, |CheckMoments {}| {
                Ok(moments::source(&self.shared, self.topic_ids.lock().keys().map(|topic| &**topic)).err())
            }),
            ReadOtherMoments::NAME => respond(request, |ReadOtherMoments {}| Ok(knowledge.other_moments(task))),
            FindCut::NAME => respond(request, |mut request: FindCut| {
                let stopped = |partition: &TopicPartition| (partition.topic.to_string(), LeftOut::Stopped);
                request.left_out.extend(self.stops.lock().withheld().map(stopped));

                let topic_id = |topic: &str| self.topic_id(topic);
                Ok(self.cut_finder.lock().find(&self.shared, &self.reports.consumer, request, topic_id))
            }),
            FindReplayStart::NAME => respond(request, |FindReplayStart { partition }| {
                let topics = vec![partition.topic.to_string()];
                let consumer = ConsumerOptions { topics, topics_regex: None, ..self.reports.consumer.clone() };
                let lookup = self.shared.runtime.bus.group_positions(&consumer);
                let found = self.shared.block_on(async { time::timeout(Duration::from_secs(5), lookup).await });

                let positions = found.ok().and_then(Result::ok).map(|found| found.partitions).unwrap_or_default();
                let position = positions.iter().find(|position| position.partition == partition);
                let position =
                    position.ok_or_else(|| ConnectorError::retriable("its topic's start is not known yet"))?;

                let topic_id = self.topic_id(&partition.topic);
                let old = knowledge.old_values(&self.shared.id, &partition.topic);
                let old = old.filter(|old| old.is_about(topic_id.as_deref()));

                // Until the source runs with its rules, any record may have such values.
                let old_end = old.map_or(0, |old| old.end_offset(partition.partition).unwrap_or(i64::MAX));
                Ok(position.start.max(old_end))
            }),
            ReportStops::NAME => respond(request, |request: ReportStops| {
                Ok(self.change_stops(|stops| stops.update(request, Instant::now())))
            }),
            ReportMoment::NAME => respond(request, |ReportMoment { moment }| {
                if let Ok(moment) = &moment {
                    knowledge.moment_reported(task, moment.snapshot_time_ms);
                }
                self.cut_finder.lock().report(&self.shared, moment);
                Ok(())
            }),
            _ => Ok(None),
        }
    }

    fn topic_id(&self, topic: &str) -> Option<String> {
        self.topic_ids.lock().get(topic).cloned().flatten()
    }

    fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<()> {
        self.request(|requests| requests.seek(partition, offset))
    }

    fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.request(|requests| requests.pause(partitions))
    }

    fn resume(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.request(|requests| {
            requests.resume(partitions);
            Ok(())
        })
    }

    fn has_error_reporter(&self) -> bool {
        self.reports.errors.log || self.reports.dead_letters.lock().is_some()
    }

    fn raise_error(&self, error: ConnectorError) {
        self.shared.raise(&error);
    }

    fn set_progress(&self, progress: Progress) {
        self.shared.set_progress(progress);
    }

    fn set_state(&self, state: TaskState) {
        self.shared.set_state(state);
    }

    fn withdraw_diagnostic(&self, kind: &DiagnosticKind, series: &str) -> bool {
        self.shared.withdraw_problem(kind, series)
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.set_diagnostics(problems.into_iter().map(Diagnostic::from).collect());
    }

    fn set_diagnostics(&self, problems: Vec<Diagnostic>) {
        self.shared.set_problems(problems);
    }

    fn cancelled(&self) -> bool {
        self.shared.stopping()
    }
}

fn unreported(failure: TaskFailure) -> ConnectorError {
    if failure.cancelled { ConnectorError::cancelled() } else { ConnectorError::fatal(failure.trace) }
}
