//! Sinks, which write topics to external systems.

use crate::{
    Committed, Config, ConnectorContext, ConnectorError, ConnectorInfo, Declaration, Diagnostic, DiagnosticKind,
    OffsetChange, OutputRecord, OutputTopic, PlannedWrite, PreviewLimits, Problem, Progress, Projection, Result,
    SinkRecord, TaskState, TopicPartition,
    block::SinkBlock,
    extension::{Extension, Response, calls},
    inventory::{Inventory, Pin, PinRequest, RecordOrigin},
    verify::Written,
};
use std::{sync::Arc, time::Duration};

/// A sink connector: checks configurations and divides the work. See [`crate::SourceConnector`] for the rules.
pub trait SinkConnector: Send + Sync {
    /// Describes the connector.
    fn info(&self) -> ConnectorInfo;

    /// Starts with a configuration that its [`crate::ConfigDef`] has accepted.
    fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()>;

    /// Task configurations, at most `max_tasks`.
    fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>>;

    /// A new, not yet started task.
    fn task(&self) -> Box<dyn SinkTask>;

    /// Validates a change of committed offsets, like [`crate::SourceConnector::alter_offsets`]. A sink that stores its
    /// own offsets changes them too. An empty list resets all of the connector's offsets.
    fn alter_offsets(&self, _config: &Config, _changes: &[OffsetChange]) -> Result<bool> {
        Ok(true)
    }

    /// Describes how `records` would be written; `None` if the connector cannot preview. Called without `start`. It must not
    /// write to the target or send it a request.
    fn preview(
        &self,
        _config: &Config,
        _records: &[SinkRecord],
        _limits: &PreviewLimits,
    ) -> Result<Option<Vec<PlannedWrite>>> {
        Ok(None)
    }

    /// Connects to the target for a verification; `None` if the connector cannot be verified. Called without `start`.
    fn verifier(&self, _config: &Config) -> Result<Option<Box<dyn crate::verify::TargetCheck>>> {
        Ok(None)
    }

    /// Reads how far the target has each topic partition; `None` if it does not show that. A partition may appear several times.
    /// Called without `start` after the worker's cluster was restored. It must not change the target.
    fn written_offsets(&self, config: &Config) -> Result<Option<Vec<(TopicPartition, Written)>>> {
        let request = calls::WrittenOffsets { config: config.clone() };
        Ok(request.call(|name, request| self.extension(name, request))?.flatten())
    }

    /// Where its files are, according to its `committed` offsets; `None` if it writes no files. Called without `start`.
    /// The web UI polls it, so it must not contact the target.
    fn inventory(&self, config: &Config, committed: &[Committed]) -> Result<Option<Inventory>> {
        let request = calls::ReadInventory { config: config.clone(), committed: committed.to_vec() };
        Ok(request.call(|name, request| self.extension(name, request))?.flatten())
    }

    /// The whole path or URL of the folder of each of `origins`, which need not exist yet. An element is `None` or
    /// missing if the records have no folder of their own. Called like [`Self::inventory`].
    fn folders(&self, config: &Config, origins: &[RecordOrigin]) -> Result<Vec<Option<String>>> {
        let request = calls::Folders { config: config.clone(), origins: origins.to_vec() };
        Ok(request.call(|name, request| self.extension(name, request))?.unwrap_or_default())
    }

    /// How a reader sees each table of `request` as it was then. The list is empty if the sink cannot say that. Called
    /// without `start`. It may read the target, and must not change it.
    fn pins(&self, config: &Config, request: &PinRequest) -> Result<Vec<Pin>> {
        let request = calls::Pins { config: config.clone(), request: request.clone() };
        Ok(request.call(|name, request| self.extension(name, request))?.unwrap_or_default())
    }

