//! A producer takes over a transactional id, and all before it are fenced.

use super::{LAST_EPOCH, NO_ID, Partitions, Producer, Step, Transaction, TransactionState};
use crate::transaction::TransactionError;

impl Transaction {
    /// Gives the transactional id to a producer. One that has it already and says so as `expected` (KIP-360) gets its next epoch, also if
    /// it asks twice. An open transaction is aborted first: the answer is then `None`, and the question is to be asked again.
    ///
    /// `fresh_id` is a producer id that nobody has, for when the epochs of the present one are used up.
    pub fn init(
        &self,
        expected: Option<Producer>,
        timeout_ms: i32,
        fresh_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Step<Option<Producer>>, TransactionError> {
        if !self.may_init(expected) {
            return Err(TransactionError::Fenced);
        }
        match self.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                return Err(TransactionError::Concurrent);
            }
            TransactionState::Ongoing => return Ok(Step::Write(self.fenced(now_ms), None)),
            TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {}
        }
        let known = self.producer.epoch;
        let next = Self {
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            timeout_ms,
            next_id: NO_ID,
            ..self.clone()
        };
        if known >= LAST_EPOCH && expected.is_none_or(|expected| expected.epoch == known) {
            let id = fresh_id.ok_or(TransactionError::NeedsProducerId)?;
            let last_epoch = if expected.is_some() { known } else { -1 };
            let producer = Producer { id, epoch: 0 };
            return Ok(Step::Write(
                Self { producer, previous_id: self.producer.id, last_epoch, ..next },
                Some(producer),
            ));
        }
        let (epoch, last_epoch) = match expected {
            None => (known + 1, -1),
            Some(expected) if known < 0 || expected.epoch == known => (known + 1, known),
            // The answer to its first try was lost.
            Some(expected) if expected.epoch == self.last_epoch => (known, self.last_epoch),
            Some(_) => return Err(TransactionError::Fenced),
        };
        let producer = Producer { id: self.producer.id, epoch };
        Ok(Step::Write(Self { producer, last_epoch, ..next }, Some(producer)))
    }

    fn may_init(&self, expected: Option<Producer>) -> bool {
        expected.is_none_or(|expected| {
            self.producer.epoch < 0
                || expected.id == self.producer.id
                || (expected.id == self.previous_id && expected.epoch >= LAST_EPOCH)
        })
    }

    /// An open transaction aborted by the coordinator; its producer is fenced by the epoch.
    pub(super) fn fenced(&self, now_ms: i64) -> Self {
        let producer = Producer { epoch: self.producer.epoch.saturating_add(1), ..self.producer };
        Self {
            producer,
            state: TransactionState::PrepareAbort,
            last_epoch: -1,
            updated_ms: now_ms,
            next_id: NO_ID,
            ..self.clone()
        }
    }

    /// The time of an open transaction is over: it is aborted. `None` where none is open.
    pub fn timed_out(&self, now_ms: i64) -> Option<Self> {
        (self.state == TransactionState::Ongoing).then(|| self.fenced(now_ms))
    }
}
