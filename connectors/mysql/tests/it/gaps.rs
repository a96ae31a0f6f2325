//! Missing changes are never silent.

use crate::{
    run::{Run, on_both_servers},
    server::{Server, wait_for},
};

on_both_servers!(
    changes_without_full_rows_are_rejected,
    an_incident_is_rejected,
    wrong_settings_are_named,
    a_second_reader_with_the_same_id_is_named,
    the_stream_continues_after_a_crash_of_the_server,
    a_purged_binlog_is_a_gap,
    a_reset_binlog_is_a_gap,
);

const TABLES: &str =
    "CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE TABLE other LIKE t; INSERT INTO t VALUES (1, 1)";
const FOLLOW_MARIADB: &str = "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = PORT_NUMBER, MASTER_USER = 'root', \
    MASTER_USE_GTID = slave_pos; START REPLICA";
const ONLY_T: (&str, &str) = ("table.exclude.list", "d.other");

fn changes_without_full_rows_are_rejected(server: &Server) {
    for (set, restore, cause) in [
        ("binlog_format = STATEMENT", "DO 0", "logged as a statement"),
        ("binlog_row_image = MINIMAL", "DO 0", "binlog_row_image"),
        ("GLOBAL binlog_row_metadata = MINIMAL", "SET GLOBAL binlog_row_metadata = FULL", "binlog_row_metadata=FULL"),
    ] {
        server.reset(TABLES);
        let mut run = Run::streaming(server, &[ONLY_T]);
        server.run(&format!("SET {set}; INSERT INTO other VALUES (1, 1); {restore}"));
        assert_eq!(run.sync(server), [""; 0], "other tables do not matter");
        server.run(&format!("INSERT INTO t VALUES (2, 2); SET {set}; UPDATE t SET n = 5 WHERE id = 1; {restore}"));
        let error = run.error();
        assert!(error.contains(cause) && error.contains("table d.t"), "{error}");
        run.restart(&[("event.processing.failure.handling.mode", "warn")]);
        assert_eq!(run.sync(server), ["c t 2|2"]);
        assert!(run.has_warned(cause));
    }
}

fn an_incident_is_rejected(server: &Server) {
    server.reset("CREATE TABLE m (text TEXT) ENGINE = MyISAM");
    let mut run = Run::streaming(server, &[]);
    // The rows stay in the table, but do not fit into the binlog.
    server.sql("SET GLOBAL binlog_stmt_cache_size = 4096, GLOBAL max_binlog_stmt_cache_size = 4096");
    assert!(server.fails("INSERT INTO d.m SELECT REPEAT('x', 1000) FROM d.numbers WHERE n <= 100"));
    server.sql("SET GLOBAL max_binlog_stmt_cache_size = DEFAULT, GLOBAL binlog_stmt_cache_size = DEFAULT");
    let error = run.error();
    assert!(error.contains("its binlog lacks changes"), "{error}");
    run.restart(&[("event.processing.failure.handling.mode", "warn")]);
    run.sync(server);
    assert!(run.has_warned("its binlog lacks changes") && run.offset()["gtids"].is_string(), "{}", run.offset());
}

fn wrong_settings_are_named(server: &Server) {
    server.sql("SET GLOBAL binlog_row_metadata = MINIMAL, GLOBAL binlog_format = MIXED");
    let error = Run::start(server, &[]).error();
    assert!(error.contains("binlog_row_metadata = 'FULL'") && error.contains("binlog_format=MIXED"), "{error}");
    server.sql("SET GLOBAL binlog_row_metadata = FULL, GLOBAL binlog_format = ROW");
    assert!(Run::start(server, &[("database.password", "wrong")]).error().contains("Access denied"));
}

fn a_second_reader_with_the_same_id_is_named(server: &Server) {
    server.reset(TABLES);
    let mut first = Run::streaming(server, &[]);
    let _second = Run::streaming(server, &[]);
    let error = first.error();
    assert!(error.contains("database.server.id=7"), "{error}");
}

fn the_stream_continues_after_a_crash_of_the_server(server: &mut Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[]);
    server.run("INSERT INTO t VALUES (2, 2)");
    server.kill();
    server.start();
    server.run("INSERT INTO t VALUES (3, 3)");
    assert_eq!(run.sync(server), ["c t 2|2", "c t 3|3"]);
}

