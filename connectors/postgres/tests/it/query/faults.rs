//! Late commits, server crashes and dropped tables.

use super::world::{ids, row};
use crate::server::Server;
use levada_connector_api::{
    ErrorKind,
    testkit::{Offsets, SourceRun},
};

#[levada_server_test::needs_server]
#[test]
fn rows_of_transactions_that_end_late_are_not_missed() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY, at timestamptz NOT NULL DEFAULT clock_timestamp())");
    server.sql("INSERT INTO t DEFAULT VALUES");
    for keys in [
        &[("mode", "incrementing"), ("table.whitelist", "t")][..],
        &[("mode", "timestamp"), ("table.whitelist", "t"), ("timestamp.column.name", "at")],
        &[("mode", "timestamp+incrementing"), ("table.whitelist", "t"), ("timestamp.column.name", "at")],
    ] {
        server.sql("TRUNCATE t RESTART IDENTITY; INSERT INTO t DEFAULT VALUES");
        let mut run = server.query(keys, &Offsets::default());
        assert_eq!(ids(&run.take(1).unwrap()), [1]);
        let open = server.transaction("INSERT INTO t DEFAULT VALUES");
        server.sql("INSERT INTO t DEFAULT VALUES");
        // Reading these rows now would permanently skip the earlier rows of the open transaction.
        run.expect_nothing();
        open.commit();
        assert_eq!(ids(&run.take(2).unwrap()), [2, 3], "{keys:?}");
        run.stop();
    }
    let keys = [("mode", "incrementing"), ("table.whitelist", "t"), ("wait.for.transactions", "false")];
    let mut run = server.query(&keys, &Offsets::default());
    run.take(3).unwrap();
    let open = server.transaction("INSERT INTO t DEFAULT VALUES");
    server.sql("INSERT INTO t DEFAULT VALUES");
    assert_eq!(ids(&run.take(1).unwrap()), [5], "as the Java connectors have it");
    open.commit();
    run.expect_nothing();
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_role_without_privileges_waits_for_a_transaction_that_has_not_written_yet() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id serial PRIMARY KEY, at timestamptz NOT NULL DEFAULT now()); INSERT INTO t DEFAULT VALUES;
         CREATE ROLE reader LOGIN; GRANT SELECT ON t TO reader",
    );
    let start = |mode, losses| {
        let keys = [
            ("connection.user", "reader"),
            ("timestamp.column.name", "at"),
            ("mode", mode),
            ("losses.allowed", losses),
        ];
        let mut run = server.query(&keys, &Offsets::default());
        run.take(1).unwrap();
        run
    };
    let mut waiting = start("timestamp", "");
    let mut others = [start("timestamp", "late_commit"), start("incrementing", "")];

    // These two never end, and hold back no source.
    server.sql(
        "CREATE TABLE vacuumed AS SELECT generate_series(1, 200000); CREATE TABLE indexed AS SELECT 1 AS n;
         CREATE FUNCTION slow(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN 1; END'",
    );
    let slow_vacuum = ["SET vacuum_cost_delay = 100", "SET vacuum_cost_limit = 1", "VACUUM vacuumed"];
    let maintenance = [
        server.begin_all(slow_vacuum.into_iter().map(str::to_owned)),
        server.begin("CREATE INDEX CONCURRENTLY ON indexed (slow(n))"),
    ];
    server.wait_for("SELECT FROM pg_stat_progress_vacuum, pg_stat_activity WHERE wait_event = 'PgSleep'");

    // It has the same lock as those two, and no transaction id.
    let mut open = server.transaction("LOCK t IN SHARE UPDATE EXCLUSIVE MODE");
    server.sql("INSERT INTO t DEFAULT VALUES");
    for run in &mut others {
        assert_eq!(ids(&run.take(1).unwrap()), [2], "a reader holds back no other source");
    }
    waiting.expect_nothing();

    open.run("INSERT INTO t DEFAULT VALUES").unwrap();
    open.commit();
    assert_eq!(ids(&waiting.take(2).unwrap()), [3, 2]);

    for mut client in maintenance {
        client.kill().unwrap();
        client.wait().unwrap();
    }
}

