//! What the cuts of a change log say and cost, and which of them a sink has consumed.

use crate::{TABLE_KEY, consistency::*, review::stored::Review};
use levada_connector_api::Checkpoint;
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

/// A source whose table `a` has the topic `s.x`, and a reader of its cuts.
struct Log {
    cutter: Cutter,
    ends: BTreeMap<String, i64>,
    now: Duration,
    cuts: Vec<Cut>,
    chain: Chain,
}

impl Log {
    fn new(topics: usize) -> Self {
        let history = [json!({ "server": "s", TABLE_KEY: "a" }), json!({ "levada_topic": "s.x" })];
        let stored = [history.map(|it| it.as_object().unwrap().clone()).into()];
        Self {
            cutter: Cutter::new("s".to_owned(), &stored, 1, None).of_change_log("s.".to_owned()),
            ends: (0..topics).map(|number| (format!("s.{number}"), 0)).collect(),
            now: Duration::ZERO,
            cuts: Vec::new(),
            chain: Chain::default(),
        }
    }

    /// A second with one record in each of these topics. Returns the cut, if one is due.
    fn second(&mut self, topics: &[&str], boundary: &Boundary) -> Option<&Cut> {
        self.now += Duration::from_secs(1);
        for topic in topics {
            let end = self.ends.entry((*topic).to_owned()).or_default();
            *end += 1;
            self.cutter.acknowledged(topic, Some(*end));
        }

        self.cutter.checkpoint(&boundary.checkpoint(0));
        self.cutter.review(self.now, |_| Review::default());
        if !self.cutter.is_due(self.now) {
            return None;
        }

        let ends = self.cutter.wants_ends(self.now).then(|| self.ends.clone().into_iter().collect());
        self.cuts.push(self.cutter.cut(ends, self.now));
        self.cuts.last()
    }

    fn write(&mut self, topics: &[&str], boundary: &Boundary) {
        let cut = self.second(topics, boundary).unwrap().clone();
        cut.into_values().iter().for_each(|value| self.chain.push(0, 0, value));
    }

    fn consumed(&mut self, positions: &[(&str, i64)], stopped: &[&str]) -> ConsumedCut {
        let progress = |position| TopicProgress { position, ..TopicProgress::default() };
        let consumption = Consumption {
            topics: positions.iter().map(|(topic, position)| ((*topic).to_owned(), progress(*position))).collect(),
            left_out: stopped.iter().map(|topic| ((*topic).to_owned(), LeftOut::Stopped)).collect(),
        };

        self.chain.advance(|step| consumption.covers(step));
        consumption.at(self.chain.reached().unwrap(), |topic| topic != "s.unread")
    }
}

fn reading(table: &str) -> Boundary {
    Boundary { unsettled: [(table.to_owned(), Reason::Copying)].into(), ..Boundary::default() }
}

fn map<T: Copy>(entries: &[(&str, T)]) -> BTreeMap<String, T> {
    entries.iter().map(|(topic, value)| ((*topic).to_owned(), *value)).collect()
}

#[test]
fn the_size_of_the_cuts_follows_the_changes_and_not_the_tables() {
    let mut log = Log::new(10_000);
    let boundary = Boundary::default();
    assert!(log.second(&[], &boundary).unwrap().is_full);

    for _ in 0..600 {
        assert_eq!(log.second(&["s.1", "s.2"], &boundary).unwrap().offsets.len(), 2);
    }

    // An idle source writes only the hourly cut, at which a reader can begin.
    log.cuts.clear();
    for _ in 0..3600 {
        log.second(&[], &boundary);
    }
    assert!(matches!(&log.cuts[..], [only] if only.is_full));
}

#[test]
fn a_reader_never_has_to_replay_many_cuts_of_a_few_tables() {
    let mut log = Log::new(2);
    for _ in 0..300 {
        log.second(&["s.0", "s.1"], &Boundary::default());
    }

    let runs: Vec<_> = log.cuts.split(|cut| cut.is_full).map(<[_]>::len).collect();
    assert!(runs[1..runs.len() - 1].iter().all(|deltas| (16..=30).contains(deltas)) && runs.len() > 5, "{runs:?}");
}

#[test]
fn a_table_is_listed_only_while_it_is_out_of_step_or_has_exceptions() {
    let mut log = Log::new(0);
    let listed = |cut: Option<&Cut>| {
        let tables = cut.into_iter().flat_map(|cut| &cut.tables);
        tables.map(|(topic, table)| (topic.clone(), table.reason, table.exceptions.len())).collect::<Vec<_>>()
    };
    let entry = |topic: &str, reason, exceptions| (topic.to_owned(), reason, exceptions);

    assert_eq!(listed(log.second(&[], &Boundary::default())), []);
    assert_eq!(listed(log.second(&[], &reading("a"))), [entry("s.x", Some(Reason::Copying), 0)]);
    assert!(log.second(&[], &reading("a")).is_none());
    assert_eq!(
        listed(log.second(&[], &reading("new"))),
        [entry("s.new", Some(Reason::Copying), 0), entry("s.x", None, 0)]
    );

    let reselected = [("s.x".to_owned(), ["body".to_owned()].into())].into();
    assert_eq!(listed(log.second(&[], &Boundary { reselected, ..reading("new") })), [entry("s.x", None, 1)]);
    assert!(log.second(&[], &reading("new")).is_none());
}

