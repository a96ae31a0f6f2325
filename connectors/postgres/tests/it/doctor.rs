//! Validation and the task report all setup problems at once, each with its key and the SQL to run.

use crate::{capture::wait_for_slot, server::Server};
use levada_connector_api::{
    Action, ErrorKind, SourceConnector as _, TaskSignal,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::PostgresSource;

impl Server {
    /// The keys and messages of the validation errors.
    pub(crate) fn validate(&self, keys: &[(&str, &str)]) -> Vec<(String, String)> {
        match PostgresSource::default().info().config_def.check(&self.config(keys)) {
            Ok(()) => Vec::new(),
            Err(errors) => errors.0.into_iter().map(|error| (error.key, error.message)).collect(),
        }
    }
}

/// The findings that are not errors.
pub(crate) fn advice(server: &Server, keys: &[(&str, &str)]) -> Vec<(String, String)> {
    let advice = PostgresSource::default().info().config_def.advice(&server.config(keys));
    advice.into_iter().map(|found| (found.key, found.message)).collect()
}

#[levada_server_test::needs_server]
#[test]
fn advice_includes_the_sql_to_run() {
    let server = Server::start();
    server.sql("CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE nokey (v int); CREATE PUBLICATION dbz_publication FOR TABLE keyed");
    server.sql("SELECT pg_create_logical_replication_slot('left_over', 'pgoutput')");
    let config = [("publication.autocreate.mode", "disabled")];
    assert_eq!(server.validate(&config), []);
    let found = advice(&server, &config);
    let expected = ["publication.name", "replica.identity.autoset.values", "slot.name", "slot.retained.max.bytes"];
    assert_eq!(keys(&found), expected, "{found:?}");
    for (_, text) in &found {
        let sql =
            ["run as superuser: ", "run as their owner: ", "run: "].into_iter().find_map(|word| text.split_once(word));

        // Each remedy is sent whole, as by `psql -c`.
        for remedy in sql.unwrap().1.split(" then run: ") {
            server.sql(remedy);
        }
    }
    assert_eq!(advice(&server, &config), []);
}

#[levada_server_test::needs_server]
#[test]
fn the_printed_sql_never_breaks_deletes() {
    let server = Server::start();
    server.sql(
        "CREATE ROLE lowly LOGIN REPLICATION; CREATE TABLE keyed (id int PRIMARY KEY); CREATE TABLE nokey (v int);
         CREATE TABLE other (v int); CREATE TABLE par (v int) PARTITION BY LIST (v); CREATE TABLE p1 PARTITION OF par DEFAULT;
         GRANT SELECT ON ALL TABLES IN SCHEMA public TO lowly",
    );
    let captured =
        [("table.include.list", "public.keyed,public.nokey,public.par"), ("publish.via.partition.root", "true")];
    let disabled = ("publication.autocreate.mode", "disabled");
    for (before, key) in [
        ("SELECT", disabled),
        ("SELECT", ("database.user", "lowly")),
        ("CREATE PUBLICATION dbz_publication WITH (publish_via_partition_root = true)", disabled),
    ] {
        server.sql(before);
        let config = [&captured[..], &[key]].concat();
        let found = [server.validate(&config), advice(&server, &config)].concat();
        let (_, text) = found.iter().find(|(_, text)| text.contains(" PUBLICATION ")).unwrap();
        server.sql(text.rsplit_once(": ").unwrap().1);
        assert_eq!(server.sql("SELECT count(*) FROM pg_publication_tables"), "3", "{text}");
        server.sql("DELETE FROM nokey; DELETE FROM other; DELETE FROM par");
        server.sql("DROP PUBLICATION dbz_publication; ALTER TABLE nokey REPLICA IDENTITY DEFAULT; ALTER TABLE p1 REPLICA IDENTITY DEFAULT");
    }
    let found = advice(&server, &[captured[0], captured[1], ("publication.autocreate.mode", "all_tables")]);
    assert!(found.iter().any(|(_, text)| text.contains("not captured (\"public\".\"other\")")), "{found:?}");
}

#[levada_server_test::needs_server]
#[test]
fn masks_without_an_effect_are_findings() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY, mail text, pin int)");
    let config = [
        ("column.mask.with.5.chars", "public.t.mail,public.t.mial"),
        ("column.truncate.to.3.chars", "public.t.pin"),
        ("column.mask.hash.SHA-256.with.salt.pepper", "t.mail"),
        ("column.exclude.list", "public.t.secret"),
    ];
    let mut found = advice(&server, &config);
    found.retain(|(key, _)| key.starts_with("column."));
    let expected = ["public.t.mial matches no", "t.mail matches no", "t.secret matches no"];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for ((key, text), expected) in found.iter().zip(expected) {
        assert!(text.contains(expected) && !key.contains("pepper"), "{key}: {text}");
    }
    let mut run = server.source(&config, &Offsets::default());
    wait_for_slot(&server, &mut run);
    assert!(run.context.warnings().iter().any(|text| text.contains(expected[0])));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn keys_that_would_change_data_are_rejected_but_a_stored_configuration_runs() {
    let server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY)");
    let old = [("column.blacklist", "public.t.a"), ("event.converting.failure.handling.mode", "skip")];
    assert_eq!(keys(&server.validate(&old)), ["event.converting.failure.handling.mode", "column.blacklist"]);
    let heartbeat = [("topic.heartbeat.name", "beats"), ("heartbeat.interval.ms", "50")];
    let mut run = server.source(&[old, heartbeat].concat(), &Offsets::default());
    assert_eq!(&*run.take(1).unwrap()[0].topic, "beats");
    assert!(run.context.warnings().iter().any(|text| text.contains("rename it to column.exclude.list")));
    run.stop();
}

