//! Notices a list that shows only its latest records, such as the last 20 events or those of one day. Pure.
//!
//! A record that such a feed no longer shows still exists. A feed loses its oldest record first, so only that one is
//! watched. Its deletion from a complete list looks the same, so the user has to decide.

use super::{ages::Oldest, digests::Digests};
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
    /// Whether these two records are new to the source.
    pub are_ends_new: [bool; 2],
    pub oldest: Oldest,
    /// Whether a page has shown that the list ends because there are no more records.
    pub is_exhaustive: bool,
    pub is_newest_first: bool,
}

impl Extent {
    /// Notes the next record, by its key hash.
    pub(super) fn note(&mut self, key: i64, is_new: bool) {
        if self.ends.is_none() {
            self.are_ends_new[0] = is_new;
        }
        self.are_ends_new[1] = is_new;
        self.ends.get_or_insert([key; 2])[1] = key;
    }
}

/// What is remembered from pass to pass. It is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Feed {
    previous: Option<Extent>,
    /// Whether the list has ever gained records before its first one, and after its last one.
    has_grown: [bool; 2],
    /// The key hash of a record that no other one was seen before. Whatever order a feed has, it drops this record
    /// before those that have arrived later.
    first_seen: Option<i64>,
    /// Whether the list has gained a record since its first pass, or has already lost its oldest one.
    is_moving: bool,
    is_suspected: bool,
}

impl Feed {
    /// Notes a record that is new to the source.
    pub(super) fn note_arrival(&mut self) {
        self.is_moving |= self.previous.is_some();
    }

    /// Notes a whole pass that lacks `missing` records, whose absences the `digests` have counted.
    pub(super) fn note(&mut self, extent: Extent, missing: u64, digests: &Digests) {
        self.is_suspected &= missing > 0;
        let Some(previous) = self.previous.replace(extent) else { return };

        let is_oldest_deleted = self.first_seen.take_if(|key| !digests.is_known(*key)).is_some();
        self.is_moving |= is_oldest_deleted;
        self.first_seen = self.first_seen.or(previous.oldest.into_iter().flatten().next());

        let has_lost = previous.ends.map(|ends| ends.map(|key| digests.is_missing(key))).unwrap_or_default();
        for (end, has_grown) in self.has_grown.iter_mut().enumerate() {
            *has_grown |= previous.ends.is_some() && !has_lost[end] && extent.are_ends_new[end];
        }

        let [has_lost_first, has_lost_last] = has_lost;
        let [grows_at_start, grows_at_end] = self.has_grown;
        let has_lost_oldest = (has_lost_first && grows_at_end)
            || (has_lost_last && grows_at_start)
            || previous.oldest.into_iter().chain([self.first_seen]).flatten().any(|key| digests.is_missing(key));
        self.is_suspected |= self.is_moving && has_lost_oldest;

        // A list that does not show its end may be the first page of a longer one, in any order.
        if !extent.is_exhaustive && extent.records > 0 {
            let is_full = extent.records >= previous.records;
            self.is_suspected |= (has_lost_first && (is_full || has_lost_last))
                || (has_lost_last && (is_full || previous.is_newest_first));
        }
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
    use crate::source::sync::{
        ages::Ages,
        digests::{Digest, Novelty},
    };

    /// Each letter of a pass is a key. Records that are gone are deleted unless the list seems to be a feed.
    fn is_suspected(passes: &str, is_exhaustive: bool) -> bool {
        let record: &RawValue = serde_json::from_str("{}").unwrap();
        let mut feed = Feed::default();
        let mut digests = Digests::decode("", 100);

        for list in passes.split(' ') {
            let is_newest_first = list.chars().next() > list.chars().next_back();
            let mut extent = Extent { records: list.len() as u64, is_exhaustive, is_newest_first, ..Extent::default() };
            let mut ages = Ages::default();
            for key in list.chars().map(String::from) {
                let digest = Digest::new(&key, "");
                let is_new = digests.observe(digest, true) == Novelty::New;
                extent.note(digest.key(), is_new);
                ages.note(record, &key, digest.key());
                if is_new {
                    feed.note_arrival();
                }
            }

            let missing = digests.count_absences().missing;
            feed.note(Extent { oldest: ages.oldest(), ..extent }, missing, &digests);

            if !feed.is_suspected() {
                digests.forget_gone();
            }
            digests.begin_pass();
        }
        feed.is_suspected()
    }

    #[test]
    fn only_a_record_that_leaves_at_the_old_end_suggests_a_feed() {
        // The passes, and the results without and with a total.
        for (passes, expected) in [
            ("321 432", [true, true]),
            ("321 43", [true, true]),
            ("321 432 5432", [true, true]),
            ("321 32", [true, false]),
            ("123 234 234", [true, true]),
            ("12 123 23", [true, true]),
            ("123 23 234", [true, true]),
            ("12  3", [true, true]),
            ("12 34", [true, true]),
            // The records have no order.
            ("2143 25436", [true, true]),
            // The keys have no order, but the list has.
            ("917 175", [true, true]),
            // Nothing arrives, but the oldest record leaves for the second time.
            ("1234 234 234 34", [true, true]),
            ("321 432 4321", [false, false]),
            ("321 431", [false, false]),
            ("21 321 21", [false, false]),
            ("12 123 12", [false, false]),
            ("123 23", [false, false]),
            // A changed record moves to the top, and then a new one comes and goes.
            ("321 132 4132 132", [false, false]),
            ("123 1234 134 134 145", [false, false]),
        ] {
            assert_eq!([false, true].map(|is_exhaustive| is_suspected(passes, is_exhaustive)), expected, "{passes}");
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
