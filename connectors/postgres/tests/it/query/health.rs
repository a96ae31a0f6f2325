//! Whatever delays rows appears in the task's problems within ten seconds, and disappears once it is resolved.

use super::world::{ids, row};
use crate::server::{Server, session::Session, until};
use levada_connector_api::{
    Severity,
    testkit::{Offsets, SourceRun},
};

const KEYS: [(&str, &str); 3] = [("mode", "incrementing"), ("table.whitelist", "t"), ("connection.backoff.ms", "100")];

/// Polls until a problem contains `words`.
fn reported(run: &mut SourceRun, severity: Severity, words: &str) {
    let since = std::time::Instant::now();
    let has = |run: &SourceRun| {
        run.context.problems().iter().any(|problem| problem.severity == severity && problem.text.contains(words))
    };
    while !has(run) {
        let _ = run.poll();
        assert!(since.elapsed().as_secs() < 60, "{words}: {:?}", run.context.problems());
    }
}

/// Polls until there are no problems.
fn well(run: &mut SourceRun) {
    let since = std::time::Instant::now();
    while !run.context.problems().is_empty() {
        let _ = run.poll();
        assert!(since.elapsed().as_secs() < 60, "{:?}", run.context.problems());
    }
}

#[levada_server_test::needs_server]
#[test]
fn reports_open_transactions_locks_and_restarted_sequences() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t SELECT nextval('t_id_seq') FROM generate_series(1, 9)",
    );
    let mut run = server.query(&KEYS, &Offsets::default());
    assert_eq!(ids(&run.take(9).unwrap()).len(), 9);
    assert!(run.context.problems().is_empty());
    let open = server.transaction("INSERT INTO t DEFAULT VALUES");
    server.sql("INSERT INTO t DEFAULT VALUES");
    reported(&mut run, Severity::Degraded, "for a transaction that may still add rows before them: that of process");
    open.commit();
    assert_eq!(ids(&run.take(2).unwrap()), [10, 11]);
    well(&mut run);
    let open = server.transaction("LOCK TABLE t");
    reported(&mut run, Severity::Stalled, "table t is locked by another session (process");
    open.commit();
    well(&mut run);
    server.sql("TRUNCATE t RESTART IDENTITY; INSERT INTO t DEFAULT VALUES");
    reported(&mut run, Severity::Degraded, "rows up to id 1 may have been missed");
    server.sql("SELECT setval('t_id_seq', 20); INSERT INTO t DEFAULT VALUES");
    assert_eq!(row(&run.take(1).unwrap()[0])["id"], 21);
    run.expect_nothing();
    reported(&mut run, Severity::Degraded, "rows up to id 1 may have been missed");
    server.sql("DROP TABLE t");
    reported(&mut run, Severity::Degraded, "is skipped");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_server_that_is_frozen_down_or_full_is_reported() {
    let mut server = Server::with(&["max_connections=6", "superuser_reserved_connections=0"]);
    server.sql("CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES");
    let mut run = server.query(&KEYS, &Offsets::default());
    assert_eq!(ids(&run.take(1).unwrap()), [1]);
    server.freeze(true);
    reported(&mut run, Severity::Stalled, "it is frozen or overloaded");
    server.freeze(false);
    well(&mut run);
    server.kill();
    reported(&mut run, Severity::Stalled, "does not respond");
    server.launch();
    well(&mut run);
    run.stop();
    // A rejected session uses no connection slot, and one that has just ended may still use one.
    let mut holders = Vec::new();
    until("the server is full", || {
        holders.extend(Session::open(server.port(), "d"));
        holders.len() == 6
    });
    let task = levada_connector_api::SourceConnector::task(&*super::world::connector(super::world::CONFLUENT));
    let mut config = server.query_config(&KEYS);
    config.insert("tables".to_owned(), r#"[["public", "t"]]"#.to_owned());
    let mut run = SourceRun::start_task(task, config, &Offsets::default()).unwrap();
    reported(&mut run, Severity::Stalled, "too many clients");
    server.kill();
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_source_whose_last_table_was_dropped_keeps_a_task_that_reports_it() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY)");
    let mut connector = super::world::connector(super::world::CONFLUENT);
    connector.start(levada_connector_api::ConnectorContext::new("test"), server.query_config(&KEYS)).unwrap();
    server.sql("DROP TABLE t");
    let mut configs = connector.task_configs(3).unwrap();
    assert_eq!(configs.len(), 1);
    let mut run = SourceRun::start_task(connector.task(), configs.remove(0), &Offsets::default()).unwrap();
    run.expect_nothing();
    reported(&mut run, Severity::Stalled, "there is no table to read");
    run.stop();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY)");
    assert_eq!(connector.task_configs(3).unwrap()[0]["tables"], r#"[["public","t"]]"#);
}

#[levada_server_test::needs_server]
#[test]
fn a_task_that_is_not_polled_holds_no_lock() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int NOT NULL, note text); INSERT INTO t SELECT i, repeat('x', 4000) FROM generate_series(1, 5000) i");
    let mut run = server
        .query(&[KEYS[0], KEYS[1], ("incrementing.column.name", "id"), ("batch.max.rows", "10")], &Offsets::default());
    let mut records = run.take(10).unwrap();
    server.sql("SET lock_timeout = '60s'; ALTER TABLE t ADD COLUMN more int");
    records.extend(run.take(5000 - records.len()).unwrap());
    assert_eq!(ids(&records), (1..=5000).collect::<Vec<_>>());
}
