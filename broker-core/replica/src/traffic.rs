//! Produce and fetch counters of a topic. They last as long as the topic, whichever of its partitions this broker holds.

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// The current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Kafka's `BrokerTopicMetrics`. As in Kafka, a request counts once for each of its partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Traffic<T = u64> {
    /// Bytes of record batches accepted from producers.
    pub bytes_in: T,
    /// Records in those batches.
    pub records_in: T,
    /// Bytes of record batches returned to consumers.
    pub bytes_out: T,
    /// Produce requests.
    pub produces: T,
    /// Produce requests that failed.
    pub failed_produces: T,
    /// Fetch requests of consumers and followers.
    pub fetches: T,
    /// Fetch requests that failed.
    pub failed_fetches: T,
}

impl Traffic<Counter> {
    /// The current values.
    pub fn snapshot(&self) -> Traffic {
        Traffic {
            bytes_in: self.bytes_in.get(),
            records_in: self.records_in.get(),
            bytes_out: self.bytes_out.get(),
            produces: self.produces.get(),
            failed_produces: self.failed_produces.get(),
            fetches: self.fetches.get(),
            failed_fetches: self.failed_fetches.get(),
        }
    }
}
