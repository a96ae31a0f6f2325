//! How a source task takes acknowledgements and commits its offsets, and what its connector learns of that.
//!
//! The producer of an exactly-once task (KIP-618) writes the source offsets into the transaction of the records, so both
//! become visible together (invariant 6). It takes over the task's transactional id before the task reads its offsets.
//! That fences earlier instances of the task.

use super::Runner;
use crate::{
    source_task::{
        boundary::PollPosition,
        commit::{commit, committed},
        cuts::{Cuts, PendingCut},
        producer,
    },
    store::{DeltaEncoder, DeltaForm, EncodedOffsets, base_owner},
    submitted_records::{Committable, SubmittedRecords},
    task::{BUS_RETRY, FailedRecord, Guarantee, Stage, TargetState, TaskFailure, TaskMetrics, Tolerance},
};
use levada_bus::{AckReport, BoxFuture, BusError, BusProducer, ProduceFailure, ProducerRecord, WriteRecord};
use levada_connector_api::{Checkpoint, ConnectorError, SourceOffset, SourcePartition, TransactionEnd};
use levada_env::{Instant, time};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The name of a commit in the task's health.
const COMMIT: &str = "offset commit";
/// The longest wait for acknowledgements before the loop checks for a pause or a due commit.
const BACKLOG_WAIT: Duration = Duration::from_millis(100);
/// The only key of a source partition that never has an offset.
const FENCE_KEY: &str = "levada_fence";

impl Runner {
    pub(super) fn checkpoint(&mut self, checkpoint: Checkpoint) {
        if self.cuts.as_mut().is_some_and(|cuts| cuts.cutter.checkpoint(&checkpoint)) {
            return;
        }
        self.submitted.checkpoint(checkpoint.partition, checkpoint.offset, checkpoint.reach);
        if !self.is_task_defined() {
            self.set_covered(true);
        }
    }

    fn acks(&mut self) -> AckReport {
        let mut report = self.producer.acks();
        if let Some(cuts) = &mut self.cuts {
            cuts.acknowledged(&self.spec.options, std::mem::take(&mut report.end_offsets));
        }
        report
    }

    pub(super) fn take_acks(&mut self) -> Result<(), TaskFailure> {
        loop {
            let AckReport { acknowledged, done, written, failures, metadata, .. } = self.acks();
            if let Some(outcomes) = &mut self.outcomes {
                outcomes.acknowledged(metadata);
            }
            self.settled += written;
            self.timer.count(written);
            TaskMetrics::add(&self.shared.metrics.source_record_write, written);
            // A stuck batch shows as a stall even while others move (invariant 11).
            if self.submitted.acknowledged(acknowledged, &done) {
                self.shared.progressed();
            }
            let Some(first) = failures.first() else { break };
            if self.transaction.is_some() {
                return Err(self.batch_failed(first));
            }
            // A batch whose loss is tolerated here appears as done in the producer's next report.
            failures.into_iter().map(|failure| self.batch_rejected(failure)).fold(Ok(()), Result::and)?;
        }
        self.shared.metrics.source_records_settled(self.settled, Instant::now());
        let active = self.appended.saturating_sub(self.settled);
        TaskMetrics::set(&self.shared.metrics.source_record_active_count, active);
        self.shared.set_in_flight_bytes(self.producer.bytes_in_flight());
        Ok(())
    }

    /// Handles a batch that the log rejected permanently. Skips the batch if errors are tolerated. In either case, the
    /// runner stops waiting for it.
    fn batch_rejected(&mut self, failure: ProduceFailure) -> Result<(), TaskFailure> {
        self.settled += failure.records as u64;
        let position = format!("topic {}, partition {}", failure.partition.topic, failure.partition.partition);
        let error = ConnectorError::data(format!("{} records were rejected by the broker", failure.records));
        let failed = FailedRecord { stage: Stage::KafkaProduce, class: "producer", position };
        let (shared, now) = (&self.shared, self.shared.runtime.clock.wall_ms());
        let error = error.caused_by(failure.error);
        self.spec.options.errors.give_up(&shared.id, &shared.metrics, failed, &error, now)?;
        self.producer.accept_failure(failure.first);
        Ok(())
    }

