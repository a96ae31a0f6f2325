//! Changes from a slot that is older than the initial snapshot, and rows that a snapshot reads in more than one way.

use crate::{
    capture::wait_for_slot,
    json::{change, changes, json},
    server::Server,
};
use levada_connector_api::{Problem, testkit::Offsets};
use serde_json::json;

#[levada_server_test::needs_server]
#[test]
fn events_in_the_snapshot_are_not_repeated_and_a_concurrent_commit_is_sent() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE u (id int PRIMARY KEY)");
    server.sql("CREATE PUBLICATION dbz_publication FOR ALL TABLES");
    server.sql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')");
    server.sql("INSERT INTO t VALUES (1, 1), (2, 1), (3, 1); INSERT INTO u VALUES (1)");
    server.sql("UPDATE t SET v = 2 WHERE id = 1");
    // It begins before the snapshot and commits after it.
    let beside = server.transaction("INSERT INTO t VALUES (4, 1)");
    // The second table is not read, so its changes exist only in the slot.
    let keys = [("snapshot.include.collection.list", "public.t")];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    let rows = changes(&run.take(3).unwrap());
    let expected = [json!(["r", {"id": 2, "v": 1}]), json!(["r", {"id": 3, "v": 1}]), json!(["r", {"id": 1, "v": 2}])];
    assert_eq!(rows, expected, "as they lie in the table");
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["c", {"id": 1}])]);
    run.commit().unwrap();
    run.stop();
    beside.commit();
    // A restart remembers what the snapshot had.
    let mut run = server.source(&keys, &offsets);
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["c", {"id": 4, "v": 1}])]);
    server.sql("UPDATE t SET v = 3 WHERE id = 2");
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["u", {"id": 2, "v": 3}])]);
    run.expect_nothing();
    run.commit().unwrap();
    let offset = offsets.get(json!({"server": "p"}).as_object().unwrap()).unwrap();
    assert!(offset.get("levada_covered").is_none(), "{offset:?}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_snapshot_on_an_old_slot_waits_for_a_streamed_commit_that_a_standby_holds_back() {
    let server = Server::with(&["autovacuum=off"]);
    server.sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)");
    let (keys, offsets) = ([("snapshot.mode", "always")], Offsets::default());
    let mut run = server.source(&keys, &offsets);
    run.take(1).unwrap();
    server.sql("GRANT pg_read_all_stats TO cdc_reader");
    // The first change of a table would wait ten seconds for its commit to be seen.
    server.sql("UPDATE t SET v = 0");
    run.take(1).unwrap();
    server.hold_commits(true);
    let mut held = server.begin("UPDATE t SET v = 1");
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["u", {"id": 1, "v": 1}])]);
    run.poll_until(|_| server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") != "0");
    run.commit().unwrap();
    run.stop();
    let mut run = server.source(&keys, &offsets);
    let is_waiting = |problem: &Problem| problem.text.contains("synchronous standby");
    assert!(run.poll_until(|run| run.context.problems().iter().any(is_waiting)).is_empty());
    server.hold_commits(false);
    assert_eq!(changes(&run.take(1).unwrap()), [json!(["r", {"id": 1, "v": 1}])]);
    assert!(held.wait().unwrap().success());
    run.stop();
}

/// A crash before the first offset is stored leaves rows in the topic, although the next start sees no offset.
#[test]
#[ignore = "repeats the machine's snapshot::a_snapshot_that_begins_again on a server"]
fn a_snapshot_that_begins_again_hides_no_deletion() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT g, 1 FROM generate_series(1, 4) g");
    let mut run = server.source(&[], &Offsets::default());
    assert_eq!(run.take(4).unwrap().len(), 4);
    run.stop();
    server.sql("DELETE FROM t WHERE id < 3; INSERT INTO t VALUES (2, 2); UPDATE t SET v = 3 WHERE id = 2 OR id = 3");
    server.sql("UPDATE t SET id = 5 WHERE id = 4");
    let mut run = server.source(&[], &Offsets::default());
    let read = changes(&run.take(3).unwrap());
    assert!(read.iter().all(|row| row[0] == "r"), "{read:?}");
    let expected = [
        json!(["d", {"id": 1, "v": null}]),
        json!(["tombstone", {"id": 1}]),
        json!(["d", {"id": 2, "v": null}]),
        json!(["tombstone", {"id": 2}]),
        // It is in the snapshot, but after its delete it must be sent again, up to its final state.
        json!(["c", {"id": 2, "v": 2}]),
        json!(["u", {"id": 2, "v": 3}]),
        json!(["d", {"id": 4, "v": null}]),
        json!(["tombstone", {"id": 4}]),
        json!(["c", {"id": 5, "v": 1}]),
    ];
    assert_eq!(changes(&run.take(9).unwrap()), expected);
    run.expect_nothing();
    run.stop();
}

