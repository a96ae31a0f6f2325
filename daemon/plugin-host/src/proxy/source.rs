//! A source task in a child, and the context that it calls.

use super::object::TaskObject;
use crate::{
    protocol::{HOST, MAX_DATA_BYTES, Message, Reply, extension, is_host_failure, millis, payload, unknown_method},
    supervisor::{Listener, Process, Watched},
};
use levada_connector_api::{
    BackupStatus, Config, ConnectorError, Diagnostic, Progress, RecordMetadata, Result, SourceBatch, SourceOffset,
    SourcePartition, SourceTask, SourceTaskContext, TaskSignal, TransactionEnd,
    abi::{batch::SourceReader, json, serve},
    extension::{Response, calls::BatchLayout},
    packed::PackedBatch,
};
use serde_json::{Value as Json, json};
use std::{
    sync::{Arc, OnceLock, Weak, mpsc},
    time::Duration,
};

/// How long a REST request waits for the task to validate a signal. The task can still reject the signal later.
const SIGNAL_CHECK_TIME: Duration = Duration::from_secs(1);

pub(super) struct SourceProxy {
    task: TaskObject,
    version: String,
    reader: SourceReader,
    /// Whether the task may be offered a record of its last poll back.
    rejects_records: bool,
    /// The transaction boundaries of the last poll.
    transaction_ends: Vec<TransactionEnd>,
}

impl SourceProxy {
    pub(super) fn new(task: TaskObject) -> Self {
        Self {
            task,
            version: String::new(),
            reader: SourceReader::default(),
            rejects_records: false,
            transaction_ends: Vec::new(),
        }
    }
}

impl SourceTask for SourceProxy {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let object = self.task.get()?;
        let params = json!({ "connector": context.connector(), "task": context.task(), "config": config });
        let process = Arc::downgrade(&object.host.process);
        let listener = Context { runtime: Arc::clone(&context), process, object: object.id, waker: OnceLock::new() };
        let cancellation = object.cancelled_when(move || context.cancelled());
        let result = object.start(Arc::new(listener), Some(cancellation), params)?;
        result["version"].as_str().unwrap_or_default().clone_into(&mut self.version);
        self.rejects_records = result["rejects_records"] == true;

        BatchLayout::offer(|name, request| self.extension(name, request));
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        self.poll_packed(max_wait).map(PackedBatch::unpack)
    }

    fn poll_packed(&mut self, max_wait: Duration) -> Result<PackedBatch> {
        let object = self.task.get()?;
        let is_last = object.cancellation.as_ref().is_some_and(|cancellation| cancellation.is_cancelled());
        let params = json!({ "max_wait_ms": millis(max_wait), "last": is_last });
        let Reply { result, data } = object.call("poll", params, &[])?;
        let batch = self.reader.read(data)?;
        self.transaction_ends = payload::to_transaction_ends(result, batch.records.len())?;
        Ok(batch)
    }

    fn take_transaction_ends(&mut self) -> Vec<TransactionEnd> {
        std::mem::take(&mut self.transaction_ends)
    }

    fn acknowledged(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) {
        self.task.notify("acknowledged", json!({ "offsets": payload::of_offsets(offsets) }), &[]);
    }

    fn committed(&mut self, offsets: &[(Arc<SourcePartition>, SourceOffset)]) -> Result<()> {
        self.task.get()?.request("committed", json!({ "offsets": payload::of_offsets(offsets) })).map(drop)
    }

    fn records_committed(&mut self, records: &[Option<RecordMetadata>]) {
        for part in records.chunks(MAX_DATA_BYTES / payload::METADATA_BYTES) {
            let (topics, data) = payload::of_metadata(part);
            self.task.notify("records_committed", json!({ "topics": topics }), &data);
        }
    }

    fn offsets_flushed(&mut self) -> Result<()> {
        self.task.get()?.request("offsets_flushed", Json::Null).map(drop)
    }

    /// The child keeps each task on one thread. But a movable task is polled ahead, so it could not reject a record.
    fn is_movable(&self) -> bool {
        !self.rejects_records
    }

    fn suspend(&mut self) -> Option<Duration> {
        self.task.notify("suspend", Json::Null, &[])?.as_u64().map(Duration::from_millis)
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        self.task.extension(name, request)
    }

    fn stop(&mut self) {
        self.task.stop();
    }

    fn version(&self) -> String {
        self.version.clone()
    }
}

