//! The tables that a problem has stopped, and when each is tried again. Pure state.

use super::driver::Blame;
use levada_connector_api::{Diagnostic, DiagnosticKind, TopicPartition};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(16);
/// The failures of each table after which a task without a running table fails. Until then, a table whose topic is not
/// assigned yet may clear the problem, for example with a referenced row.
const FINAL_FAILURES: u32 = 3;

struct Stop {
    reason: String,
    blame: Blame,
    offset: i64,
    failures: u32,
    /// `None` while it is being tried again.
    retry_at: Option<Instant>,
}

/// The stopped tables of a task, by their partitions.
#[derive(Default)]
pub(in crate::jdbc::sink) struct Stops {
    pub owned: BTreeSet<TopicPartition>,
    stopped: BTreeMap<TopicPartition, Stop>,
}

impl Stops {
    /// Records that the record at `offset` could not be written.
    pub(in crate::jdbc::sink) fn failed(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        (blame, reason): (Blame, String),
        now: Instant,
    ) {
        let before = self.stopped.get(&partition).filter(|stop| stop.offset == offset).map_or(0, |stop| stop.failures);
        let retry_at = Some(now + FIRST_BACKOFF.saturating_mul(2u32.saturating_pow(before)).min(MAX_BACKOFF));
        self.stopped.insert(partition, Stop { reason, blame, offset, failures: before.saturating_add(1), retry_at });
    }

    /// Records that a table runs, or is no longer this task's.
    pub(in crate::jdbc::sink) fn clear(&mut self, partition: &TopicPartition) {
        self.stopped.remove(partition);
    }

    /// Whether a table's last write failed, so that its offset must not be committed.
    pub(in crate::jdbc::sink) fn contains(&self, partition: &TopicPartition) -> bool {
        self.stopped.contains_key(partition)
    }

    /// Whether a table waits for its next attempt.
    pub(in crate::jdbc::sink) fn is_waiting(&self, partition: &TopicPartition) -> bool {
        self.stopped.get(partition).is_some_and(|stop| stop.retry_at.is_some())
    }

    /// The partitions to resume.
    pub(in crate::jdbc::sink) fn take_due(&mut self, now: Instant) -> Vec<TopicPartition> {
        let due = |(partition, stop): (&TopicPartition, &mut Stop)| {
            stop.retry_at.take_if(|at| *at <= now).map(|_| partition.clone())
        };
        self.stopped.iter_mut().filter_map(due).collect()
    }

    pub(in crate::jdbc::sink) fn problems(&self) -> impl Iterator<Item = Diagnostic> {
        self.stopped.iter().map(|(partition, Stop { reason, offset, .. })| {
            Diagnostic::degraded(format!(
                "the table of topic {} has stopped: {reason}. It resumes by itself from offset {offset}",
                partition.topic
            ))
            .with_kind(DiagnosticKind::TABLE_STOPPED)
            .with_topic(&*partition.topic)
        })
    }

    /// The task's error if all its tables have stopped for a cause that waiting does not fix.
    pub(in crate::jdbc::sink) fn failure(&self) -> Option<String> {
        let is_final = |stop: &Stop| stop.blame == Blame::Broken && stop.failures >= FINAL_FAILURES;
        let (partition, stop) = self.stopped.first_key_value()?;
        (self.owned.iter().all(|owned| self.stopped.get(owned).is_some_and(is_final)))
            .then(|| format!("all tables of the task have stopped. That of topic {}: {}", partition.topic, stop.reason))
    }
}
