//! Decides from the transaction log of a stopped node how a recovery ends each open transaction (invariant 6).

use std::collections::BTreeMap;

use levada_kafka_wire::records::Batch;

use super::inner::Inner;
use super::machine::{EPOCH_PER_TRANSACTION, Producer, Transaction, TransactionState};
use crate::runtime::Service;

/// How an open transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Its commit was decided.
    Commit,
    /// Its abort was decided, or nothing was.
    Abort,
    /// The transaction log is of another moment than the partition, so it may have committed.
    Unknown,
}

/// The replayed transaction log.
#[derive(Debug, Default)]
pub struct Outcomes(BTreeMap<String, Transaction>);

impl Outcomes {
    /// Applies the next batch of one of its partitions.
    pub fn replay(&mut self, partition: i32, batch: &Batch) {
        Inner::replay(partition, batch, &mut self.0);
    }

    /// The outcome of the transaction that `producer` has open in a partition.
    pub fn of(&self, producer: Producer, topic: &str, partition: i32) -> Outcome {
        let Some(known) = self.0.values().find(|known| known.producer.id == producer.id) else {
            return Outcome::Unknown;
        };
        let is_listed = known.partitions.get(topic).is_some_and(|partitions| partitions.contains(&partition));
        let bump = i32::from(known.version >= EPOCH_PER_TRANSACTION);
        let epochs = i32::from(known.producer.epoch) - i32::from(producer.epoch);
        match known.state {
            TransactionState::PrepareCommit if is_listed && epochs == bump => Outcome::Commit,
            TransactionState::PrepareCommit if is_listed && epochs == 0 && known.may_be_continued() => Outcome::Abort,
            TransactionState::Ongoing if is_listed && epochs == 0 => Outcome::Abort,
            TransactionState::PrepareAbort if is_listed && (0..=1).contains(&epochs) => Outcome::Abort,
            _ => Outcome::Unknown,
        }
    }
}
