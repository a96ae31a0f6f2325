//! The topics of a change log's tables through renames and swaps.

use super::*;
use crate::{
    ForgetTables, LogRepair, TableRecord,
    history::{Announced, History},
    table::identity::ColumnRules,
};
use serde_json::json;

const HOUR_MS: i64 = 3_600_000;

/// A source with `preset=changes` that restarts from its offsets before every step.
#[derive(Default)]
struct Log {
    offsets: BTreeMap<String, Map<String, Value>>,
    inherited: BTreeMap<String, String>,
    time_ms: i64,
    rejects_kept_topics: bool,
    rejects_suffixes: bool,
    has_older_workers: bool,
}

impl Log {
    fn with(tables: &[(&str, u64)]) -> Self {
        let mut log = Self::default();
        log.see(tables);
        log
    }

    fn step<T>(&mut self, step: impl FnOnce(&mut Histories) -> T) -> T {
        let histories = Histories::load(self.offsets.clone()).of_change_log(true).announcing(true);
        let mut histories = histories.inheriting(self.inherited.clone());
        histories.set_announced(!self.has_older_workers);

        let result = step(&mut histories);
        self.offsets.extend(histories.take_unstored());
        result
    }

    fn see(&mut self, tables: &[(&str, u64)]) {
        let tables = tables.iter().map(|&(name, id)| (name, Table { id, files: [(id, 1)].into(), ..table() }));
        self.scan(&tables.collect::<Vec<_>>());
    }

    fn scan(&mut self, tables: &[(&str, Table)]) {
        let scan = Scan { resyncs_new: true, time_ms: self.time_ms, ..scan(tables) };
        let rejects = self.rejects_kept_topics;
        let rejects_suffixes = self.rejects_suffixes;

        self.step(|histories| {
            let mut approved = if rejects { BTreeSet::new() } else { histories.kept_topics(&scan) };
            approved.retain(|kept| !rejects_suffixes || !kept.topic.starts_with(&kept.named));

            histories.follow_names(&scan, &approved);
            histories.observe(&scan, &BTreeSet::new(), |_| true, 100);
        });
    }

    /// A source whose table `a` was renamed to `b` more than an hour ago.
    fn renamed() -> Self {
        let mut log = Self::with(&[("a", 1)]);
        log.see(&[("b", 1)]);
        log.time_ms = HOUR_MS;
        log.see(&[("b", 1)]);
        log
    }

    fn history(&self, name: &str) -> History {
        serde_json::from_value(self.offsets[name].clone().into()).unwrap()
    }

    /// Each record as its name and its topic.
    fn topics(&self) -> Vec<String> {
        let text = |(name, offset): (&String, &Map<String, Value>)| {
            let partition = json!({"server": "p", "levada_table": name});
            let record = TableRecord::parse(partition.as_object()?, offset)?;
            Some(format!("{name} {}{}", record.topic, if record.is_gone { " gone" } else { "" }))
        };
        self.offsets.iter().filter_map(text).collect()
    }
}

#[test]
fn a_renamed_table_keeps_its_topic_also_for_a_backlog() {
    let mut log = Log::with(&[("a", 1)]);
    log.see(&[("c", 1)]);

    assert_eq!(log.topics(), ["c p.a"]);
    assert_eq!(log.history("c").named_topic.unwrap(), "p.c");
    assert!(log.history("c").changes.is_empty());

    let routes = log.step(|histories| std::sync::Arc::clone(histories.routes()));
    for name in ["a", "b", "c"] {
        assert_eq!(routes.topic(Some(1), name, &format!("p.{name}")), Some("p.a"), "{name}");
    }
    assert!(routes.needs_scan(2, "a", "p.a"));
    assert!(!routes.needs_scan(2, "x", "p.x"));
}

#[test]
fn a_renamed_table_is_new_if_anything_treats_its_name_differently() {
    let masked = Table { rules: Some(ColumnRules { masks: [(2, 7)].into(), ..ColumnRules::default() }), ..table() };

    for (mut log, renamed) in [
        (Log { rejects_kept_topics: true, ..Log::default() }, table()),
        (Log { has_older_workers: true, ..Log::default() }, table()),
        (Log::default(), masked),
    ] {
        log.scan(&[("a", table())]);
        log.scan(&[("b", renamed)]);

        assert_eq!(log.topics(), ["a p.a gone", "b p.b"]);
        let gone = log.history("a");
        assert_eq!(log.step(|histories| histories.successor_of(&gone).cloned()).unwrap(), "p.b");
    }
}