#[test]
#[ignore = "repeats a case of the machine on a server"]
fn a_later_snapshot_hides_no_deletion() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    let (keys, offsets) = ([("snapshot.mode", "always")], Offsets::default());
    let mut run = server.source(&keys, &offsets);
    assert_eq!(changes(&run.take(2).unwrap()), [json!(["r", {"id": 1}]), json!(["r", {"id": 2}])]);
    wait_for_slot(&server, &mut run);
    run.commit().unwrap();
    run.stop();
    // A consumer's copy of the table has this row, and no snapshot shows that it was deleted.
    server.sql("DELETE FROM t WHERE id = 1");
    let mut run = server.source(&keys, &offsets);
    let expected = [json!(["r", {"id": 2}]), json!(["d", {"id": 1}]), json!(["tombstone", {"id": 1}])];
    assert_eq!(changes(&run.take(3).unwrap()), expected);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn rows_of_tables_that_inherit_come_in_the_parent_s_topic_too_whatever_its_size() {
    let server = Server::start();
    server.sql("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent)");
    server.sql("INSERT INTO parent VALUES (1); INSERT INTO child VALUES (2)");
    let mut run = server.source(&[], &Offsets::default());
    let records = run.take(3).unwrap();
    let rows: Vec<_> = records.iter().map(|record| json!([record.topic.as_ref(), json(&record.key)["id"]])).collect();
    assert_eq!(rows, [json!(["p.public.child", 2]), json!(["p.public.parent", 1]), json!(["p.public.parent", 2])]);
    server.sql("INSERT INTO child VALUES (3)");
    let records = run.take(1).unwrap();
    assert_eq!((records[0].topic.as_ref(), change(&records[0])), ("p.public.child", json!(["c", {"id": 3}])));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_default_of_an_added_column_is_in_the_schema_of_its_first_event() {
    const TABLES: usize = 60;
    let server = Server::with(&["commit_delay=0"]);
    let each = |sql: &str| (1..=TABLES).map(|number| sql.replace('N', &number.to_string())).collect::<String>();
    server.sql(&each("CREATE TABLE tN (id int PRIMARY KEY); "));
    let mut run = server.source(&[("snapshot.mode", "no_data")], &Offsets::default());
    wait_for_slot(&server, &mut run);
    // A transaction each, in one session.
    let mut altering = server.begin_all((1..=TABLES).map(|number| {
        format!("ALTER TABLE t{number} ADD b int NOT NULL DEFAULT 5; INSERT INTO t{number} VALUES (2, 6)")
    }));
    let records = run.take(TABLES).unwrap();
    altering.wait().unwrap();
    for record in &records {
        let schema = record.value_schema.as_ref().unwrap().field("after").unwrap().1.schema.clone();
        let column = &schema.field("b").unwrap().1.schema;
        let has = (column.optional, column.default.clone());
        assert_eq!(has, (false, Some(levada_connector_api::Value::Int32(5))), "{}", record.topic);
    }
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_new_label_of_an_enumeration_is_in_the_schema_of_its_first_row() {
    let server = Server::start();
    server.sql("CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TABLE t (id int PRIMARY KEY, m mood, all_of mood[])");
    let mut run = server.source(&[("snapshot.mode", "no_data")], &Offsets::default());
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t VALUES (1, 'ok', '{sad,NULL}')");
    let allowed = |record: &levada_connector_api::SourceRecord| {
        let schema = record.value_schema.as_ref().unwrap().field("after").unwrap().1.schema.clone();
        let of = |column: &str| schema.field(column).unwrap().1.schema.clone();
        let element = of("all_of").value_schema.clone().unwrap();
        [of("m").parameters["allowed"].clone(), element.parameters["allowed"].clone()]
    };
    assert_eq!(allowed(&run.take(1).unwrap()[0]), ["sad,ok", "sad,ok"]);
    server.sql("ALTER TYPE mood ADD VALUE 'happy'");
    server.sql("UPDATE t SET m = 'happy'");
    assert_eq!(allowed(&run.take(1).unwrap()[0]), ["sad,ok,happy", "sad,ok,happy"]);
    server.sql("ALTER TYPE mood ADD VALUE 'glad, indeed'");
    server.sql("INSERT INTO t VALUES (2, 'ok', '{\"glad, indeed\"}')");
    let record = &run.take(1).unwrap()[0];
    assert_eq!(allowed(record)[1], "sad,ok,happy,glad, indeed");
    assert_eq!(change(record), json!(["c", {"id": 2, "m": "ok", "all_of": ["glad, indeed"]}]));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn streaming_after_a_snapshot_without_a_slot_is_rejected() {
    let (server, offsets) = (Server::start(), Offsets::default());
    server.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut run = server.source(&[("snapshot.mode", "initial_only")], &offsets);
    run.take(1).unwrap();
    run.commit().unwrap();
    run.stop();
    server.sql("DELETE FROM t");
    for mode in ["initial", "no_data"] {
        let error = server.source(&[("snapshot.mode", mode)], &offsets).take(1).unwrap_err().to_string();
        assert!(error.contains("are missing") && error.contains("when_needed"), "{error}");
    }
}

#[levada_server_test::needs_server]
#[test]
fn a_snapshot_waits_for_a_held_commit_that_its_role_cannot_see() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION dbz_publication FOR ALL TABLES;
         CREATE ROLE reader LOGIN REPLICATION; GRANT SELECT ON t TO reader",
    );
    server.sql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')");
    server.hold_commits(true);
    let mut writer = server.begin("INSERT INTO t VALUES (1)");
    server.wait_for("SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
    server.sql("SELECT pg_replication_slot_advance('debezium', pg_current_wal_lsn())");
    let mut run = server.source(&[("database.user", "reader")], &Offsets::default());
    crate::server::until("the wait is reported", || {
        assert!(run.poll().unwrap().is_empty());
        run.context.problems().iter().any(|problem| problem.text.contains("the snapshot waits for commits"))
    });
    server.hold_commits(false);
    assert!(writer.wait().unwrap().success());
    assert_eq!(change(&run.take(1).unwrap()[0]), json!(["r", {"id": 1}]));
    run.stop();
}