pub(crate) fn keys(found: &[(String, String)]) -> Vec<&str> {
    found.iter().map(|(key, _)| key.as_str()).collect()
}

#[levada_server_test::needs_server]
#[test]
fn everything_missing_is_found_at_once_and_fixed_by_the_sql() {
    let server = Server::with(&["max_replication_slots=1", "max_wal_senders=3"]);
    server.sql(
        "CREATE ROLE lowly LOGIN; CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY); CREATE TABLE s.nokey (v int);
         INSERT INTO s.t VALUES (1)",
    );
    server.sql("SELECT pg_create_logical_replication_slot('old', 'pgoutput')");
    let lowly = [("database.user", "lowly"), ("publication.autocreate.mode", "disabled")];
    let found = server.validate(&lowly);
    assert_eq!(keys(&found), ["database.user", "database.user", "slot.name", "publication.name"], "{found:?}");
    // The task reports the same in one message, together with the warnings.
    let offsets = Offsets::default();
    let mut run = server.source(&lowly, &offsets);
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Config);
    for (_, text) in &found {
        assert!(error.message.contains(text), "{text} is not in {error}");
    }
    let warnings = run.context.warnings();
    assert!(
        warnings.iter().any(|text| text.contains("ALTER TABLE \"s\".\"nokey\" REPLICA IDENTITY FULL;")),
        "{warnings:?}"
    );
    run.stop();
    // The SQL in the messages fixes the problems.
    for (_, text) in &found {
        if text.contains("max_replication_slots") {
            assert!(text.contains("(old)") && text.contains("and then restart the server: ALTER SYSTEM"), "{text}");
            server.sql("SELECT pg_drop_replication_slot('old')");
        } else {
            let sql = text.split_once("run: ").or_else(|| text.split_once("run as superuser: "));
            server.sql(sql.or_else(|| text.split_once("run as their owner: ")).unwrap().1);
        }
    }
    assert_eq!(server.validate(&lowly), []);
    let mut run = server.source(&lowly, &offsets);
    assert_eq!(run.take(1).unwrap().len(), 1);
    // A running connector's own slot and sender do not count against the limits.
    assert_eq!(server.validate(&lowly), []);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn settings_and_rejected_connections_name_their_keys() {
    let mut server = Server::start();
    server.sql("CREATE TABLE t (id int PRIMARY KEY)");
    for (key, value, word) in [
        ("database.dbname", "nowhere", "nowhere"),
        ("database.user", "nobody", "nobody"),
        ("database.sslmode", "require", "ssl=on"),
        ("database.hostname", "127.0.0.1:1", "does not respond"),
    ] {
        let found = server.validate(&[(key, value)]);
        assert_eq!(keys(&found), [key], "{found:?}");
        assert!(found[0].1.contains(word), "{found:?}");
    }
    server.stop();
    server.set(&["wal_level=replica"]);
    server.launch();
    let found = server.validate(&[]);
    if server.sql("SELECT current_setting('server_version_num')::int >= 190000") == "t" {
        assert!(found.is_empty(), "{found:?}");
        return;
    }
    assert_eq!(keys(&found), ["plugin.name"]);
    assert!(found[0].1.contains("ALTER SYSTEM SET wal_level = 'logical'"), "{found:?}");
}

