//! Snapshots are consistent with the stream, and resume.

use crate::{
    run::{Run, on_both_servers, short, while_writing},
    server::Server,
};
use std::collections::HashSet;

on_both_servers!(
    an_interrupted_snapshot_resumes_while_rows_change,
    an_interrupted_table_without_a_key_is_reported,
    a_snapshot_needs_no_global_lock,
    tables_can_change_during_a_snapshot,
    modes_and_overrides_select_the_rows,
);

/// Tables with a composite key of several types, with an integer key, and without a key.
const TABLES: &str =
    "CREATE TABLE a (kind ENUM('z', 'y'), name VARCHAR(9) CHARACTER SET latin1, n INT, PRIMARY KEY (kind, name));
    INSERT INTO a SELECT 1 + n % 2, CONCAT(IF(n % 3, 'é''', 'B'), n), n FROM numbers WHERE n <= 300;
    CREATE TABLE b (id INT PRIMARY KEY, n INT); INSERT INTO b SELECT n, 0 FROM numbers WHERE n <= 300;
    CREATE TABLE c (n INT); INSERT INTO c SELECT n FROM numbers WHERE n <= 300";

fn change(step: u32) -> String {
    let id = step * 37 % 300;
    format!(
        "BEGIN; UPDATE a SET n = n + 1000 WHERE n = {id}; DELETE FROM b WHERE id = {id}; REPLACE INTO b VALUES ({id} + 7, {step});
         INSERT INTO c VALUES (-{step}); COMMIT"
    )
}

fn an_interrupted_snapshot_resumes_while_rows_change(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::start(server, &[("max.batch.size", "40")]);
    let mut restarts = 0;
    while_writing(server, change, || {
        while run.offset().is_null() || !run.offset()["snapshot"].is_null() {
            let rows = |run: &Run| run.records.iter().filter(|record| short(record).starts_with('r')).count();
            let before = rows(&run);
            run.until("more rows", |run| rows(run) > before + 50 || (before > 0 && run.offset()["snapshot"].is_null()));
            run.restart(&[]);
            restarts += 1;
        }
    });
    let events = run.sync(server);
    assert!(restarts > 4, "{restarts}");
    for table in ["a", "b", "c"] {
        run.assert_equal(server, table);
    }
    let mut seen = HashSet::new();
    assert_eq!(
        events.iter().find(|event| event.starts_with('r') && !seen.insert(*event)),
        None,
        "no row is read twice"
    );
}

fn an_interrupted_table_without_a_key_is_reported(server: &Server) {
    server.reset(&format!("{TABLES}; CREATE TABLE e LIKE c; INSERT INTO e VALUES (1)"));
    let mut run = Run::start(server, &[("max.batch.size", "40")]);
    run.until("the start of table c", |run| run.offset()["levada_snapshot"]["keyless_rows"] == true);
    run.restart(&[]);
    run.sync(server);
    assert_eq!(["a", "b", "c", "e"].map(|table| run.has_reported(table, "repeated")), [false, false, true, false]);
}

fn a_snapshot_needs_no_global_lock(server: &Server) {
    for (user, privileges) in [("tables", ", LOCK TABLES"), ("plain", "")] {
        server.reset(&format!(
            "{TABLES}; CREATE USER {user}@'127.0.0.1' IDENTIFIED BY 'secret';
             GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT{privileges} ON *.* TO {user}@'127.0.0.1'"
        ));
        let mut run = Run::start(server, &[("database.user", user), ("database.password", "secret")]);
        while_writing(server, change, || drop(run.sync(server)));
        run.sync(server);
        run.assert_equal(server, "a");
        run.assert_equal(server, "b");
        if run.has_reported("c", "repeated") {
            assert!(server.is_mysql && user == "plain" && run.has_warned("has taken no lock"));
        } else {
            run.assert_equal(server, "c");
        }
    }
}

fn tables_can_change_during_a_snapshot(server: &Server) {
    server.reset(&format!(
        "{TABLES}; CREATE TABLE e (id INT PRIMARY KEY); CREATE TABLE f LIKE b; CREATE TABLE _b_new LIKE b"
    ));
    server.run("INSERT INTO f VALUES (1, 1)");
    let mut run = Run::start(server, &[("max.batch.size", "40"), ("table.exclude.list", "d._.*")]);
    run.until("the first rows", |run| !run.records.is_empty());
    // The view sees the replacement of `b` as it was before it was filled.
    server.run("INSERT INTO _b_new SELECT * FROM b; RENAME TABLE b TO _b_old, _b_new TO b");
    server.run("DROP TABLE e; ALTER TABLE f MODIFY n VARCHAR(5); RENAME TABLE f TO aa");
    run.sync(server);
    for table in ["a", "aa", "b", "c"] {
        run.assert_equal(server, table);
    }
}

fn modes_and_overrides_select_the_rows(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u LIKE t; INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (3)");
    let overrides = "snapshot.select.statement.overrides";
    let query = [(overrides, "d.t"), (&format!("{overrides}.d.t"), "SELECT * FROM d.t WHERE id > 1;")];
    assert_eq!(Run::start(server, &query).sync(server), ["r t 2", "r u 3"]);
    assert_eq!(Run::start(server, &[("snapshot.include.collection.list", "d.u")]).sync(server), ["r u 3"]);

    let mut run = Run::streaming(server, &[("snapshot.mode", "always"), ("snapshot.locking.mode", "extended")]);
    run.restart(&[]);
    run.until("the second snapshot", |run| run.records.iter().filter(|record| short(record) == "r u 3").count() == 2);

    let mut run = Run::start(server, &[("snapshot.mode", "initial_only"), ("table.include.list", "d.t")]);
    for _ in 0..2 {
        run.until("the end", |run| run.task.context.progress().is_some_and(|progress| progress.phase == "done"));
        assert_eq!(run.records.iter().map(short).collect::<Vec<_>>(), ["r t 1", "r t 2"]);
        run.restart(&[]);
    }
    let limit = [("guardrail.collections.max", "1"), ("guardrail.collections.limit.action", "fail")];
    assert!(Run::start(server, &limit).error().contains("3 tables are captured"));
}
