//! The upserts into an empty table are copied, with the same result as if they were upserted.

use super::world::{Class, row, tombstone};
use crate::server::Server;
use levada_connector_api::{SinkRecord, testkit::SinkRun};
use std::ops::Range;

const KEYED: &str = "CREATE TABLE {t} (id int PRIMARY KEY, name text)";
const PARTITIONED: &str = "CREATE TABLE {t} (id int PRIMARY KEY, name text) PARTITION BY RANGE (id);
    CREATE TABLE {t}_low PARTITION OF {t} FOR VALUES FROM (0) TO (100); CREATE TABLE {t}_rest PARTITION OF {t} DEFAULT";
const NUMBER_ROWS: &str =
    "CREATE SEQUENCE {t}_numbers; CREATE FUNCTION {t}_number() RETURNS trigger LANGUAGE plpgsql AS
    $$ BEGIN new.name = nextval('{t}_numbers'); RETURN new; END $$";

/// A server that logs the statements that write.
pub(super) fn logging_server() -> Server {
    Server::with(&["log_statement=mod", "log_parameter_max_length=0"])
}

/// How often COPY has run directly on a table whose name begins with `prefix`, and how often it has failed.
pub(super) fn copies(server: &Server, prefix: &str) -> (usize, usize) {
    let (log, copy) = (server.log(), format!("COPY \"public\".\"{prefix}"));
    let count = |kind: &str| log.lines().filter(|line| line.contains(kind) && line.contains(&copy)).count();
    (count("LOG:"), count("STATEMENT:"))
}

fn sink(server: &Server, table: &str, url_options: &str, keys: &[(&str, &str)]) -> SinkRun {
    let url = format!("jdbc:postgresql://127.0.0.1:{}/d?user=postgres{url_options}", server.port());
    let own = [("insert.mode", "upsert"), ("pk.mode", "record_key"), ("delete.enabled", "true")];
    let keys = [&own[..], &[("table.name.format", table), ("connection.url", &url)], keys].concat();
    server.sink(Class::Confluent, &keys)
}

/// A batch of rows, whose offsets begin at `offset`. Each has a name of its own.
fn rows(offset: i64, ids: Range<i32>) -> Vec<SinkRecord> {
    (offset..).zip(ids).map(|(offset, id)| row(offset, id, &format!("\\N\t{offset}"))).collect()
}

/// Two batches of new keys, two that repeat some, and one of new keys.
fn overlapping() -> Vec<Vec<SinkRecord>> {
    vec![rows(0, 0..300), rows(300, 300..600), rows(600, 599..900), rows(1000, 0..300), rows(1300, 900..1200)]
}

fn content(server: &Server, table: &str) -> String {
    server.sql(&format!("SELECT * FROM {table} ORDER BY id"))
}

/// Writes the batches to two tables, one of them without any COPY, and compares the rows, the rejected records and the errors.
/// Returns the [`copies`].
fn compare(
    server: &Server,
    case: &str,
    ddl: &str,
    keys: &[(&str, &str)],
    batches: &[Vec<SinkRecord>],
) -> (usize, usize) {
    let [copied, upserted] = [("copied", ""), ("upserted", "&prepareThreshold=0")].map(|(way, url_options)| {
        let table = format!("{case}_{way}");
        server.sql(&ddl.replace("{t}", &table));
        let mut sink = sink(server, &table, url_options, keys);
        sink.context.tolerate_errors();
        let error = batches.iter().find_map(|batch| sink.put(batch).err()).map(|error| error.to_string());
        let rejected: Vec<_> = sink.context.reported().iter().map(|(record, _)| record.offset).collect();
        sink.stop();
        (content(server, &table), rejected, error.map(|error| error.replace(&table, "t")))
    });
    assert_ne!(upserted, (String::new(), Vec::new(), None), "{case}: nothing has happened");
    assert_eq!(copied, upserted, "{case}");
    copies(server, &format!("{case}_copied"))
}

#[levada_server_test::needs_server]
#[test]
fn copies_until_the_first_failure() {
    let server = logging_server();
    let check = |case: &str, ddl: &str, batches: &[Vec<SinkRecord>]| compare(&server, case, ddl, &[], batches);
    assert_eq!(check("repeated", KEYED, &overlapping()), (3, 1));
    assert_eq!(check("partitioned", PARTITIONED, &overlapping()), (3, 1));
    let more =
        format!("{KEYED}; ALTER TABLE {{t}} ADD c int NOT NULL DEFAULT 7, ADD g int GENERATED ALWAYS AS (-id) STORED");
    assert_eq!(check("defaults", &more, &overlapping()), (3, 1));
    assert_eq!(
        check("small_start", KEYED, &[rows(0, 0..5), rows(5, 5..300), rows(300, 0..5), rows(305, 300..600)]),
        (2, 0)
    );
    assert_eq!(check("filled", &format!("{KEYED}; INSERT INTO {{t}} VALUES (5000)"), &overlapping()), (0, 0));

    let merged =
        [rows(0, 0..300), rows(300, 100..200), vec![tombstone(400, 7), tombstone(401, 8), row(402, 8, "back")]];
    let deleting = [vec![tombstone(403, 9), tombstone(404, 10), row(405, 10, "back")], rows(406, 300..600)];
    assert_eq!(check("deletes", KEYED, &[merged.concat(), deleting.concat()]), (2, 0));

    let twins =
        |offset: i64| vec![row(offset, 2000 + offset as i32, "twin"), row(offset + 1, 4000 + offset as i32, "twin")];
    let with_twins =
        [rows(0, 0..300), [rows(300, 300..600), twins(600)].concat(), [rows(602, 600..900), twins(902)].concat()];
    assert_eq!(check("unique", "CREATE TABLE {t} (id int PRIMARY KEY, name text UNIQUE)", &with_twins), (2, 1));
    assert_eq!(
        check("invalid", "CREATE TABLE {t} (id int PRIMARY KEY CHECK (id % 400 <> 13), name text)", &overlapping()),
        (1, 1)
    );

    // The commit fails, and not the COPY.
    let parent =
        "CREATE TABLE {t}_parent AS SELECT generate_series(1, 2000) AS id; ALTER TABLE {t}_parent ADD UNIQUE (id);
                  CREATE TABLE {t} (id int PRIMARY KEY REFERENCES {t}_parent (id) DEFERRABLE, name text)";
    assert_eq!(compare(&server, "deferred", parent, &[("defer.constraints", "true")], &overlapping()), (3, 1));
}

