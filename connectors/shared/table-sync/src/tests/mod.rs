//! Migrations, as sequences of scans.

mod events;
mod renames;

use crate::{
    Continuity, Histories, Scan, StreamEvent,
    table::{
        identity::{Column, Table},
        type_rules::TypeRules,
        written::Fact,
    },
};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

fn column(number: i32, name: &str) -> Column {
    Column { number, name: name.to_owned(), type_id: 23, ..Column::default() }
}

fn table() -> Table {
    let columns =
        vec![column(1, "id"), column(2, "a"), Column { labels: [(7, "red".to_owned())].into(), ..column(3, "b") }];
    Table { id: 1, files: [(1, 10)].into(), columns, key: [1].into(), ..Table::default() }
}

fn scan(tables: &[(&str, Table)]) -> Scan {
    let tables = tables.iter().map(|(name, table)| ((*name).to_owned(), (format!("p.{name}"), table.clone())));
    Scan { tables: tables.collect(), ..Scan::default() }
}

/// A source that restarts from its offsets before every step.
#[derive(Default)]
struct Source {
    offsets: BTreeMap<String, Map<String, Value>>,
    empty: BTreeSet<u64>,
}

impl Source {
    fn with(table: Table) -> Self {
        let mut source = Self::default();
        source.observe(&scan(&[("t", table)]));
        source
    }

    /// Returns how many offsets the step has written.
    fn step(&mut self, step: impl FnOnce(&mut Histories)) -> usize {
        let types = TypeRules { widens: |old, new| (old, new) == ((1043, 54), (25, -1)), ..TypeRules::default() };
        let mut histories = Histories::load(self.offsets.clone()).with_types(types);
        step(&mut histories);
        let written = histories.take_unstored();
        let count = written.len();
        self.offsets.extend(written);
        count
    }

    fn observe(&mut self, scan: &Scan) -> usize {
        let empty = self.empty.clone();
        self.step(|histories| {
            let empty = histories.relations_to_probe(scan).intersection(&empty).copied().collect();
            histories.observe(scan, &empty, |name| name != "excluded", 100);
        })
    }

    /// Each change as `certainty subject`, with `!` if it is evidence of removed rows.
    fn changes(&self, name: &str) -> Vec<String> {
        let line = |change: &Value| {
            let mark = if change["removes_rows"] == true { "!" } else { "" };
            format!("{} {}{mark}", change["certainty"].as_str().unwrap(), change["subject"].as_str().unwrap())
        };
        self.offsets[name].get("levada_changes").and_then(Value::as_array).into_iter().flatten().map(line).collect()
    }
}

fn migrated(migrate: impl FnOnce(&mut Table)) -> Table {
    let mut table = table();
    migrate(&mut table);
    table
}

fn changes_of(migrate: impl FnOnce(&mut Table)) -> Vec<String> {
    let mut source = Source::with(table());
    source.observe(&scan(&[("t", migrated(migrate))]));
    source.changes("t")
}

fn announce(names: &[&str]) -> StreamEvent {
    StreamEvent::Written(names.iter().map(|name| Fact::Column((*name).to_owned(), (23, 0))).collect())
}

fn rewrite(table: &mut Table) {
    table.files.insert(1, 11);
}

#[test]
fn the_first_scan_is_the_baseline_and_an_unchanged_one_writes_nothing() {
    let mut source = Source::with(table());
    assert!(source.changes("t").is_empty());
    assert_eq!(source.observe(&scan(&[("t", table())])), 0);
}

#[test]
fn changes_that_leave_the_rows_alone_are_not_recorded() {
    assert!(changes_of(|table| table.columns.push(column(4, "c"))).is_empty());
    assert!(changes_of(|table| table.columns[1].has_default = true).is_empty());
    assert!(changes_of(|table| table.columns[1].type_modifier = 200).is_empty());
    assert!(changes_of(|table| table.columns[2].labels.extend([(8, "blue".to_owned())])).is_empty());
}

#[test]
fn columns_are_followed_by_number() {
    assert_eq!(changes_of(|table| table.columns[0].name = "key".to_owned()), ["certain renamed key"]);
    assert_eq!(changes_of(|table| table.columns[1] = column(4, "a")), ["certain added a"]);
    assert_eq!(changes_of(|table| table.columns.truncate(2)), ["notice dropped b"]);
    let swap = |table: &mut Table| (table.columns[1].name, table.columns[2].name) = ("b".to_owned(), "a".to_owned());
    assert_eq!(changes_of(swap), ["certain renamed b", "certain renamed a"]);
    assert_eq!(changes_of(|table| table.key = [1, 2].into()), ["certain key"]);
}

