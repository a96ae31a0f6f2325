//! Idempotent producers of one partition: the last batches of each, to tell a duplicate from a gap (invariant 5).
//!
//! Lives under the partition's writer lock. Checks come before the write, updates after it; a failed write therefore changes nothing.

use std::collections::{BTreeMap, VecDeque};

use levada_env::{Instant, IoClass};
use levada_wire::records::control::{ControlType, EndTxnMarker};
use levada_wire::records::{BatchHeader, NO_PRODUCER_ID};

use super::LogError;
use super::transactions::TransactionGuard;
use super::validate::AppendOrigin;

/// Batches remembered per producer: a client has at most this many in flight.
pub(super) const BATCHES_KEPT: usize = 5;

/// Producers remembered per partition. Past it those go that were silent for longest, as if their time were over: a client that takes a
/// new id for every batch must not make this grow for as long as an id lives (invariant 9).
const PRODUCERS_KEPT: usize = 100_000;

/// One appended batch of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchMetadata {
    pub(super) last_sequence: i32,
    pub(super) last_offset: i64,
    pub(super) offset_delta: i32,
    pub(super) timestamp: i64,
}

impl BatchMetadata {
    pub(super) fn of(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    pub(super) fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }

    /// Sequence numbers go from 2^31-1 to 0.
    fn first_sequence(&self) -> i32 {
        ((i64::from(self.last_sequence) - i64::from(self.offset_delta)) & 0x7fff_ffff) as i32
    }
}

/// What is known of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProducerEntry {
    pub(super) epoch: i16,
    /// Oldest first, at most [`BATCHES_KEPT`]; empty where only a marker or a fencing was seen.
    pub(super) batches: VecDeque<BatchMetadata>,
    pub(super) coordinator_epoch: i32,
    /// First offset of the open transaction, or -1.
    pub(super) current_txn_first_offset: i64,
    pub(super) last_timestamp: i64,
    /// When its last batch came, or when it was found on disk. Not on disk itself.
    pub(super) seen: Option<Instant>,
}

impl ProducerEntry {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            batches: VecDeque::new(),
            coordinator_epoch: -1,
            current_txn_first_offset: -1,
            last_timestamp: -1,
            seen: None,
        }
    }
}

/// A producer as administrators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownProducer {
    /// Producer id.
    pub id: i64,
    /// Its newest epoch.
    pub epoch: i16,
    /// Sequence number of its last record, or -1.
    pub last_sequence: i32,
    /// Time of its last record, or -1.
    pub last_timestamp: i64,
    /// Epoch of the coordinator that wrote its last marker, or -1.
    pub coordinator_epoch: i32,
    /// Where its open transaction begins.
    pub transaction_start: Option<i64>,
}

impl super::PartitionLog {
    /// The producers that the partition knows.
    pub async fn producers(&self) -> Result<Vec<KnownProducer>, LogError> {
        let known = |(id, entry): (&i64, &ProducerEntry)| KnownProducer {
            id: *id,
            epoch: entry.epoch,
            last_sequence: entry.batches.back().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            transaction_start: Some(entry.current_txn_first_offset).filter(|first| *first >= 0),
        };
        self.run(IoClass::Maintenance, move |inner| inner.writer.lock().producers.entries.iter().map(known).collect())
            .await
    }
}

/// The answer to "may this batch be appended?".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SequenceCheck {
    /// Yes.
    Append,
    /// It already was, as this batch.
    Duplicate(BatchMetadata),
}

/// What a batch does to the transaction of its producer in this partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionStep {
    /// It is the first one of the transaction.
    Begins { producer_id: i64, epoch: i16, first_offset: i64 },
    /// It is the marker, at `last_offset`.
    Ends { producer_id: i64, first_offset: i64, last_offset: i64, is_aborted: bool },
}

/// All producers of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ProducerStates {
    pub(super) entries: BTreeMap<i64, ProducerEntry>,
}

