//! Servers whose clock is not in UTC.

use super::world::ids;
use crate::server::Server;
use levada_connector_api::testkit::Offsets;
use serde_json::json;

const KEYS: [(&str, &str); 2] = [("mode", "timestamp"), ("timestamp.column.name", "at")];

#[levada_server_test::needs_server]
#[test]
fn a_local_column_follows_the_clock_of_the_server() {
    let server = Server::start();
    for zone in ["America/Lima", "Asia/Tokyo"] {
        server.sql(&format!("ALTER DATABASE d SET timezone = '{zone}'"));
        server.sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id int, at timestamp NOT NULL); SET timezone = '{zone}';
             INSERT INTO t VALUES (1, now() - interval '2 hours'), (2, now())"
        ));
        let keys = [KEYS[0], KEYS[1], ("timestamp.delay.interval.ms", "3600000")];
        let mut run = server.query(&keys, &Offsets::default());
        assert_eq!(ids(&run.take(1).unwrap()), [1], "{zone}");
        run.expect_nothing();
        run.poll_until(|run| run.context.problems().iter().any(|problem| problem.text.contains("db.timezone is UTC")));
    }
}

#[levada_server_test::needs_server]
#[test]
fn an_offset_from_a_session_in_utc_neither_skips_nor_repeats_rows() {
    let server = Server::start();
    server.sql("ALTER DATABASE d SET timezone = 'America/Lima'");
    server.sql(
        "CREATE TABLE t AS SELECT id, z, z AT TIME ZONE 'UTC' AS plain
         FROM (SELECT id, to_timestamp(1720000000 + id) AS z FROM generate_series(0, 1) id) s",
    );
    let partition = json!({"query": "query"}).as_object().unwrap().clone();
    for query in ["SELECT id, z::timestamp AS at FROM t", "SELECT id, plain AS at FROM t"] {
        let (offsets, keys) = (Offsets::default(), [KEYS[0], KEYS[1], ("query", query)]);
        offsets.set(&partition, json!({"timestamp": 1_720_000_000_000_i64}).as_object().unwrap().clone());
        let mut run = server.query(&keys, &offsets);
        assert_eq!(ids(&run.take(1).unwrap()), [1], "{query}");
        run.commit().unwrap();
        run.stop();
        server.query(&keys, &offsets).expect_nothing();
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_skipped_or_repeated_local_hour_loses_no_rows() {
    let (server, offsets) = (Server::start(), Offsets::default());
    server.sql("ALTER DATABASE d SET timezone = 'Europe/Berlin'; CREATE TABLE t (id int, at timestamp NOT NULL)");
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    // The delay sets the clock to 02:40 before it is turned back, and then to 02:40 after that.
    for (clock, rows, expected) in [
        (1_729_989_600, "(1, '2024-03-31 02:30')", &[1][..]),
        (1_729_989_600, "(2, '2024-03-31 03:10'), (4, '2024-10-27 02:30')", &[2]),
        (1_729_993_200, "(3, '2024-10-27 02:10')", &[3, 4]),
    ] {
        server.sql(&format!("INSERT INTO t VALUES {rows}"));
        let delay = ((now - clock) * 1000).to_string();
        let keys = [KEYS[0], KEYS[1], ("db.timezone", "Europe/Berlin"), ("timestamp.delay.interval.ms", &delay)];
        let mut run = server.query(&keys, &offsets);
        assert_eq!(ids(&run.take(expected.len()).unwrap()), expected);
        run.expect_nothing();
        run.commit().unwrap();
        run.stop();
    }
}
