//! Snapshots send no more than the publication's row filter and column list let through.

use crate::{capture::wait_for_slot, json::json, server::Server};
use levada_connector_api::testkit::{Offsets, SourceRun};

/// The rows of the next `count` records. No others may follow.
fn rows(run: &mut SourceRun, count: usize) -> Vec<String> {
    run.take(count).unwrap().iter().map(|record| json(&record.value)["after"].to_string()).collect()
}

#[levada_server_test::needs_server]
#[test]
fn every_kind_of_snapshot_applies_the_row_filter_and_the_column_list() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY, secret text); INSERT INTO t SELECT g, 'hidden' FROM generate_series(1, 7) g;
         CREATE TABLE signals (id text PRIMARY KEY, type text, data text);
         CREATE PUBLICATION dbz_publication FOR TABLE t (id) WHERE (id % 3 = 0), signals",
    );
    let keys = [
        ("publication.autocreate.mode", "disabled"),
        ("table.include.list", "public.t"),
        ("signal.data.collection", "public.signals"),
    ];
    let published = [r#"{"id":3}"#, r#"{"id":6}"#];
    for further in [
        &[("snapshot.while.streaming", "true"), ("incremental.snapshot.chunk.size", "1")][..],
        &[
            ("snapshot.select.statement.overrides", "public.t"),
            ("snapshot.select.statement.overrides.public.t", "SELECT * FROM t"),
        ],
    ] {
        let mut run = server.source(&[&keys[..], further].concat(), &Offsets::default());
        assert_eq!(rows(&mut run, 2), published, "{further:?}");
        run.stop();
        server.drop_slot();
    }
    let mut run = server.source(&keys, &Offsets::default());
    assert_eq!(rows(&mut run, 2), published);
    wait_for_slot(&server, &mut run);
    for kind in ["incremental", "blocking"] {
        server.sql(&format!(
            r#"INSERT INTO signals VALUES ('{kind}', 'execute-snapshot', '{{"type": "{kind}", "data-collections": ["public.t"],
               "additional-conditions": [{{"data-collection": "public.t", "filter": "id < 3 OR id > 4"}}]}}')"#
        ));
        assert_eq!(rows(&mut run, 1), published[1..], "{kind}");
    }
    server.sql("INSERT INTO t VALUES (8, 'hidden'), (9, 'hidden')");
    assert_eq!(rows(&mut run, 1), [r#"{"id":9}"#]);
    run.stop();
}
