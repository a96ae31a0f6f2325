//! Only committed rows become events, each of them once.

use crate::{
    run::{Run, on_both_servers},
    server::{Server, wait_for},
};

on_both_servers!(
    a_task_resumes_inside_a_transaction,
    an_offset_inside_a_transaction_is_rejected,
    xa_transactions_are_emitted_at_their_commit,
    compressed_events_are_read,
);

const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE wide (id INT PRIMARY KEY, text MEDIUMTEXT);
    CREATE TABLE m (id INT) ENGINE = MyISAM";
/// More than a transaction may keep in memory.
const LARGE: &str = "INSERT INTO wide SELECT n, REPEAT('x', 1000000) FROM numbers WHERE n <= 18";
const WITHOUT_TEXT: (&str, &str) = ("column.exclude.list", "d.wide.text");

fn a_task_resumes_inside_a_transaction(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[("max.batch.size", "100"), ("provide.transaction.metadata", "true")]);
    run.sync(server);
    server.run(
        "BEGIN; INSERT INTO t SELECT n FROM numbers WHERE n <= 2500 ORDER BY n; INSERT INTO t VALUES (2501); COMMIT",
    );
    for _ in 0..5 {
        let before = run.records.len();
        run.until("more rows", |run| run.records.len() > before + 100);
        assert!(run.offset()["event"].is_number(), "{}", run.offset());
        run.restart(&[]);
    }
    let records = run.sync_records(server);
    let rows = records.iter().filter(|record| &*record.topic == "p.d.t").map(|record| crate::run::json(&record.value));
    let numbers: Vec<_> =
        rows.map(|row| (row["after"]["id"].clone(), row["transaction"]["total_order"].clone())).collect();
    assert!(numbers == (1..=2501).map(|n| (n.into(), n.into())).collect::<Vec<_>>(), "{} rows", numbers.len());
}

#[test]
#[ignore = "it writes 9 GB"]
fn mariadb_resumes_beyond_4_gib() {
    let delay = "binlog_commit_wait_count = 2, GLOBAL binlog_commit_wait_usec";
    a_task_resumes_beyond_4_gib(&Server::mariadb(&[]), delay);
}

#[test]
#[ignore = "it writes 9 GB"]
fn mysql_resumes_beyond_4_gib() {
    let server = Server::mysql(&[]);
    a_task_resumes_beyond_4_gib(&server, "binlog_group_commit_sync_delay");
}

/// The server starts a new file after a huge transaction. Only one that commits during the `delay` follows it in its file.
fn a_task_resumes_beyond_4_gib(server: &Server, delay: &str) {
    server.reset(&format!("{TABLES}; {LARGE}"));
    let mut run = Run::streaming(server, &[("max.batch.size", "100"), ("table.exclude.list", "d.wide")]);
    server.run("ALTER TABLE wide ADD n INT DEFAULT 0");
    let (mut huge, mut next) = (server.session(), server.session());
    // Each update logs every text twice.
    huge.run(&format!("BEGIN{}", "; UPDATE wide SET n = n + 1".repeat(120)));
    next.run("BEGIN; INSERT INTO t SELECT n FROM numbers WHERE n <= 2500 ORDER BY n");
    server.sql(&format!("SET GLOBAL {delay} = 1000000"));
    std::thread::scope(|scope| {
        scope.spawn(|| huge.run("COMMIT"));
        let commits = "SELECT ID FROM information_schema.PROCESSLIST WHERE INFO = 'COMMIT'";
        wait_for("the commit begins", || !server.sql(commits).is_empty());
        next.run("COMMIT");
    });
    server.sql(&format!("SET GLOBAL {delay} = 0"));
    run.until("some rows", |run| run.offset()["event"].is_number());
    assert!(run.offset()["pos"].as_u64() > Some(u32::MAX.into()), "{}", run.offset());
    run.restart(&[]);
    let rows = run.sync(server);
    assert!(rows == (1..=2500).map(|n| format!("c t {n}")).collect::<Vec<_>>(), "{} rows", rows.len());
}

fn an_offset_inside_a_transaction_is_rejected(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[]);
    run.task.task.stop();
    server.run("BEGIN; INSERT INTO t VALUES (1); INSERT INTO t VALUES (2); COMMIT");
    let mut offset = run.offset();
    let events = server.sql(&format!("SHOW BINLOG EVENTS IN {} FROM {}", offset["file"], offset["pos"]));
    let map = events.iter().rfind(|event| event.contains("Table_map")).unwrap();
    offset["pos"] = map.split('|').nth(1).unwrap().parse::<u64>().unwrap().into();
    run.offsets.set(serde_json::json!({"server": "p"}).as_object().unwrap(), offset.as_object().unwrap().clone());
    run.restart(&[]);
    let error = run.error();
    assert!(error.contains("is inside a transaction"), "{error}");
}

