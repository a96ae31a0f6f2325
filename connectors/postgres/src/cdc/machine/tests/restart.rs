//! Restarts, gaps, and status updates.

use super::{
    server::{A, B, put},
    world::{NO_DATA, ONE_BY_ONE, Step, World},
};
use crate::{
    cdc::machine::{Delivery, Feedback, Handover},
    config::SourceConfig,
    error::Error,
    offset::Position,
};
use levada_connector_api::{Config, ConnectorConfig, ErrorKind, SourceRecord, Value};
use std::time::Duration;

fn config(keys: &[(&str, &str)]) -> SourceConfig {
    let given = [("topic.prefix", "p"), ("database.hostname", "h"), ("database.user", "u"), ("database.dbname", "d")];
    let raw: Config = given.iter().chain(keys).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    SourceConfig::parse(&raw).unwrap()
}

#[test]
fn an_interrupted_transaction_resumes_at_its_next_event() {
    let keys = [NO_DATA, ONE_BY_ONE, ("provide.transaction.metadata", "true")];
    for shares_position in [false, true] {
        for cut in 1..7 {
            let mut world = World::streaming(&keys, 0);
            // This transaction's rows precede the commit of a shorter transaction in the WAL.
            let long = world.server.begin();
            (1..=3).for_each(|id| world.server.write(long, A, put(id, 0)));
            if shares_position {
                world.server.share_position(long);
            }
            world.server.run(B, [put(1, 0)]);
            world.server.finish_all();
            world.take(cut);
            world.restart_with(&keys);
            world.settle();
            let boundary = "p.transaction";
            let all = [boundary, "c b 1=0", boundary, boundary, "c a 1=0", "c a 2=0", "c a 3=0", boundary];
            assert_eq!(world.texts(0), all, "cut behind {cut}");
        }
    }
}

#[test]
fn a_broken_connection_repeats_nothing_and_a_crash_repeats_what_was_not_stored() {
    let mut world = World::streaming(&[ONE_BY_ONE], 0);
    world.server.fill(A, 3);
    world.take(1);
    world.commit();
    world.take(1);
    world.break_reader();
    assert_eq!(world.settle(), ["c a 3=0"]);
    world.crash();
    assert_eq!(world.settle(), ["c a 2=0", "c a 3=0"]);
}

#[test]
fn the_slot_follows_an_idle_stream_and_is_never_ahead_of_the_stored_offset() {
    let mut world = World::streaming(&[], 0);
    let before = world.server.slot;
    world.server.grow_log();
    assert!(world.settle().is_empty());
    assert_eq!(world.server.slot, before, "nothing is stored yet");
    world.commit();
    world.settle();
    assert_eq!(world.server.slot, Some(world.server.lsn));
}

#[test]
fn a_slot_that_the_user_moves_is_left_alone() {
    let mut world = World::streaming(&[("lsn.flush.mode", "manual")], 0);
    let before = world.server.slot;
    world.server.fill(A, 1);
    world.settle();
    world.commit();
    world.settle();
    assert_eq!(world.server.slot, before);
}

#[test]
fn a_missing_slot_fails_the_task_unless_the_gap_is_accepted_or_a_snapshot_is_allowed() {
    let with_gap = |keys: &[(&str, &str)]| {
        let mut world = World::streaming(&[], 0);
        world.server.fill(A, 1);
        world.settle();
        world.restart_with(keys);
        world.server.slot = None;
        world.server.run(A, [put(2, 0)]);
        world
    };
    let error = with_gap(&[NO_DATA]).step().unwrap_err();
    assert!(matches!(&error, Error::Gap(text) if text.contains("is gone") && text.contains("when_needed")), "{error}");
    let mut world = with_gap(&[NO_DATA, ("offset.mismatch.strategy", "trust_slot")]);
    assert_eq!((world.settle().len(), world.warned("are skipped")), (0, 1));
    world.server.run(A, [put(3, 0)]);
    assert_eq!(world.settle(), ["c a 3=0"]);
    assert_eq!(with_gap(&[("snapshot.mode", "when_needed")]).settle(), ["r a 1=0", "r a 2=0"]);
}

#[test]
fn another_server_is_noticed_and_what_was_read_of_the_first_is_read_again() {
    let mut world = World::streaming(&[], 4);
    world.server.request_snapshot("incremental", "a");
    world.take(3);
    world.restart_with(&[NO_DATA]);
    (world.server.system, world.server.slot) = ("2".to_owned(), None);
    assert!(world.step().unwrap_err().to_string().contains("another server"));
    world.restart_with(&[("snapshot.mode", "when_needed")]);
    assert_eq!(world.settle()[8..], ["r a 1=0", "r a 2=0", "r a 3=0", "r a 4=0"], "behind the snapshot's eight rows");
}

