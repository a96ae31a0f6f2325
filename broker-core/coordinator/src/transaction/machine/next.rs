//! The next transaction of a producer, while it cannot begin because the markers of the previous one are being written.
//!
//! librdkafka sends an abort as soon as it has asked to add a partition, also if that request has not succeeded. The
//! coordinator would take the abort for a contradiction of the previous commit, and that error is fatal to the producer.
//!
//! A coordinator that has not seen the request must still reject the abort. It may be meant for the committed transaction,
//! whose commit the client saw fail, and an application that is told "aborted" would repeat committed work (invariant 6).

use super::{EPOCH_PER_TRANSACTION, Producer, Transaction, TransactionState};

/// What the producer has requested since the outcome of its previous transaction was decided. It is not persisted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum NextTransaction {
    /// Nothing, or the next transaction has begun.
    #[default]
    NotWaiting,
    /// The producer has asked to begin it.
    Waiting,
    /// The producer has aborted it. A request to begin it that is still waiting must fail.
    Aborted,
}

impl NextTransaction {
    /// The state after a request to add partitions has arrived.
    pub(crate) fn after_request(self, transaction: &Transaction, producer: Producer) -> Self {
        if producer != transaction.producer {
            self
        } else if transaction.state.is_ending() {
            Self::Waiting
        } else {
            Self::NotWaiting
        }
    }

    /// Aborts the next transaction if it has not begun, and returns whether it did. Nothing has to be written for that.
    pub(crate) fn abort(&mut self, transaction: &Transaction, producer: Producer, version: i16) -> bool {
        let has_not_begun = *self != Self::NotWaiting && transaction.state != TransactionState::Ongoing;
        // With an epoch for each transaction, an abort must bump the epoch.
        let aborts = has_not_begun && producer == transaction.producer && version < EPOCH_PER_TRANSACTION;
        if aborts {
            *self = Self::Aborted;
        }
        aborts
    }
}