#[test]
fn the_name_keeps_its_topic_wherever_scans_fall_within_a_swap() {
    type Catalog = &'static [(&'static str, u64)];
    let swaps: [&[Catalog]; 4] = [
        &[&[("t", 1), ("new", 2)], &[("old", 1), ("new", 2)], &[("old", 1), ("t", 2)], &[("t", 2)]],
        &[&[("old", 1)], &[("older", 1)], &[("older", 1), ("new", 2)], &[("new", 2)], &[("t", 2)]],
        &[&[("t", 1), ("u", 2)], &[("tmp", 1), ("u", 2)], &[("tmp", 1), ("t", 2)], &[("u", 1), ("t", 2)]],
        &[&[("old", 1)], &[("old", 1), ("t", 2)], &[("old", 1), ("bad", 2)], &[("t", 1), ("bad", 2)]],
    ];

    // The second run of a swap meets what the first has left.
    for (swap, is_repeated) in swaps.iter().flat_map(|swap| [(swap, false), (swap, true)]) {
        for scanned in 0..1_u32 << swap.len() {
            let mut log = Log::with(&[("t", 1)]);
            if is_repeated {
                swap.iter().for_each(|catalog| log.see(catalog));
                log.see(&[("t", 1)]);
            }

            for (step, catalog) in swap.iter().enumerate() {
                if scanned & (1 << step) == 0 && step + 1 < swap.len() {
                    continue;
                }
                log.see(catalog);

                let topics: BTreeSet<_> = catalog.iter().map(|(name, _)| log.history(name).topic).collect();
                assert_eq!(topics.len(), catalog.len(), "{swap:?} {scanned:b}");
                if catalog.iter().any(|(name, _)| *name == "t") {
                    assert_eq!(log.history("t").topic, "p.t", "{swap:?} {scanned:b}");
                }
            }
        }
    }
}

#[test]
fn a_later_newcomer_gets_a_suffix_until_both_tables_are_resynchronized() {
    let mut log = Log::renamed();
    log.see(&[("b", 1), ("a", 2)]);

    assert_eq!(log.topics(), ["a p.a_2", "b p.a"]);
    assert_eq!(log.history("b").names.reused, ["a"]);
    assert!(!log.step(|histories| histories.return_to_named_topic("a", 200)));

    assert!(log.step(|histories| histories.return_to_named_topic("b", 200)));
    assert_eq!(log.topics(), ["a p.a_2", "b p.b", "p.a p.a gone"]);

    assert!(log.step(|histories| histories.return_to_named_topic("a", 200)));
    log.see(&[("b", 1), ("a", 2)]);
    assert_eq!(log.topics(), ["a p.a", "b p.b", "p.a_2 p.a_2 gone"]);
}

#[test]
fn a_newcomer_whose_suffix_is_rejected_gets_the_topic_of_its_name() {
    let inherited = Log { inherited: [("b".to_owned(), "p.a".to_owned())].into(), ..Log::default() };

    for (log, name) in [(Log::renamed(), "b"), (Log::renamed(), "c"), (inherited, "b")] {
        let mut log = Log { rejects_suffixes: true, ..log };
        log.see(&[("a", 2), (name, 1)]);

        assert_eq!(log.topics(), ["a p.a".to_owned(), format!("{name} p.{name}")]);
        assert_eq!(log.history("a").identity.unwrap().id, 2);
    }
}

#[test]
fn the_topic_of_a_table_that_was_renamed_and_dropped_stays_reserved() {
    let mut log = Log::renamed();
    log.see(&[]);

    let state = Announced { version: 1, changes: log.history("b").findings.changes, ..Announced::default() };
    log.step(|histories| histories.store_announced(vec![("p.a".to_owned(), state)], 100));
    assert!(log.step(|histories| histories.forget(&ForgetTables { topics: vec!["p.a".to_owned()] })).is_empty());

    log.see(&[("a", 2)]);
    assert!(!log.step(|histories| histories.return_to_named_topic("a", 200)));
    assert_eq!(log.topics(), ["a p.a_2", "b p.a gone"]);
}

#[test]
fn a_newcomer_that_must_have_a_reserved_topic_is_not_resynchronized_by_the_source() {
    let mut log = Log { rejects_suffixes: true, ..Log::renamed() };
    log.see(&[]);
    log.see(&[("a", 2)]);

    assert_eq!(log.topics(), ["a p.a"]);
    assert!(log.step(|histories| histories.forbids_resync("a")));
}

#[test]
fn a_rename_that_is_undone_frees_no_topic() {
    let mut log = Log::with(&[("a", 1)]);
    log.see(&[("b", 1)]);
    log.see(&[("a", 1)]);
    log.see(&[("a", 1), ("b", 2)]);

    assert_eq!(log.topics(), ["a p.a", "b p.b"]);
}

