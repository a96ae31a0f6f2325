//! A task's progress reports, and the limit on the WAL that the slot retains.

use crate::{capture::wait_for_slot, server::Server};
use levada_connector_api::{
    ErrorKind, Progress,
    testkit::{Offsets, SourceRun},
};

const NO_DATA: (&str, &str) = ("snapshot.mode", "no_data");

fn gauge(progress: &Progress, name: &str) -> Option<i64> {
    progress.gauges.iter().find(|gauge| gauge.name == format!("postgres_slot_{name}")).map(|gauge| gauge.value)
}

/// Polls until the task reports progress that `is_it` accepts.
fn reported(run: &mut SourceRun, is_it: impl Fn(&Progress) -> bool) -> Progress {
    run.poll_until(|run| run.context.progress().is_some_and(|progress| is_it(&progress)));
    run.context.progress().unwrap()
}

#[levada_server_test::needs_server]
#[test]
fn reports_snapshot_progress_and_stream_lag() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1); CREATE TABLE b (id int PRIMARY KEY, pad text);
         INSERT INTO b SELECT i, repeat('x', 200) FROM generate_series(1, 30000) i;",
    );
    server.sql("ANALYZE b");
    let offsets = Offsets::default();
    let mut run = server.source(&[("max.queue.size", "1000"), ("max.batch.size", "500")], &offsets);
    // The queue is not drained meanwhile, so the snapshot stalls, and is still reported.
    let since = std::time::Instant::now();
    run.poll().unwrap();
    while run.context.progress().and_then(|reported| reported.rows).is_none_or(|rows| rows.done <= 1) {
        assert!(since.elapsed() < std::time::Duration::from_secs(180), "{:?}", run.context.progress());
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let progress = run.context.progress().unwrap();
    assert_eq!(progress.phase, "snapshot");
    let (tables, rows) = (progress.tables.unwrap(), progress.rows.unwrap());
    assert_eq!((tables.done, tables.total), (1, Some(2)));
    assert_eq!(rows.total, Some(30_001));
    assert!(rows.done < 10_000, "{rows:?}");
    assert!(progress.percent().unwrap() < 50.0 && progress.eta_ms.is_some(), "{progress:?}");
    assert_eq!((progress.items[0].name.as_str(), progress.items[0].rows.total), ("public.b", Some(30_000)));
    // Afterwards the stream reports the retained WAL, which falls when offsets are stored.
    let progress = reported(&mut run, |reported| reported.phase == "streaming" && gauge(reported, "active") == Some(1));
    assert!(gauge(&progress, "retained_bytes").is_some() && progress.lag_ms.is_some(), "{progress:?}");
    let status = progress.gauges.iter().find(|gauge| gauge.name == "postgres_slot_wal_status").unwrap();
    assert!(status.labels.contains(&("wal_status".to_owned(), "reserved".to_owned())), "{status:?}");
    server.sql("CREATE TABLE other AS SELECT repeat('x', 500) FROM generate_series(1, 4000)");
    let progress = reported(&mut run, |reported| reported.lag_bytes > Some(1_000_000));
    assert!(gauge(&progress, "behind_bytes") > Some(1_000_000), "{progress:?}");
    let since = std::time::Instant::now();
    while run.context.progress().unwrap().lag_bytes > Some(1_000_000) {
        run.poll().unwrap();
        run.commit().unwrap();
        assert!(since.elapsed() < std::time::Duration::from_secs(180), "the slot does not follow");
    }
    run.stop();
}

#[test]
#[ignore = "repeats the monitor's an_alert_comes_once_for_each_crossing on a server"]
fn a_slot_that_retains_too_much_is_reported_once_and_kept_by_default() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, pad text)");
    let offsets = Offsets::default();
    let mut run = server.source(&[NO_DATA, ("slot.retained.max.bytes", "1000000")], &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t SELECT i, repeat('x', 500) FROM generate_series(1, 4000) i");
    let progress = reported(&mut run, |reported| gauge(reported, "retained_bytes") > Some(1_000_000));
    assert_eq!(gauge(&progress, "retained_limit_bytes"), Some(1_000_000));
    run.poll_until(|run| !run.context.warnings().is_empty());
    let started = std::time::Instant::now();
    run.poll_until(|_| started.elapsed() > std::time::Duration::from_secs(3));
    let warnings = run.context.warnings();
    let alerts = warnings.iter().filter(|text| text.contains("slot.retained.max.bytes=1000000")).count();
    assert_eq!(alerts, 1, "{warnings:?}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn past_the_limit_the_task_stops_and_the_slot_is_kept_or_dropped() {
    for (policy, slots) in [("pause", "1"), ("drop", "0")] {
        // A server each: the slot that stays would still have the rows.
        let server = Server::start();
        server.sql("CREATE TABLE t (id int PRIMARY KEY, pad text)");
        let offsets = Offsets::default();
        let keys = [NO_DATA, ("slot.retained.max.bytes", "1000000"), ("slot.retained.policy", policy)];
        let mut run = server.source(&keys, &offsets);
        wait_for_slot(&server, &mut run);
        server.sql("INSERT INTO t SELECT i, repeat('x', 500) FROM generate_series(1, 4000) i");
        // Nothing is committed, so the slot does not advance.
        let error = run.take_error();
        assert_eq!(error.kind, ErrorKind::Fatal, "{error}");
        assert!(error.message.contains("slot.retained.policy"), "{error}");
        let last = run.context.progress().unwrap();
        assert_eq!(
            (gauge(&last, "retained_bytes"), last.lag_ms, last.lag_bytes),
            (None, None, None),
            "nothing is stale"
        );
        assert_eq!(server.sql("SELECT count(*) FROM pg_replication_slots"), slots, "{policy}");
        run.stop();
    }
}

#[levada_server_test::needs_server]
#[test]
fn the_phase_is_done_after_a_snapshot_without_streaming() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let offsets = Offsets::default();
    let mut run = server.source(&[("snapshot.mode", "initial_only")], &offsets);
    run.take(1).unwrap();
    run.commit().unwrap();
    let progress = reported(&mut run, |reported| reported.phase == "done");
    assert_eq!(progress.lag_ms, None);
    run.stop();
}
