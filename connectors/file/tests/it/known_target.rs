//! Sinks whose offsets and files disagree: after a restore, a recreated sink or topic, or with another directory.

use crate::{
    directory::{commit_until, files},
    world::World,
};
use levada_connector_api::{
    Action, Config, ErrorKind, Schema, SchemaType, SinkConnector, SinkRecord, TopicPartition, Value,
    cluster::Cluster,
    testkit::{GroupOffsets, SinkRun, config, record},
};
use levada_connector_file::{DirectorySink, FileSink};
use std::{
    fs,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

const GAP: i64 = 1_000_000_000;
const BASE: i64 = 1_000_000_000_000;

fn partitions() -> [TopicPartition; 1] {
    [TopicPartition { topic: "t".into(), partition: 0 }]
}

fn eventually<T>(mut probe: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + Duration::from_secs(120);
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(Instant::now() < end, "the condition never held");
        thread::sleep(Duration::from_millis(5));
    }
}

pub(crate) fn change(operation: &'static str, offset: i64) -> SinkRecord {
    let columns = [("side", SchemaType::Int64), ("__op", SchemaType::String), ("__offset", SchemaType::Int64)];
    let schema = Arc::new(Schema::structure(columns.map(|(name, kind)| (name, Arc::new(Schema::new(kind))))));
    let values = vec![Value::Int64(offset % 2), Value::string(operation), Value::Int64(offset)];
    SinkRecord { value_schema: Some(Arc::clone(&schema)), ..record("t", 0, offset, Value::structure(schema, values)) }
}

fn keyed(operation: &'static str, offset: i64) -> SinkRecord {
    let schema = Arc::new(Schema::structure([("side", Arc::new(Schema::new(SchemaType::Int64)))]));
    SinkRecord { key: Value::structure(schema, vec![Value::Int64(offset % 2)]), ..change(operation, offset) }
}

pub(crate) fn put(run: &mut SinkRun, records: &[SinkRecord]) {
    eventually(|| run.put(records).inspect_err(|error| assert_eq!(error.kind, ErrorKind::Retriable, "{error}")).ok());
}

/// A directory sink with its offsets, across the runs of its task.
pub(crate) struct Lake {
    pub world: World,
    config: Config,
    pub cluster: Cluster,
    pub topic_id: &'static str,
    pub group: GroupOffsets,
}

impl Lake {
    pub(crate) fn new() -> Self {
        let world = World::new();
        let config = config([
            ("path", world.text("out").as_str()),
            ("path.create", "true"),
            ("preset", "changes"),
            ("topics.dir", ""),
            ("format.class", "JsonFormat"),
            ("partitioner.class", "FlatPartitioner"),
            ("flush.size", "4"),
        ]);
        let cluster = Cluster { id: "one".to_owned(), recoveries: 0 };
        Self { world, config, cluster, topic_id: "first", group: GroupOffsets::new() }
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.config.insert(key.to_owned(), value.to_owned());
    }

    pub(crate) fn start(&mut self) -> SinkRun {
        self.cluster.add_to(&mut self.config);
        let mut run = SinkRun::start(&mut DirectorySink::default(), self.config.clone(), &[], &self.group).unwrap();
        run.context.set_topic_id(self.topic_id);
        run.open(&partitions(), &partitions(), &self.group).unwrap();
        run
    }

    /// Runs a task until these offsets are committed, and returns the kinds of its reports.
    fn write(&mut self, offsets: impl IntoIterator<Item = i64>) -> Vec<String> {
        let records: Vec<_> = offsets.into_iter().map(|offset| change("c", offset)).collect();
        self.write_records(&records)
    }

    pub(crate) fn write_records(&mut self, records: &[SinkRecord]) -> Vec<String> {
        let mut run = self.start();
        put(&mut run, records);
        commit_until(&mut run, &mut self.group, records.last().unwrap().offset + 1);

        // A stopping task waits for its writer threads in its last commit.
        run.context.cancel();
        run.commit(&mut self.group).unwrap();
        let kinds = run.context.diagnostics().iter().map(|report| report.kind.name().to_owned()).collect();
        run.stop();
        kinds
    }

    /// Checks that a task writes nothing and asks the user, and applies its remedy.
    fn accept(&mut self, offset: i64) {
        let mut run = self.start();
        assert_eq!(run.put(&[change("c", offset)]).unwrap_err().kind, ErrorKind::Retriable);
        let report = eventually(|| run.context.diagnostics().pop());
        run.stop();

        assert_eq!(report.kind.name(), "target_mismatch");
        let Action::Command(words) = &report.remedies[0].action else { panic!("{report}") };
        let (key, value) = words.last().unwrap().split_once('=').unwrap();
        self.set(key, value);
    }