#[test]
fn a_source_without_offsets_finds_the_kept_topics() {
    let mut log = Log { inherited: [("b".to_owned(), "p.a".to_owned())].into(), ..Log::default() };
    log.see(&[("a", 2), ("b", 1)]);

    assert_eq!(log.topics(), ["a p.a_2", "b p.a"]);
    assert_eq!(log.history("b").names.reused, ["a"]);
}

#[test]
fn renamed_columns_need_a_repair_only_by_name() {
    let cases: [(&[(i32, &str)], LogRepair); 4] = [
        (&[(1, "id"), (2, "x"), (3, "b")], LogRepair::Overwrite),
        (&[(1, "key"), (2, "a"), (3, "b")], LogRepair::Resync),
        (&[(1, "id"), (2, "b"), (3, "a")], LogRepair::Overwrite),
        (&[(1, "id"), (3, "a")], LogRepair::Overwrite),
    ];

    for (columns, repair) in cases {
        let mut log = Log::with(&[("t", 1)]);
        let before = log.history("t").identity.unwrap();
        let columns = columns.iter().map(|&(number, name)| column(number, name)).collect();
        log.scan(&[("t", Table { columns, ..before })]);

        let history = log.history("t");
        assert!(history.changes.iter().all(|change| change.is_announced_rename), "{:?}", history.changes);
        assert_eq!(history.changes[0].log_repair, Some(repair));
        assert_eq!(history.findings.faults, 0);
    }
}

#[test]
fn a_mask_or_a_first_filter_sets_the_time_since_which_events_hide_more() {
    let masked = |masks: &[(i32, u32)]| {
        let masks = masks.iter().copied().collect();
        Table { rules: Some(ColumnRules { masks, ..ColumnRules::default() }), ..table() }
    };
    let filtered = Table { row_filter: Some(crate::row_filter::AppliedFilter::default()), ..table() };

    for (tables, expected) in [
        (vec![masked(&[(2, 7)])], None),
        (vec![masked(&[]), masked(&[(2, 7)])], Some(100)),
        (vec![filtered], Some(100)),
    ] {
        let mut log = Log::default();
        for table in tables {
            log.scan(&[("t", table)]);
        }
        assert_eq!(log.history("t").hides_since_ms, expected);
    }
}

#[test]
fn a_table_is_forgotten_only_once_it_is_announced_as_gone() {
    let signal = ForgetTables { topics: vec!["p.a".to_owned(), "p.b".to_owned()] };
    let mut log = Log::with(&[("a", 1), ("b", 2)]);
    log.see(&[("b", 2)]);
    assert!(log.step(|histories| histories.forget(&signal)).is_empty());

    let state = Announced { version: 1, changes: log.history("a").findings.changes, ..Announced::default() };
    log.step(|histories| histories.store_announced(vec![("p.a".to_owned(), state)], 100));

    assert_eq!(log.step(|histories| histories.forget(&signal)), ["p.a"]);
    assert_eq!(log.topics(), ["b p.b"]);
}

#[test]
fn a_rename_that_an_earlier_release_has_stored_is_found_by_the_id() {
    let offsets = json!({
        "a": {"levada_topic": "p.a", "levada_gone": true, "renamed_to": "p.b"},
        "b": {"levada_topic": "p.b", "levada_gone": true, "renamed_to": "p.c"},
        "c": {"levada_topic": "p.c", "identity": {"id": 7}},
    });
    let mut log = Log { offsets: serde_json::from_value(offsets).unwrap(), ..Log::default() };
    log.step(|_| {});

    assert_eq!(log.history("a").findings.former_id, Some(7));
    assert!(!log.offsets["a"].contains_key("renamed_to"));
}

#[test]
fn a_topic_keeps_its_key_which_no_other_topic_gets() {
    let keys = |log: &Log| -> Vec<String> {
        let text = |(name, offset): (&String, &Map<String, Value>)| {
            let record = TableRecord::parse(json!({"server": "p", "levada_table": name}).as_object()?, offset)?;
            Some(format!("{name}: {}", record.topic_key(false)))
        };
        log.offsets.iter().filter_map(text).collect()
    };

    // These are the keys of 0.6.0.
    let mut log = Log::with(&[("a", 1), ("b", 2)]);
    assert_eq!(keys(&log), ["a: a", "b: b"]);

    log.see(&[("x", 1), ("y", 2)]);
    assert_eq!(keys(&log), ["x: a", "y: b"]);

    log.time_ms += 2 * HOUR_MS;
    log.see(&[("x", 1), ("y", 2)]);
    log.see(&[("b", 1), ("y", 2), ("a", 3)]);

    let newcomer = format!("a: topic {}", log.history("a").topic);
    assert_eq!(keys(&log), [newcomer.as_str(), "b: a", "y: b"]);
}