#[levada_server_test::needs_server]
#[test]
fn mariadb_logs_rolled_back_rows() {
    rolled_back_rows_are_not_emitted(&Server::mariadb(&[]));
}

/// MySQL removes such rows from its binlog, but keeps the savepoints. With GTIDs, it rejects these transactions.
#[test]
#[ignore = "MySQL starts slowly"]
fn mysql_logs_savepoints() {
    let server = Server::mysql(&["--gtid-mode=OFF", "--enforce-gtid-consistency=OFF"]);
    rolled_back_rows_are_not_emitted(&server);
}

fn rolled_back_rows_are_not_emitted(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[WITHOUT_TEXT]);
    // The change of a table without transactions makes MariaDB log the rows that it rolls back.
    server.run(
        "BEGIN; INSERT INTO t VALUES (1); SAVEPOINT a; INSERT INTO t VALUES (2); SAVEPOINT b; INSERT INTO m VALUES (1);
         INSERT INTO t VALUES (3); ROLLBACK TO b; INSERT INTO t VALUES (4); ROLLBACK TO A; INSERT INTO t VALUES (5); COMMIT;
         BEGIN; INSERT INTO t VALUES (6); INSERT INTO m VALUES (2); CREATE TEMPORARY TABLE x (n INT); ROLLBACK;
         BEGIN; SAVEPOINT a; INSERT INTO t VALUES (7); INSERT INTO m VALUES (3); ROLLBACK TO a; INSERT INTO t VALUES (8); COMMIT",
    );
    let files = server.sql("SHOW BINARY LOGS");
    let events = server.sql(&format!("SHOW BINLOG EVENTS IN '{}'", files.last().unwrap().split('|').next().unwrap()));
    let logged = if server.is_mysql { "SAVEPOINT" } else { "ROLLBACK TO" };
    assert!(events.iter().any(|event| event.contains(logged)), "{events:?}");
    assert_eq!(run.sync(server), ["c m 1", "c t 1", "c t 5", "c m 2", "c m 3", "c t 8"]);
    server.run(&format!(
        "BEGIN; INSERT INTO t VALUES (10); SAVEPOINT a; {LARGE}; INSERT INTO m VALUES (4); ROLLBACK TO a;
         INSERT INTO wide VALUES (20, ''); COMMIT"
    ));
    assert_eq!(run.sync(server), ["c m 4", "c t 10", "c wide 20"]);
}

fn xa_transactions_are_emitted_at_their_commit(server: &Server) {
    let prepare = |xid: &str, sql: &str| {
        server.run(&format!("XA START '{xid}'; {sql}; XA END '{xid}'; XA PREPARE '{xid}'"));
    };
    // A prepared transaction can be ended only after its session has.
    let end = |sql: &str| {
        let others = "SELECT ID FROM information_schema.PROCESSLIST WHERE DB = 'd'";
        wait_for("the sessions end", || server.sql(others).is_empty());
        server.run(sql);
    };
    server.reset(TABLES);
    prepare("early", "INSERT INTO t VALUES (1)");
    server.sql("FLUSH BINARY LOGS");
    let mut run = Run::start(server, &[WITHOUT_TEXT]);
    assert_eq!(run.sync(server), [""; 0]);
    prepare("a", "INSERT INTO t VALUES (2)");
    prepare("b", "INSERT INTO t VALUES (3)");
    prepare("c", "INSERT INTO t VALUES (4)");
    prepare("large", LARGE);
    server.run("XA START 'd'; INSERT INTO t VALUES (5); XA END 'd'; XA COMMIT 'd' ONE PHASE");
    end("XA ROLLBACK 'a'; XA COMMIT 'b'; XA COMMIT 'early'");
    assert_eq!(run.sync(server), ["c t 5", "c t 3", "c t 1"]);
    end("XA COMMIT 'large'");
    assert_eq!(run.sync(server).len(), 18);
    run.restart(&[]);
    end("XA COMMIT 'c'");
    assert_eq!(run.sync(server), ["c t 4"]);

    prepare("lost", "INSERT INTO t VALUES (6)");
    server.sql("FLUSH BINARY LOGS");
    run.sync(server);
    server.purge();
    run.sync(server);
    run.restart(&[]);
    end("XA COMMIT 'lost'");
    assert!(run.error().contains("has purged its rows"));
    run.restart(&[("event.processing.failure.handling.mode", "warn")]);
    assert_eq!(run.sync(server), [""; 0]);
}

fn compressed_events_are_read(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[("max.batch.size", "10"), WITHOUT_TEXT]);
    let setting = if server.is_mysql { "binlog_transaction_compression" } else { "GLOBAL log_bin_compress" };
    server.run(&format!("SET {setting} = ON; INSERT INTO wide SELECT n, REPEAT('x', 500) FROM numbers WHERE n <= 100"));
    run.until("some rows", |run| run.offset()["event"].is_number());
    run.restart(&[]);
    assert_eq!(run.sync(server).len(), 100);
}
