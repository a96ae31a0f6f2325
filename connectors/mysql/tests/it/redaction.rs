//! Masked and excluded values stay hidden (invariant 16).

use crate::{
    run::{Run, config, on_both_servers},
    server::Server,
};
use levada_connector_api::{DiagnosticKind, PreviewLimits, SourceConnector, SourceTaskContext, testkit::Offsets};
use levada_connector_mysql::MySqlSource;
use std::time::Duration;

on_both_servers!(
    rules_follow_migrations,
    an_unexplained_column_is_withheld,
    a_rename_during_a_snapshot_reveals_nothing,
    an_unlogged_rename_of_a_table_reveals_nothing,
    a_work_table_is_masked_and_an_excluded_one_replaces_no_other,
    renames_in_a_gap_reveal_nothing,
    neither_a_partition_nor_a_trigger_reveals_a_value,
    a_reset_after_an_unseen_rename_is_rejected,
    an_unlogged_rename_before_a_read_reveals_nothing,
    column_grants_are_respected,
    a_mirror_copies_one_database,
    ineffective_rules_are_findings,
    an_unchecked_rule_that_matches_nothing_stops_its_table,
);

mod other_names {
    use super::*;

    on_both_servers!(
        computed_columns_are_withheld,
        a_statement_that_reads_hidden_values_is_omitted,
        an_unlogged_rename_onto_a_captured_name_reveals_nothing,
        a_new_copy_of_a_table_reveals_nothing,
        a_logged_drop_withholds_nothing,
    );
}

const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY, email TEXT, tax TEXT); CREATE TABLE secret LIKE t;
    INSERT INTO t VALUES (1, 'private', 'private'); INSERT INTO secret SELECT * FROM t";
const RULES: [(&str, &str); 4] = [
    ("column.mask.with.3.chars", "d.t.email"),
    ("column.exclude.list", "d.t.tax"),
    ("table.exclude.list", "d.secret,d._.*"),
    ("include.query", "true"),
];

fn insert(table: &str, id: u32) -> String {
    format!("INSERT INTO {table} VALUES ({id}, 'private', 'private')")
}

fn assert_hidden(run: &Run) {
    for record in &run.records {
        assert!(!format!("{record:?}").contains("private"), "{}", crate::run::short(record));
    }
}

fn rules_follow_migrations(server: &Server) {
    for preset in [&[][..], &[("preset", "mirror")]] {
        server.reset(TABLES);
        let mut run = Run::start(server, &[&RULES, preset].concat());
        run.until("the first read", |run| run.has_sent("r t 1|***"));
        run.sync(server);
        run.task.task.stop();
        server.run(&format!("ALTER TABLE t RENAME COLUMN email TO tmp, CHANGE tax tax_id TEXT; {}", insert("t", 2)));
        server.run(&format!(
            "ALTER TABLE t RENAME COLUMN tmp TO mail; RENAME TABLE secret TO vault; {}",
            insert("vault", 2)
        ));
        run.restart(&[]);
        assert!(run.sync(server).contains(&"c t 2|***".to_owned()));
        run.restart(&[]);
        server.run("CREATE TABLE _t_new LIKE t; RENAME TABLE t TO old, _t_new TO t");
        server.run(&[insert("t", 3), insert("old", 4), insert("vault", 5)].join(";"));
        run.until("both tables", |run| {
            ["t 3", "old 4"].iter().all(|row| ["c", "r"].iter().any(|op| run.has_sent(&format!("{op} {row}|***"))))
        });
        run.sync(server);
        assert_hidden(&run);
        assert!(run.has_problem("d.old.mail keeps the mask") && run.has_problem("was excluded as d.secret"));

        let (source, mut config) = (MySqlSource::mysql(), run.config.clone());
        let offsets = serde_json::to_string(&run.task.context.stored_offsets().unwrap()).unwrap();
        config.insert("levada.redaction.offsets".to_owned(), offsets);
        let found = source.info().config_def.warnings(&config);
        assert_eq!(found.iter().filter_map(|one| one.occurrence.as_deref()).collect::<Vec<_>>(), ["d._.*"]);
        let preview = || source.preview(&config, &PreviewLimits::new(100, 1 << 20, Duration::from_secs(60)));
        run.records = preview().unwrap().unwrap();
        assert!(run.has_sent("r old 4|***"));
        assert_hidden(&run);
        server.run("RENAME TABLE old TO older");
        assert!(preview().unwrap_err().message.contains("table d.old has masked or excluded values"));
    }
}

