//! The repairs of change logs, from a source's scans to a sink's commit.

use crate::{
    planning::{Repair, Trigger, plan},
    *,
};
use levada_connector_api::{Severity, TopicPartition};
use levada_status::repairs::{Refill, RefillStage, RefilledTable, SinkPosition};
use levada_table_sync::{
    Column, ColumnRules, Continuity, Histories,
    LogRepair::{self, Compare, Overwrite, Resync},
    Outcome, Review, Scan, Table, TableRecord, TypeRules, Verdict,
};
use std::{collections::BTreeSet, time::Duration};

type Edit<T> = fn(&mut T);

/// Readers unite this type with any other.
const WIDER_TYPE: u64 = 8;

fn column(number: i32) -> Column {
    Column { number, name: format!("c{number}"), ..Column::default() }
}

fn add_default(table: &mut Table) {
    table.columns.push(Column { is_filled: true, ..column(4) });
}

fn convert(table: &mut Table) {
    table.columns[1].type_id = 9;
    table.files.insert(1, 2);
}

fn widen(table: &mut Table) {
    table.columns[1].type_id = WIDER_TYPE;
    table.files.insert(1, 3);
}

fn version_columns(table: &mut Table) {
    table.column_versions = [(1, 1), (2, 1)].into();
}

/// May change a column's values, and keeps its type.
fn rewrite_column(table: &mut Table, number: i32) {
    table.column_versions.insert(number, 2);
    table.files.insert(1, 2);
}

/// A table with one log, after a migration. Its third column is excluded.
fn migrated(migration: impl Fn(&mut Table), is_empty: bool) -> TableFacts {
    migrated_in_steps(&[&migration], is_empty)
}

fn migrated_in_steps(migrations: &[&dyn Fn(&mut Table)], is_empty: bool) -> TableFacts {
    let before = Table {
        id: 1,
        files: [(1, 1)].into(),
        columns: vec![column(1), column(2)],
        key: [1].into(),
        rules: Some(ColumnRules { omitted: [3].into(), ..ColumnRules::default() }),
        ..Table::default()
    };
    let mut versions = vec![before];
    for migration in migrations {
        let mut after = versions[versions.len() - 1].clone();
        migration(&mut after);
        versions.push(after);
    }

    let types = TypeRules { unites: |_, (new, _)| new == WIDER_TYPE, ..TypeRules::default() };
    let mut histories = Histories::default().of_change_log(true).with_types(types);
    for table in versions {
        let scan = Scan { tables: [("t".to_owned(), ("t".to_owned(), table))].into(), ..Scan::default() };
        histories.observe(&scan, &BTreeSet::from_iter(is_empty.then_some(1)), |_| true, 10);
    }

    let partition = serde_json::json!({ "server": "p", "levada_table": "t" });
    let record = TableRecord::parse(partition.as_object().unwrap(), &histories.take_unstored()[0].1).unwrap();
    let log = CopyFacts {
        keeps_history: true,
        name: "lake".to_owned(),
        is_direct: true,
        is_writing: true,
        compares: true,
        ..CopyFacts::default()
    };
    TableFacts { record, copies: vec![log], ..TableFacts::default() }
}

/// What the planner has chosen for a table's outdated logs.
pub(super) fn planned(facts: &TableFacts) -> Result<LogRepair, NeedsUser> {
    plan(facts, Trigger::Change).map(|repair| match repair {
        Repair::ByKey(logs) if !logs.is_empty() => Compare,
        Repair::Overwrite => Overwrite,
        Repair::Truncate => Resync,
        other => panic!("{other:?} repairs no log"),
    })
}

fn repair(facts: &TableFacts) -> Option<LogRepair> {
    let mut schedule = Schedule::default();
    schedule.observe("shop", facts.assess().steps);
    schedule.next("shop", |_| true, Duration::ZERO)?.log_repair()
}

