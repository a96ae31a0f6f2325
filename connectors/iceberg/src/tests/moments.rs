//! With cuts, one time shows all current tables as they were after one transaction (invariant 19).

use super::{
    current::KEYS,
    faults::Fault,
    fixture::{Warehouse, ident},
    refills::marked,
    requests::Requests,
};
use crate::{table::now_ms, task::IcebergTask};
use levada_connector_api::{
    SinkRecord, SinkTaskContext, TopicPartition,
    extension::{Extension, Response, respond},
    testkit::{GroupOffsets, SinkRun},
};
use levada_env::{Rng, SeededRng};
use levada_iceberg::{Change, TableMetadata, catalog::CatalogError, new_snapshot_id};
use levada_table_format::calls::ReportStops;
use levada_table_sync::{
    Review, TABLE_KEY,
    consistency::{
        Boundary, Chain, CheckMoments, Consumption, Cutter, FindCut, LeftOut, Moment, NoMoment, Reason, ReportMoment,
        TopicProgress,
    },
    target::{
        stops::StopSchedule,
        warehouse::{Origin, Selection, ServedTime},
    },
};
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

const TOPICS: [&str; 3] = ["a", "b", "c"];

/// The worker's side of a task, with its rules and without a broker.
#[derive(Default)]
struct Worker {
    chain: Mutex<Chain>,
    /// The end of each topic at the task's start.
    inherited: Mutex<BTreeMap<String, i64>>,
    obstacle: Mutex<Option<NoMoment>>,
    is_commit_demanded: AtomicBool,
    reports: Mutex<Vec<Result<Moment, NoMoment>>>,
    stops: Mutex<StopSchedule>,
}

impl SinkTaskContext for Worker {
    fn connector(&self) -> &'static str {
        "test"
    }

    fn task(&self) -> usize {
        0
    }

    fn request_commit(&self) {}

    fn take_commit_demand(&self) -> bool {
        self.is_commit_demanded.swap(false, Ordering::Relaxed)
    }

    fn set_retry_backoff(&self, _backoff: Duration) {}

    fn cancelled(&self) -> bool {
        false
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        match name {
            CheckMoments::NAME => respond(request, |CheckMoments {}| Ok(*self.obstacle.lock())),
            FindCut::NAME => respond(request, |FindCut { positions, left_out, .. }| {
                let progress = |(topic, position): (String, i64)| {
                    let inherited_end = self.inherited.lock().get(&topic).copied().unwrap_or(0);
                    (topic, TopicProgress { position, id: None, inherited_end })
                };
                let consumption = Consumption { topics: positions.into_iter().map(progress).collect(), left_out };

                let mut chain = self.chain.lock();
                chain.advance(|step| consumption.covers(step));
                Ok(chain.reached().map(|cut| consumption.at(cut, |_| true)))
            }),
            ReportStops::NAME => {
                respond(request, |request: ReportStops| Ok(self.stops.lock().update(request, Instant::now())))
            }
            ReportMoment::NAME => respond(request, |ReportMoment { moment }| {
                self.reports.lock().push(moment);
                Ok(())
            }),
            _ => Ok(None),
        }
    }
}

/// A source's topics and cuts, and the sink of current tables that reads them.
struct Pipeline {
    warehouse: Warehouse,
    worker: Arc<Worker>,
    run: SinkRun,
    keys: Vec<(&'static str, &'static str)>,
    group: GroupOffsets,
    topics: BTreeMap<&'static str, Vec<SinkRecord>>,
    cutter: Cutter,
    /// The value of each row, by topic and id.
    rows: BTreeMap<(&'static str, i64), i64>,
    /// Those rows at each cut. Its position is its index.
    states: Vec<BTreeMap<(&'static str, i64), i64>>,
}

fn partition(topic: &str) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition: 0 }
}

impl Pipeline {
    fn new(extra: &[(&'static str, &'static str)]) -> Self {
        let warehouse = Warehouse::new();
        let keys = [&KEYS[..], extra].concat();
        let scanned = TOPICS.map(|topic| {
            let record = [json!({ "server": "s", TABLE_KEY: topic }), json!({ "levada_topic": topic })];
            record.map(|part| part.as_object().unwrap().clone()).into()
        });

        let mut pipeline = Self {
            run: warehouse.task(&keys),
            warehouse,
            worker: Arc::default(),
            keys,
            group: GroupOffsets::new(),
            topics: TOPICS.map(|topic| (topic, Vec::new())).into(),
            cutter: Cutter::new("s".to_owned(), &scanned, 0, None).of_change_log(String::new()),
            rows: BTreeMap::new(),
            states: Vec::new(),
        };
        pipeline.restart();
        pipeline
    }