fn an_unexplained_column_is_withheld(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &RULES);
    server.run("SET sql_log_bin = 0; ALTER TABLE t RENAME COLUMN email TO mail");
    server.run(&insert("t", 2));
    assert_eq!(run.sync(server), ["c t 2"]);
    run.until("the report", |run| run.has_problem("column d.t.mail is left out"));
    run.restart(&[("column.mask.with.3.chars", "d.t.mail")]);
    server.run(&format!("{}; ALTER TABLE t MODIFY mail BLOB; {}", insert("t", 3), insert("t", 4)));
    assert_eq!(run.sync(server), ["c t 3|***", "c t 4|NULL"]);
    assert!(!run.has_problem("is left out"));
}

fn an_unlogged_rename_of_a_table_reveals_nothing(server: &Server) {
    for preset in [&[][..], &[("preset", "mirror")]] {
        for (table, report) in [("t", "d.u.email keeps the mask"), ("secret", "rows of the excluded table d.secret")] {
            server.reset(TABLES);
            let mut run = Run::streaming(server, &[&RULES, preset].concat());
            server.run(&format!(
                "SET sql_log_bin = 0; RENAME TABLE {table} TO u; SET sql_log_bin = 1; {}",
                insert("u", 2)
            ));
            run.sync(server);
            // A start scans the catalog.
            run.restart(&[]);
            run.until(report, |run| {
                run.has_problem(report) && (table == "secret" || run.has_sent("c u 2|***") || run.has_sent("r u 2|***"))
            });
            server.run(&insert("u", 3));
            run.sync(server);
            assert_hidden(&run);
        }
    }
}

fn a_work_table_is_masked_and_an_excluded_one_replaces_no_other(server: &Server) {
    server.reset(&format!("{TABLES}; CREATE TABLE u LIKE t"));
    let mut run = Run::streaming(server, &[RULES[0], RULES[1], ("table.exclude.list", "d.secret")]);
    server.run("CREATE TABLE _t_gho LIKE t; INSERT INTO _t_gho SELECT * FROM t");
    server.run(&format!("RENAME TABLE u TO old, secret TO u; {}", insert("u", 2)));
    assert_eq!(run.sync(server), ["c _t_gho 1|***"]);
    run.until("the report", |run| run.has_problem("rows of the excluded table d.secret"));
    run.restart(&[("table.exclude.list", "")]);
    server.run(&insert("u", 3));
    assert!(run.sync(server).contains(&"c u 3|private|private".to_owned()));
}

fn renames_in_a_gap_reveal_nothing(server: &Server) {
    for key in [("snapshot.mode", "when_needed"), ("preset", "mirror")] {
        server.reset(TABLES);
        let mut run = Run::streaming(server, &[&RULES[..], &[key]].concat());
        run.task.task.stop();
        server.run("RENAME TABLE secret TO vault, t TO u; ALTER TABLE u RENAME COLUMN email TO mail, ADD z INT");
        server.purge();
        run.restart(&[]);
        run.until("the report", |run| run.has_problem("table d.vault is not captured"));
        run.sync(server);
        run.restart(&[("table.exclude.list", "d.vault")]);
        run.until("the report", |run| run.has_problem("column d.u.mail is left out"));
        server.run("UPDATE u SET z = 1");
        run.sync(server);
        assert_hidden(&run);
    }
}

fn neither_a_partition_nor_a_trigger_reveals_a_value(server: &Server) {
    server.reset(&format!(
        "{TABLES}; CREATE TABLE x LIKE t; ALTER TABLE t PARTITION BY HASH (id) PARTITIONS 2; CREATE TABLE log (id INT);
         CREATE TRIGGER logs AFTER INSERT ON secret FOR EACH ROW INSERT INTO log VALUES (NEW.id)"
    ));
    let mut run = Run::streaming(server, &RULES);
    server.run("ALTER TABLE t EXCHANGE PARTITION p1 WITH TABLE x; DELETE FROM x");
    server.run(&format!("/*!80000 SET binlog_rows_query_log_events = ON */; {}", insert("secret", 2)));
    assert_eq!(run.sync(server), ["d x 1|***", "- x 1", "c log 2"]);
    assert_hidden(&run);
}

fn a_reset_after_an_unseen_rename_is_rejected(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::streaming(server, &RULES);
    run.task.task.stop();
    server.run("RENAME TABLE secret TO vault");
    run.offsets = Offsets::default();
    for (partition, offset) in run.task.context.stored_offsets().unwrap() {
        if offset.contains_key("levada_retained") {
            run.offsets.set(&partition, offset);
        }
    }
    run.restart(&[]);
    assert!(run.error().contains("table d.secret has masked or excluded values"));
    run.restart(&[("table.exclude.list", "d.vault")]);
    assert_eq!(run.sync(server), ["r t 1|***"]);
    assert_hidden(&run);
}

