//! Takes a transaction from its durable outcome to its completed state.

use std::sync::Arc;

use levada_env::time::{Duration, sleep};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{Entry, Inner};
use crate::transaction::markers::{BACKOFF, write_markers};
use crate::transaction::{Transaction, TransactionError};

/// How long the completed state stays unwritten. A producer that begins its next transaction meanwhile saves that write; after a crash
/// meanwhile, the markers are written again. It is longer than the commit intervals that the guides recommend.
const COMPLETION_DELAY: Duration = Duration::from_secs(2);

/// Writes the markers of a decided transaction, then lets the transactional id start its next transaction. Stops when
/// the entry with these `changes` is unloaded, since the next load writes the markers again.
pub(super) async fn finish(
    inner: Arc<Inner>,
    id: String,
    changes: watch::Receiver<()>,
    decided: Transaction,
    coordinator_epoch: i32,
) {
    // A reloaded entry can have an equal state, and a next transaction whose partitions this task has not seen (invariant 6).
    let is_own = |entry: &Entry| entry.changes.subscribe().same_channel(&changes) && entry.transaction == decided;
    let is_current = || inner.runtime.is_active() && inner.with_entry(&id, |entry| is_own(entry)) == Some(true);

    let Some(continued) = write_markers(&*inner.markers, &id, &decided, coordinator_epoch, &is_current).await else {
        return;
    };

    inner.with_entry(&id, |entry| {
        if is_own(entry) {
            entry.unwritten = decided.after_markers(continued, inner.wall_ms());
            inner.rearm(entry);
            entry.changes.send_replace(());
        }
    });

    sleep(COMPLETION_DELAY).await;
    let mut retries = 0;
    while is_current() {
        let (reply, done) = oneshot::channel();
        let written = inner.with_entry(&id, |entry| {
            let next = entry.unwritten.clone().filter(|_| !entry.is_writing);
            next.map_or(Err(TransactionError::Concurrent), |next| inner.write(entry, Some(next), Some(reply)))
        });
        if written == Some(Ok(())) && matches!(done.await, Ok(Ok(()))) {
            return;
        }
        sleep(BACKOFF.delay(retries)).await;
        retries = retries.saturating_add(1);
    }
}

impl Inner {
    /// Writes the successor of an ending transaction as soon as its markers are written, in one attempt.
    pub(in crate::transaction) async fn complete_now(self: &Arc<Self>, entry: &Mutex<Entry>) {
        let mut has_tried = false;
        loop {
            let mut changes = {
                let mut entry = entry.lock();
                if entry.is_removed || !entry.transaction.state.is_ending() || (has_tried && !entry.is_writing) {
                    return;
                }
                if let Some(next) = entry.unwritten.clone().filter(|_| !entry.is_writing) {
                    has_tried = true;
                    if self.write(&mut entry, Some(next), None).is_err() {
                        return;
                    }
                }
                entry.changes.subscribe()
            };

            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