    /// Ends the task as a crash does, and starts another.
    fn restart(&mut self) {
        self.run = self.warehouse.task(&self.keys);
        self.run.task = Box::new(IcebergTask::with_catalog(Arc::clone(&self.warehouse.catalog) as _));
        self.run.task.start(Arc::clone(&self.worker) as _, self.warehouse.config(&self.keys)).unwrap();

        *self.worker.inherited.lock() = self.ends().into_iter().collect();
        let partitions = TOPICS.map(partition);
        self.run.open(&partitions, &partitions, &self.group).unwrap();
    }

    fn ends(&self) -> Vec<(String, i64)> {
        self.topics.iter().map(|(topic, records)| ((*topic).to_owned(), records.len() as i64)).collect()
    }

    fn append(&mut self, topic: &'static str, line: &str) {
        let records = self.topics.get_mut(topic).unwrap();
        records.push(marked(topic, records.len() as i64, line));
        self.cutter.appended();
        self.cutter.acknowledged(topic, Some(records.len() as i64));
    }

    /// Adds to a row's value.
    fn add(&mut self, topic: &'static str, id: i64, amount: i64) {
        let value = self.rows.get(&(topic, id)).unwrap_or(&0) + amount;
        self.rows.insert((topic, id), value);
        self.append(topic, &format!("u id id={id},v={value}"));
    }

    fn cut_while_reading(&mut self, tables: &[&str]) {
        let unsettled = tables.iter().map(|table| ((*table).to_owned(), Reason::Copying)).collect();
        let boundary = Boundary { position: self.states.len().to_string(), unsettled, ..Boundary::default() };
        self.cutter.checkpoint(&boundary.checkpoint(0));
        self.cutter.review(Duration::ZERO, |_| Review::default());

        let ends = self.cutter.needs_ends().then(|| self.ends());
        for value in self.cutter.cut(ends, Duration::ZERO).into_values() {
            self.worker.chain.lock().push(self.states.len() as i64, 0, &value);
        }
        self.states.push(self.rows.clone());
    }

    fn cut(&mut self) {
        self.cut_while_reading(&[]);
    }

    /// A transaction that moves money from `a` to `b`.
    fn transfer(&mut self) {
        self.add("a", 1, -1);
        self.add("b", 1, 1);
        self.cut();
    }

    fn deliver(&mut self, topic: &str, limit: usize) {
        let partition = partition(topic);
        let committed = self.group.get(&partition).map(|(offset, _)| offset);
        let next = self.run.consumed.get(&partition).or(committed).copied().unwrap_or(0);

        let records: Vec<_> = self.topics[topic].iter().skip(next as usize).take(limit).cloned().collect();
        self.run.put(&records).unwrap();
    }

    fn commit(&mut self) {
        self.run.commit(&mut self.group).unwrap();
    }

    /// Delivers all records, and commits.
    fn round(&mut self) {
        for topic in TOPICS {
            self.deliver(topic, usize::MAX);
        }
        self.commit();
    }

    fn reported(&self) -> Result<Moment, NoMoment> {
        self.worker.reports.lock().last().cloned().unwrap()
    }

    /// The index of the newest moment's cut. Checks that moment.
    #[track_caller]
    fn checked_position(&self) -> usize {
        let moment = self.reported().unwrap();
        self.assert_right(&moment, &TOPICS);
        moment.cut.position.parse().unwrap()
    }

    #[track_caller]
    fn assert_right(&self, moment: &Moment, topics: &[&str]) {
        let state = &self.states[moment.cut.position.parse::<usize>().unwrap()];
        for topic in topics.iter().filter(|topic| !moment.left_out.contains_key(**topic)) {
            let own = state.iter().filter(|((own, _), _)| own == topic);
            let mut expected: Vec<_> = own.map(|((_, id), value)| format!("{id}|{value}")).collect();
            expected.sort();

            let rows = self.warehouse.rows_as_of(&format!("db.{topic}"), moment.snapshot_time_ms);
            let mut rows: Vec<_> =
                rows.iter().map(|row| row.split('|').take(2).collect::<Vec<_>>().join("|")).collect();
            rows.sort();
            assert_eq!(rows, expected, "table {topic} at {moment:?}");
        }
    }

