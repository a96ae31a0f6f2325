//! Masked and excluded values stay hidden through migrations (invariant 16).

use crate::{
    json::json,
    server::{Server, until},
};
use levada_connector_api::{
    DiagnosticKind, Severity, SourceConnector as _,
    testkit::{Offsets, SourceRun},
};
use levada_connector_postgres::PostgresSource;
use serde_json::{Value as Json, json};

/// Polls until these rows have arrived. No record may have a hidden value.
fn expect(run: &mut SourceRun, rows: &[Json]) {
    let mut missing = rows.to_vec();
    until(&format!("{rows:?}"), || {
        for record in run.poll().unwrap() {
            assert!(!format!("{record:?}").contains("private"), "{}", json(&record.value));
            missing.retain(|row| json(&record.value)["after"] != *row);
        }
        run.commit().unwrap();
        missing.is_empty()
    });
}

fn insert(table: &str, id: u32) -> String {
    format!("INSERT INTO {table} VALUES ({id}, 'private', 'private');")
}

fn rules_follow_migrations(preset: &[(&str, &str)]) {
    let (server, offsets) = (Server::start(), Offsets::default());
    server.sql("CREATE TABLE t (id int PRIMARY KEY, email text, tax text); CREATE TABLE secret (LIKE t INCLUDING ALL)");
    server.sql("CREATE TABLE hidden (LIKE t INCLUDING ALL)");
    server.sql(&(insert("t", 1) + &insert("secret", 1)));
    let rules = [
        ("column.mask.with.3.chars", "public.t.email"),
        ("column.exclude.list", "public.t.tax"),
        ("table.exclude.list", "public.secret,public.hidden"),
    ];
    let keys = [&rules, preset].concat();
    let defaults = PostgresSource::default().preset_defaults(&server.config(&keys));
    let keys: Vec<_> = defaults.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain(keys).collect();
    let after_backlog = |run: SourceRun, sql: &str| {
        run.stop();
        until("the slot is free", || server.streams() == 0);
        server.sql(sql);
        server.source(&keys, &offsets)
    };
    let mut run = server.source(&keys, &offsets);
    expect(&mut run, &[json!({"id": 1, "email": "***"})]);
    server.sql(&insert("t", 2));
    expect(&mut run, &[json!({"id": 2, "email": "***"})]);

    let renames = [
        "ALTER TABLE secret RENAME TO vault; ALTER TABLE t RENAME email TO tmp; ALTER TABLE t RENAME tax TO tax_id;",
        &insert("vault", 3),
        &insert("t", 3),
        "ALTER TABLE t RENAME tmp TO mail;",
        &insert("t", 4),
    ];
    run = after_backlog(run, &renames.concat());
    expect(&mut run, &[json!({"id": 3, "tmp": "***"}), json!({"id": 4, "mail": "***"})]);

    let swap = "CREATE TABLE next (LIKE t INCLUDING ALL); ALTER TABLE t RENAME TO old; ALTER TABLE next RENAME TO t;";
    run = after_backlog(run, &[swap, &insert("vault", 5), &insert("t", 5), &insert("old", 6)].concat());
    expect(&mut run, &[json!({"id": 5, "mail": "***"}), json!({"id": 6, "mail": "***"})]);

    let swap = "CREATE TABLE next (id int PRIMARY KEY, contact text, tax_id text); ALTER TABLE t RENAME TO older; ALTER TABLE next RENAME TO t;";
    server.sql(&[swap, &insert("t", 7)].concat());
    expect(&mut run, &[json!({"id": 7})]);
    expect_problem(&mut run, "column public.t.contact is left out");
    assert!(run.context.diagnostics().iter().all(|one| one.kind != DiagnosticKind::INEFFECTIVE_MASK));

    // The stream announces these tables before a scan sees them.
    server.sql(&["CREATE TABLE heir (LIKE old INCLUDING ALL); DROP TABLE old;", &insert("heir", 8)].concat());
    expect(&mut run, &[json!({"id": 8, "mail": "***"})]);
    server.sql(&["CREATE TABLE child (PRIMARY KEY (id)) INHERITS (heir);", &insert("child", 9)].concat());
    expect(&mut run, &[json!({"id": 9, "mail": "***"})]);
    server.sql("CREATE TABLE open (id int PRIMARY KEY); INSERT INTO open VALUES (10)");
    expect(&mut run, &[json!({"id": 10})]);
    server.sql(
        &["DROP TABLE open; ALTER TABLE hidden RENAME TO open;", &insert("open", 11), &insert("heir", 12)].concat(),
    );
    expect(&mut run, &[json!({"id": 12, "mail": "***"})]);
    expect_problem(&mut run, "rows of the excluded table public.hidden");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn without_a_preset() {
    rules_follow_migrations(&[]);
}

#[levada_server_test::needs_server]
#[test]
fn in_a_mirror() {
    rules_follow_migrations(&[("preset", "mirror")]);
}

#[levada_server_test::needs_server]
#[test]
fn in_a_change_log() {
    rules_follow_migrations(&[("preset", "changes")]);
}

#[levada_server_test::needs_server]
#[test]
fn rules_follow_attached_and_detached_partitions() {
    let server = Server::start();
    server.create_app_role();
    server.app(
        "CREATE TABLE t (id int PRIMARY KEY, email text, tax text);
         CREATE TABLE root (LIKE t INCLUDING ALL) PARTITION BY LIST (id);
         CREATE TABLE audit (LIKE t INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF audit DEFAULT",
    );
    let rules = [("column.mask.with.3.chars", "public.t.(email|tax)"), ("table.exclude.list", "public.audit")];
    server.app(&(insert("t", 1) + &insert("audit", 1)));
    let mut run = server.preset_source("mirror", &rules, &Offsets::default());
    let row = |id: u32| [json!({"id": id, "email": "***", "tax": "***"})];
    expect(&mut run, &row(1));
    server.app(&format!("ALTER TABLE root ATTACH PARTITION t DEFAULT; {}", insert("root", 2)));
    expect(&mut run, &row(2));
    server.app("ALTER TABLE audit DETACH PARTITION part");
    expect_problem(&mut run, "was excluded as public.audit");
    server.app(&(insert("part", 3) + &insert("root", 3)));
    expect(&mut run, &row(3));
    run.stop();
}

fn expect_problem(run: &mut SourceRun, words: &str) {
    until(words, || {
        expect(run, &[]);
        run.context.problems().iter().any(|it| it.text.contains(words))
    });
}

#[levada_server_test::needs_server]
#[test]
fn a_column_that_is_generated_from_a_hidden_one_is_withheld() {
    let server = Server::start();
    server.create_app_role();
    server.app(
        "CREATE TABLE t (id int PRIMARY KEY, email text, tax text, a text GENERATED ALWAYS AS (lower(email)) STORED,
           n int GENERATED ALWAYS AS (length(tax)) STORED, twice int GENERATED ALWAYS AS (id * 2) STORED)",
    );
    server.app(&insert("t", 1));
    let rules = [
        ("column.mask.with.3.chars", "public.t.email"),
        ("column.exclude.list", "public.t.tax"),
        ("masking.exempt.list", "public.t.n"),
    ];
    let mut run = server.preset_source("mirror", &rules, &Offsets::default());
    let row = |id: u32| [json!({"id": id, "email": "***", "n": 7, "twice": id * 2})];
    expect(&mut run, &row(1));
    server.app(&format!("ALTER TABLE t ADD b text GENERATED ALWAYS AS (tax) STORED; {}", insert("t", 2)));
    expect(&mut run, &row(2));
    server.app("ALTER TABLE t ALTER a DROP EXPRESSION; UPDATE t SET id = 3 WHERE id = 1");
    expect(&mut run, &row(3));
    expect_problem(&mut run, "public.t.a is left out, because it is computed from");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_excluded_table_that_is_replaced_under_a_new_name_is_withheld() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
         CREATE TABLE secret (id int PRIMARY KEY, a text, b text); CREATE TABLE kept (id int PRIMARY KEY, c text, d text)",
    );
    let mut run = server.source(&[("table.exclude.list", "public.secret.*,public.kept")], &Offsets::default());
    expect(&mut run, &[json!({"id": 1})]);
    let copies =
        "CREATE TABLE u (LIKE secret INCLUDING ALL); DROP TABLE secret; CREATE TABLE v (LIKE kept INCLUDING ALL);";
    server.sql(&[copies, &insert("u", 1), &insert("v", 1), "INSERT INTO t VALUES (2)"].concat());
    expect(&mut run, &[json!({"id": 2})]);
    expect_problem(&mut run, "public.u is not captured");
    expect_problem(&mut run, "public.v is not captured");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_excluded_partition_stops_its_root_and_an_excluded_root_hides_its_partitions() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE root (id int PRIMARY KEY, note text DEFAULT 'private') PARTITION BY LIST (id);
         CREATE TABLE middle PARTITION OF root DEFAULT PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF middle DEFAULT;
         CREATE TABLE t (id int PRIMARY KEY); INSERT INTO root VALUES (1); INSERT INTO t VALUES (2)",
    );
    let keys = |excluded, exempt| {
        [("publish.via.partition.root", "true"), ("table.exclude.list", excluded), ("masking.exempt.list", exempt)]
    };
    for (excluded, exempt) in [("public.leaf", ""), ("public.middle", ""), ("public.leaf", "public.root")] {
        let found = PostgresSource::default().info().config_def.warnings(&server.config(&keys(excluded, exempt)));
        let is_stopped = found.iter().any(|one| one.kind == DiagnosticKind::TABLE_NOT_CAPTURED);
        assert_eq!(is_stopped, exempt.is_empty(), "{found:?}");
    }

    let mut run = server.source(&keys("public.leaf", ""), &Offsets::default());
    expect(&mut run, &[json!({"id": 2})]);
    server.sql("INSERT INTO root VALUES (3); INSERT INTO t VALUES (4)");
    expect(&mut run, &[json!({"id": 4})]);
    expect_problem(&mut run, "public.root is stopped");
    assert!(run.context.diagnostics().iter().any(|one| one.severity == Severity::Degraded));
    run.stop();

    let by_partition = [("table.exclude.list", "public.root"), ("slot.name", "other"), ("publication.name", "other")];
    let mut run = server.source(&by_partition, &Offsets::default());
    expect(&mut run, &[json!({"id": 2}), json!({"id": 4})]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_snapshot_of_a_parent_omits_the_children_that_have_rules() {
    let server = Server::start();
    server.sql(
        "CREATE TABLE a (id int PRIMARY KEY, note text); CREATE TABLE excluded (PRIMARY KEY (id)) INHERITS (a);
         CREATE TABLE b (id int PRIMARY KEY, email text); CREATE TABLE masked (PRIMARY KEY (id)) INHERITS (b);
         INSERT INTO a VALUES (1); INSERT INTO excluded VALUES (2, 'private'); INSERT INTO masked VALUES (3, 'private')",
    );

    let rules = [("table.exclude.list", "public.excluded"), ("column.mask.with.3.chars", "public.masked.email")];
    let mut run = server.source(&rules, &Offsets::default());
    expect(&mut run, &[json!({"id": 1, "note": null}), json!({"id": 3, "email": "***"})]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_unchecked_rule_that_matches_nothing_stops_its_table() {
    let server = Server::start();
    server.sql("CREATE TABLE people (id int PRIMARY KEY, email text, tax text); CREATE TABLE t (id int PRIMARY KEY)");
    server.sql(&(insert("people", 1) + "INSERT INTO t VALUES (2)"));

    let mut run = server.source(&[("column.exclude.list", "public.people.emial")], &Offsets::default());
    expect(&mut run, &[json!({"id": 2})]);
    server.sql(&(insert("people", 3) + "INSERT INTO t VALUES (4)"));
    expect(&mut run, &[json!({"id": 4})]);

    expect_problem(&mut run, "table public.people is stopped");
    run.stop();
}