#[test]
fn only_a_working_table_in_step_holds_a_cut_back() {
    let mut log = Log::new(0);
    let settled = Boundary::default();
    log.write(&["s.0", "s.1"], &settled);
    log.write(&["s.0", "s.1"], &settled);
    assert_eq!(
        log.consumed(&[("s.0", 2), ("s.1", 1), ("s.2", 0)], &[]).ends,
        map(&[("s.0", 1), ("s.1", 1), ("s.2", 0)])
    );

    let stopped = log.consumed(&[("s.0", 2), ("s.1", 1)], &["s.1"]);
    assert_eq!(stopped.ends, map(&[("s.0", 2)]));
    assert_eq!(stopped.left_out, map(&[("s.1", LeftOut::Stopped)]));

    log.write(&["s.0", "s.1", "s.new", "s.unread"], &settled);
    let resumed = log.consumed(&[("s.0", 3), ("s.1", 1)], &[]);
    assert_eq!(resumed.ends, map(&[("s.0", 3)]));
    assert_eq!(resumed.left_out, map(&[("s.1", LeftOut::CatchingUp), ("s.new", LeftOut::CatchingUp)]));

    log.write(&["s.0", "s.x"], &reading("a"));
    let loading = log.consumed(&[("s.0", 4), ("s.1", 3), ("s.new", 1), ("s.x", 0)], &[]);
    assert_eq!(loading.ends, map(&[("s.0", 4), ("s.1", 3), ("s.new", 1)]));
    assert!(loading.left_out.is_empty());
}

#[test]
fn a_topic_of_another_client_is_never_held_back_but_the_first_row_of_an_empty_table_is() {
    let mut log = Log::new(0);
    log.ends.insert("s.client".to_owned(), 3);
    log.write(&["s.0"], &Boundary::default());
    assert_eq!(log.cuts[0].offsets, map(&[("s.0", 1), ("s.x", 0)]));

    let consumed = log.consumed(&[("s.0", 2), ("s.client", 5), ("s.later", 1), ("s.x", 1)], &[]);
    assert_eq!(consumed.ends, map(&[("s.0", 1), ("s.x", 0)]));
    assert!(consumed.left_out.is_empty());
}

#[test]
fn a_table_that_a_scan_finds_after_a_restart_is_listed_with_its_earlier_records() {
    let mut log = Log::new(0);
    log.ends.insert("s.b".to_owned(), 3);
    log.write(&[], &Boundary::default());

    let [partition, offset] = [json!({ "server": "s", TABLE_KEY: "b" }), json!({ "levada_topic": "s.b" })]
        .map(|it| it.as_object().unwrap().clone());
    log.cutter.checkpoint(&Checkpoint::new(0, partition.into(), offset));

    let cut = log.second(&[], &Boundary::default()).unwrap();
    assert!(!cut.is_full);
    assert_eq!(cut.offsets, map(&[("s.b", 3)]));
}

#[test]
fn a_full_cut_follows_a_lost_one_at_once_and_that_of_another_task_soon() {
    let mut log = Log::new(100);
    let boundary = Boundary::default();
    log.second(&["s.1"], &boundary);

    log.cutter.cut_lost();
    assert!(log.second(&[], &boundary).unwrap().is_full);

    log.cutter.cuts_interrupted(log.now);
    assert_eq!((1..=20).find(|_| log.second(&[], &boundary).is_some_and(|cut| cut.is_full)), Some(10));
}

#[test]
fn a_recreated_topic_and_one_that_an_earlier_task_may_have_passed_are_left_out() {
    let cut = Cut {
        offsets: map(&[("a", 5), ("b", 5)]),
        topic_ids: [("a".to_owned(), "old".to_owned())].into(),
        ..Cut::default()
    };
    let recreated = TopicProgress { position: 0, id: Some("new".to_owned()), inherited_end: 0 };
    let inherited = TopicProgress { position: 5, id: None, inherited_end: 6 };
    let consumption = Consumption {
        topics: [("a".to_owned(), recreated), ("b".to_owned(), inherited)].into(),
        ..Consumption::default()
    };

    assert!(consumption.covers(Step { reached: None, next: &cut }));
    assert_eq!(consumption.at(&cut, |_| true).left_out, map(&[("a", LeftOut::Recreated), ("b", LeftOut::CatchingUp)]));
}

#[test]
fn a_full_cut_follows_the_recreation_of_their_own_topic() {
    let mut log = Log::new(100);
    let boundary = Boundary::default();
    assert!(log.second(&["s.1"], &boundary).unwrap().is_full);

    for (end_offset, is_full) in [(7, false), (9, false), (1, true), (3, false)] {
        log.cutter.cuts_acknowledged(end_offset);
        assert_eq!(log.second(&["s.1"], &boundary).unwrap().is_full, is_full, "{end_offset}");
    }
}

#[test]
fn each_cut_from_a_rename_on_has_the_new_name() {
    let store = |log: &mut Log, table: &str, offset: serde_json::Value| {
        let partition = json!({ "server": "s", TABLE_KEY: table }).as_object().unwrap().clone();
        log.cutter.checkpoint(&Checkpoint::new(0, partition.into(), offset.as_object().unwrap().clone()));
    };
    let mut log = Log::new(0);
    assert!(log.second(&["s.x"], &Boundary::default()).unwrap().tables.is_empty());

    store(&mut log, "a", json!({}));
    store(&mut log, "b", json!({ "levada_topic": "s.x", "named_topic": "s.b", "levada_topic_key": "a" }));
    let renamed = Membership { table: "b".into(), named_topic: Some("s.b".into()), ..Membership::default() };
    assert_eq!(log.second(&[], &Boundary::default()).unwrap().tables["s.x"], renamed);

    // The read of a newcomer says nothing about the renamed table.
    log.cutter.cut_lost();
    assert_eq!(log.second(&[], &reading("a")).unwrap().tables["s.x"], renamed);
}
