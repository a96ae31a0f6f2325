//! Drives a source task.

use super::{Offsets, SourceContext};
use crate::{Checkpoint, Config, ConnectorContext, Result, SourceConnector, SourceRecord, SourceTask, Value};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The time after which a harness considers a task hung. It is far above what any task needs.
const HANG: Duration = Duration::from_secs(180);
/// The `max_wait` of each poll.
const POLL: Duration = Duration::from_millis(20);

/// A started source task with its offsets.
pub struct SourceRun {
    /// The runtime's side.
    pub context: Arc<SourceContext>,
    /// The task.
    pub task: Box<dyn SourceTask>,
    /// The checkpoints that were polled since the last commit, in order.
    pub pending: Vec<Checkpoint>,
    offsets: Offsets,
}

impl SourceRun {
    /// Starts the connector and its first task.
    pub fn start(connector: &mut dyn SourceConnector, config: Config, offsets: &Offsets) -> Result<Self> {
        let mut runs = Self::start_all(connector, config, 1, offsets)?;
        assert!(!runs.is_empty(), "a connector has at least one task");
        Ok(runs.swap_remove(0))
    }

    /// Starts the connector and all of its tasks.
    pub fn start_all(
        connector: &mut dyn SourceConnector,
        config: Config,
        max_tasks: usize,
        offsets: &Offsets,
    ) -> Result<Vec<Self>> {
        connector.info().config_def.check(&config)?;
        let stored = offsets.clone();
        let context = ConnectorContext::new("test").with_offset_reader(move |partitions| {
            Ok(partitions.iter().map(|partition| stored.get(partition)).collect())
        });
        connector.start(context, config)?;
        let configs = connector.task_configs(max_tasks)?;
        assert!(configs.len() <= max_tasks, "no more tasks than allowed");
        configs.into_iter().map(|config| Self::start_task(connector.task(), config, offsets)).collect()
    }

    /// Starts a task.
    pub fn start_task(mut task: Box<dyn SourceTask>, config: Config, offsets: &Offsets) -> Result<Self> {
        let context = SourceContext::new(offsets.clone());
        task.start(Arc::clone(&context) as _, config)?;
        Ok(Self { context, task, offsets: offsets.clone(), pending: Vec::new() })
    }

    /// Polls once, and checks the invariants of the batch.
    pub fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let batch = self.task.poll(POLL)?;
        let mut last = 0;
        for checkpoint in &batch.checkpoints {
            assert!(checkpoint.after >= last, "checkpoints are ordered by `after`");
            assert!(checkpoint.after <= batch.records.len(), "a checkpoint is about records of its own batch");
            last = checkpoint.after;
        }
        self.pending.extend(batch.checkpoints);
        Ok(batch.records)
    }

    /// Polls until there are `count` records. Panics if there are more, or on a timeout.
    pub fn take(&mut self, count: usize) -> Result<Vec<SourceRecord>> {
        let (mut records, mut since) = (Vec::new(), Instant::now());
        while records.len() < count {
            let more = self.poll()?;
            if !more.is_empty() {
                since = Instant::now();
            }
            records.extend(more);
            assert!(since.elapsed() < HANG, "{} of {count} records, then nothing: {records:?}", records.len());
        }
        assert_eq!(records.len(), count, "more records than expected: {records:?}");
        Ok(records)
    }

    /// The values of [`SourceRun::take`], as strings.
    pub fn take_texts(&mut self, count: usize) -> Vec<String> {
        let records = self.take(count).unwrap_or_else(|error| panic!("poll failed: {error}"));
        records.iter().map(|record| text(&record.value)).collect()
    }

    /// Polls several times, and panics if any record is returned.
    pub fn expect_nothing(&mut self) {
        for _ in 0..5 {
            let records = self.poll().unwrap_or_else(|error| panic!("poll failed: {error}"));
            assert!(records.is_empty(), "records where none should be: {records:?}");
        }
    }

    /// Polls until `done` returns true. Panics on a timeout.
    pub fn poll_until(&mut self, mut done: impl FnMut(&Self) -> bool) -> Vec<SourceRecord> {
        let (mut records, since) = (Vec::new(), Instant::now());
        while !done(self) {
            records.extend(self.poll().unwrap_or_else(|error| panic!("poll failed: {error}")));
            assert!(since.elapsed() < HANG, "it never came");
        }
        records
    }

    /// Polls until the task fails, and returns the error.
    pub fn take_error(&mut self) -> crate::ConnectorError {
        let since = Instant::now();
        loop {
            match self.poll() {
                Err(error) => return error,
                Ok(_) => assert!(since.elapsed() < HANG, "no error came"),
            }
        }
    }

    /// Acknowledges everything polled so far, and commits its offsets.
    pub fn commit(&mut self) -> Result<()> {
        let pending = std::mem::take(&mut self.pending);
        let committed: Vec<_> =
            pending.into_iter().map(|checkpoint| (checkpoint.partition, checkpoint.offset)).collect();
        self.task.acknowledged(&committed);
        for (partition, offset) in &committed {
            self.offsets.set(partition, offset.clone());
        }
        self.task.committed(&committed)
    }

    /// Stops gracefully, without a last commit.
    pub fn stop(mut self) {
        self.context.cancel();
        self.task.stop();
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        other => format!("{other:?}"),
    }
}
