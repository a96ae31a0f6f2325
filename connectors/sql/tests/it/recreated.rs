//! Tables that number their rows again.

use crate::{database::Database, query::ids};
use levada_connector_api::testkit::{Offsets, SourceRun};

scenarios!(
    follows_a_lower_counter_and_keeps_the_report,
    deleted_rows_are_no_alarm,
    reports_ids_that_have_passed_the_offset,
    reports_a_truncation_without_the_process_privilege,
    reports_rows_that_appear_before_the_offset,
    maintenance_is_no_alarm,
    the_timestamp_modes_read_a_recreated_table,
    the_timestamp_modes_report_other_rows_before_the_offset,
);

const BY_ID: [(&str, &str); 1] = [("mode", "incrementing")];
const TABLE: [(&str, &str); 2] = [BY_ID[0], ("table.whitelist", "t")];
const QUERY: [(&str, &str); 3] = [BY_ID[0], ("incrementing.column.name", "id"), ("query", "SELECT id, v FROM t")];
const VIEW: [(&str, &str); 5] =
    [BY_ID[0], QUERY[1], ("table.types", "VIEW"), ("validate.non.null", "false"), ("table.whitelist", "w")];

fn create(database: &Database, rows: &str) {
    let numbered = if database.is_sqlite() { "AUTOINCREMENT" } else { "AUTO_INCREMENT" };
    database.sql(&format!(
        "DROP TABLE IF EXISTS t; CREATE TABLE t (id INTEGER PRIMARY KEY {numbered}, v INT); INSERT INTO t (v) VALUES {rows}"
    ));
}

fn reports(run: &SourceRun, id: i64) -> bool {
    run.context.problems().iter().any(|problem| problem.text.contains(&format!("up to id {id} may have been missed")))
}

/// Reads three rows and stops.
fn read_three(database: &Database, keys: &[(&str, &str)]) -> Offsets {
    let offsets = Offsets::default();
    create(database, "(1), (2), (3)");
    let mut run = database.source(keys, &offsets);
    run.take(3).unwrap();
    run.commit().unwrap();
    run.stop();
    offsets
}

fn follows_a_lower_counter_and_keeps_the_report(database: &Database) {
    let offsets = read_three(database, &BY_ID);
    create(database, "(4)");
    let mut run = database.source(&BY_ID, &offsets);
    run.poll_until(|run| reports(run, 1));
    database.sql("INSERT INTO t (v) VALUES (5), (6), (7)");
    assert_eq!(ids(&run.take(3).unwrap()), [2, 3, 4]);
    run.commit().unwrap();
    run.stop();
    assert!(database.source(&BY_ID, &offsets).poll_until(|run| reports(run, 1)).is_empty());
}

fn deleted_rows_are_no_alarm(database: &Database) {
    let offsets = read_three(database, &BY_ID);
    let mut run = database.source(&BY_ID, &offsets);
    for (id, change) in (4..).zip(["UPDATE t SET v = 0", "DELETE FROM t WHERE id > 2", "DELETE FROM t"]) {
        database.sql(change);
        run.expect_nothing();
        database.sql("INSERT INTO t (v) VALUES (9)");
        assert_eq!(ids(&run.take(1).unwrap()), [id]);
    }
    run.expect_nothing();
    assert_eq!(run.context.problems(), []);
}

fn truncate(database: &Database, rows: &str) {
    let truncate = if database.is_sqlite() { "DELETE FROM t; DELETE FROM sqlite_sequence" } else { "TRUNCATE t" };
    database.sql(&format!("{truncate}; INSERT INTO t (v) VALUES {rows}"));
}

/// Expects row 4, and the report for the rows before it.
#[track_caller]
fn assert_reported(database: &Database, keys: &[(&str, &str)], offsets: &Offsets) {
    let mut run = database.source(keys, offsets);
    assert_eq!(ids(&run.take(1).unwrap()), [4], "{keys:?}");
    run.poll_until(|run| reports(run, 3));
}

fn reports_ids_that_have_passed_the_offset(database: &Database) {
    create(database, "(0)");
    database.sql("CREATE VIEW w AS SELECT * FROM t");
    for keys in [&TABLE[..], &QUERY, &VIEW] {
        // The first row is the same again, so only the identity distinguishes the new rows from an update.
        let offsets = read_three(database, keys);
        create(database, "(1), (5), (6), (7)");
        assert_reported(database, keys, &offsets);
        let offsets = read_three(database, keys);
        truncate(database, if database.is_sqlite() { "(4), (5), (6), (7)" } else { "(1), (5), (6), (7)" });
        assert_reported(database, keys, &offsets);
    }
}

