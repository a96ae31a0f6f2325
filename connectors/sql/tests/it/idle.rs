//! The poll of an unchanged table takes one statement, and any change ends that.

use crate::{database::Database, query::ids};
use levada_connector_api::testkit::{Offsets, SourceRun};

scenarios!(
    an_idle_source_reads_a_new_row,
    an_idle_source_reports_a_table_with_other_rows,
    an_idle_source_follows_the_counter
);

const TABLE: [(&str, &str); 2] = [("mode", "incrementing"), ("table.whitelist", "t")];
const QUERY: [(&str, &str); 3] = [TABLE[0], ("incrementing.column.name", "id"), ("query", "SELECT id, v FROM t")];
const BY_TIME: [(&str, &str); 2] = [("mode", "timestamp+incrementing"), ("timestamp.column.name", "at")];

/// Creates a table whose three rows have this value.
fn create(database: &Database, v: i32) {
    let numbered = if database.is_sqlite() { "AUTOINCREMENT" } else { "AUTO_INCREMENT" };
    database.sql(&format!(
        "DROP TABLE IF EXISTS t; CREATE TABLE t (id INTEGER PRIMARY KEY {numbered}, v INT, at DATETIME NOT NULL);
         INSERT INTO t (v, at) VALUES ({v}, '2024-01-01'), ({v}, '2024-01-02'), ({v}, '2024-01-03')"
    ));
}

/// Waits for three polls in a row that consist of one statement each. SQLite has no log that would show them.
fn wait_until_idle(database: &Database, run: &mut SourceRun) {
    if database.is_sqlite() {
        return run.expect_nothing();
    }

    database.sql("TRUNCATE mysql.general_log; SET GLOBAL log_output = 'TABLE', GLOBAL general_log = 1");

    // MySQL logs the setting that is sent with the statement as an entry of its own.
    let last_three = "SELECT argument LIKE '%SELECT (SELECT 1 FROM%' FROM mysql.general_log
                      WHERE user_host LIKE '%127.0.0.1%' AND (argument LIKE '%SELECT%' OR argument NOT LIKE '%stats_expiry%')
                      ORDER BY event_time DESC LIMIT 3";
    assert!(run.poll_until(|_| database.sql(last_three) == ["1"; 3]).is_empty());
    database.sql("SET GLOBAL general_log = 0");
}

/// A source that has read a new table of three rows.
fn idle_source(database: &Database, keys: &[(&str, &str)]) -> SourceRun {
    create(database, 1);
    let mut run = database.source(keys, &Offsets::default());
    run.take(3).unwrap();
    wait_until_idle(database, &mut run);
    run
}

fn an_idle_source_reads_a_new_row(database: &Database) {
    for keys in [&TABLE[..], &QUERY, &BY_TIME] {
        let mut run = idle_source(database, keys);
        database.sql("INSERT INTO t (v, at) VALUES (4, '2024-01-04')");
        assert_eq!(ids(&run.take(1).unwrap()), [4], "{keys:?}");
        run.stop();
    }
}

fn an_idle_source_reports_a_table_with_other_rows(database: &Database) {
    for keys in [&TABLE[..], &BY_TIME] {
        let mut run = idle_source(database, keys);
        create(database, 2);
        run.poll_until(|run| {
            run.context.problems().iter().any(|problem| problem.text.contains("may have been missed"))
        });
        run.stop();
    }
}

fn an_idle_source_follows_the_counter(database: &Database) {
    let mut run = idle_source(database, &TABLE);
    database.sql("DELETE FROM t WHERE id > 1");
    wait_until_idle(database, &mut run);

    database.sql(if database.is_sqlite() {
        "UPDATE sqlite_sequence SET seq = 1"
    } else {
        "ALTER TABLE t AUTO_INCREMENT = 2"
    });
    run.poll_until(|run| run.context.problems().iter().any(|problem| problem.text.contains("may have been missed")));

    database.sql("INSERT INTO t (v, at) VALUES (4, '2024-01-04')");
    assert_eq!(ids(&run.take(1).unwrap()), [2]);
}
