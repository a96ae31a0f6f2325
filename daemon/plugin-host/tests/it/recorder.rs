//! Contexts that record every call, and return values that differ from the traits' defaults.

use crate::probe::object;
use levada_connector_api::*;
use parking_lot::Mutex;
use std::{
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

#[derive(Default)]
pub(crate) struct Recorder {
    lines: Arc<Mutex<Vec<String>>>,
    pub(crate) is_cancelled: AtomicBool,
    pub(crate) check: Mutex<Option<SignalCheck>>,
    pub(crate) raised: Mutex<Vec<ConnectorError>>,
}

impl Recorder {
    pub(crate) fn note(&self, what: &str, seen: impl Debug) {
        self.lines.lock().push(format!("{what}: {seen:?}"));
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines.lock().clone()
    }

    fn raise(&self, error: ConnectorError) {
        self.note("raise_error", &error);
        self.raised.lock().push(error);
    }

    pub(crate) fn connector_context(self: &Arc<Self>) -> ConnectorContext {
        let [reconfigures, raises, reads] = [self; 3].map(Arc::clone);
        ConnectorContext::new("name")
            .with_reconfiguration(move || reconfigures.note("request_task_reconfiguration", ()))
            .with_error_handler(move |error| raises.raise(error))
            .with_offset_reader(move |partitions| reads.offsets(partitions))
    }
}

impl SourceTaskContext for Recorder {
    fn connector(&self) -> &'static str {
        "name"
    }

    fn task(&self) -> usize {
        4
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        Ok(partitions.iter().enumerate().map(|(index, partition)| (index == 0).then(|| partition.clone())).collect())
    }

    fn cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::SeqCst)
    }

    fn wait(&self, timeout: Duration) -> bool {
        self.note("wait", timeout);
        SourceTaskContext::cancelled(self)
    }

    fn waker(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        let lines = Arc::clone(&self.lines);
        Some(Arc::new(move || lines.lock().push("wake: ()".to_owned())))
    }

    fn request_acknowledged(&self) -> bool {
        self.note("tell_acknowledged", ());
        true
    }

    fn request_record_metadata(&self) -> bool {
        self.note("request_record_metadata", ());
        true
    }

    fn define_transactions(&self) -> bool {
        self.note("define_transactions", ());
        true
    }

    fn warn(&self, text: &str) {
        self.lines.lock().push(text.to_owned());
    }

    fn raise_error(&self, error: ConnectorError) {
        self.raise(error);
    }

    fn set_progress(&self, progress: Progress) {
        self.note("set_progress", progress);
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.note("set_problems", problems);
    }

    fn accept_signals(&self, topic: Option<&SignalTopic>) -> Result<()> {
        self.note("accept_signals", topic);
        Ok(())
    }

    fn check_signals(&self, check: SignalCheck) {
        *self.check.lock() = Some(check);
    }

    fn take_signals(&self) -> Vec<TaskSignal> {
        vec![TaskSignal { id: "1".to_owned(), text: "{}".to_owned(), next: Some((2, 3)) }]
    }

    fn max_record_bytes(&self, topic: &str) -> Option<usize> {
        Some(topic.len())
    }

    fn stored_offsets(&self) -> Result<Vec<(SourcePartition, SourceOffset)>> {
        Ok(vec![(object("p", 8), object("o", 9))])
    }

    fn store_offset(&self, partition: &SourcePartition, offset: Option<&SourceOffset>) -> Result<()> {
        Err(ConnectorError::retriable(format!("{partition:?} {offset:?}")))
    }

    fn unresolved_value(&self, key: &str) -> Option<String> {
        Some(format!("${{env:{key}}}"))
    }
}

impl SinkTaskContext for Recorder {
    fn connector(&self) -> &'static str {
        "name"
    }

    fn task(&self) -> usize {
        5
    }

    fn request_commit(&self) {
        self.note("request_commit", ());
    }

    fn set_retry_backoff(&self, backoff: Duration) {
        self.note("set_retry_backoff", backoff);
    }

    fn cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::SeqCst)
    }

    fn warn(&self, text: &str) {
        self.lines.lock().push(text.to_owned());
    }

    fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        self.note("report", (record, error));
        Ok(())
    }

    fn flush_reports(&self) -> Result<()> {
        Err(ConnectorError::cancelled())
    }

    fn has_error_reporter(&self) -> bool {
        true
    }

    fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.note("pause", partitions);
        Ok(())
    }

    fn resume(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.note("resume", partitions);
        Ok(())
    }

    fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<()> {
        self.note("seek", (partition, offset));
        Ok(())
    }

    fn topic_id(&self, topic: &str) -> Option<String> {
        Some(format!("id of {topic}"))
    }

    fn raise_error(&self, error: ConnectorError) {
        self.raise(error);
    }

    fn set_progress(&self, progress: Progress) {
        self.note("set_progress", progress);
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.note("set_problems", problems);
    }

    fn publish(&self, topic: &OutputTopic, records: &[OutputRecord]) -> Result<()> {
        self.note("publish", (topic, records));
        Ok(())
    }
}
