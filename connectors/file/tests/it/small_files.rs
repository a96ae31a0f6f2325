//! Small files share a poll, and each of them still stands or falls alone.

use crate::{
    import::{kinds, start},
    spool::{Spool, fields},
    world::World,
};
use levada_connector_api::{ErrorKind, SourceBatch, SourceRecord, Value, testkit::SourceRun};
use levada_connector_file::SpoolDir;
use levada_connector_support::local_files::{self, FilePolicy};
use std::{os::unix::fs::symlink, time::Duration};

const TABLE: (&str, &str) = ("preset", "table");

/// Writes files with `rows` rows each. The rows are numbered from 0 through all files.
fn write_files(world: &World, files: i64, rows: i64) {
    for file in 0..files {
        let lines: Vec<_> = (file * rows..(file + 1) * rows).map(|row| format!("{row}\n")).collect();
        world.write(&format!("in/{file:03}.csv"), format!("n\n{}", lines.concat()));
    }
}

fn numbers(records: &[SourceRecord]) -> Vec<i64> {
    let number = |record: &SourceRecord| fields(&record.value)[0].to_text(None).parse().unwrap();
    records.iter().map(number).collect()
}

/// Polls until there are `count` records. The polls have so much time that a slow machine does not end them.
fn polls(run: &mut SourceRun, count: usize) -> Vec<SourceBatch> {
    let mut batches: Vec<SourceBatch> = Vec::new();
    while batches.iter().map(|batch| batch.records.len()).sum::<usize>() < count {
        let batch = run.task.poll(Duration::from_secs(60)).unwrap();
        assert!(!batch.records.is_empty() || !batch.checkpoints.is_empty(), "records are missing");
        batches.push(batch);
    }
    batches
}

#[test]
fn many_small_files_take_few_polls_and_keep_their_order() {
    let world = World::new();
    write_files(&world, 200, 3);

    let batches = polls(&mut start(&world, &[TABLE]), 600);
    assert!(batches.len() <= 50, "{} polls", batches.len());

    let found: Vec<_> = batches.iter().flat_map(|batch| numbers(&batch.records)).collect();
    assert_eq!(found, (0..600).collect::<Vec<_>>());
}

#[test]
fn a_file_that_fits_into_a_batch_is_not_divided() {
    let world = World::new();
    write_files(&world, 9, 3);

    for batch in polls(&mut start(&world, &[TABLE, ("batch.size", "8")]), 27) {
        assert!([3, 6].contains(&batch.records.len()), "{:?}", numbers(&batch.records));
    }
}

#[test]
fn a_restart_at_any_checkpoint_of_a_batch_sends_exactly_the_rest() {
    for committed in 0..=4 {
        let world = World::new();
        write_files(&world, 4, 2);

        let mut before = 0;
        for batch in polls(&mut start(&world, &[TABLE]), 8) {
            for checkpoint in batch.checkpoints.iter().filter(|checkpoint| before + checkpoint.after <= committed * 2) {
                world.offsets.set(&checkpoint.partition, checkpoint.offset.clone());
            }
            before += batch.records.len();
        }

        let mut run = start(&world, &[TABLE]);
        let rest = run.take(8 - committed * 2).unwrap();
        assert_eq!(numbers(&rest), (committed as i64 * 2..8).collect::<Vec<_>>());
        run.expect_nothing();
    }
}

#[test]
fn an_invalid_file_and_a_copy_leave_their_neighbours_alone() {
    let world = World::new();
    write_files(&world, 5, 2);
    world.write("in/001.csv", "n\n2\n3,4,5\n");
    world.write("in/003.csv", "n\n4\n5\n");

    let mut run = start(&world, &[TABLE]);
    assert_eq!(numbers(&run.take(6).unwrap()), [0, 1, 4, 5, 8, 9]);
    assert_eq!(kinds(&run), ["file_rejected", "file_waits"]);
}

#[test]
fn the_files_before_a_fatal_one_are_sent_and_move_only_with_their_commit() {
    let spool = Spool::new();
    spool.0.write("in/a.json", "1");
    spool.0.write("in/b.json", "2");
    spool.0.write("in/c.json", "3 {");
    spool.0.write("in/d.json", "4");

    let mut run = spool.run(SpoolDir::schemaless_json(), &[]);
    let values: Vec<_> = run.take(2).unwrap().into_iter().map(|record| record.value).collect();
    assert_eq!(values, [Value::string("1"), Value::string("2")]);
    assert!(spool.files("done").is_empty());

    run.commit().unwrap();
    assert_eq!(spool.files("done"), ["a.json", "b.json"]);
    assert_eq!(run.take_error().kind, ErrorKind::Data);
    assert_eq!(spool.files("bad"), ["c.json"]);
    assert_eq!(spool.files("in"), ["d.json"]);
}

#[test]
fn a_link_to_a_protected_file_is_neither_read_nor_sampled() {
    for minimum_age in ["0", "200"] {
        let world = World::new();
        world.write("own.csv", "n\n0.5\n");
        world.write("linked.csv", "n\n1\n");
        write_files(&world, 1, 1);
        symlink(world.path("own.csv"), world.path("in/001.csv")).unwrap();
        symlink(world.path("linked.csv"), world.path("in/002.csv")).unwrap();
        local_files::install(FilePolicy { protected: vec![world.path("own.csv")], ..FilePolicy::default() });

        let mut run = start(&world, &[TABLE, ("file.minimum.age.ms", minimum_age)]);
        let cells: Vec<_> = run.take(2).unwrap().iter().map(|record| fields(&record.value)[0].clone()).collect();
        assert!(cells.contains(&Value::Int64(0)), "{cells:?}");
        assert!(cells.contains(&Value::Int64(1)), "{cells:?}");
        run.expect_nothing();
        assert!(kinds(&run).is_empty());
    }
}
