//! During a refill, readers of a history or a current table keep the previous whole table.

use super::{
    current::{self, change},
    faults::Fault,
    fixture::{TABLE, TOPIC, Warehouse, partition},
    history,
    requests::Requests,
};
use crate::staging::RESYNC_BRANCH;
use levada_connector_api::{
    Header, SinkRecord, Value,
    testkit::{GroupOffsets, SinkRun, record},
};
use levada_env::{Rng, SeededRng};
use levada_iceberg::{Change, TableUpdate, new_snapshot_id, now_ms};
use levada_table_format::records::{DeleteLimit, Description, HoldEnd, RefillMark, TableAnnouncement};
use std::{collections::BTreeMap, path::Path, thread, time::Duration};

const BEGIN: &str = "begin - id=0,v=0";
const TRUNCATE: &str = "t - id=0,v=0";
const WRONG: &str = "wrong id id=0,v=0";
const END: &str = "end";
const OLD: [&str; 2] = ["r id id=1,v=1", "r id id=2,v=2"];
const OLD_ROWS: [&str; 2] = ["1|1|r|0", "2|2|r|1"];

/// Like [`change`]. The operation `begin` is a refill's truncation, and `end` is its end marker. `wrong` is an
/// announcement that withholds the table until `release`, and `resend` is the truncation of a refill in step.
pub(super) fn marked(topic: &str, offset: i64, line: &str) -> SinkRecord {
    let mut record = if line == END {
        let headers = RefillMark::End(DeleteLimit::OnePercent).headers();
        SinkRecord { headers, ..record(topic, 0, offset, Value::Null) }
    } else if line == "release" {
        SinkRecord { headers: HoldEnd { is_gone: false }.headers(), ..record(topic, 0, offset, Value::Null) }
    } else if line.starts_with("wrong") {
        let mut record = announcement(topic, offset, line, Description::default());
        record.headers.push(Header::clone(&RefillMark::Begin.headers()[0]));
        record
    } else if let Some(row) = line.strip_prefix("resend") {
        let mut record = marked(topic, offset, &format!("begin{row}"));
        record.headers.push(RefillMark::in_step_header());
        record
    } else if let Some(row) = line.strip_prefix("begin") {
        SinkRecord { headers: RefillMark::Begin.headers(), ..change(topic, offset, &format!("t{row}")) }
    } else {
        change(topic, offset, line)
    };

    if let Value::Struct(row) = &record.value {
        record.value_schema = Some(row.schema.clone());
    }
    record
}

/// Announces the columns and the key of a line of [`change`].
pub(super) fn announcement(topic: &str, offset: i64, line: &str, description: Description) -> SinkRecord {
    let model = change(topic, offset, line);
    let Value::Struct(row) = &model.value else { panic!("a change has a row") };

    let header = TableAnnouncement { row: row.schema.clone(), description }.header();
    SinkRecord { key: model.key, headers: vec![header].into(), ..record(topic, 0, offset, Value::Null) }
}

/// A topic, and a sink that reads it.
struct Pipeline {
    warehouse: Warehouse,
    keys: Vec<(&'static str, &'static str)>,
    group: GroupOffsets,
    run: SinkRun,
    records: Vec<SinkRecord>,
}

impl Pipeline {
    fn new(keys: &[(&'static str, &'static str)]) -> Self {
        let warehouse = Warehouse::new();
        let group = GroupOffsets::new();
        Self { run: warehouse.start(keys, &group), warehouse, keys: keys.to_vec(), group, records: Vec::new() }
    }

    fn append(&mut self, line: &str) {
        self.records.push(marked(TOPIC, self.records.len() as i64, line));
    }

    /// Delivers all records that the task has not got, and commits.
    fn catch_up(&mut self) {
        let committed = self.group.get(&partition(0)).map(|(offset, _)| offset);
        let next = self.run.consumed.get(&partition(0)).or(committed).copied().unwrap_or(0);

        self.run.put(&self.records[next as usize..]).unwrap();
        self.run.commit(&mut self.group).unwrap();
    }

    fn send(&mut self, lines: &[&str]) {
        for line in lines {
            self.append(line);
        }
        self.catch_up();
    }

    fn crash(&mut self) {
        self.warehouse.catalog.faults.lock().clear();
        self.run = self.warehouse.start(&self.keys, &self.group);
    }

    fn rows(&self) -> Vec<String> {
        self.warehouse.rows(TABLE)
    }

    /// The data files of the published rows.
    fn files(&self) -> Vec<String> {
        let live = self.warehouse.table(TABLE).unwrap().live_files("main").unwrap();
        live.data.iter().map(|live| live.file.path.trim_start_matches("file:").to_owned()).collect()
    }

