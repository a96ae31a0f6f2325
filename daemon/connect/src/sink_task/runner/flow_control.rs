//! What a sink task asks of its runner: seeks, paused partitions and empty puts.

use super::{Batch, Runner};
use crate::{
    sink_task::requests::Changes,
    task::{MIN_RETRY_DELAY, TaskFailure},
};
use levada_connector_api::{ErrorKind, SinkRecord, TopicPartition};
use levada_env::Instant;
use std::time::Duration;

/// The schedule of a task that wants empty puts.
pub(super) struct IdlePuts {
    interval: Duration,
    due: Instant,
}

impl IdlePuts {
    pub(super) fn new(interval: Duration) -> Self {
        let interval = interval.clamp(MIN_RETRY_DELAY, Duration::from_secs(24 * 3600));
        Self { interval, due: Instant::now() + interval }
    }

    pub(super) fn postpone(&mut self) {
        self.due = Instant::now() + self.interval;
    }

    pub(super) fn remaining(&self) -> Duration {
        self.due.saturating_duration_since(Instant::now())
    }
}

impl Batch {
    /// Moves a partition's records into a batch of their own.
    fn split_off(&mut self, partition: &TopicPartition) -> Option<Self> {
        let ends: Vec<_> = self.ends.extract_if(.., |(known, _)| known == partition).collect();
        if ends.is_empty() {
            return None;
        }
        let records: Vec<_> = self
            .records
            .to_mut()
            .extract_if(.., |record| {
                record.partition == partition.partition && *record.original_topic() == partition.topic
            })
            .collect();
        let read = self.read.min(records.len() as u64);
        self.read -= read;
        Some(Self { records: records.into(), ends, read, attempts: 0, spent: Duration::ZERO })
    }

    /// Moves the records beyond `limit` into a batch of their own. A batch that is being retried stays whole.
    pub(super) fn split_after(&mut self, limit: usize) -> Option<Self> {
        if self.records.len() <= limit || self.attempts > 0 {
            return None;
        }
        let records = self.records.to_mut().split_off(limit);
        // Records are in the order of `ends`, so the first one that moves decides which partitions are unfinished.
        let first: &SinkRecord = records.first()?;
        let partition = TopicPartition { topic: first.original_topic().clone(), partition: first.partition };
        let unfinished = self.ends.iter().position(|(known, _)| *known == partition).unwrap_or(0);
        let ends = self.ends.split_off(unfinished);
        self.ends.push((partition, first.offset));
        let read = self.read.min(records.len() as u64);
        self.read -= read;
        Some(Self { records: records.into(), ends, read, attempts: 0, spent: Duration::ZERO })
    }
}

impl Runner {
    /// Applies the task's seeks and pauses to the consumer and to batches that were already fetched. The requests are
    /// deferred in two cases: during a put, because its completion still advances the consumed offsets, and while a
    /// fetch has not yet been added to the batches.
    pub(super) fn apply_requests(&mut self) -> Result<(), TaskFailure> {
        if self.task.is_pending() || self.polled.is_some() {
            return Ok(());
        }
        let Some(Changes { seeks, paused }) = self.context.take_changes() else { return Ok(()) };
        for (partition, offset) in seeks {
            self.seek(&partition, offset)?;
        }
        for partition in self.offsets.partitions() {
            self.consumer.set_partition_paused(&partition, paused.contains(&partition));
        }
        let is_resumed = |batch: &mut Batch| batch.ends.iter().all(|(partition, _)| !paused.contains(partition));
        self.waiting.extend(self.held.extract_if(.., is_resumed));
        for batch in self.waiting.iter_mut().filter(|batch| batch.attempts == 0) {
            self.held.extend(paused.iter().filter_map(|partition| batch.split_off(partition)));
        }
        Ok(())
    }

    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: i64) -> Result<(), TaskFailure> {
        tracing::info!(
            connector = %self.shared.id.connector, task = self.shared.id.task, topic = %partition.topic,
            partition = partition.partition, offset, "seeking to the offset that the task requested"
        );
        // Also remove the records from a batch that is being retried. Its success would advance the consumed offset
        // past records that must be redelivered.
        for batch in self.waiting.iter_mut().chain(&mut self.held) {
            batch.split_off(partition);
        }
        let is_owned = self.offsets.seek(partition, offset);
        match self.consumer.seek(partition, offset) {
            Err(error) if !is_owned => {
                Err(TaskFailure::bus("could not seek to the offset that the task requested", &error))
            }
            // The consumer releases a partition just before the task does, so the seek can fail. The last commit then
            // records the new offset instead.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Makes an empty put if one is due.
    pub(super) fn put_if_idle(&mut self) -> Result<(), TaskFailure> {
        let is_busy = self.paused || !self.waiting.is_empty() || self.task.is_pending() || self.shared.stopping();
        let Some(idle) = self.idle_puts.as_mut().filter(|idle| !is_busy && idle.remaining().is_zero()) else {
            return Ok(());
        };
        let result = self.task.call("put", |task| task.put(&[]));
        idle.postpone();
        match result {
            Ok(()) => self.shared.call_succeeded("put"),
            Err(error) if error.kind == ErrorKind::Retriable => {
                let id = &self.shared.id;
                tracing::warn!(connector = %id.connector, task = id.task, %error, "put failed; retrying");
                self.shared.call_failed("put", &error.to_string());
            }
            Err(error) => return Err(TaskFailure::put(&error)),
        }
        Ok(())
    }
}
