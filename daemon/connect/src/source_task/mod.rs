//! Source tasks: `poll -> transforms -> convert -> append -> acks in order -> commit offsets`.
//!
//! The herder starts tasks through [`SourceTaskSpec::spawn`]. Each task has one named thread, and waits for the log on
//! the worker's runtime. Offsets are committed only up to the longest acknowledged prefix of their source partition's
//! records (invariant 7). An exactly-once task instead commits records and offsets in one transaction.

mod backups;
mod boundary;
mod claims;
mod commit;
mod context;
mod cuts;
mod log_cuts;
mod lookups;
mod options;
mod outcomes;
mod producer;
mod record;
mod record_limit;
mod retention;
mod runner;
mod signals;
mod topic_ends;
mod topic_gate;
mod topics;
mod upcoming;

pub use backups::Backups;
pub(crate) use boundary::TransactionBoundary;
pub use options::SourceTaskOptions;
pub use options::TopicCreation;
pub(crate) use topic_ends::last_format;

use crate::task::{StartError, TargetState, TaskHandle, TaskId, TaskRuntime};
use levada_bus::{BoxFuture, OwnerToken};
use levada_connector_api::{Config, SourceOffset, SourcePartition, SourceRecord, SourceTask};
use levada_converters::{Converter, HeaderConverter};
use levada_transforms::Transform;
use std::sync::Arc;

/// Where source offsets are kept: the worker's offsets topic, whose records have the JSON array
/// `["NAME",{partition}]` as key. Implemented by the herder's offset store.
pub trait OffsetStore: Send + Sync {
    /// An exactly-once task calls this after acquiring its transactional id. Fails with
    /// [`levada_bus::BusError::Revoked`] if a newer generation or another worker has replaced the task (invariant 8).
    fn admit(&self) -> BoxFuture<'_, levada_bus::Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The committed offset of each partition of `connector`, in order.
    fn read<'a>(
        &'a self,
        connector: &'a str,
        partitions: &'a [SourcePartition],
    ) -> BoxFuture<'a, levada_bus::Result<Vec<Option<SourceOffset>>>>;

    /// Like [`OffsetStore::read`], but it may miss the commits since the last read.
    fn read_replayed<'a>(
        &'a self,
        connector: &'a str,
        partitions: &'a [SourcePartition],
    ) -> BoxFuture<'a, levada_bus::Result<Vec<Option<SourceOffset>>>> {
        self.read(connector, partitions)
    }

    /// Commits offsets, and completes when the log has acknowledged them. If `owner` is revoked, it fails before
    /// appending anything (invariant 8).
    fn write<'a>(
        &'a self,
        connector: &'a str,
        offsets: &'a [(Arc<SourcePartition>, SourceOffset)],
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>>;

    /// All committed offsets of `connector`.
    fn list<'a>(
        &'a self,
        connector: &'a str,
    ) -> BoxFuture<'a, levada_bus::Result<Vec<(SourcePartition, SourceOffset)>>>;

    /// Sets or deletes offsets outside of any transaction of the task, fenced as [`OffsetStore::write`] is.
    fn replace<'a>(
        &'a self,
        connector: &'a str,
        changes: &'a [levada_connector_api::OffsetChange],
        owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>>;

    /// Stores the committed position of a CDC source again if Debezium could not read its form (ADR 29). It is fenced as
    /// [`OffsetStore::write`] is. No commit may be in progress.
    fn convert_position<'a>(
        &'a self,
        _connector: &'a str,
        _owner: &'a OwnerToken,
    ) -> BoxFuture<'a, levada_bus::Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The topic and the records by which an exactly-once task commits offsets in its own transaction.
    fn records<'a>(
        &'a self,
        connector: &'a str,
        offsets: &'a [(Arc<SourcePartition>, SourceOffset)],
    ) -> BoxFuture<'a, levada_bus::Result<(Arc<str>, Vec<levada_bus::WriteRecord>)>>;
}

/// Everything that is needed to start a source task.
pub struct SourceTaskSpec {
    /// The task's id.
    pub id: TaskId,
    /// The task's configuration, to which the runner adds what a CDC source must know about its topics.
    pub config: Config,
    /// What the runner itself reads from the connector's and the worker's configuration.
    pub options: SourceTaskOptions,
    /// Converter of keys.
    pub key_converter: Arc<dyn Converter>,
    /// Converter of values.
    pub value_converter: Arc<dyn Converter>,
    /// Converter of headers.
    pub header_converter: Arc<dyn HeaderConverter>,
    /// Transforms, first to last.
    pub transforms: Vec<Box<dyn Transform<SourceRecord>>>,
    /// Where offsets are kept.
    pub offsets: Arc<dyn OffsetStore>,
    /// The cluster's checkpoints; `None` if the worker cannot ask for them.
    pub backups: Option<Arc<Backups>>,
}

impl SourceTaskSpec {
    /// Starts the task on its own thread and returns immediately. The status listener learns whether the task's start
    /// succeeded.
    pub fn spawn(
        self,
        runtime: TaskRuntime,
        task: Box<dyn SourceTask>,
        target: TargetState,
    ) -> Result<TaskHandle, StartError> {
        let converters = [&self.key_converter, &self.value_converter].map(Arc::downgrade);
        Ok(runner::spawn(self, runtime, task, target)?.reporting(converters))
    }
}