    /// Runs the sink until it has deleted these files.
    fn erase(&mut self, files: &[String]) {
        for _ in 0..1000 {
            if !files.iter().any(|file| Path::new(file).exists()) {
                return;
            }
            thread::sleep(Duration::from_millis(10));
            self.catch_up();
        }
        panic!("{files:?} stay: {:?}", self.run.context.problems());
    }

    #[track_caller]
    fn assert_settled(&self) {
        let table = self.warehouse.table(TABLE).unwrap();
        assert_eq!(table.metadata().refs.keys().collect::<Vec<_>>(), ["main"]);
        assert!(!table.metadata().properties.contains_key("levada.refill"));
        assert!(!table.metadata().properties.contains_key("levada.resend"));
        assert!(self.run.context.problems().is_empty(), "{:?}", self.run.context.problems());
    }
}

#[test]
fn readers_keep_their_rows_and_columns_through_a_change_of_key_and_type() {
    let new = ["begin - v=,n=0", "r n v=a,n=7", "begin - v=,n=0", "r n v=b,n=7", "r n v=b,n=8", "u n v=c,n=7"];

    for keys in [&current::KEYS[..], &history::KEYS[..]] {
        for crashes in [false, true] {
            let mut pipeline = Pipeline::new(keys);
            pipeline.send(&OLD);
            let columns = pipeline.warehouse.columns(TABLE);

            for line in new {
                pipeline.send(&[line]);
                assert_eq!(pipeline.rows(), OLD_ROWS, "after {line}");
                assert_eq!(pipeline.warehouse.columns(TABLE), columns);

                if crashes {
                    pipeline.crash();
                }
            }

            pipeline.send(&[END]);
            assert!(pipeline.warehouse.columns(TABLE).contains(&"v string".to_owned()));
            if keys == current::KEYS {
                assert_eq!(pipeline.rows(), ["b|8|r|6", "c|7|u|7"]);
            } else {
                assert_eq!(pipeline.rows().len(), OLD.len() + new.len());
            }
            pipeline.assert_settled();
        }
    }
}

#[test]
fn an_announcement_hides_the_changes_on_top_of_the_old_rows_until_the_end_marker() {
    let new = [WRONG, "u id id=1,v=3", WRONG, "d id id=2,v=0", "c id id=4,v=4"];

    for keys in [&current::KEYS[..], &history::KEYS[..]] {
        for crashes in [false, true] {
            let mut pipeline = Pipeline::new(keys);
            pipeline.send(&[OLD[0], OLD[1], "r id id=3,v=3"]);
            let old = pipeline.rows();

            for line in new {
                pipeline.send(&[line]);
                assert_eq!(pipeline.rows(), old, "after {line}");
                assert!(pipeline.group[&partition(0)].1.contains("refill=3"));

                if crashes {
                    pipeline.crash();
                }
            }

            pipeline.send(&[END]);
            if keys == current::KEYS {
                assert_eq!(pipeline.rows(), ["1|3|u|4", "3|3|r|2", "4|4|c|7"]);
            } else {
                assert_eq!(pipeline.rows().len(), 6);
            }
            pipeline.assert_settled();
        }
    }
}

#[test]
fn an_announced_refill_does_not_delay_an_erasure() {
    let mut pipeline = Pipeline::new(&[&current::KEYS[..], &[("iceberg.maintenance.erase-within-ms", "150")]].concat());
    pipeline.send(&OLD);

    let files = pipeline.files();
    pipeline.send(&["d id id=1,v=0", WRONG]);
    pipeline.erase(&files);

    pipeline.send(&[END]);
    assert_eq!(pipeline.rows(), OLD_ROWS[1..]);
    pipeline.assert_settled();
}

#[test]
fn a_truncation_without_a_mark_ends_a_refill_at_once() {
    for (keys, expected) in [(&current::KEYS[..], 0), (&history::KEYS[..], 5)] {
        let mut pipeline = Pipeline::new(keys);
        pipeline.send(&OLD);
        pipeline.send(&[BEGIN, "r id id=1,v=3"]);

        pipeline.send(&[TRUNCATE]);
        assert_eq!(pipeline.rows().len(), expected);

        pipeline.send(&["c id id=5,v=5", END]);
        assert_eq!(pipeline.rows().len(), expected + 1);
        pipeline.assert_settled();
    }
}

