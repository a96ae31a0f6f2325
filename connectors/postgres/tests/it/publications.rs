//! Publications and slots that already exist, or that are shared.

use crate::{
    capture::wait_for_slot,
    json::{changes, event},
    server::{Server, programs::client},
};
use levada_connector_api::{
    ErrorKind,
    testkit::{Offsets, SourceRun},
};
use serde_json::json;

const FILTERED: (&str, &str) = ("publication.autocreate.mode", "filtered");
const DISABLED: (&str, &str) = ("publication.autocreate.mode", "disabled");
const ROOT: &str = "CREATE TABLE par (id int, y int, PRIMARY KEY (id, y)) PARTITION BY LIST (y);
     CREATE TABLE p1 PARTITION OF par FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF par FOR VALUES IN (2);
     INSERT INTO par SELECT g, g % 2 + 1 FROM generate_series(1, 7) g;";

/// The sorted topics and operations of the next records. No others may follow.
fn all(run: &mut SourceRun, count: usize) -> Vec<String> {
    let records = run.take(count).unwrap();
    run.expect_nothing();
    let reported = |record: &_| format!("{} {}", event(record)["topic"], event(record)["value"]["op"]).replace('"', "");
    let mut reported: Vec<_> = records.iter().map(reported).collect();
    reported.sort();
    reported
}