#[test]
fn new_values_are_likely_and_a_plain_rewrite_is_possible() {
    assert_eq!(
        changes_of(|table| table.columns.push(Column { is_filled: true, ..column(4, "c") })),
        ["likely added c"]
    );
    assert_eq!(changes_of(|table| table.columns[2].labels = [(7, "pink".to_owned())].into()), ["likely label b"]);
    assert_eq!(changes_of(rewrite), ["possible rewrite"]);
    assert_eq!(changes_of(|table| table.columns[1].type_id = 25), ["possible type a"]);
    let volatile = |table: &mut Table| {
        table.columns.push(Column { has_default: true, ..column(4, "c") });
        table.columns[1].type_id = 20;
        rewrite(table);
    };
    assert_eq!(changes_of(volatile), ["likely type a", "likely added c", "possible rewrite"]);
}

#[test]
fn only_a_new_column_of_a_rewritten_table_is_probed_for_values() {
    let added = migrated(|table| table.columns.extend([column(4, "c"), column(5, "d")]));
    let mut rewritten = added.clone();
    rewrite(&mut rewritten);

    let mut source = Source::with(table());
    source.step(|histories| {
        assert!(histories.columns_to_probe(&scan(&[("t", added)])).is_empty());
        assert_eq!(histories.columns_to_probe(&scan(&[("t", rewritten.clone())])), [(1, 4), (1, 5)].into());
    });

    source.observe(&Scan { filled: [(1, 5), (2, 4)].into(), ..scan(&[("t", rewritten)]) });
    assert_eq!(source.changes("t"), ["likely added d", "possible rewrite"]);
}

#[test]
fn a_name_is_remembered_after_its_column_is_dropped() {
    let mut source = Source::with(table());
    source.observe(&scan(&[("t", migrated(|table| table.columns.truncate(2)))]));
    source.observe(&scan(&[("t", migrated(|table| table.columns[2] = column(4, "b")))]));
    assert_eq!(source.changes("t"), ["notice dropped b", "likely added b"]);
}

#[test]
fn a_column_that_only_the_stream_has_seen_causes_a_comparison() {
    let mut source = Source::with(table());
    assert_eq!(source.step(|histories| assert!(!histories.streamed("t", announce(&["id", "a"]), 100))), 0);
    source.step(|histories| assert!(histories.streamed("t", announce(&["id", "c"]), 100)));
    source.observe(&scan(&[("t", migrated(|table| table.columns.push(column(4, "d"))))]));
    assert_eq!(source.changes("t"), ["possible interim"]);
}

#[test]
fn a_scan_does_not_judge_a_column_that_was_announced_after_it_began() {
    for (name, expected) in [("c", &[][..]), ("d", &["possible interim"])] {
        let mut source = Source::with(table());
        source.step(|histories| {
            histories.begin_scan();
            histories.streamed("t", announce(&["c"]), 100);
            histories.observe(&scan(&[("t", table())]), &BTreeSet::new(), |_| true, 100);
        });
        assert!(source.changes("t").is_empty());
        source.observe(&scan(&[("t", migrated(|table| table.columns.push(column(4, name))))]));
        assert_eq!(source.changes("t"), expected);
    }
}

#[test]
fn empty_tables_and_partitions_lose_nothing() {
    let mut source = Source { empty: [1, 5, 9].into(), ..Source::with(table()) };
    let after = migrated(|table| {
        table.columns[1].name = "z".to_owned();
        table.files.insert(5, 50);
    });
    source.observe(&scan(&[("t", after), ("new", Table { id: 9, ..table() })]));
    assert!(source.changes("t").is_empty() && source.changes("new").is_empty());
    assert_eq!(changes_of(|table| table.files = [(5, 50)].into()), ["likely detach!", "likely attach"]);
}

#[test]
fn tables_are_followed_by_id() {
    let with_id = |id| Table { id, ..table() };
    let mut source = Source::with(table());
    let tables = [("t", with_id(2)), ("old", table()), ("late", with_id(3)), ("excluded", with_id(4))];
    source.observe(&Scan { added_later: [3].into(), ..scan(&tables) });
    let all = |source: &Source| tables.iter().flat_map(|(name, _)| source.changes(name)).collect::<Vec<_>>();
    assert_eq!(all(&source), ["likely swap!", "likely new", "likely new", "possible new"]);
    source.observe(&scan(&[]));
    assert_eq!(all(&source), ["notice gone"; 3]);
    assert_eq!(source.observe(&scan(&[])), 0);
    source.observe(&scan(&[("t", with_id(5))]));
    assert_eq!(source.changes("t"), ["likely return"], "a dropped table is no evidence for deleting its only copy");
}