#[test]
fn an_end_marker_finds_the_table_of_a_transform_that_routes_by_value() {
    let mut pipeline = Pipeline::new(&[&current::KEYS[..], &[("transforms", "changes,route")]].concat());
    let send_routed = |pipeline: &mut Pipeline, lines: &[&str]| {
        for line in lines {
            let record = marked("routed", pipeline.records.len() as i64, line);
            pipeline.records.push(SinkRecord { original_topic: Some(TOPIC.into()), ..record });
        }

        // The test kit counts a record under its routed topic.
        let first = pipeline.records.len() - lines.len();
        pipeline.run.task.put(&pipeline.records[first..]).unwrap();
        pipeline.run.consumed.insert(partition(0), pipeline.records.len() as i64);
        pipeline.run.commit(&mut pipeline.group).unwrap();
    };
    send_routed(&mut pipeline, &[OLD[0], OLD[1], BEGIN, "r id id=1,v=3"]);

    pipeline.crash();
    pipeline.send(&[END]);
    assert_eq!(pipeline.warehouse.rows("db.routed"), ["1|3|r|3"]);

    send_routed(&mut pipeline, &["c id id=2,v=4"]);
    assert_eq!(pipeline.warehouse.rows("db.routed").len(), 2);
    assert!(pipeline.warehouse.table(TABLE).is_none());
}

#[test]
fn repeated_refills_need_at_most_twice_the_space_and_their_branch_never_ages() {
    let mut pipeline = Pipeline::new(&current::KEYS);
    pipeline.send(&OLD);

    let published = pipeline.files();
    let directory = Path::new(&published[0]).parent().unwrap();
    let stored_bytes =
        || directory.read_dir().unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>();
    let table_bytes = stored_bytes();

    for _ in 0..3 {
        pipeline.send(&[BEGIN, OLD[0], OLD[1]]);

        // The same rows take a few bytes more or less with other offsets.
        assert!(stored_bytes() <= 2 * table_bytes + 16, "{} of {table_bytes}", stored_bytes());
        assert_eq!(pipeline.rows(), OLD_ROWS);
    }

    let table = pipeline.warehouse.table(TABLE).unwrap();
    assert_eq!(table.metadata().refs[RESYNC_BRANCH].max_ref_age_ms, Some(i64::MAX));

    pipeline.send(&[END]);
    assert_eq!(pipeline.rows(), ["1|1|r|9", "2|2|r|10"]);
}

#[test]
fn a_refill_whose_branch_is_removed_is_read_again() {
    let mut pipeline = Pipeline::new(&current::KEYS);
    pipeline.send(&OLD);
    pipeline.send(&[BEGIN, "r id id=1,v=3"]);

    pipeline.warehouse.update(TABLE, TableUpdate::RemoveSnapshotRef { ref_name: RESYNC_BRANCH.to_owned() });
    pipeline.crash();
    pipeline.append("r id id=2,v=4");
    pipeline.append(END);

    // The task lowers the group's offset, and asks for its restart.
    pipeline.run.put(&pipeline.records[4..]).unwrap();
    assert!(pipeline.run.commit(&mut pipeline.group).is_err());
    assert_eq!(pipeline.rows(), OLD_ROWS);

    pipeline.crash();
    pipeline.catch_up();
    assert_eq!(pipeline.rows(), ["1|3|r|3", "2|4|r|4"]);
}

#[test]
fn a_history_keeps_what_another_engine_has_committed_during_a_refill() {
    let mut pipeline = Pipeline::new(&history::KEYS);
    pipeline.send(&OLD);
    pipeline.send(&[BEGIN, "r id id=1,v=3"]);

    let deletion = Change { snapshot_id: new_snapshot_id(), remove_all: true, ..Change::default() };
    let commit = pipeline.warehouse.table(TABLE).unwrap().stage("main", &deletion, now_ms()).unwrap().commit;
    commit.updates.into_iter().for_each(|update| pipeline.warehouse.update(TABLE, update));

    pipeline.send(&[END]);
    assert_eq!(pipeline.rows(), ["0|0|t|2", "1|3|r|3"]);
}

#[test]
fn erasure_continues_during_a_refill_and_ends_it_only_for_a_later_delete() {
    let mut pipeline = Pipeline::new(&[&current::KEYS[..], &[("iceberg.maintenance.erase-within-ms", "150")]].concat());
    pipeline.send(&OLD);

    let first = pipeline.files();
    pipeline.send(&["d id id=1,v=0", BEGIN]);
    pipeline.erase(&first);
    assert_eq!(pipeline.rows(), OLD_ROWS[1..]);

    let second = pipeline.files();
    pipeline.send(&["r id id=3,v=3", "d id id=2,v=0"]);
    pipeline.erase(&second);
    assert_eq!(pipeline.rows(), ["3|3|r|4"]);

    pipeline.send(&["r id id=4,v=4", END]);
    assert_eq!(pipeline.rows(), ["3|3|r|4", "4|4|r|6"]);
    pipeline.assert_settled();
}