#[levada_server_test::needs_server]
#[test]
fn partitions_come_as_the_publication_says_and_none_of_their_rows_is_missing() {
    let server = Server::start();
    server.sql(ROOT);
    server.sql("CREATE PUBLICATION hand FOR TABLE par WITH (publish_via_partition_root = true); CREATE PUBLICATION off FOR TABLE par");
    let named = ("table.include.list", "public.par");
    // The publication publishes the root table, although the key is not set.
    let keys = [DISABLED, named, ("publication.name", "hand")];
    let mut run = server.source(&keys, &Offsets::default());
    assert_eq!(all(&mut run, 7), ["p.public.par r"; 7]);
    server.sql("INSERT INTO par VALUES (8, 1)");
    assert_eq!(all(&mut run, 1), ["p.public.par c"]);
    run.stop();
    server.drop_slot();
    // It publishes the partitions, which the filters do not name. That fails with the SQL to run.
    let via_root = ("publish.via.partition.root", "true");
    let keys = [DISABLED, named, ("publication.name", "off"), via_root];
    let mut run = server.source(&keys, &Offsets::default());
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Config, "{error}");
    let fix = "ALTER PUBLICATION \"off\" SET (publish_via_partition_root = true)";
    assert!(error.message.contains(fix), "{error}");
    run.stop();
    // With `filtered` the publication is altered, unless it has tables of others.
    server.sql("CREATE TABLE other (id int PRIMARY KEY); ALTER PUBLICATION off ADD TABLE other");
    let keys = [FILTERED, named, ("publication.name", "off"), via_root];
    let mut run = server.source(&keys, &Offsets::default());
    let error = run.take_error();
    assert!(error.message.contains("public.other") && error.message.contains(fix), "{error}");
    run.stop();
    server.sql("ALTER PUBLICATION off DROP TABLE other");
    let mut run = server.source(&keys, &Offsets::default());
    assert_eq!(all(&mut run, 8), ["p.public.par r"; 8]);
    server.sql("INSERT INTO par VALUES (9, 2)");
    assert_eq!(all(&mut run, 1), ["p.public.par c"]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn changes_from_before_the_publication_showed_the_partitioned_table_are_not_lost() {
    let server = Server::start();
    server.sql(ROOT);
    let offsets = Offsets::default();
    let mut run = server.source(&[FILTERED, ("snapshot.mode", "no_data")], &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO par VALUES (8, 1)");
    assert_eq!(all(&mut run, 1), ["p.public.p1 c"]);
    run.commit().unwrap();
    run.stop();
    server.sql("INSERT INTO par VALUES (10, 1)");
    let keys = [FILTERED, ("table.include.list", "public.par"), ("publish.via.partition.root", "true")];
    let mut run = server.source(&keys, &offsets);
    // Changes from while the task was stopped are sent under the name that is captured now.
    assert_eq!(all(&mut run, 1), ["p.public.par c"]);
    server.sql("INSERT INTO par VALUES (12, 2)");
    assert_eq!(all(&mut run, 1), ["p.public.par c"]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn two_connectors_share_a_publication_and_neither_takes_the_other_s_tables() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)");
    let keys = |table: &'static str, slot: &'static str| {
        [FILTERED, ("table.include.list", table), ("slot.name", slot), ("snapshot.mode", "no_data")]
    };
    let mut one = server.source(&keys("public.a", "one"), &Offsets::default());
    one.poll_until(|_| server.streams() == 1);
    let mut two = server.source(&keys("public.b", "two"), &Offsets::default());
    two.poll_until(|_| server.streams() == 2);
    assert_eq!(server.published(), "a b");
    server.sql("INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)");
    assert_eq!(changes(&one.take(1).unwrap()), [json!(["c", {"id": 1}])]);
    assert_eq!(changes(&two.take(1).unwrap()), [json!(["c", {"id": 2}])]);
    one.stop();
    two.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_slot_that_another_connector_reads_is_reported_with_its_name() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)");
    let mut first = server.source(&[], &Offsets::default());
    assert_eq!(all(&mut first, 1), ["p.public.a r"]);
    wait_for_slot(&server, &mut first);
    // The harness names every connector "test", so the first one has connected under that name.
    let found = server.validate(&[("name", "second")]);
    assert!(found.len() == 1 && found[0].0 == "slot.name", "{found:?}");
    assert!(found[0].1.contains("slot debezium") && found[0].1.contains("connector test"), "{found:?}");
    assert_eq!(server.validate(&[("name", "test")]), [], "its own configuration may be changed");
    first.stop();
    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    // Another program holds it. A task waits and then reports that, without reading anything.
    let port = server.port().to_string();
    let mut other = std::process::Command::new(client("pg_recvlogical"));
    other.args(["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-d", "d", "--slot=debezium", "--start", "-f", "-"]);
    let mut other = other.args(["-o", "proto_version=1", "-o", "publication_names=dbz_publication"]).spawn().unwrap();
    server
        .wait_for("SELECT FROM pg_stat_replication WHERE application_name = 'pg_recvlogical' AND state = 'streaming'");
    let sender_timeout = [("slot.max.retries", "1"), ("slot.retry.delay.ms", "300")];
    let mut second = server.source(&sender_timeout, &Offsets::default());
    second.poll_until(|run| run.context.problems().iter().any(|problem| problem.text.contains("pg_recvlogical")));
    let error = second.take_error();
    assert!(error.kind == ErrorKind::Config && error.message.contains("slot.name"), "{error}");
    other.kill().unwrap();
    other.wait().unwrap();
    assert_eq!(all(&mut second, 1), ["p.public.a r"], "the slot is free again");
    assert!(second.context.problems().is_empty());
    second.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_new_table_without_replica_identity_is_skipped_and_reported() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY)");
    let keys = [
        FILTERED,
        ("snapshot.mode", "no_data"),
        ("replica.identity.autoset.values", "public.set:FULL"),
        ("replica.identity.autoset.keyless", "false"),
    ];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("CREATE TABLE keyless (v int); INSERT INTO keyless VALUES (1)");
    server.sql("CREATE TABLE set (v int)");
    run.poll_until(|run| !run.context.problems().is_empty());
    run.poll_until(|_| server.published() == "a set");
    server.sql("UPDATE keyless SET v = 2");
    server.sql("UPDATE set SET v = 2");
    let problems = run.context.problems();
    assert!(
        problems.len() == 1 && problems[0].text.contains("ALTER TABLE \"public\".\"keyless\" REPLICA IDENTITY FULL"),
        "{problems:?}"
    );
    run.stop();
    // Nor does a restart add it.
    let mut run = server.source(&keys, &offsets);
    wait_for_slot(&server, &mut run);
    assert_eq!(server.published(), "a set");
    run.poll_until(|run| !run.context.problems().is_empty());
    server.sql("UPDATE keyless SET v = 3");
    server.sql("ALTER TABLE keyless REPLICA IDENTITY FULL");
    run.poll_until(|_| server.published() == "a keyless set");
    run.poll_until(|run| run.context.problems().is_empty());
    server.sql("UPDATE keyless SET v = 4");
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["u", {"v": 4}])]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn tables_that_the_publication_lacks_are_reported_until_somebody_adds_them() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)");
    server.sql("CREATE PUBLICATION dbz_publication FOR TABLE a");
    let mut run = server.source(&[("snapshot.mode", "no_data")], &Offsets::default());
    run.poll_until(|run| !run.context.problems().is_empty());
    let problems = run.context.problems();
    let fix = problems[0].text.split_once("run: ").unwrap().1;
    assert_eq!(fix, "ALTER PUBLICATION \"dbz_publication\" ADD TABLE ONLY \"public\".\"b\";");
    server.sql(fix);
    run.poll_until(|run| run.context.problems().is_empty());
    server.sql("INSERT INTO b VALUES (1)");
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["c", {"id": 1}])]);
    run.stop();
}
