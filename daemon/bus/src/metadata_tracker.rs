//! Where each appended record was written, in append order. Pure; for implementations of [`super::BusProducer`].

use levada_connector_api::{RecordMetadata, TopicPartition};
use std::collections::{HashMap, VecDeque};

/// The offset of a record when the broker returned none.
const UNKNOWN: i64 = -1;

/// Records that have not been reported yet, and the state of their batches.
#[derive(Debug, Default)]
pub(crate) struct MetadataTracker {
    /// The batch and the timestamp of each record.
    records: VecDeque<(u64, i64)>,
    batches: HashMap<u64, Batch>,
}

#[derive(Debug, Default)]
struct Batch {
    unreported: usize,
    /// First offset and length of each run of consecutive offsets.
    runs: VecDeque<(i64, usize)>,
    outcome: Option<Outcome>,
}

#[derive(Debug)]
enum Outcome {
    Written(TopicPartition),
    Skipped,
}

impl MetadataTracker {
    /// A record was appended to `batch`.
    pub(crate) fn appended(&mut self, batch: u64, timestamp: Option<i64>) {
        self.records.push_back((batch, timestamp.unwrap_or(UNKNOWN)));
        self.batches.entry(batch).or_default().unreported += 1;
    }

    /// The next `records` of a batch have consecutive offsets from `offset` on.
    pub(crate) fn located(&mut self, batch: u64, offset: i64, records: usize) {
        if let Some(batch) = self.batches.get_mut(&batch) {
            batch.runs.push_back((offset, records));
        }
    }

    /// All records of a batch are acknowledged.
    pub(crate) fn written(&mut self, batch: u64, partition: TopicPartition) {
        self.settle(batch, Outcome::Written(partition));
    }

    /// Marks a rejected batch as skipped. Until this call, the batch blocks the reporting of all later records.
    pub(crate) fn skipped(&mut self, batch: u64) {
        self.settle(batch, Outcome::Skipped);
    }

    fn settle(&mut self, batch: u64, outcome: Outcome) {
        if let Some(batch) = self.batches.get_mut(&batch) {
            batch.outcome = Some(outcome);
        }
    }

    /// Takes the records up to the first one whose outcome is not known.
    pub(crate) fn take(&mut self) -> Vec<Option<RecordMetadata>> {
        let mut taken = Vec::new();
        while let Some(&(name, timestamp)) = self.records.front()
            && let Some(batch) = self.batches.get_mut(&name)
            && let Some(outcome) = &batch.outcome
        {
            taken.push(match outcome {
                Outcome::Skipped => None,
                Outcome::Written(at) => {
                    Some(RecordMetadata::new(at.topic.clone(), at.partition, next_offset(&mut batch.runs), timestamp))
                }
            });
            self.records.pop_front();
            batch.unreported -= 1;
            if batch.unreported == 0 {
                self.batches.remove(&name);
            }
        }
        taken
    }
}

fn next_offset(runs: &mut VecDeque<(i64, usize)>) -> i64 {
    let Some((next, left)) = runs.front_mut() else { return UNKNOWN };
    let offset = (*next).max(UNKNOWN);
    *next += i64::from(offset != UNKNOWN);
    *left = left.saturating_sub(1);
    if *left == 0 {
        runs.pop_front();
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_reported_in_append_order_whatever_the_order_of_responses() {
        let mut tracker = MetadataTracker::default();
        for (number, batch) in [0, 1, 0, 3, 1, 0].into_iter().enumerate() {
            tracker.appended(batch, Some(number as i64));
        }
        let partition = |partition| TopicPartition { topic: "t".into(), partition };
        let at = |partition, offset, timestamp| Some(RecordMetadata::new("t".into(), partition, offset, timestamp));
        tracker.located(1, UNKNOWN, 2);
        tracker.written(1, partition(1));
        tracker.located(0, 10, 2);
        assert_eq!(tracker.take(), []);
        tracker.located(0, 20, 1);
        tracker.written(0, partition(0));
        assert_eq!(tracker.take(), [at(0, 10, 0), at(1, -1, 1), at(0, 11, 2)]);
        tracker.skipped(3);
        assert_eq!(tracker.take(), [None, at(1, -1, 4), at(0, 20, 5)]);
        assert!(tracker.batches.is_empty());
    }
}