#[test]
fn a_gap_voids_the_evidence_for_deletes_and_a_snapshot_lowers_the_certainty() {
    let mut source = Source::with(table());
    source.step(|histories| assert!(!histories.streamed("t", StreamEvent::SkippedTruncation, 100)));
    assert_eq!(source.changes("t"), ["likely truncate!"]);
    source.observe(&Scan { continuity: Continuity::Gap, ..scan(&[("t", Table { id: 2, ..table() })]) });
    assert_eq!(source.changes("t"), ["likely truncate", "likely swap", "likely gap"]);
    let mut source = Source::with(table());
    let renamed = migrated(|table| table.columns[1].name = "z".to_owned());
    source.observe(&Scan { continuity: Continuity::Snapshot, ..scan(&[("t", renamed)]) });
    assert_eq!(source.changes("t"), ["possible renamed z"]);
}

#[test]
fn a_repeated_read_is_a_notice_with_or_without_a_scan() {
    for mut source in [Source::with(table()), Source::default()] {
        source.step(|histories| assert!(!histories.streamed("t", StreamEvent::RepeatedRead, 100)));
        assert_eq!(source.changes("t"), ["notice repeated"]);
        source.observe(&scan(&[("t", table())]));
        assert_eq!(source.changes("t"), ["notice repeated"]);
    }
}

#[test]
fn notices_last_as_long_as_their_condition() {
    let mut source = Source::with(Table { is_key_deferrable: true, omissions: vec!["x".to_owned()], ..table() });
    source.step(|histories| assert!(!histories.streamed("t", StreamEvent::KeyUpdated, 100)));
    assert_eq!(source.changes("t"), ["notice omitted", "notice deferrable", "likely shift"]);
    source.observe(&scan(&[("t", table())]));
    assert_eq!(source.changes("t"), ["likely shift"]);
    assert_eq!(source.step(|histories| assert!(!histories.streamed("t", StreamEvent::KeyUpdated, 100))), 0);
}

#[test]
fn histories_are_bounded_and_their_times_increase() {
    let mut source = Source::with(migrated(rewrite));
    for round in 0..40 {
        source.observe(&scan(&[("t", migrated(|table| table.columns[1].name = format!("a{round}")))]));
    }
    assert!(source.changes("t").iter().map(|change| &change[..7]).eq(["certain"; 16]));
    let times: Vec<_> =
        source.offsets["t"]["levada_changes"].as_array().unwrap().iter().map(|c| c["at_ms"].as_i64()).collect();
    assert!(times.is_sorted_by(|earlier, later| earlier < later), "{times:?}");

    let huge = migrated(|table| table.files = (0..100_000).map(|part| (part, part)).collect());
    assert!(!Source::with(huge).offsets["t"].contains_key("identity"));

    let mut histories = Histories::load(
        (0..1005).map(|number| (number.to_string(), Map::from_iter([("levada_topic".to_owned(), "p".into())]))),
    );
    histories.observe(&scan(&[]), &BTreeSet::new(), |_| true, 100);
    assert_eq!(histories.prune().len(), 5);
}

#[test]
fn an_interrupted_server_is_reported_only_at_the_first_start_after_a_restore() {
    let mut source = Source::with(table());
    for (recoveries, was_interrupted, reports) in [(0, true, 0), (1, false, 0), (1, true, 0), (2, true, 1)] {
        source.step(|histories| {
            *histories = std::mem::take(histories).of_change_log(true);
            histories.note_recoveries(recoveries, was_interrupted, 100);
        });
        assert_eq!(source.changes("t").len(), reports, "{recoveries} {was_interrupted}");
    }
}

/// A source with `preset=changes`.
fn change_log(source: &mut Source, archives: bool, step: impl FnOnce(&mut Histories)) {
    source.step(|histories| {
        *histories = std::mem::take(histories).of_change_log(true).archiving(archives);
        step(histories);
    });
}

fn partitioned(files: &[(u64, u64)]) -> Scan {
    scan(&[("t", Table { files: files.iter().copied().collect(), ..table() })])
}

fn observing(scan: Scan) -> impl FnOnce(&mut Histories) {
    move |histories| histories.observe(&scan, &BTreeSet::new(), |_| true, 100)
}

#[test]
fn a_longer_string_is_a_change_only_with_a_rewrite() {
    let varchar = migrated(|table| (table.columns[1].type_id, table.columns[1].type_modifier) = (1043, 54));
    let mut text = migrated(|table| (table.columns[1].type_id, table.columns[1].type_modifier) = (25, -1));

    let mut source = Source::with(varchar.clone());
    source.observe(&scan(&[("t", text.clone())]));
    assert!(source.changes("t").is_empty());

    let mut source = Source::with(varchar);
    rewrite(&mut text);
    source.observe(&scan(&[("t", text)]));
    assert_eq!(source.changes("t"), ["likely type a", "possible rewrite"]);
}