    /// The `__offset` of all rows, in order.
    fn offsets(&self) -> Vec<i64> {
        let text: Vec<_> = files(&self.world.path("out/t")).into_iter().flat_map(|(_, content)| content).collect();
        let rows = serde_json::Deserializer::from_slice(&text).into_iter::<serde_json::Value>();
        let mut offsets: Vec<_> = rows.map(|row| row.unwrap()["__offset"].as_i64().unwrap()).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Deletes all files, including hidden ones, and keeps the directories.
    fn delete_files(&self, directory: &str) {
        let directory = self.world.path(directory);
        for (name, _) in files(&directory) {
            fs::remove_file(directory.join(name)).unwrap();
        }
    }
}

#[test]
fn a_restored_sink_keeps_later_files_and_repeats_nothing() {
    for (preset, partitioner) in [("changes", "FlatPartitioner"), ("", "FieldPartitioner"), ("", "DailyPartitioner")] {
        let mut lake = Lake::new();
        lake.set("preset", preset);
        lake.set("partitioner.class", partitioner);
        lake.set("partition.field.name", "side");
        lake.write(0..4);
        let checkpoint = lake.group.clone();
        lake.write(4..16);

        lake.group = checkpoint;
        lake.cluster.recoveries = 1;
        lake.set("flush.size", "1");
        lake.write(4..7);
        lake.write((7..10).chain([GAP + 10]));

        assert_eq!(lake.offsets(), (0..16).chain([GAP + 10]).collect::<Vec<_>>(), "{partitioner}");
    }
}

#[test]
fn a_table_whose_files_are_ahead_of_a_restore_is_reported_until_a_later_truncation() {
    let mut lake = Lake::new();
    lake.set("flush.size", "1");
    lake.write([0]);
    let checkpoint = lake.group.clone();
    lake.write([1]);

    lake.group = checkpoint;
    lake.cluster.recoveries = 1;
    let mut run = lake.start();
    assert_eq!(eventually(|| run.context.diagnostics().pop()).kind.name(), "incomplete_files");

    put(&mut run, &[change("t", GAP + 1)]);
    commit_until(&mut run, &mut lake.group, GAP + 2);
    eventually(|| run.context.diagnostics().is_empty().then_some(()));
    run.stop();

    lake.cluster.recoveries = 2;
    assert!(lake.write([2 * GAP + 2]).is_empty(), "files that end at the restored offset need no repair");
}

#[test]
fn later_files_need_no_new_read_if_they_have_only_changes_with_a_key() {
    for (operation, is_reported) in [("u", false), ("d", false), ("r", true), ("t", true)] {
        let mut lake = Lake::new();
        lake.set("flush.size", "1");
        lake.write_records(&[keyed("r", 0)]);
        let checkpoint = lake.group.clone();

        // The last file also speaks for those of earlier tasks.
        lake.write_records(&[keyed(operation, 1)]);
        lake.write_records(&[keyed("c", 2)]);

        lake.group = checkpoint;
        lake.cluster.recoveries = 1;
        let reports = lake.write_records(&[keyed("c", GAP + 1)]);

        assert_eq!(reports.contains(&"incomplete_files".to_owned()), is_reported, "{operation}");
        assert_eq!(lake.offsets(), [0, 1, 2, GAP + 1]);
    }
}

#[test]
fn a_restore_that_the_worker_does_not_know_destroys_no_record() {
    let mut lake = Lake::new();
    lake.write(0..4);
    let checkpoint = lake.group.clone();
    lake.write(4..8);

    lake.group = checkpoint;
    lake.write((4..6).chain(GAP + 6..GAP + 10));

    assert_eq!(lake.offsets(), (0..8).chain(GAP + 6..GAP + 10).collect::<Vec<_>>());
}

#[test]
fn a_recreated_sink_skips_removed_files_and_writes_those_that_a_crash_left_out() {
    let mut lake = Lake::new();
    lake.write(0..4);
    lake.delete_files("out/t");
    // These two files are in flight together.
    lake.write(4..12);
    fs::remove_file(lake.world.path("out/t/t+0+0000000004.json")).unwrap();

    lake.group.clear();
    lake.set("flush.size", "3");
    assert!(lake.write(0..14).is_empty());
    assert_eq!(lake.offsets(), (4..14).collect::<Vec<_>>());
}

#[test]
fn a_recreated_sink_that_finds_no_file_asks() {
    let mut lake = Lake::new();
    lake.write(0..4);
    lake.write(4..8);
    lake.delete_files("out/t");

    lake.group.clear();
    lake.accept(0);
    assert_eq!(lake.write(0..4), ["incomplete_files"]);
}

#[test]
fn a_reset_of_the_offsets_writes_the_files_again() {
    let mut lake = Lake::new();
    lake.write(0..4);

    let partition = serde_json::from_str(r#"{"kafka_topic": "t", "kafka_partition": 0}"#).unwrap();
    DirectorySink::default().alter_offsets(&lake.config, &[(partition, None)]).unwrap();
    lake.group.clear();
    lake.set("flush.size", "2");
    lake.write(0..4);

    assert_eq!(files(&lake.world.path("out/t")).len(), 2);
    assert_eq!(lake.offsets(), [0, 1, 2, 3]);
}

#[test]
fn an_offset_that_is_set_past_changes_is_reported_without_a_record() {
    for written in [0, 4] {
        let mut lake = Lake::new();
        if written > 0 {
            lake.write(0..written);
        }

        lake.group.insert(partitions()[0].clone(), (written + 1, String::new()));
        let run = lake.start();
        let report = eventually(|| run.context.diagnostics().pop());
        run.stop();

        assert!(report.message.contains("set past changes"), "{report}");
    }
}

#[test]
fn an_offset_that_is_set_to_the_end_of_the_files_leaves_no_gap() {
    let mut lake = Lake::new();
    lake.write(0..4);

    lake.group.insert(partitions()[0].clone(), (4, String::new()));
    assert_eq!(lake.write(4..8), Vec::<String>::new());
}

#[test]
fn a_recreated_topic_gets_larger_offsets_and_is_reported_until_its_truncation() {
    let mut lake = Lake::new();
    lake.set("flush.size", "1");
    lake.write(0..2);

    lake.group.clear();
    lake.topic_id = "second";
    assert_eq!(lake.write([0]), ["incomplete_files"]);

    let mut run = lake.start();
    put(&mut run, &[change("t", 1)]);
    assert_eq!(run.context.diagnostics().len(), 1);
    commit_until(&mut run, &mut lake.group, 2);
    eventually(|| run.context.diagnostics().is_empty().then_some(()));
    run.stop();

    assert!(lake.write([2]).is_empty());
    assert_eq!(lake.offsets(), [0, 1, BASE, BASE + 1, BASE + 2]);

    lake.group.clear();
    lake.topic_id = "third";
    let mut run = lake.start();
    put(&mut run, &[change("t", 0)]);
    assert_eq!(run.context.diagnostics(), [], "a topic that begins with a truncation needs no repair");
    run.stop();
}

#[test]
fn deleted_files_are_no_fault_but_each_new_directory_needs_a_command() {
    let mut lake = Lake::new();
    lake.write(0..4);
    lake.delete_files("out");
    assert!(lake.write(4..8).is_empty());

    for start in [8, 12] {
        fs::remove_dir_all(lake.world.path("out")).unwrap();
        lake.accept(start);
        assert_eq!(lake.write(start..start + 4), ["incomplete_files"]);
    }
    assert_eq!(lake.offsets(), [12, 13, 14, 15]);
}

#[test]
fn each_other_cluster_continues_only_after_a_command() {
    let mut lake = Lake::new();
    lake.set("flush.size", "1");
    lake.write([0]);

    for cluster in ["two", "three"] {
        lake.group.clear();
        lake.cluster.id = cluster.to_owned();
        lake.topic_id = cluster;
        lake.accept(0);
        assert_eq!(lake.write([0]), ["incomplete_files"]);
    }
    assert_eq!(lake.offsets(), [0, BASE, 2 * BASE]);
}

#[test]
fn the_folder_of_an_earlier_release_is_adopted_and_may_be_moved() {
    let mut lake = Lake::new();
    lake.world.write("old/t/t+0+0000000000.json", "{\"__offset\":0}\n");
    lake.group = partitions().map(|place| (place, (1, String::new()))).into();
    lake.set("path", &lake.world.text("old"));
    assert!(lake.write(1..5).is_empty());

    fs::rename(lake.world.path("old"), lake.world.path("out")).unwrap();
    lake.set("path", &lake.world.text("out"));
    assert!(lake.write(5..9).is_empty());
    assert_eq!(lake.offsets(), (0..9).collect::<Vec<_>>());

    lake.set("topics.dir", "empty");
    assert_eq!(lake.write(9..13), ["incomplete_files"]);
}

#[test]
fn a_file_sink_truncates_after_a_crash_but_not_after_a_restore() {
    let world = World::new();
    let write = |recoveries, group: &GroupOffsets, offset, line: &'static str| {
        let mut config = config([("path", world.text("lines").as_str())]);
        Cluster { id: "one".to_owned(), recoveries }.add_to(&mut config);
        let mut run = SinkRun::start(&mut FileSink::default(), config, &partitions(), group).unwrap();

        let mut committed = GroupOffsets::new();
        run.put(&[record("t", 0, offset, Value::string(line))]).unwrap();
        run.commit(&mut committed).unwrap();
        run.stop();
        committed
    };

    let checkpoint = write(0, &GroupOffsets::new(), 0, "first");
    write(0, &checkpoint, 1, "only copy");
    let restored = write(1, &checkpoint, GAP, "restored");
    write(1, &restored, GAP + 1, "uncommitted");
    write(1, &restored, GAP + 1, "last");

    assert_eq!(fs::read_to_string(world.path("lines")).unwrap(), "first\nonly copy\nrestored\nlast\n");
}

#[test]
fn a_file_sink_accepts_one_missing_file_for_each_command() {
    let world = World::new();
    let mut group = GroupOffsets::new();
    let mut starts = |token: &str| {
        let mut config = config([("path", world.text("lines").as_str()), ("target.accept", token)]);
        Cluster { id: "one".to_owned(), recoveries: 0 }.add_to(&mut config);
        let Ok(mut run) = SinkRun::start(&mut FileSink::default(), config, &partitions(), &group) else { return false };

        run.put(&[record("t", 0, 0, Value::string("line"))]).unwrap();
        run.commit(&mut group).unwrap();
        run.stop();
        fs::remove_file(world.path("lines")).unwrap();
        true
    };

    assert_eq!(["", "", "one-1", "one-1", "one-2"].map(&mut starts), [true, false, true, false, true]);
}

#[test]
fn a_sink_without_the_preset_waits_on_an_empty_disk_but_not_after_moved_files() {
    let mut lake = Lake::new();
    lake.set("preset", "");
    assert_eq!(lake.write(0..4), [""; 0]);

    fs::remove_dir_all(lake.world.path("out/t")).unwrap();
    assert_eq!(lake.write(4..8), [""; 0], "a loader has taken the files");

    fs::remove_dir_all(lake.world.path("out/.levada-parts")).unwrap();
    assert_eq!(lake.write(8..12), [""; 0], "only the visible files were copied to a new disk");

    lake.world.rename("out", "unmounted");
    let mut run = lake.start();
    eventually(|| run.context.diagnostics().pop());
    assert_eq!(run.put(&[change("c", 12)]).unwrap_err().kind, ErrorKind::Retriable);

    // The volume is mounted while the task runs.
    lake.world.rename("out", "mount-point");
    lake.world.rename("unmounted", "out");
    put(&mut run, &[change("c", 12)]);
    run.stop();

    // The earlier task has left its hidden directory in the mount point.
    lake.world.rename("out", "unmounted");
    lake.world.rename("mount-point", "out");
    lake.accept(12);
    assert_eq!(lake.write(12..16), [""; 0]);
    assert_eq!(lake.offsets(), [12, 13, 14, 15]);

    lake.world.rename("out", "lost");
    lake.set("path.on.empty", "continue");
    assert_eq!(lake.write(16..20), ["target_replaced"]);

    lake.set("path.on.empty", "wait");
    lake.set("path", &lake.world.text("other"));
    assert_eq!(lake.write(20..24), [""; 0], "the user has chosen another directory");
}

#[test]
fn no_file_of_a_change_log_follows_a_failed_one_in_any_directory() {
    let mut lake = Lake::new();
    lake.set("partitioner.class", "FieldPartitioner");
    lake.set("partition.field.name", "side");
    lake.set("rotate.schedule.interval.ms", "-1");
    lake.write(0..4);

    // An empty file of another program has the name of the fourth file.
    let obstacle = "out/t/side=1/t+0+0000000005.json";
    lake.world.write(obstacle, "");
    let records: Vec<_> = (4..24).map(|offset| change("c", offset)).collect();

    // The second task finds the boundaries of the first, as after a crash.
    for _ in 0..2 {
        let mut run = lake.start();
        put(&mut run, &records);
        eventually(|| run.commit(&mut lake.group).err());
        run.context.cancel();
        run.commit(&mut lake.group).unwrap();
        run.stop();

        assert_eq!(lake.offsets(), [0, 1, 2, 3, 4, 6]);
    }

    fs::remove_file(lake.world.path(obstacle)).unwrap();
    lake.write_records(&records);
    assert_eq!(lake.offsets(), (0..24).collect::<Vec<_>>());
}
