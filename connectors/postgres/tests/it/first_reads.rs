//! A read misses no row, although its table is rewritten, or a writer is older than the table's publication.

use crate::{
    json::json,
    server::{Server, until},
};
use levada_connector_api::{SourceConnector as _, SourceRecord, testkit::Offsets};
use levada_connector_postgres::PostgresSource;
use std::{collections::BTreeSet, thread};

const IS_WAITING: &str = "SELECT FROM pg_locks WHERE NOT granted";

/// The ids in the events of a table with this operation, in order.
fn ids(records: &[SourceRecord], table: &str, operation: &str) -> Vec<i64> {
    let events = records.iter().map(|record| json(&record.value));
    let own = events.filter(|event| event["source"]["table"] == table && event["op"] == operation);

    let mut ids: Vec<_> = own.map(|event| event["after"]["id"].as_i64().unwrap()).collect();
    ids.sort_unstable();
    ids
}

#[levada_server_test::needs_server]
#[test]
fn a_snapshot_reads_rewritten_tables_in_a_newer_transaction() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE a_first (id int PRIMARY KEY); CREATE TABLE a_gate (id int PRIMARY KEY); INSERT INTO a_gate VALUES (1);
         CREATE TABLE divided (id int PRIMARY KEY, n int, pad char(1500)) WITH (fillfactor = 10);
         INSERT INTO divided SELECT generate_series(1, 200), 0, '';
         CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT;
         CREATE TABLE small (id int PRIMARY KEY, n int); CREATE TABLE swapped (id int PRIMARY KEY);
         CREATE TABLE untouched (id int PRIMARY KEY);
         INSERT INTO parted VALUES (1); INSERT INTO small VALUES (1); INSERT INTO swapped VALUES (1);
         INSERT INTO untouched VALUES (1); CREATE TABLE vacuumed (id int); INSERT INTO vacuumed VALUES (1); ANALYZE",
    );
    let mut gate = server.transaction("COMMIT; SELECT pg_advisory_lock(1)");
    let keys = [
        ("snapshot.max.threads", "1"),
        ("publish.via.partition.root", "true"),
        ("snapshot.select.statement.overrides", "public.a_gate"),
        (
            "snapshot.select.statement.overrides.public.a_gate",
            "SELECT * FROM a_gate WHERE pg_advisory_xact_lock_shared(1)::text = ''",
        ),
    ];
    let mut run = server.source(&keys, &Offsets::default());
    let mut records = run.poll_until(|_| !server.sql("SELECT 1 FROM pg_locks WHERE NOT granted").is_empty());

    // With thousands of tables, the locks of their indexes would fill the server's lock table.
    let locked =
        "SELECT string_agg(relname, ' ') FROM pg_locks JOIN pg_class c ON c.oid = relation WHERE relname ~ '^a_first'";
    assert_eq!(server.sql(locked), "a_first");

    let has_repack = server.sql("SELECT current_setting('server_version_num')::int >= 190000") == "t";
    for table in ["divided", "small"] {
        let widening = format!("ALTER TABLE {table} ALTER n TYPE bigint");
        server.sql(&if has_repack { format!("REPACK (CONCURRENTLY) {table}") } else { widening });
    }
    server.sql(
        "TRUNCATE part; INSERT INTO parted VALUES (1); INSERT INTO untouched VALUES (2);
         CREATE TABLE new (LIKE swapped INCLUDING ALL); INSERT INTO new TABLE swapped;
         DROP TABLE swapped; ALTER TABLE new RENAME TO swapped",
    );
    server.sql("INSERT INTO vacuumed VALUES (2)");
    server.sql("VACUUM FULL vacuumed");
    gate.run("SELECT pg_advisory_unlock(1)").unwrap();

    until("the stream follows the snapshot", || {
        records.extend(run.poll().unwrap());
        !ids(&records, "untouched", "c").is_empty()
    });
    assert_eq!(ids(&records, "divided", "r"), (1..=200).collect::<Vec<_>>());
    for table in ["a_gate", "parted", "small", "swapped", "untouched", "vacuumed"] {
        assert_eq!(ids(&records, table, "r"), [1], "{table}");
    }

    let marked = |mark: &str| records.iter().filter(|record| json(&record.value)["source"]["snapshot"] == mark).count();
    assert_eq!((marked("first"), marked("last")), (1, 1));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_verification_that_waits_for_a_rewrite_sees_the_rows() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut verifier = PostgresSource::default().verifier(&server.config(&[])).unwrap().unwrap();
    verifier.tables().unwrap();

    let during_rewrite = |read: &mut dyn FnMut()| {
        let rewrite = server.transaction("TRUNCATE t; INSERT INTO t VALUES (1)");
        thread::scope(|scope| {
            scope.spawn(|| {
                server.wait_for(IS_WAITING);
                rewrite.commit();
            });
            read();
        });
    };

    let mut events = Vec::new();
    during_rewrite(&mut || {
        let mut keep = |event, _| {
            events.push(event);
            Ok(())
        };
        verifier.scan("public.t", 100, &mut keep).unwrap();
    });
    during_rewrite(&mut || events.extend(verifier.reread("public.t", &[vec!["1".to_owned()]]).unwrap().concat()));
    assert_eq!(ids(&events, "t", "r"), [1, 1]);
}

