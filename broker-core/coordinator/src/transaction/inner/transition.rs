//! The write of a transactional id's next state.

use std::sync::Arc;

use levada_env::time::Duration;
use tokio::sync::oneshot;

use super::Inner;
use crate::runtime::{EncodedRecord, Write};
use crate::transaction::machine::{NextTransaction, TransactionState};
use crate::transaction::{Transaction, TransactionError};

/// Delay between attempts to abort a timed-out transaction.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct TransitionWrite {
    pub id: String,
    /// `None` removes the id.
    pub next: Option<Transaction>,
    pub record: EncodedRecord,
    pub reply: Option<oneshot::Sender<Result<(), TransactionError>>>,
}

impl Write<Inner> for TransitionWrite {
    fn waits_for_others(&self) -> bool {
        false
    }

    fn size(&self) -> usize {
        self.record.len()
    }

    fn records(&mut self, _inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        vec![self.record.clone()]
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), TransactionError>) {
        let Self { id, next, reply, .. } = *self;
        inner.with_entry(&id, |entry| {
            entry.is_writing = false;
            match (result, next) {
                (Ok(()), Some(next)) => {
                    if next.state == TransactionState::Ongoing {
                        entry.next = NextTransaction::NotWaiting;
                    }
                    (entry.transaction, entry.unwritten) = (next, None);
                    entry.may_be_superseded = false;
                    inner.follow_up(entry);
                }
                (Ok(()), None) => inner.remove(entry),
                // No state of this id was ever durable.
                (Err(_), _) if entry.transaction.producer.epoch < 0 => inner.remove(entry),
                (Err(_), _) => {
                    // Delay the abort of a timed-out transaction, so that a failing write is not retried at once.
                    entry.deadline = entry.deadline.map(|deadline| deadline.max(inner.now() + RETRY_DELAY));
                    inner.rearm(entry);
                }
            }
            entry.changes.send_replace(());
        });
        if let Some(reply) = reply {
            let _ = reply.send(result);
        }
    }
}
