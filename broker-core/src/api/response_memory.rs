//! The memory that responses hold until they are written to their connection. It has its own budget (invariant 9), so
//! that consumers that do not read their sockets cannot pin what the tail cache has evicted.
//!
//! No request waits for this budget. When it is exhausted, fetches are served from the segment files, which takes no
//! memory. Batches that must be decompressed cannot be served in that way. A reserve beyond the budget lets a response
//! hold one of them, so that a few slow consumers do not stall the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory that a slice uses in addition to its bytes.
pub(crate) const SLICE_OVERHEAD: usize = 64;

/// The memory beyond the budget for the first decompressed batch of each response.
const RESERVE_BYTES: usize = 32 << 20;

/// The budget. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct ResponseMemory(Option<Arc<Share>>);

#[derive(Debug)]
struct Share {
    limit: usize,
    used: AtomicUsize,
}

impl ResponseMemory {
    /// A budget of `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self(Some(Arc::new(Share { limit, used: AtomicUsize::new(0) })))
    }

    /// For in-process callers, which consume their responses immediately and limit their own requests.
    pub(crate) fn unaccounted() -> Self {
        Self(None)
    }

    /// An empty reservation.
    pub(crate) fn hold(&self) -> HeldMemory {
        HeldMemory { share: self.0.clone(), bytes: 0 }
    }

    /// Bytes held.
    pub(crate) fn used(&self) -> usize {
        self.0.as_ref().map_or(0, |share| share.used.load(Ordering::Relaxed))
    }

    /// Whether more than half is used. Connections that hold memory without making progress are then closed.
    pub(crate) fn is_short(&self) -> bool {
        self.0.as_ref().is_some_and(|share| self.used() > share.limit / 2)
    }
}

/// The memory that one response holds. Released when dropped.
#[derive(Debug, Default)]
pub(crate) struct HeldMemory {
    share: Option<Arc<Share>>,
    bytes: usize,
}

impl HeldMemory {
    /// Reserves `bytes` more, if the budget allows it.
    pub(crate) fn try_add(&mut self, bytes: usize) -> bool {
        self.add_if(bytes, |used, limit| used.saturating_add(bytes) <= limit)
    }

    /// Reserves `bytes` more, unless both the budget and the reserve are exhausted. The last reservation may exceed the
    /// reserve, so that a batch of any size can be served.
    pub(crate) fn try_add_from_reserve(&mut self, bytes: usize) -> bool {
        self.add_if(bytes, |used, limit| used < limit.saturating_add(RESERVE_BYTES))
    }

    fn add_if(&mut self, bytes: usize, allows: impl Fn(usize, usize) -> bool) -> bool {
        let Some(share) = &self.share else { return true };
        let fits = |used: usize| used.checked_add(bytes).filter(|_| allows(used, share.limit));
        let taken = share.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok();
        if taken {
            self.bytes += bytes;
        }
        taken
    }

    /// Reserves `bytes` more, even past the limit. For responses that already exist.
    pub(crate) fn add(&mut self, bytes: usize) {
        if let Some(share) = &self.share {
            share.used.fetch_add(bytes, Ordering::Relaxed);
            self.bytes += bytes;
        }
    }

    /// An empty reservation from the same budget.
    pub(crate) fn another(&self) -> Self {
        Self { share: self.share.clone(), bytes: 0 }
    }

    /// Takes over a reservation that [`Self::another`] returned.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Bytes held.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for HeldMemory {
    fn drop(&mut self) {
        if let Some(share) = &self.share {
            share.used.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforces_the_limit_and_releases_memory_on_drop() {
        let memory = ResponseMemory::new(100);
        let (mut a, mut b) = (memory.hold(), memory.hold());
        assert!(a.try_add(40) && !memory.is_short());
        assert!(b.try_add(60) && memory.is_short());
        assert!(!a.try_add(1) && !b.try_add(usize::MAX));
        a.add(10);
        assert_eq!(memory.used(), 110);
        drop((a, b));
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn the_reserve_admits_any_size_until_it_is_exhausted() {
        let memory = ResponseMemory::new(100);
        let mut response = memory.hold();
        let mut job = response.another();
        assert!(job.try_add(100) && !job.try_add(1));
        assert!(job.try_add_from_reserve(2 * RESERVE_BYTES) && !response.try_add_from_reserve(1));
        response.merge(job);
        assert_eq!(memory.used(), 100 + 2 * RESERVE_BYTES);
        drop(response);
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn callers_inside_the_process_are_not_counted() {
        let memory = ResponseMemory::unaccounted();
        assert!(memory.hold().try_add(usize::MAX) && !memory.is_short());
    }
}
