//! What a start waits for, and when it fails.

use super::{
    server::{A, put},
    world::{NO_DATA, ONE_BY_ONE, World},
};
use crate::{catalog::Holder, error::Error, net::application};
use levada_connector_api::ErrorKind;

const TWO_RETRIES: (&str, &str) = ("slot.max.retries", "2");

fn session_of(connector: &str) -> Holder {
    Holder { pid: "5".to_owned(), application: application(connector), ..Holder::default() }
}

fn rejection(code: &str, message: &str) -> Error {
    Error::server("slot s can't be streamed", code, message)
}

#[test]
fn no_row_is_read_while_another_connector_reads_the_slot() {
    let mut world = World::new(&[TWO_RETRIES]);
    world.server.fill(A, 1);
    world.setup.holder = Some(session_of("other"));
    let error = world.try_settle().unwrap_err();
    assert!(matches!(&error, Error::Setup(text) if text.contains("in use by connector other")), "{error}");
    assert_eq!((world.now.elapsed.as_secs(), world.runtime.events.len()), (20, 0), "two pauses of slot.retry.delay.ms");
    assert!(world.runtime.stalls["slot"].starts_with("slot.name: "));

    // A session with the connector's own name may be a stale one, so the task keeps trying.
    world.setup.holder = Some(session_of("own"));
    assert_eq!(world.try_settle().unwrap_err().kind(), ErrorKind::Retriable);
    assert!(world.runtime.events.is_empty());

    world.setup.holder = None;
    assert_eq!(world.settle(), ["r a 1=0"]);
    assert!(world.runtime.stalls.is_empty());
}

#[test]
fn the_stream_is_tried_again_while_its_slot_is_in_use() {
    let after_rejections = |count| {
        let mut world = World::new(&[NO_DATA, TWO_RETRIES]);
        world.setup.stream_errors = (0..count).map(|_| rejection("55006", "active")).collect();
        world.try_settle().map_err(|error| error.code().map(str::to_owned))
    };
    assert_eq!(after_rejections(2), Ok(()));
    assert_eq!(after_rejections(3), Err(Some("55006".to_owned())));
}

#[test]
fn a_slot_lost_after_the_inspection_is_a_gap() {
    for lost in [rejection("42704", "does not exist"), rejection("55000", "this slot has been invalidated")] {
        let mut world = World::new(&[NO_DATA]);
        world.setup.stream_errors.push_back(lost);
        assert!(matches!(world.try_settle(), Err(Error::Gap(text)) if text.contains("snapshot.mode=when_needed")));
    }
}

#[test]
fn a_snapshot_on_an_old_slot_waits_for_a_streamed_commit_that_a_standby_holds_back_and_for_no_later_one() {
    let keys = [("snapshot.mode", "always")];
    let mut world = World::new(&keys);
    world.server.fill(A, 1);
    world.settle();
    let held = world.server.pending(A, [put(1, 1)]);
    assert_eq!(world.take(1), ["u a 1=1"]);
    world.settle();
    world.restart_with(&keys);
    world.setup.held_commits = vec![held];
    for _ in 0..10 {
        world.step().unwrap();
    }
    assert_eq!(world.runtime.events.len(), 2);
    assert!(world.runtime.stalls["standby"].contains("synchronous_standby_names"));
    world.server.reveal(held);
    world.setup.held_commits = vec![held + 1];
    assert_eq!(world.settle(), ["r a 1=1"]);
    assert!(world.runtime.stalls.is_empty());
}

#[test]
fn warns_about_an_unused_slot() {
    for (mode, has_slot) in [("initial_only", true), ("configuration_based", true), ("initial_only", false)] {
        let mut world = World::new(&[("snapshot.mode", mode)]);
        world.server.slot = has_slot.then_some(world.server.lsn);
        world.settle();
        assert_eq!(world.warned("pg_drop_replication_slot"), usize::from(has_slot), "{mode}");
    }
}

#[test]
fn an_accepted_gap_at_the_stored_position_repeats_no_row_of_a_half_sent_transaction() {
    let mut world = World::streaming(&[ONE_BY_ONE], 0);
    world.server.fill(A, 2);
    world.take(1);
    world.restart_with(&[NO_DATA, ("offset.mismatch.strategy", "trust_slot")]);
    world.setup.unpublished.push("public.b".to_owned());
    assert_eq!((world.settle(), world.warned("are skipped")), (vec!["c a 2=0".to_owned()], 1));
}
