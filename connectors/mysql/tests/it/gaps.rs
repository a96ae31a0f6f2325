//! Missing changes are never silent.

use crate::{
    run::{Run, on_both_servers},
    server::{Server, wait_for},
};

on_both_servers!(
    changes_without_full_rows_are_rejected,
    a_statement_that_may_have_run_a_trigger_is_reported,
    an_incident_is_rejected,
    wrong_settings_are_named,
    a_second_reader_with_the_same_id_is_named,
    the_stream_continues_after_a_crash_of_the_server,
    a_read_that_reaches_another_server_is_retried,
    a_purged_binlog_is_a_gap,
    a_lost_transaction_that_was_partly_sent_is_a_gap,
    a_reset_binlog_is_a_gap,
);

const TABLES: &str =
    "CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE TABLE other LIKE t; INSERT INTO t VALUES (1, 1)";
pub(crate) const FOLLOW_MARIADB: &str = "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = PORT_NUMBER, MASTER_USER = 'root', \
    MASTER_USE_GTID = slave_pos; START REPLICA";
const ONLY_T: (&str, &str) = ("table.exclude.list", "d.other");

fn a_read_that_reaches_another_server_is_retried(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[ONLY_T]);
    // The new task has no session for reads yet.
    run.restart(&[]);
    run.sync(server);
    server.sql("SET GLOBAL server_id = 1");
    run.signal("execute-snapshot", serde_json::json!({"data-collections": ["d.t"], "type": "blocking"}));
    let error = run.error();
    assert!(error.contains("must name one server at a time"), "{error}");
    server.sql(&format!("SET GLOBAL server_id = {}", server.port));
    assert_eq!(run.sync(server), ["r t 1|1"]);
}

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

fn a_statement_that_may_have_run_a_trigger_is_reported(server: &Server) {
    server.reset(&format!("{TABLES}; CREATE TRIGGER count AFTER INSERT ON other FOR EACH ROW UPDATE t SET n = n + 1"));
    let mut run = Run::streaming(server, &[ONLY_T]);
    server.run("SET binlog_format = STATEMENT; DELETE FROM mysql.time_zone_name");
    server.run("INSERT INTO other VALUES (1, 1)");
    assert_eq!(run.sync(server), ["u t 1|2"]);
    assert!(!run.has_reported("t", "indirect"));
    server.run("SET binlog_format = STATEMENT; INSERT INTO other VALUES (2, 2)");
    assert_eq!(run.sync(server), [""; 0]);
    assert!(run.has_reported("t", "indirect") && run.has_problem("through a trigger"));
    // The next report has to wait, and is not lost in a restart.
    server.run("SET binlog_format = STATEMENT; INSERT INTO other VALUES (3, 3)");
    run.sync(server);
    run.restart(&[]);
    run.until("the second report", |run| run.has_problem("through a trigger"));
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

fn a_lost_transaction_that_was_partly_sent_is_a_gap(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &[]);
    run.task.task.stop();

    // The offset is that of a transaction at the end of the file, which the server no longer has after its next start.
    let mut offset = run.offset();
    offset["event"] = 3.into();
    run.offsets.set(serde_json::json!({"server": "p"}).as_object().unwrap(), offset.as_object().unwrap().clone());
    server.sql("FLUSH BINARY LOGS");
    server.run("INSERT INTO t VALUES (2, 2)");

    run.restart(&[]);
    let error = run.error();
    assert!(error.contains("which was partly sent") && error.contains("when_needed"), "{error}");

    run.restart(&[("snapshot.mode", "when_needed")]);
    assert_eq!(run.sync(server), ["r t 1|1", "r t 2|2"]);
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
    let mut unaware = Run::streaming(server, &[]);
    unaware.task.task.stop();
    server.sql("DO SLEEP(1)");
    reset();
    run.restart(&[]);
    assert!(run.error().contains("ends before"));
    server.run("INSERT INTO other SELECT n, n FROM numbers WHERE n <= 2000");
    run.restart(&[]);
    let error = run.error();
    assert!(error.contains("has grown past it since"), "{error}");
    run.task.task.stop();

    // This source has never seen the short binlog.
    unaware.restart(&[]);
    let error = unaware.error();
    assert!(error.contains("the binlog was reset"), "{error}");
}

#[levada_server_test::needs_server]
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

#[levada_server_test::needs_server]
#[test]
fn mariadbs_binary_types_outlast_their_columns() {
    let server = Server::mariadb(&[]);
    server.reset("CREATE TABLE t (id INT PRIMARY KEY, u UUID, a INET4, b INET6, c BINARY(4)); CREATE TABLE late (id INT PRIMARY KEY)");
    let mut run = Run::streaming(&server, &[]);
    run.task.task.stop();
    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    server.run(&format!(
        "INSERT INTO t VALUES (1, '{uuid}', '10.0.0.1', '::1', 'abcd'); ALTER TABLE t RENAME COLUMN u TO v, DROP a, DROP c;
         INSERT INTO t VALUES (2, '{uuid}', '::2'); ALTER TABLE t DROP b, ADD b UUID; DROP TABLE t;
         ALTER TABLE late ADD a INET4; INSERT INTO late VALUES (1, '10.0.0.1'); ALTER TABLE late DROP a"
    ));
    run.restart(&[]);
    let (first, second) = (format!("c t 1|{uuid}|10.0.0.1|::1|[97,98,99,100]"), format!("c t 2|{uuid}|::2"));
    assert_eq!(run.sync(&server), [&first, &second, "c late 1|[10,0,0,1]"]);
    assert!(run.has_reported("late", "skipped") && run.has_warned("column a of table d.late"));
    assert!(!run.has_warned("of table d.t is sent as bytes"));
}

