//! Combines what a pipeline's source and each of its sinks report about a table. Pure.

use crate::selection;
use levada_connector_api::Config;
use levada_reconciler::{CopyFreshness, TableStatus};
use levada_status::standing::{Flow, Reason, TableStanding};
use levada_verify::Verdict;
use std::{cell::LazyCell, cmp::Reverse, collections::BTreeMap};

/// The tables by name.
pub(crate) type Tables = BTreeMap<String, TableStatus>;

/// A table that several sinks read has the reasons of all of them, and shows the worst of each figure.
pub(crate) fn merge(tables: &mut Tables, table: TableStatus) {
    let Some(known) = tables.get_mut(&table.table) else {
        tables.insert(table.table.clone(), table);
        return;
    };

    let badness = |table: &TableStatus| (Reverse(table.standing.urgency()), table.lag);
    let standing = known.standing.with(table.standing.reasons.iter().copied());
    let lag = known.lag.max(table.lag);
    let age_ms = known.age_ms.max(table.age_ms);
    let verdict = known.verdict.max(table.verdict);
    let is_out_of_reach = known.is_out_of_reach || table.is_out_of_reach;
    let stopped_in = [known.stopped_in.as_slice(), &table.stopped_in].concat();

    // A sink that is never compared, such as a webhook, must not hide the proof of the others.
    let oldest = [&*known, &table].into_iter().filter(|it| it.is_compared).map(|it| it.equal_at_ms).min();
    let is_compared = oldest.is_some();
    let equal_at_ms = oldest.flatten();

    let worst = if badness(&table) > badness(known) { table } else { std::mem::take(known) };
    *known =
        TableStatus { standing, stopped_in, lag, age_ms, verdict, equal_at_ms, is_compared, is_out_of_reach, ..worst };
}

/// The names of one sink's `tables` for which its verifications have no result. `topics` are those that exist, in order.
pub(crate) fn unverified(tables: &[TableStatus], topics: &[String]) -> Vec<String> {
    // A target may store a table under a name that leads to no verdict. The time of its proof still shows the run.
    let last_proof = tables.iter().filter_map(|table| table.equal_at_ms).max();
    let lacks_result =
        |table: &&TableStatus| table.verdict.is_none() && (last_proof.is_none() || table.equal_at_ms < last_proof);

    // A table that has had neither a row nor an announcement has no topic, and no copy to compare.
    let has_copy = |table: &&TableStatus| table.topic.as_ref().is_some_and(|topic| topics.binary_search(topic).is_ok());

    let active = tables.iter().filter(|table| table.standing.flow != Flow::Ended);
    active.filter(has_copy).filter(lacks_result).map(|table| table.table.clone()).collect()
}

/// A table that is equal in one sink must not pass for equal while it is `unverified` in another.
pub(crate) fn withdraw_equal<'a>(tables: &mut Tables, unverified: impl Iterator<Item = &'a String>) {
    for name in unverified {
        if let Some(table) = tables.get_mut(name) {
            table.verdict = table.verdict.filter(|verdict| *verdict != Verdict::Equal);
        }
    }
}

/// A table is complete only as far as each of its `copies` is.
pub(crate) fn set_completeness(tables: &mut Tables, copies: &[CopyFreshness]) {
    let mut oldest = BTreeMap::new();
    for copy in copies {
        let time = oldest.entry(&copy.table).or_insert(copy.standing.complete_until_ms);
        *time = copy.standing.complete_until_ms.min(*time);
    }

    for (name, table) in tables {
        table.standing = TableStanding::of(table.standing.reasons.iter().copied(), oldest.get(name).copied().flatten());
    }
}

/// `sent` has the records by topic. If the source `may_route`, a table's records can be in any of them.
pub(crate) fn set_records(tables: &mut Tables, sent: &BTreeMap<String, u64>, may_route: bool) {
    for table in tables.values_mut() {
        let topic = table.topic.as_ref().filter(|topic| !may_route || **topic == table.table);
        table.records_sent = topic.map(|topic| sent.get(topic).copied().unwrap_or(0));
    }
}

/// A source's offsets do not distinguish a table that a user has removed from one that was dropped.
pub(crate) fn mark_removed(tables: &mut Tables, source: &Config) {
    let is_left_out = LazyCell::new(|| selection::leaves_out(source));
    for table in tables.values_mut() {
        if table.standing.flow == Flow::Ended && (*is_left_out)(&table.table) {
            table.standing = table.standing.with([Reason::Removed]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_was_last_equal_when_all_its_compared_copies_were() {
        let copy = |is_compared, equal_at_ms| TableStatus { is_compared, equal_at_ms, ..TableStatus::default() };

        for (other, expected) in
            [(copy(true, Some(3)), Some(3)), (copy(true, None), None), (copy(false, None), Some(7))]
        {
            let mut tables = Tables::new();
            for table in [copy(true, Some(7)), other, copy(true, Some(9))] {
                merge(&mut tables, table);
            }

            assert_eq!(tables[""].equal_at_ms, expected);
        }
    }

    #[test]
    fn a_table_that_one_sink_has_written_again_is_not_equal_through_another() {
        let table = |name: &str, verdict| TableStatus {
            table: name.to_owned(),
            topic: Some(name.to_owned()),
            verdict,
            ..TableStatus::default()
        };
        let topics = ["equal".to_owned(), "resynchronized".to_owned()];
        let equal = Some(Verdict::Equal);
        let files = [table("equal", equal), table("resynchronized", None), table("empty", None)];
        let iceberg = [table("equal", equal), table("resynchronized", equal), table("empty", None)];

        let names = unverified(&files, &topics);
        assert_eq!(names, ["resynchronized"]);
        assert!(unverified(&iceberg, &topics).is_empty());

        let mut tables = Tables::new();
        for table in files.into_iter().chain(iceberg) {
            merge(&mut tables, table);
        }
        withdraw_equal(&mut tables, names.iter());
        assert_eq!((tables["equal"].verdict, tables["resynchronized"].verdict), (equal, None));
    }

    #[test]
    fn no_sink_hides_what_another_one_lacks() {
        let standing = TableStanding::of([Reason::Halted], None);
        let failed = TableStatus { table: "t".to_owned(), standing, ..TableStatus::default() };
        let paused = TableStatus {
            standing: TableStanding::of([Reason::Paused], None),
            lag: Some(9),
            verdict: Some(Verdict::Different),
            ..failed.clone()
        };

        let mut tables = Tables::new();
        merge(&mut tables, paused);
        merge(&mut tables, failed);
        assert_eq!(tables["t"].standing.state_name(), "stopped");
        assert_eq!(tables["t"].lag, Some(9));
        assert_eq!(tables["t"].verdict, Some(Verdict::Different));

        let copy = |time| CopyFreshness {
            table: "t".to_owned(),
            standing: TableStanding::of([], time),
            ..CopyFreshness::default()
        };
        for slowest in [Some(3), None] {
            set_completeness(&mut tables, &[Some(7), slowest, Some(5)].map(copy));
            assert_eq!(tables["t"].standing.complete_until_ms, slowest);
        }
    }
}
