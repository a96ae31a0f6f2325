//! Masked and excluded values stay hidden (invariant 16).

use crate::{
    run::{Run, config, on_both_servers},
    server::Server,
};
use levada_connector_api::{DiagnosticKind, SourceConnector};
use levada_connector_mysql::MySqlSource;

on_both_servers!(
    rules_follow_migrations,
    an_unexplained_column_is_withheld,
    a_rename_during_a_snapshot_reveals_nothing,
    column_grants_are_respected,
    a_mirror_copies_one_database,
    ineffective_rules_are_findings,
);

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
    let config = config(server, &[("column.mask.with.3.chars", "d.t.id,d.t.pin,d.t.email,t.email")]);
    let found = MySqlSource::mysql().info().config_def.warnings(&config);
    assert!(found.iter().all(|one| one.kind == DiagnosticKind::INEFFECTIVE_MASK), "{found:?}");
    assert_eq!(
        found.iter().filter_map(|one| one.occurrence.as_deref()).collect::<Vec<_>>(),
        ["d.t.id", "d.t.pin", "t.email"]
    );
}
