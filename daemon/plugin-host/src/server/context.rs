//! The contexts that connectors and tasks get in the child: each method is a message to the node.

use crate::protocol::{Peer, decode, error_to_json, extension, millis, payload};
use levada_connector_api::{
    BackupStatus, ConnectorContext, ConnectorError, Diagnostic, OutputRecord, OutputTopic, Problem, Progress, Result,
    SignalCheck, SignalTopic, SinkRecord, SinkTaskContext, SourceOffset, SourcePartition, SourceTaskContext,
    TaskSignal, TopicPartition,
    abi::{batch, json},
    extension::{Response, calls::SetDiagnostics},
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// An object's connection to the node, and the part of its state that other threads use.
pub(super) struct Link {
    pub(super) peer: Arc<Peer>,
    pub(super) object: u32,
    pub(super) is_cancelled: AtomicBool,
    pub(super) defines_transactions: AtomicBool,
    pub(super) gets_acknowledgements: AtomicBool,
    pub(super) signal_check: Mutex<Option<SignalCheck>>,
}

impl Link {
    pub(super) fn new(peer: Arc<Peer>, object: u32) -> Arc<Self> {
        Arc::new(Self {
            peer,
            object,
            is_cancelled: AtomicBool::new(false),
            defines_transactions: AtomicBool::new(false),
            gets_acknowledgements: AtomicBool::new(false),
            signal_check: Mutex::new(None),
        })
    }

    fn notify(&self, method: &str, params: Json) {
        self.peer.notify(self.object, method, params);
    }

    fn call(&self, method: &str, params: Json, data: &[u8]) -> Result<()> {
        self.peer.call(self.object, method, params, data).map(drop)
    }

    fn query<T: DeserializeOwned>(&self, method: &str, params: Json) -> Result<T> {
        decode(self.peer.call(self.object, method, params, &[])?.result, method)
    }

    fn is_granted(&self, method: &str) -> bool {
        self.query(method, Json::Null).unwrap_or(false)
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        self.query("offsets", json!({ "partitions": partitions }))
    }

    fn raise_error(&self, error: &ConnectorError) {
        self.notify("raise_error", error_to_json(error));
    }

    fn warn(&self, message: &str) {
        self.notify("warn", json!({ "message": message }));
    }

    fn set_progress(&self, progress: Progress) {
        self.notify("progress", json!({ "progress": progress.bounded().to_json() }));
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        extension::send(name, |params| self.peer.call(self.object, extension::METHOD, params, request))
    }

    fn set_problems(&self, problems: Vec<Diagnostic>) {
        let unsent = SetDiagnostics::send_if_long(problems, |name, request| self.extension(name, request));
        let Some(problems) = unsent else { return };
        self.notify("problems", json!({ "problems": Diagnostic::to_problems_json(&Diagnostic::bounded(problems)) }));
    }
}

pub(super) fn of_connector(link: &Arc<Link>, name: String, can_reconfigure: bool) -> ConnectorContext {
    let [raises, reads, reconfigures] = [link; 3].map(Arc::clone);
    let context = ConnectorContext::new(name)
        .with_error_handler(move |error| raises.raise_error(&error))
        .with_offset_reader(move |partitions| reads.offsets(partitions));
    if can_reconfigure {
        context.with_reconfiguration(move || reconfigures.notify("request_task_reconfiguration", Json::Null))
    } else {
        context
    }
}

/// The context of a source task or a sink task.
pub(super) struct TaskContext {
    pub(super) link: Arc<Link>,
    pub(super) connector: String,
    pub(super) task: usize,
    pub(super) has_error_reporter: bool,
}

impl SourceTaskContext for TaskContext {
    fn connector(&self) -> &str {
        &self.connector
    }

    fn task(&self) -> usize {
        self.task
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        self.link.offsets(partitions)
    }

    fn cancelled(&self) -> bool {
        self.link.is_cancelled.load(Ordering::Acquire)
    }

    /// Waits in the node, because the node also knows about pauses and signals.
    fn wait(&self, timeout: Duration) -> bool {
        if !SourceTaskContext::cancelled(self)
            && self.link.query("wait", json!({ "timeout_ms": millis(timeout) })).unwrap_or(true)
        {
            self.link.is_cancelled.store(true, Ordering::Release);
        }
        SourceTaskContext::cancelled(self)
    }

    fn waker(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        let (peer, object) = (Arc::clone(&self.link.peer), self.link.object);
        self.link.is_granted("waker").then(|| Arc::new(move || peer.notify(object, "wake", Json::Null)) as _)
    }

    fn request_acknowledged(&self) -> bool {
        let is_granted = self.link.is_granted("tell_acknowledged");
        self.link.gets_acknowledgements.store(is_granted, Ordering::Release);
        is_granted
    }

    fn request_record_metadata(&self) -> bool {
        self.link.is_granted("request_record_metadata")
    }

    fn define_transactions(&self) -> bool {
        let is_granted = self.link.is_granted("define_transactions");
        self.link.defines_transactions.store(is_granted, Ordering::Release);
        is_granted
    }

    fn warn(&self, text: &str) {
        self.link.warn(text);
    }

    fn raise_error(&self, error: ConnectorError) {
        self.link.raise_error(&error);
    }

    fn set_progress(&self, progress: Progress) {
        self.link.set_progress(progress);
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.link.set_problems(problems.into_iter().map(Diagnostic::from).collect());
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.link.extension(name, request)
    }

    fn set_diagnostics(&self, problems: Vec<Diagnostic>) {
        self.link.set_problems(problems);
    }

    fn accept_signals(&self, topic: Option<&SignalTopic>) -> Result<()> {
        self.link.call("accept_signals", json!({ "topic": json::of_signal_topic(topic) }), &[])
    }

    fn check_signals(&self, check: SignalCheck) {
        *self.link.signal_check.lock() = Some(check);
        self.link.notify("check_signals", Json::Null);
    }

    fn take_signals(&self) -> Vec<TaskSignal> {
        json::to_signals(&self.link.query("take_signals", Json::Null).unwrap_or_default())
    }

    fn backup_status(&self) -> Result<Option<BackupStatus>> {
        Ok(BackupStatus::from_json(&self.link.query("backup_status", Json::Null)?))
    }

    fn max_record_bytes(&self, topic: &str) -> Option<usize> {
        self.link.query("max_record_bytes", json!({ "topic": topic })).ok()?
    }

    fn stored_offsets(&self) -> Result<Vec<(SourcePartition, SourceOffset)>> {
        payload::to_offsets(self.link.query("stored_offsets", Json::Null)?)
    }

    fn store_offset(&self, partition: &SourcePartition, offset: Option<&SourceOffset>) -> Result<()> {
        self.link.call("store_offset", json!({ "partition": partition, "offset": offset }), &[])
    }

    fn unresolved_value(&self, key: &str) -> Option<String> {
        self.link.query("unresolved_value", json!({ "key": key })).ok()?
    }
}

impl SinkTaskContext for TaskContext {
    fn connector(&self) -> &str {
        &self.connector
    }

    fn task(&self) -> usize {
        self.task
    }

    fn request_commit(&self) {
        self.link.notify("request_commit", Json::Null);
    }

    fn set_retry_backoff(&self, backoff: Duration) {
        self.link.notify("set_retry_backoff", json!({ "backoff_ms": millis(backoff) }));
    }

    fn cancelled(&self) -> bool {
        self.link.is_cancelled.load(Ordering::Acquire)
    }

    fn warn(&self, text: &str) {
        self.link.warn(text);
    }

    fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        let record = batch::write_sink(std::slice::from_ref(record))?;
        self.link.call("report", json!({ "error": error_to_json(&error) }), &record)
    }

    fn stop_table(&self, partition: &TopicPartition, offset: i64, error: ConnectorError) -> Result<()> {
        let TopicPartition { topic, partition } = partition;
        let error = error_to_json(&error);
        let params = json!({ "topic": &**topic, "partition": partition, "offset": offset, "error": error });
        self.link.call("stop_table", params, &[])
    }

    fn take_commit_demand(&self) -> bool {
        self.link.query("take_commit_demand", Json::Null).unwrap_or(false)
    }

    fn flush_reports(&self) -> Result<()> {
        self.link.call("flush_reports", Json::Null, &[])
    }

    fn has_error_reporter(&self) -> bool {
        self.has_error_reporter
    }

    fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.link.call("pause", json!({ "partitions": json::of_topic_partitions(partitions) }), &[])
    }

    fn resume(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.link.call("resume", json!({ "partitions": json::of_topic_partitions(partitions) }), &[])
    }

    fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<()> {
        self.link.call(
            "seek",
            json!({ "topic": &*partition.topic, "partition": partition.partition, "offset": offset }),
            &[],
        )
    }

    fn topic_id(&self, topic: &str) -> Option<String> {
        self.link.query("topic_id", json!({ "topic": topic })).ok()?
    }

    fn raise_error(&self, error: ConnectorError) {
        self.link.raise_error(&error);
    }

    fn set_progress(&self, progress: Progress) {
        self.link.set_progress(progress);
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.link.set_problems(problems.into_iter().map(Diagnostic::from).collect());
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.link.extension(name, request)
    }

    fn set_diagnostics(&self, problems: Vec<Diagnostic>) {
        self.link.set_problems(problems);
    }

    fn publish(&self, topic: &OutputTopic, records: &[OutputRecord]) -> Result<()> {
        let params = json!({ "topic": topic.name, "partitions": topic.partitions, "replication_factor": topic.replication_factor });
        self.link.call("publish", params, &payload::of_output_records(&topic.name, records)?)
    }
}
