//! The sink's file is renamed, deleted or compressed during writes. No line is lost, and `exactly.once` holds.

use crate::world::World;
use levada_connector_api::{
    SinkConnector, SinkRecord, TopicPartition, Value,
    testkit::{GroupOffsets, SinkRun, config, record},
};
use levada_connector_file::{FileSink, FileStreamSink};
use std::{fs, sync::Arc};

fn partition() -> TopicPartition {
    TopicPartition { topic: Arc::from("lines"), partition: 0 }
}

fn records(offsets: std::ops::Range<i64>) -> Vec<SinkRecord> {
    offsets.map(|offset| record("lines", 0, offset, Value::string(offset.to_string()))).collect()
}

fn text(offsets: std::ops::Range<i64>) -> String {
    offsets.fold(String::new(), |text, offset| text + &offset.to_string() + "\n")
}

fn start(world: &World, class: &str, group: &GroupOffsets, buffer: &str) -> SinkRun {
    let out = world.text("out");
    let (mut sink, key): (Box<dyn SinkConnector>, _) = match class {
        "FileSink" => (Box::new(FileSink::default()), "path"),
        _ => (Box::new(FileStreamSink::default()), "file"),
    };
    let keys = config([(key, out.as_str()), ("buffer.bytes", buffer)]);
    SinkRun::start(&mut *sink, keys, &[partition()], group).unwrap()
}

/// Commits like the runtime: repeatedly, for as long as the task requests it.
fn commit(run: &mut SinkRun, group: &mut GroupOffsets) {
    loop {
        let asked = run.context.requested_commits();
        run.commit(group).unwrap();
        if run.context.requested_commits() == asked {
            return;
        }
    }
}

fn read(world: &World, name: &str) -> String {
    fs::read_to_string(world.path(name)).unwrap_or_default()
}

const CLASSES: [&str; 2] = ["FileSink", "FileStreamSink"];

#[test]
fn writing_continues_in_a_new_file() {
    for class in CLASSES {
        let world = World::new();
        let mut group = GroupOffsets::new();
        let mut run = start(&world, class, &group, "1");
        run.put(&records(0..3)).unwrap();
        commit(&mut run, &mut group);
        world.rename("out", "out.1");
        run.put(&records(3..5)).unwrap();
        commit(&mut run, &mut group);
        assert_eq!((read(&world, "out.1"), read(&world, "out")), (text(0..3), text(3..5)), "{class}");
        assert!(run.context.warnings()[0].contains("was moved away"), "{:?}", run.context.warnings());
        fs::remove_file(world.path("out")).unwrap();
        run.put(&records(5..6)).unwrap();
        commit(&mut run, &mut group);
        assert_eq!(read(&world, "out"), text(5..6), "{class}");
        assert!(run.context.warnings()[1].contains("was deleted"), "{:?}", run.context.warnings());
        // As `create` of logrotate leaves it.
        world.rename("out", "out.1");
        world.write("out", "");
        run.put(&records(6..7)).unwrap();
        commit(&mut run, &mut group);
        run.stop();
        start(&world, class, &group, "1").stop();
        assert_eq!((read(&world, "out.1"), read(&world, "out")), (text(5..6), text(6..7)), "{class}");
        assert_eq!(group[&partition()].0, 7);
    }
}

#[test]
fn a_crash_during_a_rotation_duplicates_and_loses_nothing() {
    // The number of commits that succeed between the rename and the crash.
    for commits in 0..3 {
        let world = World::new();
        let mut group = GroupOffsets::new();
        let mut run = start(&world, "FileSink", &group, "1");
        run.put(&records(0..3)).unwrap();
        commit(&mut run, &mut group);
        run.put(&records(3..5)).unwrap();
        world.rename("out", "out.1");
        run.put(&records(5..8)).unwrap();
        for _ in 0..commits {
            run.commit(&mut group).unwrap();
        }
        run.put(&records(8..9)).unwrap();
        drop(run);
        let next = group[&partition()].0;
        let mut run = start(&world, "FileSink", &group, "1");
        run.put(&records(next..12)).unwrap();
        commit(&mut run, &mut group);
        assert_eq!(read(&world, "out.1") + &read(&world, "out"), text(0..12), "after {commits} commits");
    }
}

#[test]
fn a_file_moved_while_stopped_is_no_mismatch() {
    let world = World::new();
    let mut group = GroupOffsets::new();
    let mut run = start(&world, "FileSink", &group, "1");
    run.put(&records(0..3)).unwrap();
    commit(&mut run, &mut group);
    run.stop();
    world.rename("out", "out-20260131");
    let mut run = start(&world, "FileSink", &group, "1");
    assert!(run.context.warnings()[0].contains("out-20260131"), "{:?}", run.context.warnings());
    run.put(&records(3..4)).unwrap();
    commit(&mut run, &mut group);
    assert_eq!((read(&world, "out-20260131"), read(&world, "out")), (text(0..3), text(3..4)));
}

#[test]
fn a_full_disk_is_reported_until_there_is_space() {
    let keys = config([("file", "/dev/full"), ("buffer.bytes", "1")]);
    let mut run = SinkRun::start(&mut FileStreamSink::default(), keys, &[partition()], &GroupOffsets::new()).unwrap();
    run.put(&records(0..1)).unwrap_err();
    let problems = run.context.problems();
    assert!(problems.len() == 1 && problems[0].text.contains("is full"), "{problems:?}");
    let world = World::new();
    let mut run = start(&world, "FileStreamSink", &GroupOffsets::new(), "1");
    run.put(&records(0..1)).unwrap();
    assert!(run.context.problems().is_empty());
}
