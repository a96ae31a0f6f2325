//! Counters and latencies of one task. `levada_monitor::metrics` exports them.

use super::recent_records::RecentRecords;
use levada_env::Instant;
use levada_telemetry::prometheus::LatencyHistogram;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::atomic::{AtomicI64, AtomicU64, Ordering},
    time::Duration,
};

/// Unacknowledged batches whose latency is measured. Further ones are not observed (invariant 9).
const MAX_TIMED_BATCHES: usize = 1024;

/// A task's counters. Only the task's own thread and its supervisor write; anyone may read.
#[derive(Debug, Default)]
pub struct TaskMetrics {
    /// Records polled from the source, before transforms.
    pub source_record_poll: AtomicU64,
    /// Records acknowledged by the log.
    pub source_record_write: AtomicU64,
    /// Records polled and not yet acknowledged.
    pub source_record_active_count: AtomicU64,
    /// Time spent in `poll`.
    pub source_poll_time_micros: AtomicU64,
    /// Records fetched, before transforms.
    pub sink_record_read: AtomicU64,
    /// Records put.
    pub sink_record_send: AtomicU64,
    /// Records put and not yet committed.
    pub sink_record_active_count: AtomicU64,
    /// Records that were deleted, or lost by the log, before the task read them.
    pub sink_record_lost: AtomicU64,
    /// Time spent in `put`.
    pub sink_put_time_micros: AtomicU64,
    /// Topic partitions assigned to the task.
    pub partition_count: AtomicU64,
    /// Batches polled or put.
    pub batch_count: AtomicU64,
    /// Offset commits completed.
    pub offset_commit_success: AtomicU64,
    /// Offset commits that failed.
    pub offset_commit_failure: AtomicU64,
    /// Offset commits skipped because of a retriable error of the connector.
    pub offset_commit_skip: AtomicU64,
    /// Operations on records that failed.
    pub record_errors: AtomicU64,
    /// Records that failed permanently.
    pub record_failures: AtomicU64,
    /// Records skipped because errors are tolerated.
    pub records_skipped: AtomicU64,
    /// Operations retried.
    pub retries: AtomicU64,
    /// Records handed to the dead letter queue.
    pub dead_letter_requests: AtomicU64,
    /// Records that the dead letter queue's topic rejected.
    pub dead_letter_failures: AtomicU64,
    /// Errors written to the log.
    pub errors_logged: AtomicU64,
    /// `last-error-timestamp`: milliseconds since the epoch, 0 for never.
    pub last_error_timestamp: AtomicI64,
    /// Source: from poll to acknowledgement. Sink: from a record's timestamp to the end of its put. One observation per batch.
    pub latency: LatencyHistogram,
    /// The outcomes of the latest records.
    pub(super) recent: RecentRecords,
    topics: Mutex<HashMap<String, u64>>,
    /// Source: the number of each unacknowledged batch's first record, and when the batch was polled.
    polled: Mutex<VecDeque<(u64, Instant)>>,
}

impl TaskMetrics {
    /// Increases a counter.
    pub fn add(counter: &AtomicU64, amount: u64) {
        counter.fetch_add(amount, Ordering::Relaxed);
    }

    pub(crate) fn set(counter: &AtomicU64, value: u64) {
        counter.store(value, Ordering::Relaxed);
    }

    /// Counts `records` of `topic`; true when they are the topic's first. Called once a batch.
    pub(crate) fn count_topic(&self, topic: &str, records: u64) -> bool {
        let mut topics = self.topics.lock();
        if let Some(count) = topics.get_mut(topic) {
            *count += records;
            return false;
        }
        topics.insert(topic.to_owned(), records);
        true
    }

    /// Notes a completed batch of this many records, including those that failed and were skipped.
    pub(crate) fn handled(&self, records: u64) {
        self.recent.handled(records);
    }