    /// Commits an empty snapshot with this time, as another engine might.
    fn touch(&self, name: &str, time_ms: i64) {
        let change = Change { snapshot_id: new_snapshot_id(), ..Change::default() };
        let commit = self.warehouse.table(name).unwrap().stage("main", &change, time_ms).unwrap().commit;
        commit.updates.into_iter().for_each(|update| self.warehouse.update(name, update));
    }
}

/// The response of the node's catalog for a table at these moments, each with the time at which it became effective.
fn served(pipeline: &Pipeline, topic: &str, moments: &[(&Moment, i64)]) -> (TableMetadata, Option<TableMetadata>) {
    let warehouse = crate::open_warehouse(&pipeline.warehouse.config(&pipeline.keys)).unwrap();
    let table =
        warehouse.tables(&[Origin { topic: topic.to_owned(), captured: None, named_topic: None }]).unwrap().remove(0);

    let time = |(moment, effective_ms): &(&Moment, i64)| ServedTime {
        snapshot_ms: moment.snapshot_time_ms,
        effective_ms: *effective_ms,
    };
    let selection = Selection { times: moments.iter().map(time).collect(), ..Selection::default() };
    let body: serde_json::Value = serde_json::from_slice(&warehouse.load(&table, &selection).unwrap()).unwrap();

    let file = body["metadata-location"].as_str().map(read_metadata);
    (serde_json::from_value(body["metadata"].clone()).unwrap(), file)
}

fn read_metadata(location: &str) -> TableMetadata {
    TableMetadata::parse(&std::fs::read(location).unwrap(), location).unwrap()
}

#[test]
fn the_catalog_serves_each_moment_from_its_effective_time_with_its_own_columns() {
    let mut pipeline = Pipeline::new(&[]);
    let mut moments = Vec::new();
    let mut heads = Vec::new();
    for _ in 0..2 {
        pipeline.transfer();
        pipeline.round();
        moments.push(pipeline.reported().unwrap());
        heads.push(pipeline.warehouse.table("db.a").unwrap().metadata().current_snapshot_id);
    }

    // The head gets a column and half a transaction, and `c` its first row.
    pipeline.append("a", "c id id=2,v=0,added=x");
    pipeline.add("c", 1, 1);
    pipeline.round();
    assert!(pipeline.reported().unwrap().is_superseded);

    let effective_ms = now_ms() + 500;
    let times = [(&moments[0], effective_ms - 100), (&moments[1], effective_ms)];
    for topic in ["a", "b"] {
        let (metadata, file) = served(&pipeline, topic, &times);
        assert_eq!(metadata.last_updated_ms, effective_ms);
        assert_eq!(metadata.snapshot_log.last().unwrap().timestamp_ms, effective_ms);
        assert_eq!(file.unwrap().current_snapshot_id, metadata.current_snapshot_id);
    }

    let (metadata, _) = served(&pipeline, "a", &times);
    assert_eq!(metadata.current_snapshot_id, heads[1]);
    assert!(metadata.schema().unwrap().fields.iter().all(|field| field.name != "added"));
    assert_eq!(read_metadata(&metadata.metadata_log.last().unwrap().metadata_file).current_snapshot_id, heads[0]);

    assert!(served(&pipeline, "c", &times).0.snapshots.is_empty());
    assert!(served(&pipeline, "c", &[]).0.current_snapshot_id.is_some());
}

#[test]
fn a_round_keeps_half_a_transaction_for_the_next_one() {
    let mut pipeline = Pipeline::new(&[]);
    pipeline.transfer();
    pipeline.transfer();
    pipeline.deliver("a", 2);
    pipeline.deliver("b", 1);

    pipeline.commit();
    assert_eq!(pipeline.checked_position(), 0);
    assert_eq!(pipeline.group[&partition("a")].0, 1);
    let first = pipeline.reported().unwrap();

    pipeline.round();
    assert_eq!(pipeline.checked_position(), 1);
    pipeline.assert_right(&first, &TOPICS);
}

#[test]
fn a_forced_commit_leaves_the_previous_moment_until_a_later_cut() {
    let demand = |pipeline: &mut Pipeline| pipeline.worker.is_commit_demanded.store(true, Ordering::Relaxed);
    let migration = |pipeline: &mut Pipeline| {
        pipeline.rows.insert(("a", 2), 0);
        pipeline.append("a", "c id id=2,v=0,added=x");
    };

    for force in [demand, migration] {
        let mut pipeline = Pipeline::new(&[]);
        pipeline.transfer();
        pipeline.round();

        pipeline.transfer();
        pipeline.add("a", 1, -1);
        force(&mut pipeline);
        pipeline.round();
        assert_eq!(pipeline.checked_position(), 0);
        assert_eq!(pipeline.group[&partition("a")].0, pipeline.topics["a"].len() as i64);

        // No record follows this cut.
        pipeline.cut();
        pipeline.commit();
        assert_eq!(pipeline.checked_position(), 2);
    }
}

