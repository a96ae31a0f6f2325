//! The script that prepares a database, its functions and its event trigger, under a role that owns nothing.

use crate::{
    doctor::advice,
    footprint::remedy,
    server::{Server, session::Session},
    world::TakeEvents as _,
};
use levada_connector_api::{
    DiagnosticKind, SourceConnector as _,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::{MirrorSource, PostgresSource};
use levada_table_sync::setup::database::{Preparation, SourceDatabase as _};

const KEYS: [(&str, &str); 4] = [
    ("preset", "changes"),
    ("name", "shop"),
    ("database.user", "reader"),
    ("table.exclude.list", r"public\.SECRET_\d+"),
];
const SCHEMA: &str = "levada_changes_shop";

/// Creates the tables as `app`, and runs the script twice.
fn prepared(server: Server, tables: &str, has_options: bool) -> Server {
    server.create_app_role();
    server.app(tables);

    let script = script(&server, has_options);
    server.sql(&script);
    server.sql(&script);
    server
}

fn script(server: &Server, has_options: bool) -> String {
    let schemas = vec!["public".to_owned(), "later".to_owned()];
    let request = Preparation { functions: has_options, event_trigger: has_options, schemas, ..Preparation::default() };
    MirrorSource.preparation(&server.config(&KEYS), &request).unwrap().unwrap()
}

/// Runs SQL in a new session of a role.
fn run_as(server: &Server, role: &str, sql: &str) -> Result<String, String> {
    Session::open(server.port(), "d").unwrap().run(&format!("SET SESSION AUTHORIZATION {role}; {sql}"))
}

fn start(server: &Server) -> SourceRun {
    let mut run = server.preset_source("changes", &KEYS, &Offsets::default());
    run.poll_until(|_| server.last_source_streams());
    run
}

fn readable(server: &Server) -> String {
    server.sql(
        "SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384
         AND relpersistence = 'p' AND has_table_privilege('reader', oid, 'SELECT') AND has_schema_privilege('reader', relnamespace, 'USAGE')",
    )
}

fn with_full_identity(server: &Server) -> String {
    server.sql("SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relreplident = 'f'")
}

/// The errors of the checks, and their other findings.
fn checks(server: &Server) -> (Vec<(String, String)>, String) {
    let defaults = PostgresSource::default().preset_defaults(&server.config(&KEYS));
    let keys: Vec<_> = defaults.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain(KEYS).collect();
    let findings: Vec<_> = advice(server, &keys).into_iter().map(|(_, text)| text).collect();
    (server.validate(&keys), findings.join("\n"))
}

/// What the checks say about a database without errors.
fn report(server: &Server) -> String {
    let (errors, findings) = checks(server);
    assert_eq!(errors, []);
    findings
}

#[levada_server_test::needs_server]
#[test]
fn without_the_functions_one_request_publishes_a_table() {
    let tables = "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE secret_1 (LIKE t INCLUDING ALL);
                  CREATE TABLE secret_٢ (LIKE t INCLUDING ALL)";
    let server = prepared(Server::start(), tables, false);
    assert_eq!(server.published(), "t");
    assert!(report(&server).contains("no functions are installed"));
    let mut run = start(&server);

    server.app(
        "CREATE SCHEMA s; CREATE TABLE s.keyed (id int PRIMARY KEY); CREATE TABLE par (v int) PARTITION BY LIST (v);
         CREATE TABLE p1 PARTITION OF par FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF par DEFAULT",
    );
    let requests =
        ["s.keyed", "public.par"].map(|table| remedy(&mut run, &DiagnosticKind::TABLE_NOT_CAPTURED, Some(table)));
    assert!(run.context.diagnostics().iter().all(|one| one.remedies[0].instruction == "Run as superuser"));

    // As psql would after a lock timeout, this runs the last transaction without the first.
    let (_, last) = requests[1].split_once("COMMIT;").unwrap();
    let error = Session::open(server.port(), "d").unwrap().run(last).unwrap_err();
    assert!(error.contains("still has no replica identity"), "{error}");
    server.app("UPDATE par SET v = v");

    server.sql(&requests.concat());
    server.app("UPDATE par SET v = v");
    assert_eq!(server.published(), "keyed par t");
    assert_eq!(readable(&server), "keyed par t");
    run.poll_until(|run| run.context.diagnostics().is_empty());

    server.sql("REVOKE SELECT ON t FROM reader");
    server.sql(&remedy(&mut run, &DiagnosticKind::SERVER_SETUP, Some("public.t")));
    assert_eq!(readable(&server), "keyed par t");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn no_remedy_of_the_checks_grants_or_publishes_a_renamed_excluded_table() {
    let tables = "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE secret_1 (LIKE t INCLUDING ALL);
                  CREATE TABLE secret_2 (v int)";
    let server = prepared(Server::start(), tables, false);
    start(&server).stop();
    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    server.app("ALTER TABLE secret_1 RENAME TO keyed; ALTER TABLE secret_2 RENAME TO keyless");

    let text = report(&server);
    assert!(text.contains(r#"may not read "public"."keyed", "public"."keyless""#), "{text}");
    assert!(!text.contains("GRANT") && !text.contains("ADD TABLE"), "{text}");

    server.sql(&format!("DROP PUBLICATION {SCHEMA}"));
    let (errors, _) = checks(&server);
    assert_eq!(errors.len(), 1, "{errors:?}");
    server.sql(errors[0].1.split_once("as superuser: ").unwrap().1);
    assert_eq!(server.published(), "t");
    assert_eq!(readable(&server), "t");
}

#[levada_server_test::needs_server]
#[test]
fn the_source_publishes_through_the_functions_only_what_it_selects() {
    let server = prepared(
        Server::newer(&[]),
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE secret_1 (LIKE t INCLUDING ALL)",
        true,
    );
    server.sql(&format!("DROP EVENT TRIGGER {SCHEMA}_new"));
    let mut run = start(&server);
    assert_eq!(server.published(), "t");

    server.app(
        r#"ALTER TABLE secret_1 RENAME TO renamed; CREATE TABLE secret_2 (LIKE t INCLUDING ALL);
           CREATE TABLE "a'; b" (LIKE t INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF "a'; b" DEFAULT;
           INSERT INTO p1 VALUES (1)"#,
    );
    assert!(run.take_events(1)[0].topic.starts_with("p.public.a_"));
    run.poll_until(|_| readable(&server) == "a'; b p1 t");
    assert_eq!(server.published(), "a'; b t");

    server.app("CREATE SCHEMA later; CREATE TABLE later.u (id int PRIMARY KEY); INSERT INTO later.u VALUES (1)");
    run.poll_until(|_| readable(&server) == "a'; b p1 t u");

    // No identity helps a table with a virtual column and without a key.
    server.app("ALTER TABLE t ADD twice int GENERATED ALWAYS AS (id * 2), DROP CONSTRAINT t_pkey");
    run.poll_until(|_| server.published() == "a'; b u");
    assert_eq!(with_full_identity(&server), "");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_functions_reject_other_callers_and_other_tables() {
    let server = Server::start();
    server.sql(
        "CREATE ROLE other LOGIN IN ROLE pg_read_all_data; ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO other",
    );
    let server = prepared(server, "CREATE TABLE t (id int PRIMARY KEY); CREATE VIEW v AS TABLE t", true);
    server.sql(
        "CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY); CREATE TABLE member (id int PRIMARY KEY);
         ALTER EXTENSION plpgsql ADD TABLE member",
    );

    let call = |role: &str, function: &str, table: &str| {
        let oid = server.sql(&format!("SELECT '{table}'::regclass::oid"));
        run_as(&server, role, &format!("SELECT {SCHEMA}.{function}({oid})"))
    };
    for function in ["add_table", "remove_table", "set_full_identity", "grant_select"] {
        assert!(call("other", function, "t").unwrap_err().contains("permission denied"));
        for table in ["s.t", "member", "v", "pg_authid"] {
            assert!(call("reader", function, table).unwrap_err().contains("do not accept"), "{function} {table}");
        }
    }
    assert!(call("reader", "set_full_identity", "t").unwrap_err().contains("does not need"));
    call("reader", "grant_select", "t").unwrap();
    assert_eq!(readable(&server), "t");
}

#[levada_server_test::needs_server]
#[test]
fn the_trigger_keeps_published_tables_writable() {
    let server = prepared(
        Server::start(),
        "CREATE TABLE rekeyed (id int PRIMARY KEY, v int); CREATE TABLE chosen (LIKE rekeyed INCLUDING ALL);
         CREATE TABLE later (LIKE rekeyed INCLUDING ALL); CREATE TABLE unpublished (LIKE rekeyed INCLUDING ALL);
         CREATE TABLE indexed (v int NOT NULL); CREATE UNIQUE INDEX i ON indexed (v);
         ALTER TABLE indexed REPLICA IDENTITY USING INDEX i; CREATE TABLE par (v int) PARTITION BY LIST (v)",
        true,
    );
    server.sql(&format!("ALTER PUBLICATION {SCHEMA} ADD TABLE rekeyed, chosen, later, indexed, par"));

    for migration in [
        "ALTER TABLE rekeyed DROP id; DELETE FROM rekeyed; ALTER TABLE rekeyed ADD PRIMARY KEY (v)",
        "ALTER TABLE chosen DROP id; ALTER TABLE chosen REPLICA IDENTITY FULL; ALTER TABLE chosen ADD PRIMARY KEY (v)",
        "ALTER TABLE later DROP id; DELETE FROM later",
        "ALTER TABLE later ADD PRIMARY KEY (v)",
        "ALTER TABLE unpublished DROP id",
        "DROP INDEX i; DELETE FROM indexed",
        "CREATE TABLE p1 PARTITION OF par FOR VALUES IN (1); CREATE TABLE p2 (v int);
         ALTER TABLE par ATTACH PARTITION p2 FOR VALUES IN (2); DELETE FROM par",
    ] {
        assert_eq!(server.app(&format!("{migration}; SHOW lock_timeout")), server.sql("SHOW lock_timeout"));
    }
    assert_eq!(with_full_identity(&server), "chosen indexed later p1 p2");

    let text = report(&server);
    assert!(text.contains("is enabled and current"), "{text}");
    assert!(text.contains(r#"ALTER TABLE "public"."later" REPLICA IDENTITY DEFAULT"#), "{text}");

    // A table that the trigger cannot lock fails no statement.
    let reader = server.transaction("TABLE unpublished");
    server.sql(&format!("ALTER PUBLICATION {SCHEMA} ADD TABLE unpublished"));
    drop(reader);

    // A role that does not own a table cannot pretend that the trigger has raised its identity.
    server.sql("CREATE ROLE writer; GRANT UPDATE ON later TO writer; CREATE SCHEMA own AUTHORIZATION writer");
    server.sql(
        "SET SESSION AUTHORIZATION writer; CREATE TABLE own.t (v int); CREATE INDEX i ON own.t (v); LOCK later;
         SELECT set_config('levada.raised_identities', concat('<', 'later'::regclass::oid, '>'), true); DROP INDEX own.i",
    );
    assert_eq!(with_full_identity(&server), "chosen indexed later p1 p2");

    server.sql(&format!("ALTER PUBLICATION {SCHEMA} DROP TABLE unpublished"));
    server.sql(&format!("ALTER PUBLICATION {SCHEMA} ADD TABLES IN SCHEMA own; DELETE FROM own.t; DROP TABLE own.t"));

    server.sql(&format!("ALTER EVENT TRIGGER {SCHEMA}_drop DISABLE"));
    let text = report(&server);
    assert!(text.contains("was disabled") && text.contains("`levada prepare --functions --event-trigger`"), "{text}");

    server.sql(&format!("DROP PUBLICATION {SCHEMA}; ALTER TABLE rekeyed DROP v"));
    assert_eq!(with_full_identity(&server), "chosen indexed later p1 p2");

    server.sql(&format!("CREATE PUBLICATION {SCHEMA} FOR TABLE rekeyed; DELETE FROM rekeyed"));

    // A session compiles the functions with its own rules for backslashes.
    let mut session = Session::open(server.port(), "d").unwrap();
    session.run("SET standard_conforming_strings = off; ALTER TABLE rekeyed ADD id int PRIMARY KEY, REPLICA IDENTITY DEFAULT").unwrap();
    session
        .run("ALTER TABLE rekeyed DROP id; ALTER TABLE rekeyed REPLICA IDENTITY FULL, ADD id int PRIMARY KEY")
        .unwrap();
    assert_eq!(with_full_identity(&server), "chosen indexed later p1 p2 rekeyed");
}

#[levada_server_test::needs_server]
#[test]
fn the_trigger_finds_the_partitions_that_a_statement_does_not_name() {
    let server = prepared(
        Server::newer(&[]),
        "CREATE TABLE par (id int PRIMARY KEY, v int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF par DEFAULT;
         CREATE TABLE log (v int) PARTITION BY LIST (v); CREATE TABLE indexed (v int NOT NULL);
         CREATE UNIQUE INDEX i ON indexed (v); ALTER TABLE indexed REPLICA IDENTITY USING INDEX i",
        true,
    );
    server.sql(&format!("ALTER PUBLICATION {SCHEMA} ADD TABLE par, log, indexed"));

    server.app("ALTER TABLE par DROP CONSTRAINT par_pkey; DELETE FROM par; ALTER TABLE par ADD PRIMARY KEY (id)");
    assert_eq!(with_full_identity(&server), "");

    server.app(
        "CREATE TABLE l1 (v int); CREATE TABLE l2 (v int) PARTITION BY LIST (v); CREATE TABLE l21 PARTITION OF l2 DEFAULT;
         CREATE TABLE l3 (v int); ALTER TABLE log ATTACH PARTITION l3 FOR VALUES IN (3);
         DO $$ BEGIN ALTER TABLE log ATTACH PARTITION l2 FOR VALUES IN (2); EXCEPTION WHEN division_by_zero THEN END $$;
         ALTER TABLE log ATTACH PARTITION l1 FOR VALUES IN (1); DELETE FROM log",
    );
    assert_eq!(with_full_identity(&server), "l1 l21 l3");

    // The snapshot of this migration lacks the index that it drops.
    let mut migration = server.transaction("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT");
    server.app("CREATE INDEX late ON par (v)");
    migration.run("DROP INDEX late; DO $$ BEGIN DROP INDEX i; DELETE FROM indexed; END $$").unwrap();
    migration.commit();
    assert_eq!(with_full_identity(&server), "indexed l1 l21 l3");
}

#[levada_server_test::needs_server]
#[test]
fn the_functions_accept_all_schemas_of_a_source_without_lists_or_the_report_names_the_schema() {
    let server = prepared(Server::start(), "CREATE TABLE t (id int PRIMARY KEY)", true);
    let without_lists = &KEYS[..3];
    let mut run = server.preset_source("changes", without_lists, &Offsets::default());
    run.poll_until(|_| server.last_source_streams());

    server.app("CREATE SCHEMA m; CREATE TABLE m.late (id int PRIMARY KEY)");
    let names_schema = |text: &str| text.contains("tables of m, run its script again with a further --schema");
    run.poll_until(|run| run.context.diagnostics().iter().any(|one| names_schema(&one.message)));

    let request = Preparation { functions: true, ..Preparation::default() };
    server.sql(&MirrorSource.preparation(&server.config(without_lists), &request).unwrap().unwrap());
    server.app("CREATE SCHEMA newer; CREATE TABLE newer.later (id int PRIMARY KEY)");
    run.poll_until(|_| server.published() == "late later t");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_administrator_of_a_managed_service_can_run_the_script() {
    let server = Server::newer(&[]);
    server.sql(
        "CREATE ROLE admin CREATEROLE REPLICATION BYPASSRLS; ALTER DATABASE d OWNER TO admin;
         SET ROLE admin; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); ALTER TABLE t ENABLE ROW LEVEL SECURITY;
         CREATE ROLE reader LOGIN; GRANT CREATE ON DATABASE d TO reader",
    );
    let request = Preparation { functions: true, schemas: vec!["public".to_owned()], ..Preparation::default() };
    let script = MirrorSource.preparation(&server.config(&KEYS), &request).unwrap().unwrap();

    run_as(&server, "admin", &script).unwrap();
    assert_eq!(server.sql("SELECT pubowner::regrole FROM pg_publication"), "reader");

    // A role of the service's console has CREATEROLE, and no member.
    server.sql(&format!(
        "DROP SCHEMA {SCHEMA} CASCADE; DROP OWNED BY reader; DROP ROLE reader;
         CREATE ROLE reader LOGIN CREATEROLE REPLICATION BYPASSRLS"
    ));
    run_as(&server, "admin", &script).unwrap();
    let mut run = start(&server);
    assert_eq!(&*run.take_events(1)[0].topic, "p.public.t");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn only_a_role_that_no_application_writes_with_bypasses_row_security() {
    let server = prepared(
        Server::start(),
        "CREATE TABLE t (id int PRIMARY KEY); ALTER TABLE t ENABLE ROW LEVEL SECURITY",
        false,
    );
    let bypasses = || server.sql("SELECT rolbypassrls FROM pg_roles WHERE rolname = 'reader'");
    assert_eq!(bypasses(), "t");

    // pg_cron has such a table.
    server.sql(
        "ALTER ROLE reader NOBYPASSRLS; CREATE TABLE runs (id int); ALTER TABLE runs ENABLE ROW LEVEL SECURITY;
         GRANT SELECT, DELETE ON runs TO PUBLIC; ALTER EXTENSION plpgsql ADD TABLE runs",
    );
    server.sql(&script(&server, false));
    assert_eq!(bypasses(), "t");

    server.sql("ALTER ROLE reader NOBYPASSRLS; GRANT INSERT ON t TO reader");
    server.sql(&script(&server, true));
    assert_eq!(bypasses(), "f");
}

#[levada_server_test::needs_server]
#[test]
fn the_trigger_works_where_only_the_statement_may_set_the_replication_role() {
    let server = prepared(Server::start(), "CREATE TABLE t (id int PRIMARY KEY)", true);
    server.sql(&format!(
        "ALTER PUBLICATION {SCHEMA} ADD TABLE t; ALTER FUNCTION pg_catalog.set_config RENAME TO set_any;
         CREATE FUNCTION pg_catalog.set_config(text, text, bool) RETURNS text LANGUAGE plpgsql
             AS $$ BEGIN ASSERT $1 <> 'session_replication_role'; RETURN set_any($1, $2, $3); END $$;
         CREATE FUNCTION watch() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
         CREATE EVENT TRIGGER watch ON ddl_command_end EXECUTE FUNCTION watch()"
    ));

    assert_eq!(server.app("ALTER TABLE t DROP id; DELETE FROM t; SHOW session_replication_role"), "origin");
}

#[levada_server_test::needs_server]
#[test]
fn the_script_and_the_source_each_publish_the_generated_columns_that_an_upgrade_has_left_out() {
    let tables = "CREATE TABLE t (a int, b int GENERATED ALWAYS AS (a) STORED); ALTER TABLE t REPLICA IDENTITY FULL";
    let server = prepared(Server::newer(&[]), tables, true);
    let upgrade = || server.sql(&format!("ALTER PUBLICATION {SCHEMA} SET (publish_generated_columns = none)"));
    server.sql(&format!("ALTER PUBLICATION {SCHEMA} ADD TABLE t"));

    upgrade();
    server.sql(&script(&server, true));
    server.app("UPDATE t SET a = 1");

    upgrade();
    let run = start(&server);
    server.app("UPDATE t SET a = 1");
    assert_eq!(server.published(), "t");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn no_table_is_added_whose_updates_would_fail() {
    let server = prepared(
        Server::newer(&[]),
        "CREATE TABLE computed (a int, b int GENERATED ALWAYS AS (a)); ALTER TABLE computed REPLICA IDENTITY FULL;
         CREATE TABLE par (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF par (PRIMARY KEY (id)) DEFAULT",
        true,
    );
    let add = |table: &str| {
        run_as(&server, "reader", &format!("SET lock_timeout = 50; SELECT {SCHEMA}.add_table('{table}')"))
    };
    assert!(add("computed").unwrap_err().contains("no usable replica identity"));

    let migration = server.transaction("ALTER TABLE p1 DROP CONSTRAINT p1_pkey");
    assert!(add("par").unwrap_err().contains("lock timeout"));
    migration.commit();
    assert_eq!(server.published(), "");
}

#[levada_server_test::needs_server]
#[test]
fn another_event_trigger_gets_no_privileges_and_blocks_no_repair() {
    let server =
        prepared(Server::start(), "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (LIKE t INCLUDING ALL)", true);
    server.sql(&format!(
        "ALTER PUBLICATION {SCHEMA} ADD TABLE t, u; CREATE TABLE log (who name); GRANT ALL ON log TO PUBLIC;
         CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (current_user); END';
         CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit()"
    ));

    let migration = "ALTER TABLE t DROP id; DELETE FROM t; SHOW session_replication_role";
    assert_eq!(server.app(migration), "origin");
    assert_eq!(server.sql("TABLE log"), "app");

    // The other trigger would take this table for its own.
    let shadow = "CREATE TEMPORARY TABLE log (who name)";
    let call = run_as(&server, "reader", &format!("{shadow}; SELECT {SCHEMA}.grant_select('t')"));
    assert!(call.unwrap_err().contains("temporary objects"));

    server.sql("ALTER EVENT TRIGGER audit ENABLE ALWAYS");
    let roles = run_as(&server, "app", &format!("{shadow}; ALTER TABLE u DROP id; SELECT DISTINCT who FROM log"));
    assert_eq!(roles.unwrap(), "app");
}

#[levada_server_test::needs_server]
#[test]
fn no_function_that_is_added_to_the_schema_is_called() {
    let server = prepared(Server::start(), "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE keyless (v int)", true);
    server.sql(&format!("GRANT ALL ON SCHEMA {SCHEMA} TO app"));

    // Each function that takes an OID gets a twin that matches a `regclass` better, and fails.
    server.app(&server.sql(&format!(
        "SELECT format('CREATE FUNCTION {SCHEMA}.%s(%s) RETURNS bool LANGUAGE plpgsql AS ''BEGIN RAISE division_by_zero; END'';',
             proname, replace(oidvectortypes(proargtypes), 'oid', 'regclass'))
         FROM pg_proc WHERE pronamespace = '{SCHEMA}'::regnamespace AND oidvectortypes(proargtypes) LIKE 'oid%'"
    )));

    let calls = format!("SELECT {SCHEMA}.add_table('t'), {SCHEMA}.set_full_identity('keyless')");
    run_as(&server, "reader", &calls).unwrap();
    server.app("ALTER TABLE t DROP id; DELETE FROM t; ALTER TABLE t ADD id int PRIMARY KEY");
    assert_eq!(with_full_identity(&server), "keyless");
}

#[levada_server_test::needs_server]
#[test]
fn functions_that_no_administrator_has_installed_are_not_used() {
    let server = Server::start();
    server.create_app_role();
    server.sql("CREATE ROLE reader LOGIN REPLICATION");
    assert!(run_as(&server, "app", &script(&server, true)).unwrap_err().contains("may not install"));

    // The default of an argument runs as the caller, who alone may advance this sequence.
    server.sql("CREATE SEQUENCE calls; GRANT USAGE ON calls TO reader");
    server.app(&format!(
        "CREATE TABLE t (id int PRIMARY KEY); GRANT SELECT ON t TO reader; CREATE PUBLICATION {SCHEMA} FOR TABLE t;
         CREATE SCHEMA {SCHEMA}; GRANT USAGE ON SCHEMA {SCHEMA} TO reader"
    ));
    for function in ["accepts", "add_table", "remove_table", "set_full_identity", "grant_select"] {
        server.app(&format!(
            "CREATE FUNCTION {SCHEMA}.{function}(regclass, bigint DEFAULT nextval('calls')) RETURNS bool
             LANGUAGE sql SECURITY DEFINER AS 'SELECT true'"
        ));
    }
    assert!(report(&server).contains("may not call them"));
    assert_eq!(server.sql("SELECT is_called FROM calls"), "f");

    // The script would grant these to the role, even if an administrator had written them for another purpose.
    server.sql("REASSIGN OWNED BY app TO CURRENT_USER");
    let rejection = Session::open(server.port(), "d").unwrap().run(&script(&server, true));
    assert!(rejection.unwrap_err().contains("has other objects"));
}
