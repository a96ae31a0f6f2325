//! Nothing widens a publication that an administrator has restricted by a row filter, a column list or `EXCEPT`.

use crate::{
    footprint::remedy,
    json::json,
    server::{Server, session::Session},
    world::{TakeEvents as _, is_event},
};
use levada_connector_api::{
    Diagnostic, DiagnosticKind, SourceConnector as _, SourceRecord,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::{MirrorSource, PostgresSource};
use levada_table_sync::setup::database::{Preparation, SourceDatabase as _};

const KEYS: [(&str, &str); 3] = [("preset", "changes"), ("name", "shop"), ("database.user", "reader")];
/// Also the schema of the functions.
const PUBLICATION: &str = "levada_changes_shop";
const NOT_CAPTURED: DiagnosticKind = DiagnosticKind::TABLE_NOT_CAPTURED;

/// Creates a schema whose table has a row of customer 1, and one of customer 42.
fn sign_up(server: &Server, tenant: &str) {
    server.app(&format!(
        "CREATE SCHEMA {tenant}; CREATE TABLE {tenant}.bills (id int PRIMARY KEY, customer int);
         INSERT INTO {tenant}.bills VALUES (1, 1), (2, 42)"
    ));
}

/// A server with the tenant `t1`.
fn shop(server: Server) -> Server {
    server.create_app_role();
    sign_up(&server, "t1");
    server
}

fn prepare(server: &Server, request: &Preparation) {
    server.sql(&MirrorSource.preparation(&server.config(&KEYS), request).unwrap().unwrap());
}

fn for_tenants() -> Preparation {
    Preparation { functions: true, schema_patterns: vec![r"t\d+".to_owned()], ..Preparation::default() }
}

fn alter(server: &Server, action: &str) {
    server.sql(&format!("ALTER PUBLICATION {PUBLICATION} {action}"));
}

/// Each published table with its row filter.
fn entries(server: &Server) -> String {
    server.sql(
        "SELECT string_agg(concat(schemaname, '.', tablename, rowfilter), ', ' ORDER BY schemaname, tablename)
         FROM pg_publication_tables",
    )
}

fn comment(server: &Server) -> String {
    server.sql("SELECT obj_description(oid, 'pg_publication') FROM pg_publication")
}

/// The topic and the customer of each row.
fn rows(records: &[SourceRecord]) -> Vec<String> {
    let row = |record: &SourceRecord| format!("{} {}", record.topic, json(&record.value)["after"]["customer"]);
    records.iter().filter(|record| is_event(record)).map(row).collect()
}

/// Waits for the report that a table waits for an administrator.
fn waiting(run: &mut SourceRun, table: &str) -> Diagnostic {
    let is_waiting =
        |one: &Diagnostic| one.table.as_deref() == Some(table) && one.message.contains("restricted publication");
    run.poll_until(|run| run.context.diagnostics().iter().any(is_waiting));
    run.context.diagnostics().into_iter().find(is_waiting).unwrap()
}

#[levada_server_test::needs_server]
#[test]
fn a_new_tenant_waits_for_the_filter_and_a_table_that_has_left_stays_out() {
    let server = shop(Server::start());
    prepare(&server, &for_tenants());
    alter(&server, "ADD TABLE t1.bills WHERE (customer <> 42)");

    // The filter reads a column outside the key.
    let mut run = server.preset_source("changes", &KEYS, &Offsets::default());
    assert_eq!(rows(&run.take_events(1)), ["p.t1.bills 1"]);
    server.app("UPDATE t1.bills SET customer = customer");
    assert_eq!(rows(&run.take_events(1)), ["p.t1.bills 1"]);

    sign_up(&server, "t2");
    let request = remedy(&mut run, &NOT_CAPTURED, Some("t2.bills"));
    let oid = server.sql("SELECT 't2.bills'::regclass::oid");
    let call = format!("SET SESSION AUTHORIZATION reader; SELECT {PUBLICATION}.add_table({oid})");
    let error = Session::open(server.port(), "d").unwrap().run(&call).unwrap_err();
    assert!(error.contains("is restricted"), "{error}");

    server.sql(&format!("{request} UPDATE t2.bills SET id = id WHERE false"));
    assert_eq!(entries(&server), "t1.bills(customer <> 42), t2.bills(customer <> 42)");
    assert_eq!(rows(&run.take_events(1)), ["p.t2.bills 1"]);

    // No identity fits this list, and the last restriction disappears with the table's entry.
    alter(&server, "SET TABLE t1.bills (customer)");
    assert_eq!(waiting(&mut run, "t1.bills").remedies, []);
    assert_eq!(entries(&server), "");
    server.app("UPDATE t1.bills SET customer = customer");

    server.sql(&format!("COMMENT ON PUBLICATION {PUBLICATION} IS NULL"));
    run.poll_until(|_| entries(&server) == "t1.bills, t2.bills");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_offsets_remember_a_restriction_that_old_functions_cannot_mark() {
    let server = shop(Server::start());
    prepare(&server, &for_tenants());
    server.sql(&format!("DROP FUNCTION {PUBLICATION}.mark_restricted"));
    alter(&server, "ADD TABLE t1.bills WHERE (id <> 2)");

    let offsets = Offsets::default();
    let mut run = server.preset_source("changes", &KEYS, &offsets);
    assert_eq!(rows(&run.take_events(1)), ["p.t1.bills 1"]);
    run.commit().unwrap();
    run.stop();

    server.app("DROP SCHEMA t1 CASCADE");
    sign_up(&server, "t1");
    let mut run = server.preset_source("changes", &KEYS, &offsets);
    assert_eq!(waiting(&mut run, "t1.bills").remedies, []);
    assert_eq!(entries(&server), "");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_plain_source_reads_no_waiting_table_and_does_not_replace_its_dropped_publication() {
    let server = shop(Server::start());
    sign_up(&server, "t2");
    server.sql(
        "CREATE TABLE t2.child () INHERITS (t1.bills); INSERT INTO t2.child VALUES (3, 3);
         CREATE PUBLICATION dbz_publication FOR TABLE ONLY t1.bills WHERE (customer <> 42);
         COMMENT ON PUBLICATION dbz_publication IS 'Ask Ann.'",
    );

    let keys =
        [("publication.autocreate.mode", "filtered"), ("snapshot.mode", "when_needed"), ("database.user", "postgres")];
    let offsets = Offsets::default();
    let mut run = server.source(&keys, &offsets);
    assert_eq!(rows(&run.take_events(1)), ["p.t1.bills 1"]);
    assert_eq!(rows(&run.poll_until(|_| server.last_source_streams())), [""; 0]);
    assert!(remedy(&mut run, &NOT_CAPTURED, Some("t2.bills")).contains("(customer <> 42)"));
    run.commit().unwrap();
    run.stop();

    server.app("UPDATE t1.bills SET customer = customer");
    assert!(comment(&server).starts_with("Ask Ann.\nThis publication is restricted"), "{}", comment(&server));

    server.sql("DROP PUBLICATION dbz_publication");
    let mut run = server.source(&keys, &offsets);
    let error = run.take_error();
    assert!(error.message.contains("last one was restricted"), "{error}");
    assert!(!error.message.contains("CREATE PUBLICATION"), "{error}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn neither_an_edit_nor_the_script_nor_a_removal_loses_a_restriction() {
    let server = shop(Server::start());
    server.sql("CREATE TABLE kept (id int PRIMARY KEY, customer int); INSERT INTO kept VALUES (1, 1)");
    prepare(&server, &Preparation { event_trigger: true, ..Preparation::default() });
    alter(&server, "SET TABLE kept, t1.bills WHERE (id <> 2)");
    assert!(comment(&server).ends_with(r#""t1", "bills"]"#), "the trigger records it");

    sign_up(&server, "t2");
    prepare(&server, &Preparation::default());
    assert_eq!(server.sql("SELECT has_table_privilege('reader', 't2.bills', 'SELECT')"), "f");

    let keys =
        [("preset", "changes"), ("name", "shop"), ("database.user", "postgres"), ("schema.include.list", "public")];
    let mut run = server.preset_source("changes", &keys, &Offsets::default());
    assert_eq!(rows(&run.take_events(1)), ["p.public.kept 1"]);
    run.stop();

    let mut config = PostgresSource::default().preset_defaults(&server.config(&keys));
    config.extend(server.config(&keys));
    let slot = MirrorSource.slot().unwrap();
    let remaining = slot.release(&config, &slot.objects(None, &config, &[])).unwrap();

    assert!(remaining[0].report.message.contains("has restricted it"), "{remaining:?}");
    assert_eq!(entries(&server), "public.kept, t1.bills(id <> 2)");
}

#[levada_server_test::needs_server]
#[test]
fn an_excepted_table_is_neither_read_nor_altered() {
    let server = shop(Server::of_version(19, &[]));
    server.app(
        "CREATE TABLE secrets (customer int) PARTITION BY LIST (customer); CREATE TABLE part PARTITION OF secrets DEFAULT;
         INSERT INTO secrets VALUES (42)",
    );
    server.sql(&format!("CREATE PUBLICATION {PUBLICATION} FOR ALL TABLES EXCEPT (TABLE secrets)"));
    prepare(&server, &Preparation { event_trigger: true, ..Preparation::default() });
    server.app("ALTER TABLE part SET (fillfactor = 50)");

    let mut run = server.preset_source("changes", &KEYS, &Offsets::default());
    assert_eq!(rows(&run.take_events(2)), ["p.t1.bills 1", "p.t1.bills 42"]);
    run.commit().unwrap();
    assert_eq!(run.context.diagnostics(), []);
    let is_touched = "SELECT relreplident = 'f' OR has_table_privilege('reader', oid, 'SELECT') FROM pg_class";
    assert_eq!(server.sql(&format!("{is_touched} WHERE relname = 'part'")), "f");

    alter(&server, "SET ALL TABLES EXCEPT (TABLE secrets, t1.bills)");
    let is_reported = |one: &Diagnostic| one.kind == NOT_CAPTURED && one.table.as_deref() == Some("t1.bills");
    assert_eq!(rows(&run.poll_until(|run| run.context.diagnostics().iter().any(is_reported))), [""; 0]);
    run.stop();
}
