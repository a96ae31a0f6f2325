//! A transaction that begins without a write, because the previous commit's record already lists its partitions (ADR 30).
//!
//! A coordinator that loads a commit writes its markers again. A partition in which the next transaction has begun rejects
//! the marker, and so reveals that transaction. It then ends like any other: by its producer, a successor, or the timeout.

use super::{NO_ID, Partitions, Transaction, TransactionState};
use crate::group::OFFSETS_TOPIC;

impl Transaction {
    /// Whether a transaction of the next epoch may be open in this state's partitions, once they all have their markers.
    pub(crate) fn may_be_continued(&self) -> bool {
        self.state == TransactionState::PrepareCommit && self.has_epoch_per_transaction() && self.next_id == NO_ID
    }

    /// Whether a coordinator that loads this state would find every partition in which `next` has records.
    pub(crate) fn reveals(&self, next: &Self) -> bool {
        let is_successor = next.state == TransactionState::Ongoing
            && next.producer == self.producer
            && next.has_epoch_per_transaction();

        // The group coordinator verifies the transactions of its topic without the log's guards.
        let is_listed = |(topic, partitions): (&String, _)| topic != OFFSETS_TOPIC && self.has_all(topic, partitions);

        self.may_be_continued() && is_successor && next.partitions.iter().all(is_listed)
    }

    /// The state after all markers are written, if the `continued` partitions have rejected theirs.
    pub(crate) fn after_markers(&self, continued: Partitions, now_ms: i64) -> Option<Self> {
        let completed = self.completed(now_ms)?;
        if continued.is_empty() || !self.may_be_continued() {
            return Some(completed);
        }

        Some(Self { state: TransactionState::Ongoing, partitions: continued, started_ms: now_ms, ..completed })
    }
}
