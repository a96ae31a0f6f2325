//! Tables that number their rows again.

use crate::{database::Database, query::ids};
use levada_connector_api::testkit::{Offsets, SourceRun};

scenarios!(follows_a_lower_counter_and_keeps_the_report, deleted_rows_are_no_alarm, notices_a_counter_that_has_passed);

const BY_ID: [(&str, &str); 1] = [("mode", "incrementing")];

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
fn read_three(database: &Database) -> Offsets {
    let offsets = Offsets::default();
    create(database, "(1), (2), (3)");
    let mut run = database.source(&BY_ID, &offsets);
    run.take(3).unwrap();
    run.commit().unwrap();
    run.stop();
    offsets
}

fn follows_a_lower_counter_and_keeps_the_report(database: &Database) {
    let offsets = read_three(database);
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
    let offsets = read_three(database);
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

fn notices_a_counter_that_has_passed(database: &Database) {
    if database.is_sqlite() {
        return;
    }
    let offsets = read_three(database);
    // Creation times are in seconds.
    database.sql("DO SLEEP(1.1)");
    create(database, "(4), (5), (6), (7)");
    assert_eq!(ids(&database.source(&BY_ID, &offsets).poll_until(|run| reports(run, 3) && run.pending.len() > 1)), [4]);
}
