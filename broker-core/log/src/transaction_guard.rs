//! Guards that detect a marker between the verification of a transaction and its first append (KIP-890).

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use parking_lot::Mutex;

/// Unused guards are dropped beyond this number (invariant 9).
const GUARDS_KEPT: usize = 1024;

/// Taken before a producer's transaction is verified with the coordinator. A marker of the producer invalidates it,
/// because an earlier verification does not apply after the marker (KIP-890).
#[derive(Debug, Clone)]
pub struct TransactionGuard(Arc<Guard>);

#[derive(Debug)]
struct Guard {
    is_void: AtomicBool,
    first_sequence: AtomicI32,
}

impl TransactionGuard {
    /// Whether no marker of the producer has arrived since the guard was taken.
    #[inline]
    pub fn is_valid(&self) -> bool {
        !self.0.is_void.load(Ordering::Acquire)
    }

    /// The lowest sequence number of the batches that share this guard.
    pub(super) fn first_sequence(&self) -> i32 {
        self.0.first_sequence.load(Ordering::Acquire)
    }
}

/// The current guards, by producer id.
#[derive(Debug, Default)]
pub struct TransactionGuards(Mutex<HashMap<i64, TransactionGuard>>);

impl TransactionGuards {
    /// Call this before verifying the transaction of a producer whose batch begins at `sequence`.
    pub fn guard(&self, producer_id: i64, sequence: i32) -> TransactionGuard {
        let mut guards = self.0.lock();
        if let Some(guard) = guards.get(&producer_id) {
            guard.0.first_sequence.fetch_min(sequence, Ordering::AcqRel);
            return guard.clone();
        }
        if guards.len() >= GUARDS_KEPT {
            guards.retain(|_, guard| Arc::strong_count(&guard.0) > 1);
        }
        let guard = Guard { is_void: AtomicBool::new(false), first_sequence: AtomicI32::new(sequence) };
        let guard = TransactionGuard(Arc::new(guard));
        guards.insert(producer_id, guard.clone());
        guard
    }

    /// Invalidates the producer's guard, before its marker is written.
    pub fn void(&self, producer_id: i64) {
        if let Some(guard) = self.0.lock().remove(&producer_id) {
            guard.0.is_void.store(true, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_invalidates_earlier_guards() {
        let guards = TransactionGuards::default();
        let (later, first) = (guards.guard(1, 5), guards.guard(1, 0));
        assert_eq!((later.first_sequence(), first.is_valid()), (0, true));
        guards.void(1);
        assert!(!later.is_valid() && guards.guard(1, 7).is_valid());
    }
}
