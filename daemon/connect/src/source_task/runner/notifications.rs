//! Notifies a task of its committed records and of offset flushes, if it requested record metadata.

use super::Runner;
use crate::task::TaskFailure;
use levada_env::{Instant, time};
use std::time::Duration;

/// The longest wait for acknowledgements before the loop checks for a pause or a due commit.
const BACKLOG_WAIT: Duration = Duration::from_millis(100);

impl Runner {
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