#[test]
fn a_transaction_above_the_buffer_is_committed_in_parts_without_a_moment() {
    let mut pipeline = Pipeline::new(&[("buffer.memory.bytes", "65536")]);
    pipeline.transfer();
    pipeline.round();

    (0..1500).for_each(|id| pipeline.add("c", id, 1));
    pipeline.cut();
    (0..14).for_each(|_| pipeline.deliver("c", 100));
    assert!(!pipeline.warehouse.snapshots("db.c").is_empty());
    assert_eq!(pipeline.checked_position(), 0);

    pipeline.round();
    assert_eq!(pipeline.checked_position(), 1);
}

#[test]
fn a_table_that_is_stopped_or_being_read_holds_up_no_other() {
    let mut pipeline = Pipeline::new(&[]);
    pipeline.add("c", 1, 1);
    pipeline.transfer();
    pipeline.round();

    *pipeline.warehouse.catalog.broken.lock() = Some((ident("db.c"), CatalogError::Unavailable("down".to_owned())));
    pipeline.add("c", 1, 1);
    pipeline.transfer();
    pipeline.round();
    pipeline.transfer();
    pipeline.round();
    assert_eq!(pipeline.checked_position(), 2);
    assert_eq!(pipeline.reported().unwrap().left_out, [("c".to_owned(), LeftOut::Stopped)].into());

    *pipeline.warehouse.catalog.broken.lock() = None;
    (0..2).for_each(|_| pipeline.round());
    assert!(pipeline.reported().unwrap().left_out.is_empty());
    assert_eq!(pipeline.checked_position(), 2);

    (0..10).for_each(|id| pipeline.add("c", id, 1));
    pipeline.add("a", 1, 1);
    pipeline.cut_while_reading(&["c"]);
    pipeline.deliver("a", 1);
    pipeline.deliver("c", 5);
    pipeline.commit();

    let moment = pipeline.reported().unwrap();
    assert_eq!(moment.cut.position, "3");
    pipeline.assert_right(&moment, &["a", "b"]);
    assert_eq!(pipeline.warehouse.rows("db.c").len(), 5);
}

#[test]
fn a_table_is_left_out_during_its_refill_and_earlier_moments_stay_right() {
    let mut pipeline = Pipeline::new(&[]);
    pipeline.transfer();
    pipeline.round();
    let before = pipeline.reported().unwrap();

    pipeline.append("a", "begin - id=0,v=0");
    pipeline.transfer();
    pipeline.round();
    assert_eq!(pipeline.checked_position(), 1);
    assert_eq!(pipeline.reported().unwrap().left_out, [("a".to_owned(), LeftOut::CatchingUp)].into());

    pipeline.append("a", "end");
    pipeline.transfer();
    pipeline.round();
    assert_eq!(pipeline.checked_position(), 2);
    assert!(pipeline.reported().unwrap().left_out.is_empty());
    pipeline.assert_right(&before, &TOPICS);
}

#[test]
fn a_commit_follows_the_moment_although_the_clock_is_behind_it() {
    let mut pipeline = Pipeline::new(&[]);
    pipeline.transfer();
    pipeline.round();

    // To the task, its clock has then stepped back by a minute.
    pipeline.touch("db.a", now_ms() + 60_000);
    pipeline.transfer();
    pipeline.round();
    let moment = pipeline.reported().unwrap();
    assert!(moment.snapshot_time_ms > now_ms());

    for restarts in [false, true] {
        if restarts {
            pipeline.restart();
            pipeline.commit();
        }
        pipeline.add("b", 1, 1);
        pipeline.add("c", 1, 1);
        pipeline.cut();
        pipeline.round();

        pipeline.assert_right(&moment, &TOPICS);
        assert_eq!(pipeline.checked_position(), pipeline.states.len() - 1);
    }
}

#[test]
fn two_commits_of_one_table_get_different_times_although_the_clock_is_behind() {
    let mut pipeline = Pipeline::new(&[]);
    pipeline.transfer();
    pipeline.round();
    pipeline.touch("db.a", now_ms() + 60_000);
    pipeline.transfer();
    pipeline.round();

    // The first of them has half a transaction.
    pipeline.add("b", 1, 1);
    pipeline.round();
    pipeline.transfer();
    pipeline.round();

    assert_eq!(pipeline.checked_position(), 2);
}

