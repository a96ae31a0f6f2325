//! The ids of records that were already delivered, for overlapping windows and for lists that are fetched again.

use std::collections::{HashSet, VecDeque};

/// The hashes of the most recent ids. The oldest are evicted first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SeenIds {
    order: VecDeque<i64>,
    known: HashSet<i64>,
}

impl SeenIds {
    /// Restores the hashes of a stored offset.
    pub(super) fn new(numbers: impl IntoIterator<Item = i64>) -> Self {
        let order: VecDeque<i64> = numbers.into_iter().collect();
        Self { known: order.iter().copied().collect(), order }
    }

    /// Records an id, and returns false if it is already known. Keeps at most `max` ids.
    pub(super) fn is_new(&mut self, id: &str, max: usize) -> bool {
        let number = number_of(id);
        if !self.known.insert(number) {
            return false;
        }
        self.order.push_back(number);
        while self.order.len() > max.max(1) {
            let Some(oldest) = self.order.pop_front() else { break };
            self.known.remove(&oldest);
        }
        true
    }

    /// The hashes, oldest first.
    pub(super) fn numbers(&self) -> impl Iterator<Item = i64> {
        self.order.iter().copied()
    }

    /// Whether there are none.
    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

/// The hash of an id. It is stored in offsets, so it must never change.
fn number_of(id: &str) -> i64 {
    let hash = ring::digest::digest(&ring::digest::SHA256, id.as_bytes());
    hash.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | i64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembers_the_most_recent_ids() {
        let mut seen = SeenIds::default();
        assert!(["a", "b", "c"].iter().all(|id| seen.is_new(id, 2)));
        assert!(!seen.is_new("b", 2) && !seen.is_new("c", 2));
        let mut again = SeenIds::new(seen.numbers());
        assert_eq!(again, seen);
        assert!(!again.is_new("c", 2) && again.is_new("a", 2) && again.is_new("b", 2));
    }
}