#[levada_server_test::needs_server]
#[test]
fn a_failover_repeats_only_an_interrupted_transaction() {
    const MANY: &str = "INSERT INTO keyless SELECT n FROM numbers WHERE n <= 500";
    let (primary, replica) = (Server::mariadb(&[]), Server::mariadb(&[]));
    let catch_up = |database: &str| {
        primary.sql(&format!("CREATE DATABASE {database}"));
        wait_for("the replica catches up", || replica.sql(&format!("SHOW DATABASES LIKE '{database}'")).len() == 1);
    };
    let count = |events: &[String], event: &str| events.iter().filter(|it| *it == event).count();
    primary.reset(&format!("{TABLES}; CREATE TABLE keyless (n INT); CREATE TABLE quiet (n INT)"));
    replica.sql(&FOLLOW_MARIADB.replace("PORT_NUMBER", &primary.port.to_string()));
    let mut run = Run::streaming(&primary, &[("max.batch.size", "10")]);
    catch_up("first");

    // The replica logs its own transaction before those of domain 1, which were emitted from the primary.
    replica.run(&format!("STOP REPLICA; SET gtid_domain_id = 2; {MANY}"));
    primary.run("SET gtid_domain_id = 1; INSERT INTO quiet VALUES (1); INSERT INTO quiet VALUES (2)");
    assert_eq!(run.sync(&primary), ["c quiet 1", "c quiet 2"]);
    primary.run(&MANY.replace("SELECT n", "SELECT -n"));
    run.until("a part of the transaction", |run| run.offset()["event"].is_number());
    replica.sql("START REPLICA");
    catch_up("second");
    replica.sql("STOP REPLICA");

    let before = run.records.len();
    run.restart(&[("database.port", &replica.port.to_string())]);
    run.until("the replica's own rows", |run| run.records.len() > before);
    assert!(run.has_problem("are sent again"));
    // This task resumes by file and position, so the server skips nothing.
    run.restart(&[]);
    let events = run.sync(&replica);
    assert_eq!(["c quiet 1", "c quiet 2", "c keyless 1"].map(|it| count(&events, it)), [0, 0, 1]);
    assert!(events.len() > 1000 && run.has_reported("keyless", "repeated") && !run.has_reported("quiet", "repeated"));

    // Later, a sequence number that goes back is a new transaction.
    replica.run(&format!(
        "SET gtid_domain_id = 1, server_id = {}, gtid_seq_no = 1; INSERT INTO quiet VALUES (3)",
        primary.port
    ));
    assert_eq!(run.sync(&replica), ["c quiet 3"]);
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
#[ignore = "MySQL starts slowly"]
fn a_new_primary_that_lacks_emitted_transactions_is_a_gap() {
    let (old, new) = (Server::mysql(&[]), Server::mysql(&["--read-only"]));
    old.reset(TABLES);
    new.reset(TABLES);
    let mut run = Run::streaming(&old, &[]);
    run.restart(&[("database.port", &new.port.to_string())]);
    assert!(run.error().contains("a replica that lags"));
    new.sql("SET GLOBAL read_only = OFF");
    assert!(run.error().contains("a failover has lost transactions"));
    run.restart(&[("snapshot.mode", "when_needed")]);
    run.until("the gap is stored", |run| run.has_reported("t", "gap"));
}

#[levada_server_test::needs_server]
#[test]
fn mariadb_fails_over_by_gtid() {
    fails_over(Server::mariadb(&[]), Server::mariadb(&[]), FOLLOW_MARIADB);
}

#[test]
#[ignore = "MySQL starts slowly"]
fn mysql_fails_over_by_gtid() {
    let follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = PORT_NUMBER, SOURCE_USER = 'root', \
        SOURCE_AUTO_POSITION = 1; START REPLICA";
    let (primary, replica) = (Server::mysql(&[]), Server::mysql(&[]));
    fails_over(primary, replica, follow);
}

#[test]
#[ignore = "MySQL starts slowly"]
fn without_gtids_only_the_same_server_is_followed() {
    let without = || Server::mysql(&["--gtid-mode=OFF"]);
    let (server, other) = (without(), without());
    server.reset(TABLES);
    let mut run = Run::streaming(&server, &[]);
    run.restart(&[]);
    server.run("INSERT INTO t VALUES (2, 2)");
    assert_eq!(run.sync(&server), ["c t 2|2"]);
    assert!(run.offset()["gtids"].is_null());
    run.restart(&[("database.port", &other.port.to_string())]);
    assert!(run.error().contains("only GTIDs can carry"));
    crate::signals::an_incremental_snapshot_resumes_while_rows_change(&server);
    crate::preset::commit_times_never_go_back(&server);
}