    /// A typical name of a file to which it writes `topic`, as a [`FileFilter`](crate::inventory::FileFilter) takes it.
    /// Called without `start`. It must not contact a server.
    fn example_file(&self, config: &Config, topic: &str) -> Option<String> {
        let request = calls::ExampleFile { config: config.clone(), topic: topic.to_owned() };
        request.call(|name, request| self.extension(name, request)).ok()??
    }

    /// The defaults that the configuration's `preset` key selects, for keys of the connector and of the worker. The worker
    /// adds those that the configuration lacks. Called without `start`, and before the configuration is validated.
    ///
    /// If there are none, the connector does not have that preset, and the worker gives the key no meaning.
    fn preset_defaults(&self, _config: &Config) -> Config {
        Config::new()
    }

    /// [`Self::preset_defaults`] as the worker calls it. The proxy of a library or process overrides it, because a failed
    /// call must not start the connector without its defaults.
    fn try_preset_defaults(&self, config: &Config) -> Result<Config> {
        Ok(self.preset_defaults(config))
    }

    /// What the connector expects with this configuration. Called without `start`, and must do no I/O.
    fn declare(&self, _config: &Config) -> Declaration {
        Declaration::default()
    }

    /// Serves an [optional call](crate::extension) from the worker, which may come without `start`. `None` if it lacks that call.
    fn extension(&self, _name: &str, _request: &[u8]) -> Response {
        Ok(None)
    }

    /// Releases the resources that `start` acquired.
    fn stop(&mut self) {}
}

/// What the runtime offers a sink task. Cheap to clone.
pub trait SinkTaskContext: Send + Sync {
    /// The connector's name.
    fn connector(&self) -> &str;

    /// The task's number.
    fn task(&self) -> usize;

    /// Requests an early `pre_commit` and commit, instead of waiting for the next interval.
    fn request_commit(&self);

    /// Whether a verification has asked for a commit since the last call. A task that holds records back for long should then
    /// make them durable in this `pre_commit`.
    fn take_commit_demand(&self) -> bool {
        false
    }

    /// Sets the delay before a `put` that failed with a retriable error is retried.
    fn set_retry_backoff(&self, backoff: Duration);

    /// True once the task must stop. Long calls check it.
    fn cancelled(&self) -> bool;

    /// Logs a warning that does not fail the task. It must not contain a secret (invariant 12).
    fn warn(&self, text: &str) {
        tracing::warn!(connector = self.connector(), task = self.task(), "{text}");
    }

