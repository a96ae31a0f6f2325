//! Change logs whose events differ from what the scans show.

use super::*;
use crate::{
    LogRepair::{self, Compare, Resync},
    change::{
        Certainty::Likely,
        restore_suspicion::{RestoreSuspicion, SuspicionKind},
    },
    history::History,
    table::identity::LogDetails,
};

/// A source with `preset=changes` and one table.
struct Log {
    source: Source,
    archives: bool,
}

impl Log {
    fn of(table: Table, archives: bool) -> Self {
        let mut log = Self { source: Source::default(), archives };
        log.scan(table);
        log
    }

    fn scan(&mut self, table: Table) {
        change_log(&mut self.source, self.archives, observing(Scan { position: 50, ..scan(&[("t", table)]) }));
    }

    fn stream(&mut self, event: StreamEvent) {
        change_log(&mut self.source, self.archives, |histories| _ = histories.streamed("t", event, 100));
    }

    fn history(&self) -> History {
        serde_json::from_value(self.source.offsets["t"].clone().into()).unwrap()
    }

    fn repair(&self) -> Option<LogRepair> {
        self.history()
            .changes
            .iter()
            .filter(|change| change.certainty >= Likely)
            .filter_map(|change| change.log_repair)
            .max()
    }
}

fn detailed(edit: impl FnOnce(&mut LogDetails)) -> Table {
    let mut log = LogDetails { highest_column: 3, ..LogDetails::default() };
    edit(&mut log);
    Table { log: Some(log), ..table() }
}

fn archive() -> Log {
    let mut log = Log::of(migrated(|table| table.files.extend([(5, 50)])), true);
    log.scan(table());
    log
}

#[test]
fn what_is_undone_between_two_scans_is_repaired() {
    for (fact, expected) in [
        (Fact::Column("a".to_owned(), (23, 0)), None),
        (Fact::Column("a".to_owned(), (25, 0)), Some(Resync)),
        (Fact::Key(["id".to_owned()].into()), None),
        (Fact::Key(BTreeSet::new()), Some(Resync)),
        (Fact::Partition(9), Some(Compare)),
    ] {
        let mut log = Log::of(table(), false);
        log.stream(StreamEvent::Written(vec![fact.clone()]));
        log.scan(table());

        assert_eq!(log.repair(), expected, "{fact:?}");
        assert_eq!(log.history().unannounced.is_redefined, expected == Some(Resync), "{fact:?}");
    }
}

#[test]
fn rows_are_exposed_from_a_new_mask_until_a_truncation_takes_effect() {
    let masked = |mask: Option<u32>| {
        let masks = mask.map(|mask| (table().columns[1].number, mask)).into_iter().collect();
        Table { rules: Some(crate::table::identity::ColumnRules { masks, ..Default::default() }), ..table() }
    };

    for (before, after, is_exposed) in
        [(None, Some(1), true), (Some(1), Some(2), true), (Some(1), Some(1), false), (Some(1), None, false)]
    {
        let mut log = Log::of(masked(before), false);
        log.scan(masked(after));
        log.stream(StreamEvent::RefillBegun);
        assert_eq!(log.history().has_exposed_rows, is_exposed, "{before:?} {after:?}");

        log.stream(StreamEvent::Truncated { position: None });
        assert!(!log.history().has_exposed_rows);
    }

    let mut excluded = masked(None);
    let column = excluded.columns.remove(1);
    excluded.rules.get_or_insert_default().omitted.insert(column.number);

    let mut log = Log::of(masked(None), false);
    log.scan(excluded);
    assert!(log.history().has_exposed_rows);
}

#[test]
fn a_type_without_a_rewrite_is_replaced_once_despite_a_backlog() {
    let retyped = || migrated(|table| table.columns[1].type_modifier = -1);
    let mut log = Log::of(table(), false);
    log.scan(retyped());
    assert_eq!(log.repair(), Some(Resync));

    log.stream(announce(&["a"]));
    log.scan(retyped());
    assert_eq!(log.source.changes("t"), ["likely type a"]);

    log.stream(StreamEvent::Truncated { position: None });
    log.stream(announce(&["a"]));
    log.scan(retyped());
    assert_eq!(log.source.changes("t"), ["likely type a", "likely mismatched"]);
}

#[test]
fn a_nullable_key_is_a_change_except_at_the_upgrade() {
    for (before, expected) in [(table(), None), (detailed(|_| {}), Some(Resync))] {
        let mut log = Log::of(before, false);
        log.scan(detailed(|log| log.is_key_nullable = true));

        assert_eq!(log.repair(), expected);
        assert!(log.history().identity.unwrap().row_key().is_empty());
    }
}

