//! The transactions of a partition as its readers and producers see them: how far reads are stable, and of which producers the coordinator
//! has said that their transaction is open.
//!
//! [`super::producer_state`] decides under the writer lock; what it decides is published here together with the batches. Readers never wait
//! for a write.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use levada_wire::records::control::EndTxnMarker;
use levada_wire::records::{BatchHeader, HEADER_LEN, RecordRefIter};
use parking_lot::Mutex;

use super::aborted::AbortedTransaction;
use super::producer_state::{ProducerStates, TransactionStep};

/// Guards that nobody holds are forgotten beyond this number (invariant 9).
const GUARDS_KEPT: usize = 1024;

/// Says that the coordinator is being asked whether a producer's transaction is open, or has said so. Void once a marker of the producer
/// comes: what was true before the marker says nothing about the time after it (KIP-890).
#[derive(Debug, Clone)]
pub struct TransactionGuard(Arc<Guard>);

#[derive(Debug)]
struct Guard {
    is_void: AtomicBool,
    first_sequence: AtomicI32,
}

impl TransactionGuard {
    /// Whether no marker of the producer came since.
    pub fn is_valid(&self) -> bool {
        !self.0.is_void.load(Ordering::Acquire)
    }

    /// The lowest sequence number of the batches that came with it.
    pub(super) fn first_sequence(&self) -> i32 {
        self.0.first_sequence.load(Ordering::Acquire)
    }
}

#[derive(Debug, Default)]
struct Offsets {
    /// Epochs of the producers that have one open.
    open: HashMap<i64, i16>,
    /// First offsets of those, with the producer.
    first: BTreeMap<i64, i64>,
    /// Ended, but the marker is not committed yet: marker's offset by first offset. Not known again after a restart, which shows nothing
    /// wrong: a marker is only written once the outcome is durable with the coordinator, so another one would say the same.
    ending: BTreeMap<i64, i64>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    offsets: Mutex<Offsets>,
    /// Whether `offsets` holds anything: most partitions never do.
    is_busy: AtomicBool,
    pub(super) guards: TransactionGuards,
}

/// The guards that are given out, by producer.
#[derive(Debug, Default)]
pub struct TransactionGuards(Mutex<HashMap<i64, TransactionGuard>>);

impl Transactions {
    /// Those that `producers` have open.
    pub(super) fn of(producers: &ProducerStates) -> Self {
        let transactions = Self::default();
        transactions.reset(producers);
        transactions
    }

    /// The log was cut: only what `producers` have open is left.
    pub(super) fn reset(&self, producers: &ProducerStates) {
        let mut offsets = self.offsets.lock();
        *offsets = Offsets::default();
        for (producer_id, entry) in producers.entries.iter().filter(|(_, entry)| entry.current_txn_first_offset >= 0) {
            let first_offset = entry.current_txn_first_offset;
            offsets.open.insert(*producer_id, entry.epoch);
            offsets.first.insert(first_offset, *producer_id);
        }
        self.is_busy.store(!offsets.first.is_empty(), Ordering::Release);
    }

    /// Publishes what a written batch did. If it ended a transaction by abort, that is the answer.
    pub(super) fn publish(&self, step: &TransactionStep) -> Option<AbortedTransaction> {
        let mut offsets = self.offsets.lock();
        match *step {
            TransactionStep::Begins { producer_id, epoch, first_offset } => {
                offsets.open.insert(producer_id, epoch);
                offsets.first.insert(first_offset, producer_id);
                self.is_busy.store(true, Ordering::Release);
                None
            }
            TransactionStep::Ends { producer_id, first_offset, last_offset, is_aborted } => {
                offsets.open.remove(&producer_id);
                offsets.first.remove(&first_offset);
                offsets.ending.insert(first_offset, last_offset);
                let next = offsets.first.first_key_value().map(|(first, _)| *first);
                let last_stable_offset = next.unwrap_or(last_offset + 1);
                is_aborted.then_some(AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset })
            }
        }
    }

    /// The high watermark has moved to `high_watermark`. True if that ended a transaction for readers.
    pub(super) fn committed(&self, high_watermark: i64) -> bool {
        if !self.is_busy.load(Ordering::Acquire) {
            return false;
        }
        let mut offsets = self.offsets.lock();
        let before = offsets.ending.len();
        offsets.ending.retain(|_, marker| *marker >= high_watermark);
        self.is_busy.store(!(offsets.first.is_empty() && offsets.ending.is_empty()), Ordering::Release);
        offsets.ending.len() < before
    }

    /// Exclusive: below it no transaction is undecided, and nothing is above the high watermark.
    pub(super) fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        if !self.is_busy.load(Ordering::Acquire) {
            return high_watermark;
        }
        let offsets = self.offsets.lock();
        let open = offsets.first.first_key_value().map(|(first, _)| *first);
        let ending = offsets.ending.iter().find(|(_, marker)| **marker >= high_watermark).map(|(first, _)| *first);
        open.into_iter().chain(ending).fold(high_watermark, i64::min)
    }

    /// Whether the producer has a transaction open here in this epoch.
    pub(super) fn is_open(&self, producer_id: i64, epoch: i16) -> bool {
        self.is_busy.load(Ordering::Acquire) && self.offsets.lock().open.get(&producer_id) == Some(&epoch)
    }
}

