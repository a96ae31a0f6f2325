//! How an exactly-once source task commits and aborts (KIP-618).
//!
//! The task's producer writes the source offsets into the transaction of the records, so both become visible together (invariant 6). The
//! producer takes over the task's transactional id before the task reads its offsets. That fences earlier instances of the task.

use super::Runner;
use crate::connect::{
    bus::{self, BoxFuture, BusError, BusProducer, ProducerRecord},
    source_task::{boundary::Place, commit::committed},
    submitted_records::Committable,
    task::{BUS_RETRY, TaskFailure, TaskMetrics},
};
use levada_connector_api::ConnectorError;
use levada_env::{Instant, time};

/// The name of a commit in the task's health.
const COMMIT: &str = "offset commit";

impl Runner<'_> {
    /// Whether the task may commit now. Always true without transactions.
    pub(super) fn is_covered(&self) -> bool {
        self.transaction.as_ref().is_none_or(|transaction| transaction.is_covered)
    }

    pub(super) fn set_covered(&mut self, is_covered: bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_covered = is_covered;
        }
    }

    /// Whether there is a transaction that ends at this place.
    pub(super) fn is_boundary(&self, place: Place) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.is_due(place, Instant::now()))
            && self.submitted.has_committable()
    }

    pub(super) fn commit_at(&mut self, place: Place) -> Result<(), TaskFailure> {
        if self.is_boundary(place) { self.commit_transaction() } else { Ok(()) }
    }

    /// Commits the transaction if its offsets cover its records, and aborts it otherwise.
    pub(super) fn end_transaction(&mut self) -> Result<(), TaskFailure> {
        if !self.is_covered() || self.shared.owner.is_revoked() {
            self.abort_transaction();
        } else if self.submitted.has_committable() {
            self.commit_transaction()?;
        }
        Ok(())
    }

    /// A failure ends the task: its source has moved past the records, and only a new task reads them again.
    fn commit_transaction(&mut self) -> Result<(), TaskFailure> {
        let offsets = self.submitted.take();
        if let Err(error) = self.write_and_commit(&offsets) {
            TaskMetrics::add(&self.shared.metrics.offset_commit_failure, 1);
            return Err(self.transaction_failed(&error));
        }
        // The producer's report would count the offsets as records.
        self.producer.acks();
        TaskMetrics::add(&self.shared.metrics.source_record_write, self.appended - self.settled);
        self.settled = self.appended;
        if let Some(transaction) = &mut self.transaction {
            transaction.since = Instant::now();
        }
        committed(self.shared, &offsets, &mut *self.task);
        self.take_acks()
    }

    fn write_and_commit(&mut self, offsets: &[Committable]) -> bus::Result<()> {
        self.producer.flush()?;
        let (store, connector) = (self.spec.offsets.clone(), self.shared.id.connector.clone());
        let (topic, records) = self.persist(|producer| {
            let (store, connector, offsets) = (store.clone(), connector.clone(), offsets.to_vec());
            Box::pin(async move {
                let (topic, records) = store.records(&connector, &offsets).await?;
                producer.load_topic(&topic, false).await?;
                Ok((topic, records))
            })
        })?;
        for record in &records {
            self.producer.append(ProducerRecord {
                topic: &topic,
                partition: record.partition,
                key: Some(&record.key),
                value: record.value.as_deref(),
                timestamp: None,
                headers: &[],
            })?;
        }
        self.persist(|producer| producer.commit_transaction())
    }

    /// Repeats a step of the commit while its error is retriable and the task is not asked to stop.
    fn persist<T>(&mut self, step: impl Fn(&mut dyn BusProducer) -> BoxFuture<'_, bus::Result<T>>) -> bus::Result<T> {
        loop {
            match self.within_flush_timeout(&step) {
                Err(error) if error.is_retriable() && !self.shared.stopping() => {
                    let id = &self.shared.id;
                    tracing::warn!(connector = %id.connector, task = id.task, %error, "the commit of a transaction is tried again");
                    self.shared.call_failed(COMMIT, &error.to_string());
                    self.shared.wait_stop(BUS_RETRY);
                }
                result => return result,
            }
        }
    }

    fn within_flush_timeout<T>(
        &mut self,
        step: impl Fn(&mut dyn BusProducer) -> BoxFuture<'_, bus::Result<T>>,
    ) -> bus::Result<T> {
        let (after, step) = (self.spec.options.times.offset_flush_timeout, step(&mut *self.producer));
        let done = self.shared.block_on(async { time::timeout(after, step).await });
        done.unwrap_or_else(|_| Err(BusError::Timeout { action: "the end of the transaction".to_owned(), after }))
    }

    /// If the abort fails, the next instance of the task or the timeout ends the transaction.
    fn abort_transaction(&mut self) {
        if let Err(error) = self.within_flush_timeout(|producer| producer.abort_transaction()) {
            let id = &self.shared.id;
            tracing::warn!(connector = %id.connector, task = id.task, %error, "the transaction could not be aborted");
        }
    }

    /// Rules out a commit, and returns the failure that ends the task.
    pub(super) fn transaction_failed(&mut self, error: &BusError) -> TaskFailure {
        self.set_covered(false);
        if matches!(error, BusError::Fenced { .. }) {
            // Retriable: a worker restarts only tasks that are still its own, and a new instance goes on from the committed offsets.
            let id = self.spec.options.producer.transactional_id.as_deref().unwrap_or_default();
            let text = format!(
                "the transaction timed out, or another producer has taken the task's transactional id {id} ({error}); if this \
                 repeats, raise producer.override.transaction.timeout.ms"
            );
            // The connector's owner may fence a former generation before its tasks have stopped.
            let cancelled = self.shared.stopping();
            return TaskFailure { cancelled, ..TaskFailure::call("commit", &ConnectorError::retriable(text)) };
        }
        let mut failure = TaskFailure::bus("could not commit the transaction", error);
        failure.cancelled |= error.is_retriable() && self.shared.stopping();
        failure
    }
}
