//! Tracks clients' usage against their quotas, and computes how long to throttle them. Each node counts separately.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use levada_env::time::{Duration, Instant};
use parking_lot::Mutex;

use super::Principal;
use levada_broker_quorum::MetadataQuorum;

/// A client that was idle may use the quota of this many seconds at once, as with Kafka's default windows.
const BURST_SECONDS: f64 = 10.0;
/// The longest pause. A client whose debt is larger pauses again after its next request.
const MAX_PAUSE_SECONDS: f64 = 300.0;
/// The maximum number of buckets. Clients choose their ids freely, so the number needs a limit (invariant 9).
const MAX_BUCKETS: usize = 100_000;

/// The resource that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QuotaKind {
    /// Bytes produced.
    Produce,
    /// Bytes fetched.
    Fetch,
    /// Time spent on requests, in nanoseconds.
    Request,
    /// Partitions created or deleted.
    ControllerMutation,
}

impl QuotaKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Produce, Self::Fetch, Self::Request, Self::ControllerMutation];

    /// Kafka's name of the quota.
    #[inline]
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
        }
    }
}

/// The quota that applies to a client.
#[derive(Debug, Clone, Copy)]
pub struct Quota {
    per_second: f64,
    /// The bucket key: a hash of the kind, the value and the entity that shares the quota. So a changed quota starts
    /// with an empty bucket.
    bucket: u64,
}

impl Quota {
    /// How much an idle client may use without a pause.
    #[inline]
    pub fn burst(self) -> usize {
        (self.per_second * BURST_SECONDS) as usize
    }
}

/// A leaky bucket. Its level is the usage in seconds' worth of the quota, so it falls by one each second.
#[derive(Debug)]
struct Bucket {
    level: f64,
    at: Instant,
}

impl Bucket {
    fn level_at(&self, now: Instant) -> f64 {
        (self.level - now.saturating_duration_since(self.at).as_secs_f64()).max(0.0)
    }

    fn add(&mut self, seconds: f64, now: Instant) -> Duration {
        *self = Self { level: self.level_at(now) + seconds, at: now.max(self.at) };
        Duration::from_secs_f64((self.level - BURST_SECONDS).clamp(0.0, MAX_PAUSE_SECONDS))
    }
}

/// Tracks the quota usage of all clients of this node.
pub struct QuotaManager {
    quorum: Arc<dyn MetadataQuorum>,
    hasher: RandomState,
    buckets: Mutex<HashMap<u64, Bucket>>,
}

impl QuotaManager {
    /// Enforces the quotas in the metadata.
    pub fn new(quorum: Arc<dyn MetadataQuorum>) -> Self {
        Self { quorum, hasher: RandomState::new(), buckets: Mutex::default() }
    }

    /// A client's quota. Other nodes and callers inside this process have none.
    #[inline]
    pub fn quota(&self, kind: QuotaKind, principal: &Principal, client_id: Option<&Arc<str>>) -> Option<Quota> {
        if principal.is_node() {
            return None;
        }
        let (value, sharers) = self.quorum.image().client_quotas.find(kind.key(), &principal.name, client_id)?;
        const NANOSECONDS_PER_PERCENT: f64 = 1e7;
        let per_second = if kind == QuotaKind::Request { value * NANOSECONDS_PER_PERCENT } else { value };
        Some(Quota { per_second, bucket: self.hasher.hash_one((kind, value.to_bits(), sharers)) })
    }

    /// Counts `amount` against a quota. Returns how long the client must pause.
    pub fn record(&self, quota: Quota, amount: u64, now: Instant) -> Duration {
        let mut buckets = self.buckets.lock();
        if buckets.len() >= MAX_BUCKETS {
            // Evict the half of the buckets with the lowest levels.
            let mut all: Vec<_> = buckets.drain().collect();
            all.select_nth_unstable_by(MAX_BUCKETS / 2, |a, b| b.1.level_at(now).total_cmp(&a.1.level_at(now)));
            buckets.extend(all.into_iter().take(MAX_BUCKETS / 2));
        }
        buckets.entry(quota.bucket).or_insert(Bucket { level: 0.0, at: now }).add(amount as f64 / quota.per_second, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_pauses_for_what_it_uses_beyond_the_burst() {
        let start = Instant::now();
        let mut bucket = Bucket { level: 0.0, at: start };
        let mut pause = |used, second| bucket.add(used, start + Duration::from_secs(second)).as_secs();
        assert_eq!([pause(10.0, 0), pause(3.0, 0), pause(2.0, 3), pause(0.0, 5)], [0, 3, 2, 0]);
        assert_eq!(pause(11.0, 1000), 1, "idle time saves up one burst at most");
        assert_eq!(pause(f64::INFINITY, 1000), 300);
    }
}
