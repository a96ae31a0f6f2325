//! Writes the markers of a decided transaction to all its partitions.

use levada_backoff::Backoff;
use levada_client::BoxFuture;
use levada_env::time::{Duration, sleep};

use super::machine::{EPOCH_PER_TRANSACTION, Partitions, Producer, Transaction, TransactionState};

/// Maximum delay between attempts to write the missing markers.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), MAX_BACKOFF);

/// The marker that ends a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The transaction's producer. With an epoch per transaction, this has the bumped epoch.
    pub producer: Producer,
    /// True for a commit, false for an abort.
    pub commits: bool,
    /// Leader epoch of the coordinator's partition. Markers of a deposed coordinator are rejected.
    pub coordinator_epoch: i32,
    /// `transaction.version` of the client.
    pub version: i16,
}

/// Writes markers into the partitions of a transaction, wherever their leaders are. The layer that knows partitions and other nodes implements
/// it.
pub trait MarkerWriter: Send + Sync + 'static {
    /// Writes the marker to all `partitions` and waits until it is committed there. Returns the partitions that failed,
    /// which the caller retries. Deleted partitions count as done.
    fn write(&self, marker: Marker, partitions: Partitions) -> BoxFuture<'static, Partitions>;
}

/// Writes the marker of a decided transaction to all its partitions, and retries until each has it. Returns false if
/// `is_current` fails first: the next coordinator then writes the markers again.
pub(super) async fn write_markers(
    writer: &dyn MarkerWriter,
    id: &str,
    decided: &Transaction,
    coordinator_epoch: i32,
    is_current: impl Fn() -> bool,
) -> bool {
    let marker = Marker {
        producer: decided.producer,
        commits: decided.state == TransactionState::PrepareCommit,
        coordinator_epoch,
        version: decided.version.min(EPOCH_PER_TRANSACTION),
    };
    let (mut left, mut retries) = (decided.partitions.clone(), 0);
    while !left.is_empty() {
        left = writer.write(marker, left).await;
        if !is_current() {
            return false;
        }
        if !left.is_empty() {
            if BACKOFF.delay(retries) == MAX_BACKOFF {
                tracing::warn!(transactional_id = id, partitions = ?left, "markers of a transaction can't be written yet");
            }
            sleep(BACKOFF.delay(retries)).await;
            retries = retries.saturating_add(1);
        }
    }
    true
}
