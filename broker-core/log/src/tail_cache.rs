//! The newest batches of all partitions, in memory within one process-wide budget. Consumers that keep up read from
//! here.
//!
//! Batches are held by reference to the buffers they were received in. Those that are small, or a small part of their
//! buffer, are copied, so that a few bytes never pin a large buffer. The oldest batch of the process is evicted first.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

/// A batch smaller than this is copied, so that it does not keep its request buffer alive.
pub(super) const COPY_BELOW: usize = 4096;

/// The memory overhead of a cached batch: its entries in both queues and its reference counts.
const OVERHEAD: usize = 192;

/// Seconds without a new batch after which the cache is emptied.
const IDLE_SECONDS: u64 = 10;

/// The age at which consumers that keep up have read a batch.
const STALE_SECONDS: u64 = 4;
/// Stale batches may fill the budget divided by this. A slow but steady load would otherwise fill all of it.
const STALE_DIVISOR: usize = 4;

/// The process-wide budget.
#[derive(Debug)]
pub(crate) struct TailCache {
    budget: usize,
    order: Mutex<Order>,
}

#[derive(Debug, Default)]
struct Order {
    /// The cache's clock: the number of calls of [`TailCache::release_if_idle`].
    second: u64,
    /// When the last batch came, unless the cache has been emptied since.
    last_added: Option<u64>,
    used: usize,
    queue: VecDeque<Entry>,
}

/// The place of a batch in the order of eviction.
#[derive(Debug)]
struct Entry {
    tail: Weak<PartitionTail>,
    /// Its sequence number in that partition.
    number: u64,
    size: usize,
    /// When it was added.
    second: u64,
}

/// A cached batch. Its header and records may be in separate buffers.
#[derive(Debug, Clone)]
pub(super) struct CachedBatch {
    pub(super) base_offset: i64,
    pub(super) next_offset: i64,
    pub(super) is_transparent: bool,
    pub(super) header: Bytes,
    pub(super) records: Bytes,
}

impl CachedBatch {
    pub(super) fn size(&self) -> usize {
        self.header.len() + self.records.len()
    }
}

/// The part of the cache that belongs to one partition: batches without a gap up to the log end.
#[derive(Debug, Default)]
pub(super) struct PartitionTail {
    batches: Mutex<Tail>,
}

#[derive(Debug, Default)]
struct Tail {
    queue: VecDeque<CachedBatch>,
    /// The sequence number of the first batch in the queue, counting all batches ever cached for the partition.
    first: u64,
}

impl TailCache {
    /// A cache of at most `budget` bytes; 0 turns it off.
    pub(crate) fn new(budget: usize) -> Arc<Self> {
        Arc::new(Self { budget, order: Mutex::default() })
    }

    /// Bytes held.
    #[cfg(test)]
    pub(crate) fn used(&self) -> usize {
        self.order.lock().used
    }

    /// Adds the batches just written to a partition.
    pub(super) fn insert(&self, tail: &Arc<PartitionTail>, batches: Vec<CachedBatch>) {
        if self.budget == 0 {
            return;
        }
        let mut added = Vec::with_capacity(batches.len());
        {
            let mut inner = tail.batches.lock();
            for batch in batches {
                added.push((inner.first + inner.queue.len() as u64, batch.size() + OVERHEAD));
                inner.queue.push_back(batch);
            }
        }

        let mut order = self.order.lock();
        let second = order.second;
        order.last_added = Some(second);
        for (number, size) in added {
            order.used += size;
            order.queue.push_back(Entry { tail: Arc::downgrade(tail), number, size, second });
        }
        let evicted = order.take_oldest(self.budget, 0);
        drop(order);

        evict(evicted);
    }

    /// Called once a second. Evicts the batches that consumers have had time to read, and empties the cache after a period
    /// without appends, so that an idle node frees memory. Returns whether it has emptied the cache.
    pub(super) fn release_if_idle(&self) -> bool {
        let mut order = self.order.lock();
        order.second += 1;

        let now = order.second;
        let is_idle = order.last_added.take_if(|added| now - *added >= IDLE_SECONDS).is_some();
        let evicted = if is_idle {
            order.used = 0;
            std::mem::take(&mut order.queue).into()
        } else {
            order.take_oldest(self.budget / STALE_DIVISOR, STALE_SECONDS)
        };
        drop(order);

        evict(evicted);
        is_idle
    }
}

impl Order {
    /// Takes the oldest entries until at most `kept_bytes` are used, but none that is younger than `min_age_seconds`.
    fn take_oldest(&mut self, kept_bytes: usize, min_age_seconds: u64) -> Vec<Entry> {
        let now = self.second;
        let mut taken = Vec::new();
        while self.used > kept_bytes {
            let Some(entry) = self.queue.pop_front_if(|oldest| now - oldest.second >= min_age_seconds) else { break };
            self.used -= entry.size;
            taken.push(entry);
        }
        taken
    }
}

fn evict(entries: Vec<Entry>) {
    for entry in entries {
        if let Some(tail) = entry.tail.upgrade() {
            tail.evict_through(entry.number);
        }
    }
}

impl PartitionTail {
    fn evict_through(&self, number: u64) {
        let mut inner = self.batches.lock();
        while inner.first <= number && inner.queue.pop_front().is_some() {
            inner.first += 1;
        }

        if inner.queue.is_empty() {
            inner.queue = VecDeque::new();
        }
    }

    /// Drops the batches that end at or before `offset`, after compaction rewrote them.
    pub(super) fn forget_below(&self, offset: i64) {
        let mut inner = self.batches.lock();
        while inner.queue.front().is_some_and(|batch| batch.next_offset <= offset) {
            inner.queue.pop_front();
            inner.first += 1;
        }
    }