#[levada_server_test::needs_server]
#[test]
fn a_lack_of_free_slots_is_transient() {
    let server = Server::with(&["max_replication_slots=1"]);
    server.sql("CREATE TABLE t (id int PRIMARY KEY)");
    server.sql("SELECT pg_create_logical_replication_slot('old', 'pgoutput')");
    let mut run = server.source(&[], &Offsets::default());
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Retriable, "{error}");
    assert!(error.message.contains("slot.name"), "{error}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn missing_columns_and_statements_are_reported_at_their_keys() {
    let server = Server::start();
    server.sql("CREATE TABLE tt (id int PRIMARY KEY, v text); CREATE TABLE other (id int PRIMARY KEY)");
    for (key, value, word) in [
        ("message.key.columns", "public.tt:nocol", "public.tt has no column \"nocol\""),
        ("database.initial.statements", "SELEC 1", "syntax error"),
    ] {
        let found = server.validate(&[(key, value)]);
        assert_eq!(keys(&found), [key], "{found:?}");
        assert!(found[0].1.contains(word), "{found:?}");
    }
    assert_eq!(server.validate(&[("message.key.columns", "public.tt:v")]), []);
    // No row may be sent without a key.
    let mut run = server.source(&[("message.key.columns", "public.tt:nocol")], &Offsets::default());
    let error = run.take_error();
    assert_eq!(error.kind, ErrorKind::Config, "{error}");
    assert!(error.message.contains("message.key.columns"), "{error}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn validation_runs_no_initial_statement_that_could_write() {
    let server = Server::start();
    server.sql("CREATE TABLE audit (id serial PRIMARY KEY)");
    let statements = "SET lock_timeout = 1000; INSERT INTO audit DEFAULT VALUES; CREATE TABLE beat (id int); \
        INSERT INTO beat VALUES (1); SET lock_timeout = 1;; INSERT INTO audit DEFAULT VALUES";
    assert_eq!(server.validate(&[("database.initial.statements", statements)]), []);
    server.sql("DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM audit) AND to_regclass('beat') IS NULL; END $$");
    let found = server.validate(&[("database.initial.statements", "SET ROLE nobody_here")]);
    assert_eq!(keys(&found), ["database.initial.statements"], "{found:?}");
}

#[levada_server_test::needs_server]
#[test]
fn extends_a_shared_publication_and_reports_a_missing_signal_table() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); CREATE PUBLICATION dbz_publication FOR TABLE b");
    let narrow = [("table.include.list", "public.a"), ("publication.autocreate.mode", "filtered")];
    let found = server.validate(&[narrow[0], narrow[1], ("signal.data.collection", "public.signals")]);
    assert_eq!(keys(&found), ["signal.data.collection"], "{found:?}");
    server.sql(found[0].1.split_once("run: ").unwrap().1);
    assert_eq!(server.validate(&[narrow[0], narrow[1], ("signal.data.collection", "public.signals")]), []);
    let mut run = server.source(&[narrow[0], narrow[1], ("snapshot.mode", "no_data")], &Offsets::default());
    wait_for_slot(&server, &mut run);
    let listed = server.sql("SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables");
    assert_eq!(listed, "a b", "the other one may be somebody's");
    run.stop();
    let found = advice(&server, &narrow);
    let about = found.iter().find(|(key, _)| key == "publication.name").map(|(_, text)| text.as_str());
    assert!(about.is_some_and(|text| text.contains("DROP TABLE ONLY \"public\".\"b\";")), "{found:?}");
}

#[levada_server_test::needs_server]
#[test]
fn a_new_table_whose_topic_is_taken_gets_its_own() {
    let server = Server::start();
    server.sql("CREATE TABLE \"a b\" (id int PRIMARY KEY)");
    let mut run = server.source(&[("snapshot.mode", "no_data")], &Offsets::default());
    crate::capture::wait_for_slot(&server, &mut run);

    server.sql("INSERT INTO \"a b\" VALUES (1); CREATE TABLE a_b (id int PRIMARY KEY); INSERT INTO a_b VALUES (1)");
    let topics: Vec<_> = run.take(2).unwrap().iter().map(|record| record.topic.to_string()).collect();

    assert_eq!(topics, ["p.public.a_b", "p.public.a_b_2"]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn reports_nulls_that_converters_would_turn_into_defaults() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id int PRIMARY KEY, n int DEFAULT 5, m int NOT NULL DEFAULT 5, o int); CREATE TABLE b (v int DEFAULT 1)");
    let reported = |keys: &[(&str, &str)]| {
        let found = advice(&server, &[&[("table.include.list", "public.a")], keys].concat());
        found.into_iter().find(|(key, _)| key == "value.converter").map(|(_, text)| text)
    };
    assert_eq!(reported(&[]).unwrap(), "column n of table public.a may be null and has a default");
    assert_eq!(reported(&[("column.exclude.list", "public.a.n")]), None);
}

#[levada_server_test::needs_server]
#[test]
fn an_unresolved_placeholder_is_not_sent_as_a_password() {
    let server = Server::start();
    let found = server.validate(&[("database.password", "${file:/none.properties:password}")]);
    assert!(keys(&found) == ["database.password"] && found[0].1.contains("config.providers"), "{found:?}");
}

