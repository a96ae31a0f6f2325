//! The operations of a [`PartitionLog`] that may wait: each runs one of its components on the right disk thread.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use levada_env::IoClass;
use levada_kafka_wire::records::BatchHeader;
use uuid::Uuid;

use super::PartitionLog;
use crate::aborted::AbortedTransaction;
use crate::append_request::{AppendInfo, AppendPermit, AppendRequest, FrameReservation};
use crate::contents::write_losses;
use crate::error::LogError;
use crate::losses::{Loss, LossKind};
use crate::partition_log::components::Components;
use crate::producer_state::KnownProducer;
use crate::read::{LogRead, ReadData, ReadLimits};
use crate::salvage::salvage;
use crate::timestamps::TimestampOffset;
use crate::validate::{ValidatedBatches, ValidationError, ValidationRules};

impl PartitionLog {
    /// Validates batches without blocking the runtime. The outer error is about the log, and the inner one about the
    /// batches.
    pub async fn validate(
        &self,
        bytes: Bytes,
        rules: &ValidationRules<'_>,
    ) -> Result<Result<ValidatedBatches, ValidationError>, LogError> {
        self.parts.validator.validate(bytes, rules).await
    }

    /// Reserves `bytes` in the log directory's append queue. Waits while the queue is full, which is how a slow disk
    /// applies backpressure. Internal topics have their own share.
    pub async fn reserve(&self, bytes: usize) -> Result<AppendPermit, LogError> {
        self.reserve_in(&mut FrameReservation::default(), bytes).await
    }

    /// Like [`Self::reserve`], for a batch of `bytes` in the buffer of `frame`.
    pub async fn reserve_in(&self, frame: &mut FrameReservation, bytes: usize) -> Result<AppendPermit, LogError> {
        frame.reserve(&self.parts.context, bytes).await
    }

    /// Queues the batches immediately. The future resolves when they are written and readable; dropping it does not
    /// cancel the append. The appends of one caller keep their order.
    pub fn append(
        &self,
        request: AppendRequest,
        permit: AppendPermit,
    ) -> impl Future<Output = Result<AppendInfo, LogError>> + Send + use<> {
        self.parts.appends.append(request, permit)
    }

    /// The aborted transactions that overlap `start..end`, ordered by the offsets of their markers.
    pub async fn aborted_transactions(&self, start: i64, end: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        match self.parts.segments.aborted_in_memory(start, end) {
            Some(found) => Ok(found),
            // Some indexes are not in memory.
            None => self.run(IoClass::Read, move |parts| parts.segments.aborted_on_disk(start, end)).await?,
        }
    }

    /// Waits until every record below `end_offset` is durable under the topic's policy. Fails if the log is closed, is
    /// truncated below `end_offset`, or its directory goes offline.
    pub async fn wait_durable(&self, end_offset: i64) -> Result<(), LogError> {
        self.parts.syncer.wait_durable(end_offset).await
    }

    /// Syncs everything written so far, under either policy.
    pub async fn flush(&self) -> Result<(), LogError> {
        // Later appends must not prolong the wait, and a truncation shortens it.
        let end = self.log_end_offset();
        while self.parts.syncer.flushed() < end.min(self.log_end_offset()) {
            self.run(IoClass::Sync, |parts| parts.syncer.sync_once()).await??;
        }
        Ok(())
    }

    /// The producers that the partition knows.
    pub async fn producers(&self) -> Result<Vec<KnownProducer>, LogError> {
        self.run(IoClass::Maintenance, |parts| parts.writer.known_producers()).await
    }

    /// Rejects the queued batches that would begin a transaction of the producer, and then returns whether one of this
    /// `epoch` has begun. Unlike [`Self::has_transaction`], it misses no batch that is being written.
    pub async fn seal_transaction(&self, producer_id: i64, epoch: i16) -> Result<bool, LogError> {
        let seal = move |parts: &Components| {
            let _writer = parts.writer.lock();
            parts.transactions.guards.void(producer_id);
            parts.transactions.is_open(producer_id, epoch)
        };
        self.run(IoClass::Append { lane: self.log_dir().lane }, seal).await
    }

    /// Reports the transaction that `producer` has or had open, if any, because its outcome is uncertain (invariant 6).
    pub async fn report_transaction(&self, kind: LossKind, producer: KnownProducer) -> Result<(), LogError> {
        let Some(from) = producer.transaction_start else { return Ok(()) };
        let (partition, path, to) = (self.topic_partition().clone(), self.dir().to_path_buf(), self.log_end_offset());
        let cause = format!("the log had no marker for producer {} in epoch {}", producer.id, producer.epoch);
        self.parts.context.dir.losses().report(Loss { partition, kind, from, to, path, cause });
        self.run(IoClass::Maintenance, |parts| write_losses(&*parts.context.env.disk, &parts.context.dir)).await
    }

    /// Reads whole batches from the one that holds `start_offset` on.
    pub async fn read(&self, start_offset: i64, limits: ReadLimits) -> Result<LogRead, LogError> {
        if let Some(read) = self.parts.reader.read_cached(start_offset, limits)? {
            return Ok(read);
        }
        self.read_from_files(start_offset, limits).await
    }

    /// Like [`Self::read`], but only from the segment files, so the result holds no record data in memory.
    pub async fn read_from_files(&self, start_offset: i64, limits: ReadLimits) -> Result<LogRead, LogError> {
        if self.parts.context.is_closed() {
            return Err(LogError::Closed);
        }
        self.run(IoClass::Read, move |parts| parts.reader.read_files(start_offset, limits)).await?
    }