#[test]
fn only_a_migration_that_keeps_keys_and_types_needs_no_truncation() {
    let cases: [(Edit<Table>, _); 12] = [
        (widen, Some(Compare)),
        (|table| table.id = 2, Some(Compare)),
        (add_default, Some(Overwrite)),
        (|table| table.columns.push(column(3)), Some(Overwrite)),
        (|table| table.columns.push(column(4)), None),
        (|table| table.columns.truncate(1), None),
        (|table| table.columns[1].name.push('x'), Some(Overwrite)),
        (|table| table.columns[0].name.push('x'), Some(Resync)),
        (|table| table.key.extend([2]), Some(Resync)),
        (convert, Some(Resync)),
        (|table| table.rules.as_mut().unwrap().masks.extend([(2, 7)]), Some(Resync)),
        (|table| table.files.extend([(1, 2)]), None),
    ];

    for (index, (migration, expected)) in cases.into_iter().enumerate() {
        let facts = migrated(migration, false);

        assert_eq!(repair(&facts), expected, "{index}");
    }
}

#[test]
fn a_later_change_of_the_same_column_does_not_hide_a_truncation() {
    let mut facts = migrated_in_steps(&[&convert, &widen], false);
    assert_eq!(repair(&facts), Some(Resync));

    facts.own = Review::sent(migrated(convert, false).record.revision);
    assert_eq!(repair(&facts), Some(Compare));
}

#[test]
fn only_a_converted_key_lifts_the_limit_of_deletes() {
    let widen_key = |table: &mut Table| {
        table.columns[0].type_id = WIDER_TYPE;
        table.files.insert(1, 2);
    };
    let is_lifted = |facts: TableFacts| facts.assess().steps[0].check.as_ref().unwrap().repair == Some(Deletes::Any);

    assert!(is_lifted(migrated(widen_key, false)));
    assert!(is_lifted(migrated_in_steps(&[&version_columns, &|table| rewrite_column(table, 1)], false)));
    assert!(!is_lifted(migrated_in_steps(&[&version_columns, &|table| rewrite_column(table, 2)], false)));
    assert!(!is_lifted(migrated(widen, false)));
}

#[test]
fn the_results_of_comparisons_decide_between_a_retry_a_truncation_and_the_user() {
    let cases = [
        (Verdict::NotVerifiable, None, 1, Some(Resync), true),
        (Verdict::Different, None, 2, Some(Compare), true),
        (Verdict::Different, None, 3, Some(Resync), true),
        (Verdict::Different, Some(50), 1, None, false),
        (Verdict::Inconclusive, None, 2, Some(Compare), true),
        (Verdict::Inconclusive, None, 20, Some(Compare), false),
    ];

    for (verdict, max_deletes, attempts, expected, is_automatic) in cases {
        let mut facts = migrated(widen, false);
        let outcome = Outcome { verdict, max_deletes, ..Outcome::default() };
        for _ in 0..attempts {
            let review = &mut facts.copies[0].review;
            review.merge(review.compared(facts.record.revision, &outcome, true, false));
        }

        assert_eq!(repair(&facts), expected, "{attempts} times {outcome:?}");
        assert_eq!(facts.assess().report.is_automatic, is_automatic, "{attempts} times {outcome:?}");
    }
}

#[test]
fn an_equal_archive_does_not_prove_that_deleted_rows_are_gone() {
    let mut facts = migrated(|table| table.id = 2, false);
    facts.copies[0].review = Review::settled(facts.record.revision);
    assert!(facts.assess().report.is_empty());

    facts.record.has_archive = true;
    assert_eq!(facts.assess().report.outdated_sinks, ["lake"]);
    assert_eq!(repair(&facts), None);
}

#[test]
fn an_empty_table_is_truncated_only_if_its_earlier_events_no_longer_fit() {
    assert_eq!(repair(&migrated(add_default, true)), None);
    assert_eq!(repair(&migrated(convert, true)), Some(Resync));
}

