//! Notices a list that shows only its latest records, such as the last 20 events or those of one day. Pure.
//!
//! A record that such a feed no longer shows still exists. It always leaves at the feed's old end. The deletion of a
//! list's oldest record looks the same, so only the user can decide about that one.

use crate::{
    pointer::{Pointer, members},
    source::instant,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// What a whole pass has shown of the list's extent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Extent {
    pub records: u64,
    /// The key hashes of the first and the last record.
    pub ends: Option<[i64; 2]>,
    /// Whether a page has shown that the list ends because there are no more records.
    pub is_exhaustive: bool,
    pub is_newest_first: bool,
}

/// What is remembered from pass to pass. It is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Feed {
    previous: Extent,
    /// Whether the list has ever gained records before its first one, and after its last one.
    has_grown: [bool; 2],
    is_suspected: bool,
}

impl Feed {
    /// Notes a whole pass that lacks `missing` records. `is_missing` says whether a key hash is that of one of them.
    pub(super) fn note(&mut self, extent: Extent, missing: u64, is_missing: impl Fn(i64) -> bool) {
        let previous = std::mem::replace(&mut self.previous, extent);
        self.is_suspected &= missing > 0;

        let Some(ends) = previous.ends else { return };
        let has_lost = ends.map(is_missing);
        for end in 0..2 {
            self.has_grown[end] |= !has_lost[end] && extent.ends.is_some_and(|now| now[end] != ends[end]);
        }

        let [has_lost_first, has_lost_last] = has_lost;
        let [grows_at_start, grows_at_end] = self.has_grown;
        self.is_suspected |= if extent.is_exhaustive {
            // Most lists with a total are complete, so it takes all the signs of a feed.
            has_lost_last && grows_at_start && previous.is_newest_first
        } else {
            let is_full = extent.records >= previous.records;
            (has_lost_first && (is_full || grows_at_end || has_lost_last))
                || (has_lost_last && (is_full || grows_at_start || previous.is_newest_first))
        };
    }

    /// Whether the missing records may only have become too old for the list.
    pub(super) fn is_suspected(&self) -> bool {
        self.is_suspected
    }
}

/// Whether `first` is newer than `last`, by their first time in ISO 8601 or else by a numeric key.
pub(super) fn is_newer(first: &RawValue, last: &RawValue, key: Option<&Pointer>) -> bool {
    let by_time = members(first).find_map(|(name, _)| {
        let member = Pointer::new(vec![name]);
        let time = |record| instant::parse(&member.text(record).filter(|text| instant::iso(text).is_some())?);
        time(first).zip(time(last)).filter(|(first, last)| first != last)
    });

    let number = |record| key?.text(record)?.parse::<i64>().ok();
    by_time.or_else(|| number(first).zip(number(last))).is_some_and(|(first, last)| first > last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn is_suspected(passes: &[&[i64]], is_exhaustive: bool) -> bool {
        let mut feed = Feed::default();
        let mut known = BTreeSet::<i64>::new();
        for list in passes {
            known.extend(*list);
            let ends = list.first().zip(list.last()).map(|(first, last)| [*first, *last]);
            let is_newest_first = list.first() > list.last();
            let extent = Extent { records: list.len() as u64, ends, is_exhaustive, is_newest_first };
            feed.note(extent, (known.len() - list.len()) as u64, |key| !list.contains(&key));
        }
        feed.is_suspected()
    }

    #[test]
    fn only_a_record_that_leaves_at_the_old_end_suggests_a_feed() {
        // The passes, and the results without and with a total.
        let histories: [(&[&[i64]], [bool; 2]); 12] = [
            (&[&[3, 2, 1], &[4, 3, 2]], [true, true]),
            (&[&[3, 2, 1], &[4, 3]], [true, true]),
            (&[&[3, 2, 1], &[4, 3, 2], &[5, 4, 3, 2]], [true, true]),
            (&[&[3, 2, 1], &[3, 2]], [true, false]),
            (&[&[1, 2, 3], &[2, 3, 4], &[2, 3, 4]], [true, false]),
            (&[&[1, 2], &[1, 2, 3], &[2, 3]], [true, false]),
            (&[&[1, 2], &[], &[3]], [true, false]),
            (&[&[3, 2, 1], &[4, 3, 2], &[4, 3, 2, 1]], [false, false]),
            (&[&[3, 2, 1], &[4, 3, 1]], [false, false]),
            (&[&[2, 1], &[3, 2, 1], &[2, 1]], [false, false]),
            (&[&[1, 2], &[1, 2, 3], &[1, 2]], [false, false]),
            (&[&[1, 2, 3], &[2, 3]], [false, false]),
        ];

        for (passes, expected) in histories {
            assert_eq!([false, true].map(|is_exhaustive| is_suspected(passes, is_exhaustive)), expected, "{passes:?}");
        }
    }

    #[test]
    fn a_time_decides_which_record_is_newer_and_otherwise_the_key() {
        let key = Pointer::parse("/id").unwrap();
        for (first, last, expected) in [
            (r#"{"id":1,"published":"2026-01-02"}"#, r#"{"id":2,"published":"2026-01-01"}"#, true),
            (r#"{"id":"10"}"#, r#"{"id":"9"}"#, true),
            (r#"{"id":"b","size":2}"#, r#"{"id":"a","size":1}"#, false),
        ] {
            let json = |text| serde_json::from_str::<&RawValue>(text).unwrap();
            assert_eq!(is_newer(json(first), json(last), Some(&key)), expected, "{first}");
        }
    }
}
