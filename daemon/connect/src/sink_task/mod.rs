//! Sink tasks: `fetch -> convert -> transforms -> put -> pre_commit -> commit`.
//!
//! The herder starts tasks through [`SinkTaskSpec::spawn`]. Each task has one named thread, and is a member of the
//! consumer group `connect-NAME`, with heartbeats in the background. An offset is committed only after the task has
//! reported it as durable (invariant 7).

mod commit;
mod context;
mod cuts;
mod dead_letters;
mod head_start;
mod late_start;
mod merging;
mod moments;
mod offsets;
mod options;
mod outputs;
mod put_limit;
mod record;
mod requests;
mod resend;
mod runner;
mod skipped_rows;
mod spare_partitions;
mod stops;
mod target_check;
mod unrecoverable;

pub(crate) use options::DeadLetterOptions;
pub use options::SinkTaskOptions;

use crate::task::{StartError, TargetState, TaskHandle, TaskId, TaskRuntime};
use levada_connector_api::{Config, SinkRecord, SinkTask};
use levada_converters::{Converter, HeaderConverter};
use levada_transforms::Transform;
use std::sync::Arc;

/// Everything that is needed to start a sink task.
pub struct SinkTaskSpec {
    /// The task's id.
    pub id: TaskId,
    /// The task's configuration, which is passed to it unchanged.
    pub config: Config,
    /// What the runner itself reads from the connector's and the worker's configuration.
    pub options: SinkTaskOptions,
    /// Converter of keys.
    pub key_converter: Arc<dyn Converter>,
    /// Converter of values.
    pub value_converter: Arc<dyn Converter>,
    /// Converter of headers.
    pub header_converter: Arc<dyn HeaderConverter>,
    /// Transforms, first to last.
    pub transforms: Vec<Box<dyn Transform<SinkRecord>>>,
}

impl SinkTaskSpec {
    /// Starts the task on its own thread and returns immediately. The status listener learns whether the task's start
    /// succeeded.
    pub fn spawn(
        self,
        runtime: TaskRuntime,
        task: Box<dyn SinkTask>,
        target: TargetState,
    ) -> Result<TaskHandle, StartError> {
        let converters = [&self.key_converter, &self.value_converter].map(Arc::downgrade);
        Ok(runner::spawn(self, runtime, task, target)?.reporting(converters))
    }
}