fn a_rename_during_a_snapshot_reveals_nothing(server: &Server) {
    server.reset(&format!(
        "{TABLES}; CREATE TABLE a (n INT PRIMARY KEY); INSERT INTO a SELECT n FROM numbers WHERE n <= 500"
    ));
    let mut run = Run::start(server, &[&RULES[..], &[("max.batch.size", "10")]].concat());
    run.until("the first rows", |run| !run.records.is_empty());
    server.run("ALTER TABLE t RENAME COLUMN email TO old; ALTER TABLE t ADD email TEXT");
    run.sync(server);
    assert!(run.has_sent("r t 1|***|***"));
    assert_hidden(&run);
}

fn computed_columns_are_withheld(server: &Server) {
    for preset in [&[][..], &[("preset", "mirror")]] {
        server.reset(&format!(
            "{TABLES}; ALTER TABLE t ADD a TEXT AS (concat('x', email)) STORED, ADD b TEXT AS (lower(a)), ADD n INT AS (id + 1)"
        ));
        let mut run = Run::start(server, &[&RULES, preset].concat());
        run.until("the first read", |run| run.has_sent("r t 1|***|2") && run.has_problem("d.t.b is left out"));
        run.sync(server);
        run.task.task.stop();
        server.run(&format!(
            "ALTER TABLE t ADD c TEXT AS (tax); {}; ALTER TABLE t DROP c",
            insert("t (id, email, tax)", 2)
        ));
        run.restart(&[]);
        assert!(run.sync(server).contains(&"c t 2|***|3".to_owned()));
        assert_hidden(&run);
        run.restart(&[("masking.exempt.list", "d.t.a")]);
        server.run(&insert("t (id, email, tax)", 3));
        run.until("the exempt column", |run| {
            ["c", "r"].iter().any(|op| run.has_sent(&format!("{op} t 3|***|xprivate|4")))
        });
    }
}

fn a_statement_that_reads_hidden_values_is_omitted(server: &Server) {
    server.reset(&format!(
        "{TABLES}; CREATE TABLE log (n INT); CREATE VIEW v AS SELECT n, email FROM log JOIN t ON n = id"
    ));
    let mut run = Run::streaming(server, &RULES);
    server.run(
        "/*!80000 SET binlog_rows_query_log_events = ON */; INSERT INTO log SELECT id FROM secret WHERE email = 'private';
         UPDATE v SET n = 2 WHERE email = 'private'; INSERT INTO log VALUES (3)",
    );
    assert_eq!(run.sync(server), ["c log 1", "u log 2", "c log 3"]);
    assert_hidden(&run);
    assert!(format!("{:?}", run.records).contains("INSERT INTO log VALUES (3)"));
}

fn an_unlogged_rename_onto_a_captured_name_reveals_nothing(server: &Server) {
    let (table, column) = ("table d.u is not captured", "column d.u.email is left out");
    let outside = [("database.include.list", ""), ("database.exclude.list", "e")];
    for (keys, columns, rename, report) in [
        (&[][..], "LIKE t", "DROP TABLE u; RENAME TABLE secret TO u", table),
        (&[("preset", "mirror")], "LIKE t", "RENAME TABLE u TO old, t TO u", column),
        (&[("preset", "mirror")], "(id INT, n INT)", "RENAME TABLE u TO x, secret TO u, x TO secret", table),
        (&outside, "LIKE t", "DROP TABLE u; RENAME TABLE e.t TO u", table),
    ] {
        server.reset(&format!("{TABLES}; CREATE TABLE u {columns}; CREATE DATABASE e; CREATE TABLE e.t LIKE t"));
        let mut run = Run::streaming(server, &[&RULES, keys].concat());
        server.run("INSERT INTO u (id) VALUES (5)");
        run.sync(server);
        server.run(&format!("SET sql_log_bin = 0; {rename}; SET sql_log_bin = 1; {}", insert("u", 2)));
        run.until(rename, |run| run.has_problem(report));
        run.restart(&[]);
        server.run(&format!("{}; DROP DATABASE e", insert("u", 3)));
        run.sync(server);
        assert_hidden(&run);
    }
}

fn a_logged_drop_withholds_nothing(server: &Server) {
    server.reset(&format!("{TABLES}; CREATE VIEW _v AS SELECT * FROM t"));
    let mut run = Run::streaming(server, &RULES);
    run.task.task.stop();
    // The statement follows several pages of events and a rotation.
    server.run(&(2..102).map(|id| insert("t", id)).collect::<Vec<_>>().join(";"));
    server.run("FLUSH BINARY LOGS; DROP TABLE secret; DROP VIEW _v; CREATE TABLE later (id INT PRIMARY KEY)");
    run.restart(&[]);
    assert_eq!(run.sync(server).len(), 100);
    let history = serde_json::json!({"server": "p", "levada_table": "d.later"});
    run.until("a scan", |run| run.offsets.get(history.as_object().unwrap()).is_some());
    server.run(&insert("t", 102));
    assert_eq!(run.sync(server), ["c t 102|***"]);
}

