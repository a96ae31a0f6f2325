//! The source does not disturb the application (invariant 14).

use crate::{
    gaps::FOLLOW_MARIADB,
    run::{Run, short},
    server::{Server, wait_for},
};
use serde_json::json;

#[test]
fn reads_write_nothing_to_a_strict_read_only_replica() {
    let (primary, replica) = (Server::mariadb(&[]), Server::mariadb(&["--gtid-strict-mode", "--read-only"]));
    primary.reset("CREATE TABLE a (id INT PRIMARY KEY) ENGINE = MyISAM SELECT 1 AS id; CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 AS id");
    replica.sql(&FOLLOW_MARIADB.replace("PORT_NUMBER", &primary.port.to_string()));
    let state = |server: &Server| server.sql("SELECT @@gtid_binlog_state");
    for keys in [&[][..], &[("preset", "changes")], &[("preset", "mirror")]] {
        wait_for("the replica catches up", || state(&replica) == state(&primary));
        let mut run = Run::start(&replica, keys);
        let reads = |run: &Run| run.records.iter().filter(|record| short(record) == "r t 1").count();
        run.until("the first read", |run| reads(run) == 1);
        for (kind, count) in [("incremental", 2), ("blocking", 3)] {
            run.signal("execute-snapshot", json!({"data-collections": ["d.a", "d.t"], "type": kind}));
            run.until(kind, |run| reads(run) == count);
        }
        run.sync(&primary);
        assert_eq!(state(&replica), state(&primary));
    }
}

#[test]
#[ignore = "MySQL starts slowly"]
fn the_presets_lock_only_tables_and_release_them() {
    let server = Server::mysql(&["--sync-binlog=1", "--binlog-group-commit-sync-delay=50000"]);
    server.reset(
        "CREATE TABLE keyless (n INT); INSERT INTO keyless VALUES (1); CREATE DATABASE e; CREATE TABLE e.busy (n INT)",
    );
    let count = |statement: &str| server.sql(&format!("SHOW GLOBAL STATUS LIKE 'Com_{statement}'"));
    let flushes = count("flush");
    crate::run::while_writing(
        &server,
        |step| format!("INSERT INTO e.busy VALUES ({step})"),
        || {
            for preset in ["mirror", "changes"] {
                // A view needs a lock only if it begins during a commit.
                let before = count("lock_tables");
                wait_for("a read takes a lock", || {
                    let mut run = Run::start(&server, &[("preset", preset), ("database.user", "root")]);
                    run.until("the read", |run| run.has_sent("r keyless 1"));
                    server.run("SET lock_wait_timeout = 1; INSERT INTO keyless VALUES (2)");
                    count("lock_tables") != before
                });
            }
        },
    );
    assert_eq!(count("flush"), flushes);
}