#[test]
fn a_key_or_a_column_that_was_added_twice_is_compared() {
    let mut with_column = detailed(|log| log.highest_column = 5);
    with_column.columns.push(column(5, "c"));

    for after in [with_column, detailed(|log| log.key_id = Some(2))] {
        let mut log = Log::of(detailed(|_| {}), false);
        log.scan(after);
        assert_eq!(log.repair(), Some(Compare));
    }
}

#[test]
fn only_a_user_removes_the_rows_of_children_that_an_earlier_release_has_read() {
    let stored =
        "its snapshots include the rows of the tables that inherit from it, but its topic gets none of their changes";
    let mut log = Log::of(Table { omissions: vec![stored.to_owned()], ..table() }, false);

    for _ in 0..2 {
        change_log(&mut log.source, false, observing(Scan { omits_children: true, ..scan(&[("t", table())]) }));

        assert_eq!(log.source.changes("t"), ["likely inherited!"]);
        assert_eq!(log.repair(), None);
    }

    // The table leaves its publication, and joins it again.
    change_log(&mut log.source, false, observing(scan(&[])));
    log.scan(table());
    change_log(&mut log.source, false, |histories| assert!(histories.forbids_resync("t")));

    log.stream(StreamEvent::Truncated { position: None });
    assert_eq!(log.history().inherited_at, None);
}

#[test]
fn partitions_without_old_values_are_compared_at_the_upgrade() {
    let mut log = Log::of(Table { key: BTreeSet::new(), ..table() }, false);
    log.scan(Table { key: BTreeSet::new(), ..detailed(|log| log.lacks_old_values = true) });

    assert_eq!(log.repair(), Some(Compare));
}

#[test]
fn a_partition_without_old_values_needs_a_repair_only_once_a_row_changes() {
    let mut log = Log::of(detailed(|_| {}), false);
    log.scan(detailed(|log| log.lacks_old_values = true));
    assert_eq!(log.repair(), None);

    log.stream(StreamEvent::PartitionRowChanged);
    assert_eq!(log.source.changes("t"), ["likely unidentified!"]);
}

#[test]
fn a_truncation_before_the_drop_keeps_the_archive() {
    for (position, is_kept) in [(49, true), (50, false)] {
        let mut log = archive();
        log.stream(StreamEvent::Truncated { position: Some(position) });
        assert_eq!(log.history().has_archive, is_kept);
    }
}

#[test]
fn a_query_finds_the_unannounced_events_of_a_renamed_column_until_its_name_is_reused() {
    let named = |name: &str| migrated(|table| table.columns[1] = column(2, name));
    let earlier = |log: &Log| log.history().previous_description().unwrap().earlier.unwrap();
    let mut log = archive();
    log.scan(named("x"));
    log.scan(named("y"));
    assert_eq!(earlier(&log).names["y"], ["a", "x"]);

    let mut reused = named("y");
    reused.columns.push(column(4, "a"));
    log.scan(reused);
    assert_eq!(earlier(&log).names["y"], ["x"]);
    assert_eq!(earlier(&log).since_ms, Some(100));
}

#[test]
fn a_swapped_table_is_left_to_the_worker_until_a_doubt_is_resolved() {
    let causes: [fn(&mut Histories); 2] = [
        |histories| histories.suspect_restore(100),
        |histories| observing(Scan { continuity: Continuity::Gap, ..scan(&[("t", table())]) })(histories),
    ];

    for cause in causes {
        let mut log = Log::of(table(), false);
        change_log(&mut log.source, false, cause);
        let revision = log.history().revision();

        // A scan sees the name without a table.
        change_log(&mut log.source, false, observing(scan(&[])));
        log.scan(Table { id: 2, ..table() });

        for (revision, is_forbidden) in [(revision - 1, true), (revision, false)] {
            let withdrawal = RestoreSuspicion { kind: SuspicionKind::Withdrawn, table: "t".to_owned(), revision };
            change_log(&mut log.source, false, |histories| histories.take_suspicion(&withdrawal, 100));
            change_log(&mut log.source, false, |histories| assert_eq!(histories.forbids_resync("t"), is_forbidden));
        }
    }
}

#[test]
fn a_table_that_has_lost_its_name_during_a_gap_is_doubted() {
    for (continuity, is_doubted) in [(Continuity::Streamed, false), (Continuity::Gap, true)] {
        let mut log = Log::of(table(), false);
        change_log(&mut log.source, false, observing(Scan { continuity, ..scan(&[]) }));

        assert_eq!(log.history().doubts().is_open(), is_doubted);
    }
}