impl ProducerStates {
    /// Holds a leader's append against what is known. A transaction may begin only where `guard` says that the coordinator knows of it.
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        origin: AppendOrigin,
        guard: Option<&TransactionGuard>,
    ) -> Result<SequenceCheck, LogError> {
        let producer_id = header.producer_id;
        if producer_id == NO_PRODUCER_ID {
            return Ok(SequenceCheck::Append);
        }
        let entry = self.entries.get(&producer_id);
        if let Some(entry) = entry.filter(|entry| header.producer_epoch < entry.epoch) {
            let (current, got) = (entry.epoch, header.producer_epoch);
            return Err(LogError::InvalidProducerEpoch { producer_id, current, got });
        }
        // Coordinators number nothing, and ask about the transaction themselves.
        if origin == AppendOrigin::Coordinator && (header.is_control() || header.is_transactional()) {
            return Ok(SequenceCheck::Append);
        }
        let checked = Self::check_sequence(entry, header, guard)?;
        let open = entry.filter(|entry| entry.current_txn_first_offset >= 0);
        let may_go_on = if header.is_transactional() {
            let goes_on = open.is_some_and(|entry| entry.epoch == header.producer_epoch);
            goes_on || guard.is_some_and(TransactionGuard::is_valid)
        } else {
            open.is_none()
        };
        if checked == SequenceCheck::Append && !may_go_on {
            return Err(LogError::NoTransaction { producer_id });
        }
        Ok(checked)
    }

    /// Refuses a marker of a coordinator that was replaced.
    pub(super) fn check_marker(&self, header: &BatchHeader, marker: EndTxnMarker) -> Result<(), LogError> {
        let producer_id = header.producer_id;
        let current = self.entries.get(&producer_id).map_or(-1, |entry| entry.coordinator_epoch);
        let got = marker.coordinator_epoch;
        if got < current { Err(LogError::CoordinatorFenced { producer_id, current, got }) } else { Ok(()) }
    }

    fn check_sequence(
        entry: Option<&ProducerEntry>,
        header: &BatchHeader,
        guard: Option<&TransactionGuard>,
    ) -> Result<SequenceCheck, LogError> {
        let producer_id = header.producer_id;
        // Nothing known (first batch, or forgotten by retention): any sequence number is a beginning. But of the batches that came while the
        // coordinator was asked, the first one is.
        let begins = |got: i32| match guard.map(TransactionGuard::first_sequence).filter(|first| *first < got) {
            Some(expected) => Err(LogError::OutOfOrderSequence { producer_id, expected, got }),
            None => Ok(SequenceCheck::Append),
        };
        let Some(entry) = entry else { return begins(header.base_sequence) };
        let got = header.base_sequence;
        if header.producer_epoch > entry.epoch {
            return if got == 0 {
                Ok(SequenceCheck::Append)
            } else {
                Err(LogError::OutOfOrderSequence { producer_id, expected: 0, got })
            };
        }
        let same =
            |batch: &&BatchMetadata| batch.first_sequence() == got && batch.last_sequence == header.last_sequence();
        if let Some(batch) = entry.batches.iter().find(same) {
            return Ok(SequenceCheck::Duplicate(*batch));
        }
        // Without a batch the epoch began with a marker, and its sequence numbers start at 0.
        let expected = entry.batches.back().and_then(|last| last.last_sequence.checked_add(1)).unwrap_or(0);
        if got == expected {
            Ok(SequenceCheck::Append)
        } else {
            Err(LogError::OutOfOrderSequence { producer_id, expected, got })
        }
    }

    /// Takes in a batch that came `now`, with the marker that a control batch holds. Gives what was known of its producer before, for
    /// [`ProducerStates::restore`], and what became of its transaction.
    pub(super) fn update(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
        now: Option<Instant>,
    ) -> Option<Update> {
        if header.producer_id == NO_PRODUCER_ID {
            return None;
        }
        let (producer_id, mut step) = (header.producer_id, None);
        let before = self.entries.get(&header.producer_id).cloned();
        let entry = self.entries.entry(header.producer_id).or_insert_with(|| ProducerEntry::new(header.producer_epoch));
        if header.producer_epoch > entry.epoch {
            entry.epoch = header.producer_epoch;
            entry.batches.clear();
        }
        entry.last_timestamp = header.max_timestamp;
        entry.seen = now;
        if header.is_control() {
            // A marker ends the transaction; it has no sequence number.
            let first_offset = std::mem::replace(&mut entry.current_txn_first_offset, -1);
            let is_aborted = marker.is_some_and(|marker| marker.control_type == ControlType::Abort);
            let last_offset = header.last_offset();
            step = (first_offset >= 0).then_some(TransactionStep::Ends {
                producer_id,
                first_offset,
                last_offset,
                is_aborted,
            });
            entry.coordinator_epoch = entry.coordinator_epoch.max(marker.map_or(-1, |marker| marker.coordinator_epoch));
        } else {
            if entry.batches.len() == BATCHES_KEPT {
                entry.batches.pop_front();
            }
            entry.batches.push_back(BatchMetadata::of(header));
            if header.is_transactional() && entry.current_txn_first_offset < 0 {
                let first_offset = header.base_offset;
                entry.current_txn_first_offset = first_offset;
                step = Some(TransactionStep::Begins { producer_id, epoch: header.producer_epoch, first_offset });
            }
        }
        if self.entries.len() > PRODUCERS_KEPT + PRODUCERS_KEPT / 10 {
            self.forget_silent();
        }
        Some(Update { undo: Undo { producer_id, before }, step })
    }

    /// Forgets those that were silent for longest, until there are as many as are kept.
    fn forget_silent(&mut self) {
        let age = |entry: &ProducerEntry| (entry.seen, entry.batches.back().map_or(-1, |batch| batch.last_offset));
        let mut ages: Vec<_> = self.entries.values().map(age).collect();
        let surplus = ages.len().saturating_sub(PRODUCERS_KEPT);
        if surplus > 0 {
            let (_, newest_to_go, _) = ages.select_nth_unstable(surplus - 1);
            let limit = *newest_to_go;
            self.entries.retain(|_, entry| entry.current_txn_first_offset >= 0 || age(entry) > limit);
        }
    }

    /// Takes back an update whose write failed.
    pub(super) fn restore(&mut self, undo: Undo) {
        match undo.before {
            Some(entry) => self.entries.insert(undo.producer_id, entry),
            None => self.entries.remove(&undo.producer_id),
        };
    }

    /// Forgets producers silent since before `oldest`, but none with an open transaction. The time of their records says nothing: who
    /// writes old records now must still be known when a batch is repeated (invariant 5).
    pub(super) fn expire(&mut self, oldest: Instant) {
        self.entries.retain(|_, entry| entry.current_txn_first_offset >= 0 || entry.seen >= Some(oldest));
    }

    /// Has everyone count as seen `now`: they were read from disk.
    pub(super) fn seen_at(&mut self, now: Instant) {
        self.entries.values_mut().for_each(|entry| entry.seen = Some(now));
    }
}