    /// Drops everything: the log was truncated, or a write failed half-way.
    pub(super) fn clear(&self) {
        let mut inner = self.batches.lock();
        inner.first += inner.queue.len() as u64;
        inner.queue.clear();
    }

    /// Returns whole batches, from the one that holds `start` up to `end`, within `max_bytes`. With `at_least_one`, the
    /// first batch is returned whatever its size. Returns `None` if `start` is not in the cache.
    pub(super) fn read(&self, start: i64, end: i64, max_bytes: usize, at_least_one: bool) -> Option<Vec<CachedBatch>> {
        let inner = self.batches.lock();
        if inner.queue.front()?.base_offset > start {
            return None;
        }
        let from = inner.queue.partition_point(|batch| batch.next_offset <= start);
        let mut taken = 0;
        let mut found = Vec::new();
        for batch in inner.queue.iter().skip(from).take_while(|batch| batch.next_offset <= end) {
            taken += batch.size();
            if taken > max_bytes && !(at_least_one && found.is_empty()) {
                break;
            }
            found.push(batch.clone());
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base_offset: i64, records: i64, size: usize) -> CachedBatch {
        let records_bytes = Bytes::from(vec![0; size - 61]);
        CachedBatch {
            is_transparent: false,
            base_offset,
            next_offset: base_offset + records,
            header: Bytes::from_static(&[0; 61]),
            records: records_bytes,
        }
    }

    fn offsets(found: Option<Vec<CachedBatch>>) -> Option<Vec<i64>> {
        found.map(|batches| batches.iter().map(|batch| batch.base_offset).collect())
    }

    #[test]
    fn reads_whole_batches_within_limits() {
        let cache = TailCache::new(10_000);
        let tail = Arc::new(PartitionTail::default());
        cache.insert(&tail, (0..5).map(|i| batch(100 + i * 10, 10, 100)).collect());
        assert_eq!(offsets(tail.read(99, 1000, 1000, true)), None, "older than the cache");
        assert_eq!(
            offsets(tail.read(115, 1000, 250, true)),
            Some(vec![110, 120]),
            "a start inside gives the whole batch"
        );
        assert_eq!(
            offsets(tail.read(115, 135, 1000, true)),
            Some(vec![110, 120]),
            "the end cuts before a batch it is in"
        );
        assert_eq!(offsets(tail.read(115, 1000, 10, true)), Some(vec![110]));
        assert_eq!(offsets(tail.read(115, 1000, 10, false)), Some(vec![]));
        assert_eq!(offsets(tail.read(150, 150, 1000, true)), Some(vec![]));
        tail.clear();
        assert_eq!(offsets(tail.read(115, 1000, 1000, true)), None);
    }

    #[test]
    fn the_oldest_batch_of_all_partitions_goes_first_and_the_budget_holds() {
        let cache = TailCache::new(350 + 3 * OVERHEAD);
        let (a, b) = (Arc::new(PartitionTail::default()), Arc::new(PartitionTail::default()));
        cache.insert(&a, vec![batch(0, 1, 100), batch(1, 1, 100)]);
        cache.insert(&b, vec![batch(0, 1, 100)]);
        cache.insert(&a, vec![batch(2, 1, 100)]);
        assert_eq!(cache.used(), 300 + 3 * OVERHEAD);
        assert_eq!(offsets(a.read(0, 9, 1000, true)), None);
        assert_eq!(offsets(a.read(1, 9, 1000, true)), Some(vec![1, 2]));
        a.clear();
        cache.insert(&a, vec![batch(3, 1, 100)]);
        cache.insert(&b, vec![batch(1, 1, 250)]);
        assert_eq!(
            offsets(a.read(3, 9, 1000, true)),
            Some(vec![3]),
            "stale entries of cleared batches evict nothing newer"
        );
        assert_eq!(offsets(b.read(1, 9, 1000, true)), Some(vec![1]));
        assert!(cache.used() <= 350 + 3 * OVERHEAD);
    }

    #[test]
    fn a_steady_load_keeps_only_its_recent_batches() {
        let cache = TailCache::new(100_000);
        let tail = Arc::new(PartitionTail::default());
        for offset in 0..10 {
            cache.insert(&tail, vec![batch(offset, 1, 10_000)]);
            assert!(!cache.release_if_idle());
        }

        assert_eq!(offsets(tail.read(6, 10, usize::MAX, true)), None);
        assert_eq!(offsets(tail.read(7, 10, usize::MAX, true)), Some(vec![7, 8, 9]));
        assert_eq!(cache.used(), 3 * (10_000 + OVERHEAD));
    }

    #[test]
    fn only_an_idle_cache_is_emptied() {
        let cache = TailCache::new(10_000);
        let tail = Arc::new(PartitionTail::default());
        for offset in 0..30 {
            cache.insert(&tail, vec![batch(offset, 1, 100)]);
            assert!(!cache.release_if_idle());
        }
        let emptied = (0..100).map(|_| cache.release_if_idle()).collect::<Vec<_>>();
        assert_eq!(emptied.iter().position(|emptied| *emptied), Some(IDLE_SECONDS as usize - 2));
        assert_eq!(emptied.iter().filter(|emptied| **emptied).count(), 1);
        assert_eq!((cache.used(), offsets(tail.read(29, 30, 1000, true))), (0, None));
        cache.insert(&tail, vec![batch(30, 1, 100)]);
        assert_eq!(offsets(tail.read(30, 31, 1000, true)), Some(vec![30]));
    }
}