    /// Passes the offsets whose records are in the log to the task, if it requested acknowledgements.
    pub(super) fn notify_acknowledged(&mut self) {
        if self.context.wants_acks.load(Ordering::Acquire) && self.submitted.has_committable() {
            let offsets = self.submitted.committable();
            self.task.call("acknowledged", |task| task.acknowledged(&offsets));
        }
    }

    pub(super) fn commit_if_due(&mut self) -> Result<(), TaskFailure> {
        if self.submitted.has_committable()
            && (self.shared.is_commit_demanded.swap(false, std::sync::atomic::Ordering::Relaxed)
                || self.timer.is_due(Instant::now(), self.is_idle()))
        {
            self.commit()?;
        }
        Ok(())
    }

    pub(super) fn commit(&mut self) -> Result<(), TaskFailure> {
        self.report_records();
        let began = Instant::now();
        let result = commit(&self.shared, &self.spec, &mut self.submitted, &mut **self.task.lock());
        self.timer.committed(began, Instant::now());
        if result? {
            self.report_flush();
        }
        Ok(())
    }

    /// Waits, up to the flush timeout, until all sent records are acknowledged.
    pub(super) fn drain(&mut self) -> Result<(), TaskFailure> {
        self.producer.flush().map_err(|error| TaskFailure::bus("could not produce", &error))?;
        let deadline = Instant::now() + self.spec.options.times.offset_flush_timeout;
        loop {
            self.take_acks()?;
            if self.is_idle() || self.shared.owner.is_revoked() {
                return Ok(());
            }
            let progress = self.producer.progress();
            let waited = self.shared.block_on(async { time::timeout_at(deadline, progress).await });
            // A producer with nothing in flight returns at once, so the deadline must be checked explicitly.
            if waited.is_err() || Instant::now() >= deadline {
                tracing::warn!(
                    connector = %self.shared.id.connector, task = self.shared.id.task,
                    records = self.appended - self.settled, "not all records were acknowledged in time"
                );
                return Ok(());
            }
        }
    }

    /// Shuts down, also after a failure. The offsets of acknowledged records are still valid, and are committed.
    pub(super) fn finish(&mut self) -> Result<(), TaskFailure> {
        if self.transaction.is_some() {
            self.end_transaction()?;
            self.store_whole_offsets();
            return Ok(());
        }
        if self.shared.owner.is_revoked() {
            return Ok(());
        }
        let drained = self.drain();
        drained.and(self.commit())
    }

    /// Reports the records whose outcome is final.
    pub(super) fn report_records(&mut self) {
        let Some(outcomes) = &mut self.outcomes else { return };
        // The open transaction may still be aborted.
        let is_open = |opened: Option<Instant>| opened.is_some() || self.submitted.has_committable();
        if self.transaction.as_ref().is_some_and(|transaction| is_open(transaction.opened)) {
            return;
        }
        let records = outcomes.take();
        if !records.is_empty() {
            self.task.call("records_committed", |task| task.records_committed(&records));
        }
    }

    pub(super) fn report_flush(&mut self) {
        if self.outcomes.is_none() {
            return;
        }
        if let Err(error) = self.task.call("offsets_flushed", |task| task.offsets_flushed()) {
            let id = &self.shared.id;
            tracing::warn!(connector = %id.connector, task = id.task, %error, "the task's own commit failed");
        }
        self.last_flush = Instant::now();
    }

    /// As in Connect, a flush interval without offsets counts as a flush.
    pub(super) fn report_empty_flush(&mut self) {
        if self.outcomes.is_some()
            && self.last_flush.elapsed() >= self.spec.options.times.offset_flush_interval
            && !self.submitted.has_committable()
            && self.is_covered()
        {
            self.report_flush();
        }
    }