/// What a batch changed.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) undo: Undo,
    pub(super) step: Option<TransactionStep>,
}

/// How a producer was before an update.
#[derive(Debug)]
pub(super) struct Undo {
    producer_id: i64,
    before: Option<ProducerEntry>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(epoch: i16, base_sequence: i32, records: i32, base_offset: i64) -> BatchHeader {
        BatchHeader {
            base_offset,
            batch_length: 49,
            leader_epoch: 0,
            crc: 0,
            attributes: 0,
            last_offset_delta: records - 1,
            base_timestamp: 5,
            max_timestamp: 5,
            producer_id: 9,
            producer_epoch: epoch,
            base_sequence,
            records_count: records,
        }
    }

    fn check(states: &ProducerStates, header: &BatchHeader) -> Result<SequenceCheck, LogError> {
        states.check(header, AppendOrigin::Client, None)
    }

    #[test]
    fn the_last_five_batches_are_known_as_duplicates_and_gaps_are_refused() {
        let mut states = ProducerStates::default();
        for i in 0..7 {
            let header = batch(0, i * 10, 10, i64::from(i) * 10);
            assert_eq!(check(&states, &header).unwrap(), SequenceCheck::Append);
            states.update(&header, None, None);
        }
        for i in 2..7 {
            let SequenceCheck::Duplicate(found) = check(&states, &batch(0, i * 10, 10, 999)).unwrap() else { panic!() };
            assert_eq!(found.first_offset(), i64::from(i) * 10);
        }
        assert!(matches!(check(&states, &batch(0, 10, 10, 0)), Err(LogError::OutOfOrderSequence { expected: 70, .. })));
        assert!(check(&states, &batch(0, 60, 9, 0)).is_err(), "same start, other end");
        assert!(check(&states, &batch(0, 71, 1, 0)).is_err());
        assert_eq!(check(&states, &batch(0, 70, 1, 0)).unwrap(), SequenceCheck::Append);
    }

