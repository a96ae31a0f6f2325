//! The trigger that publishes a new tenant's tables at commit, also for a source that reads a standby.

use crate::{
    footprint::remedy,
    json::json,
    server::{Server, programs::client, session::Session},
    world::{TakeEvents as _, is_event},
};
use levada_connector_api::{
    DiagnosticKind, SourceConnector as _, SourceRecord,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::{MirrorSource, PostgresSource};
use levada_table_sync::setup::database::{Preparation, SourceDatabase as _};
use std::{collections::BTreeSet, process::Command};

const KEYS: [(&str, &str); 3] = [("preset", "changes"), ("name", "shop"), ("database.user", "reader")];
const EXCLUSION: (&str, &str) = ("table.exclude.list", r".*\.secret.*,hidden\..*");
const FILTER: [(&str, &str); 2] =
    [("row.filter.no42.tables", r"t\d+\.bills"), ("row.filter.no42.keep", "customer <> 42")];
/// Also the schema of the functions.
const PUBLICATION: &str = "levada_changes_shop";
const NOT_CAPTURED: DiagnosticKind = DiagnosticKind::TABLE_NOT_CAPTURED;
const KEYED: &str = "(id int PRIMARY KEY, customer int)";

/// Installs the functions and the trigger for the schemas `t1`, `t2` and so on, as a configuration with `further` keys needs them.
fn prepared(server: Server, further: &[(&str, &str)]) -> Server {
    let request = Preparation {
        functions: true,
        event_trigger: true,
        schema_patterns: vec![r"t\d+".to_owned()],
        ..Preparation::default()
    };

    server.create_app_role();
    server.sql(&MirrorSource.preparation(&server.config(&[&KEYS, further].concat()), &request).unwrap().unwrap());
    server
}

/// The SQL that creates a schema, whose table has a row of customer 1 and one of customer 42.
fn sign_up(tenant: &str) -> String {
    format!("CREATE SCHEMA {tenant} CREATE TABLE bills {KEYED}; INSERT INTO {tenant}.bills VALUES (1, 1), (2, 42)")
}

/// The tables of a schema, each with what it has of `published`, `granted` and `full`.
fn states(server: &Server, schema: &str) -> String {
    server.sql(&format!(
        "SELECT string_agg(concat_ws(' ', relname, (SELECT 'published' FROM pg_publication_rel WHERE prrelid = c.oid),
             CASE WHEN has_table_privilege('reader', oid, 'SELECT') AND has_schema_privilege('reader', relnamespace, 'USAGE')
                 THEN 'granted' END, CASE relreplident WHEN 'f' THEN 'full' END), ', ' ORDER BY relname)
         FROM pg_class c WHERE relkind IN ('r', 'p') AND relnamespace = '{schema}'::regnamespace"
    ))
}

/// A prepared primary with the tenant `t0`, and its standby.
fn pair() -> (Server, Server) {
    let mut primary = prepared(Server::newer(&[]), &[]);
    primary.app(&sign_up("t0"));
    primary.sql("SELECT pg_create_physical_replication_slot('standby')");
    primary.stop();

    let mut standby = Server::copy_of(&primary);
    std::fs::write(standby.data().join("standby.signal"), "").unwrap();
    let to_primary = format!("primary_conninfo=host=127.0.0.1 port={} user=postgres", primary.port());
    standby.set(&[&to_primary, "primary_slot_name=standby", "hot_standby_feedback=on"]);
    primary.launch();
    standby.launch();
    (primary, standby)
}

/// Starts a source on the standby, and takes the rows of `t0`.
fn start(primary: &Server, standby: &Server) -> SourceRun {
    let mut run = standby.preset_source("changes", &KEYS, &Offsets::default());

    // A standby creates a slot only after such a record.
    let read = run.poll_until(|_| {
        primary.sql("SELECT pg_log_standby_snapshot()");
        standby.last_source_streams()
    });
    run.take_events(2 - read.iter().filter(|record| is_event(record)).count());
    run
}

