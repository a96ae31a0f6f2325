//! Decides when the records of several polls become one batch (ADR 19). Pure.
//!
//! A poll is limited in decompressed bytes, so it has only about 250 change events with JSON schemas. A sink that commits a
//! transaction for each batch would spend most of its time on round trips.

use super::SinkTaskOptions;
use crate::task::MIN_OVERLAP;
use levada_bus::ConsumerOptions;
use std::time::Duration;

/// A batch that has reached one of these limits takes no further poll (invariant 9).
const MAX_POLLS: usize = 16;
const MAX_RECORDS: usize = 10_000;
const MAX_BYTES: usize = 7 << 19;
/// With larger records, a sink's time goes into their bytes and not into round trips.
const MAX_RECORD_BYTES: usize = 16 << 10;

/// The polls of one batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Collected {
    pub polls: usize,
    pub records: usize,
    /// The size of their keys and values.
    pub bytes: usize,
    pub conversion: Duration,
}

impl Collected {
    /// Whether the records that are already available should be added. `put` is the shorter of the last two puts, because
    /// a fast sink has slow ones too.
    pub(super) fn wants_more(self, options: &SinkTaskOptions, put_limit: usize, put: Duration) -> bool {
        let fetch_bytes = options.consumer.fetch_bytes;
        let has_backlog = self.bytes >= fetch_bytes / 2 && self.bytes <= self.records * MAX_RECORD_BYTES;
        let fits = self.polls < MAX_POLLS && self.records < MAX_RECORDS.min(put_limit / 2) && self.bytes < MAX_BYTES;
        let is_sink_slower = put >= MIN_OVERLAP.max(self.conversion * 2);
        let is_configured = || options.has_fixed_batch_size || fetch_bytes != ConsumerOptions::default().fetch_bytes;
        has_backlog && fits && is_sink_slower && !is_configured()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: Duration = Duration::from_millis(5);
    const FULL: Collected = Collected { polls: 1, records: 250, bytes: 1 << 20, conversion: Duration::ZERO };

    #[test]
    fn only_a_backlog_for_a_slower_sink_is_merged_and_only_within_the_limits() {
        let options = SinkTaskOptions::default();
        assert!(FULL.wants_more(&options, 1000, SLOW));
        assert!(!FULL.wants_more(&options, 500, SLOW) && !FULL.wants_more(&options, 1000, MIN_OVERLAP / 2));
        for collected in [
            Collected { polls: MAX_POLLS, ..FULL },
            Collected { records: MAX_RECORDS, ..FULL },
            Collected { bytes: MAX_BYTES, ..FULL },
            Collected { conversion: SLOW, ..FULL },
            Collected { records: 10, ..FULL },
            Collected { bytes: 1000, ..FULL },
        ] {
            assert!(!collected.wants_more(&options, usize::MAX, SLOW), "{collected:?}");
        }
    }

    #[test]
    fn configured_sizes_are_kept() {
        let mut options = SinkTaskOptions { has_fixed_batch_size: true, ..SinkTaskOptions::default() };
        assert!(!FULL.wants_more(&options, usize::MAX, SLOW));
        (options.has_fixed_batch_size, options.consumer.fetch_bytes) = (false, 1000);
        assert!(!FULL.wants_more(&options, usize::MAX, SLOW));
    }
}