fn a_purged_binlog_is_a_gap(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[]);
    run.task.task.stop();
    server.purge();
    server.run("INSERT INTO t VALUES (2, 2)");
    run.restart(&[]);
    assert_eq!(run.sync(server), ["c t 2|2"], "the GTIDs show that nothing is missing");

    run.task.task.stop();
    server.run("INSERT INTO t VALUES (3, 3)");
    server.purge();
    run.restart(&[]);
    let error = run.error();
    assert!(error.contains("changes are missing") && error.contains("when_needed"), "{error}");
    run.restart(&[("snapshot.mode", "when_needed")]);
    assert_eq!(run.sync(server), ["r t 1|1", "r t 2|2", "r t 3|3"]);
}

fn a_reset_binlog_is_a_gap(server: &Server) {
    let reset = if server.is_mysql { "RESET BINARY LOGS AND GTIDS" } else { "RESET MASTER" };
    let streams = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
    let reset = || {
        // A stream notices that its client has gone at its next heartbeat.
        wait_for("the streams end", || server.sql(streams).is_empty());
        server.sql(reset);
    };
    reset();
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[]);
    run.task.task.stop();
    server.sql("DO SLEEP(1)");
    reset();
    run.restart(&[]);
    assert!(run.error().contains("ends before"));
    server.run("INSERT INTO other SELECT n, n FROM numbers WHERE n <= 2000");
    run.restart(&[]);
    let error = run.error();
    assert!(error.contains("the binlog was reset"), "{error}");
}

#[test]
fn a_server_that_keeps_changes_out_of_its_binlog_is_rejected() {
    let (primary, replica) =
        (Server::mariadb(&[]), Server::mariadb(&["--skip-log-slave-updates", "--binlog-ignore-db=d"]));
    replica.reset("DO 0");
    replica.sql(&FOLLOW_MARIADB.replace("PORT_NUMBER", &primary.port.to_string()));
    wait_for("replication runs", || replica.sql("SHOW STATUS LIKE 'Slaves_running'") == ["Slaves_running|1"]);
    let error = Run::start(&replica, &[]).error();
    assert!(error.contains("log_slave_updates") && error.contains("keeps database d out"), "{error}");
}

/// `follow` makes a replica of the server at `PORT_NUMBER`.
fn fails_over(mut primary: Server, replica: Server, follow: &str) {
    let port = replica.port.to_string();
    // The replica's positions differ from those of the primary.
    replica.sql("FLUSH BINARY LOGS");
    primary.reset(TABLES);
    let mut run = Run::streaming(&primary, &[]);
    primary.run("INSERT INTO t VALUES (2, 2)");
    assert_eq!(run.sync(&primary), ["c t 2|2"]);
    run.restart(&[("database.port", &port)]);
    assert!(run.error().contains("a replica that lags"));

    primary.run("INSERT INTO t VALUES (3, 3); CREATE DATABASE last");
    replica.sql(&follow.replace("PORT_NUMBER", &primary.port.to_string()));
    wait_for("the replica catches up", || replica.sql("SHOW DATABASES LIKE 'last'").len() == 1);
    primary.kill();
    replica.run("STOP REPLICA; INSERT INTO t VALUES (4, 4)");
    assert_eq!(run.sync(&replica), ["c t 3|3", "c t 4|4"]);
    run.restart(&[]);
    replica.run("INSERT INTO t VALUES (5, 5)");
    assert_eq!(run.sync(&replica), ["c t 5|5"]);
}

#[test]
fn mariadb_fails_over_by_gtid() {
    fails_over(Server::mariadb(&[]), Server::mariadb(&[]), FOLLOW_MARIADB);
}

#[test]
#[ignore = "MySQL starts slowly"]
fn mysql_fails_over_by_gtid() {
    let follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = PORT_NUMBER, SOURCE_USER = 'root', \
        SOURCE_AUTO_POSITION = 1; START REPLICA";
    let Some((primary, replica)) = Server::mysql(&[]).zip(Server::mysql(&[])) else { return };
    fails_over(primary, replica, follow);
}

#[test]
#[ignore = "MySQL starts slowly"]
fn without_gtids_only_the_same_server_is_followed() {
    let without = || Server::mysql(&["--gtid-mode=OFF"]);
    let Some((server, other)) = without().zip(without()) else { return };
    server.reset(TABLES);
    let mut run = Run::streaming(&server, &[]);
    run.restart(&[]);
    server.run("INSERT INTO t VALUES (2, 2)");
    assert_eq!(run.sync(&server), ["c t 2|2"]);
    assert!(run.offset()["gtids"].is_null());
    run.restart(&[("database.port", &other.port.to_string())]);
    assert!(run.error().contains("only GTIDs can carry"));
    crate::signals::an_incremental_snapshot_resumes_while_rows_change(&server);
}
