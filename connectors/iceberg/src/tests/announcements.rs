//! A table follows the announcements in its topic without a row: it is created, and gets and loses columns.

use super::{
    current,
    fixture::{TABLE, TOPIC, Warehouse, ident, partition},
    history,
    refills::{announcement, marked},
    requests::Requests,
};
use levada_connector_api::{
    Committed, SinkRecord,
    cluster::TRIMMED,
    testkit::{GroupOffsets, SinkRun},
};
use levada_iceberg::catalog::Catalog;
use levada_table_format::records::Description;

type Keys = [(&'static str, &'static str)];

const BOTH: [&Keys; 2] = [&current::KEYS, &history::KEYS];
const WITH_V: &str = "r id id=0,v=a";
const WITHOUT_V: &str = "r id id=0";

/// A topic, and a sink that reads it.
struct Sink {
    warehouse: Warehouse,
    keys: Vec<(&'static str, &'static str)>,
    group: GroupOffsets,
    run: SinkRun,
    records: Vec<SinkRecord>,
}

impl Sink {
    fn new(keys: &Keys, extra: &Keys) -> Self {
        let warehouse = Warehouse::new();
        let keys = [keys, &[("topics.regex", "t|new")], extra].concat();
        let group = GroupOffsets::new();
        Self { run: warehouse.start(&keys, &group), warehouse, keys, group, records: Vec::new() }
    }

    /// A current table with the column `v`, and two rows.
    fn with_rows(extra: &Keys) -> Self {
        let mut sink = Self::new(&current::KEYS, extra);
        sink.send("r id id=1,v=a");
        sink.send("r id id=2,v=b");
        sink
    }

    fn restart(&mut self) {
        self.run = self.warehouse.start(&self.keys, &self.group);
        self.commit();
    }

    /// Restarts as if no offset had ever been committed.
    fn replay(&mut self) {
        self.group.clear();
        self.restart();
        self.run.put(&self.records).unwrap();
        self.commit();
    }

    fn commit(&mut self) {
        self.run.commit(&mut self.group).unwrap();
    }

    fn next_offset(&self) -> i64 {
        self.records.last().map_or(0, |last| last.offset + 1)
    }

    fn put(&mut self, record: SinkRecord) {
        self.run.put(std::slice::from_ref(&record)).unwrap();
        self.records.push(record);
    }

    fn send(&mut self, line: &str) {
        self.put(marked(TOPIC, self.next_offset(), line));
        self.commit();
    }

    fn announce(&mut self, line: &str, description: Description) {
        self.put(announcement(TOPIC, self.next_offset(), line, description));
        self.commit();
        assert_eq!(self.group[&partition(0)].0, self.next_offset(), "{:?}", self.run.context.problems());
    }

    fn has_column(&self, name: &str) -> bool {
        self.warehouse.columns(TABLE).iter().any(|column| column.split(' ').next() == Some(name))
    }

    fn reports(&self, text: &str) -> bool {
        self.run.context.problems().iter().any(|problem| problem.text.contains(text))
    }

    #[track_caller]
    fn assert_no_report(&self) {
        assert!(self.run.context.problems().is_empty(), "{:?}", self.run.context.problems());
    }

    /// The location changes with every commit.
    fn version(&self) -> Option<String> {
        self.warehouse.catalog.load_table(&ident(TABLE)).unwrap().metadata_location
    }
}

fn without_v() -> Description {
    Description { former_fields: vec!["v".to_owned()], ..Description::default() }
}

fn gone(successor: Option<&str>) -> Description {
    Description { is_gone: true, successor: successor.map(str::to_owned), ..Description::default() }
}

#[test]
fn an_empty_table_is_created_and_its_first_row_is_no_late_start() {
    for keys in BOTH {
        let mut sink = Sink::new(keys, &[]);
        sink.announce(WITH_V, Description::default());
        assert!(sink.has_column("v"));

        sink.restart();
        sink.announce(WITHOUT_V, without_v());
        assert!(!sink.has_column("v"));
        assert!(sink.warehouse.snapshots(TABLE).is_empty());

        sink.restart();
        sink.send("c id id=1");
        assert_eq!(sink.warehouse.rows(TABLE), ["1|c|2"]);
        sink.assert_no_report();
    }
}