#[levada_server_test::needs_server]
#[test]
fn loses_no_rows_when_the_server_crashes_during_a_poll() {
    let mut server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY, text text)");
    server.sql("INSERT INTO t (text) SELECT repeat('x', 1000) FROM generate_series(1, 20000)");
    let offsets = Offsets::default();
    let keys = [("mode", "incrementing"), ("table.whitelist", "t"), ("batch.max.rows", "500")];
    let mut run = server.query(&keys, &offsets);
    let mut seen = run.take(1000).unwrap();
    run.commit().unwrap();
    server.kill();
    let error = loop {
        match run.poll() {
            Ok(records) => seen.extend(records),
            Err(error) => break error,
        }
    };
    assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
    run.commit().unwrap();
    server.launch();
    // The same task resumes.
    while seen.len() < 20_000 {
        seen.extend(run.poll().unwrap_or_default());
    }
    assert!(ids(&seen).into_iter().eq(1..=20_000), "nothing twice, nothing missing");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn resumes_after_the_last_batch_when_the_connection_breaks() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY, text text)");
    server.sql("INSERT INTO t (text) SELECT repeat('x', 1000) FROM generate_series(1, 20000)");
    let keys = [("mode", "incrementing"), ("table.whitelist", "t"), ("batch.max.rows", "500")];
    let mut run = server.query(&keys, &Offsets::default());
    let mut seen = run.take(1000).unwrap();
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'levada'");
    let mut failures = 0;
    while seen.len() < 20_000 {
        match run.poll() {
            Ok(records) => seen.extend(records),
            Err(error) => {
                assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
                failures += 1;
            }
        }
    }
    assert_eq!(failures, 1);
    assert!(ids(&seen).into_iter().eq(1..=20_000), "nothing twice, nothing missing");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_dropped_table_does_not_hold_up_the_others_and_columns_may_change() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id serial PRIMARY KEY); CREATE TABLE b (id serial PRIMARY KEY)");
    server.sql("INSERT INTO a DEFAULT VALUES; INSERT INTO b DEFAULT VALUES");
    let mut run = server.query(&[("mode", "incrementing")], &Offsets::default());
    let topics: Vec<_> = run.take(2).unwrap().iter().map(|record| record.topic.to_string()).collect();
    assert_eq!(topics, ["p-a", "p-b"]);
    server.sql("DROP TABLE a; ALTER TABLE b ADD COLUMN more text DEFAULT 'm', ADD COLUMN x point");
    server.sql("INSERT INTO b DEFAULT VALUES");
    let records = run.take(1).unwrap();
    assert_eq!(row(&records[0]), serde_json::json!({"id": 2, "more": "m", "x": null}));
    let warnings = |run: &SourceRun| {
        let warnings = run.context.warnings();
        warnings.iter().filter(|text| text.contains("table public.a is skipped")).count()
    };
    run.poll_until(|run| warnings(run) == 1);
    // Later polls do not repeat the report. A table that is recreated and dropped again is reported again.
    for id in 3..6 {
        server.sql("INSERT INTO b DEFAULT VALUES");
        assert_eq!(row(&run.take(1).unwrap()[0])["id"], id);
    }
    assert_eq!(warnings(&run), 1, "{:?}", run.context.warnings());
    server
        .sql("CREATE TABLE a (id serial PRIMARY KEY); ALTER SEQUENCE a_id_seq RESTART 7; INSERT INTO a DEFAULT VALUES");
    assert_eq!(row(&run.take(1).unwrap()[0])["id"], 7);
    server.sql("DROP TABLE a");
    run.poll_until(|run| warnings(run) == 2);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_table_that_is_locked_holds_up_neither_polls_nor_the_stop() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES");
    for mode in ["bulk", "incrementing"] {
        let mut run = server.query(&[("mode", mode), ("table.whitelist", "t")], &Offsets::default());
        let open = server.transaction("LOCK TABLE t IN ACCESS EXCLUSIVE MODE");
        run.expect_nothing();
        // Stopping waits for the reader's thread, which is not blocked.
        run.stop();
        open.commit();
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_table_whose_policies_may_hide_rows_waits_for_the_grant() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id serial PRIMARY KEY); CREATE TABLE u (id serial PRIMARY KEY);
         INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (9); CREATE ROLE poor LOGIN; GRANT SELECT ON t, u TO poor;
         ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON t USING (id = 2);
         ALTER TABLE u ENABLE ROW LEVEL SECURITY; CREATE POLICY every ON u USING (true)",
    );
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=poor", server.port());
    let keys = [("mode", "incrementing"), ("table.whitelist", "t,u"), ("connection.url", url.as_str())];

    let mut run = server.query(&keys, &Offsets::default());
    assert_eq!(ids(&run.take(1).unwrap()), [9]);
    run.poll_until(|run| run.context.diagnostics().iter().any(|one| one.message.contains("BYPASSRLS")));

    server.sql("ALTER ROLE poor BYPASSRLS");
    assert_eq!(ids(&run.take(2).unwrap()), [1, 2]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn does_not_retry_errors_that_only_the_user_can_fix() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES; CREATE ROLE poor LOGIN");
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=poor", server.port());
    let keys = [("mode", "incrementing"), ("table.whitelist", "t"), ("connection.url", url.as_str())];
    server.sql("GRANT SELECT ON t TO poor");
    let mut run = server.query(&keys, &Offsets::default());
    run.take(1).unwrap();
    server.sql("REVOKE SELECT ON t FROM poor");
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Config, "{error}");
    assert!(error.message.contains("public.t") && error.message.contains("permission denied"), "{error}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_hot_standby_is_read_like_any_other_server() {
    let mut primary = Server::start();
    primary.sql(
        "CREATE TABLE t (id serial PRIMARY KEY, at timestamp NOT NULL DEFAULT now()); INSERT INTO t VALUES (1), (2)",
    );
    primary.stop();
    let mut standby = Server::copy_of(&primary);
    std::fs::write(standby.data().join("standby.signal"), "").unwrap();
    standby.set(&["timezone=UTC", &format!("primary_conninfo=host=127.0.0.1 port={} user=postgres", primary.port())]);
    primary.launch();
    standby.launch();
    assert_eq!(standby.sql("SELECT pg_is_in_recovery()"), "t");
    let keys = [
        ("mode", "timestamp+incrementing"),
        ("table.whitelist", "t"),
        ("timestamp.column.name", "at"),
        ("incrementing.column.name", "id"),
    ];
    let offsets = Offsets::default();
    let mut run = standby.query(&keys, &offsets);
    // The standby's clock is the time of the last replayed commit, and there has been none since it started.
    primary.sql("CREATE TABLE moves ()");
    assert_eq!(ids(&run.take(2).unwrap()), [1, 2]);
    run.commit().unwrap();
    primary.sql("INSERT INTO t VALUES (3); UPDATE t SET at = now() WHERE id = 1");
    let mut rows = ids(&run.take(2).unwrap());
    rows.sort_unstable();
    assert_eq!(rows, [1, 3]);
    run.stop();
}