#[levada_server_test::needs_server]
#[test]
fn upserts_where_copy_would_differ() {
    let server = logging_server();
    let trigger = "CREATE TRIGGER number BEFORE INSERT ON {t}_rest FOR EACH ROW EXECUTE FUNCTION {t}_number()";
    let rejection = "CREATE FUNCTION {t}_reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no' USING ERRCODE = 'XX000'; END $$;
                   CREATE TRIGGER reject AFTER UPDATE ON {t} EXECUTE FUNCTION {t}_reject()";
    let cases = [
        ("row_trigger", format!("{PARTITIONED}; {NUMBER_ROWS}; {trigger}")),
        ("statement_trigger", format!("{KEYED}; {rejection}")),
        ("rule", format!("{KEYED}; CREATE RULE discard AS ON INSERT TO {{t}} WHERE new.id < 100 DO INSTEAD NOTHING")),
        ("row_security", format!("{KEYED}; ALTER TABLE {{t}} ENABLE ROW LEVEL SECURITY")),
        ("serial", format!("{KEYED}; ALTER TABLE {{t}} ADD n serial")),
        ("identity", format!("{KEYED}; ALTER TABLE {{t}} ADD n int GENERATED ALWAYS AS IDENTITY")),
        (
            "domain",
            format!("{KEYED}; CREATE DOMAIN {{t}}_d int CHECK (VALUE IS NOT NULL); ALTER TABLE {{t}} ADD d {{t}}_d"),
        ),
        ("no_key", "CREATE TABLE {t} (id int, name text)".to_owned()),
        (
            "partial_key",
            "CREATE TABLE {t} (id int, name text); CREATE UNIQUE INDEX ON {t} (id) WHERE id < 0".to_owned(),
        ),
        ("deferred_key", "CREATE TABLE {t} (id int PRIMARY KEY INITIALLY DEFERRED, name text)".to_owned()),
        ("deferred_unique", "CREATE TABLE {t} (id int PRIMARY KEY, name text UNIQUE INITIALLY DEFERRED)".to_owned()),
        ("view", "CREATE TABLE {t}_base (id int PRIMARY KEY, name text); CREATE VIEW {t} AS TABLE {t}_base".to_owned()),
    ];
    for (case, ddl) in cases {
        assert_eq!(
            compare(&server, case, &ddl, &[("max.retries", "0")], &[rows(0, 0..200), rows(200, 199..400)]),
            (0, 0),
            "{case}"
        );
    }
}

#[levada_server_test::needs_server]
#[test]
fn notices_a_trigger_that_is_created_during_the_load() {
    let server = logging_server();
    server.sql(&format!("{KEYED}; {NUMBER_ROWS}").replace("{t}", "t"));
    let mut sink = sink(&server, "t", "", &[]);
    sink.put(&rows(0, 0..300)).unwrap();
    server.sql("CREATE TRIGGER number BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION t_number()");
    sink.put(&rows(300, 299..600)).unwrap();
    assert_eq!((copies(&server, "t"), server.sql("SELECT last_value FROM t_numbers")), ((1, 0), "301".to_owned()));
}

#[levada_server_test::needs_server]
#[test]
fn tasks_and_restarts_share_a_table() {
    let server = logging_server();
    server.sql(&KEYED.replace("{t}", "t"));
    let once = [("exactly.once.mode", "transaction")];
    let progress = || server.sql("SELECT count(*), (SELECT max(next_offset) FROM connect_offsets) FROM t");
    let mut first = sink(&server, "t", "", &once);
    first.put(&rows(0, 0..300)).unwrap();
    assert_eq!((copies(&server, "t"), progress()), ((1, 0), "300|300".to_owned()));

    // Another writer commits a key while COPY waits for it. The offset survives the rollback of the COPY.
    let mut other = server.transaction("INSERT INTO t VALUES (400, 'other')");
    std::thread::scope(|scope| {
        scope.spawn(|| first.put(&rows(300, 300..600)).unwrap());
        server.wait_for("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'COPY%'");
        other.run("COMMIT").unwrap();
    });
    assert_eq!((copies(&server, "t"), progress()), ((2, 1), "600|600".to_owned()));
    drop(first);

    let mut restarted = sink(&server, "t", "", &once);
    restarted.put(&rows(300, 300..900)).unwrap();
    sink(&server, "t", "", &[]).put(&rows(0, 0..300)).unwrap();
    assert_eq!((copies(&server, "t"), progress()), ((2, 1), "900|900".to_owned()));
    assert_eq!(server.sql(r"SELECT count(*) FROM t WHERE name = E'\\N\t' || id"), "900");
}
