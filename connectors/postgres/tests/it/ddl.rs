//! Schema changes: they are announced in order and across restarts, and the policies apply to them.

use crate::{
    capture::wait_for_slot,
    json::{change, json},
    server::Server,
};
use levada_connector_api::{
    ErrorKind, SourceRecord,
    testkit::{Offsets, SourceRun},
};
use serde_json::{Value as Json, json};

const NO_DATA: (&str, &str) = ("snapshot.mode", "no_data");
const SCHEMA_CHANGES: (&str, &str) = ("include.schema.changes", "true");

/// Summarizes a record: a row as its operation and values, and a schema change as its table and changes.
pub(crate) fn short(record: &SourceRecord) -> Json {
    if *record.topic != *"p" {
        return change(record);
    }
    let value = json(&record.value);
    let reported = &value["tableChanges"][0];
    let effects = reported["changes"].as_array().unwrap().iter().map(|effect| {
        let text = |key: &str| effect[key].as_str().unwrap_or("-").to_owned();
        format!("{} {} {}>{}", text("kind"), text("column"), text("from"), text("to"))
    });
    json!([reported["type"], reported["id"], effects.collect::<Vec<_>>()])
}

pub(crate) fn all(records: &[SourceRecord]) -> Vec<Json> {
    records.iter().map(short).collect()
}

fn stop(mut run: SourceRun) {
    run.commit().unwrap();
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn each_change_is_announced_before_the_first_row_of_the_new_schema() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, a int, b varchar(5))");
    let offsets = Offsets::default();
    let mut run = server.source(&[NO_DATA, SCHEMA_CHANGES], &offsets);
    wait_for_slot(&server, &mut run);
    let statements = [
        "INSERT INTO t VALUES (1, 1, 'x')",
        "ALTER TABLE t ADD COLUMN c numeric(6,2) NOT NULL DEFAULT 1; INSERT INTO t VALUES (2, 1, 'x')",
        "ALTER TABLE t RENAME COLUMN a TO z; ALTER TABLE t DROP COLUMN c; INSERT INTO t VALUES (3, 1, 'x')",
        "ALTER TABLE t ALTER COLUMN b TYPE varchar(9); INSERT INTO t VALUES (4, 1, 'x')",
        "ALTER TABLE t ALTER COLUMN z SET NOT NULL, ALTER COLUMN z SET DEFAULT 5; INSERT INTO t VALUES (5, 1, 'x')",
        "ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (6, 1, 'x')",
        "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id, z); INSERT INTO t VALUES (7, 1, 'x')",
        "ALTER TABLE t RENAME TO u; INSERT INTO u VALUES (8, 1, 'x')",
        "INSERT INTO u VALUES (9, 1, 'x')",
    ];
    // The catalog has only a table's newest schema, so wait for each row before the table changes again.
    let (mut records, since) = (Vec::new(), std::time::Instant::now());
    for (id, statement) in (1..).zip(statements) {
        server.sql(statement);
        while !records.iter().any(|record: &SourceRecord| json(&record.key)["id"] == json!(id)) {
            assert!(since.elapsed() < std::time::Duration::from_secs(180), "{} records", records.len());
            records.extend(run.poll().unwrap());
        }
    }
    let reported: Vec<_> = records.iter().filter(|record| *record.topic == *"p").map(short).collect();
    let (t, u) = ("\"d\".\"public\".\"t\"", "\"d\".\"public\".\"u\"");
    assert_eq!(reported[0], json!(["CREATE", t, []]));
    let effects: Vec<_> = reported.iter().flat_map(|reported| reported[2].as_array().unwrap().clone()).collect();
    assert_eq!(
        effects,
        [
            "COLUMN_ADDED c ->numeric(6,2)",
            "COLUMN_DROPPED c numeric(6,2)>-",
            "COLUMN_RENAMED z a>z",
            "TYPE_CHANGED b varchar(5)>varchar(9)",
            "NULLABILITY_CHANGED z NULL>NOT NULL",
            "DEFAULT_CHANGED z ->5",
            "REPLICA_IDENTITY_CHANGED - DEFAULT>FULL",
            "PRIMARY_KEY_CHANGED - id>id, z",
            "TABLE_RENAMED - public.t>public.u",
        ]
    );
    assert_eq!(reported.last().unwrap()[1], u);
    // Each row has the columns of the last announced schema.
    let mut columns = Vec::new();
    for record in &records {
        let value = json(&record.value);
        if *record.topic == *"p" {
            let table = &value["tableChanges"][0]["table"];
            columns = table["columns"].as_array().unwrap().iter().map(|column| column["name"].clone()).collect();
        } else {
            let row: Vec<_> = value["after"].as_object().unwrap().keys().map(|key| json!(key)).collect();
            assert_eq!(row, columns);
        }
    }
    let added = json(&records[2].value);
    let source = &added["source"];
    assert!(source["lsn"].as_i64().unwrap() > 0 && source["txId"].as_i64().unwrap() > 0, "{source}");
    assert_eq!((&source["schema"], &source["table"]), (&json!("public"), &json!("t")));
    assert_eq!(
        (&added["databaseName"], &added["schemaName"], &added["ddl"]),
        (&json!("d"), &json!("public"), &json!(null))
    );
    let change = &added["tableChanges"][0];
    assert_eq!(change["before"]["columns"].as_array().unwrap().len(), 3);
    assert_eq!(change["table"]["primaryKeyColumnNames"], json!(["id"]));
    let column = &change["table"]["columns"][3];
    for (field, expected) in [
        ("name", json!("c")),
        ("jdbcType", json!(2)),
        ("typeName", json!("numeric")),
        ("typeExpression", json!("numeric(6,2)")),
        ("length", json!(6)),
        ("scale", json!(2)),
        ("position", json!(4)),
        ("attributeNumber", json!(4)),
        ("optional", json!(false)),
        ("defaultValueExpression", json!("1")),
    ] {
        assert_eq!(column[field], expected, "{field}");
    }
    assert_eq!(records[2].partition, Some(0));
    run.stop();
}

