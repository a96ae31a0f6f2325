//! Shows whether records have shifted during a pass, by comparing it with the next one. Pure.
//!
//! A pass skips a record only if another one leaves a page that was read already. That one was deleted or has moved, so
//! the next pass lacks it or has it in another place. New records and changes in place cause no skip.

use serde::{Deserialize, Serialize};

/// An odd multiplier, so that every key affects the checksum of the order.
const ORDER_FACTOR: i64 = 0x0100_0000_01b3;

/// Checksums of the keys of a pass. It is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checksums {
    /// All keys, in any order.
    keys: i64,
    /// All keys, in the order of the list.
    order: i64,
    /// The keys of the records up to the candidate for the watermark, in any order.
    older: i64,
}

impl Checksums {
    /// Adds the key hash of the next record. `is_older` says whether the candidate covers it.
    pub(super) fn add(&mut self, key: i64, is_older: bool) {
        self.keys = self.keys.wrapping_add(key);
        self.order = self.order.wrapping_mul(ORDER_FACTOR).wrapping_add(key);
        if is_older {
            self.older = self.older.wrapping_add(key);
        }
    }

    /// Whether these checksums, which omit the records that are new since `previous`, show that it has skipped none.
    pub(super) fn confirm(self, previous: Self) -> bool {
        // In a list that is sorted by time, the recent records may keep moving among themselves.
        self.keys == previous.keys && (self.order == previous.order || self.older == previous.older)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An uppercase letter is a record that has changed since the candidate.
    fn of(list: &str) -> Checksums {
        let mut checksums = Checksums::default();
        for record in list.bytes() {
            checksums.add(record.to_ascii_lowercase().into(), record.is_ascii_lowercase());
        }
        checksums
    }

    #[test]
    fn only_changes_that_cause_no_skip_confirm_a_pass() {
        for (previous, next, expected) in [
            ("abc", "abc", true),
            ("abc", "aBc", true),
            ("abXY", "abYX", true),
            ("abc", "bcA", false),
            ("abc", "bc", false),
            ("Xab", "ab", false),
        ] {
            assert_eq!(of(next).confirm(of(previous)), expected, "{previous}, then {next}");
        }
    }
}
