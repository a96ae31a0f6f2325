//! Blocking snapshots.

use super::{
    server::{A, B, SIGNALS, Write, put},
    world::{NO_DATA, Step, World},
};
use crate::cdc::machine::state::tables::{Obstacle, TableState};

fn with_condition(filter: &str) -> String {
    format!(r#"{{"type": "blocking", "data-collections": ["public.a"], "additional-condition": "{filter}"}}"#)
}

#[test]
fn the_stream_pauses_after_the_signal_s_transaction_and_resumes_after_the_rows() {
    let mut world = World::streaming(&[], 2);
    let xid = world.server.begin();
    world.server.write(xid, SIGNALS, Write::Signal("execute-snapshot", with_condition("id > 1")));
    world.server.write(xid, A, put(3, 3));
    world.server.finish_all();
    world.until(Step::Copy);
    world.server.run(A, [put(2, 2)]);
    world.settle();
    assert_eq!(world.texts(0), ["c a 3=3", "r a 2=0", "r a 3=3", "u a 2=2"]);
}

#[test]
fn a_restart_resumes_the_rows_and_then_the_stream() {
    let mut world = World::streaming(&[], 6);
    world.server.request_snapshot("blocking", "a");
    assert_eq!(world.take(4).len(), 4);
    world.restart_with(&[NO_DATA]);
    assert!(!world.stored().in_snapshot(), "the position is the stream's");
    world.server.run(A, [Write::Delete(1), put(6, 6)]);
    assert_eq!(world.settle(), ["r a 5=0", "r a 6=6", "d a 1", "u a 6=6"]);
    world.commit();
    assert_eq!(world.stored().progress, None);
}

#[test]
fn rows_are_not_older_than_what_was_streamed() {
    let mut world = World::streaming(&[], 1);
    world.server.run(A, [put(2, 2)]);
    world.settle();
    let pending = world.server.pending(A, [put(1, 1)]);
    world.server.request_snapshot("blocking", "a");
    world.server.run(A, [put(3, 3)]);
    assert_eq!(world.settle(), ["u a 1=1", "c a 3=3"], "the stream does not wait");
    assert_eq!(world.state("a"), TableState::Waiting);
    world.server.reveal(pending);
    assert_eq!(world.settle(), ["r a 1=1", "r a 2=2", "r a 3=3"]);
}

#[test]
fn a_held_chunk_is_read_again_after_the_blocking_snapshot() {
    let mut world = World::streaming(&[], 2);
    world.server.request_snapshot("incremental", "b");
    world.until(Step::OpenPart);
    world.server.request_snapshot("blocking", "a");
    world.server.run(B, [put(1, 1)]);
    world.until(Step::Copy);
    assert!(matches!(world.state("b"), TableState::Deferred(_, Obstacle::BlockingSnapshot)));
    assert_eq!(world.settle(), ["r a 1=0", "r a 2=0", "u b 1=1", "r b 1=1", "r b 2=0"]);
}

#[test]
fn two_conditions_on_one_table_have_all_its_rows_read() {
    let mut world = World::streaming(&[], 2);
    let signal = |filter| Write::Signal("execute-snapshot", with_condition(filter));
    world.server.run(SIGNALS, [signal("id > 1"), signal("id > 5")]);
    assert_eq!(world.settle(), ["r a 1=0", "r a 2=0"]);
}

#[test]
fn a_snapshot_that_the_server_rejects_is_abandoned() {
    let mut world = World::streaming(&[], 1);
    world.server.signal("execute-snapshot", &with_condition("nonsense"));
    assert!(world.settle().is_empty());
    world.restart_with(&[NO_DATA]);
    world.server.run(A, [put(1, 1)]);
    assert_eq!((world.settle(), world.warned("is aborted")), (vec!["u a 1=1".to_owned()], 1));
}
