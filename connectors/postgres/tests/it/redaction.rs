//! Masked and excluded values stay hidden through migrations (invariant 16).

use crate::{
    json::json,
    server::{Server, until},
};
use levada_connector_api::{
    SourceConnector as _,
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
    server.sql(&(insert("t", 1) + &insert("secret", 1)));
    let rules = [
        ("column.mask.with.3.chars", "public.t.email"),
        ("column.exclude.list", "public.t.tax"),
        ("table.exclude.list", "public.secret"),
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
    until("the report", || {
        expect(&mut run, &[]);
        run.context.problems().iter().any(|it| it.text.contains("column public.t.contact is left out"))
    });
    run.stop();
}

#[test]
fn without_a_preset() {
    rules_follow_migrations(&[]);
}

#[test]
fn in_a_mirror() {
    rules_follow_migrations(&[("preset", "mirror")]);
}

#[test]
fn in_a_change_log() {
    rules_follow_migrations(&[("preset", "changes")]);
}
