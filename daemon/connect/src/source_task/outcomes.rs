//! Tracks the outcome of each polled record in poll order, for a task that requested record metadata. Pure.

use levada_connector_api::RecordMetadata;
use std::collections::VecDeque;

/// The number of unreported records at which an at-least-once task stops polling (invariant 9). The connector's task
/// retains these records too.
const MAX_UNREPORTED: usize = 65_536;

/// Merges the records that were skipped with those that the producer reports.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// For each unreported record, whether it was appended to the producer.
    is_appended: VecDeque<bool>,
    /// The producer's results for the oldest appended records.
    results: VecDeque<Option<RecordMetadata>>,
}

impl Outcomes {
    /// Adds the next polled record.
    pub(super) fn push(&mut self, is_appended: bool) {
        self.is_appended.push_back(is_appended);
    }

    /// Adds the producer's next results.
    pub(super) fn acknowledged(&mut self, results: Vec<Option<RecordMetadata>>) {
        self.results.extend(results);
    }

    /// All unreported records were discarded.
    pub(super) fn aborted(&mut self) {
        self.is_appended.iter_mut().for_each(|is_appended| *is_appended = false);
        self.results.clear();
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_appended.len() >= MAX_UNREPORTED
    }

    /// Takes the records up to the first one that is still in flight.
    pub(super) fn take(&mut self) -> Vec<Option<RecordMetadata>> {
        let mut taken = Vec::new();
        while let Some(&is_appended) = self.is_appended.front() {
            let Some(outcome) = (if is_appended { self.results.pop_front() } else { Some(None) }) else { break };
            taken.push(outcome);
            self.is_appended.pop_front();
        }
        // Any further results belong to the offsets that a transaction appended after its records.
        self.results.clear();
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_record_waits_for_the_records_before_it() {
        let at = |offset| Some(RecordMetadata::new("t".into(), 0, offset, 0));
        let mut outcomes = Outcomes::default();
        for is_appended in [false, true, false, true] {
            outcomes.push(is_appended);
        }
        assert_eq!(outcomes.take(), [None]);
        outcomes.acknowledged(vec![at(7)]);
        assert_eq!(outcomes.take(), [at(7), None]);
        outcomes.acknowledged(vec![at(8), at(99)]);
        assert_eq!(outcomes.take(), [at(8)]);
        outcomes.push(true);
        assert_eq!(outcomes.take(), [], "the surplus result is not this record's");
        outcomes.acknowledged(vec![at(9)]);
        outcomes.aborted();
        assert_eq!(outcomes.take(), [None]);
    }
}
