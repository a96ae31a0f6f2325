//! Finds the oldest records of a pass, wherever they are in the list. Pure.
//!
//! Nothing says which field an API's window follows, so there is one record for each order that it may follow.

use crate::{
    pointer::{Pointer, members},
    source::instant,
};
use serde_json::value::RawValue;
use std::ops::Range;

/// The number of a record's times that are compared.
const MAX_TIMES: usize = 3;
/// The years 2001 to 2096, in milliseconds since 1970. A number outside of them is not taken for a time.
const RECENT_MS: Range<i64> = 1_000_000_000_000..4_000_000_000_000;

/// The key hashes of the oldest records: by key, and then by each time.
pub(super) type Oldest = [Option<i64>; 1 + MAX_TIMES];

/// The oldest record so far in one order.
#[derive(Debug)]
struct Leader {
    time_ms: i64,
    key: String,
    hash: i64,
}

/// Collects the oldest records of one pass.
#[derive(Debug, Default)]
pub(super) struct Ages {
    /// The members that hold a time in the first record.
    time_members: Vec<String>,
    by_key: Option<Leader>,
    by_time: [Option<Leader>; MAX_TIMES],
}

impl Ages {
    /// Notes a record with its key and that key's hash.
    pub(super) fn note(&mut self, record: &RawValue, key: &str, hash: i64) {
        if self.by_key.is_none() {
            let times = members(record).filter(|(_, value)| time_ms(value).is_some_and(|ms| RECENT_MS.contains(&ms)));
            self.time_members = times.map(|(name, _)| name).take(MAX_TIMES).collect();
        }
        keep_older(&mut self.by_key, 0, key, hash);

        let times = members(record)
            .filter_map(|(name, value)| Some((self.time_members.iter().position(|known| *known == name)?, value)));
        for (order, value) in times.take(self.time_members.len()) {
            if let Some(time_ms) = time_ms(value) {
                keep_older(&mut self.by_time[order], time_ms, key, hash);
            }
        }
    }

    pub(super) fn oldest(&self) -> Oldest {
        // A key that is not a number is often random, so it counts only if the records have no time.
        let by_key = self.by_key.as_ref().filter(|by| self.time_members.is_empty() || by.key.parse::<u64>().is_ok());

        let [first, second, third] = self.by_time.each_ref().map(Option::as_ref);
        [by_key, first, second, third].map(|leader| leader.map(|leader| leader.hash))
    }
}

fn time_ms(value: &RawValue) -> Option<i64> {
    instant::parse_any_unit(&Pointer::default().text(value)?)
}

/// Equal times are ordered by key. The shorter key comes first, which is the order of numbers.
fn keep_older(leader: &mut Option<Leader>, time_ms: i64, key: &str, hash: i64) {
    let is_older = |other: &Leader| (time_ms, key.len(), key) < (other.time_ms, other.key.len(), other.key.as_str());
    if leader.as_ref().is_none_or(is_older) {
        *leader = Some(Leader { time_ms, key: key.to_owned(), hash });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The places of the oldest records in a list.
    fn oldest(records: &[&str]) -> Oldest {
        let mut ages = Ages::default();
        for (place, text) in (0..).zip(records) {
            let record: &RawValue = serde_json::from_str(text).unwrap();
            ages.note(record, &Pointer::parse("/id").unwrap().text(record).unwrap(), place);
        }
        ages.oldest()
    }

    #[test]
    fn keys_are_ordered_like_numbers() {
        assert_eq!(oldest(&[r#"{"id":10,"size":1}"#, r#"{"id":9,"size":2}"#]), [Some(1), None, None, None]);
        assert_eq!(oldest(&[r#"{"id":"e10"}"#, r#"{"id":"e9"}"#, r#"{"id":"e11"}"#]), [Some(1), None, None, None]);
    }

    #[test]
    fn each_time_has_its_oldest_record_and_outranks_a_text_key() {
        let records = [
            r#"{"id":"a","created":1700000002,"updated":"2026-01-02"}"#,
            r#"{"id":"c","created":1700000001,"updated":null}"#,
            r#"{"id":"b","updated":"2026-01-03","created":1700000001}"#,
        ];

        assert_eq!(oldest(&records), [None, Some(2), Some(0), None]);
    }
}
