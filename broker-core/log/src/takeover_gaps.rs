//! Asks a producer once to retry a batch that leaves a gap in its sequence at a new leader.
//!
//! Clients can send a batch to the new leader before they have queued the retry of one that the previous leader rejected. The usual
//! responses then lose or duplicate records, as described in [`super::rejected_batches`]. After a retriable error, clients send both
//! in order. If the same batch comes again with its gap, the gap is real.
//!
//! Clients queue their retries one by one, so the gap can also follow batches that the new leader has already appended.

use std::collections::BTreeMap;

use levada_kafka_wire::records::{BatchHeader, NO_PRODUCER_ID};

use crate::error::LogError;
use crate::producer_state::{BATCHES_KEPT, ProducerEntry, ProducerStates};
use crate::validate::AppendOrigin;

/// The maximum number of producers tracked (invariant 9).
const MAX_ENTRIES: usize = 4096;

/// For each producer, the epoch and first sequence number of the batch that it was asked to retry.
#[derive(Debug, Default)]
pub(super) struct TakeoverGaps(BTreeMap<i64, (i16, i32)>);

impl TakeoverGaps {
    /// Checks a client's batch for a leader whose epoch began at `epoch_start`.
    pub(super) fn check(
        &mut self,
        producers: &ProducerStates,
        header: &BatchHeader,
        epoch_start: i64,
    ) -> Result<(), LogError> {
        let (producer_id, got) = (header.producer_id, header.base_sequence);
        let entry = producers.entries.get(&producer_id);
        if producer_id == NO_PRODUCER_ID || entry.is_some_and(|entry| is_past_takeover(entry, epoch_start)) {
            return Ok(());
        }
        let has_gap = match entry {
            None => got != 0,
            Some(_) => {
                matches!(producers.check(header, AppendOrigin::Client, None), Err(LogError::OutOfOrderSequence { .. }))
            }
        };
        let batch = (header.producer_epoch, got);
        if self.0.remove(&producer_id) == Some(batch) || !has_gap {
            return Ok(());
        }
        if self.0.len() >= MAX_ENTRIES {
            self.0.pop_first();
        }
        self.0.insert(producer_id, batch);
        Err(LogError::GapAfterTakeover { producer_id, got })
    }
}

/// Whether this leader has appended as many of the producer's batches as can have been in flight to the previous one.
fn is_past_takeover(entry: &ProducerEntry, epoch_start: i64) -> bool {
    entry.batches.len() >= BATCHES_KEPT && entry.batches.front().is_some_and(|oldest| oldest.last_offset >= epoch_start)
}
