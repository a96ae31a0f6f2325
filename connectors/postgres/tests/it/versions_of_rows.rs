//! An event has only values of its own version of the row.

use crate::{
    capture::wait_for_slot,
    json::json,
    server::{Server, session::Session},
};
use levada_connector_api::testkit::{Offsets, SourceRun};
use serde_json::{Value as Json, json};

const MARKER: &str = "__debezium_unavailable_value";
const KEYS: [(&str, &str); 3] =
    [("snapshot.mode", "no_data"), ("reselect.unavailable.values", "true"), ("tombstones.on.delete", "false")];

/// These fields of the next events' rows. A long text is cut to its first character.
fn rows(run: &mut SourceRun, count: usize, image: &str, fields: &[&str]) -> Json {
    let short = |value: &Json| match value.as_str() {
        Some(text) if text.len() > 100 => json!(text[..1]),
        _ => value.clone(),
    };
    let row = |event: Json| fields.iter().map(|field| short(&event[image][field])).collect::<Json>();
    run.take(count).unwrap().iter().map(|record| row(json(&record.value))).collect()
}

#[levada_server_test::needs_server]
#[test]
fn generated_values_are_computed_from_each_event() {
    let server = Server::start();
    server.create_app_role();
    server.app(
        "CREATE FUNCTION own(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 + 1';
           CREATE TABLE untrusted (id int PRIMARY KEY, n int, g int GENERATED ALWAYS AS (own(n)) STORED)",
    );
    server.sql(
        r#"CREATE TABLE t (id int PRIMARY KEY, k numeric, "a B" varchar(9) COLLATE "C",
                           half numeric(4, 1) GENERATED ALWAYS AS (k / 2) STORED,
                           loud text GENERATED ALWAYS AS (upper("a B") || id) STORED);
           CREATE TABLE bag (n int, g int GENERATED ALWAYS AS (n * 10) STORED);
           CREATE FUNCTION shy(int) RETURNS int IMMUTABLE LANGUAGE sql AS
               $$ SELECT $1 / (current_setting('transaction_read_only') = 'off')::int $$;
           CREATE TABLE failing (id int PRIMARY KEY, n int, g int GENERATED ALWAYS AS (shy(n)) STORED)"#,
    );
    let keys = [&KEYS[..], &[("decimal.handling.mode", "string"), ("database.user", "postgres")]].concat();
    let mut run = server.source(&keys, &Offsets::default());
    wait_for_slot(&server, &mut run);

    server
        .sql("INSERT INTO t VALUES (1, 0.5, 'it''s'), (2, NULL, 'b'); UPDATE t SET k = 7 WHERE id = 1; DELETE FROM t");
    let expected = json!([["0.3", "IT'S1"], [null, "B2"], ["3.5", "IT'S1"], [null, null], [null, null]]);
    assert_eq!(rows(&mut run, 5, "after", &["half", "loud"]), expected);

    // A table without a key identifies its rows by all their values.
    server.sql("INSERT INTO bag VALUES (1)");
    assert_eq!(rows(&mut run, 1, "after", &["g"]), json!([[10]]));
    server.sql("UPDATE bag SET n = 2; DELETE FROM bag");
    assert_eq!(rows(&mut run, 2, "before", &["g"]), json!([[10], [20]]));

    // The source runs no function of a lesser role, and survives one that fails. It reads these values.
    for (table, last) in [("untrusted", 3), ("failing", 2)] {
        server.sql(&format!("INSERT INTO {table} VALUES (1, 1); UPDATE {table} SET n = 2"));
        assert_eq!(rows(&mut run, 2, "after", &["g"]), json!([[null], [last]]), "{table}");
    }
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_event_in_a_backlog_gets_no_value_of_a_later_expression() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, n int, g int GENERATED ALWAYS AS (n * 10) STORED)");
    let offsets = Offsets::default();
    let mut run = server.source(&KEYS, &offsets);
    wait_for_slot(&server, &mut run);
    server.sql("INSERT INTO t VALUES (1, 1)");
    assert_eq!(rows(&mut run, 1, "after", &["g"]), json!([[10]]));
    run.commit().unwrap();
    run.stop();

    server.sql("UPDATE t SET n = 2");
    server.sql("ALTER TABLE t DROP g, ADD g int GENERATED ALWAYS AS (n * 100) STORED");
    server.sql("UPDATE t SET n = 3");

    let mut run = server.source(&KEYS, &offsets);
    assert_eq!(rows(&mut run, 2, "after", &["n", "g"]), json!([[2, null], [3, 300]]));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_large_value_is_sent_only_with_the_changes_that_had_it() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY, n int, big text, first text GENERATED ALWAYS AS (left(big, 1)) STORED);
         ALTER TABLE t ALTER big SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 0, repeat('a', 9000))",
    );
    let offsets = Offsets::default();
    let mut run = server.source(&KEYS, &offsets);
    wait_for_slot(&server, &mut run);
    let next = |run: &mut SourceRun, count| rows(run, count, "after", &["big", "first"]);

    // A savepoint writes the row with an id that the stream does not have.
    server.sql("BEGIN; SAVEPOINT s; UPDATE t SET n = 1; RELEASE s; COMMIT");
    assert_eq!(next(&mut run, 1), json!([["a", "a"]]));

    server.sql("UPDATE t SET n = 2; UPDATE t SET big = repeat('b', 9000); UPDATE t SET n = 3; UPDATE t SET n = 4");
    assert_eq!(next(&mut run, 4), json!([[MARKER, null], ["b", "b"], ["b", "b"], ["b", "b"]]));
    run.commit().unwrap();
    run.stop();

    // In this backlog, no batch has the change that follows.
    server.sql("UPDATE t SET n = 5");
    server.sql("UPDATE t SET n = 6, big = repeat('c', 9000)");
    server.sql("BEGIN; SAVEPOINT s; UPDATE t SET n = 7; RELEASE s; COMMIT");
    let mut run = server.source(&[&KEYS[..], &[("max.batch.size", "1")]].concat(), &offsets);
    assert_eq!(next(&mut run, 3), json!([[MARKER, null], ["c", "c"], ["c", "c"]]));
    run.commit().unwrap();
    run.stop();

    // Each query races with the next change.
    let mut run = server.source(&KEYS, &offsets);
    wait_for_slot(&server, &mut run);
    let mut session = Session::open(server.port(), "d").unwrap();
    for letter in 'd'..='z' {
        session.run("UPDATE t SET n = n + 1").unwrap();
        session.run(&format!("UPDATE t SET big = repeat('{letter}', 9000)")).unwrap();

        let sent = next(&mut run, 2);
        let before = char::from(letter as u8 - 1).to_string();
        assert!([json!([MARKER, null]), json!([before, before])].contains(&sent[0]), "{sent}");
    }
    run.stop();
}
