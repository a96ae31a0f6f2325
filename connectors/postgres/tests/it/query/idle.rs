//! The poll of an unchanged table takes one statement, and any change ends that.

use super::world::ids;
use crate::server::Server;
use levada_connector_api::testkit::{Offsets, SourceRun};

const CREATE: &str =
    "DROP TABLE IF EXISTS t; CREATE TABLE t (id serial PRIMARY KEY, v int, at timestamptz NOT NULL DEFAULT now());
                      GRANT SELECT ON t TO PUBLIC; INSERT INTO t (v) VALUES (1), (2), (3)";
const TABLE: [(&str, &str); 2] = [("mode", "incrementing"), ("table.whitelist", "t")];
const QUERY: [(&str, &str); 2] = [TABLE[0], ("query", "SELECT id, v FROM t")];

fn logging_server() -> Server {
    Server::with(&["log_statement=all", "log_line_prefix=%a "])
}

/// Waits for three polls in a row that consist of one statement each.
fn wait_until_idle(server: &Server, run: &mut SourceRun) {
    let start = server.log().len();
    let records = run.poll_until(|_| {
        let log = server.log();
        let statements = log[start..].lines().filter(|line| line.starts_with("levada LOG"));
        statements.rev().take_while(|line| line.contains("statement: SELECT (SELECT 1 FROM")).count() >= 3
    });
    assert_eq!(ids(&records), [0; 0]);
}

/// A source that has read a new table of three rows.
fn idle_source(server: &Server, keys: &[(&str, &str)]) -> SourceRun {
    server.sql(CREATE);
    let mut run = server.query(&[keys, &[("poll.interval.ms", "5")]].concat(), &Offsets::default());
    run.take(3).unwrap();
    wait_until_idle(server, &mut run);
    run
}

fn wait_for_report(run: &mut SourceRun, words: &str) {
    run.poll_until(|run| run.context.problems().iter().any(|problem| problem.text.contains(words)));
}

#[levada_server_test::needs_server]
#[test]
fn an_idle_source_of_any_mode_still_waits_for_a_late_commit() {
    let server = logging_server();
    let by_time = |mode| [("mode", mode), TABLE[1], ("timestamp.column.name", "at")];
    let without_fingerprints = [TABLE[0], TABLE[1], ("fingerprint.enabled", "false")];

    for keys in [&TABLE[..], &QUERY, &without_fingerprints, &by_time("timestamp"), &by_time("timestamp+incrementing")] {
        let mut run = idle_source(&server, keys);
        let open = server.transaction("INSERT INTO t (v) VALUES (4)");
        server.sql("INSERT INTO t (v) VALUES (5)");
        assert_eq!(ids(&run.poll().unwrap()), [0; 0], "{keys:?}");

        open.commit();
        assert_eq!(ids(&run.take(2).unwrap()), [4, 5], "{keys:?}");
        run.stop();
    }
}

#[levada_server_test::needs_server]
#[test]
fn an_idle_source_reports_changes_that_add_no_new_row() {
    let server = logging_server();
    server.sql("CREATE ROLE reader LOGIN");
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=reader", server.port());
    let as_reader = [TABLE[0], TABLE[1], ("connection.url", &url)];
    let by_time = [("mode", "timestamp"), TABLE[1], ("timestamp.column.name", "at")];

    let refill =
        "TRUNCATE t RESTART IDENTITY; INSERT INTO t (v, at) SELECT v, '2020-01-01' FROM generate_series(5, 7) v";
    let hide_new_rows = "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY old ON t USING (id <= 3)";
    for (keys, change, words) in [
        (&TABLE[..], refill, "up to id 3 may have been missed"),
        (&QUERY, refill, "up to id 3 may have been missed"),
        (&by_time, refill, "UTC may have been missed"),
        (&TABLE, "SELECT setval('t_id_seq', 1)", "numbers its rows from 1"),
        (&as_reader, hide_new_rows, "row-level security"),
        (&TABLE, "DROP TABLE t", "is skipped"),
    ] {
        let mut run = idle_source(&server, keys);
        server.sql(change);
        wait_for_report(&mut run, words);
        run.stop();
    }
}

/// With an outdated fingerprint, the two changes together would look like another table.
#[levada_server_test::needs_server]
#[test]
fn a_rewrite_and_an_update_in_separate_polls_are_no_alarm() {
    let server = logging_server();
    for keys in [TABLE, QUERY] {
        let mut run = idle_source(&server, &keys);
        for change in ["VACUUM FULL t", "UPDATE t SET v = 9 WHERE id = 3", "VACUUM FULL t"] {
            server.sql(change);
            wait_until_idle(&server, &mut run);
        }
        assert_eq!(run.context.problems(), [], "{keys:?}");
        run.stop();
    }
}
