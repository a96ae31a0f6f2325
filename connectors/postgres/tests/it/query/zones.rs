//! Servers whose clock is not in UTC.

use super::world::ids;
use crate::server::Server;
use levada_connector_api::testkit::Offsets;
use serde_json::json;

const KEYS: [(&str, &str); 2] = [("mode", "timestamp"), ("timestamp.column.name", "at")];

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