#[test]
fn a_rollback_or_the_removal_of_the_key_withdraws_the_moment() {
    let mut pipeline = Pipeline::new(&[]);
    for _ in 0..2 {
        pipeline.transfer();
        pipeline.round();
    }

    *pipeline.worker.obstacle.lock() = Some(NoMoment::NoCuts);
    pipeline.commit();
    assert_eq!(pipeline.reported(), Err(NoMoment::NoCuts));

    *pipeline.worker.obstacle.lock() = None;
    pipeline.commit();
    assert_eq!(pipeline.checked_position(), 1);

    pipeline.warehouse.roll_back("db.a", *pipeline.warehouse.snapshots("db.a").last().unwrap());
    pipeline.transfer();
    pipeline.deliver("a", 1);
    pipeline.deliver("b", 1);
    pipeline.run.pre_commit().unwrap();
    assert_eq!(pipeline.reported(), Err(NoMoment::Waiting));
}

#[test]
fn a_round_makes_no_more_requests_than_without_cuts() {
    let requests_of_rounds = |obstacle| {
        let mut pipeline = Pipeline::new(&[("iceberg.maintenance.rewrite-enabled", "false")]);
        *pipeline.worker.obstacle.lock() = obstacle;
        pipeline.transfer();
        pipeline.round();

        let requests = Requests::default();
        *pipeline.warehouse.catalog.requests.lock() = Some(requests.clone());
        let round = |number| {
            // Each round but the last has a transaction of which one table has consumed its part.
            if number < 6 {
                (0..2).for_each(|_| pipeline.transfer());
                pipeline.deliver("a", usize::MAX);
                pipeline.deliver("b", if number == 0 { 1 } else { 2 });
                pipeline.commit();
            } else {
                pipeline.commit();
                pipeline.commit();
                requests.take();
                pipeline.commit();
            }
            requests.take()
        };

        let counts: Vec<_> = (0..7).map(round).collect();
        (counts, pipeline.reported().is_ok())
    };

    let (with_cuts, has_moment) = requests_of_rounds(None);
    let (without, _) = requests_of_rounds(Some(NoMoment::NoCuts));

    assert!(has_moment && without[0] > 0);
    assert_eq!(with_cuts, without);
    assert_eq!(with_cuts[6], 0, "an idle sink sends none");
}

#[test]
fn every_moment_is_right_through_crashes_faults_and_compactions() {
    for seed in 1..=4_u64 {
        let rng = SeededRng::new(seed);
        let random = |limit: usize| rng.below(limit as u64) as usize;

        let mut pipeline = Pipeline::new(&[]);
        for _ in 0..300 {
            let topic = TOPICS[random(3)];
            match random(40) {
                0..=9 => {
                    pipeline.add(topic, random(3) as i64, -1);
                    pipeline.add(TOPICS[random(3)], random(3) as i64, 1);
                    pipeline.cut();
                }
                10 => pipeline.add(topic, 9, 0),
                11 => {
                    pipeline.rows.remove(&(topic, 9));
                    pipeline.append(topic, "d id id=9,v=0");
                }
                12 => {
                    pipeline.rows.retain(|(own, _), _| *own != topic);
                    pipeline.append(topic, "t - id=0,v=0");
                }
                13 => pipeline.warehouse.compact(&format!("db.{topic}")),
                14 => {
                    // The tables have their commits, and the group lacks its offsets.
                    pipeline.run.pre_commit().unwrap();
                    pipeline.restart();
                }
                15 | 16 => {
                    pipeline.warehouse.catalog.inject(if random(2) == 0 {
                        Fault::LostResponse
                    } else {
                        Fault::Unavailable
                    });
                    pipeline.commit();
                    pipeline.warehouse.catalog.faults.lock().clear();
                }
                17..=22 => pipeline.commit(),
                _ => pipeline.deliver(topic, 1 + random(4)),
            }
        }

        pipeline.cut();
        (0..3).for_each(|_| pipeline.round());
        assert_eq!(pipeline.checked_position(), pipeline.states.len() - 1, "seed {seed}");

        let moments: Vec<_> = pipeline.worker.reports.lock().iter().flatten().cloned().collect();
        assert!(moments.len() >= 10, "seed {seed} has {} moments", moments.len());
        for moment in &moments {
            pipeline.assert_right(moment, &TOPICS);
        }
    }
}