#[test]
fn a_new_or_rewritten_partition_is_a_change_unless_it_is_intact() {
    let unproven = ["possible rewrite", "likely attach", "likely partition!"];

    for (intact, expected) in [(vec![5, 7], &[][..]), (vec![], &unproven)] {
        let mut source = Source::default();
        change_log(&mut source, false, observing(partitioned(&[(5, 50), (6, 60)])));

        let mut later = partitioned(&[(5, 51), (6, 60), (7, 70)]);
        source.step(|histories| {
            let files = histories.files_to_probe(&later);
            assert_eq!((files.added, files.rewritten), ([(7, 1)].into(), [5].into()));
        });

        later.probed.intact.extend(intact);
        change_log(&mut source, false, observing(later));
        assert_eq!(source.changes("t"), expected);
    }
}

#[test]
fn a_rewrite_beside_a_new_column_is_never_intact() {
    let mut added = migrated(rewrite);
    added.columns.push(column(4, "c"));

    let later = scan(&[("t", added)]);
    Source::with(table()).step(|histories| assert!(histories.files_to_probe(&later).rewritten.is_empty()));
}

#[test]
fn a_table_that_takes_the_name_of_an_archive_is_reported_instead_of_resynced() {
    for (is_dropped_first, expected) in [(false, "likely swap!"), (true, "likely return")] {
        let mut source = Source::default();
        change_log(&mut source, true, observing(partitioned(&[(5, 50), (6, 60)])));
        change_log(&mut source, true, observing(partitioned(&[(6, 60)])));
        if is_dropped_first {
            change_log(&mut source, true, observing(scan(&[])));
        }

        let successor = scan(&[("t", Table { id: 2, ..table() })]);
        change_log(&mut source, true, observing(Scan { resyncs_new: true, ..successor }));
        assert_eq!(source.changes("t"), [expected]);
    }
}

#[test]
fn an_archive_lasts_until_a_truncation_or_until_it_is_turned_off() {
    let archived = || {
        let mut source = Source::default();
        change_log(&mut source, true, observing(partitioned(&[(5, 50), (6, 60)])));
        change_log(&mut source, true, observing(partitioned(&[(6, 60)])));
        source
    };
    let has_archive = |source: &Source| source.offsets["t"].contains_key("levada_archived");

    let mut source = archived();
    assert!(has_archive(&source));
    change_log(&mut source, true, |histories| {
        _ = histories.streamed("t", StreamEvent::Truncated { position: None }, 100);
    });
    assert!(!has_archive(&source));
    assert!(source.changes("t").is_empty());

    let mut source = archived();
    change_log(&mut source, false, observing(partitioned(&[(6, 60)])));
    assert!(!has_archive(&source));
    assert_eq!(source.changes("t"), ["likely detach!"]);
}

#[test]
fn only_a_selected_table_that_returns_to_its_publication_has_lost_history() {
    let member = |name: &str, id, entries: &[u64]| {
        let table = Table { id, memberships: entries.iter().copied().collect(), ..table() };
        Scan { resyncs_new: true, ..scan(&[(name, table)]) }
    };
    let first = || member("t", 1, &[7]);
    let filtered = || scan(&[("t", Table { memberships: [8].into(), filter_hash: Some(1), ..table() })]);

    for (case, name, scans, is_lost) in [
        ("between two scans", "t", vec![first(), member("t", 1, &[8])], true),
        ("across a scan", "t", vec![first(), scan(&[]), member("t", 1, &[8])], true),
        ("filtered", "t", vec![first(), filtered()], false),
        ("filtered across a scan", "t", vec![first(), scan(&[]), filtered()], true),
        ("still in its schema", "t", vec![member("t", 1, &[5, 7]), member("t", 1, &[5, 8])], false),
        ("recreated", "t", vec![first(), scan(&[]), member("t", 2, &[8])], false),
        ("renamed back", "t", vec![first(), member("u", 1, &[7]), first()], false),
        ("upgraded", "t", vec![member("t", 1, &[]), first()], false),
        ("in a gap", "t", vec![first(), Scan { continuity: Continuity::Gap, ..member("t", 1, &[8]) }], false),
        ("configured", "excluded", vec![member("excluded", 1, &[7]), scan(&[]), member("excluded", 1, &[8])], false),
    ] {
        let mut source = Source::default();
        for scan in &scans {
            source.observe(scan);
        }
        assert_eq!(source.changes(name).contains(&"notice unpublished".to_owned()), is_lost, "{case}");
    }
}

#[test]
fn only_another_row_filter_explains_a_new_entry() {
    let filtered =
        |entry: &str, hash| Table { restriction: Some(entry.to_owned()), filter_hash: Some(hash), ..table() };

    for (hash, expected) in [(1, "likely restricted"), (2, "likely refiltered")] {
        let mut source = Source::with(filtered("7", 1));
        source.observe(&scan(&[("t", filtered("8", hash))]));
        assert_eq!(source.changes("t"), [expected]);
    }
}
