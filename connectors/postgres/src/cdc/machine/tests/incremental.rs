//! Incremental snapshots, and signals.

use super::{
    server::{A, KEYLESS, Write, put},
    world::{NO_DATA, Step, World},
};
use crate::cdc::machine::state::tables::{Obstacle, TableState};
use levada_connector_api::TaskSignal;

fn with_condition(table: &str, filter: &str) -> String {
    format!(
        r#"{{"data-collections": ["public.a", "public.b"],
            "additional-conditions": [{{"data-collection": "{table}", "filter": "{filter}"}}]}}"#
    )
}

#[test]
fn a_restart_resumes_after_the_last_chunk() {
    let mut world = World::streaming(&[], 5);
    world.server.request_snapshot("incremental", "a");
    assert_eq!(world.take(3), ["r a 1=0", "r a 2=0", "r a 3=0"]);
    assert!(matches!(world.state("a"), TableState::ReadInChunks(cursor) if cursor.rows == 3));
    world.restart_with(&[NO_DATA]);
    // This row is above the snapshot's greatest key, so only the stream delivers it.
    world.server.run(A, [put(6, 6)]);
    assert_eq!(world.settle(), ["c a 6=6", "r a 4=0", "r a 5=0"]);
    assert_eq!(world.state("a"), TableState::Streamed);
}

#[test]
fn what_changes_while_a_chunk_is_read_is_newer_than_the_chunk() {
    let mut world = World::streaming(&[("incremental.snapshot.chunk.size", "9")], 5);
    world.server.request_snapshot("incremental", "a");
    world.until(Step::OpenPart);
    world.server.run(A, [put(1, 1), Write::Delete(2), Write::Move { from: 3, id: 30, v: 0 }]);
    assert_eq!(world.settle(), ["u a 1=1", "d a 2", "d a 3", "c a 30=0", "r a 4=0", "r a 5=0"]);
}

#[test]
fn a_truncation_empties_the_chunk() {
    let mut world = World::streaming(&[], 3);
    world.server.request_snapshot("incremental", "a");
    world.until(Step::OpenPart);
    world.server.run(A, [Write::Truncate]);
    assert_eq!(world.settle(), ["t a"]);
}

#[test]
fn a_change_finds_its_row_in_the_chunk_although_the_table_has_got_a_column() {
    let mut world = World::streaming(&[], 2);
    world.server.request_snapshot("incremental", "a");
    world.until(Step::OpenPart);
    world.server.run(A, [Write::AddColumn]);
    world.server.run(A, [put(1, 1)]);
    assert_eq!(world.settle(), ["u a 1=1", "r a 2=0"]);
}

#[test]
fn a_chunk_waits_for_a_commit_that_was_streamed_and_that_queries_do_not_see() {
    for restarts in [false, true] {
        let mut world = World::streaming(&[], 2);
        world.server.run(A, [put(2, 2)]);
        world.server.request_snapshot("incremental", "a");
        // This is the newest transaction, so no snapshot lists it as running.
        let pending = world.server.pending(A, [put(1, 1)]);
        world.is_locked = true;
        // The announcement of the table also waits for the commit, but only for a limited time.
        assert_eq!(world.settle(), ["u a 2=2", "u a 1=1"]);
        if restarts {
            world.restart_with(&[NO_DATA]);
        }
        world.is_locked = false;
        for _ in 0..4 {
            assert_eq!(world.settle(), [""; 0], "with a restart: {restarts}");
        }
        assert!(matches!(world.state("a"), TableState::Deferred(_, Obstacle::PendingCommit)));
        assert_eq!(world.warned("incremental snapshot of public.a waits for transactions"), 1);
        world.server.reveal(pending);
        assert_eq!(world.settle(), ["r a 1=1", "r a 2=2"]);
    }
}

#[test]
fn a_chunk_does_not_wait_for_a_transaction_that_is_only_open() {
    let mut world = World::streaming(&[], 1);
    let open = world.server.begin();
    world.server.write(open, A, put(1, 1));
    world.server.request_snapshot("incremental", "a");
    world.break_reader();
    assert_eq!(world.settle(), ["r a 1=0"]);
}