#[test]
fn heartbeats_come_by_time_and_a_failing_query_does_not_keep_changes_waiting() {
    let keys = [NO_DATA, ("heartbeat.interval.ms", "500"), ("heartbeat.action.query", "INSERT")];
    let mut world = World::new(&keys);
    assert_eq!(world.take(2), ["__debezium-heartbeat.p"; 2]);
    assert_eq!(world.now.elapsed, Duration::from_secs(1));
    world.is_locked = true;
    world.take(1);
    world.server.fill(A, 1);
    world.until(Step::Idle);
    assert_eq!(world.take(1), ["c a 1=0"]);
}

#[test]
fn sends_status_updates_in_time_and_detects_a_silent_server() {
    let seconds = Duration::from_secs;
    let mut feedback = Feedback::new(&config(&[]).streaming, seconds(6), 100, seconds(0));
    assert_eq!(feedback.deadline(), seconds(2), "a third of wal_sender_timeout");
    assert!(!feedback.is_due(0, seconds(1)) && feedback.is_due(50, seconds(1)) && feedback.is_due(0, seconds(2)));
    feedback.received(200);
    let status = feedback.acknowledge(50, seconds(16));
    assert_eq!((status.received, status.stored, status.request_reply), (200, 50, true));
    assert!(feedback.check_silence(seconds(91)).is_err());
    feedback.was_busy(seconds(60));
    assert!(feedback.check_silence(seconds(91)).is_ok(), "the reader did not listen");
}

#[test]
fn failures_consume_retries_but_a_pause_does_not() {
    let mut handover = Handover::new(&config(&[("errors.max.retries", "1")]), None);
    let broken = || Error::Broken(std::io::ErrorKind::BrokenPipe.into());
    for _ in 0..3 {
        let pause = Error::SchemaChange { text: String::new(), pauses: true };
        assert_eq!(handover.failed(pause).kind, ErrorKind::Retriable);
    }
    assert_eq!(handover.failed(broken()).kind, ErrorKind::Retriable);
    let last = handover.failed(broken());
    assert!(last.kind == ErrorKind::Fatal && last.message.contains("errors.max.retries=1"), "{last}");
}

#[test]
fn a_repeated_boundary_stores_only_a_new_position() {
    let mut handover = Handover::new(&config(&[("preset", "changes")]), None);
    let mut checkpoints = |lsn, repeats_boundary| {
        let mut position = Position::default();
        position.log.lsn = lsn;

        let offset = Some((position.to_offset(), Box::new(position)));
        handover.accept(Delivery { offset, repeats_boundary, ..Delivery::default() }).checkpoints.len()
    };

    assert_eq!(checkpoints(5, false), 1);
    assert_eq!(checkpoints(5, true), 0);
    assert_eq!(checkpoints(5, false), 1);
    assert_eq!(checkpoints(6, true), 1);
}

#[test]
fn a_mirror_reconnects_within_a_read_but_not_within_streamed_changes() {
    for (has_uncovered_changes, kind) in [(false, ErrorKind::Retriable), (true, ErrorKind::Fatal)] {
        let mut handover = Handover::new(&config(&[("preset", "mirror"), ("consistency", "transaction")]), None);
        handover.accept(Delivery { has_uncovered_changes, ..Delivery::default() });
        assert_eq!(handover.failed(Error::Broken(std::io::ErrorKind::BrokenPipe.into())).kind, kind);
    }
}

#[test]
fn the_announcements_of_empty_tables_share_the_batch_of_the_next_row() {
    let mut handover = Handover::new(&config(&[]), None);
    let mut topics_after = |topic: &str, value: Value| -> Vec<String> {
        let delivery = Delivery { records: vec![SourceRecord::new(topic, value).into()], ..Delivery::default() };
        handover.accept(delivery).unpack().records.iter().map(|record| record.topic.to_string()).collect()
    };

    assert!(topics_after("a", Value::Null).is_empty());
    assert!(topics_after("b", Value::Null).is_empty());
    assert_eq!(topics_after("c", Value::String("row".into())), ["a", "b", "c"]);

    let released: Vec<_> = (0..1000).map(|_| topics_after("d", Value::Null).len()).filter(|count| *count > 0).collect();
    assert_eq!(released, [256; 3]);
}
