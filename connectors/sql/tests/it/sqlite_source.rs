//! Cases in which a source would miss rows of a SQLite file, and files that are replaced.

use crate::{database::Database, query::ids, records::*};
use levada_connector_api::{
    OffsetMap, Severity, Value,
    testkit::{Offsets, SourceRun},
};
use std::fs;

const BY_ID: [(&str, &str); 1] = [("mode", "incrementing")];

fn reports(run: &SourceRun, words: &str) -> bool {
    run.context.problems().iter().any(|problem| problem.text.contains(words))
}

#[test]
fn counts_of_any_unit_respect_the_delay_and_earlier_offsets() {
    for (kind, factor) in
        [("INTEGER", 1i64), ("DATETIME", 1), ("INTEGER", 1000), ("INTEGER", 1_000_000), ("INTEGER", 1_000_000_000)]
    {
        let database = Database::sqlite();
        database.sql(&format!(
            "CREATE TABLE t (id INT, at {kind} NOT NULL);
             INSERT INTO t VALUES (1, 1720000000 * {factor}), (2, 1720000001 * {factor}), (3, unixepoch() * {factor})"
        ));
        // Earlier releases stored the column's number.
        let (offsets, stored) = (Offsets::default(), 1_720_000_000 * factor.min(1000));
        offsets.set(
            &OffsetMap::from_iter([("table".to_owned(), "t".into())]),
            OffsetMap::from_iter([("timestamp".to_owned(), stored.into())]),
        );
        let keys = [("mode", "timestamp"), ("timestamp.column.name", "at"), ("timestamp.delay.interval.ms", "3600000")];
        let mut run = database.source(&keys, &offsets);
        assert_eq!(ids(&run.take(1).unwrap()), [2], "{kind} {factor}");
        assert_eq!(run.pending.last().unwrap().offset["timestamp"], 1_720_000_001_000_i64);
        run.expect_nothing();
    }
}

#[test]
fn counts_outside_the_timestamp_column_are_milliseconds() {
    let database = Database::sqlite();
    database.sql(
        "CREATE TABLE t (born DATETIME, expires DATETIME, at DATETIME NOT NULL);
         INSERT INTO t VALUES (5097600000, 253402214400000, 1720000000)",
    );
    let keys = [("mode", "timestamp"), ("timestamp.column.name", "at")];
    let read = database.source(&keys, &Offsets::default()).take(1).unwrap();
    let expected = [5_097_600_000, 253_402_214_400_000, 1_720_000_000_000].map(Value::Int64);
    assert!(matches!(&read[0].value, Value::Struct(row) if row.values == expected), "{read:?}");
}

#[test]
fn reads_rows_that_reuse_a_rowid() {
    let (database, offsets) = (Database::sqlite(), Offsets::default());
    database.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO t (name) VALUES ('a'), ('b'), ('c')");
    let mut run = database.source(&BY_ID, &offsets);
    run.take(3).unwrap();
    database.sql("BEGIN; DELETE FROM t WHERE id > 1; INSERT INTO t (name) VALUES ('d'), ('e'), ('f'); COMMIT");
    assert_eq!(ids(&run.take(3).unwrap()), [2, 3, 4]);
    database.sql("BEGIN; DELETE FROM t; INSERT INTO t (name) VALUES ('g'), ('h'); COMMIT");
    assert_eq!(ids(&run.take(2).unwrap()), [1, 2]);
    database.sql("ALTER TABLE t ADD COLUMN more INT DEFAULT 1; INSERT INTO t (name) VALUES ('i')");
    assert_eq!(ids(&run.take(1).unwrap()), [3]);
    assert_eq!(run.context.problems(), []);
    run.commit().unwrap();
    run.stop();
    database.sql("DELETE FROM t WHERE id = 3; INSERT INTO t (name) VALUES ('j')");
    let mut run = database.source(&BY_ID, &offsets);
    assert_eq!(ids(&run.take(1).unwrap()), [3]);
    run.poll_until(|run| reports(run, "up to id 2 may have been missed"));
}

#[test]
fn a_source_follows_its_path() {
    let (database, newer) = (Database::sqlite(), Database::sqlite());
    let table = "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (1)";
    database.sql(table);
    let mut run = database.source(&BY_ID, &Offsets::default());
    run.take(1).unwrap();
    fs::remove_file(database.file()).unwrap();
    run.poll_until(|run| run.context.problems().iter().any(|problem| problem.severity == Severity::Stalled));
    newer.sql(&format!("{table}, (2)"));
    fs::rename(newer.file(), database.file()).unwrap();
    assert_eq!(ids(&run.take(1).unwrap()), [2]);
    newer.sql(table);
    fs::rename(newer.file(), database.file()).unwrap();
    run.poll_until(|run| reports(run, "recreated or restored"));
}

#[test]
fn a_sink_follows_its_path_but_applies_no_log_to_another_file() {
    let (database, other) = (Database::sqlite(), Database::sqlite());
    let mut sink = database.sink(&CREATE);
    sink.put(&[row(0, 0, "a")]).unwrap();
    for file in fs::read_dir(database.home.path()).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    sink.put(&[row(1, 0, "b")]).unwrap();
    assert_eq!(database.sql("SELECT * FROM t"), ["b"]);
    other.sql("CREATE TABLE t (name TEXT)");
    fs::rename(other.file(), database.file()).unwrap();
    let error = sink.put(&[row(2, 0, "c")]).unwrap_err();
    assert!(error.message.contains("belongs to the former file"), "{error}");
}

#[test]
fn a_decimal_loses_only_the_error_of_float_arithmetic() {
    let database = Database::sqlite();
    database.sql(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, d DECIMAL(10,2)); INSERT INTO t (d) VALUES (0.1 + 0.2), (100.1 - 100)",
    );
    let mut run = database.source(&BY_ID, &Offsets::default());
    for (record, cents) in run.take(2).unwrap().iter().zip([30, 10]) {
        assert!(
            matches!(&record.value, Value::Struct(row) if row.values[1] == Value::Bytes(vec![cents].into())),
            "{record:?}"
        );
    }
    database.sql("INSERT INTO t (d) VALUES (1.005)");
    assert!(run.take_error().message.contains("column d"));
}

#[test]
fn accepts_expressions_over_an_empty_table() {
    let database = Database::sqlite();
    database.sql("CREATE TABLE t (changed REAL)");
    let keys = [
        ("mode", "timestamp+incrementing"),
        ("timestamp.column.name", "at"),
        ("incrementing.column.name", "id"),
        ("query", "SELECT rowid + 0 AS id, datetime(changed, 'unixepoch') AS at FROM t"),
    ];
    source().info().config_def.check(&database.source_config(&keys)).unwrap();
    let mut run = database.source(&keys, &Offsets::default());
    run.expect_nothing();
    database.sql("INSERT INTO t VALUES (1683055861.5)");
    assert_eq!(ids(&run.take(1).unwrap()), [1]);
}
