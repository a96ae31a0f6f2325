//! From the durable outcome of a transaction to markers in all its partitions.

use std::sync::Arc;

use levada_backoff::Backoff;
use levada_client::BoxFuture;
use levada_env::time::{Duration, sleep};
use tokio::sync::oneshot;

use super::TransactionError;
use super::inner::Inner;
use super::machine::{EPOCH_PER_TRANSACTION, Partitions, Producer, Transaction, TransactionState};

/// Between two tries to write the markers that are missing.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), LONGEST_PAUSE);

/// How long the completed state stays unwritten. A producer that begins its next transaction meanwhile saves that write; after a crash
/// meanwhile, the markers are written again.
const COMPLETION_DELAY: Duration = Duration::from_millis(100);

/// What is said at the end of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// Whose transaction it is; with an epoch for each transaction the one that begins now.
    pub producer: Producer,
    /// Its outcome.
    pub commits: bool,
    /// Leader epoch of the coordinator's partition: markers of one that was replaced are refused.
    pub coordinator_epoch: i32,
    /// `transaction.version` of the client.
    pub version: i16,
}

/// Writes markers into the partitions of a transaction, wherever their leaders are. The layer that knows partitions and other nodes implements
/// it.
pub trait MarkerWriter: Send + Sync + 'static {
    /// Writes the marker into all of `partitions` and answers when it is committed there. Those where that failed are the answer; it is tried
    /// again with them. Partitions that were deleted count as done.
    fn write(&self, marker: Marker, partitions: Partitions) -> BoxFuture<'static, Partitions>;
}

/// Tells all partitions of a decided transaction of its outcome, until they know, then lets the transactional id go on. Ends when another
/// broker has the say: that one does it anew.
pub(super) async fn finish(inner: Arc<Inner>, id: String, decided: Transaction, coordinator_epoch: i32) {
    let is_current =
        || inner.runtime.is_active() && inner.look(&id, |entry| entry.transaction == decided) == Some(true);
    let marker = Marker {
        producer: decided.producer,
        commits: decided.state == TransactionState::PrepareCommit,
        coordinator_epoch,
        version: decided.version.min(EPOCH_PER_TRANSACTION),
    };
    let (mut left, mut retries) = (decided.partitions.clone(), 0);
    while !left.is_empty() {
        left = inner.markers.write(marker, left).await;
        if !is_current() {
            return;
        }
        if !left.is_empty() {
            if BACKOFF.delay(retries) == LONGEST_PAUSE {
                tracing::warn!(transactional_id = id, partitions = ?left, "markers of a transaction can't be written yet");
            }
            sleep(BACKOFF.delay(retries)).await;
            retries = retries.saturating_add(1);
        }
    }
    inner.look(&id, |entry| {
        if entry.transaction == decided {
            entry.completed = decided.completed(inner.wall_ms());
            entry.changes.send_replace(());
        }
    });
    sleep(COMPLETION_DELAY).await;
    let mut retries = 0;
    while is_current() {
        let (reply, done) = oneshot::channel();
        let written = inner.look(&id, |entry| {
            let next = entry.completed.clone().filter(|_| !entry.is_writing);
            next.map_or(Err(TransactionError::Concurrent), |next| inner.write(entry, Some(next), Some(reply)))
        });
        if written == Some(Ok(())) && matches!(done.await, Ok(Ok(()))) {
            return;
        }
        sleep(BACKOFF.delay(retries)).await;
        retries = retries.saturating_add(1);
    }
}