#[test]
fn a_first_announcement_that_rows_follow_costs_no_request() {
    for keys in BOTH {
        let counts = [false, true].map(|announces| {
            let mut sink = Sink::new(keys, &[]);
            let requests = Requests::default();
            *sink.warehouse.catalog.requests.lock() = Some(requests.clone());

            if announces {
                sink.put(announcement(TOPIC, 0, WITH_V, Description::default()));
            }
            sink.send("r id id=1,v=a");
            sink.assert_no_report();
            requests.take()
        });
        assert_eq!(counts[0], counts[1]);
    }
}

#[test]
fn a_late_sink_reports_its_gap_once_even_if_no_row_follows() {
    let mut sink = Sink::new(&current::KEYS, &[]);
    let trimmed = Committed { partition: partition(0), offset: None, metadata: TRIMMED.into() };
    sink.run.task.open(&[trimmed], &[partition(0)]).unwrap();

    sink.put(announcement(TOPIC, 7, WITH_V, Description::default()));
    sink.commit();
    assert!(sink.reports("began after"));

    sink.restart();
    sink.announce(WITH_V, Description::default());
    sink.send("r id id=1,v=a");
    sink.assert_no_report();
}

#[test]
fn an_idle_table_gets_a_new_column_with_one_commit() {
    for keys in BOTH {
        let mut sink = Sink::new(keys, &[]);
        sink.send("r id id=1");

        sink.announce("r id id=0,w=a", Description { is_transformed: true, ..Description::default() });
        sink.announce(WITH_V, Description::default());
        assert_eq!([sink.has_column("v"), sink.has_column("w")], [true, false]);

        let version = sink.version();
        sink.announce(WITH_V, Description::default());
        sink.replay();
        assert_eq!(sink.version(), version);
        sink.assert_no_report();
    }
}

#[test]
fn a_table_that_cannot_be_created_holds_no_offset_and_is_tried_again_after_a_restart() {
    let mut sink = Sink::new(&current::KEYS, &[("iceberg.tables.default-partition-by", "region")]);
    sink.announce(WITH_V, Description::default());
    assert!(sink.reports("an empty or idle table could not be created"));

    sink.keys.pop();
    sink.run = sink.warehouse.start(&sink.keys, &sink.group);
    assert_eq!(sink.run.context.seeks(), [(partition(0), 0)]);

    sink.run.put(&sink.records).unwrap();
    sink.commit();
    assert!(sink.has_column("v"));
    assert!(!sink.group[&partition(0)].1.contains("no-table"));
}

#[test]
fn a_former_column_is_dropped_at_its_announcement_but_not_by_a_replay() {
    let mut sink = Sink::with_rows(&[]);
    sink.restart();
    sink.announce(WITHOUT_V, without_v());
    assert_eq!(sink.warehouse.rows(TABLE), ["1|r|0", "2|r|1"]);

    sink.announce(WITH_V, Description::default());
    sink.send("u id id=1,v=c");
    sink.replay();
    assert_eq!(sink.warehouse.rows(TABLE), ["1|c|u|4", "2|null|r|1"]);
}

#[test]
fn behind_a_transform_only_a_record_shows_the_end_of_a_column() {
    let mut sink = Sink::with_rows(&[("transforms", "changes,rename")]);
    sink.announce(WITHOUT_V, Description { is_transformed: true, ..without_v() });
    assert!(sink.has_column("v"));

    sink.restart();
    sink.send("c id id=3");
    assert!(!sink.has_column("v"));
}

#[test]
fn a_former_partition_column_is_reported_until_its_name_returns() {
    let mut sink = Sink::with_rows(&[("iceberg.tables.default-partition-by", "v")]);
    sink.announce(WITHOUT_V, without_v());

    sink.restart();
    assert!(sink.reports("keeps the former column `v`"));

    sink.announce(WITH_V, Description::default());
    sink.assert_no_report();
    sink.restart();
    sink.assert_no_report();
}

#[test]
fn a_gone_table_keeps_its_rows_with_a_report_and_may_be_dropped() {
    for successor in [None, Some("new")] {
        let mut sink = Sink::with_rows(&[("iceberg.maintenance.erase-within-ms", "600000")]);
        sink.announce(WITH_V, gone(successor));
        sink.restart();
        assert!(sink.reports("keeps its rows"));
        assert_eq!(sink.warehouse.rows(TABLE).len(), 2);

        sink.announce(WITH_V, Description::default());
        sink.assert_no_report();

        sink.announce(WITH_V, gone(successor));
        sink.warehouse.catalog.drop_table(&ident(TABLE)).unwrap();
        sink.restart();
        sink.assert_no_report();
    }
}
