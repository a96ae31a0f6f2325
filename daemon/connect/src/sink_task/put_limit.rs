//! Adapts the number of records in a `put` to the sink's speed. Pure.
//!
//! A bulk sink needs large batches. A sink that writes record by record would miss its deadline with those, and start
//! again from the same offset forever. So a task starts with Kafka Connect's batch size, and gets more once it has
//! shown that it is fast enough.

use super::{SinkTaskOptions, options::KAFKA_MAX_POLL_RECORDS};
use std::time::Duration;

/// A batch should take at most this fraction of the deadline.
const DEADLINE_DIVISOR: u32 = 10;
/// The time that Kafka Connect's defaults give a sink for each record. A short deadline means a smaller first batch.
const MILLIS_PER_RECORD: u128 = 600;
const MIN_RECORDS: usize = 10;
/// A shorter `put` may consist of fixed costs, and so says nothing about a larger batch.
const SLOW_PUT: Duration = Duration::from_secs(1);

pub(super) struct PutLimit {
    records: usize,
    /// The first limit. It is also the lowest, because smaller batches do not help a sink whose every call is slow.
    floor: usize,
    /// `None` if the consumer alone limits batches.
    target: Option<Duration>,
    /// The size and the duration of the last batch, if it was slow.
    last_slow: Option<(usize, Duration)>,
}

impl PutLimit {
    pub(super) fn new(options: &SinkTaskOptions) -> Self {
        let deadline = options.times.call_timeout;
        let target = (!options.has_fixed_batch_size).then(|| deadline / DEADLINE_DIVISOR);
        let floor = usize::try_from(deadline.as_millis() / MILLIS_PER_RECORD)
            .unwrap_or(usize::MAX)
            .clamp(MIN_RECORDS, KAFKA_MAX_POLL_RECORDS);
        Self { records: if target.is_some() { floor } else { usize::MAX }, floor, target, last_slow: None }
    }

    /// The maximum size of the next batch.
    pub(super) fn records(&self) -> usize {
        self.records
    }

    /// How long a slow sink needs for `records` at its last speed. Zero for any other sink.
    pub(super) fn expected(&self, records: usize) -> Duration {
        let Some((last, took)) = self.last_slow else { return Duration::ZERO };

        // The limit keeps a larger batch within the target.
        let scaled = took.saturating_mul(u32::try_from(records.div_ceil(last.max(1))).unwrap_or(u32::MAX));
        took.max(scaled.min(self.target.unwrap_or_default()))
    }

    /// Notes that the sink has accepted `records` after calls that lasted `took` in total.
    pub(super) fn accepted(&mut self, records: usize, took: Duration) {
        if records > 0 {
            self.last_slow = (took >= SLOW_PUT).then_some((records, took));
        }

        let Some(target) = self.target else { return };
        let fitting = target.as_nanos().saturating_mul(records as u128) / took.as_nanos().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX).max(self.floor);
        // The fixed cost of a call dominates a small batch, which therefore lowers the limit only if it was too slow.
        self.records = if took > target { fitting } else { self.records.max(fitting) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_sink_gets_large_batches_until_it_slows_down() {
        let mut limit = PutLimit::new(&SinkTaskOptions::default());
        assert_eq!(limit.records(), 500);
        let mut after = |records, millis| {
            limit.accepted(records, Duration::from_millis(millis));
            limit.records()
        };
        assert_eq!([after(500, 50_000), after(500, 10), after(1, 100)], [500, 1_500_000, 1_500_000]);
        assert_eq!([after(10_000, 100_000), after(3000, 3_000_000)], [3000, 500]);
    }

    #[test]
    fn a_short_deadline_makes_the_first_batch_smaller() {
        let mut options = SinkTaskOptions::default();
        options.times.call_timeout = Duration::from_secs(15);
        assert_eq!(PutLimit::new(&options).records(), 25);
    }

    #[test]
    fn a_configured_size_is_not_adapted() {
        let mut limit = PutLimit::new(&SinkTaskOptions { has_fixed_batch_size: true, ..SinkTaskOptions::default() });
        limit.accepted(10_000, Duration::from_secs(200));
        assert_eq!(limit.records(), usize::MAX);
    }

    #[test]
    fn only_a_slow_sink_is_expected_to_take_long() {
        let mut limit = PutLimit::new(&SinkTaskOptions::default());
        limit.accepted(500, Duration::from_secs(5));
        assert_eq!([1, 1000, 50_000].map(|records| limit.expected(records).as_secs()), [5, 10, 30]);

        limit.accepted(1, Duration::from_millis(50));
        assert_eq!(limit.expected(50_000), Duration::ZERO);
    }
}
