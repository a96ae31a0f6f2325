//! Keeps a refill that has lost records from ending, because that would replace a whole table by a part. Pure.
//!
//! The loss is reported, and the refill that repairs it begins with a truncation. Until then the sink gets no end marker,
//! and so it must not get the mark of an announcement either: its readers would wait for an end that never comes.

use levada_bus::{ConsumedRecord, LostRecords};
use levada_connector_api::{RawHeader, TopicPartition};
use levada_table_format::records::{HoldEnd, RefillMark};
use std::{collections::HashMap, ops::Range, slice};

/// For each partition that has lost records, the offsets whose marks are withheld. They are kept for a later replay.
#[derive(Default)]
pub(super) struct BrokenRefills(HashMap<TopicPartition, Range<i64>>);

impl BrokenRefills {
    pub(super) fn note(&mut self, lost: &[LostRecords]) {
        self.0.extend(lost.iter().map(|lost| (lost.partition.clone(), lost.to..i64::MAX)));
    }

    /// Removes the end markers and the marks of announcements between a loss and the next refill's truncation.
    ///
    /// A loss may be dismissed or repaired without one. Once it `is_settled`, a marked announcement takes that place.
    pub(super) fn withhold(
        &mut self,
        partition: &TopicPartition,
        records: &mut Vec<ConsumedRecord>,
        is_settled: impl Fn() -> bool,
    ) {
        let Some(broken) = self.0.get_mut(partition) else { return };

        records.retain_mut(|record| {
            if !broken.contains(&record.offset) {
                return true;
            }

            match RefillMark::of_raw(&record.headers) {
                None => return HoldEnd::of_raw(&record.headers).is_none(),
                Some(RefillMark::End(_)) => return false,
                Some(RefillMark::Begin) if record.value.is_some() || is_settled() => broken.end = record.offset,
                Some(RefillMark::Begin) => {
                    record.headers = record.headers.iter().filter(|header| !is_mark(header)).cloned().collect();
                }
            }
            true
        });
    }
}

fn is_mark(header: &RawHeader) -> bool {
    RefillMark::of_raw(slice::from_ref(header)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::TimestampType;

    /// What a sink gets of the records at these offsets, after it has lost those before 5.
    fn passed(broken: &mut BrokenRefills, is_settled: bool, fetched: &[(i64, &str)]) -> Vec<(i64, &'static str)> {
        let record = |&(offset, kind): &(i64, &str)| ConsumedRecord {
            offset,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: (kind == "truncation").then(|| "event".into()),
            headers: [RawHeader {
                key: "__levada.reload".into(),
                value: Some(["end", "release"].into_iter().find(|end| *end == kind).unwrap_or("begin").into()),
            }]
            .into(),
        };
        let mut records = fetched.iter().map(record).collect();
        broken.withhold(&partition(), &mut records, || is_settled);

        let kind = |record: &ConsumedRecord| match RefillMark::of_raw(&record.headers) {
            None => "unmarked",
            Some(RefillMark::End(_)) => "end",
            Some(RefillMark::Begin) if record.value.is_some() => "truncation",
            Some(RefillMark::Begin) => "begin",
        };
        records.iter().map(|record| (record.offset, kind(record))).collect()
    }

    fn partition() -> TopicPartition {
        TopicPartition { topic: "t".into(), partition: 0 }
    }

    fn after_loss() -> BrokenRefills {
        let mut broken = BrokenRefills::default();
        broken.note(&[LostRecords { partition: partition(), from: 3, to: 5 }]);
        broken
    }

    #[test]
    fn a_refill_that_has_lost_records_does_not_end_even_in_a_replay() {
        let mut broken = after_loss();
        let fetched = [(1, "end"), (2, "truncation"), (5, "end"), (7, "truncation"), (8, "end")];
        let expected = [(1, "end"), (2, "truncation"), (7, "truncation"), (8, "end")];

        assert_eq!(passed(&mut broken, false, &fetched), expected);
        assert_eq!(passed(&mut broken, false, &fetched), expected);
    }

    #[test]
    fn a_repair_in_place_neither_begins_nor_ends_until_the_loss_is_settled() {
        let mut broken = after_loss();
        assert_eq!(passed(&mut broken, false, &[(5, "begin"), (6, "release")]), [(5, "unmarked")]);

        let later = passed(&mut broken, true, &[(7, "end"), (8, "begin"), (9, "end")]);
        assert_eq!(later, [(8, "begin"), (9, "end")]);
    }
}