#[test]
fn a_change_that_a_full_history_has_dropped_still_gets_its_truncation() {
    let migration = |table: &mut Table| {
        table.columns.extend((4..30).map(|number| Column { is_filled: true, ..column(number) }));
    };

    assert_eq!(repair(&migrated(migration, false)), Some(Resync));
}

#[test]
fn a_log_is_reported_whoever_has_to_repair_it() {
    let cases: [(Edit<TableFacts>, _, bool); 5] = [
        (|facts| facts.copies[0].has_gap = true, Some(Resync), false),
        (|facts| facts.copies[0].is_writing = false, None, false),
        (|facts| facts.own = Review::unread(10, "denied"), Some(Compare), true),
        (|facts| facts.objection = Some(NeedsUser::UnknownConsumers), None, true),
        (|facts| facts.record.changes[0].log_repair = None, None, true),
    ];

    for (index, (edit, expected, needs_user)) in cases.into_iter().enumerate() {
        let mut facts = migrated(add_default, false);
        edit(&mut facts);
        let Assessment { report, log_reports, .. } = facts.assess();
        let is_incomplete =
            log_reports.iter().any(|(_, report)| report.kind == levada_table_sync::kinds::TABLE_INCOMPLETE);

        assert_eq!(repair(&facts), expected, "{index}");
        assert_eq!(report.outdated_sinks.len(), usize::from(needs_user), "{index}");
        assert_eq!(is_incomplete, !needs_user, "{index}");
    }
}

#[test]
fn a_suspicion_whose_repair_waits_for_a_user_is_a_cause() {
    for is_direct in [true, false] {
        let mut facts = migrated_in_steps(&[&version_columns, &|table| rewrite_column(table, 2)], false);
        facts.copies[0].is_direct = is_direct;
        facts.objection = Some(NeedsUser::UnknownConsumers);
        let report = facts.assess().report;

        assert_eq!(report.outdated_sinks.len(), usize::from(is_direct));
        assert_eq!(ChangedTable::diagnostics("shop", &[report])[0].severity, Severity::Degraded);
    }
}

#[test]
fn a_table_that_changes_after_each_repair_is_read_ever_less_often() {
    let steps = migrated(add_default, false).assess().steps;
    let mut schedule = Schedule::default();
    let mut reads = Vec::new();

    for second in (0..100).chain(1000..1005) {
        let now = Duration::from_secs(second);
        schedule.source_idle("shop", now);
        schedule.observe("shop", steps.clone());
        if let Some(batch) = schedule.next("shop", |_| true, now) {
            schedule.requested_rows(&batch);
            schedule.observe("shop", Vec::new());
            reads.push(second);
        }
    }

    assert_eq!(reads, [0, 3, 8, 17, 34, 67, 1000, 1003]);
}

#[test]
fn only_failed_comparisons_become_ever_rarer() {
    let starts = |verdict| {
        let steps = migrated(widen, false).assess().steps;
        let outcomes = [("t".to_owned(), Outcome { verdict, ..Outcome::default() })].into();
        let mut schedule = Schedule::default();
        let mut starts = Vec::new();

        for second in 0..9 {
            let now = Duration::from_secs(second);
            schedule.observe("shop", steps.clone());
            if let Some(batch) = schedule.next("shop", |_| true, now) {
                schedule.checked(&batch, &outcomes, now);
                schedule.observe("shop", Vec::new());
                starts.push(second);
            }
        }
        starts
    };

    assert_eq!(starts(Verdict::Equal), [0, 2, 4, 6, 8]);
    assert_eq!(starts(Verdict::Inconclusive), [0, 2, 6]);
}