#[test]
fn a_locked_table_is_deferred_with_one_warning_and_the_stream_continues() {
    let mut world = World::streaming(&[], 1);
    world.is_locked = true;
    world.server.request_snapshot("incremental", "b");
    world.until(Step::OpenPart);
    world.server.run(A, [put(1, 1)]);
    assert_eq!(world.settle(), ["u a 1=1"]);
    assert!(matches!(world.state("b"), TableState::Deferred(_, Obstacle::Lock)));
    world.is_locked = false;
    assert_eq!((world.settle(), world.warned("holds a lock")), (vec!["r b 1=0".to_owned()], 1));
}

#[test]
fn an_unreadable_table_is_skipped_and_the_next_is_read() {
    let mut world = World::streaming(&[("table.include.list", "public.a,public.b,public.keyless")], 1);
    world.server.fill(KEYLESS, 1);
    world.settle();
    world.server.request_snapshot("incremental", "keyless");
    world.server.signal("execute-snapshot", &with_condition("public.a", "nonsense"));
    assert_eq!(world.take(1), ["r b 1=0"]);
    assert_eq!((world.state("keyless"), world.state("a")), (TableState::Skipped, TableState::Skipped));
    assert_eq!((world.warned("can't be read in order"), world.warned("public.a is aborted")), (1, 1));
}

#[test]
fn signals_pause_resume_and_stop() {
    let mut world = World::streaming(&[], 4);
    world.server.request_snapshot("incremental", "[ab]");
    world.server.signal("pause-snapshot", "");
    assert!(world.settle().is_empty());
    world.restart_with(&[NO_DATA]);
    assert!(world.settle().is_empty(), "the pause is stored");
    world.server.signal("resume-snapshot", "");
    world.until(Step::OpenPart);
    world.server.signal("stop-snapshot", r#"{"data-collections": ["public.a"]}"#);
    assert_eq!(world.settle(), ["r b 1=0", "r b 2=0", "r b 3=0", "r b 4=0"], "the chunk that waited is gone too");
}

#[test]
fn a_table_that_waits_already_is_not_read_twice() {
    let mut world = World::streaming(&[], 1);
    world.server.request_snapshot("incremental", "[ab]");
    world.server.request_snapshot("incremental", "b");
    assert_eq!(world.settle(), ["r a 1=0", "r b 1=0"]);
}

#[test]
fn a_condition_matches_its_table_by_pattern_or_the_signal_is_rejected() {
    let mut world = World::streaming(&[], 2);
    world.server.signal("execute-snapshot", &with_condition("PUBLIC.[A]", "id > 1"));
    assert_eq!(world.settle(), ["r a 2=0", "r b 1=0", "r b 2=0"]);
    world.server.signal("execute-snapshot", &with_condition("public.aa", "id > 1"));
    world.server.request_snapshot("incremental", "nothing");
    assert!(world.settle().is_empty());
    assert_eq!(
        (world.warned("public.aa matches none"), world.warned("no captured table is called public.nothing")),
        (1, 1)
    );
}

#[test]
fn a_signal_too_large_for_an_offset_is_rejected() {
    let mut world = World::streaming(&[], 1);
    world.server.signal("execute-snapshot", &with_condition("public.a", &"x".repeat(600 << 10)));
    assert_eq!((world.settle().len(), world.warned("signal s is ignored: more than")), (0, 1));
}

#[test]
fn a_worker_signal_is_forgotten_only_after_an_offset_records_it() {
    let text = r#"{"type": "execute-snapshot", "data": {"data-collections": ["public.a"]}}"#;
    for steps in 0..40 {
        let mut world = World::streaming(&[], 1);
        world.runtime.inbox.push(TaskSignal { id: "s".to_owned(), text: text.to_owned(), next: Some((0, 3)) });
        let mut has_offset = false;
        for _ in 0..steps {
            if world.step().unwrap() == Step::ForgetSignals {
                world.commit();
                has_offset = world.stored().incremental.is_some() && world.stored().signals[&0] == 3;
            }
        }
        assert_eq!(world.runtime.inbox.is_empty(), has_offset);
        world.break_reader();
        world.settle();
        world.assert_copied(A);
    }
}

#[test]
fn the_end_of_a_snapshot_is_stored_although_the_wal_is_idle() {
    let mut world = World::streaming(&[], 4);
    world.server.request_snapshot("incremental", "a");
    assert_eq!(world.settle().len(), 4);
    world.commit();
    assert_eq!(world.stored().incremental, None);
}