fn reports_a_truncation_without_the_process_privilege(database: &Database) {
    if database.is_sqlite() {
        return;
    }
    database.sql("CREATE USER reader@localhost; GRANT SELECT ON d.* TO reader@localhost");
    let url = format!("jdbc:mysql://127.0.0.1:{}/d?user=reader", database.port());
    let keys = [BY_ID[0], ("connection.url", &url)];
    let offsets = read_three(database, &keys);
    truncate(database, "(4), (5), (6), (7)");
    assert_reported(database, &keys, &offsets);
    let names_the_grant =
        |run: &SourceRun| run.context.problems().iter().any(|problem| problem.text.contains("GRANT PROCESS"));
    database.source(&keys, &offsets).poll_until(names_the_grant);
}

/// A query has no counter, so its new rows are the only sign.
fn reports_rows_that_appear_before_the_offset(database: &Database) {
    for (deleted, id) in [("id = 1", 1), ("id > 1", 2), ("id > 0", 1)] {
        let offsets = read_three(database, &QUERY);
        database.sql(&format!("DELETE FROM t WHERE {deleted}"));
        let mut run = database.source(&QUERY, &offsets);
        run.poll_until(|run| !run.pending.is_empty());
        assert!(!run.pending[0].offset.contains_key("missed_up_to"), "{deleted}");
        run.commit().unwrap();
        run.stop();
        database.sql(&format!("INSERT INTO t VALUES ({id}, 9), (4, 9)"));
        assert_reported(database, &QUERY, &offsets);
    }
}

fn maintenance_is_no_alarm(database: &Database) {
    let rebuild = if database.is_sqlite() { "VACUUM" } else { "ALTER TABLE t FORCE" };
    let changes: [&dyn Fn(); 3] = [
        &|| drop(database.sql(&format!("DELETE FROM t WHERE id = 1; {rebuild}"))),
        &|| drop(database.sql("ALTER TABLE t ADD COLUMN more INT; UPDATE t SET more = id")),
        &|| create(database, "(1), (2), (3)"),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let offsets = read_three(database, &BY_ID);
        change();
        let mut run = database.source(&BY_ID, &offsets);
        // The second poll starts after the health of the first was reported.
        for id in [4, 5] {
            database.sql("INSERT INTO t (v) VALUES (9)");
            assert_eq!(ids(&run.take(1).unwrap()), [id]);
        }
        assert_eq!(run.context.problems(), [], "change {index}");
    }
}

fn the_timestamp_modes_read_a_recreated_table(database: &Database) {
    for mode in ["timestamp", "timestamp+incrementing"] {
        let (keys, offsets) = ([("mode", mode), QUERY[1], ("timestamp.column.name", "at")], Offsets::default());
        for day in [1, 2] {
            database.sql(&format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT NOT NULL, at DATETIME NOT NULL);
                 INSERT INTO t VALUES (1, '2024-07-0{day} 10:00:00'), (2, '2024-07-0{day} 11:00:00')"
            ));
            let mut run = database.source(&keys, &offsets);
            assert_eq!(ids(&run.take(2).unwrap()), [1, 2], "{mode}");
            run.commit().unwrap();
            run.stop();
        }
    }
}

fn the_timestamp_modes_report_other_rows_before_the_offset(database: &Database) {
    let load = |value: i32| {
        database.sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT NOT NULL, v INT, at DATETIME NOT NULL);
             INSERT INTO t VALUES (1, 1, '2024-07-01 10:00:00'), (2, {value}, '2024-07-01 11:00:00')"
        ));
    };
    for mode in ["timestamp", "timestamp+incrementing"] {
        let (keys, offsets) = ([("mode", mode), QUERY[1], ("timestamp.column.name", "at")], Offsets::default());
        for value in [2, 2, 3] {
            load(value);
            let mut run = database.source(&keys, &offsets);
            run.poll_until(|run| !run.pending.is_empty());
            assert_eq!(run.pending[0].offset.contains_key("missed_up_to"), value == 3, "{mode}");
            run.commit().unwrap();
            run.stop();
        }
        let report = "rows up to 2024-07-01 11:00:00.000000 UTC may have been missed";
        let mut run = database.source(&keys, &offsets);
        run.poll_until(|run| run.context.problems().iter().any(|problem| problem.text.contains(report)));
    }
}