#[levada_server_test::needs_server]
#[test]
fn a_poll_that_waits_for_a_rewrite_sees_the_rows() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT");

    for isolation in ["READ_COMMITTED", "REPEATABLE_READ"] {
        let keys = [
            ("mode", "bulk"),
            ("table.whitelist", "t"),
            ("table.types", "PARTITIONED TABLE"),
            ("poll.interval.ms", "3600000"),
            ("transaction.isolation.mode", isolation),
        ];
        let mut run = server.query(&keys, &Offsets::default());

        // The task begins to read with its first poll.
        let rewrite = server.transaction("TRUNCATE part; INSERT INTO t VALUES (1)");
        run.poll_until(|_| !server.sql("SELECT 1 FROM pg_locks WHERE NOT granted").is_empty());

        rewrite.commit();
        assert_eq!(json(&run.take(1).unwrap()[0].value)["id"], 1, "{isolation}");
        run.stop();
    }
}

/// Whether the source has found open writers, and has listed them again. The server must log its statements.
fn waits_for_writers(server: &Server) -> bool {
    server.log().matches("AS has_prepared").count() > 1
}

#[levada_server_test::needs_server]
#[test]
fn an_incremental_snapshot_begins_after_the_open_writers_of_its_table() {
    let server = Server::with(&["log_statement=all"]);
    server.sql("CREATE TABLE first (id int PRIMARY KEY); INSERT INTO first VALUES (1); CREATE TABLE later (LIKE first INCLUDING ALL)");
    let offsets = Offsets::default();
    let start = |tables| {
        let keys = [
            ("publication.autocreate.mode", "filtered"),
            ("snapshot.new.tables", "incremental"),
            ("table.include.list", tables),
        ];
        server.source(&keys, &offsets)
    };

    let mut run = start("public.first");
    run.take(1).unwrap();
    server.sql("INSERT INTO first VALUES (2); INSERT INTO later VALUES (1)");
    run.take(1).unwrap();
    run.commit().unwrap();
    run.stop();

    let writer = server.transaction("INSERT INTO later VALUES (2)");
    let mut run = start("public.first,public.later");
    let mut records = Vec::new();
    until("the table waits, or is read", || {
        records.extend(run.poll().unwrap());
        waits_for_writers(&server) || !records.is_empty()
    });
    assert!(records.is_empty());

    writer.commit();
    let ids: BTreeSet<_> =
        run.take(2).unwrap().iter().map(|record| json(&record.key)["id"].as_i64().unwrap()).collect();
    assert_eq!(ids, BTreeSet::from([1, 2]));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_standby_reads_a_new_member_after_its_open_writers() {
    let mut primary = Server::newer(&[]);
    primary.create_app_role();
    primary.app(
        "CREATE TABLE first (id int PRIMARY KEY); INSERT INTO first VALUES (1); CREATE PUBLICATION shop FOR TABLE first;
         CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)",
    );
    primary.stop();

    let mut standby = Server::copy_of(&primary);
    std::fs::write(standby.data().join("standby.signal"), "").unwrap();
    let to_primary = format!("primary_conninfo=host=127.0.0.1 port={} user=postgres", primary.port());
    standby.set(&[&to_primary, "hot_standby_feedback=on", "log_statement=all"]);
    primary.launch();
    standby.launch();

    let keys = [("publication.name", "shop"), ("publication.autocreate.mode", "disabled")];
    let mut run = standby.preset_source("changes", &keys, &Offsets::default());
    let mut records = Vec::new();
    let mut poll_until = |what: &str, is_done: &dyn Fn(&[SourceRecord]) -> bool| {
        until(what, || {
            primary.sql("SELECT pg_log_standby_snapshot()");
            records.extend(run.poll().unwrap());
            run.commit().unwrap();
            is_done(&records)
        });
    };
    poll_until("the first table is read", &|records| !ids(records, "first", "r").is_empty());

    // The writer gets its id after the statement that publishes, so it is beyond the xmax of the standby's snapshots.
    let publishing = primary.transaction("ALTER PUBLICATION shop ADD TABLE later");
    let writer = primary.transaction("INSERT INTO later VALUES (2)");
    publishing.commit();
    poll_until("the table waits, or is read", &|records| {
        waits_for_writers(&standby) || !ids(records, "later", "r").is_empty()
    });

    writer.commit();
    primary.sql("INSERT INTO later VALUES (3)");
    let later = |records: &[SourceRecord]| -> BTreeSet<_> {
        ["r", "c"].into_iter().flat_map(|operation| ids(records, "later", operation)).collect()
    };
    poll_until("the table is read", &|records| later(records).is_superset(&BTreeSet::from([1, 3])));
    assert_eq!(later(&records), BTreeSet::from([1, 2, 3]));
    run.stop();
}