    /// A source has polled a batch with records. `appended` records were handed to the producer before it.
    pub fn source_batch_polled(&self, appended: u64, now: Instant) {
        let mut polled = self.polled.lock();
        // Every record of the previous batch was dropped or skipped.
        if polled.back().is_some_and(|(first, _)| *first == appended) {
            polled.pop_back();
        }
        if polled.len() < MAX_TIMED_BATCHES {
            polled.push_back((appended, now));
        }
    }

    /// The log has acknowledged `settled` of a source's records. Observes each batch whose first record is among them.
    pub fn source_records_settled(&self, settled: u64, now: Instant) {
        let mut polled = self.polled.lock();
        while let Some((_, at)) = polled.front().copied().filter(|(first, _)| *first < settled) {
            polled.pop_front();
            self.latency.observe(now.saturating_duration_since(at));
        }
    }

    /// A sink has put a batch whose first record has `timestamp_ms`, which is negative for a record without one.
    pub fn sink_batch_put(&self, timestamp_ms: i64, now_ms: i64) {
        if timestamp_ms >= 0 {
            self.latency.observe(Duration::from_millis(now_ms.saturating_sub(timestamp_ms).max(0) as u64));
        }
    }

    /// Drops the counts of topics that were deleted.
    pub fn forget_topics(&self, deleted: &[String]) {
        let mut topics = self.topics.lock();
        for topic in deleted {
            topics.remove(topic);
        }
    }

    /// Records moved per topic.
    pub fn topics(&self) -> Vec<(String, u64)> {
        let mut topics: Vec<_> = self.topics.lock().iter().map(|(topic, count)| (topic.clone(), *count)).collect();
        topics.sort();
        topics
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_telemetry::prometheus::{MetricsPage, SeriesLimits};

    levada_telemetry::metrics! {
        _METRICS;
        /// Latency.
        LATENCY = Histogram "latency" [];
    }

    /// The number of observations, and their sum in seconds.
    fn totals(metrics: &TaskMetrics) -> (u64, f64) {
        let mut page = MetricsPage::new(SeriesLimits { partition: 100, task: 100 });
        page.add(&LATENCY, [], metrics.latency.clone());

        let text = page.encode();
        let value = |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        (value("latency_count ").parse().unwrap(), value("latency_sum ").parse().unwrap())
    }

    #[test]
    fn reports_the_first_records_of_a_topic() {
        let metrics = TaskMetrics::default();
        assert!(metrics.count_topic("a", 2));
        assert!(!metrics.count_topic("a", 3));
        assert_eq!(metrics.topics(), [("a".to_owned(), 5)]);
    }

    #[test]
    fn a_source_batch_is_observed_once_when_its_first_record_is_acknowledged() {
        let (metrics, start) = (TaskMetrics::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        metrics.source_batch_polled(0, at(0));
        // A transform drops all of the second batch.
        metrics.source_batch_polled(10, at(1));
        metrics.source_batch_polled(10, at(5));
        metrics.source_records_settled(0, at(5));
        assert_eq!(totals(&metrics), (0, 0.0));
        metrics.source_records_settled(10, at(6));
        assert_eq!(totals(&metrics), (1, 6.0));
        metrics.source_records_settled(11, at(7));
        metrics.source_records_settled(20, at(8));
        assert_eq!(totals(&metrics), (2, 8.0));
    }

    #[test]
    fn unacknowledged_batches_take_bounded_memory() {
        let metrics = TaskMetrics::default();
        (0..5000).for_each(|appended| metrics.source_batch_polled(appended, Instant::now()));
        assert_eq!(metrics.polled.lock().len(), MAX_TIMED_BATCHES);
    }

    #[test]
    fn sink_latency_skips_missing_timestamps_and_is_never_negative() {
        let metrics = TaskMetrics::default();
        for timestamp_ms in [-1, 1000, i64::MAX] {
            metrics.sink_batch_put(timestamp_ms, 3000);
        }
        assert_eq!(totals(&metrics), (2, 2.0));
    }
}