/// The topic and the customer of the next `count` rows.
fn rows(run: &mut SourceRun, count: usize) -> BTreeSet<String> {
    let row = |record: &SourceRecord| format!("{} {}", record.topic, json(&record.value)["after"]["customer"]);
    run.take_events(count).iter().map(row).collect()
}

fn assert_nothing_was_altered(standby: &Server) {
    let log = standby.log();
    assert!(!log.contains("read-only transaction") && !log.contains("recovery is in progress"), "{log}");
}

#[levada_server_test::needs_server]
#[test]
fn concurrent_sign_ups_arrive_through_a_standby() {
    let (primary, standby) = pair();
    let mut run = start(&primary, &standby);

    // Each would wait forever if an earlier one had locked the publication.
    let tenants = ["t1", "t2", "t3", "t4"];
    let begin =
        |tenant| primary.transaction(&format!("SET ROLE app; {}; SET CONSTRAINTS ALL IMMEDIATE", sign_up(tenant)));
    let open = tenants.map(begin);
    assert_eq!(primary.sql("SELECT count(*) FROM pg_locks WHERE classid = 'pg_publication'::regclass"), "0");

    std::thread::scope(|scope| {
        for session in open {
            scope.spawn(|| session.commit());
        }
    });
    let expected = tenants.iter().flat_map(|tenant| [1, 42].map(|customer| format!("p.{tenant}.bills {customer}")));
    assert_eq!(rows(&mut run, 8), expected.collect());

    primary.app("UPDATE t3.bills SET customer = 7 WHERE id = 1");
    assert_eq!(rows(&mut run, 1), ["p.t3.bills 7".to_owned()].into());
    assert_eq!(run.context.diagnostics(), []);
    assert_nothing_was_altered(&standby);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_failed_trigger_leaves_one_remedy_for_the_primary_which_keeps_a_restriction() {
    let (primary, standby) = pair();
    let mut run = start(&primary, &standby);

    let obstacle = primary.transaction(&format!("ALTER PUBLICATION {PUBLICATION} DROP TABLE t0.bills"));
    primary.app(&format!("{}; CREATE TABLE t1.log (customer int); INSERT INTO t1.log VALUES (5)", sign_up("t1")));
    drop(obstacle);
    assert_eq!(states(&primary, "t1"), "bills, log");
    assert!(primary.log().contains("WARNING:  table t1.bills is not published"));

    let requests = ["t1.bills", "t1.log"].map(|table| remedy(&mut run, &NOT_CAPTURED, Some(table)));
    let reports = run.context.diagnostics();
    assert_eq!(reports.len(), 2, "{reports:?}");
    assert!(reports.iter().all(|one| one.remedies[0].instruction.ends_with("on the primary")), "{reports:?}");

    primary.sql(&requests.concat());
    assert_eq!(rows(&mut run, 3), ["p.t1.bills 1", "p.t1.bills 42", "p.t1.log 5"].map(str::to_owned).into());
    run.poll_until(|run| run.context.diagnostics().is_empty());

    // The snapshot of the first sign-up does not show the restriction.
    let early = primary.transaction(&format!("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; {}", sign_up("t2")));
    primary.sql(&format!(
        "ALTER PUBLICATION {PUBLICATION} SET TABLE t0.bills WHERE (id = 1), t1.bills WHERE (id = 1), t1.log"
    ));
    early.commit();
    primary.app(&sign_up("t3"));
    assert_eq!([states(&primary, "t2"), states(&primary, "t3")], ["bills", "bills"]);

    let request = remedy(&mut run, &NOT_CAPTURED, Some("t3.bills"));
    assert!(request.contains("WHERE ((id = 1))"), "{request}");
    assert_nothing_was_altered(&standby);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_trigger_publishes_what_a_transaction_leaves_and_the_source_selects() {
    let server = prepared(Server::start(), &[EXCLUSION]);

    server.app(&format!(
        "CREATE SCHEMA t1; CREATE TABLE t1.keyed {KEYED}; CREATE TABLE t1.copy AS SELECT 1 AS v; CREATE TABLE t1.secret {KEYED};
         CREATE TABLE t1.gone {KEYED}; DROP TABLE t1.gone; CREATE UNLOGGED TABLE t1.unlogged {KEYED};
         CREATE TEMPORARY TABLE scratch {KEYED}; CREATE TABLE t1.unfit {KEYED}; ALTER TABLE t1.unfit REPLICA IDENTITY NOTHING;
         CREATE TABLE t1.lines (id int REFERENCES t1.keyed DEFERRABLE INITIALLY DEFERRED);
         INSERT INTO t1.lines VALUES (1); INSERT INTO t1.keyed VALUES (1)"
    ));
    assert_eq!(
        states(&server, "t1"),
        "copy published granted full, keyed published granted, lines published granted full, secret, unfit, unlogged"
    );

    server.sql(&format!(
        "BEGIN; SET LOCAL session_replication_role = replica; CREATE SCHEMA t2;
         SAVEPOINT first; CREATE TABLE t2.undone {KEYED}; ROLLBACK TO first;
         CREATE TABLE t2.log (v int) PARTITION BY LIST (v); CREATE TABLE t2.log_1 PARTITION OF t2.log DEFAULT;
         CREATE TABLE t2.mixed {KEYED} PARTITION BY LIST (id); CREATE TABLE t2.secret PARTITION OF t2.mixed DEFAULT; COMMIT"
    ));
    assert_eq!(states(&server, "t2"), "log published granted, log_1 granted full, mixed, secret");

    // Neither a schema's new name nor a table's ends an exclusion.
    server.app(&format!("{}; {}; ALTER TABLE t1.secret RENAME TO open", sign_up("staging"), sign_up("hidden")));
    server.app("ALTER SCHEMA staging RENAME TO t3; ALTER SCHEMA hidden RENAME TO t4; ALTER SCHEMA t1 RENAME TO t5");
    assert_eq!([states(&server, "t3"), states(&server, "t4")], ["bills published granted", "bills"]);
    assert!(states(&server, "t5").contains(" open,"));

    // A restore has a transaction for each statement, and adds the keys last.
    for statement in [
        "CREATE SCHEMA t6 CREATE TABLE chosen (id int) CREATE TABLE late (id int)",
        "ALTER TABLE t6.chosen REPLICA IDENTITY FULL",
        "ALTER TABLE t6.chosen ADD PRIMARY KEY (id); ALTER TABLE t6.late ADD PRIMARY KEY (id)",
    ] {
        server.app(statement);
    }
    assert_eq!(states(&server, "t6"), "chosen published granted full, late published granted");

    let serializable =
        |tenant| server.transaction(&format!("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; {}", sign_up(tenant)));
    for session in ["t7", "t8"].map(serializable) {
        session.commit();
    }
    assert_eq!([states(&server, "t7"), states(&server, "t8")], ["bills published granted"; 2]);

    server.sql(&format!("DROP TABLE {PUBLICATION}.publishing_queue"));
    server.app(&sign_up("t9"));
    assert_eq!(states(&server, "t9"), "bills");
}

#[levada_server_test::needs_server]
#[test]
fn the_trigger_keeps_the_identity_that_a_filter_needs_while_updates_succeed() {
    let server = prepared(Server::newer(&[]), &FILTER);

    server.app(&format!(
        "{}; CREATE TABLE t1.other {KEYED}; CREATE SCHEMA t2 CREATE TABLE bills (id int, customer int, PRIMARY KEY (id, customer));
         CREATE SCHEMA t3; CREATE TABLE t3.bills {KEYED} PARTITION BY LIST (id)",
        sign_up("t1")
    ));
    server.app("CREATE TABLE t3.part PARTITION OF t3.bills DEFAULT; INSERT INTO t3.bills VALUES (1, 1)");
    assert_eq!(states(&server, "t1"), "bills published granted full, other published granted");
    assert_eq!(states(&server, "t2"), "bills published granted");
    assert_eq!(states(&server, "t3"), "bills published granted full, part granted full");

    server.app("ALTER TABLE t2.bills DROP CONSTRAINT bills_pkey; ALTER TABLE t2.bills ADD PRIMARY KEY (id)");
    assert_eq!(states(&server, "t2"), "bills published granted full");

    for table in ["t1.bills", "t3.bills"] {
        server.app(&format!(
            "ALTER TABLE {table} ADD twice int GENERATED ALWAYS AS (id * 2); UPDATE {table} SET id = id"
        ));
    }
    assert_eq!(states(&server, "t1"), "bills published granted, other published granted");
    assert_eq!(states(&server, "t3"), "bills published granted, part granted");

    let raise = |table: &str| {
        let call = format!("SET SESSION AUTHORIZATION reader; SELECT {PUBLICATION}.set_full_identity('{table}')");
        Session::open(server.port(), "d").unwrap().run(&call)
    };
    assert!(raise("t1.bills").unwrap_err().contains("would fail"));
    server.app("ALTER TABLE t1.bills DROP twice; ALTER TABLE t1.bills RENAME TO invoices");
    raise("t1.invoices").unwrap();
}

#[levada_server_test::needs_server]
#[test]
#[ignore = "starts further servers or programs"]
fn the_application_can_dump_its_database_and_the_restored_trigger_works() {
    let server = prepared(Server::with(&["max_prepared_transactions=1"]), &[]);
    server.sql(&format!("BEGIN; SET LOCAL ROLE app; {}; PREPARE TRANSACTION 'sign-up'", sign_up("t1")));
    server.sql("COMMIT PREPARED 'sign-up'");
    assert_eq!(states(&server, "t1"), "bills published granted");

    let dump = tempfile::NamedTempFile::new().unwrap();
    let run = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(client(program));
        command.args(["-h", "127.0.0.1", "-p", &server.port().to_string()]).args(arguments).arg(dump.path());
        assert!(command.status().unwrap().success(), "{program}");
    };
    run("pg_dump", &["-U", "app", "-d", "d", "--format=custom", "--file"]);
    run("pg_restore", &["-U", "postgres", "-d", "d", "--clean", "--exit-on-error"]);

    server.app(&sign_up("t2"));
    assert_eq!([states(&server, "t1"), states(&server, "t2")], ["bills published granted"; 2]);
}

#[levada_server_test::needs_server]
#[test]
#[ignore = "starts further servers or programs"]
fn a_source_without_a_preset_starts_on_a_standby_that_lacks_a_table() {
    let (primary, standby) = pair();
    primary.app(&format!("CREATE TABLE outside {KEYED}"));
    standby.wait_for("SELECT FROM pg_class WHERE relname = 'outside'");

    let keys =
        [("database.user", "reader"), ("publication.name", PUBLICATION), ("publication.autocreate.mode", "filtered")];
    let errors = standby.validate(&keys);
    assert_eq!(errors.len(), 1, "{errors:?}");
    primary.sql(errors[0].1.split_once("on the primary: ").unwrap().1);
    assert_eq!(states(&primary, "public"), "outside published granted");

    primary.app(&format!("CREATE TABLE later {KEYED}; GRANT SELECT ON later TO reader"));
    standby.wait_for("SELECT FROM pg_class WHERE relname = 'later'");
    let mut run =
        SourceRun::start_task(PostgresSource::default().task(), standby.config(&keys), &Offsets::default()).unwrap();
    run.poll_until(|_| {
        primary.sql("SELECT pg_log_standby_snapshot()");
        standby.streams() == 1
    });

    primary.sql(&remedy(&mut run, &NOT_CAPTURED, Some("public.later")));
    run.poll_until(|run| run.context.diagnostics().iter().all(|one| one.kind != NOT_CAPTURED));
    assert_nothing_was_altered(&standby);
    run.stop();
}
