//! A transactional id as a pure state machine: no I/O, no clock, no locks.
//!
//! Each step looks at what is durable and gives what has to become durable next, with the answer for then. Nothing else may happen to the id
//! meanwhile. Two protocols meet here: in the first one an epoch is a producer's for life; in the second (KIP-890) each transaction has one
//! of its own, so that nothing late can get into the next transaction.
//!
//! What holds:
//! - an outcome that was decided never changes;
//! - a producer that was fenced, or whose transaction the coordinator has aborted, changes nothing any more;
//! - no transaction begins before the markers of the one before are written.

mod end;
mod init;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::TransactionError;

/// The first version of a client's transactions with an epoch for each.
pub const EPOCH_PER_TRANSACTION: i16 = 2;
/// What stands where there is no producer id.
pub(crate) const NO_ID: i64 = -1;
/// The last epoch that a producer is given: the one after it fences only.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// Partitions by topic.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// A producer id with the epoch in which it is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Producer {
    /// Producer id.
    pub id: i64,
    /// Epoch.
    pub epoch: i16,
}

/// Where a transactional id stands. The names and codes are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// Nothing was written yet.
    Empty,
    /// Partitions or groups are part of a transaction.
    Ongoing,
    /// Decided: markers are being written.
    PrepareCommit,
    /// Decided: markers are being written.
    PrepareAbort,
    /// All markers are written.
    CompleteCommit,
    /// All markers are written.
    CompleteAbort,
}

impl TransactionState {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name, as tools print it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the outcome is decided and not everybody knows it yet.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// What is known of a transactional id: the content of its record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The producer that has the transactional id. Epoch -1 before the first.
    pub producer: Producer,
    /// The producer id before this one, or [`NO_ID`].
    pub previous_id: i64,
    /// The producer id from the end of this transaction on, or [`NO_ID`] where it stays.
    pub next_id: i64,
    /// The epoch that the producer knew before the present one, or -1. Not in the record.
    pub last_epoch: i16,
    /// After so many milliseconds the coordinator aborts a transaction.
    pub timeout_ms: i32,
    /// State.
    pub state: TransactionState,
    /// What the transaction has written to.
    pub partitions: Partitions,
    /// When it began, wall time; -1 where none did.
    pub started_ms: i64,
    /// Last change, wall time.
    pub updated_ms: i64,
    /// `transaction.version` that the producer speaks.
    pub version: i16,
}

/// What a step leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step<T> {
    /// Nothing changes; the answer is this.
    Answer(T),
    /// This has to become durable, then the answer is that.
    Write(Transaction, T),
}

impl Transaction {
    /// A transactional id that nobody has used.
    pub fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: Producer { id: producer_id, epoch: -1 },
            previous_id: NO_ID,
            next_id: NO_ID,
            last_epoch: -1,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            version: 0,
        }
    }

    /// Makes partitions part of the transaction, beginning one if none is open.
    pub fn add(
        &self,
        producer: Producer,
        partitions: &Partitions,
        version: i16,
        now_ms: i64,
    ) -> Result<Step<()>, TransactionError> {
        self.check(producer)?;
        if self.state.is_ending() {
            return Err(TransactionError::Concurrent);
        }
        let is_open = self.state == TransactionState::Ongoing;
        if is_open && partitions.iter().all(|(topic, wanted)| self.has_all(topic, wanted)) {
            return Ok(Step::Answer(()));
        }
        let mut next = Self { state: TransactionState::Ongoing, updated_ms: now_ms, version, ..self.clone() };
        if !is_open {
            next.started_ms = now_ms;
        }
        for (topic, added) in partitions {
            next.partitions.entry(topic.clone()).or_default().extend(added);
        }
        Ok(Step::Write(next, ()))
    }

    fn has_all(&self, topic: &str, wanted: &BTreeSet<i32>) -> bool {
        self.partitions.get(topic).is_some_and(|there| wanted.is_subset(there))
    }

    /// Whether a partition is part of the producer's open transaction.
    pub fn verify(&self, producer: Producer, topic: &str, partition: i32) -> Result<(), TransactionError> {
        self.check(producer)?;
        if self.state.is_ending() {
            return Err(TransactionError::Concurrent);
        }
        let is_part = self.partitions.get(topic).is_some_and(|partitions| partitions.contains(&partition));
        if is_part { Ok(()) } else { Err(TransactionError::NotInTransaction) }
    }

    fn check(&self, producer: Producer) -> Result<(), TransactionError> {
        if self.state.is_ending() && self.next_id != NO_ID && producer.id == self.next_id {
            // The epochs were used up. The producer has its next id already, which counts once the markers are written.
            Err(TransactionError::Concurrent)
        } else if producer.id != self.producer.id {
            Err(TransactionError::UnknownProducer)
        } else if producer.epoch != self.producer.epoch {
            Err(TransactionError::Fenced)
        } else {
            Ok(())
        }
    }

    fn has_epoch_per_transaction(&self) -> bool {
        self.version >= EPOCH_PER_TRANSACTION
    }

    /// Whether nobody has used the id for `expiration_ms`, and no transaction is open.
    pub(crate) fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        let is_open = self.state == TransactionState::Ongoing || self.state.is_ending();
        !is_open && now_ms.saturating_sub(self.updated_ms) >= expiration_ms
    }
}