struct Context {
    runtime: Arc<dyn SourceTaskContext>,
    process: Weak<Process>,
    object: u32,
    waker: OnceLock<Option<Arc<dyn Fn() + Send + Sync>>>,
}

impl Listener for Context {
    fn task(&self) -> Option<usize> {
        Some(self.runtime.task())
    }

    fn raise_error(&self, error: ConnectorError) {
        self.runtime.raise_error(error);
    }

    fn notified(&self, message: &mut Message) -> Result<()> {
        match message.method.as_str() {
            "warn" => self.runtime.warn(&message.take::<String>("message")?),
            "progress" => self.runtime.set_progress(Progress::from_json(&message.take("progress")?)),
            "problems" => self.runtime.set_diagnostics(Diagnostic::from_problems_json(&message.params["problems"])),
            "wake" => {
                if let Some(Some(wake)) = self.waker.get() {
                    wake();
                }
            }
            "check_signals" => {
                let (process, object) = (self.process.clone(), self.object);
                self.runtime.check_signals(Arc::new(move |signal| check_signal(&process, object, signal)));
            }
            _ => {}
        }
        Ok(())
    }

    fn requested(&self, message: &mut Message) -> Result<Reply> {
        let runtime = &self.runtime;
        Ok(match message.method.as_str() {
            "offsets" => Reply::of(runtime.offsets(&message.take::<Vec<SourcePartition>>("partitions")?)?),
            "stored_offsets" => Reply::of(runtime.stored_offsets()?),
            "store_offset" => {
                let offset: Option<SourceOffset> = message.take("offset")?;
                runtime.store_offset(&message.take("partition")?, offset.as_ref()).map(Reply::of)?
            }
            "wait" => Reply::of(runtime.wait(message.take_millis("timeout_ms")?)),
            "waker" => Reply::of(self.waker.get_or_init(|| runtime.waker()).is_some()),
            "tell_acknowledged" => Reply::of(runtime.request_acknowledged()),
            "request_record_metadata" => Reply::of(runtime.request_record_metadata()),
            "define_transactions" => Reply::of(runtime.define_transactions()),
            "accept_signals" => {
                runtime.accept_signals(json::to_signal_topic(&message.params["topic"])?.as_ref()).map(Reply::of)?
            }
            "take_signals" => json::of_signals(&runtime.take_signals()).into(),
            "max_record_bytes" => Reply::of(runtime.max_record_bytes(&message.take::<String>("topic")?)),
            "backup_status" => Reply::of(runtime.backup_status()?.map(BackupStatus::to_json)),
            "unresolved_value" => Reply::of(runtime.unresolved_value(&message.take::<String>("key")?)),
            extension::METHOD => {
                extension::receive(message, |name, request| serve::source_context(&**runtime, name, request))?
            }
            _ => return Err(unknown_method(message)),
        })
    }
}

fn check_signal(process: &Weak<Process>, task: u32, signal: &TaskSignal) -> Result<()> {
    let Some(process) = process.upgrade() else { return Ok(()) };
    let params = json!({ "task": task, "signal": json::of_signals(std::slice::from_ref(signal))[0] });
    let call = Watched { object: HOST, method: "check_signal", deadline: process.limits.call, cancellation: None };
    let ((sender, outcome), own) = (mpsc::sync_channel(1), Arc::clone(&process));
    // After the timeout the receiver is gone, so a late outcome is dropped.
    process.in_background(move || drop(sender.send(own.call(call, params, &[]))));
    match outcome.recv_timeout(SIGNAL_CHECK_TIME) {
        Ok(Err(error)) if !is_host_failure(&error) => Err(error),
        _ => Ok(()),
    }
}