impl TransactionGuards {
    /// To be called before the coordinator is asked about a producer whose batch begins at `sequence`.
    pub fn guard(&self, producer_id: i64, sequence: i32) -> TransactionGuard {
        let mut guards = self.0.lock();
        if let Some(guard) = guards.get(&producer_id) {
            guard.0.first_sequence.fetch_min(sequence, Ordering::AcqRel);
            return guard.clone();
        }
        if guards.len() >= GUARDS_KEPT {
            guards.retain(|_, guard| Arc::strong_count(&guard.0) > 1);
        }
        let guard = Guard { is_void: AtomicBool::new(false), first_sequence: AtomicI32::new(sequence) };
        let guard = TransactionGuard(Arc::new(guard));
        guards.insert(producer_id, guard.clone());
        guard
    }

    /// A marker of the producer is about to be written.
    pub fn void(&self, producer_id: i64) {
        if let Some(guard) = self.0.lock().remove(&producer_id) {
            guard.0.is_void.store(true, Ordering::Release);
        }
    }
}

/// The marker in a control batch; `None` where it is of another kind.
pub(super) fn marker_of(header: &BatchHeader, batch: &[u8]) -> Option<EndTxnMarker> {
    let record = RecordRefIter::new(batch.get(HEADER_LEN..)?, header.records_count).next()?.ok()?;
    EndTxnMarker::parse(record.key?, record.value).ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(producer_id: i64, first_offset: i64) -> TransactionStep {
        TransactionStep::Begins { producer_id, epoch: 0, first_offset }
    }

    fn end(producer_id: i64, first_offset: i64, last_offset: i64, is_aborted: bool) -> TransactionStep {
        TransactionStep::Ends { producer_id, first_offset, last_offset, is_aborted }
    }

    #[test]
    fn reads_are_stable_up_to_the_first_transaction_whose_marker_is_not_committed() {
        let transactions = Transactions::default();
        assert_eq!(transactions.last_stable_offset(7), 7);
        transactions.publish(&begin(1, 3));
        transactions.publish(&begin(2, 5));
        assert_eq!((transactions.last_stable_offset(2), transactions.last_stable_offset(9)), (2, 3));
        assert!(transactions.is_open(1, 0) && !transactions.is_open(1, 1) && !transactions.is_open(3, 0));
        let aborted = transactions.publish(&end(1, 3, 8, true)).unwrap();
        assert_eq!((aborted.first_offset, aborted.last_offset, aborted.last_stable_offset), (3, 8, 5));
        assert!(!transactions.committed(8));
        assert_eq!(transactions.last_stable_offset(8), 3, "the marker is appended, not committed");
        assert!(transactions.committed(9));
        assert_eq!(transactions.last_stable_offset(9), 5);
        assert!(transactions.publish(&end(2, 5, 9, false)).is_none());
        assert!(transactions.committed(10));
        assert_eq!(transactions.last_stable_offset(12), 12);
    }

    #[test]
    fn a_marker_voids_what_the_coordinator_said_before() {
        let guards = TransactionGuards::default();
        let (later, first) = (guards.guard(1, 5), guards.guard(1, 0));
        assert_eq!((later.first_sequence(), first.is_valid()), (0, true));
        guards.void(1);
        assert!(!later.is_valid() && guards.guard(1, 7).is_valid());
    }
}