fn an_unlogged_rename_before_a_read_reveals_nothing(server: &Server) {
    server.reset(&format!("{TABLES}; CREATE TABLE u LIKE t"));
    let mut run = Run::streaming(server, &[&RULES[..], &[("preset", "mirror")]].concat());
    server.run("SET sql_log_bin = 0; RENAME TABLE u TO old, t TO u");
    run.signal("execute-snapshot", serde_json::json!({"data-collections": ["d.u"]}));
    run.until("the read", |run| run.records.iter().any(|record| crate::run::short(record).starts_with("r u 1")));
    assert_hidden(&run);
}

fn a_new_copy_of_a_table_reveals_nothing(server: &Server) {
    for preset in [&[][..], &[("preset", "mirror")]] {
        server.reset(&format!("{TABLES}; ALTER TABLE secret RENAME COLUMN tax TO pin"));
        let mut run = Run::streaming(server, &[&RULES[..2], &[("table.exclude.list", "d.secret")], preset].concat());
        for (copy, table) in [("u", "t"), ("vault", "secret"), ("_secret_gho", "secret")] {
            server.run(&format!("CREATE TABLE {copy} LIKE {table}; INSERT INTO {copy} SELECT * FROM {table}"));
        }
        run.until("the copy", |run| run.has_sent("c u 1") || run.has_sent("r u 1"));
        run.until("the reports", |run| {
            run.has_problem("d.u.tax is left out") && run.has_problem("d.vault is not captured")
        });
        run.sync(server);
        assert_hidden(&run);
    }
}

fn column_grants_are_respected(server: &Server) {
    server.reset(&format!(
        "{TABLES}; CREATE USER partial@'127.0.0.1'; GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO partial@'127.0.0.1';
         GRANT SELECT ON mark TO partial@'127.0.0.1'; GRANT SELECT (id) ON t TO partial@'127.0.0.1'"));
    let user = ("database.user", "partial");
    let mut run = Run::streaming(server, &[user]);
    server.run(&insert("t", 2));
    assert_eq!(run.sync(server), ["c t 2"]);
    let keys = [user, ("preset", "mirror")];
    let rejection = MySqlSource::mysql().info().config_def.check(&config(server, &keys)).unwrap_err();
    assert!(rejection.to_string().contains("only single columns of table d.t"), "{rejection}");
    let mut run = Run::start(server, &keys);
    run.until("the report", |run| run.has_problem("only single columns of table d.t"));
    server.run(&insert("t", 3));
    run.sync(server);
    assert_hidden(&run);
}

fn a_mirror_copies_one_database(server: &Server) {
    server.reset("CREATE DATABASE D; CREATE TABLE D.t (id INT PRIMARY KEY); INSERT INTO D.t VALUES (1)");
    let mut run = Run::streaming(server, &[("preset", "mirror")]);
    server.run("INSERT INTO D.t VALUES (2); DROP DATABASE D");
    run.sync(server);
    assert!(run.records.iter().all(|record| &*record.topic == "p.d.mark"));
}

fn ineffective_rules_are_findings(server: &Server) {
    server.reset("CREATE TABLE t (id CHAR(5) PRIMARY KEY, pin INT, email TEXT)");
    // Not all tables are probed, and these precede `t`.
    server.run(&(0..200).map(|n| format!("CREATE TABLE a{n} (n INT)")).collect::<Vec<_>>().join(";"));
    let config = config(server, &[("column.mask.with.3.chars", ".*id,d.t.pin,.*email,t.email")]);
    let found = MySqlSource::mysql().info().config_def.warnings(&config);
    assert!(found.iter().all(|one| one.kind == DiagnosticKind::INEFFECTIVE_MASK), "{found:?}");
    assert_eq!(found.iter().filter_map(|one| one.occurrence.as_deref()).collect::<Vec<_>>(), ["t.email"]);
}

fn an_unchecked_rule_that_matches_nothing_stops_its_table(server: &Server) {
    server.reset(TABLES);
    let mut run = Run::start(server, &[("column.exclude.list", "d.t.emial"), ("table.exclude.list", "d.secrets")]);
    run.sync(server);
    server.run(&[insert("t", 2), insert("secret", 2)].join(";"));
    run.sync(server);

    assert_hidden(&run);
    assert!(run.has_problem("table d.t is stopped, because d.t.emial matches no column"));
    assert!(run.has_problem("table d.secret is stopped"));

    run.restart(&[("column.exclude.list", "d.t.(email|tax)"), ("table.exclude.list", "d.secret")]);
    server.run(&insert("t", 3));
    assert_eq!(run.sync(server), ["c t 3"]);
}
