//! `preset=changes`: exact values, and tables that join and leave the publication.

use crate::{footprint::remedy, json::json, server::Server, world::TakeEvents as _};
use levada_connector_api::{
    DiagnosticKind, SourceRecord, TaskSignal,
    testkit::{Offsets, SourceRun},
};
use levada_table_format::records::{RefillMark, TableAnnouncement};
use levada_table_sync::RepairEnd;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

fn server(tables: &str) -> Server {
    let server = Server::start();
    server.create_app_role();
    server.app(tables);
    server
}

/// The text of a refill's end marker, which has no value.
const END: &str = "null null null";

/// The table, operation and id of the next events.
fn events(run: &mut SourceRun, count: usize) -> Vec<String> {
    let values = run.take_events(count).into_iter().map(|record| json(&record.value));
    values
        .map(|value| format!("{} {} {}", value["source"]["table"], value["op"], value["after"]["id"]).replace('"', ""))
        .collect()
}

#[levada_server_test::needs_server]
#[test]
fn values_are_complete_and_only_captured_tables_are_published() {
    let server = server(
        "CREATE TABLE t (id int PRIMARY KEY, status text DEFAULT 'paid', big text, имя int, год int);
         ALTER TABLE t ALTER big SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, 'new', repeat('x', 9000), 2, 3);
         CREATE TABLE other (v int)",
    );
    let selection = [("table.include.list", "public.(t|bag)")];
    let offsets = Offsets::default();
    let mut run = server.preset_source("changes", &selection, &offsets);
    assert_eq!(events(&mut run, 1), ["t r 1"]);
    server.app("UPDATE t SET status = NULL; DELETE FROM other");
    let after = &json(&run.take_events(1)[0].value)["after"];
    assert_eq!(*after, json!({"id": 1, "status": null, "big": "x".repeat(9000), "___": 2, "____5": 3}));
    server.app("DELETE FROM t; TRUNCATE t");
    assert_eq!(events(&mut run, 2), ["t d null", "t t null"]);
    assert_eq!(server.sql("SELECT slot_name FROM pg_replication_slots"), "levada_changes_p");
    assert_eq!((server.published().as_str(), run.context.diagnostics()), ("t", Vec::new()));
    server.app("ALTER TABLE t RENAME TO old");
    run.poll_until(|_| server.published().is_empty());

    // The role owns a table without a key, so that is captured too.
    server.app("CREATE TABLE bag AS SELECT 1 AS id");
    assert_eq!(events(&mut run, 1), ["bag r 1"]);
    server.app("UPDATE bag SET id = 2");
    assert_eq!(events(&mut run, 1), ["bag u 2"]);
    assert_eq!(server.sql("SELECT relreplident FROM pg_class WHERE relname = 'other'"), "d");

    // Even after a restart, the source takes its own change back, but not a user's.
    let is_full = || server.sql("SELECT relreplident FROM pg_class WHERE relname = 'bag'") == "f";
    run.commit().unwrap();
    run.stop();
    server.app("ALTER TABLE bag ADD PRIMARY KEY (id)");
    let mut run = server.preset_source("changes", &selection, &offsets);
    run.poll_until(|_| !is_full());

    server.app("ALTER TABLE bag REPLICA IDENTITY FULL; CREATE TABLE t (id int PRIMARY KEY)");
    run.poll_until(|_| server.published() == "bag t");
    assert!(is_full());
    let keys = [("publication.autocreate.mode", "filtered"), ("publication.name", "levada_changes_p")];
    let found = crate::doctor::advice(&server, &keys);
    assert!(found.iter().any(|(_, text)| text.contains(r#""bag" REPLICA IDENTITY DEFAULT"#)), "{found:?}");
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_table_that_loses_its_key_is_unpublished_and_rejoins_after_a_truncation() {
    let server = server("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2)");
    let keys = [("replica.identity.autoset.keyless", "false")];
    let mut run = server.preset_source("changes", &keys, &Offsets::default());
    assert!(run.poll_until(|_| server.last_source_streams()).is_empty());
    server.app("UPDATE t SET id = id; ALTER TABLE t ADD PRIMARY KEY (id)");
    assert_eq!(events(&mut run, 2), ["t r 1", "t r 2"]);
    server.app("ALTER TABLE t DROP CONSTRAINT t_pkey");
    run.poll_until(|_| server.published().is_empty());
    server.app("DELETE FROM t WHERE id = 1");
    server.app(&remedy(&mut run, &DiagnosticKind::TABLE_NOT_CAPTURED, Some("public.t")));
    assert_eq!(events(&mut run, 3), ["t t null", "t r 2", END]);
    run.poll_until(|run| run.context.diagnostics().is_empty());
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_swapped_table_is_read_after_the_backlog_of_the_old_one_and_a_resync_resyncs_it() {
    let server = server("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let (offsets, keys) = (Offsets::default(), [("signal.poll.interval.ms", "100")]);
    let mut run = server.preset_source("changes", &keys, &offsets);
    assert_eq!(events(&mut run, 1), ["t r 1"]);
    run.commit().unwrap();
    run.stop();
    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    server.app("INSERT INTO t VALUES (2); DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (3)");
    let mut run = server.preset_source("changes", &keys, &offsets);
    assert_eq!(events(&mut run, 4), ["t c 2", "t t null", "t r 3", END]);
    let text = json!({"type": "execute-snapshot", "data": {"data-collections": ["public.t"]}}).to_string();
    run.context.signal(TaskSignal { id: "levada-resync-1".to_owned(), text, next: None });
    assert_eq!(events(&mut run, 3), ["t t null", "t r 3", END]);
    run.commit().unwrap();
    let history = offsets.get(json!({"server": "p", "levada_table": "public.t"}).as_object().unwrap()).unwrap();
    assert_eq!(history.get("levada_changes"), None);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_joining_table_waits_for_its_writers_without_delaying_others() {
    let server =
        server("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY); INSERT INTO a VALUES (1)");
    let offsets = Offsets::default();
    let mut run = server.preset_source("changes", &[("table.include.list", "public.a")], &offsets);
    assert_eq!(events(&mut run, 1), ["a r 1"]);
    run.commit().unwrap();
    run.stop();
    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    let writer = server.transaction("INSERT INTO t VALUES (5)");
    let mut run = server.preset_source("changes", &[], &offsets);
    run.poll_until(|_| {
        server.sql("SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'WITH RECURSIVE tree%'") == "1"
    });
    server.app("INSERT INTO a VALUES (2)");
    assert_eq!(events(&mut run, 1), ["a c 2"]);
    writer.commit();
    assert_eq!(events(&mut run, 1), ["t r 5"]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_large_value_is_read_only_once_its_new_key_is_visible() {
    let server = server(
        "CREATE TABLE t (id int PRIMARY KEY, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
         INSERT INTO t VALUES (1, repeat('x', 9000))",
    );
    let mut run = server.preset_source("changes", &[], &Offsets::default());
    assert_eq!(events(&mut run, 1), ["t r 1"]);
    // The table's first change waits for its commit anyway.
    server.app("INSERT INTO t VALUES (2)");
    assert_eq!(events(&mut run, 1), ["t c 2"]);
    server.hold_commits(true);
    let mut update = server.begin("UPDATE t SET id = 3 WHERE id = 1");
    server.wait_for(
        "SELECT FROM pg_stat_activity a, pg_stat_activity b WHERE a.wait_event = 'SyncRep' AND b.usename = 'app'
         AND b.query_start > a.query_start AND b.query ~ 'current_snapshot|^COPY'",
    );
    server.hold_commits(false);
    update.wait().unwrap();
    assert_eq!(json(&run.take_events(2)[1].value)["after"], json!({"id": 3, "big": "x".repeat(9000)}));
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn an_empty_database_is_captured_from_its_first_table() {
    let server = Server::start();
    server.create_app_role();

    let filtered = [("publication.autocreate.mode", "filtered"), ("database.user", "app")];
    assert_eq!(server.validate(&filtered), []);
    let mut plain = server.source(&filtered, &Offsets::default());
    plain.poll_until(|_| server.last_source_streams());
    let mut run = server.preset_source("changes", &[], &Offsets::default());
    run.poll_until(|_| server.last_source_streams());

    server.app("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    assert_eq!(events(&mut run, 1), ["t r 1"]);
    assert_eq!(run.context.diagnostics(), []);

    server.wait_for("SELECT FROM pg_publication_tables WHERE pubname = 'dbz_publication'");
    server.app("INSERT INTO t VALUES (2)");
    assert_eq!(events(&mut plain, 1), ["t c 2"]);
    plain.stop();
    run.stop();
}

/// Polls until the `expected` records have arrived. An announcement is its table, its fields and what else it says.
fn expect_records(run: &mut SourceRun, expected: &[&str]) {
    let text = |record: SourceRecord| {
        let Some(announcement) = TableAnnouncement::of(&record.headers) else {
            return json(&record.value)["op"].as_str().unwrap_or("end").to_owned();
        };
        let TableAnnouncement { row, description } = announcement.unwrap();

        let mut words = vec![description.name];
        words.extend(row.fields.iter().map(|field| field.name.clone()));
        words.extend(description.former_fields.iter().map(|field| format!("-{field}")));
        words.extend(description.is_gone.then(|| "gone".to_owned()));
        words.extend(description.successor);
        words.extend(RefillMark::of(&record.headers).map(|_| "begin".to_owned()));
        words.join(" ")
    };

    assert_eq!(run.take(expected.len()).unwrap().into_iter().map(text).collect::<Vec<_>>(), expected);
    run.commit().unwrap();
}

#[levada_server_test::needs_server]
#[test]
fn each_change_of_a_table_is_announced_once_and_in_order_with_its_rows() {
    let server = server("CREATE TABLE t (id int PRIMARY KEY, a int)");
    let (offsets, keys) = (Offsets::default(), [("signal.poll.interval.ms", "100")]);
    let mut run = server.preset_source("changes", &keys, &offsets);
    expect_records(&mut run, &["t id a"]);

    server.app("ALTER TABLE t ADD b int");
    expect_records(&mut run, &["t id a b"]);
    server.app("ALTER TABLE t DROP a");
    expect_records(&mut run, &["t id b -a"]);

    run.stop();
    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    let mut run = server.preset_source("changes", &keys, &offsets);
    server.app("INSERT INTO t VALUES (1, 1)");
    expect_records(&mut run, &["c"]);

    server.app("ALTER TABLE t ALTER b TYPE text");
    expect_records(&mut run, &["t id b -a begin"]);
    let history = offsets.get(json!({"server": "p", "levada_table": "public.t"}).as_object().unwrap()).unwrap();
    assert_eq!(history["levada_withheld"], true);

    let end = RepairEnd { table: "public.t".to_owned(), revision: history["levada_revision"].as_i64().unwrap() };
    run.context.signal(TaskSignal { id: "end".to_owned(), text: end.signal_text(), next: None });
    expect_records(&mut run, &["end"]);

    server.app("DROP TABLE t");
    expect_records(&mut run, &["t gone"]);
    run.stop();
}

#[levada_server_test::needs_server]
#[test]
fn a_backlog_keeps_its_topic_its_key_and_its_large_values_through_renames() {
    let server = server(
        "CREATE TABLE t (id int PRIMARY KEY, n int, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
         INSERT INTO t VALUES (1, 0, repeat('x', 9000))",
    );
    let (offsets, keys) = (Offsets::default(), [("signal.poll.interval.ms", "100")]);
    let mut run = server.preset_source("changes", &keys, &offsets);
    expect_records(&mut run, &["t id n big", "r"]);
    run.poll_until(|_| server.last_source_streams());
    run.commit().unwrap();
    run.stop();

    server.wait_for("SELECT FROM pg_replication_slots WHERE NOT active");
    server.app("UPDATE t SET n = 1");
    server.app("ALTER TABLE t RENAME id TO code; ALTER TABLE t RENAME big TO large; ALTER TABLE t RENAME TO u");
    server.app("INSERT INTO u VALUES (2, 2, 'y')");

    let mut run = server.preset_source("changes", &keys, &offsets);
    let records = run.take_events(2);
    assert!(records.iter().all(|record| &*record.topic == "p.public.t"));
    assert_eq!(json(&records[0].value)["after"], json!({"id": 1, "n": 1, "big": "x".repeat(9000)}));
    assert_eq!(json(&records[1].value)["after"], json!({"code": 2, "n": 2, "large": "y"}));
    assert_eq!(json(&records[0].key), json!({"id": 1}));
    assert_eq!(json(&records[1].key), json!({"code": 2}));

    server.app("INSERT INTO u VALUES (3)");
    assert_eq!(events(&mut run, 1), ["u c null"]);
    run.commit().unwrap();

    let history = offsets.get(json!({"server": "p", "levada_table": "public.u"}).as_object().unwrap()).unwrap();
    let changes = history["levada_changes"].as_array().unwrap();
    assert!(changes.iter().all(|change| change["is_announced_rename"] == true), "{changes:?}");
    assert_eq!(history.get("levada_withheld"), None);

    // On request, a user's resynchronization moves the table to the topic of its name.
    let data = json!({"data-collections": ["public.u"], "levada_confirmed": true, "levada_rename_topic": true});
    let text = json!({"type": "execute-snapshot", "data": data}).to_string();
    run.context.signal(TaskSignal { id: "levada-resync-1".to_owned(), text, next: None });
    let read = run.take_events(5);
    assert!(read.iter().all(|record| &*record.topic == "p.public.u"));

    // Like any resynchronization, it is a refill: a truncation, the rows, and an end marker.
    assert_eq!(RefillMark::of(&read[0].headers), Some(RefillMark::Begin));
    assert_eq!(json(&read[0].value)["op"], "t");
    let row_keys: Vec<_> = read[1..4].iter().map(|record| json(&record.key)).collect();
    assert_eq!(row_keys, [json!({"code": 1}), json!({"code": 2}), json!({"code": 3})]);
    assert!(matches!(RefillMark::of(&read[4].headers), Some(RefillMark::End(_))));
    run.stop();
}

/// The ids that a consumer of inserts and truncations has, by topic.
#[derive(Debug, Default)]
struct Copies {
    ids: BTreeMap<String, BTreeSet<i64>>,
    /// How many rows were read, and not streamed.
    reads: usize,
}

impl Copies {
    /// Polls until each of these tables has the expected ids.
    fn follow(&mut self, run: &mut SourceRun, expected: &[(&str, &[i64])]) {
        crate::server::until(&format!("the copies have {expected:?}"), || {
            for record in run.poll().unwrap() {
                let value = json(&record.value);
                let ids = self.ids.entry(record.topic.to_string()).or_default();
                if value["op"] == "t" {
                    ids.clear();
                }
                ids.extend(value["after"]["id"].as_i64());
                self.reads += usize::from(value["op"] == "r");
            }
            run.commit().unwrap();

            let has =
                |table: &str, ids: &[i64]| self.ids.get(&format!("p.{table}")).is_some_and(|own| own.iter().eq(ids));
            expected.iter().all(|(table, ids)| has(table, ids))
        });
    }
}

#[levada_server_test::needs_server]
#[test]
fn no_rename_loses_a_change_or_sends_it_past_an_exclusion() {
    let partitioned = |name: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE {name}_p PARTITION OF {name} DEFAULT;"
        )
    };
    let server = server(&["events", "next", "leaving"].map(partitioned).concat());
    server.app(
        "CREATE TABLE prices (id int PRIMARY KEY); CREATE SCHEMA acme; CREATE TABLE acme.orders (id int PRIMARY KEY);
         INSERT INTO events VALUES (0); INSERT INTO next VALUES (0); INSERT INTO leaving VALUES (0);
         INSERT INTO prices VALUES (0); INSERT INTO acme.orders VALUES (0)",
    );
    let mut run = server.preset_source("changes", &[("table.exclude.list", "public.secret")], &Offsets::default());
    let mut copies = Copies::default();
    let tables = ["public.events", "public.next", "public.leaving", "public.prices", "acme.orders"];
    copies.follow(&mut run, &tables.map(|table| (table, &[0][..])));

    // The server announces each table before its first change, and of the later names only those of the ordinary table.
    server.app(&tables.map(|table| format!("INSERT INTO {table} VALUES (1);")).concat());
    copies.follow(&mut run, &tables.map(|table| (table, &[0, 1][..])));
    server.app(
        "BEGIN; ALTER TABLE events RENAME TO visits; ALTER SCHEMA acme RENAME TO globex; ALTER TABLE leaving RENAME TO secret;
         ALTER TABLE prices RENAME TO spare; ALTER TABLE next RENAME TO prices; ALTER TABLE spare RENAME TO next;
         INSERT INTO visits VALUES (2); INSERT INTO globex.orders VALUES (2); INSERT INTO prices VALUES (2);
         INSERT INTO next VALUES (3); COMMIT",
    );
    let renamed = ["public.visits", "globex.orders", "public.prices"];
    let topics = ["public.events", "acme.orders", "public.prices"];
    copies.follow(&mut run, &topics.map(|table| (table, &[0, 1, 2][..])));
    copies.follow(&mut run, &[("public.next", &[0, 1, 3])]);

    server.app("INSERT INTO secret VALUES (4)");
    server.app(&renamed.map(|table| format!("INSERT INTO {table} VALUES (4);")).concat());
    copies.follow(&mut run, &topics.map(|table| (table, &[0, 1, 2, 4][..])));
    copies.follow(&mut run, &[("public.next", &[0, 1, 3]), ("public.leaving", &[0, 1])]);
    assert!(!copies.ids.contains_key("p.public.secret"));
    assert_eq!(copies.reads, 5 + 2 * 3, "only the tables that have exchanged their names are read once more");

    // No scan can see this name.
    server.app(
        "BEGIN; ALTER TABLE next RENAME TO brief; INSERT INTO brief VALUES (5); ALTER TABLE brief RENAME TO next; COMMIT",
    );
    copies.follow(&mut run, &[("public.next", &[0, 1, 3, 5])]);
    run.stop();
}