#[levada_server_test::needs_server]
#[test]
fn a_table_without_its_schema_gets_the_fix() {
    let server = Server::start();
    server.sql("CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE items (id int PRIMARY KEY)");
    let has_fix = |found: Vec<(String, String)>| found.iter().any(|(_, text)| text.ends_with("name, public.orders"));
    let filtered = ("publication.autocreate.mode", "filtered");
    assert!(has_fix(server.validate(&[filtered, ("table.include.list", "orders")])));
    let partly = [filtered, ("table.include.list", "orders,public.items")];
    assert!(server.validate(&partly).is_empty() && has_fix(advice(&server, &partly)));
}

fn run_remedy(server: &Server, run: &SourceRun, remedy: usize) {
    let Action::Sql(sql) = &run.context.diagnostics()[0].remedies[remedy].action else { panic!("it is no SQL") };
    server.sql(sql);
}

/// Waits for the source's only finding, runs one of its remedies, and waits until the finding has ended.
fn expect_and_fix(server: &Server, run: &mut SourceRun, words: &str, remedy: usize) {
    run.poll_until(|run| !run.context.diagnostics().is_empty());
    let found = run.context.diagnostics();
    assert!(matches!(&found[..], [one] if one.message.contains(words)), "{found:?}");
    run_remedy(server, run, remedy);
    run.poll_until(|run| run.context.diagnostics().is_empty());
}

#[levada_server_test::needs_server]
#[test]
fn a_table_whose_policies_may_hide_rows_is_read_once_they_cannot() {
    let server = Server::start();
    server.create_app_role();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE open (id int PRIMARY KEY); GRANT SELECT ON t, open TO app;
         INSERT INTO t VALUES (1), (2); INSERT INTO open VALUES (9);
         ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON t USING (id = 2);
         CREATE POLICY others ON t TO postgres USING (true); CREATE PUBLICATION dbz_publication FOR ALL TABLES",
    );
    let keys = [("database.user", "app")];
    let words = "may hide rows of \"public\".\"t\" from role app";
    let is_warned = || advice(&server, &keys).iter().any(|(_, text)| text.contains(words));
    assert!(is_warned());

    let take_ids = |run: &mut SourceRun, count| -> Vec<_> {
        let records = run.take(count).unwrap();
        records.iter().map(|record| crate::json::json(&record.key)["id"].as_i64().unwrap()).collect()
    };
    let fix_once_stopped = |run: &mut SourceRun, remedy: usize| {
        run.poll_until(|run| run.context.diagnostics().len() == 2);
        let found = run.context.diagnostics();
        assert!(found.iter().any(|one| one.message.contains("table public.t is stopped")), "{found:?}");

        let finding = found.iter().find(|one| one.message.contains(words)).unwrap();
        let Action::Sql(sql) = &finding.remedies[remedy].action else { panic!("it is no SQL") };
        server.sql(sql);
    };

    // The first snapshot leaves the table to the stream, and a policy for all rows is enough.
    let mut run = server.source(&keys, &Offsets::default());
    assert_eq!(take_ids(&mut run, 1), [9]);
    fix_once_stopped(&mut run, 1);
    assert_eq!(take_ids(&mut run, 2), [1, 2]);
    run.poll_until(|run| run.context.diagnostics().is_empty());

    // So does an incremental snapshot.
    server.sql("CREATE POLICY fewer ON t AS RESTRICTIVE USING (id = 2)");
    let text = r#"{"type": "execute-snapshot", "data": {"data-collections": ["public.t"]}}"#.to_owned();
    run.context.signal(TaskSignal { id: "again".to_owned(), text, next: None });
    fix_once_stopped(&mut run, 0);
    assert_eq!(take_ids(&mut run, 2), [1, 2]);
    assert!(!is_warned());
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_key_outside_the_replica_identity_is_reported() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY, no int NOT NULL) PARTITION BY HASH (id); CREATE TABLE log (no int);
         CREATE TABLE part PARTITION OF t FOR VALUES WITH (MODULUS 1, REMAINDER 0); CREATE TABLE u (no int PRIMARY KEY, v int)",
    );
    let keys = [("message.key.columns", "public.(t|u|log):no"), ("publish.via.partition.root", "true")];
    let is_warned = |more: (&str, &str)| {
        advice(&server, &[&keys[..], &[more]].concat()).iter().any(|(key, _)| key == "message.key.columns")
    };
    assert!(is_warned(("skipped.operations", "u")) && !is_warned(("skipped.operations", "u,d")));
    assert!(!is_warned(("replica.identity.autoset.values", "public.part:FULL")));
    server.sql("DROP TABLE log");
    let mut run = server.source(&keys, &Offsets::default());
    wait_for_slot(&server, &mut run);
    expect_and_fix(&server, &mut run, "the replica identity of table public.t lacks", 0);
    server.sql("INSERT INTO t VALUES (1, 7); DELETE FROM t");
    assert_eq!(crate::json::json(&run.take(3).unwrap()[1].key), serde_json::json!({"no": 7}));
    run.stop();
}
