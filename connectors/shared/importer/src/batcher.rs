//! Fills a poll from several small files, so that they share a transaction and its syncs.
//!
//! A source works in steps, each of which concerns one file and returns at most a full [`Batch`]. The batcher joins the
//! results, and never divides one. A file that fits into a batch is therefore committed as a whole.

use levada_connector_api::{
    Checkpoint, Result, SourceTaskContext,
    packed::{PackedBatch, PolledRecord},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The most steps whose results are joined. Each has checkpoints, which [`Batch::MAX_BYTES`] does not count (invariant 9).
const MAX_JOINED_STEPS: usize = 256;

/// How long a step may work on a file. Even a poll that must not wait has this time for the files that are there, because
/// the worker takes an empty poll for an idle source, and commits.
const STEP_TIME: Duration = Duration::from_millis(50);

/// Records with their checkpoints and their size.
#[derive(Default)]
pub struct Batch {
    /// The records in order.
    pub records: Vec<PolledRecord>,
    /// The checkpoints, ordered by `after`.
    pub checkpoints: Vec<Checkpoint>,
    /// The memory of the records that were read for it.
    pub bytes: usize,
}

impl Batch {
    /// The memory of records after which a batch ends (invariant 9).
    pub const MAX_BYTES: usize = 8 * 1024 * 1024;

    /// A batch without records.
    pub fn of_checkpoints(checkpoints: Vec<Checkpoint>) -> Self {
        Self { checkpoints, ..Self::default() }
    }

    /// Whether another record may be added.
    pub fn has_room(&self, max_records: usize) -> bool {
        self.records.len() < max_records && self.bytes < Self::MAX_BYTES
    }

    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.checkpoints.is_empty()
    }

    fn has_room_for(&self, next: &Self, max_records: usize) -> bool {
        self.records.is_empty()
            || (self.records.len() + next.records.len() <= max_records && self.bytes + next.bytes <= Self::MAX_BYTES)
    }

    fn append(&mut self, mut next: Self) {
        let before = self.records.len();
        for checkpoint in &mut next.checkpoints {
            checkpoint.after += before;
        }
        self.checkpoints.append(&mut next.checkpoints);
        self.bytes += next.bytes;

        // The batches of a large file are not copied.
        if before == 0 {
            self.records = next.records;
        } else {
            self.records.append(&mut next.records);
        }
    }
}

/// A task that reads files one after another.
pub trait FileSteps {
    /// Works on the current or the next file until about `deadline`, or looks for files if it has none. It does not sleep.
    fn step(&mut self, deadline: Instant) -> Result<Batch>;

    /// Whether the next step has work without looking for files.
    fn has_work(&self) -> bool;

    /// How long a task without work sleeps before its next step.
    fn idle_time(&self) -> Duration;
}

/// Makes the polls of one task from its steps.
pub struct Batcher {
    context: Arc<dyn SourceTaskContext>,
    max_records: usize,
    max_joined_steps: usize,
    /// The result with which the next poll begins: a batch that did not fit, or an error that followed other files.
    deferred: Option<Result<Batch>>,
}

impl Batcher {
    /// A poll returns at most `max_records`, which no step may exceed.
    pub fn new(context: Arc<dyn SourceTaskContext>, max_records: usize) -> Self {
        Self { context, max_records, max_joined_steps: MAX_JOINED_STEPS, deferred: None }
    }

    /// Has each poll end with its first file, so that a preview reads no more files than it shows.
    #[must_use]
    pub fn without_joining(self) -> Self {
        Self { max_joined_steps: 1, ..self }
    }

    /// Returns the records of the files that are there. It sleeps only while it has nothing to return.
    pub fn poll(&mut self, task: &mut impl FileSteps, max_wait: Duration) -> Result<PackedBatch> {
        let began = Instant::now();
        let work_end = began + max_wait.max(STEP_TIME);
        let mut batch = Batch::default();
        let mut joined_steps = 0;

        while !self.context.cancelled() {
            let step_end = work_end.min(Instant::now() + STEP_TIME);
            match self.deferred.take().unwrap_or_else(|| task.step(step_end)) {
                Ok(next) if batch.has_room_for(&next, self.max_records) => {
                    joined_steps += usize::from(!next.is_empty());
                    batch.append(next);
                }
                Err(error) if batch.is_empty() => return Err(error),
                result => {
                    self.deferred = Some(result);
                    break;
                }
            }

            let now = Instant::now();
            if !batch.has_room(self.max_records) || joined_steps >= self.max_joined_steps || now >= work_end {
                break;
            }

            // Records wait neither for a search for more files, nor for a file that takes long.
            if !batch.is_empty() && (!task.has_work() || now >= step_end) {
                break;
            }
            if !task.has_work() && !self.sleep(task.idle_time(), began + max_wait) {
                break;
            }
        }
        Ok(PackedBatch { records: batch.records, checkpoints: batch.checkpoints })
    }

    /// Sleeps for `duration`, but not beyond `end`. Returns whether time remains.
    fn sleep(&self, duration: Duration, end: Instant) -> bool {
        let duration = duration.min(end.saturating_duration_since(Instant::now()));
        let must_stop = !duration.is_zero() && self.context.wait(duration);
        !must_stop && Instant::now() < end
    }
}