#[test]
fn a_gap_closes_when_the_sink_has_committed_its_rows_although_the_topic_grows() {
    let table = |name: &str| (name.to_owned(), RefilledTable { topic: Some(name.to_owned()), revision: 0 });
    let mut refill = Refill {
        run: "run".to_owned(),
        sink: "lake".to_owned(),
        tables: ["a", "b"].map(table).into(),
        gaps: ["a", "b"].map(|topic| (format!("gap-{topic}"), topic.to_owned())).into(),
        notes: vec!["of-all-tables".to_owned()],
        stage: RefillStage::Reading,
    };
    let at = |committed, end_offset| {
        [SinkPosition { partition: TopicPartition { topic: "a".into(), partition: 0 }, committed, end_offset }]
    };

    assert!(refill.advance(&at(5, 5)).is_empty());
    refill.sent(&["b".to_owned()]);
    assert!(refill.advance(&at(5, 9)).is_empty());

    let mut restored: Refill = serde_json::from_str(&serde_json::to_string(&refill).unwrap()).unwrap();
    assert!(restored.advance(&at(8, 20)).is_empty());
    assert_eq!(restored.advance(&at(9, 30)), ["gap-a"]);
    assert!(restored.tables.is_empty());
}

#[test]
fn a_note_about_all_tables_ends_when_the_sink_has_committed_the_last_one() {
    let table = |name: &str| (name.to_owned(), RefilledTable { topic: Some(name.to_owned()), revision: 0 });
    let mut refill = Refill {
        run: "run".to_owned(),
        sink: "lake".to_owned(),
        tables: ["a", "b"].map(table).into(),
        gaps: [].into(),
        notes: vec!["of-all-tables".to_owned()],
        stage: RefillStage::Sent,
    };
    let at = |topic: &str, committed| SinkPosition {
        partition: TopicPartition { topic: topic.into(), partition: 0 },
        committed,
        end_offset: 9,
    };

    assert!(refill.advance(&[at("a", 9), at("b", 5)]).is_empty());
    assert_eq!(refill.advance(&[at("a", 9), at("b", 9)]), ["of-all-tables"]);
}

#[test]
fn a_log_that_is_found_equal_after_a_change_is_no_longer_out_of_date() {
    let mut facts = migrated(add_default, false);
    let revision = facts.record.revision;
    facts.objection = Some(NeedsUser::UnknownConsumers);
    facts.copies.push(CopyFacts { name: "archive".to_owned(), ..facts.copies[0].clone() });

    facts.copies[0].review = Review::settled(revision);
    facts.copies[1].review = Review::settled(revision - 1);
    assert_eq!(facts.assess().report.outdated_sinks, ["archive"]);
    assert_eq!(facts.assess().settlement, None);

    facts.copies[1].review = Review::settled(revision);
    assert!(facts.assess().report.is_empty());
    assert!(facts.assess().log_reports.is_empty());
    assert_eq!(facts.assess().settlement, Some(Review::settled(revision)));
}

#[test]
fn each_gap_has_its_own_id_and_one_of_an_earlier_release_keeps_its_id() {
    let table = Table { id: 1, columns: vec![column(1)], key: [1].into(), ..Table::default() };
    let scan = Scan { tables: [("t".to_owned(), ("t".to_owned(), table))].into(), ..Scan::default() };
    let mut histories = Histories::default().of_change_log(true);
    histories.observe(&scan, &BTreeSet::new(), |_| true, 10);

    let gap = Scan { continuity: Continuity::Gap, ..scan };
    let [mut first, second] = [20, 30].map(|now_ms| {
        histories.observe(&gap, &BTreeSet::new(), |_| true, now_ms);
        histories.take_unstored().remove(0).1
    });
    let report = |offset: &serde_json::Map<String, serde_json::Value>| {
        let partition = serde_json::json!({ "server": "p", "levada_table": "t" });
        let record = TableRecord::parse(partition.as_object().unwrap(), offset).unwrap();
        ChangedTable::diagnostics("shop", &[TableFacts { record, ..TableFacts::default() }.assess().report]).remove(0)
    };
    assert_eq!(report(&first).message, report(&second).message);
    assert_ne!(report(&first).id(), report(&second).id());

    first["levada_changes"][0].as_object_mut().unwrap().remove("has_own_id");
    assert_eq!(report(&first).occurrence.as_deref(), Some("some of its changes are missing from the stream"));
}