    /// Brings data that is on disk into pooled memory.
    pub async fn materialise(&self, data: ReadData) -> Result<Vec<Bytes>, LogError> {
        match data {
            ReadData::Slices(slices) => Ok(slices),
            ReadData::File(range) if range.len == 0 => Ok(Vec::new()),
            ReadData::File(range) => self.run(IoClass::Read, move |parts| parts.reader.read_range(&range)).await?,
        }
    }

    /// The first record with at least `timestamp`, below offset `end`.
    pub async fn offset_for_timestamp(&self, timestamp: i64, end: i64) -> Result<Option<TimestampOffset>, LogError> {
        self.parts.timestamps.offset_for_timestamp(timestamp, end).await
    }

    /// The first record with the largest timestamp, below offset `end`.
    pub async fn max_timestamp(&self, end: i64) -> Result<Option<TimestampOffset>, LogError> {
        self.parts.timestamps.max_timestamp(end).await
    }

    /// Checks about `max_bytes` of batches from `offset` on against their checksums, and reports damage as a read does. Returns where
    /// to continue and the bytes checked; `None` at the end of the log.
    pub async fn scrub(&self, offset: i64, max_bytes: u64) -> Result<Option<(i64, u64)>, LogError> {
        self.run(IoClass::Read, move |parts| parts.scrubber.scrub(offset, max_bytes)).await?
    }

    /// The batches for which a leader has sent this loss marker, if a directory that this replica has set aside has them.
    pub async fn salvage(&self, marker: BatchHeader) -> Result<Option<Bytes>, LogError> {
        self.run(IoClass::Read, move |parts| salvage(&parts.context, &marker).map(Bytes::from)).await
    }

    /// Durably copies the batches from the one that holds `offset` on. Returns their directory, or `None` if there is no such batch.
    /// The caller must keep the log from being appended to or truncated meanwhile.
    pub async fn copy_tail_aside(&self, offset: i64) -> Result<Option<PathBuf>, LogError> {
        if offset.max(self.local_start_offset()) >= self.log_end_offset() {
            return Ok(None);
        }
        self.run(IoClass::Maintenance, move |parts| parts.tail_copier.copy_aside(offset)).await?
    }

    /// Removes every record from `offset` on, including the whole batch that holds it. Returns the new log end offset.
    /// Only followers truncate.
    pub async fn truncate_to(&self, offset: i64) -> Result<i64, LogError> {
        let lane = self.log_dir().lane;
        self.run(IoClass::Append { lane }, move |parts| parts.truncator.truncate_to(offset)).await?
    }

    /// Empties the log and restarts it at `offset`, for a follower that is behind its leader's log start offset.
    pub async fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), LogError> {
        let lane = self.log_dir().lane;
        self.run(IoClass::Append { lane }, move |parts| parts.truncator.truncate_fully(offset)).await?
    }

    /// Makes the records below `offset` unreadable, and runs retention to delete their segments. -1 means the high
    /// watermark. Returns the new log start offset once it is checkpointed.
    pub async fn delete_records_before(&self, offset: i64) -> Result<i64, LogError> {
        self.parts.retention.advance_start(offset)?;
        self.run(IoClass::Maintenance, |parts| parts.retention.delete_below_start()).await??;
        Ok(self.log_start_offset())
    }

    #[cfg(test)]
    /// Runs retention now. Returns the number of segments removed.
    pub(crate) async fn enforce_retention(&self) -> Result<usize, LogError> {
        self.run(IoClass::Maintenance, |parts| parts.retention.delete_old_segments()).await?
    }

    #[cfg(test)]
    /// Compacts now if anything is dirty, whatever the dirty ratio. Returns the number of segments rewritten.
    pub(crate) async fn compact(&self) -> Result<usize, LogError> {
        let clean = |parts: &Components| parts.cleaner.clean(0.0, parts.context.log_dir.cleaning.keys);
        self.run(IoClass::Maintenance, clean).await?.map(|cleaned| cleaned.segments)
    }

    /// Durably sets the topic id of a log whose `partition.metadata` was lost or damaged. A known id is not changed.
    pub async fn adopt_topic_id(&self, topic_id: Uuid) -> Result<(), LogError> {
        if self.topic_id().is_some() {
            return Ok(());
        }
        let write = move |parts: &Components| {
            let _writer = parts.writer.lock();
            parts.context.write_topic_id(topic_id)
        };
        self.run(IoClass::Maintenance, write).await?
    }

    /// Waits for an earlier leader's write in progress, and drops the leader epochs without records, which a follower
    /// must not send. Returns the log end offset. Fails if a leader epoch later than `epoch` has begun.
    pub async fn settle(&self, epoch: i32) -> Result<i64, LogError> {
        let lane = self.log_dir().lane;
        let settle = move |parts: &Components| {
            let _writer = parts.writer.lock();
            parts.epochs.settle(epoch, &parts.offsets)
        };
        self.run(IoClass::Append { lane }, settle).await?
    }

    /// Runs `work` on the disk threads of `class`.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        class: IoClass,
        work: impl FnOnce(&Components) -> T + Send + 'static,
    ) -> Result<T, LogError> {
        let parts = Arc::clone(&self.parts);
        self.parts.context.run(class, move || work(&parts)).await
    }
}