#[test]
#[ignore = "repeats a case of the machine on a server"]
fn changes_while_the_task_is_stopped_are_announced_once() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 1)");
    let offsets = Offsets::default();
    let keys = [SCHEMA_CHANGES, ("schema.changes.topic", "p")];
    let mut run = server.source(&keys, &offsets);
    let t = "\"d\".\"public\".\"t\"";
    let read = all(&run.take(2).unwrap());
    assert_eq!(read, [json!(["CREATE", t, []]), json!(["r", {"id": 1, "a": 1}])]);
    wait_for_slot(&server, &mut run);
    stop(run);
    assert_eq!(offsets.len(), 3, "the position, the table's schema and its history");
    server.sql("INSERT INTO t VALUES (2, 1)");
    server.sql("ALTER TABLE t RENAME COLUMN a TO b");
    server.sql("INSERT INTO t VALUES (3, 1)");
    server.sql("ALTER TABLE t RENAME COLUMN b TO c");
    server.sql("INSERT INTO t VALUES (4, 1)");
    let expected = [
        json!(["c", {"id": 2, "a": 1}]),
        json!(["ALTER", t, ["COLUMN_RENAMED b a>b"]]),
        json!(["c", {"id": 3, "b": 1}]),
        json!(["ALTER", t, ["COLUMN_RENAMED c b>c"]]),
        json!(["c", {"id": 4, "c": 1}]),
    ];
    let mut run = server.source(&keys, &offsets);
    assert_eq!(all(&run.take(5).unwrap()), expected);
    // Nothing was committed, so everything is delivered again.
    run.stop();
    let mut run = server.source(&keys, &offsets);
    assert_eq!(all(&run.take(5).unwrap()), expected);
    stop(run);
    server.sql("INSERT INTO t VALUES (5, 1)");
    let mut run = server.source(&keys, &offsets);
    assert_eq!(all(&run.take(1).unwrap()), [json!(["c", {"id": 5, "c": 1}])]);
    run.stop();
}

#[test]
#[ignore = "repeats a case of the machine on a server"]
fn a_schema_stored_before_its_rows_is_not_announced_in_reverse() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, a int)");
    let offsets = Offsets::default();
    // The slot does not advance, so that an older offset leaves no gap.
    let keys = [NO_DATA, SCHEMA_CHANGES, ("lsn.flush.mode", "manual")];
    let mut run = server.source(&keys, &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t VALUES (1, 1)");
    run.take(2).unwrap();
    run.commit().unwrap();
    server.sql("INSERT INTO t VALUES (2, 1)");
    server.sql("ALTER TABLE t ADD COLUMN b int; INSERT INTO t VALUES (3, 1, 1)");
    let stream = json!({"server": "p"});
    let before = offsets.get(stream.as_object().unwrap()).unwrap();
    assert_eq!(run.take(3).unwrap().len(), 3);
    run.commit().unwrap();
    run.stop();
    // A crash between the two commits.
    offsets.set(stream.as_object().unwrap(), before);
    let mut run = server.source(&keys, &offsets);
    let again = all(&run.take(2).unwrap());
    assert_eq!(again, [json!(["c", {"id": 2, "a": 1}]), json!(["c", {"id": 3, "a": 1, "b": 1}])]);
    run.stop();
}