    /// Passes a record that can't be written to the connector's error handling (Connect's errant record reporter). `Ok`
    /// means that the error is tolerated (`errors.tolerance=all`), and that the record was sent to the dead letter
    /// queue if there is one. The task then continues without the record. Otherwise the task must return the error from
    /// `put`.
    fn report(&self, _record: &SinkRecord, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    /// Asks the runtime to stop only one partition, whose records from `offset` on cannot be written. The worker does
    /// so for a table of `preset=changes`, and reports the error in the health.
    ///
    /// After `Ok`, the task ignores those records and commits no offset beyond them. Otherwise it returns the error.
    fn stop_table(&self, _partition: &TopicPartition, _offset: i64, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    /// Waits until all failed records are durable in the dead letter queue, if there is one. That includes the reported
    /// records and those that a converter or transform rejected. A sink that stores its offsets with its data calls
    /// this before it stores an offset past those records. For other sinks, the runtime waits before it commits the
    /// group's offsets. If this fails, the task must return the error.
    fn flush_reports(&self) -> Result<()> {
        Ok(())
    }

    /// Whether a [reported](SinkTaskContext::report) record leaves a trace: the connector has a dead letter topic or
    /// `errors.log.enable=true`.
    fn has_error_reporter(&self) -> bool {
        false
    }

    /// Stops delivering records of assigned partitions until [`SinkTaskContext::resume`], or until the partitions move
    /// to another task. Any thread may call it. It takes effect before the next `put`, but does not change a batch that
    /// is being retried.
    fn pause(&self, _partitions: &[TopicPartition]) -> Result<()> {
        Err(ConnectorError::fatal("this runtime cannot pause partitions"))
    }

    /// Undoes [`SinkTaskContext::pause`]. Any thread may call it.
    fn resume(&self, _partitions: &[TopicPartition]) -> Result<()> {
        Err(ConnectorError::fatal("this runtime cannot resume partitions"))
    }

    /// Continues an assigned partition at `offset`, regardless of the group's committed offset. Use it in a sink that
    /// stores its offsets with its data, or that must read records again. Any thread may call it, also during `open` or
    /// `put`. It takes effect before the next `put` or `pre_commit`.
    fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<()> {
        Err(ConnectorError::fatal(format!(
            "this runtime can't read partition {}-{} from offset {offset}; set that offset by PATCH \
             /connectors/{}/offsets while the connector is stopped",
            partition.topic,
            partition.partition,
            self.connector()
        )))
    }

    /// The id of a topic that the task reads; `None` if it is unknown. A topic that is recreated under the same name
    /// has a new id. So a sink that stores its offsets with its data stores the id too, and fails in `open` if it has
    /// changed.
    fn topic_id(&self, _topic: &str) -> Option<String> {
        None
    }

    /// Whether a worker of an earlier release may take over this task, as during a rolling upgrade. The task must then store
    /// nothing that the earlier release would misread.
    fn has_older_workers(&self) -> bool {
        // A call that fails gives the cautious result.
        let has_older = calls::HasOlderWorkers {}.call(|name, request| self.extension(name, request));
        !matches!(has_older, Ok(None | Some(false)))
    }

    /// Reports a failure outside of any call, such as that of a background thread. The task stops, also while it is idle or
    /// paused, and becomes FAILED with this error; the restart policy applies.
    fn raise_error(&self, error: ConnectorError) {
        tracing::error!(connector = self.connector(), task = self.task(), %error, "the task raised an error");
    }

    /// Reports the task's progress, replacing the previous report. Cheap enough to call once a second, but not for each
    /// record.
    fn set_progress(&self, _progress: Progress) {}

    /// Publishes the task's state, replacing the previous one. The worker decides from it, and only shows the progress.
    /// For a task that publishes none, the worker derives the state from its progress and diagnostics.
    fn set_state(&self, state: TaskState) {
        if let Err(error) = (calls::SetState { state }).call(|name, request| self.extension(name, request)) {
            tracing::debug!(connector = self.connector(), task = self.task(), %error, "the state was not published");
        }
    }

    /// Reports problems that block the task although none of its calls fails. They appear in the connector's health
    /// until the next call replaces them; an empty list clears them.
    fn set_problems(&self, _problems: Vec<Problem>) {}

    /// Like [`Self::set_problems`], with kinds, subjects and remedies. Both calls replace the same list.
    fn set_diagnostics(&self, diagnostics: Vec<Diagnostic>) {
        self.set_problems(diagnostics.into_iter().map(Problem::from).collect());
    }

    /// Ends the stored report with this kind and [series](Diagnostic::series), also one from before the task's start.
    /// Returns whether there was one.
    fn withdraw_diagnostic(&self, kind: &DiagnosticKind, series: &str) -> bool {
        let request = calls::WithdrawDiagnostic { kind: kind.clone(), series: series.to_owned() };
        matches!(request.call(|name, request| self.extension(name, request)), Ok(Some(true)))
    }

    /// Serves an [optional call](crate::extension) from the task. `None` if it lacks that call.
    fn extension(&self, _name: &str, _request: &[u8]) -> Response {
        Ok(None)
    }

    /// Writes records to a topic of the worker's cluster, and waits until they are acknowledged. After a retriable error some
    /// of them may have been written.
    fn publish(&self, topic: &OutputTopic, _records: &[OutputRecord]) -> Result<()> {
        Err(ConnectorError::fatal(format!("this runtime cannot write a sink's records to topic {}", topic.name)))
    }
}

/// Writes the records of the partitions it is given. All calls come from one thread, unless the task [is movable](SinkTask::is_movable).
pub trait SinkTask: Send {
    /// Called once, first.
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()>;

    /// Called when partitions are assigned to the task. Each comes with its last committed offset and metadata, so that
    /// a sink can be exactly-once by storing state with its offset. `owned` lists all partitions that the task owns
    /// after this call.
    fn open(&mut self, _added: &[Committed], _owned: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    /// Receives records in order. They may be buffered, and count as durable only once `pre_commit` returns their
    /// offsets. After a retriable error the same records are passed again.
    fn put(&mut self, records: &[SinkRecord]) -> Result<()>;

    /// [`SinkTask::put`] as the runtime calls it. Override it together with [`SinkTask::reads_blocks`].
    fn put_block(&mut self, block: &SinkBlock) -> Result<()> {
        self.put(&block.unpack())
    }

    /// Whether [`SinkTask::put_block`] is faster with packed records. Otherwise the runtime builds none. The result must
    /// not change after `start`.
    fn reads_blocks(&self) -> bool {
        false
    }

    /// [`SinkTask::put`] in the [batch layout](crate::abi::batch), for a host that only forwards it.
    #[doc(hidden)]
    fn put_encoded(&mut self, batch: bytes::Bytes) -> Result<()> {
        if self.reads_blocks() {
            return self.put_block(&crate::batch_codec::read_sink_block(batch)?);
        }
        self.put(&crate::batch_codec::read_sink(batch)?)
    }

    /// Makes the records from `put` durable, and returns the offsets and metadata to commit. `consumed` has the next
    /// offset of each partition after the last `put`, which a returned offset must not exceed. Nothing is committed for
    /// an omitted partition. An owned partition that is not in `consumed` may be returned with its already committed
    /// offset, to store new metadata. All entries are committed in one request.
    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>>;

    /// Called after the result of the last `pre_commit` has been committed.
    fn committed(&mut self) -> Result<()> {
        Ok(())
    }

    /// Called when partitions are revoked, after a last `pre_commit`. With `lost` they already belong to another owner,
    /// and nothing more may be written for them.
    fn close(&mut self, _partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        Ok(())
    }

    /// A commit interval shorter than `offset.flush.interval.ms`, for a task whose `pre_commit` is cheap. Lag is
    /// measured from the committed offset, so frequent commits make the lag fall as the task writes. Called once, after
    /// `start`.
    fn commit_interval(&self) -> Option<Duration> {
        None
    }

    /// With `Some`, the task gets an empty `put` whenever it has had no `put` for this long, so that it can do
    /// time-based work. It then also gets `pre_commit` without new records: at each commit interval, on request and
    /// before `close`. Such a task is never suspended. Called once, after `start`.
    fn idle_put_interval(&self) -> Option<Duration> {
        None
    }

    /// The parts of a record that the task reads, so that the runtime can skip the others. Called once, after `start`.
    fn projection(&self) -> Projection {
        let projection = calls::ReadProjection {}.call(|name, request| self.extension(name, request));
        projection.ok().flatten().unwrap_or(Projection::ALL)
    }

    /// Whether calls may come from different threads, one at a time. The runtime can then convert the next batch during a `put`, and
    /// release the thread of an idle task. Return `false` if the task keeps state in thread-local storage.
    fn is_movable(&self) -> bool {
        false
    }

    /// Called on a movable task that is idle and fully committed, so that it can release threads and buffers. Any call may follow.
    fn suspend(&mut self) {}

    /// Serves an [optional call](crate::extension) from the worker. `None` if it lacks that call.
    fn extension(&self, _name: &str, _request: &[u8]) -> Response {
        Ok(None)
    }

    /// The last call. It is also made after a call has failed.
    fn stop(&mut self) {}

    /// The task's version, for statuses and logs.
    fn version(&self) -> String {
        String::new()
    }
}
