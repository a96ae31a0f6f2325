//! Sources on managed services, which are imitated by their roles, and on standbys.

use crate::{
    doctor::{advice, keys},
    server::Server,
};
use levada_connector_api::testkit::{Offsets, SourceRun};

const ADMIN: (&str, &str) = ("database.user", "admin");
const ALL_TABLES: (&str, &str) = ("publication.autocreate.mode", "all_tables");
const FILTERED: (&str, &str) = ("publication.autocreate.mode", "filtered");
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";

/// The errors and warnings of the checks.
fn report(server: &Server, config: &[(&str, &str)]) -> String {
    let found = server.validate(config).into_iter().chain(advice(server, config));
    found.map(|(_, text)| text).collect::<Vec<_>>().join("\n")
}

fn reports(run: &SourceRun, text: &str) -> bool {
    run.context.problems().iter().any(|problem| problem.text.contains(text))
}

#[levada_server_test::needs_server]
#[test]
fn each_provider_gets_steps_that_need_no_superuser() {
    let server = Server::of_version(18, &["wal_level=replica", "max_replication_slots=0"]);
    server.sql(&format!("CREATE ROLE admin LOGIN; {TABLE}"));

    let attribute = "ALTER ROLE \"admin\" REPLICATION";
    for (role, setting, grant) in [
        ("rds_superuser", "rds.logical_replication=1 in the DB parameter group", "GRANT rds_replication TO \"admin\""),
        ("cloudsqlsuperuser", "cloudsql.logical_decoding=on", attribute),
        ("azure_pg_admin", "wal_level=logical in the server parameters", attribute),
        ("supabase_admin", "max_replication_slots=5 with `supabase", attribute),
        ("neon_superuser", "settings of the Neon project", attribute),
    ] {
        server.sql(&format!("CREATE ROLE {role} ROLE admin"));
        let text = report(&server, &[ADMIN]);
        assert!(text.contains(setting), "{text}");
        assert!(text.contains(grant), "{text}");
        assert!(!text.contains("ALTER SYSTEM"), "{text}");
        assert!(!text.contains(" superuser"), "{text}");
        server.sql(&format!("DROP ROLE {role}"));
    }

    server.sql("CREATE ROLE rds_superuser; CREATE FUNCTION aurora_version() RETURNS int LANGUAGE sql AS 'SELECT 1'");
    assert!(report(&server, &[ADMIN]).contains("DB cluster parameter group"));
    // A superuser has only restored that role from a dump.
    assert!(report(&server, &[("database.user", "postgres")]).contains("ALTER SYSTEM SET wal_level"));
}

#[levada_server_test::needs_server]
#[test]
fn the_server_decides_about_privileges_that_the_catalog_hides() {
    let server = Server::start();
    // The role finds this view before the catalog's.
    server.sql(&format!(
        "{TABLE}; CREATE ROLE admin LOGIN; ALTER ROLE admin SET search_path = public, pg_catalog;
         CREATE VIEW public.pg_roles AS SELECT oid, rolname, false rolsuper, false rolreplication FROM pg_catalog.pg_roles;
         GRANT SELECT ON t, public.pg_roles TO admin"
    ));
    assert_eq!(keys(&server.validate(&[ADMIN, ALL_TABLES])), ["database.user", "publication.autocreate.mode"]);

    server.sql("ALTER ROLE admin SUPERUSER");
    assert_eq!(server.validate(&[ADMIN, ALL_TABLES]), []);
    assert_eq!(server.sql("SELECT count(*) FROM pg_publication"), "0");

    let mut run = server.source(&[ADMIN, ALL_TABLES], &Offsets::default());
    assert_eq!(&*run.take(1).unwrap()[0].topic, "p.public.t");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_tables_of_supabase_are_left_out_unless_a_list_names_them() {
    let server = Server::start();
    server.sql(&format!(
        "{TABLE}; CREATE ROLE supabase_admin; CREATE SCHEMA auth; CREATE TABLE auth.users (id int PRIMARY KEY);
         INSERT INTO auth.users VALUES (1);
         CREATE ROLE admin LOGIN REPLICATION; GRANT CREATE ON DATABASE d TO admin; ALTER TABLE t OWNER TO admin"
    ));

    for mode in [ALL_TABLES, FILTERED, ("publication.autocreate.mode", "disabled")] {
        let text = report(&server, &[ADMIN, mode]);
        assert!(!text.contains("\"auth\""), "{text}");
        assert!(!text.contains("FOR ALL TABLES"), "{text}");
    }
    assert_eq!(server.validate(&[ADMIN, FILTERED]), []);
    assert_eq!(server.validate(&[ADMIN, FILTERED, ("schema.include.list", ".*")]), []);

    let asked = report(&server, &[ADMIN, FILTERED, ("table.include.list", "auth.users")]);
    assert!(asked.contains("FOR TABLE ONLY \"auth\".\"users\""), "{asked}");
}

#[levada_server_test::needs_server]
#[test]
fn a_standby_reports_what_it_needs_and_waits_for() {
    let mut primary = Server::newer(&[]);
    primary.sql(&format!("{TABLE}; CREATE PUBLICATION dbz_publication FOR TABLE t"));
    primary.stop();
    let mut standby = Server::copy_of(&primary);
    std::fs::write(standby.data().join("standby.signal"), "").unwrap();
    standby.launch();

    let config = [("database.user", "postgres"), ("status.update.interval.ms", "1000")];
    let text = report(&standby, &config);
    assert!(text.contains("ALTER SYSTEM SET hot_standby_feedback = on"), "{text}");
    assert!(text.contains("primary_slot_name"), "{text}");

    let mut run = standby.source(&config, &Offsets::default());
    run.poll_until(|run| reports(run, "not connected to its primary"));
    run.poll_until(|run| reports(run, "pg_log_standby_snapshot()"));
    standby.sql("SELECT pg_wal_replay_pause()");
    run.poll_until(|run| reports(run, "pg_wal_replay_resume()"));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn the_sessions_of_a_source_have_no_idle_timeout() {
    let server = Server::newer(&[]);
    server
        .sql(&format!("{TABLE}; CREATE ROLE admin LOGIN SUPERUSER; ALTER ROLE admin SET idle_session_timeout = '1h'"));

    // A value with a unit is not an integer.
    let check = ("database.initial.statements", "SELECT current_setting('idle_session_timeout')::int");
    let mut run = server.source(&[ADMIN, check], &Offsets::default());
    assert_eq!(run.take(1).unwrap().len(), 1);
    run.stop();
}