    /// Whether too many records are unreported to poll more. A transaction is limited by its boundary and its timeout instead.
    pub(super) fn has_backlog(&self) -> bool {
        self.transaction.is_none() && self.outcomes.as_ref().is_some_and(super::Outcomes::is_full)
    }

    pub(super) fn wait_for_backlog(&mut self) -> Result<(), TaskFailure> {
        self.producer.flush().map_err(|error| TaskFailure::bus("could not produce", &error))?;
        let progress = self.producer.progress();
        self.shared.wait_or_stop(async { time::timeout(BACKLOG_WAIT, progress).await.is_ok() });
        self.take_acks()?;
        self.report_records();
        self.commit_if_due()
    }
}

/// The transactions of an exactly-once task.
impl Runner {
    /// Whether the task may commit now. Always true without transactions.
    pub(super) fn is_covered(&self) -> bool {
        self.transaction.as_ref().is_none_or(|transaction| transaction.is_covered)
    }

    pub(super) fn set_covered(&mut self, is_covered: bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_covered = is_covered;
        }
    }

    pub(super) fn is_task_defined(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.is_task_defined)
    }

    /// Ends the transaction where the task has asked for it. After an abort its offsets are committed alone, so that the discarded
    /// records are not read again.
    pub(super) fn end_as_defined(&mut self, end: TransactionEnd) -> Result<(), TaskFailure> {
        let has_records = self.transaction.as_ref().is_some_and(|transaction| transaction.opened.is_some());
        if end.is_abort && has_records {
            // Wait for the batches in flight first. The abort would fail them, and that failure would look like a
            // rejection.
            self.drain()?;
            self.persist(|producer| producer.abort_transaction()).map_err(|error| self.transaction_failed(&error))?;
            self.producer.acks();
            self.settled = self.appended;
            if let Some(outcomes) = &mut self.outcomes {
                outcomes.aborted();
                self.producer.track_metadata();
            }
        }
        self.set_covered(true);
        if self.submitted.has_committable() || (has_records && !end.is_abort) {
            return self.commit_transaction();
        }
        if let Some(transaction) = self.transaction.as_mut().filter(|_| has_records) {
            transaction.committed(Instant::now());
        }
        Ok(())
    }

    /// Whether a transaction ends at this position.
    pub(super) fn is_boundary(&self, position: PollPosition) -> bool {
        let due = self.transaction.as_ref().filter(|transaction| transaction.is_due(position, Instant::now()));
        let has_offsets = self.submitted.has_committable();
        due.is_some_and(|transaction| {
            self.cuts.as_ref().map_or(has_offsets, |cuts| cuts.wants_commit(has_offsets, transaction.opened))
        })
    }

    pub(super) fn commit_at(&mut self, position: PollPosition) -> Result<(), TaskFailure> {
        if self.is_boundary(position) { self.commit_transaction() } else { Ok(()) }
    }

    /// As [`Self::commit_at`], and also commits a transaction that has waited too long for a checkpoint.
    pub(super) fn commit_after_poll(&mut self, position: PollPosition) -> Result<(), TaskFailure> {
        let is_pausing = self.shared.target() == TargetState::Paused;
        if !self.transaction.as_ref().is_some_and(|transaction| transaction.is_overdue(is_pausing, Instant::now())) {
            return self.commit_at(position);
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                connector = %self.shared.id.connector, task = self.shared.id.task,
                "the source reports no offset in time, so the task commits records without one; a restart before the next \
                 offset sends them again. To wait instead, set exactly.once.support=required and raise \
                 producer.override.transaction.timeout.ms"
            );
        }
        self.commit_transaction()
    }

    /// Reacquires the transactional id after a long idle time, because the broker expires an unused id and then rejects
    /// its producer. Returns false if the task is asked to stop first.
    pub(super) fn renew_transactional_id(&mut self) -> Result<bool, TaskFailure> {
        let Some(transaction) = &self.transaction else { return Ok(true) };
        let is_due = transaction.since.elapsed() >= self.spec.options.times.transactional_id_expiration / 2;
        if is_due && self.is_between_commits() { self.replace_producer() } else { Ok(true) }
    }

    /// Forgets the topics that the worker is about to delete, so that a table which returns creates its topic and registers
    /// its schemas again. Returns false if the task is asked to stop first.
    pub(super) fn release_topics(&mut self) -> Result<bool, TaskFailure> {
        let is_requested = self.fence.as_ref().is_some_and(|fence| fence.has_release_request());
        if !is_requested || !self.is_idle() || !self.is_between_commits() {
            return Ok(true);
        }
        if !self.replace_producer()? {
            return Ok(false);
        }

        let topics = self.fence.as_ref().map(|fence| fence.release()).unwrap_or_default();
        self.sender.forget_topics(&self.spec, &topics);
        Ok(true)
    }

    fn is_between_commits(&self) -> bool {
        let is_open = self.transaction.as_ref().is_some_and(|transaction| transaction.opened.is_some());
        !is_open && !self.submitted.has_committable()
    }

    fn replace_producer(&mut self) -> Result<bool, TaskFailure> {
        let Some(renewed) = producer::open(&self.shared, &self.spec)? else { return Ok(false) };
        // The new producer numbers its records from 0.
        (self.producer, self.submitted) = (renewed, SubmittedRecords::default());
        self.transaction.iter_mut().for_each(|transaction| transaction.since = Instant::now());
        self.cuts.iter_mut().for_each(|cuts| cuts.has_topic = false);
        if self.outcomes.is_some() {
            self.producer.track_metadata();
        }
        Ok(true)
    }

    /// Commits the transaction if its offsets cover its records, and aborts it otherwise.
    pub(super) fn end_transaction(&mut self) -> Result<(), TaskFailure> {
        self.cuts.iter_mut().for_each(Cuts::hurry);

        if !self.is_covered() || self.shared.owner.is_revoked() {
            self.abort_transaction();
        } else if self.submitted.has_committable() || self.owes_cut() {
            self.commit_transaction()?;
        }
        Ok(())
    }

    /// Commits the transaction. A failure ends the task: its source has already moved past the records, and only a new
    /// task reads them again.
    fn commit_transaction(&mut self) -> Result<(), TaskFailure> {
        let cut = self.take_cut().inspect_err(|_| self.set_covered(false))?;
        let offsets = self.submitted.take();
        let encoded = self.encode(&offsets);

        let needs_fence = encoded.offsets.is_empty() && cut.as_ref().is_some_and(PendingCut::needs_fence);
        let fenced = if needs_fence { self.append_fence() } else { Ok(()) };
        if let Err(error) = fenced.and_then(|()| self.write_and_commit(&encoded)) {
            self.is_commit_in_doubt = true;
            self.deltas = DeltaEncoder::default();
            TaskMetrics::add(&self.shared.metrics.offset_commit_failure, 1);
            // The commit's own error would not name the partition of a rejected batch.
            return Err(match self.producer.acks().failures.first() {
                Some(first) => self.batch_failed(first),
                None => self.transaction_failed(&error),
            });
        }
        // Take only the metadata from the producer's report, because its counts include the offset records.
        let metadata = self.acks().metadata;
        TaskMetrics::add(&self.shared.metrics.source_record_write, self.appended - self.settled);
        self.settled = self.appended;
        if let Some(transaction) = &mut self.transaction {
            transaction.committed(Instant::now());
            let is_exact = !transaction.is_ahead_of_offsets;
            self.shared.set_guarantee(if is_exact { Guarantee::ExactlyOnce } else { Guarantee::AtLeastOnce });
        }
        if let Some(outcomes) = &mut self.outcomes {
            outcomes.acknowledged(metadata);
        }
        self.report_records();
        if offsets.is_empty() {
            self.shared.call_succeeded(COMMIT);
        } else {
            committed(&self.shared, &offsets, &mut **self.task.lock());
        }
        self.report_flush();

        if let Some((cuts, cut)) = self.cuts.as_mut().zip(cut) {
            cuts.write(&self.shared, &self.spec.options, cut);
        }
        self.take_acks()
    }

    pub(super) fn owes_cut(&self) -> bool {
        self.cuts.as_ref().is_some_and(Cuts::is_owed)
    }

    /// Takes the cut of a transaction that ends between two of the source's.
    fn take_cut(&mut self) -> Result<Option<PendingCut>, TaskFailure> {
        if !self.cuts.as_ref().is_some_and(|cuts| cuts.cutter.is_between() && cuts.may_cut()) {
            return Ok(None);
        }
        self.drain()?;
        match (self.is_idle(), &mut self.cuts) {
            (true, Some(cuts)) => cuts.take(&self.shared, &self.spec, &mut *self.producer),
            _ => Ok(None),
        }
    }

    /// Appends a tombstone that deletes no offset. An empty transaction would be committed without a request, and so also by a
    /// task that has been replaced (invariant 8).
    fn append_fence(&mut self) -> levada_bus::Result<()> {
        let connector = self.shared.id.connector.clone();
        let partition = SourcePartition::from_iter([(FENCE_KEY.to_owned(), true.into())]);

        let (topic, mut records) = self.offset_records(&connector, &[(Arc::new(partition), SourceOffset::new())])?;
        for record in &mut records {
            record.value = None;
        }
        self.append_records(&topic, &records)
    }

    /// The stored form of a commit's offsets. Only a preset uses deltas, because Kafka Connect may take over any other source.
    fn encode(&mut self, offsets: &[Committable]) -> EncodedOffsets {
        if self.spec.options.preset.is_some() {
            let has_older_workers = self.shared.runtime.knowledge.has_older_workers();
            return self.deltas.encode(offsets, if has_older_workers { DeltaForm::Named } else { DeltaForm::Packed });
        }

        let mut whole = self.deltas.take_whole();
        whole.retain(|(partition, _)| offsets.iter().all(|(newer, _)| newer != partition));
        whole.extend_from_slice(offsets);
        EncodedOffsets { offsets: whole, bases: Vec::new() }
    }

    /// Replaces the deltas among the committed offsets after the last transaction, so that Kafka Connect can resume.
    pub(super) fn store_whole_offsets(&mut self) {
        let offsets = self.deltas.take_whole();
        if offsets.is_empty() || self.shared.owner.is_revoked() {
            return;
        }

        if let Err(error) = self.write_and_commit(&EncodedOffsets { offsets, bases: Vec::new() }) {
            let id = &self.shared.id;
            tracing::warn!(connector = %id.connector, task = id.task, %error, "the last offset stays stored as a delta");
        }
    }

    fn write_and_commit(&mut self, encoded: &EncodedOffsets) -> levada_bus::Result<()> {
        let connector = self.shared.id.connector.clone();
        self.append_offsets(&connector, &encoded.offsets)?;
        if !encoded.bases.is_empty() {
            self.append_offsets(&base_owner(&connector), &encoded.bases)?;
        }

        self.persist(|producer| producer.commit_transaction())
    }

    fn append_offsets(&mut self, connector: &str, offsets: &[Committable]) -> levada_bus::Result<()> {
        let (topic, records) = self.offset_records(connector, offsets)?;
        self.append_records(&topic, &records)
    }

    /// The records that store offsets, and their topic, which the producer has loaded.
    fn offset_records(
        &mut self,
        connector: &str,
        offsets: &[Committable],
    ) -> levada_bus::Result<(Arc<str>, Vec<WriteRecord>)> {
        let store = self.spec.offsets.clone();
        self.persist(|producer| {
            let (store, connector, offsets) = (store.clone(), connector.to_owned(), offsets.to_vec());
            Box::pin(async move {
                let (topic, records) = store.records(&connector, &offsets).await?;
                producer.load_topic(&topic, false).await?;
                Ok((topic, records))
            })
        })
    }

    fn append_records(&mut self, topic: &Arc<str>, records: &[WriteRecord]) -> levada_bus::Result<()> {
        for record in records {
            self.producer.append(ProducerRecord {
                topic,
                partition: record.partition,
                key: Some(&record.key),
                value: record.value.as_deref(),
                timestamp: None,
                headers: &[],
            })?;
        }
        Ok(())
    }

    /// Repeats a step of the commit while its error is retriable and the task is not asked to stop.
    fn persist<T: Send>(
        &mut self,
        step: impl Fn(&mut dyn BusProducer) -> BoxFuture<'_, levada_bus::Result<T>>,
    ) -> levada_bus::Result<T> {
        loop {
            match self.within_flush_timeout(&step) {
                Err(error) if error.is_retriable() && !self.shared.stopping() => {
                    let id = &self.shared.id;
                    self.shared.call_failed(COMMIT, &error.to_string());
                    if self.shared.take_log_turn(COMMIT) {
                        tracing::warn!(connector = %id.connector, task = id.task, %error, "the commit of a transaction is retried");
                    }
                    self.shared.wait_stop(BUS_RETRY);
                }
                result => return result,
            }
        }
    }

    fn within_flush_timeout<T: Send>(
        &mut self,
        step: impl Fn(&mut dyn BusProducer) -> BoxFuture<'_, levada_bus::Result<T>>,
    ) -> levada_bus::Result<T> {
        let (after, step) = (self.spec.options.times.offset_flush_timeout, step(&mut *self.producer));
        let done = self.shared.block_on(async { time::timeout(after, step).await });
        done.unwrap_or_else(|_| Err(BusError::Timeout { action: "the end of the transaction".to_owned(), after }))
    }

    /// If the abort fails, the next instance of the task or the timeout ends the transaction.
    fn abort_transaction(&mut self) {
        if let Err(error) = self.within_flush_timeout(|producer| producer.abort_transaction()) {
            // A further commit would include its records.
            self.deltas = DeltaEncoder::default();
            let id = &self.shared.id;
            tracing::warn!(connector = %id.connector, task = id.task, %error, "the transaction could not be aborted");
        }
    }

    /// Like [`Self::transaction_failed`], for a rejected batch. Unless errors are tolerated, the batch is counted and
    /// reported in the same way as without transactions.
    pub(super) fn batch_failed(&mut self, failure: &ProduceFailure) -> TaskFailure {
        let general = self.transaction_failed(&failure.error);
        if matches!(failure.error, BusError::Rejected { .. }) && self.spec.options.errors.tolerance == Tolerance::None {
            return self.batch_rejected(failure.clone()).err().unwrap_or(general);
        }
        general
    }

    /// Rules out a commit, and returns the failure that ends the task.
    fn transaction_failed(&mut self, error: &BusError) -> TaskFailure {
        self.set_covered(false);
        if matches!(error, BusError::Fenced { .. }) {
            // This is retriable: a worker restarts only tasks that it still owns, and a new instance resumes from the
            // committed offsets.
            let id = self.spec.options.producer.transactional_id.as_deref().unwrap_or_default();
            let text = format!(
                "the transaction timed out, or another producer has taken the task's transactional id {id} ({error}); if this \
                 repeats, raise producer.override.transaction.timeout.ms"
            );
            // The connector's owner may fence a previous generation before its tasks have stopped. A task that is
            // stopping therefore counts as cancelled, not failed.
            let cancelled = self.shared.stopping();
            return TaskFailure { cancelled, ..TaskFailure::call("commit", &ConnectorError::retriable(text)) };
        }
        let mut failure = TaskFailure::bus("could not commit the transaction", error);
        failure.cancelled |= error.is_retriable() && self.shared.stopping();
        failure
    }
}