    #[test]
    fn a_new_epoch_starts_at_zero_and_fences_the_old_one() {
        let mut states = ProducerStates::default();
        states.update(&batch(3, 0, 1, 0), None, None);
        assert!(matches!(check(&states, &batch(2, 1, 1, 0)), Err(LogError::InvalidProducerEpoch { current: 3, .. })));
        assert!(check(&states, &batch(4, 1, 1, 0)).is_err());
        assert_eq!(check(&states, &batch(4, 0, 1, 0)).unwrap(), SequenceCheck::Append);
        states.update(&batch(4, 0, 1, 1), None, None);
        assert!(check(&states, &batch(3, 1, 1, 0)).is_err());
    }

    #[test]
    fn an_epoch_that_begins_with_a_marker_starts_at_zero() {
        const TRANSACTIONAL_CONTROL: i16 = 0x30;
        let mut states = ProducerStates::default();
        states.update(&batch(3, 0, 1, 0), None, None);
        states.update(&BatchHeader { attributes: TRANSACTIONAL_CONTROL, ..batch(4, -1, 1, 1) }, None, None);
        assert!(matches!(check(&states, &batch(4, 5, 1, 0)), Err(LogError::OutOfOrderSequence { expected: 0, .. })));
        assert_eq!(check(&states, &batch(4, 0, 1, 0)).unwrap(), SequenceCheck::Append);
    }

    #[test]
    fn sequences_wrap_inside_and_between_batches() {
        let mut states = ProducerStates::default();
        states.update(&batch(0, i32::MAX - 1, 4, 0), None, None);
        assert!(matches!(check(&states, &batch(0, i32::MAX - 1, 4, 0)).unwrap(), SequenceCheck::Duplicate(_)));
        assert_eq!(check(&states, &batch(0, 2, 1, 0)).unwrap(), SequenceCheck::Append);
        let mut states = ProducerStates::default();
        states.update(&batch(0, i32::MAX, 1, 0), None, None);
        assert_eq!(check(&states, &batch(0, 0, 1, 0)).unwrap(), SequenceCheck::Append);
    }

    #[test]
    fn a_failed_write_is_taken_back() {
        let mut states = ProducerStates::default();
        let undo = states.update(&batch(0, 0, 1, 0), None, None).unwrap().undo;
        let known = states.clone();
        let undo_second = states.update(&batch(0, 1, 1, 1), None, None).unwrap().undo;
        states.restore(undo_second);
        assert_eq!(states, known);
        states.restore(undo);
        assert_eq!(states, ProducerStates::default());
    }

    #[test]
    fn silent_producers_expire_whatever_time_their_records_have() {
        let mut states = ProducerStates::default();
        let mut old = batch(0, 0, 1, 0);
        (old.base_timestamp, old.max_timestamp) = (-1, -1);
        let now = Instant::now();
        states.update(&old, None, Some(now));
        states.expire(now);
        assert_eq!(states.entries.len(), 1);
        states.expire(now + levada_env::time::Duration::from_millis(1));
        assert!(states.entries.is_empty());
    }

    #[test]
    fn a_new_id_for_every_batch_does_not_grow_the_state_and_costs_the_silent_ones() {
        let mut states = ProducerStates::default();
        let (mut header, start) = (batch(0, 0, 1, 0), Instant::now());
        for i in 0..(PRODUCERS_KEPT as i64 * 5 / 4) {
            (header.producer_id, header.base_offset) = (i, i);
            states.update(&header, None, Some(start + levada_env::time::Duration::from_millis(i as u64 / 1000)));
            assert!(states.entries.len() <= PRODUCERS_KEPT * 11 / 10);
        }
        assert!(states.entries.len() >= PRODUCERS_KEPT);
        assert!(!states.entries.contains_key(&0) && states.entries.contains_key(&header.producer_id));
        assert!(matches!(check(&states, &header).unwrap(), SequenceCheck::Duplicate(_)));
    }
}