/// Extracts the id that accepts a change from the failure's message.
fn accept(text: &str) -> &str {
    text.split("schema.change.accepted=").nth(1).unwrap().split(", or all").next().unwrap()
}

#[test]
#[ignore = "repeats the machine's shapes::a_refused_change_stops_the_stream on a server"]
fn a_failed_task_resumes_when_the_change_is_accepted() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, a int)");
    let offsets = Offsets::default();
    let policy = ("schema.change.policy", "fail");
    let mut run = server.source(&[NO_DATA, SCHEMA_CHANGES, policy], &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t VALUES (1, 1)");
    server.sql("INSERT INTO t VALUES (2, 1); ALTER TABLE t DROP COLUMN a; INSERT INTO t VALUES (3)");
    assert_eq!(run.take(3).unwrap().len(), 3, "the first sight of the table, and what came before the change");
    run.commit().unwrap();
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Config);
    for words in ["public.t", "column a (int4) was dropped", "schema.change.policy=fail"] {
        assert!(error.message.contains(words), "{error}");
    }
    run.stop();
    // A restart alone accepts nothing.
    let mut run = server.source(&[NO_DATA, SCHEMA_CHANGES, policy], &offsets);
    let again = run.take_error();
    assert_eq!(again.message, error.message);
    run.stop();
    let accepted = ("schema.change.accepted", accept(&error.message));
    let mut run = server.source(&[NO_DATA, SCHEMA_CHANGES, policy, accepted], &offsets);
    let reported = json!(["ALTER", "\"d\".\"public\".\"t\"", ["COLUMN_DROPPED a int4>-"]]);
    assert_eq!(all(&run.take(2).unwrap()), [reported, json!(["c", {"id": 3}])]);
    // The next change has another id.
    server.sql("ALTER TABLE t ADD COLUMN c int; INSERT INTO t VALUES (4, 1)");
    let error = run.take_error();
    assert!(error.message.contains("column c (int4) was added"), "{error}");
    assert!(accept(&error.message).starts_with(&format!("{},", accepted.1)), "the list grows: {error}");
    run.stop();
}

#[test]
#[ignore = "repeats a case of the machine on a server"]
fn a_paused_task_emits_nothing_and_lets_harmless_changes_pass() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, a int)");
    let offsets = Offsets::default();
    let keys = [
        NO_DATA,
        ("schema.change.policy", "pause"),
        ("schema.change.policy.breaking.only", "true"),
        ("errors.max.retries", "0"),
    ];
    let mut run = server.source(&keys, &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t VALUES (1, 1)");
    server.sql("ALTER TABLE t ADD COLUMN b int; INSERT INTO t VALUES (2, 1, 1)");
    assert_eq!(all(&run.take(2).unwrap()), [json!(["c", {"id": 1, "a": 1}]), json!(["c", {"id": 2, "a": 1, "b": 1}])]);
    // Only now: a column that the catalog never showed under its old name counts as dropped.
    server.sql("ALTER TABLE t RENAME COLUMN a TO z; INSERT INTO t VALUES (3, 1, 1)");
    run.commit().unwrap();
    // Every retry reports the same error, and the task never gives up.
    let first = run.take_error();
    assert_eq!(first.kind, ErrorKind::Retriable, "{first}");
    assert!(first.message.contains("column a was renamed to z"), "{first}");
    assert_eq!(run.take_error().message, first.message);
    assert_eq!(run.take_error().kind, ErrorKind::Retriable);
    run.stop();
    let accepted = ("schema.change.accepted", accept(&first.message));
    let mut run = server.source(&[NO_DATA, keys[1], keys[2], accepted], &offsets);
    assert_eq!(all(&run.take(1).unwrap()), [json!(["c", {"id": 3, "z": 1, "b": 1}])]);
    run.stop();
}