#[test]
fn a_commit_after_a_refill_makes_no_more_requests_than_one_before() {
    let manual = [("iceberg.maintenance.rewrite-enabled", "false"), ("iceberg.maintenance.expire-enabled", "false")];
    let mut pipeline = Pipeline::new(&[&current::KEYS[..], &manual].concat());
    let requests = Requests::default();
    *pipeline.warehouse.catalog.requests.lock() = Some(requests.clone());

    let mut count = |lines: &[&str]| {
        pipeline.send(lines);
        pipeline.send(&["u id id=1,v=5"]);
        requests.take();
        pipeline.send(&["u id id=2,v=6"]);
        requests.take()
    };
    let before = count(&OLD);
    let after = count(&[BEGIN, OLD[0], OLD[1], END]);

    assert!(after <= before, "{after} > {before}");
}

/// What readers may see after each record of a topic.
#[derive(Default)]
struct Model {
    /// The rows that a sink has written, by id. A history has each change under its offset.
    written: BTreeMap<u64, String>,
    is_refilling: bool,
    visible: Vec<Vec<String>>,
}

impl Model {
    /// Returns the line of a random record.
    fn next(&mut self, random: &SeededRng, is_history: bool) -> String {
        let offset = self.visible.len() as u64;
        let id = random.below(4);
        let (operation, id) = match random.below(14) {
            _ if offset == 0 => ("c", id),
            0 | 1 => ("begin", 0),
            2 | 3 => ("end", 0),
            4 => ("t", 0),
            5 | 6 => ("d", id),
            7 | 8 => ("u", id),
            9 | 10 => ("wrong", 0),
            _ => ("r", id),
        };

        let row = format!("{id}|0|{}|{offset}", if operation == "begin" { "t" } else { operation });
        match operation {
            "end" | "wrong" => {}
            _ if is_history => drop(self.written.insert(offset, row)),
            "begin" | "t" => self.written.clear(),
            "d" => drop(self.written.remove(&id)),
            _ => drop(self.written.insert(id, row)),
        }

        self.is_refilling =
            matches!(operation, "begin" | "wrong") || (self.is_refilling && !matches!(operation, "end" | "t"));
        let mut rows = match self.visible.last() {
            Some(old) if self.is_refilling => old.clone(),
            _ => self.written.values().cloned().collect(),
        };
        rows.sort();
        self.visible.push(rows);

        if operation == END { END.to_owned() } else { format!("{operation} id id={id},v=0") }
    }
}

#[test]
fn a_reader_never_sees_a_part_through_random_refills_and_crashes() {
    for seed in 0..8 {
        let is_history = seed % 2 == 1;
        let mut pipeline = Pipeline::new(if is_history { &history::KEYS } else { &current::KEYS });
        let random = SeededRng::new(seed);
        let mut model = Model::default();
        let mut seen = 0;

        for step in 0..40 {
            pipeline.append(&model.next(&random, is_history));

            match random.below(6) {
                _ if step == 0 => pipeline.catch_up(),
                0 | 1 => continue,
                2 => {
                    // The node dies before one of the next commits, and reads its records again.
                    for _ in 0..random.below(3) {
                        pipeline.warehouse.catalog.inject(Fault::Race(Box::new(|| {})));
                    }
                    pipeline.warehouse.catalog.inject(Fault::Unavailable);

                    let next = pipeline.run.consumed.get(&partition(0)).copied();
                    let next = next.unwrap_or(pipeline.group[&partition(0)].0);
                    let _ = pipeline.run.put(&pipeline.records[next as usize..]);
                    pipeline.crash();
                }
                3 => {
                    let fault = if random.below(2) == 0 { Fault::LostResponse } else { Fault::LostRequest };
                    pipeline.warehouse.catalog.inject(fault);
                    pipeline.catch_up();
                    pipeline.warehouse.catalog.faults.lock().clear();
                }
                _ => {
                    pipeline.catch_up();
                    assert_eq!(Some(&pipeline.rows()), model.visible.last(), "seed {seed}, step {step}");
                }
            }

            let rows = pipeline.rows();
            let position = model.visible[seen..].iter().position(|whole| *whole == rows);
            seen += position.unwrap_or_else(|| panic!("seed {seed}, step {step}: {rows:?} is no whole table"));
        }

        pipeline.send(&[END]);
        assert_eq!(pipeline.rows().len(), model.written.len(), "seed {seed}");
        pipeline.assert_settled();
    }
}
