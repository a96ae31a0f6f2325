//! An invalid record does not affect other records.

use crate::{database::Database, records::*};
use levada_connector_api::ErrorKind;

scenarios!(
    isolates_rows_that_violate_constraints,
    another_unique_index_overwrites_nothing,
    fails_without_tolerance,
    many_bad_rows_take_one_transaction
);

fn isolates_rows_that_violate_constraints(database: &Database) {
    database.sql("CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9), CONSTRAINT nice CHECK (name <> 'bad'))");
    let mut sink = database.sink(&[("pk.mode", "record_key")]);
    let record = |offset: i64| match offset {
        0 | 41 | 42 | 99 => row(offset, offset as i32, "bad"),
        60 => row(offset, 7, "twice"),
        70 => record(offset, &[int("id", 70)], &[text("nick", "n")]),
        _ => row(offset, offset as i32, "good"),
    };
    sink.put(&(0..100).map(record).collect::<Vec<_>>()).unwrap();
    assert_rejected(
        &sink,
        &[(0, "nice"), (41, "nice"), (42, "nice"), (60, "table t"), (70, "no column nick"), (99, "nice")],
    );
    assert_eq!(database.sql("SELECT name, count(*) FROM t GROUP BY name"), ["good|94"]);
}

fn another_unique_index_overwrites_nothing(database: &Database) {
    database.sql("CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE, n INT)");
    let mut sink = database.sink(&UPSERT);
    let row = |offset: i64, id, name| record(offset, &[int("id", id)], &[text("name", name), int("n", offset as i32)]);
    sink.put(&[row(0, 1, "a"), row(1, 2, "b"), row(2, 3, "a"), row(3, 2, "c"), row(4, 4, "b"), row(5, 4, "a")])
        .unwrap();
    let reason = if database.is_sqlite() { "UNIQUE constraint failed: t.name" } else { "Duplicate entry 'a'" };
    assert_rejected(&sink, &[(2, reason), (5, reason)]);
    assert_eq!(database.sql("SELECT * FROM t ORDER BY id"), ["1|a|0", "2|c|3", "4|b|4"]);
}

fn many_bad_rows_take_one_transaction(database: &Database) {
    database.sql("CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9), CONSTRAINT nice CHECK (name <> 'bad'))");
    let mut sink = database.sink(&UPSERT);
    sink.put(&[row(0, 0, "first")]).unwrap();

    let commits = || {
        if database.is_sqlite() {
            // The header of the file counts them.
            return u32::from_be_bytes(std::fs::read(database.file()).unwrap()[24..28].try_into().unwrap());
        }
        database.sql("SHOW GLOBAL STATUS LIKE 'Com_commit'")[0].split_once('|').unwrap().1.parse().unwrap()
    };
    let before = commits();

    // Each row has several versions, of which the last valid one stays.
    let name = |offset: i64| if offset % 10 == 3 { "bad".to_owned() } else { offset.to_string() };
    sink.put(&(1..304).map(|offset| row(offset, (offset % 3) as i32, &name(offset))).collect::<Vec<_>>()).unwrap();

    assert_eq!(commits() - before, 1);
    assert_rejected(&sink, &(3..304).step_by(10).map(|offset| (offset, "nice")).collect::<Vec<_>>());
    assert_eq!(database.sql("SELECT * FROM t ORDER BY id"), ["0|300", "1|301", "2|302"]);
}

fn fails_without_tolerance(database: &Database) {
    database.sql("CREATE TABLE t (id INT PRIMARY KEY, name TEXT)");
    let error =
        database.try_sink(&[("pk.mode", "record_key")]).unwrap().put(&[row(0, 1, "a"), row(1, 1, "b")]).unwrap_err();
    assert!(error.kind == ErrorKind::Data && error.message.contains("offset 1"), "{error}");
}
